//! Validates a new JSON schema: each `$ref` must have a target, and each subschema must follow its draft's meta-schema.
//!
//! Subschemas are validated one at a time, without their own subschemas. So an error has an exact location, and the
//! validator, which is recursive, never sees a deep value. It compiles only the built-in meta-schemas.

use std::sync::OnceLock;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{Draft, Validator};
use serde_json::{Value, json};

use super::draft::{DEFAULT_DRAFT, DRAFTS, SCHEMA_MAP_KEYWORDS, declared_draft, subschemas};
use super::model::{JsonSchema, Node};
use crate::error::{Result, malformed};
use crate::json::Json;

/// Keywords that are not validated. They do not affect compatibility, and other registries accept any value for them.
const UNCHECKED_KEYWORDS: &[&str] =
    &["examples", "default", "const", "$id", "$anchor", "$comment", "deprecated"];

pub fn validate(schema: &JsonSchema) -> Result {
    for node in &schema.nodes {
        if let Node::Unresolved(url) = node {
            return malformed(format_args!(
                "cannot resolve the $ref '{url}'; correct it, or register its schema and add a reference with that \
                 name, since the registry fetches no URLs"
            ));
        }
    }
    check(&schema.document, DEFAULT_DRAFT, &mut Vec::new())
}

fn check(schema: &Json, inherited: Draft, path: &mut Vec<String>) -> Result {
    let draft = declared_draft(schema).unwrap_or(inherited);
    check_keywords(schema, draft, path)?;
    for (keyword, key, subschema) in subschemas(schema) {
        path.push(key.map_or_else(|| format!("/{keyword}"), |key| format!("/{keyword}/{key}")));
        check(subschema, draft, path)?;
        path.pop();
    }
    Ok(())
}

fn check_keywords(schema: &Json, draft: Draft, path: &[String]) -> Result {
    let Some(members) = schema.as_object() else { return Ok(()) };
    let checked = members.iter().filter(|(keyword, _)| !UNCHECKED_KEYWORDS.contains(&keyword.as_str()));
    let value = Value::from_iter(checked.map(|(keyword, value)| match (keyword.as_str(), value) {
        // Generators write these lists empty or with duplicates, which some drafts forbid.
        ("enum", Json::Array(_)) => ("enum", json!([0])),
        ("required", Json::Array(names)) if names.iter().all(|it| it.as_str().is_some()) => {
            ("required", json!([""]))
        }
        (keyword, _) => (keyword, shallow(value, if SCHEMA_MAP_KEYWORDS.contains(&keyword) { 1 } else { 0 })),
    }));
    let Err(error) = meta_validator(draft).validate(&value) else { return Ok(()) };
    let location = format!("#{}{}", path.concat(), error.instance_path());
    match error.kind() {
        ValidationErrorKind::AnyOf { .. } => {
            malformed(format_args!("{location}: {} is not valid here", error.instance()))
        }
        _ => malformed(format_args!("{location}: {error}")),
    }
}

/// Converts a keyword's value. Only the outer `object_levels` objects keep their members, and nested arrays are emptied.
fn shallow(json: &Json, object_levels: usize) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Bool(*value),
        Json::Number(text) => text.parse().map_or(Value::Null, Value::Number),
        Json::String(text) => Value::String(text.clone()),
        Json::Array(items) => {
            items.iter().map(|it| if it.as_array().is_some() { json!([]) } else { shallow(it, 0) }).collect()
        }
        Json::Object(_) if object_levels == 0 => json!({}),
        Json::Object(members) => {
            members.iter().map(|(key, it)| (key, shallow(it, object_levels - 1))).collect()
        }
    }
}

fn meta_validator(draft: Draft) -> &'static Validator {
    static VALIDATORS: [OnceLock<Validator>; DRAFTS.len()] = [const { OnceLock::new() }; DRAFTS.len()];
    let index = DRAFTS.iter().position(|it| it.0 == draft).expect("only known drafts are declared");
    VALIDATORS[index].get_or_init(|| {
        // With formats, Java's patterns and a `$ref` to `Map<K,V>` would be invalid.
        let options = jsonschema::options().with_draft(draft).should_validate_formats(false);
        options.build(&json!({"$ref": DRAFTS[index].1})).expect("the meta-schemas are built in")
    })
}
