//! Checks the verdicts for generated JSON schemas against a validator: a compatible reader accepts the writer's values.
//!
//! The schemas avoid the documented exceptions, which are `oneOf`, overlapping patterns and undeclared required names.

use fastrand::Rng;
use kastle_schemas::{Policy, SchemaType};
use serde_json::{Map, Value, json};

use crate::support::{incompatibilities, parse_new};

const PAIRS: u64 = 3000;
const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];
const NAMES: [&str; 3] = ["a", "b", "x1"];

#[test]
fn a_compatible_reader_accepts_all_values_of_the_writer() {
    let mut rng = Rng::with_seed(1);
    let values: Vec<Value> = (0..300).map(|_| value(&mut rng, 2)).collect();
    let (mut compatible, mut refuted) = (0, 0);
    for seed in 0..PAIRS {
        let [reader, writer] = [1, 2].map(|variant| {
            let mut root =
                json!({"allOf": [schema(Rng::with_seed(seed), &mut Rng::with_seed(seed * 4 + variant), 2)]});
            root["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
            root
        });
        let [read, written] =
            [&reader, &writer].map(|it| parse_new(SchemaType::Json, &it.to_string(), &[]).expect("valid"));
        assert_eq!(incompatibilities(&read, &read, Policy::Strict), [], "{reader}");
        if reader == writer {
            continue;
        }
        let [reads, writes] =
            [&reader, &writer].map(|it| jsonschema::validator_for(it).expect("a valid schema"));
        let unreadable = values.iter().find(|value| writes.is_valid(value) && !reads.is_valid(value));
        refuted += u64::from(unreadable.is_some());
        if incompatibilities(&read, &written, Policy::Strict).is_empty() {
            assert_eq!(unreadable, None, "\nreader: {reader}\nwriter: {writer}");
            compatible += 1;
        }
    }
    println!("{compatible} compatible changes, {refuted} with a value that the reader rejects");
    assert!(compatible > PAIRS / 10 && refuted > PAIRS / 10);
}

/// Returns a schema that follows from `rng`, except for the few keywords that `overrides` changes.
fn schema(mut rng: Rng, overrides: &mut Rng, depth: u32) -> Value {
    let mut members = Map::new();
    for _ in 0..rng.u32(1..4) {
        let (kind, mut rng) = (rng.u32(..if depth == 0 { 12 } else { 26 }), rng.fork());
        match overrides.u32(..14) {
            0 => continue,
            1 => rng = overrides.fork(),
            _ => {}
        }
        let (number, name, types) = (rng.u32(..4), NAMES[rng.usize(..3)], rng.choose_multiple(TYPES, 3));
        let constants = [value(&mut rng, 0), value(&mut rng, 0)];
        let mut child = || schema(rng.fork(), overrides, depth - 1);
        let keywords = match kind {
            0 | 1 => json!({"type": types[..1 + number as usize % 3]}),
            2 => json!({"enum": constants}),
            3 => json!({["minimum", "exclusiveMinimum"][name.len() - 1]: number}),
            4 => json!({["maximum", "exclusiveMaximum"][name.len() - 1]: number}),
            5 => json!({"multipleOf": f64::from(number + 1) / 2.0}),
            6 => json!({["minLength", "minItems", "minProperties"][types[0].len() % 3]: number}),
            7 => json!({["maxLength", "maxItems", "maxProperties"][types[0].len() % 3]: number}),
            8 => json!({"pattern": name, "uniqueItems": number < 2}),
            9 => json!({"dependentRequired": {"a": [name]}}),
            10 => json!({"additionalProperties": number < 2}),
            11 => json!({"items": if number < 2 { json!(false) } else { json!({"$ref": "#"}) }}),
            12..=14 => {
                json!({"properties": {name: child(), "b": child()}, "required": &[name][..number as usize % 2]})
            }
            15 => json!({"patternProperties": {"^x": child()}}),
            16 => json!({"additionalProperties": child()}),
            17 => json!({["items", "contains"][name.len() - 1]: child()}),
            18 => json!({"prefixItems": &[child(), child()][..1 + number as usize % 2]}),
            19 => json!({"allOf": [child(), child()]}),
            20..=22 => json!({"anyOf": &[child(), child(), child()][..1 + number as usize % 3]}),
            23 => json!({"not": child()}),
            24 => json!({"if": child(), "then": child(), "else": child()}),
            _ => json!({"dependentSchemas": {name: child()}, "propertyNames": child()}),
        };
        members.extend(keywords.as_object().cloned().unwrap_or_default());
    }
    Value::Object(members)
}

fn value(rng: &mut Rng, depth: u32) -> Value {
    match rng.u32(..if depth == 0 { 6 } else { 12 }) {
        0 => [Value::Null, json!(true)][rng.usize(..2)].clone(),
        1 | 2 => json!(rng.i32(-1..5)),
        3 => json!(f64::from(rng.i32(0..4)) + 0.5),
        4 | 5 => json!(["", "a", "b", "x1", "abx1"][rng.usize(..5)]),
        6 | 7 => (0..rng.u32(..4)).map(|_| value(rng, depth - 1)).collect(),
        _ => (0..rng.u32(..4))
            .map(|_| (["a", "b", "x1", "x2", "c"][rng.usize(..5)], value(rng, depth - 1)))
            .collect(),
    }
}
