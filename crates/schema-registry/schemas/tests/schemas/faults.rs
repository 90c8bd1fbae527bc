//! Faults in the handling of formats that were reported for other registries. Each test names its report.

use kastle_schemas::Policy;
use kastle_schemas::SchemaType::{Avro, Json, Protobuf};

use crate::support::{assert_invalid, summary, valid};

/// Redpanda #4970.
#[test]
fn a_primitive_avro_type_is_reduced_to_its_name() {
    assert_eq!(valid(Avro, r#"{ "type": "string" }"#, &[]).canonical_text(), r#""string""#);
    let with_property = r#"{"type":"string","avro.java.string":"String"}"#;
    assert_eq!(valid(Avro, with_property, &[]).canonical_text(), with_property);
}

/// Redpanda #11912.
#[test]
fn redundant_avro_namespaces_are_removed() {
    let text = |namespace: &str, used: &str| {
        format!(
            r#"{{"type":"record","name":"Envelope","namespace":"db","fields":[{{"name":"before","type":{{"type":"record","name":"Value",{namespace}"fields":[]}}}},{{"name":"after","type":"{used}"}}]}}"#
        )
    };
    assert_eq!(
        valid(Avro, &text(r#""namespace":"db","#, "db.Value"), &[]).canonical_text(),
        text("", "Value")
    );
}

/// Karapace #422.
#[test]
fn an_avro_full_name_equals_a_name_with_a_namespace() {
    let separate = r#"{"type":"record","name":"baz","namespace":"foo.bar","fields":[]}"#;
    assert_eq!(
        valid(Avro, r#"{"type":"record","name":"foo.bar.baz","fields":[]}"#, &[]).canonical_text(),
        separate
    );
}

/// Redpanda #5771.
#[test]
fn built_in_protobuf_imports_need_no_references() {
    let well_known = "Any Api Duration Empty FieldMask SourceContext Struct Timestamp Type"
        .split(' ')
        .map(|it| ("google/protobuf", it));
    let common = "CalendarPeriod Color Date Decimal Expr Fraction Interval LocalizedText Money Month PhoneNumber PostalAddress Quaternion";
    let confluent = [("confluent", "Meta"), ("confluent/type", "Decimal"), ("confluent/type", "Variant")];
    let regular = well_known.chain(common.split(' ').map(|it| ("google/type", it))).chain(confluent).map(
        |(directory, name)| {
            let file: String = name
                .chars()
                .map(|it| if it.is_uppercase() { format!("_{it}") } else { it.to_string() })
                .collect();
            (directory, file[1..].to_lowercase(), name)
        },
    );
    let joined = ["DateTime", "DayOfWeek", "LatLng", "TimeOfDay"]
        .map(|name| ("google/type", name.to_lowercase(), name));
    let others = [("wrappers", "StringValue"), ("descriptor", "FieldOptions")]
        .map(|(file, name)| ("google/protobuf", file.to_owned(), name));
    for (directory, file, name) in regular.chain(joined).chain(others) {
        let package = directory.replace('/', ".");
        valid(
            Protobuf,
            &format!("import '{directory}/{file}.proto'; message M {{ optional {package}.{name} f = 1; }}"),
            &[],
        );
    }
}

/// Redpanda #3633.
#[test]
fn a_schema_is_never_treated_as_another_format() {
    let text = "syntax = 'proto3'; message M { string a = 1; }";
    let (protobuf, avro) = (valid(Protobuf, text, &[]), valid(Avro, r#"{"type":"string"}"#, &[]));
    assert_eq!(
        summary(&valid(Protobuf, &text.replace('}', "int32 b = 2; }"), &[]), &protobuf, Policy::Strict),
        ""
    );
    assert_eq!(summary(&protobuf, &avro, Policy::Strict), "schemaType SCHEMA_TYPE_CHANGED");
    assert_eq!(
        summary(&valid(Json, r#"{"type":"string"}"#, &[]), &avro, Policy::Strict),
        "schemaType SCHEMA_TYPE_CHANGED"
    );
    assert_invalid(Avro, text, "invalid JSON");
    assert_invalid(Protobuf, r#"{"type":"string"}"#, "invalid Protobuf");
}

/// Redpanda #26858.
#[test]
fn the_order_of_protobuf_fields_is_normalized() {
    let [first, second] = ["string a = 1; int32 b = 2;", "int32 b = 2; string a = 1;"]
        .map(|fields| valid(Protobuf, &format!("syntax = 'proto3'; message M {{ {fields} }}"), &[]));
    assert_ne!(first.canonical_text(), second.canonical_text());
    assert_eq!(first.normalized_text(), second.normalized_text());
}

/// Karapace #442.
#[test]
fn the_layout_of_protobuf_text_does_not_make_another_schema() {
    let submitted = valid(
        Protobuf,
        "syntax = \"proto3\";\n\nmessage Record {\nint32 id = 1;\nstring createdAt = 2;\n}",
        &[],
    );
    assert_eq!(
        submitted.canonical_text(),
        "syntax = \"proto3\";\n\nmessage Record {\n  int32 id = 1;\n  string createdAt = 2;\n}\n"
    );
    let descriptor = submitted.formatted("serialized").expect("Protobuf has this format");
    assert_eq!(valid(Protobuf, &descriptor, &[]).canonical_text(), submitted.canonical_text());
}

/// Redpanda's manual for 26.2.
#[test]
fn json_references_to_other_subjects_are_followed() {
    let order = |zip_type: &str| {
        let address = format!(r#"{{"properties":{{"zip":{{"type":"{zip_type}"}}}}}}"#);
        let references = [
            ("address.json", &*address),
            ("customer.json", r#"{"properties":{"address":{"$ref":"address.json"}}}"#),
        ];
        valid(Json, r#"{"properties":{"customer":{"$ref":"customer.json"}}}"#, &references)
    };
    assert_eq!(summary(&order("number"), &order("integer"), Policy::Strict), "");
    assert_eq!(
        summary(&order("string"), &order("integer"), Policy::Strict),
        "$.customer.address.zip TYPE_NARROWED"
    );
}
