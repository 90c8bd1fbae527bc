//! Runs the commands of `docs/trash.md`, and checks the input that the trash commands reject.

use std::path::Path;
use std::process::Command;

use crate::support::{FORMAT, TestSite, run};
use crate::{check, kastle, page};

const PAGE: &str = include_str!("../../../../docs/trash.md");

#[test]
fn the_page_shows_the_actual_output() {
    let site = TestSite::new();
    site.configure(&[], "");
    site.succeed(FORMAT);
    let _node = site.start("error");
    let binaries = Path::new(env!("CARGO_BIN_EXE_kastle")).parent().expect("a directory");
    for step in page::steps(PAGE) {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("exec 2>&1; {}", step.command)]).env_clear().env("PATH", binaries);
        shell.env("KASTLE_BOOTSTRAP_SERVER", format!("localhost:{}", site.ports[1]));
        assert_eq!(step.difference(&run(&mut shell, "").1), None);
    }
}

#[test]
fn an_empty_name_or_id_never_selects_the_whole_trash() {
    let site = TestSite::new();
    for command in ["trash purge ", "trash restore ", "topics restore ", "trash restore t --entry "] {
        check(kastle(&site, command), 2, "it is empty");
    }
    check(kastle(&site, "trash purge t --topic-id AAAAAAAAAAAAAAAAAAAAAA"), 2, "expected a topic ID");
    check(kastle(&site, "trash purge t --all"), 2, "--all");
}
