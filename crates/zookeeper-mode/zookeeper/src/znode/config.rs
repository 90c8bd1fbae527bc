//! `/config/TYPE/NAME`: the dynamic configs of an entity, including quotas and SCRAM credentials.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::tree::ZnodeTree;

#[derive(Debug, Default, Deserialize)]
pub(crate) struct ConfigZnode {
    #[serde(default, deserialize_with = "string_values")]
    pub config: BTreeMap<String, String>,
}

impl ZnodeTree {
    /// Returns the value of `key` in the config znode at `path`.
    pub fn config_value(&self, path: &str, key: &str) -> Option<String> {
        let znode = self.get(path)?;
        serde_json::from_slice::<ConfigZnode>(&znode.data).ok()?.config.remove(key)
    }
}

/// Kafka writes all values as strings, but manually edited znodes may have numbers and booleans.
fn string_values<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, String>, D::Error> {
    let values: Option<BTreeMap<String, Value>> = Deserialize::deserialize(input)?;
    let text = |(key, value)| match value {
        Value::String(text) => Ok((key, text)),
        Value::Number(_) | Value::Bool(_) => Ok((key, value.to_string())),
        _ => Err(serde::de::Error::custom(format!("the value of '{key}' is not a string"))),
    };
    values.unwrap_or_default().into_iter().map(text).collect()
}
