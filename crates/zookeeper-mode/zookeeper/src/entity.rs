//! Reads and edits one znode with configs, quotas, SCRAM credentials, ACLs or a delegation token, for a node that runs
//! on ZooKeeper next to Kafka brokers.
//!
//! An edit changes only the keys or entries of its records, and leaves the rest of the znode as Kafka wrote it.

use std::collections::{BTreeMap, BTreeSet};

use model::ClusterId;
use record_schemas::metadata::{AccessControlEntryRecord, ClientQuotaRecord, MetadataRecord};
use serde_json::{Value, json};

use crate::finding::Severity;
use crate::names::{DEFAULT, sanitize};
use crate::passwords::encrypt;
use crate::release::KafkaRelease;
use crate::translate::{BROKER, TOPIC, TranslateOptions, is_password, topic_config, translate};
use crate::tree::{Znode, ZnodeTree};
use crate::znode::acl::{AclZnode, Entry, OPERATIONS, PERMISSIONS, RESOURCE_TYPES, code_of, name_of};
use crate::znode::config::ConfigZnode;
use crate::znode::scram::{MECHANISMS, ZkScramCredential};
use crate::znode::{ClusterIdZnode, read, token};

/// The znodes whose descendants are entities. Topic configs are read with their topics.
pub const ROOTS: [&str; 7] = [
    "/config/brokers",
    "/config/users",
    "/config/clients",
    "/config/ips",
    LITERAL_ACLS,
    PREFIXED_ACLS,
    TOKENS,
];
/// The parents of change notifications.
pub const NOTIFICATIONS: [&str; 4] =
    [CONFIG_CHANGES, LITERAL_ACL_CHANGES, PREFIXED_ACL_CHANGES, TOKEN_CHANGES];

const LITERAL_ACLS: &str = "/kafka-acl";
const PREFIXED_ACLS: &str = "/kafka-acl-extended/prefixed";
const TOKENS: &str = "/delegation_token/tokens";
const CONFIG_CHANGES: &str = "/config/changes";
const LITERAL_ACL_CHANGES: &str = "/kafka-acl-changes";
const PREFIXED_ACL_CHANGES: &str = "/kafka-acl-extended-changes";
const TOKEN_CHANGES: &str = "/delegation_token/token_changes";

/// Quotas that Kafka parses as integers.
const INTEGER_QUOTAS: [&str; 3] = ["producer_byte_rate", "consumer_byte_rate", "connection_creation_rate"];

/// The cluster's settings that determine how entities are stored.
#[derive(Clone)]
pub struct EntityCodec {
    /// The cluster ID, from which the IDs of ACLs are derived.
    pub cluster: ClusterId,
    /// `password.encoder.secret`, followed by `password.encoder.old.secret`.
    pub secrets: Vec<String>,
    /// The oldest Kafka release that must be able to read the znodes.
    pub release: KafkaRelease,
}

/// A change to one part of an entity's znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntityEdit {
    /// The path of the znode.
    pub path: String,
    change: EntityChange,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum EntityChange {
    /// Sets or removes a key of a config znode.
    Key(String, Option<String>),
    AddAcl(Entry),
    RemoveAcl(Entry),
    /// Replaces or deletes the whole znode.
    Data(Option<Value>),
}

impl EntityCodec {
    /// Returns the records of the znode at `path`, and the reason why some part has none.
    pub fn read(&self, path: &str, data: Vec<u8>) -> (Vec<MetadataRecord>, Option<String>) {
        let mut tree = ZnodeTree::default();
        let id = json!({"version": "1", "id": self.cluster.as_str()}).to_string().into_bytes();
        tree.insert("/cluster/id", Znode { data: id, ..Znode::default() });
        for (end, _) in path.match_indices('/').skip(1) {
            tree.insert(&path[..end], Znode::default());
        }
        tree.insert(path, Znode { data, ..Znode::default() });
        let options = TranslateOptions { password_secrets: self.secrets.clone() };
        match translate(&tree, &options) {
            Ok(translation) => {
                let subject = format!("znode {path}");
                let mut findings = translation.findings.iter();
                let problem = findings.find(|it| it.severity == Severity::Blocker && it.subject == subject);
                (translation.records, problem.map(ToString::to_string))
            }
            Err(error) => (Vec::new(), Some(error.to_string())),
        }
    }

