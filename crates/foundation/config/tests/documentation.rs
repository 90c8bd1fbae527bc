//! Checks that `docs/reference/configuration.md` matches the table of keys and the real startup errors.

use std::fmt::Write;
use std::path::Path;

use kastle_config::{Default, Key, Kind, NodeConfig, Properties, Roles, Scope, Update, Valid};

const EXAMPLE: &str = "\
process.roles=broker,controller
nod.id=1
controller.quorum.voters=1@localhost:9093
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
log.retention.hours=24 # a day
num.partitions=0
";

#[test]
fn the_configuration_page_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/configuration.md");
    let page = std::fs::read_to_string(&path).expect("the page exists");
    let current = replace_section(&replace_section(&page, "example", &example()), "keys", &keys());
    if std::env::var_os("KASTLE_GENERATE").is_some() {
        std::fs::write(&path, current).expect("the page is writable");
        return;
    }
    assert!(
        page == current,
        "docs/reference/configuration.md does not match keys.txt; regenerate it: KASTLE_GENERATE=1 cargo test -p \
         kastle-config --test config documentation"
    );
}

/// Replaces the generated section `name` of the page with `text`.
fn replace_section(page: &str, name: &str, text: &str) -> String {
    let begin = format!("<!-- generated: {name} -->\n");
    let (before, rest) = page.split_once(&begin).expect("the section has a start marker");
    let (_, after) = rest.split_once("<!-- end -->").expect("the section has an end marker");
    format!("{before}{begin}{text}<!-- end -->{after}")
}

fn example() -> String {
    let properties = Properties::parse("server.properties", EXAMPLE.as_bytes()).expect("well-formed");
    let problems = NodeConfig::from_properties(&properties).expect_err("the example is invalid").to_string();
    format!("```properties\n{EXAMPLE}```\n\ngives\n\n```text\n{problems}\n```\n")
}

fn keys() -> String {
    let mut text = String::new();
    let titles = [
        (Scope::Broker, "Nodes"),
        (Scope::Topic, "Topics"),
        (Scope::Group, "Groups"),
        (Scope::Client, "Client metrics subscriptions"),
    ];
    for (scope, title) in titles {
        write!(text, "\n### {title}\n\n| Key | Type | Default | Values |")
            .expect("writing to a string cannot fail");
        let is_broker = scope == Scope::Broker;
        text.push_str(if is_broker { " Role | Dynamic |" } else { "" });
        text.push_str(" Honored | Description |\n|---|---|---|---|---|---|");
        text.push_str(if is_broker { "---|---|\n" } else { "\n" });
        for key in kastle_config::keys(scope) {
            let role = match key.role {
                _ if !is_broker => "",
                Some(Roles::Broker) => " broker |",
                Some(Roles::Controller) => " controller |",
                Some(Roles::Both) => " both |",
                None => "  |",
            };
            let dynamic = match key.update {
                _ if !is_broker => "",
                Update::Fixed => " no |",
                Update::Broker => " broker |",
                Update::Cluster => " cluster |",
            };
            let honored = match (key.is_honored, key.doc.contains("refuses to start")) {
                (_, true) => "refused",
                (true, false) => "yes",
                (false, false) => "no",
            };
            let (kind, default, values) = (kind(key), default(key), values(key));
            let doc = key.doc.replace('*', "\\*");
            writeln!(
                text,
                "| `{}` | {kind} | {default} | {values} |{role}{dynamic} {honored} | {doc} |",
                key.name
            )
            .expect("writing to a string cannot fail");
        }
    }
    text.push('\n');
    text
}

fn kind(key: &Key) -> &'static str {
    match key.kind {
        Kind::Bool => "boolean",
        Kind::String => "string",
        Kind::Int => "int",
        Kind::Short => "short",
        Kind::Long => "long",
        Kind::Double => "double",
        Kind::List => "list",
        Kind::Class => "class",
        Kind::Password => "password",
    }
}

fn default(key: &Key) -> String {
    match key.default {
        Default::Required => "required".to_owned(),
        Default::Absent => "none".to_owned(),
        Default::Text("") => "empty".to_owned(),
        Default::Text(text) => format!("`{text}`"),
    }
}

fn values(key: &Key) -> String {
    let one_of = |items: &[&str]| items.iter().map(|item| format!("`{item}`")).collect::<Vec<_>>().join(", ");
    match &key.valid {
        Valid::Any => String::new(),
        Valid::Within(Some(low), Some(high)) => format!("{low} to {high}"),
        Valid::Within(Some(low), None) => format!("at least {low}"),
        Valid::Within(None, Some(high)) => format!("at most {high}"),
        Valid::Within(None, None) => String::new(),
        Valid::WithinOr(low, high, besides) => format!("{low} to {high}, or {besides}"),
        Valid::Retention => "-1, or at least 1".to_owned(),
        Valid::OneOf(items) | Valid::OneOfAnyCase(items) => one_of(items),
        Valid::NonEmpty => "not empty".to_owned(),
        Valid::Set { items, .. } if !items.is_empty() => one_of(items),
        Valid::Set { non_empty: true, .. } => "not empty".to_owned(),
        Valid::Set { .. } => String::new(),
        Valid::ThrottledReplicas => "`*`, or `PARTITION:BROKER` pairs".to_owned(),
    }
}
