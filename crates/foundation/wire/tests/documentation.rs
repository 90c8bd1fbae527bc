//! Checks that `docs/reference/compatibility.md` lists the served APIs and versions.

use std::fmt::Write;
use std::path::Path;

use kastle_wire::api::{ListenerKind, advertised, name};

const BEGIN: &str = "<!-- generated: apis -->\n";

#[test]
fn the_compatibility_page_lists_every_served_version() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/compatibility.md");
    let page = std::fs::read_to_string(&path).expect("cannot read the page");
    let (before, rest) = page.split_once(BEGIN).expect("the start marker is missing");
    let (_, after) = rest.split_once("<!-- end -->").expect("the end marker is missing");
    let current = format!("{before}{BEGIN}{}<!-- end -->{after}", apis());
    if std::env::var_os("KASTLE_GENERATE").is_some() {
        std::fs::write(&path, current).expect("cannot write the page");
        return;
    }
    assert!(
        page == current,
        "docs/reference/compatibility.md is out of date; regenerate it with \
         KASTLE_GENERATE=1 cargo test -p kastle-wire --test wire documentation"
    );
}

fn apis() -> String {
    let versions = |key: i16, listener: ListenerKind| {
        let api = advertised(listener).find(|api| api.key == key);
        api.map_or_else(String::new, |api| format!("{} to {}", api.min, api.max))
    };
    let mut keys: Vec<i16> = [ListenerKind::Broker, ListenerKind::Controller]
        .into_iter()
        .flat_map(advertised)
        .map(|api| api.key)
        .collect();
    keys.sort_unstable();
    keys.dedup();
    let mut table = "\n| API | Key | Broker | Controller |\n|---|--:|---|---|\n".to_owned();
    for key in keys {
        let (broker, controller) =
            (versions(key, ListenerKind::Broker), versions(key, ListenerKind::Controller));
        writeln!(table, "| {} | {key} | {broker} | {controller} |", name(key))
            .expect("writing to a String cannot fail");
    }
    table.push('\n');
    table
}
