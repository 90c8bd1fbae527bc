//! The draft of a schema, and the keywords that hold subschemas in any draft.

use jsonschema::Draft;

use crate::json::Json;

/// Each draft with the URL of its meta-schema.
pub const DRAFTS: [(Draft, &str); 5] = [
    (Draft::Draft4, "http://json-schema.org/draft-04/schema"),
    (Draft::Draft6, "http://json-schema.org/draft-06/schema"),
    (Draft::Draft7, "http://json-schema.org/draft-07/schema"),
    (Draft::Draft201909, "https://json-schema.org/draft/2019-09/schema"),
    (Draft::Draft202012, "https://json-schema.org/draft/2020-12/schema"),
];
/// The draft of a schema with no `$schema`, or an unknown one.
pub const DEFAULT_DRAFT: Draft = Draft::Draft7;

/// The keywords whose value is a subschema or an array of them.
pub const SCHEMA_KEYWORDS: &[&str] = &[
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "if",
    "then",
    "else",
    "items",
    "prefixItems",
    "additionalItems",
    "unevaluatedItems",
    "contains",
    "additionalProperties",
    "unevaluatedProperties",
    "propertyNames",
];
/// The keywords whose value is an object of subschemas.
pub const SCHEMA_MAP_KEYWORDS: &[&str] =
    &["properties", "patternProperties", "dependencies", "dependentSchemas", "definitions", "$defs"];

/// Returns the draft that has this meta-schema. The URL's scheme is ignored, since many schemas get it wrong.
pub fn draft_at(url: &str) -> Option<Draft> {
    let path = url.trim_end_matches('#').split_once("://")?.1;
    DRAFTS.iter().find(|(_, known)| known.split_once("://").is_some_and(|it| it.1 == path)).map(|it| it.0)
}

pub fn declared_draft(schema: &Json) -> Option<Draft> {
    draft_at(schema.get("$schema")?.as_str()?)
}

/// Returns the objects that are direct subschemas, each with its keyword and, in an array or object, its key.
pub fn subschemas(schema: &Json) -> Vec<(&str, Option<String>, &Json)> {
    let mut found = Vec::new();
    for (keyword, value) in schema.as_object().into_iter().flatten() {
        let keyword = keyword.as_str();
        match value {
            Json::Object(members) if SCHEMA_MAP_KEYWORDS.contains(&keyword) => {
                found.extend(members.iter().map(|(key, member)| (keyword, Some(key.clone()), member)));
            }
            _ if !SCHEMA_KEYWORDS.contains(&keyword) => {}
            Json::Array(items) => {
                found.extend(
                    items.iter().enumerate().map(|(index, item)| (keyword, Some(index.to_string()), item)),
                );
            }
            _ => found.push((keyword, None, value)),
        }
    }
    found.retain(|(.., subschema)| subschema.as_object().is_some());
    found
}
