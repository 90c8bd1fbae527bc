//! Compares the texts and verdicts for generated Avro schemas with those of Java's Avro library.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::Command;

use kastle_schemas::{Policy, SchemaType};

use crate::avro_generator::{REFERENCE, schema};
use crate::support::{incompatibilities, parse_stored};

const PAIRS: u64 = 10_000;
const ORACLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/schemas/AvroOracle.java");

#[test]
#[ignore = "needs a JDK and Avro's jars"]
fn texts_and_verdicts_equal_those_of_java() {
    let pairs: Vec<_> = (0..PAIRS).map(|seed| (schema(seed, 1), schema(seed, 2))).collect();
    let expected = run_java(&pairs);
    assert_eq!(expected.lines().count(), pairs.len());
    let (mut counts, mut differences) = (BTreeMap::new(), Vec::new());
    for ((reader, writer), expected) in pairs.iter().zip(expected.lines()) {
        let (actual, mut outcomes) = describe(reader, writer);
        // Java has no verdict if a field matches several, even in a union branch of another name that it only tries.
        let expected =
            expected.strip_suffix("\tTHROWS").inspect(|_| outcomes.push("Java throws")).unwrap_or(expected);
        if let Some((actual, expected)) = actual.split('\t').zip(expected.split('\t')).find(|(a, b)| a != b) {
            differences
                .push(format!("reader: {reader}\nwriter: {writer}\nKastle: {actual}\nJava: {expected}"));
        }
        outcomes.into_iter().for_each(|outcome| *counts.entry(outcome).or_insert(0) += 1);
    }
    println!("{counts:?}");
    if let Some(shortest) = differences.iter().min_by_key(|difference| difference.len()) {
        panic!("{} pairs differ, such as:\n{shortest}", differences.len());
    }
    assert!(
        counts.get("Java throws").is_none_or(|&count| count < PAIRS / 10),
        "too few pairs have a verdict"
    );
    let rules = [
        "TYPE_MISMATCH",
        "NAME_MISMATCH",
        "FIXED_SIZE_MISMATCH",
        "MISSING_ENUM_SYMBOLS",
        "MISSING_UNION_BRANCH",
    ];
    let others = [
        "READER_FIELD_MISSING_DEFAULT_VALUE",
        "AMBIGUOUS_FIELD_ALIAS",
        "unparsable",
        "valid",
        "invalid",
        "compatible change",
    ];
    for outcome in rules.into_iter().chain(others) {
        assert!(
            counts.get(outcome).is_some_and(|&count| count >= 10),
            "too few pairs have the outcome {outcome}"
        );
    }
}

/// Returns the line that the oracle should print, and the outcomes that the pair covers.
fn describe(reader: &str, writer: &str) -> (String, Vec<&'static str>) {
    let parse = |text| parse_stored(SchemaType::Avro, text, &[("shared.Money", REFERENCE)]);
    let Ok(reader) = parse(reader) else { return ("unparsable".to_owned(), vec!["unparsable"]) };
    let is_valid = reader.validate().is_ok();
    let mut outcomes = vec![if is_valid { "valid" } else { "invalid" }];
    let verdict = parse(writer).map_or("unparsable", |writer| {
        let found = incompatibilities(&reader, &writer, Policy::Strict);
        let is_changed = reader.canonical_text() != writer.canonical_text();
        outcomes.push(
            found.first().map_or(if is_changed { "compatible change" } else { "unchanged" }, |it| it.rule),
        );
        if found.is_empty() { "COMPATIBLE" } else { "INCOMPATIBLE" }
    });
    let resolved = reader.formatted("resolved").expect("Avro has this format");
    (format!("{}\t{resolved}\t{is_valid}\t{verdict}", reader.canonical_text()), outcomes)
}

fn run_java(pairs: &[(String, String)]) -> String {
    let jars = needs::jars::find_avro().expect("the prerequisites");
    let mut input = String::new();
    pairs
        .iter()
        .for_each(|(reader, writer)| writeln!(input, "{REFERENCE}\t{reader}\t{writer}").expect("a string"));
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, input).expect("the input is written");
    let mut java = Command::new("java");
    java.args(needs::jars::FAST_STARTUP_FLAGS).arg("-cp").arg(jars.join("*")).arg(ORACLE).arg(file.path());
    let output = java.output().expect("Java starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("the oracle prints UTF-8")
}
