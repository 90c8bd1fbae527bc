//! Validates JSON against a JSON schema. A `$ref` resolves only among the schema's references; nothing is fetched.

use std::error::Error;

use jsonschema::{Draft, Retrieve, Uri, Validator};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value;

use crate::json_value::{EncodeError, EncodeResult, invalid_json};
use crate::{FormatError, FormatResult, Reference};

/// The drafts other than the default, draft 7, by a part of their URL. Many schemas get the URL's scheme wrong.
const DRAFTS: [(&str, Draft); 4] = [
    ("/draft-04/", Draft::Draft4),
    ("/draft-06/", Draft::Draft6),
    ("/draft/2019-09/", Draft::Draft201909),
    ("/draft/2020-12/", Draft::Draft202012),
];

/// The keywords whose members have the names that the author chose.
const NAME_MAP_KEYWORDS: [&str; 6] =
    ["properties", "patternProperties", "dependencies", "dependentSchemas", "definitions", "$defs"];
/// The characters that generators leave in a `$ref`, as in `Map<K, V>`, and that a URL must not have.
const NOT_IN_URL: &AsciiSet =
    &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'[').add(b']').add(b'{').add(b'}').add(b'|');

pub struct JsonValidator(Validator);

/// The referenced schemas, each with its name without the leading steps of a relative path.
struct References(Vec<(String, Value)>);

impl JsonValidator {
    pub fn compile(source: &str, references: &[Reference]) -> FormatResult<Self> {
        let named = references.iter().map(|Reference { name, source }| {
            let name = name.trim_start_matches(['.', '/']).trim_end_matches('#');
            Ok((utf8_percent_encode(name, NOT_IN_URL).to_string(), parse(source)?))
        });
        let root = parse(source)?;
        let url = root["$schema"].as_str().unwrap_or_default();
        let draft = DRAFTS.iter().find(|(part, _)| url.contains(part)).map_or(Draft::Draft7, |it| it.1);
        // Serializers do not check `format` by default, so existing records may not follow it.
        let options = jsonschema::options().with_draft(draft).should_validate_formats(false);
        let options = options.with_retriever(References(named.collect::<FormatResult<_>>()?));
        options.build(&root).map(Self).map_err(FormatError::new)
    }

    pub fn validate(&self, json: &[u8]) -> EncodeResult {
        let value: Value = serde_json::from_slice(json).map_err(|error| invalid_json(&error))?;
        self.0.validate(&value).map_err(|error| {
            let pointer = error.instance_path().to_string();
            let steps = pointer.rsplit('/').take(pointer.matches('/').count());
            let cause = EncodeError::new(error.masked_with("the value"));
            steps.fold(cause, |cause, step| match step.parse() {
                Ok(index) => cause.in_item(index),
                Err(_) => cause.in_field(&step.replace("~1", "/").replace("~0", "~")),
            })
        })
    }
}

fn parse(source: &str) -> FormatResult<Value> {
    let mut schema = serde_json::from_str(source).map_err(FormatError::new)?;
    repair(&mut schema);
    Ok(schema)
}

/// Corrects the common faults that registries accept and the validator does not, without changing the meaning.
fn repair(schema: &mut Value) {
    let Value::Object(members) = schema else {
        return schema.as_array_mut().into_iter().flatten().for_each(repair);
    };
    members.retain(|keyword, value| {
        keyword != "examples" && (keyword != "required" || *value != Value::Array(Vec::new()))
    });
    for (keyword, value) in members {
        match (keyword.as_str(), value) {
            ("const" | "enum", _) => {}
            ("$ref", Value::String(url)) => *url = utf8_percent_encode(url, NOT_IN_URL).to_string(),
            (keyword, Value::Object(named)) if NAME_MAP_KEYWORDS.contains(&keyword) => {
                named.values_mut().for_each(repair)
            }
            (_, value) => repair(value),
        }
    }
}

impl Retrieve for References {
    /// Clients name a reference as it is written in the `$ref`, so the name may be relative to any base URL.
    fn retrieve(&self, uri: &Uri<String>) -> Result<Value, Box<dyn Error + Send + Sync>> {
        let is_named = |name: &str| {
            uri.as_str().strip_suffix(name).is_some_and(|it| it.is_empty() || it.ends_with(['/', ':']))
        };
        let found = self.0.iter().filter(|(name, _)| is_named(name)).max_by_key(|(name, _)| name.len());
        Ok(found.ok_or("the schema has no such reference")?.1.clone())
    }
}
