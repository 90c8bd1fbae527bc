//! Checks the tagged fields that Kastle adds to Kafka's structs, in all schemas and in the source of all crates.
//!
//! The tests read the source as text, so a crate needs no registration, and this package depends on none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use kastle_codegen::schema::{self, Field};
use kastle_codegen::{api, root};
use regex::Regex;

/// The lowest private tag. Kafka numbers the tags of each struct from 0.
const TAG_MIN: u32 = 9000;

/// The fields of each struct, by its name: `Record`, `Message` or `Message.NestedStruct`.
type Structs = BTreeMap<String, Vec<Field>>;
/// Rust code without comment lines, by its path.
type Sources = BTreeMap<PathBuf, String>;

/// One private field of one struct.
struct PrivateTag {
    owner: String,
    number: u32,
    /// The name of the constant, or of the field in the schema.
    name: String,
}

#[test]
fn private_tags_are_declared_keep_their_numbers_and_do_not_collide() {
    let listed = read(&root().join("proto/private-tags.txt"));
    assert_eq!(problems(&sources(), &structs(), &listed), [""; 0]);
}

#[test]
fn collisions_and_invalid_declarations_are_found() {
    let code = r#"private_tags! { LOW: i32 = 0 in ["A"]; pub ONE: i32 = 9_100 in ["A", "B"]; }
                  private_tags!(pub(crate) TWO: u32 = 0x238c in ["A"];);"#;
    let expected = [
        "LOW is in Kafka's range",
        "ONE names the unknown struct B",
        "TWO collides with ONE in A",
        "b collides with TWO in A",
    ];
    check(code, "A 0 LOW\nA 9100 ONE\nB 9100 ONE\nA 9100 TWO\nA 9100 b", &expected);
}

