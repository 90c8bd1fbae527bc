//! Tests of JSON Schema's texts, references, errors and compatibility rules.

use kastle_schemas::SchemaType::Json;
use kastle_schemas::{Policy, Schema};

use crate::support::{assert_invalid, check_changes, parse_stored, summary, valid};

/// Parses a schema in which single quotes stand for double quotes.
fn schema(text: &str) -> Schema {
    valid(Json, &text.replace('\'', "\""), &[])
}

#[test]
fn the_canonical_text_keeps_order_and_digits_and_the_normalized_text_sorts_keys() {
    let schema = schema(
        "{ 'title': 'Order',\n 'properties': {'b': {'maximum': 1.10}, 'a': {'const': 123456789012345678901234}} }",
    );
    assert_eq!(
        schema.canonical_text(),
        r#"{"title":"Order","properties":{"b":{"maximum":1.10},"a":{"const":123456789012345678901234}}}"#
    );
    assert_eq!(
        schema.normalized_text(),
        r#"{"properties":{"a":{"const":123456789012345678901234},"b":{"maximum":1.10}},"title":"Order"}"#
    );
    assert_eq!(schema.record_names(), ["Order"]);
    assert_eq!(schema.formatted("serialized"), None);
}

#[test]
fn each_draft_has_its_own_rules() {
    let with = |draft: &str, keywords: &str| format!(r#"{{"$schema":"{draft}",{keywords}}}"#);
    let (flag, tuple) = (r#""minimum":0,"exclusiveMinimum":true"#, r#""items":[{}]"#);
    valid(Json, &with("http://json-schema.org/draft-04/schema#", flag), &[]);
    for draft in
        ["http://json-schema.org/draft-06/schema#", "https://json-schema.org/draft-07/schema", "urn:unknown"]
    {
        assert_invalid(Json, &with(draft, flag), "#/exclusiveMinimum: true is not of type \"number\"");
    }
    valid(Json, &with("https://json-schema.org/draft/2019-09/schema", tuple), &[]);
    assert_invalid(Json, &with("https://json-schema.org/draft/2020-12/schema", tuple), "#/items: ");
}

#[test]
fn an_error_has_the_location_of_the_keyword() {
    for (text, expected) in [
        (
            "{'properties':{'a':{'items':{'type':'strng'}}}}",
            "#/properties/a/items/type: \"strng\" is not valid here",
        ),
        ("{'oneOf':[{},{'minLength':-1}]}", "#/oneOf/1/minLength: "),
        ("{'properties':{'a':'string'}}", "#/properties/a: "),
        ("{'required':'a'}", "#/required: "),
        ("{'$ref':'#/definitions/missing'}", "cannot resolve the $ref '#/definitions/missing'"),
        ("[]", "must be an object or a boolean"),
    ] {
        assert_invalid(Json, &text.replace('\'', "\""), expected);
    }
}

#[test]
fn what_generators_write_is_accepted() {
    schema("{'$schema':'http://json-schema.org/draft-04/schema#','required':[],'enum':[1,1]}");
    schema(
        "{'examples':'one','pattern':'(?i)\\\\p{Alpha}++','$ref':'#/definitions/Map<K, V>','definitions':{'Map<K, V>':{}}}",
    );
    schema("{'$ref':'http://json-schema.org/draft-07/schema#'}");
    schema("true");
}

#[test]
fn a_ref_to_an_existing_file_is_not_read() {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, "{}").expect("the schema is written");
    let text = format!(r#"{{"$ref":"file://{}"}}"#, file.path().display());
    assert_invalid(Json, &text, "add a reference with that name");
    // Another registry may have stored it.
    let stored = parse_stored(Json, &text, &[]).expect("only new schemas are validated");
    assert_eq!(summary(&stored, &stored, Policy::Strict), "");
    assert_eq!(summary(&stored, &schema("{}"), Policy::Strict), "$ REFERENCE_UNRESOLVED");
}

#[test]
fn no_url_causes_a_connection() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    listener.set_nonblocking(true).expect("a socket option");
    let url = format!("http://{}/schema.json", listener.local_addr().expect("an address"));
    assert_invalid(Json, &format!(r#"{{"$ref":"{url}"}}"#), "cannot resolve the $ref");
    valid(Json, &format!(r#"{{"$schema":"{url}","$id":"{url}"}}"#), &[]);
    assert!(listener.accept().is_err());
}

#[test]
fn a_ref_is_resolved_by_name_id_pointer_or_anchor() {
    let target = r#"{"$id":"http://example.com/types/all.json","type":"null",
        "definitions":{"a/b c":{"$ref":"all.json#/definitions/text"},"text":{"$anchor":"text","type":"string"}}}"#;
    for (id, name, reference) in [
        ("", "common", "common#/definitions/text"),
        ("", "./common.json", "common.json#/definitions/a~1b%20c"),
        ("", "common", "http://example.com/types/all.json#text"),
        ("http://example.com/orders/order.json", "common", "../types/all.json#text"),
        ("http://example.com/orders/order.json", "common", "/types/all.json#text"),
        ("http://example.com/orders/order.json", "common.json", "common.json#text"),
        ("http://example.com/orders/order.json", "common.json", "http://example.com/orders/common.json#text"),
    ] {
        let reader =
            valid(Json, &format!(r#"{{"$id":"{id}","items":{{"$ref":"{reference}"}}}}"#), &[(name, target)]);
        assert_eq!(
            summary(&reader, &schema("{'items':{'type':'string'}}"), Policy::Strict),
            "",
            "{reference}"
        );
        assert_eq!(
            summary(&reader, &schema("{'items':{'type':'null'}}"), Policy::Strict),
            "$[] TYPE_NARROWED"
        );
    }
}

#[test]
fn values_may_only_be_constrained_less() {
    check_changes(
        schema,
        Policy::Strict,
        "
        {'type':'integer'} => {'type':['null','number']} => ok
        {'type':'number'} => {'type':'integer'} => $ TYPE_NARROWED
        {'enum':[1,{'a':1,'b':2}]} => {'enum':[{'b':2,'a':1},1.0,2]} => ok
        {'enum':['a','b']} => {'const':'a'} => $ ENUM_ARRAY_NARROWED
        {'enum':['a','b']} => {'type':'string'} => ok
        {'type':'string'} => {'enum':['a']} => $ ENUM_ADDED
        {'exclusiveMinimum':1} => {'minimum':1} => ok
        {'minimum':1} => {'exclusiveMinimum':1} => $ MINIMUM_INCREASED
        {'maximum':1} => {'$schema':'http://json-schema.org/draft-04/schema','maximum':1,'exclusiveMaximum':true} => $ MAXIMUM_DECREASED
        {'type':'string'} => {'minLength':0,'maximum':1,'format':'email'} => ok
        {'multipleOf':0.3} => {'multipleOf':0.1} => ok
        {'multipleOf':2} => {'multipleOf':4} => $ MULTIPLE_OF_CHANGED
        {} => {'pattern':'a','maxLength':1} => $ MAX_LENGTH_DECREASED; $ PATTERN_CHANGED
        {} => {'uniqueItems':true} => $ UNIQUE_ITEMS_ADDED
        {} => {'contains':{}} => $ MIN_CONTAINS_INCREASED
        {'items':[{}]} => {'items':[{},{'type':'null'}]} => $[1] ITEM_ADDED_TO_OPEN_CONTENT_MODEL
        {'items':[{},{}]} => {'items':[{}],'additionalItems':false} => $[1] ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL; $[] TYPE_NARROWED
        {'items':[{}],'additionalItems':false} => {'prefixItems':[{},{'type':'null'}],'items':false} => ok
        ",
    );
}

/// Changes that only the lenient policy permits, each with its incompatibility under the strict one.
const LENIENT_CHANGES: &str = "
    {} => {'properties':{'a':{'type':'string'}}} => $.a PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL
    {'properties':{'a':{}},'additionalProperties':false} => {'additionalProperties':false} => $.a PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
    {} => {'additionalProperties':false} => $ ADDITIONAL_PROPERTIES_REMOVED
    {} => {'additionalProperties':{'type':'string'}} => $ ADDITIONAL_PROPERTIES_NARROWED";

#[test]
fn the_lenient_policy_permits_adding_and_removing_properties() {
    check_changes(schema, Policy::Strict, LENIENT_CHANGES);
    for (change, _) in LENIENT_CHANGES.lines().filter_map(|line| line.rsplit_once(" => ")) {
        check_changes(schema, Policy::Lenient, &format!("{change} => ok"));
    }
}

#[test]
fn the_other_rules_for_objects_apply_with_both_policies() {
    let changes = "
        {} => {'properties':{'a':{'title':'Any'}}} => ok
        {'properties':{'a':{'type':'string'}}} => {} => ok
        {'additionalProperties':false} => {'properties':{'a':{'type':'string'}},'additionalProperties':false} => ok
        {'properties':{'a':{'type':'string'}}} => {'properties':{'a':{'type':'null'}}} => $.a TYPE_NARROWED
        {'properties':{'a':{}}} => {'properties':{'a':{}},'required':['a']} => $.a REQUIRED_ATTRIBUTE_ADDED
        {'properties':{'a':{}}} => {'properties':{'a':{'default':1}},'required':['a']} => ok
        {} => {'required':['a']} => $.a REQUIRED_ATTRIBUTE_ADDED
        {'additionalProperties':{'type':'string'}} => {'properties':{'a':{'type':'null'}}} => $.a TYPE_NARROWED
        {'additionalProperties':{'type':'string'}} => {'additionalProperties':{'type':'null'}} => $.* TYPE_NARROWED
        {'patternProperties':{'^s_':{'type':'string'}}} => {'properties':{'s_1':{'type':'string'}}} => ok
        {'properties':{'s_1':{'type':'null'}},'additionalProperties':false} => {'patternProperties':{'^s_':{'type':'string'}}} => $.s_1 TYPE_NARROWED
        {'patternProperties':{'^s':{'type':'string'}}} => {'patternProperties':{'^s':{'type':'null'}}} => $./^s/ TYPE_NARROWED
        {} => {'propertyNames':{'maxLength':3}} => $.(property names) MAX_LENGTH_DECREASED
        {'dependencies':{'a':['b']}} => {'dependentRequired':{'a':['b','c']}} => $.c DEPENDENCY_ARRAY_EXTENDED
        {} => {'dependencies':{'a':{'minProperties':2}}} => $ MIN_PROPERTIES_INCREASED
        {'allOf':[{'properties':{'a':{'type':'string'}}},{'type':'object'}]} => {'allOf':[{'properties':{'a':{'type':'null'}}},{'type':'object'}]} => $.a TYPE_NARROWED";
    check_changes(schema, Policy::Strict, changes);
    check_changes(schema, Policy::Lenient, changes);
}

#[test]
fn combined_schemas_are_compared_by_the_values_that_they_accept() {
    check_changes(
        schema,
        Policy::Strict,
        "
        {'type':['null','string']} => {'oneOf':[{'type':'string'},{'type':'null'}]} => ok
        {'anyOf':[{'type':'string'},{'type':'null'}]} => {'type':['null','string']} => ok
        {'oneOf':[{'type':'string'},{'type':'null'}]} => {'oneOf':[{'type':'string'},{'type':'number'}]} => $ TYPE_NARROWED
        {'const':1} => {'oneOf':[{'const':2},{'const':3}]} => $ SUM_TYPE_NARROWED
        {'oneOf':[{'title':'A','required':['a']},{'title':'B','required':['b']}]} => {'oneOf':[{'title':'B','required':['b','c']},{'title':'A','required':['a']}]} => $.c REQUIRED_ATTRIBUTE_ADDED
        {'allOf':[{'minimum':1},{'maximum':2}]} => {'allOf':[{'maximum':3},{'minimum':0}]} => ok
        {'allOf':[{'minimum':1},{'maximum':2}]} => {'allOf':[{'maximum':1},{'minimum':0}]} => $ MAXIMUM_DECREASED
        {'not':{'type':'number'}} => {'not':{'type':'integer'}} => ok
        {'not':{'type':'integer'}} => {'not':{'type':'number'}} => $ NOT_TYPE_EXTENDED
        {'type':'string'} => {'not':{'type':'null'}} => ok
        {'if':{'minimum':1},'then':{'maximum':5}} => {'if':{'minimum':1},'then':{'maximum':6}} => ok
        {'allOf':[{'if':{},'then':{'minimum':1}},{'if':{},'then':{'maximum':5}}]} => {'if':{},'then':{'maximum':5}} => ok
        {'if':{'minimum':1},'then':{'maximum':5}} => {'if':{'minimum':0},'then':{'maximum':5}} => $ CONDITION_CHANGED
        {'properties':{'next':{'$ref':'#'},'a':{'type':'number'}}} => {'properties':{'next':{'$ref':'#'},'a':{'type':'integer'}}} => $.a TYPE_NARROWED
        {} => {'$ref':'#/$defs/a','$defs':{'a':{}},'maximum':1} => ok
        {} => {'$schema':'https://json-schema.org/draft/2020-12/schema','$ref':'#/$defs/a','$defs':{'a':{}},'maximum':1} => $ MAXIMUM_DECREASED
        ",
    );
}

#[test]
fn a_condition_can_be_added_for_a_new_value_of_a_required_property() {
    let events = |required: &str, kinds: &str, conditions: usize| {
        let conditions = (0..conditions).map(|kind| {
            format!(
                "{{'if':{{'properties':{{'kind':{{'const':{kind}}}}}}},'then':{{'required':['p{kind}']}}}}"
            )
        });
        let conditions = conditions.collect::<Vec<_>>().join(",");
        schema(&format!(
            "{{'type':'object','properties':{{'kind':{{'enum':{kinds}}}}},'required':[{required}],'allOf':[{conditions}]}}"
        ))
    };
    let change = |required, kinds| {
        summary(&events(required, "[0,1,300]", 301), &events(required, kinds, 300), Policy::Strict)
    };
    assert_eq!(change("'kind'", "[0,1]"), "");
    assert!(change("'kind'", "[0,1,300]").starts_with("$ CONDITION_CHANGED"));
    assert!(change("", "[0,1]").starts_with("$ CONDITION_CHANGED"));
}
