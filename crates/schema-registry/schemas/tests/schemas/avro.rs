//! Tests of Avro's texts, errors and explanations. `avro_java` compares the verdicts with Java's.

use kastle_schemas::SchemaType::Avro;
use kastle_schemas::{Policy, Schema};

use crate::avro_generator::{self, REFERENCE};
use crate::support::{
    assert_invalid, check_changes, incompatibilities, parse_new, parse_stored, summary, valid,
};

/// Returns a record `R` with these fields, in which single quotes stand for double quotes.
fn record(fields: &str) -> String {
    format!("{{'type':'record','name':'R','fields':[{fields}]}}").replace('\'', "\"")
}

fn with_field_type(field_type: &str) -> Schema {
    valid(Avro, &record(&format!("{{'name':'f','type':{field_type}}}")), &[])
}

#[test]
fn the_canonical_text_keeps_properties_in_order_and_the_normalized_text_sorts_them() {
    let schema = valid(
        Avro,
        r#"{"z": {"b": 1, "a": 1e7}, "aliases": ["Y", "x.X"], "a": 1, "name": "x.R", "type": "record", // A comment
            "fields": [{"default": "NaN", "type": {"type": "double", "y": 1, "x": 2}, "name": "f", "doc": "Text"}]}"#,
        &[],
    );
    let start =
        r#"{"type":"record","name":"R","namespace":"x","fields":[{"name":"f","type":{"type":"double","#;
    let canonical =
        r#""y":1,"x":2},"doc":"Text","default":"NaN"}],"z":{"b":1,"a":1.0E7},"a":1,"aliases":["Y","X"]}"#;
    let normalized =
        r#""x":2,"y":1},"doc":"Text","default":"NaN"}],"a":1,"z":{"a":1.0E7,"b":1},"aliases":["X","Y"]}"#;
    assert_eq!(schema.canonical_text(), format!("{start}{canonical}"));
    assert_eq!(schema.normalized_text(), format!("{start}{normalized}"));
}

#[test]
fn the_texts_of_generated_schemas_are_stable_and_compatible() {
    let references = [("shared.Money", REFERENCE)];
    let texts = (0..500).map(|seed| avro_generator::schema(seed, 0));
    let texts: Vec<_> = texts.filter(|text| parse_new(Avro, text, &references).is_ok()).collect();
    assert!(texts.len() > 100);
    for text in texts {
        let schema = valid(Avro, &text, &references);
        let resolved = valid(Avro, &schema.formatted("resolved").expect("Avro has this format"), &[]);
        let found = summary(&resolved, &schema, Policy::Strict);
        assert!(found.is_empty() || found.contains("AMBIGUOUS_FIELD_ALIAS"), "{text}: {found}");
    }
}