    /// Returns the edit that stores `record`. `random` must be fresh for each request. The error says why ZooKeeper
    /// mode cannot store the record.
    pub fn edit(&self, record: &MetadataRecord, random: &[u8; 32]) -> Result<EntityEdit, String> {
        use MetadataRecord as R;
        let (path, change) = match record {
            R::Config(it) if it.resource_type == TOPIC => {
                (topic_config(&it.resource_name), EntityChange::Key(it.name.clone(), it.value.clone()))
            }
            R::Config(it) if it.resource_type == BROKER => {
                let name = if it.resource_name.is_empty() { DEFAULT } else { &it.resource_name };
                let path = format!("/config/brokers/{}", segment(name)?);
                let value = it.value.as_ref().map(|value| self.stored_value(&path, &it.name, value, random));
                (path, EntityChange::Key(it.name.clone(), value.transpose()?))
            }
            R::ClientQuota(it) => (quota_path(it)?, EntityChange::Key(it.key.clone(), quota_value(it))),
            R::UserScramCredential(it) => {
                let (salt, iterations) = (it.salt.clone(), it.iterations);
                let (stored_key, server_key) = (it.stored_key.clone(), it.server_key.clone());
                let text = ZkScramCredential { salt, stored_key, server_key, iterations }.write();
                credential(&it.name, it.mechanism, Some(text))?
            }
            R::RemoveUserScramCredential(it) => credential(&it.name, it.mechanism, None)?,
            R::AccessControlEntry(it) => return self.edit_acl(it, true),
            R::DelegationToken(it) if it.requester != it.owner && self.release < KafkaRelease::new(3, 3) => {
                return Err(format!("Kafka {} does not support tokens for other users", self.release));
            }
            R::DelegationToken(it) => {
                let mut token = token::write(it);
                // Kafka 2.8 skips a token of any other version.
                if let Some(fields) = token.as_object_mut().filter(|_| it.requester == it.owner) {
                    fields.remove("tokenRequester");
                    fields.insert("version".to_owned(), json!(1));
                }
                (format!("{TOKENS}/{}", segment(&it.token_id)?), EntityChange::Data(Some(token)))
            }
            R::RemoveDelegationToken(it) => (format!("{TOKENS}/{}", it.token_id), EntityChange::Data(None)),
            _ => return Err("ZooKeeper mode has no place for this change".to_owned()),
        };
        Ok(EntityEdit { path, change })
    }

    /// Returns the edit that adds or removes an ACL.
    pub fn edit_acl(&self, acl: &AccessControlEntryRecord, is_added: bool) -> Result<EntityEdit, String> {
        let unsupported = || format!("Kafka {} does not support this ACL in ZooKeeper", self.release);
        let root = match acl.pattern_type {
            3 => LITERAL_ACLS,
            4 => PREFIXED_ACLS,
            _ => return Err(unsupported()),
        };
        let kind = name_of(RESOURCE_TYPES, acl.resource_type).ok_or_else(unsupported)?;
        let operation = name_of(OPERATIONS, acl.operation).ok_or_else(unsupported)?;
        let permission = name_of(PERMISSIONS, acl.permission_type).ok_or_else(unsupported)?;
        let needs_3_3 = kind == "User" || operation.ends_with("Tokens");
        if is_added && (needs_3_3 && self.release < KafkaRelease::new(3, 3) || !acl.principal.contains(':')) {
            return Err(unsupported());
        }
        let entry = Entry {
            principal: acl.principal.clone(),
            permission_type: permission.to_owned(),
            operation: operation.to_owned(),
            host: acl.host.clone(),
        };
        let change = if is_added { EntityChange::AddAcl(entry) } else { EntityChange::RemoveAcl(entry) };
        Ok(EntityEdit { path: format!("{root}/{kind}/{}", segment(&acl.resource_name)?), change })
    }

