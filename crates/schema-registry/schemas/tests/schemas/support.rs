//! Shortcuts for parsing and comparing schemas.

use kastle_schemas::{Budget, Incompatibility, InvalidSchema, Policy, Reference, Schema, SchemaType};

/// References as pairs of name and text.
pub type References<'a> = &'a [(&'a str, &'a str)];

pub fn parse_stored(
    schema_type: SchemaType,
    text: &str,
    references: References,
) -> Result<Schema, InvalidSchema> {
    let references: Vec<_> = references.iter().map(|&(name, text)| Reference { name, text }).collect();
    Schema::parse(schema_type, text, &references)
}

pub fn parse_new(
    schema_type: SchemaType,
    text: &str,
    references: References,
) -> Result<Schema, InvalidSchema> {
    parse_stored(schema_type, text, references).and_then(|schema| schema.validate().map(|()| schema))
}

/// Parses a new schema, and checks that its canonical and normalized texts are stable.
#[track_caller]
pub fn valid(schema_type: SchemaType, text: &str, references: References) -> Schema {
    let parse = |text: &str| {
        parse_new(schema_type, text, references).unwrap_or_else(|error| panic!("{error}\n{text}"))
    };
    let schema = parse(text);
    assert_eq!(parse(schema.canonical_text()).canonical_text(), schema.canonical_text());
    let normalized = parse(&schema.normalized_text());
    assert_eq!(normalized.canonical_text(), schema.normalized_text());
    assert_eq!(normalized.normalized_text(), schema.normalized_text());
    schema
}

#[track_caller]
pub fn assert_invalid(schema_type: SchemaType, text: &str, expected: &str) {
    let error =
        parse_new(schema_type, text, &[]).err().unwrap_or_else(|| panic!("accepted: {text}")).to_string();
    assert!(error.contains(expected), "{text}\n{error}");
}

pub fn incompatibilities(reader: &Schema, writer: &Schema, policy: Policy) -> Vec<Incompatibility> {
    reader.incompatibilities_with(writer, policy, &mut Budget::default()).expect("the budget suffices")
}

/// Returns the path and the rule of each incompatibility.
pub fn summary(reader: &Schema, writer: &Schema, policy: Policy) -> String {
    let found =
        incompatibilities(reader, writer, policy).into_iter().map(|it| format!("{} {}", it.path, it.rule));
    found.collect::<Vec<_>>().join("; ")
}

/// Checks lines of the form `writer => reader => summary`, where `ok` stands for no incompatibilities.
#[track_caller]
pub fn check_changes(parse: impl Fn(&str) -> Schema, policy: Policy, lines: &str) {
    for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let [writer, reader, expected] = line.split(" => ").collect::<Vec<_>>()[..] else { panic!("{line}") };
        let (writer, reader) = (parse(writer), parse(reader));
        assert_eq!(summary(&reader, &writer, policy), if expected == "ok" { "" } else { expected }, "{line}");
        assert_eq!(summary(&reader, &reader, policy), "", "{line}");
    }
}