#[test]
fn an_alias_without_a_namespace_stays_without_one() {
    let reader = valid(Avro, r#"{"type":"fixed","name":"x.New","size":1,"aliases":[".Old"]}"#, &[]);
    let reader = valid(Avro, reader.canonical_text(), &[]);
    assert_eq!(
        summary(&reader, &valid(Avro, r#"{"type":"fixed","name":"Old","size":1}"#, &[]), Policy::Strict),
        ""
    );
}

#[test]
fn a_type_is_defined_at_its_first_use() {
    let schema = valid(
        Avro,
        &record("{'name':'a','type':'F'},{'name':'b','type':{'type':'fixed','name':'F','size':1}}"),
        &[],
    );
    assert_eq!(
        schema.canonical_text(),
        record("{'name':'a','type':{'type':'fixed','name':'F','size':1}},{'name':'b','type':'F'}")
    );
}

#[test]
fn references_may_repeat_a_definition_but_not_change_it() {
    let holder = |name: &str, fixed: &str| {
        record(&format!("{{'name':'f','type':{{'type':'fixed','name':'F',{fixed}}}}}")).replace('R', name)
    };
    let (a, same, changed) =
        (holder("A", "'size':1"), holder("B", "'size':1,'doc':'Text'"), holder("B", "'size':2"));
    assert_eq!(valid(Avro, r#"["A","B"]"#, &[("A", &a), ("B", &same)]).record_names(), ["A", "B"]);
    let error =
        parse_stored(Avro, r#"["A","B"]"#, &[("A", &a), ("B", &changed)]).expect_err("F has two sizes");
    assert_eq!(
        error.to_string(),
        "reference 'B': record 'B': field 'f': fixed 'F': 'F' already has a different definition"
    );
}

#[test]
fn only_records_have_record_names() {
    assert_eq!(valid(Avro, REFERENCE, &[]).record_names(), ["shared.Money"]);
    assert!(valid(Avro, r#"["string",{"type":"fixed","name":"F","size":1}]"#, &[]).record_names().is_empty());
}

#[test]
fn invalid_names_and_defaults_are_rejected_only_in_new_schemas() {
    for (fields, expected) in [
        ("{'name':'a-b','type':'int'}", "record 'R': invalid name 'a-b'"),
        ("{'name':'f','type':{'type':'fixed','name':'db-1.F','size':1}}", "invalid name 'db-1'"),
        (
            "{'name':'f','type':'string','default':null}",
            "record 'R': field 'f': the default is not a valid string: null",
        ),
        ("{'name':'f','type':['null','int'],'default':3000000000}", "not a valid null or int"),
        ("{'name':'f','type':{'type':'array','items':'int'},'default':[1,'2']}", "not a valid array"),
        ("{'name':'f','type':'R','default':{}}", "levels of nesting in a default"),
    ] {
        assert!(parse_stored(Avro, &record(fields), &[]).is_ok(), "{fields}");
        assert_invalid(Avro, &record(fields), expected);
    }
}

#[test]
fn an_error_names_the_field_and_the_problem() {
    for (fields, expected) in [
        ("{'name':'f','type':'strng'}", "type 'strng' is not defined"),
        ("{'name':'f'}", "record 'R': field 'f': 'type' must be a type"),
        ("{'name':'f','type':{'type':'array'}}", "field 'f': 'items' must be a type"),
        ("{'name':'f','type':['int','int']}", "field 'f': a union has two branches of type 'int'"),
        ("{'name':'f','type':['int',['long']]}", "a union cannot contain another union"),
        ("{'name':'f','type':'int'},{'name':'f','type':'int'}", "two fields have the name 'f'"),
        ("{'name':'f','type':'int','order':'up'}", "'order' must be"),
        (
            "{'name':'f','type':{'type':'enum','name':'E','symbols':['A','A']}}",
            "enum 'E': the symbol 'A' is listed twice",
        ),
        (
            "{'name':'f','type':{'type':'enum','name':'E','symbols':['A'],'default':'B'}}",
            "the default 'B' is not one of",
        ),
        ("{'name':'f','type':{'type':'fixed','name':'F','size':-1}}", "'size' must be an integer from 0"),
        (
            "{'name':'f','type':{'type':'fixed','name':'int','size':1}}",
            "the name of the primitive type 'int'",
        ),
        ("\n {'name':'f',}", "invalid JSON at line 2, column 14: expected a valid string"),
    ] {
        assert_invalid(Avro, &record(fields), expected);
    }
    assert_invalid(Avro, r#""int" x"#, "expected the end of the text");
}

#[test]
fn an_incompatibility_has_the_path_of_its_field() {
    check_changes(
        with_field_type,
        Policy::Strict,
        "
        'int' => ['null','double'] => ok
        'long' => 'int' => R.f TYPE_MISMATCH
        ['null','int'] => 'int' => R.f TYPE_MISMATCH
        ['null','int'] => ['int','string'] => R.f MISSING_UNION_BRANCH
        {'type':'array','items':{'type':'map','values':'long'}} => {'type':'array','items':{'type':'map','values':'int'}} => R.f[]{} TYPE_MISMATCH
        {'type':'fixed','name':'F','size':1} => {'type':'fixed','name':'G','size':1} => R.f NAME_MISMATCH
        {'type':'fixed','name':'F','size':1} => {'type':'fixed','name':'G','size':2,'aliases':['F']} => R.f FIXED_SIZE_MISMATCH
        {'type':'enum','name':'E','symbols':['A','B']} => {'type':'enum','name':'E','symbols':['A']} => R.f MISSING_ENUM_SYMBOLS
        {'type':'enum','name':'E','symbols':['A','B']} => {'type':'enum','name':'E','symbols':['A'],'default':'A'} => ok
        ['null',{'type':'record','name':'S','fields':[]}] => ['null',{'type':'record','name':'S','fields':[{'name':'g','type':'int'}]}] => R.f.g READER_FIELD_MISSING_DEFAULT_VALUE
        {'type':'record','name':'S','fields':[{'name':'a','type':'int'},{'name':'b','type':'int'}]} => {'type':'record','name':'S','fields':[{'name':'a','type':'int','aliases':['b']}]} => R.f.a AMBIGUOUS_FIELD_ALIAS
        ['R',{'type':'record','name':'S','fields':[]}] => ['R',{'type':'record','name':'S','fields':[{'name':'g','type':'int'}]}] => R.f<S>.g READER_FIELD_MISSING_DEFAULT_VALUE
        ",
    );
}

#[test]
fn all_incompatibilities_are_reported_with_advice() {
    let writer = valid(Avro, &record("{'name':'id','type':'long'}"), &[]);
    let reader = valid(Avro, &record("{'name':'id','type':'int'},{'name':'note','type':'string'}"), &[]);
    let found: Vec<String> =
        incompatibilities(&reader, &writer, Policy::Strict).iter().map(ToString::to_string).collect();
    assert_eq!(
        found,
        [
            "R.note: the reader's field has no default, and the writer lacks the field; give it a default \
             (READER_FIELD_MISSING_DEFAULT_VALUE)",
            "R.id: the reader's type int cannot read the writer's type long; keep the type, or use a union of both \
             (TYPE_MISMATCH)",
        ]
    );
}