    fn stored_value(&self, path: &str, key: &str, value: &str, random: &[u8; 32]) -> Result<String, String> {
        match self.secrets.first() {
            _ if !is_password(key) => Ok(value.to_owned()),
            Some(secret) => Ok(encrypt(value, secret, random, &[path, key])),
            None => Err(format!("{key} must be encrypted, but the broker has no password.encoder.secret")),
        }
    }
}

/// Applies the edits of one znode to its data. Returns `None` if the znode must be deleted.
pub fn apply_edits(data: &[u8], edits: &[EntityEdit]) -> Result<Option<Vec<u8>>, String> {
    let changes = edits.iter().map(|edit| &edit.change);
    let json = match changes.clone().next_back() {
        Some(EntityChange::Data(json)) => json.clone(),
        Some(EntityChange::Key(..)) | None => {
            let mut config = read_configs(data)?;
            for change in changes {
                match change {
                    EntityChange::Key(key, Some(value)) => _ = config.insert(key.clone(), value.clone()),
                    EntityChange::Key(key, None) => _ = config.remove(key),
                    _ => {}
                }
            }
            Some(json!({"version": 1, "config": config}))
        }
        Some(EntityChange::AddAcl(_) | EntityChange::RemoveAcl(_)) => {
            let stored = read::<AclZnode>(data).map_err(|error| error.to_string())?.unwrap_or_default();
            let mut acls: BTreeSet<Entry> = stored.acls.into_iter().map(normalized).collect();
            for change in changes {
                match change {
                    EntityChange::AddAcl(entry) => _ = acls.insert(entry.clone()),
                    EntityChange::RemoveAcl(entry) => _ = acls.remove(entry),
                    _ => {}
                }
            }
            (!acls.is_empty()).then(|| json!({"version": 1, "acls": acls}))
        }
    };
    Ok(json.map(|json| json.to_string().into_bytes()))
}

/// Parses a config znode.
pub fn read_configs(data: &[u8]) -> Result<BTreeMap<String, String>, String> {
    Ok(read::<ConfigZnode>(data).map_err(|error| error.to_string())?.unwrap_or_default().config)
}

/// Parses `/cluster/id`.
pub fn read_cluster_id(data: &[u8]) -> Option<String> {
    read::<ClusterIdZnode>(data).ok()?.map(|znode| znode.id)
}

/// Whether the znode at `path` holds ACLs.
pub fn is_acl(path: &str) -> bool {
    path.starts_with(LITERAL_ACLS)
}

/// Returns the path prefix and the data of the sequential znode that announces a change to the entity at `path`.
pub fn notification(path: &str) -> (String, Vec<u8>) {
    let below = |root: &str| path.strip_prefix(root)?.strip_prefix('/');
    let acl = |root: &str| {
        let (kind, name) = below(root)?.split_once('/')?;
        let kind = match kind {
            "TransactionalId" => "TRANSACTIONAL_ID".to_owned(),
            "DelegationToken" => "DELEGATION_TOKEN".to_owned(),
            kind => kind.to_uppercase(),
        };
        Some((kind, name))
    };
    let (prefix, data) = if let Some((kind, name)) = acl(LITERAL_ACLS) {
        (format!("{LITERAL_ACL_CHANGES}/acl_changes_"), format!("{kind}:{name}"))
    } else if let Some((kind, name)) = acl(PREFIXED_ACLS) {
        let event = json!({"version": 1, "resourceType": kind, "name": name, "patternType": "PREFIXED"});
        (format!("{PREFIXED_ACL_CHANGES}/acl_changes_"), event.to_string())
    } else if let Some(id) = below(TOKENS) {
        (format!("{TOKEN_CHANGES}/token_change_"), id.to_owned())
    } else {
        let event = json!({"version": 2, "entity_path": below("/config")});
        (format!("{CONFIG_CHANGES}/config_change_"), event.to_string())
    };
    (prefix, data.into_bytes())
}

