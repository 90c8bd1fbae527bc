//! The change of one config, and the rule for the changes that can delete records.

use config::{Key, Scope};

use crate::configs::entity::EntityType;

/// The operations of IncrementalAlterConfigs.
pub const SET: i8 = 0;
pub const DELETE: i8 = 1;
pub const APPEND: i8 = 2;
pub const SUBTRACT: i8 = 3;

/// The change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    pub key: String,
    /// The operation of IncrementalAlterConfigs.
    pub operation: i8,
    /// Empty for a deletion.
    pub value: String,
}

/// Returns an edit that sets `key`, or deletes it if `value` is `None`.
pub fn change(key: &str, value: Option<&str>) -> Edit {
    let operation = if value.is_some() { SET } else { DELETE };
    Edit { key: key.to_owned(), operation, value: value.unwrap_or_default().to_owned() }
}

impl Edit {
    /// Returns the value after the change, or `None` if the key is deleted.
    pub fn result(&self, before: Option<&str>) -> Option<String> {
        fn items(list: &str) -> Vec<&str> {
            list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
        }
        let (mut list, given) = (items(before.unwrap_or_default()), items(&self.value));
        match self.operation {
            SET => return Some(self.value.clone()),
            DELETE => return None,
            APPEND => {
                let added: Vec<&str> = given.into_iter().filter(|item| !list.contains(item)).collect();
                list.extend(added);
            }
            _ => list.retain(|item| !given.contains(item)),
        }
        Some(list.join(","))
    }

    /// Whether the change can make the cluster delete or lose records. `before` is the effective value.
    pub fn can_delete_records(&self, before: Option<&str>) -> bool {
        can_delete_records(&self.key, before, self.result(before).as_deref())
    }
}

/// Whether changing the effective value of `key` can make the cluster delete or lose records. `None` is an
/// unknown value.
pub fn can_delete_records(key: &str, before: Option<&str>, after: Option<&str>) -> bool {
    let limit = |value: Option<&str>| {
        value?.trim().parse::<i64>().ok().map(|it| u64::try_from(it).unwrap_or(u64::MAX))
    };
    let is = |value: Option<&str>, word| value.is_some_and(|it| it.trim().eq_ignore_ascii_case(word));
    let key = key.strip_prefix("log.").unwrap_or(key);
    match key.strip_prefix("cleaner.").unwrap_or(key) {
        _ if after.is_some() && after == before => false,
        "retention.ms"
        | "retention.bytes"
        | "trash.retention.ms"
        | "min.compaction.lag.ms"
        | "delete.retention.ms" => match limit(after) {
            Some(after) => after < limit(before).unwrap_or(u64::MAX),
            None => true,
        },
        "cleanup.policy" => true,
        // Larger batches displace older records under `retention.bytes`.
        "compression.type" => after.is_none() || is(after, "producer") || is(after, "uncompressed"),
        "message.timestamp.type" => !is(before, "CreateTime") && !is(after, "LogAppendTime"),
        "remote.storage.enable" => !is(before, "false") && !is(after, "true"),
        "unclean.leader.election.enable" | "remote.log.delete.on.disable" => is(after, "true"),
        _ => false,
    }
}

/// Looks up a key. A broker key may have a listener prefix, and then a SASL mechanism prefix.
pub fn find_key(kind: EntityType, name: &str) -> Option<&'static Key> {
    let scope = kind.scope()?;
    let without_prefix = |name: &'_ str| name.split_once('.').map(|(_, rest)| rest.to_owned());
    match name.strip_prefix("listener.name.").filter(|_| scope == Scope::Broker) {
        None => config::find(scope, name),
        Some(rest) => {
            let own = without_prefix(rest)?;
            config::find(scope, &own).or_else(|| config::find(scope, &without_prefix(&own)?))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{APPEND, DELETE, Edit, SET, SUBTRACT, change};

    #[test]
    fn shorter_retention_and_other_policies_can_delete_records() {
        let check = |operation, text: &str, before, expected| {
            let (key, value) = text.split_once('=').expect("valid");
            let edit = Edit { operation, ..change(key, Some(value)) };
            assert_eq!(edit.can_delete_records(before), expected, "{text} after {before:?}");
        };
        check(SET, "retention.ms=5", Some("6"), true);
        check(SET, "retention.ms=5", Some("-1"), true);
        check(SET, "log.retention.ms=5", None, true);
        check(SET, "log.trash.retention.ms=48", Some("86400000"), true);
        check(DELETE, "retention.ms=", Some("-1"), true);
        check(SET, "retention.ms=7", Some("6"), false);
        check(SET, "retention.bytes=-1", Some("6"), false);
        check(APPEND, "cleanup.policy=delete", Some("compact"), true);
        check(SUBTRACT, "cleanup.policy=delete", Some("compact"), false);
        check(SET, "remote.storage.enable=false", Some("true"), true);
        check(SET, "remote.storage.enable=true", Some("false"), false);
        check(DELETE, "min.compaction.lag.ms=", Some("6"), true);
        check(SET, "log.cleaner.delete.retention.ms=5", Some("6"), true);
        check(SET, "delete.retention.ms=7", Some("6"), false);
        check(DELETE, "compression.type=", Some("zstd"), true);
        check(SET, "compression.type=zstd", Some("producer"), false);
        check(DELETE, "message.timestamp.type=", Some("LogAppendTime"), true);
        check(SET, "message.timestamp.type=LogAppendTime", Some("CreateTime"), false);
        check(SET, "segment.ms=5", Some("6"), false);
    }
}
