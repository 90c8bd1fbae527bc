//! The tags and properties of a schema. They are part of its identity.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};

use crate::serde_fields::{is_default, nullable};

/// The field `metadata`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    /// The tags of each field path.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub properties: BTreeMap<String, String>,
    /// The names of properties that hold secrets.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub sensitive: BTreeSet<String>,
}

/// The property that holds the number of the schema's version, so that equal schemas can be separate versions.
pub const VERSION_PROPERTY: &str = "confluent:version";
/// The property that Confluent adds when it stores the sensitive properties encrypted.
pub const ENCRYPTED_PROPERTY: &str = "__enc__";

impl Metadata {
    /// Adds the entries of `upper`, which replace those with the same name.
    pub(crate) fn merge(mut self, upper: Self) -> Self {
        self.tags.extend(upper.tags);
        self.properties.extend(upper.properties);
        self.sensitive.extend(upper.sensitive);
        self
    }

    /// Adds this metadata to a GUID.
    pub(crate) fn digest(&self, md5: &mut Md5) {
        let tags = self.tags.iter().flat_map(|(path, tags)| [path].into_iter().chain(tags));
        let properties = self.properties.iter().flat_map(|(name, value)| [name, value]);
        tags.chain(properties).chain(&self.sensitive).for_each(|text| md5.update(text));
    }
}