#[test]
fn renumbered_and_unlisted_tags_are_found() {
    let expected = [
        "private-tags.txt lacks 'A 9002 ONE'",
        "private-tags.txt lacks 'A 9100 b'",
        "no schema or crate declares 'A 9001 ONE'",
    ];
    check(r#"private_tags! { ONE: i32 = 9002 in ["A"]; }"#, "A 9001 ONE", &expected);
}

#[test]
fn undeclared_tags_are_found() {
    for (code, tag) in [
        ("it.with_unknown_tagged_field(\n tags::NEW, bytes)", "NEW"),
        ("it.unknown_tagged_fields\n .get(&9001)", "9001"),
        ("it.unknown_tagged_fields[&NEW]", "NEW"),
        ("it.unknown_tagged_fields.extend(fields)", "fields"),
    ] {
        check(code, "A 9100 b", &[&format!("a.rs uses the undeclared tag {tag}")]);
    }
}

#[track_caller]
fn check(code: &str, listed: &str, expected: &[&str]) {
    let structs = parse("struct A\n  a int8 tag 0\n  b int8 tag 9100\n");
    assert_eq!(problems(&Sources::from([("a.rs".into(), code.to_owned())]), &structs, listed), expected);
}

fn problems(sources: &Sources, structs: &Structs, listed: &str) -> Vec<String> {
    let mut tags = tags_in_code(sources);
    let mut problems = undeclared_uses(sources, &tags);
    tags.extend(tags_in_schemas(structs));
    let mut names = BTreeMap::new();
    for PrivateTag { owner, number, name } in &tags {
        if *number < TAG_MIN {
            problems.push(format!("{name} is in Kafka's range"));
        }
        if !structs.contains_key(owner) {
            problems.push(format!("{name} names the unknown struct {owner}"));
        }
        if let Some(other) = names.insert((owner, number), name) {
            problems.push(format!("{name} collides with {other} in {owner}"));
        }
    }
    let found: BTreeSet<_> =
        tags.iter().map(|it| format!("{} {} {}", it.owner, it.number, it.name)).collect();
    let listed: BTreeSet<_> =
        listed.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect();
    problems.extend(found.difference(&listed).map(|line| format!("private-tags.txt lacks '{line}'")));
    problems.extend(listed.difference(&found).map(|line| format!("no schema or crate declares '{line}'")));
    problems
}

/// The declarations of `model::private_tags!`, whose syntax is not valid Rust anywhere else.
fn tags_in_code(sources: &Sources) -> Vec<PrivateTag> {
    let declaration = regex(r"(\w+)\s*:\s*\w+\s*=\s*([^\s$]+)\s+in\s*\[([^\]]*)\]");
    let declaring = sources.values().filter(|code| code.contains("private_tags"));
    let mut tags = Vec::new();
    for found in declaring.flat_map(|code| declaration.captures_iter(code)) {
        let (text, [name, number, owners]) = found.extract();
        let number = number.replace('_', "");
        let (digits, radix) = number.strip_prefix("0x").map_or((number.as_str(), 10), |hex| (hex, 16));
        let number = u32::from_str_radix(digits, radix).unwrap_or_else(|error| panic!("{text}: {error}"));
        for owner in owners.split('"').skip(1).step_by(2) {
            tags.push(PrivateTag { owner: owner.to_owned(), number, name: name.to_owned() });
        }
    }
    tags
}

fn tags_in_schemas(structs: &Structs) -> Vec<PrivateTag> {
    let mut tags = Vec::new();
    for (owner, fields) in structs {
        for field in fields {
            for (number, _) in field.tags().filter(|(number, _)| *number >= TAG_MIN) {
                tags.push(PrivateTag { owner: owner.clone(), number, name: field.name.clone() });
            }
        }
    }
    tags
}

/// Finds accesses to tagged fields by a number or an undeclared constant. A variable is accepted in a file that names a
/// declared tag.
fn undeclared_uses(sources: &Sources, declared: &[PrivateTag]) -> Vec<String> {
    let access = regex(r"unknown_tagged_fields?\s*(?:\.\w+)?[(\[\s]*[(\[][&*\s]*(?:\w+::)*(\w+)");
    let mut problems = Vec::new();
    for (path, code) in sources.iter().filter(|(_, code)| code.contains("unknown_tagged_field")) {
        for (_, [tag]) in access.captures_iter(code).map(|found| found.extract()) {
            let is_variable = tag.starts_with(char::is_lowercase);
            if !declared.iter().any(|it| it.name == tag || (is_variable && code.contains(&it.name))) {
                problems.push(format!("{} uses the undeclared tag {tag}", path.display()));
            }
        }
    }
    problems
}

/// The handwritten code of all crates, without test files.
fn sources() -> Sources {
    let (mut sources, mut pending) = (Sources::new(), vec![root().join("crates")]);
    while let Some(path) = pending.pop() {
        if ["generated", "tests", "tests.rs"].iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            pending.extend(entries(&path));
        } else if path.extension().is_some_and(|it| it == "rs") {
            let text = read(&path);
            let code = text.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//"));
            sources.insert(path, code.collect());
        }
    }
    sources
}

fn structs() -> Structs {
    // The principal of a forwarded request has no schema here, and no tags in Kafka.
    let mut structs = Structs::from([("DefaultPrincipalData".to_owned(), Vec::new())]);
    let proto = root().join("proto");
    let schemas = entries(&proto).filter(|path| path.extension().is_some_and(|it| it == "schema"));
    for path in schemas.chain([proto.join("kafka/shared.schema")]) {
        for (name, fields) in parse(&read(&path)) {
            structs.entry(name).or_default().extend(fields);
        }
    }
    for message in api::load().apis.into_iter().flat_map(|api| [api.request, api.response]) {
        let outer = message.root().name.clone();
        for item in message.items {
            let name = if item.name == outer { item.name } else { format!("{outer}.{}", item.name) };
            structs.entry(name).or_default().extend(item.fields);
        }
    }
    structs
}

fn parse(text: &str) -> Structs {
    schema::parse(text).expect("a valid schema").items.into_iter().map(|it| (it.name, it.fields)).collect()
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path())
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()))
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid pattern")
}
