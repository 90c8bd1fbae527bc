//! Settings of the built-in schema registry (`schema.registry.*`), and the rules for its topic.

use config_types::{Overrides, TlsConfig};
use model::SCHEMAS_TOPIC;

use crate::monitoring::{self, HttpListener};
use crate::reader::Reader;
use crate::roles::Roles;

/// The key of the registry's address.
pub const REGISTRY_LISTENER: &str = "schema.registry.listener";
/// The topic config that rejects the deletion of a topic.
pub const DELETION_PROTECTION: &str = "deletion.protection.enable";

/// The settings of the built-in schema registry. A broker without the listener uses the others too, because it may lead
/// `_schemas` or validate records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuiltInRegistryConfig {
    /// `schema.registry.listener`, if it is set and the node is a broker.
    pub listener: Option<HttpListener>,
    /// `schema.registry.compatibility.level`, in upper case.
    pub compatibility_level: String,
    /// `schema.registry.group.id`.
    pub group: String,
}

/// `mtls` is a broker listener whose clients' certificates the registry's listener requests.
pub(crate) fn read(reader: &mut Reader<'_>, roles: Roles, mtls: Option<&TlsConfig>) -> BuiltInRegistryConfig {
    let listener = monitoring::read_listener(reader, REGISTRY_LISTENER, "127.0.0.1:8081", mtls);
    let text = |key| reader.text(key).unwrap_or_default();
    BuiltInRegistryConfig {
        listener: listener.filter(|_| roles != Roles::Controller),
        compatibility_level: text("schema.registry.compatibility.level").to_uppercase(),
        group: text("schema.registry.group.id"),
    }
}

/// Whether a topic with these configs cannot be deleted.
pub fn has_deletion_protection(overrides: &Overrides) -> bool {
    is_on(overrides, DELETION_PROTECTION)
}

/// Whether a topic with these configs has the schemas of its keys or values validated.
pub fn has_schema_validation(overrides: &Overrides) -> bool {
    is_on(overrides, "confluent.key.schema.validation")
        || is_on(overrides, "confluent.value.schema.validation")
}

/// Whether a topic is the one of the built-in registry, which must keep one partition and `cleanup.policy=compact`.
///
/// The name alone does not decide, because the topic may belong to another registry. The registry marks its topic with
/// [`DELETION_PROTECTION`], which can be turned off but not removed.
pub fn is_registry_topic<'a>(name: &str, mut keys: impl Iterator<Item = &'a String>) -> bool {
    name == SCHEMAS_TOPIC && keys.any(|key| key == DELETION_PROTECTION)
}

/// Whether a topic's own configs set a flag.
pub(crate) fn is_on(overrides: &Overrides, key: &str) -> bool {
    overrides.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
