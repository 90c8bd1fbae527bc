//! Removes the secrets from metadata records.
//!
//! A node does this before records leave it, and a reader does it again, because it may read files directly.

use config::Scope;
use metadata::ResourceKind;
use record_schemas::metadata::{ConfigRecord, MetadataRecord};

/// The length of the part of a token id that is kept. The whole id is the token's user name, and its password is
/// derived from it.
const TOKEN_ID_CHARS: usize = 6;

/// Removes SCRAM credentials and sensitive values, and shortens token ids. Doing so twice changes nothing.
pub(super) fn redact(record: &mut MetadataRecord) {
    let shorten = |id: &mut String| *id = id.chars().take(TOKEN_ID_CHARS).collect();
    match record {
        MetadataRecord::UserScramCredential(scram) => {
            (scram.salt, scram.stored_key, scram.server_key) = (Vec::new(), Vec::new(), Vec::new());
        }
        MetadataRecord::Config(config) if is_sensitive(config) => config.value = Some(String::new()),
        MetadataRecord::DelegationToken(token) => shorten(&mut token.token_id),
        MetadataRecord::RemoveDelegationToken(token) => shorten(&mut token.token_id),
        _ => {}
    }
}

/// Whether the record sets a secret. As in Kafka, an unknown broker config is one: it may be a plugin's password.
pub fn is_sensitive(record: &ConfigRecord) -> bool {
    if record.value.is_none() {
        return false;
    }
    if record.resource_type != ResourceKind::BROKER.0 {
        return config::is_secret(&record.name);
    }
    // `listener.name.LISTENER.` and then `MECHANISM.` may precede the key.
    let (name, prefixes) =
        record.name.strip_prefix("listener.name.").map_or((&*record.name, 0), |it| (it, 2));
    let names = std::iter::successors(Some(name), |name| Some(name.split_once('.')?.1));
    let key = names.take(prefixes + 1).find_map(|name| config::find(Scope::Broker, name));
    key.is_none_or(config::Key::is_sensitive)
}