/// Returns the path of the entity that a notification below `parent` announces.
pub fn notified_path(parent: &str, data: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(data).ok()?;
    let json = || serde_json::from_str::<Value>(text).ok();
    let acl = |root: &str, kind: &str, name: &str| {
        Some(format!("{root}/{}/{name}", name_of(RESOURCE_TYPES, code_of(RESOURCE_TYPES, kind)?)?))
    };
    let path = match parent {
        LITERAL_ACL_CHANGES => text.split_once(':').and_then(|(kind, name)| acl(LITERAL_ACLS, kind, name))?,
        PREFIXED_ACL_CHANGES => {
            let event = json()?;
            acl(PREFIXED_ACLS, event["resourceType"].as_str()?, event["name"].as_str()?)?
        }
        TOKEN_CHANGES => format!("{TOKENS}/{text}"),
        _ => {
            let event = json()?;
            match event["entity_path"].as_str() {
                Some(path) => format!("/config/{path}"),
                None => {
                    format!("/config/{}/{}", event["entity_type"].as_str()?, event["entity_name"].as_str()?)
                }
            }
        }
    };
    path.split('/').skip(1).all(|name| segment(name).is_ok()).then_some(path)
}

/// Returns an entry with Kafka's spelling of its operation and permission, which Kafka parses in any case.
fn normalized(entry: Entry) -> Entry {
    let spelled = |names, name: String| {
        code_of(names, &name).and_then(|it| name_of(names, it)).map_or(name, From::from)
    };
    Entry {
        operation: spelled(OPERATIONS, entry.operation),
        permission_type: spelled(PERMISSIONS, entry.permission_type),
        ..entry
    }
}

fn credential(user: &str, mechanism: i8, text: Option<String>) -> Result<(String, EntityChange), String> {
    let key = name_of(MECHANISMS, mechanism).ok_or("unknown SCRAM mechanism")?;
    Ok((format!("/config/users/{}", segment(&sanitize(user))?), EntityChange::Key(key.to_owned(), text)))
}

fn quota_path(quota: &ClientQuotaRecord) -> Result<String, String> {
    let name = |kind: &str| {
        let part = quota.entity.iter().find(|part| part.entity_type == kind)?;
        let name = part.entity_name.as_deref().map_or(DEFAULT.to_owned(), sanitize);
        Some(segment(&name).map(str::to_owned))
    };
    match (name("user"), name("client-id"), name("ip")) {
        (Some(user), Some(client), None) => Ok(format!("/config/users/{}/clients/{}", user?, client?)),
        (Some(user), None, None) => Ok(format!("/config/users/{}", user?)),
        (None, Some(client), None) => Ok(format!("/config/clients/{}", client?)),
        (None, None, Some(ip)) => Ok(format!("/config/ips/{}", ip?)),
        _ => Err("ZooKeeper mode has no place for this quota entity".to_owned()),
    }
}

fn quota_value(quota: &ClientQuotaRecord) -> Option<String> {
    let value = quota.value.get();
    (!quota.remove).then(|| match INTEGER_QUOTAS.contains(&quota.key.as_str()) {
        true => (value.round() as i64).to_string(),
        false => format!("{value:?}"),
    })
}

/// Checks that ZooKeeper accepts `name` as the name of a znode.
fn segment(name: &str) -> Result<&str, String> {
    let is_invalid =
        |it: char| it == '/' || it.is_control() || matches!(it, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..);
    match matches!(name, "" | "." | "..") || name.contains(is_invalid) {
        true => Err(format!("'{}' cannot be the name of a znode", name.escape_debug())),
        false => Ok(name),
    }
}

#[cfg(test)]
mod tests;
