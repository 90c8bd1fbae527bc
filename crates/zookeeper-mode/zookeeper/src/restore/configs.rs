//! Restores topic and broker configs, quotas and SCRAM credentials. A user's quotas and credentials share one
//! znode.

use std::collections::BTreeMap;

use record_schemas::metadata::{
    ClientQuotaRecord, ConfigRecord, EntityData, MetadataRecord, UserScramCredentialRecord,
};
use serde_json::json;

use super::Restorer;
use crate::finding::Finding;
use crate::names::{DEFAULT, sanitize};
use crate::passwords::{decrypt, encrypt};
use crate::release::UnsupportedConfig;
use crate::translate::{BROKER, TOPIC, is_password, topic_config};
use crate::znode::config::ConfigZnode;
use crate::znode::scram::{MECHANISMS, ZkScramCredential};

/// Quotas that Kafka 3 parses as integers.
const INTEGER_QUOTAS: &[&str] = &["producer_byte_rate", "consumer_byte_rate", "connection_creation_rate"];

/// The resource type of group configs.
const GROUP: i8 = 32;
/// The dynamic configs that list a broker's listeners.
const LISTENER_KEYS: &[&str] = &["listeners", "listener.security.protocol.map"];

type Configs = BTreeMap<String, BTreeMap<String, String>>;

impl Restorer<'_> {
    pub(super) fn configs(&mut self, records: &[MetadataRecord]) {
        let mut configs = Configs::new();
        for record in records {
            match record {
                // Kafka creates a config znode for every topic.
                MetadataRecord::Topic(topic) => {
                    configs.entry(topic_config(&topic.name)).or_default();
                }
                MetadataRecord::Config(record) => {
                    let name = if record.resource_name.is_empty() { DEFAULT } else { &record.resource_name };
                    let path = match record.resource_type {
                        TOPIC => topic_config(name),
                        BROKER => format!("/config/brokers/{name}"),
                        kind => {
                            let kind = if kind == GROUP { "group" } else { "client metrics subscription" };
                            self.warn_unsupported(
                                format!("{kind} {name}"),
                                &format!("its config {}", record.name),
                            );
                            continue;
                        }
                    };
                    let value = record.value.clone().unwrap_or_default();
                    if self.is_supported(&path, record, &value)
                        && let Some(value) = self.stored_value(&path, record, value)
                    {
                        configs.entry(path).or_default().insert(record.name.clone(), value);
                    }
                }
                MetadataRecord::ClientQuota(record) => self.quota(record, &mut configs),
                MetadataRecord::UserScramCredential(record) => credential(record, &mut configs),
                _ => {}
            }
        }
        self.clear_removed(&mut configs);
        for (path, config) in configs {
            if let Some((parent, _)) = path.rsplit_once('/') {
                self.ensure_path(parent);
            }
            self.set_json(path, json!({"version": 1, "config": config}));
        }
    }

    /// Empties the znodes of entities that have no configs left. Kafka also keeps the znode when the last
    /// config is removed.
    fn clear_removed(&self, configs: &mut Configs) {
        for entity_type in ["brokers", "clients", "users", "ips"] {
            for (relative, znode) in self.tree.descendants(&format!("/config/{entity_type}")) {
                let path = format!("/config/{entity_type}/{relative}");
                let existing = serde_json::from_slice::<ConfigZnode>(&znode.data).unwrap_or_default();
                if !existing.config.is_empty() {
                    configs.entry(path).or_default();
                }
            }
        }
    }

    /// Whether the old Kafka can use a config. Reports it if not.
    fn is_supported(&mut self, path: &str, record: &ConfigRecord, value: &str) -> bool {
        let (key, name) = (&record.name, &record.resource_name);
        let (subject, checked) = match record.resource_type {
            TOPIC => (format!("topic {name}"), self.release.check_topic_config(key, value)),
            _ if name.is_empty() => ("all brokers".to_owned(), self.release.check_broker_config(key, value)),
            _ => (format!("broker {name}"), self.release.check_broker_config(key, value)),
        };
        let has_controller_listener = LISTENER_KEYS.contains(&key.as_str())
            && value.split(',').any(|it| it.trim().starts_with("CONTROLLER:"));
        if checked.is_ok() && !has_controller_listener {
            return true;
        }
        let stored = self.tree.config_value(path, key);
        let finding = match checked {
            // Kafka has stored these itself.
            _ if stored.as_deref() == Some(value) => return true,
            Err(UnsupportedConfig::Key { .. }) if stored.is_some() => return true,
            Err(error @ UnsupportedConfig::Key { .. }) => Finding::warning(
                subject,
                format!("{error}, so it is dropped"),
                "if a later release will run, pass its version with --kafka-version",
            ),
            Err(error) => {
                Finding::blocker(subject, error.to_string(), "start Kastle, and change or remove the config")
            }
            Ok(()) => Finding::warning(
                subject,
                format!("its dynamic config {key} has the controller listener, so it is dropped"),
                "set it in server.properties, without that listener",
            ),
        };
        self.findings.push(finding);
        false
    }

    /// Returns the value as a broker stores it. Passwords are encrypted; an unchanged password keeps its
    /// ciphertext.
    fn stored_value(&mut self, path: &str, record: &ConfigRecord, value: String) -> Option<String> {
        let name = record.name.as_str();
        if !is_password(name) {
            return Some(value);
        }
        let own = record.resource_name.parse().ok().and_then(|id: i32| self.options.broker_secrets.get(&id));
        let secrets = own.unwrap_or(&self.options.password_secrets);
        if let Some(stored) = self.tree.config_value(path, name)
            && decrypt(&stored, secrets).as_deref() == Ok(value.as_str())
        {
            return Some(stored);
        }
        let Some(secret) = secrets.first() else {
            self.findings.push(Finding::blocker(
                format!("znode {path}"),
                format!("{name} must be encrypted, but no secret was given"),
                "set password.encoder.secret in the broker's server.properties for Kafka",
            ));
            return None;
        };
        Some(encrypt(&value, secret, &self.options.random, &[path, name]))
    }

    fn quota(&mut self, record: &ClientQuotaRecord, configs: &mut Configs) {
        let name = |kind: &str| {
            let component = record.entity.iter().find(|part| part.entity_type == kind);
            component.map(|EntityData { entity_name, .. }| {
                entity_name.as_deref().map_or(DEFAULT.to_owned(), sanitize)
            })
        };
        let path = match (name("user"), name("client-id"), name("ip")) {
            (Some(user), Some(client), None) => format!("/config/users/{user}/clients/{client}"),
            (Some(user), None, None) => format!("/config/users/{user}"),
            (None, Some(client), None) => format!("/config/clients/{client}"),
            (None, None, Some(ip)) => format!("/config/ips/{ip}"),
            _ => return self.warn_unsupported(format!("quota entity {:?}", record.entity), &record.key),
        };
        let value = record.value.get();
        let text = match INTEGER_QUOTAS.contains(&record.key.as_str()) {
            true => format!("{}", value.round() as i64),
            false => format!("{value:?}"),
        };
        configs.entry(path).or_default().insert(record.key.clone(), text);
    }

    fn warn_unsupported(&mut self, subject: String, setting: &str) {
        let remedy = "set it again after the cluster returns to Kafka 4 or Kastle";
        self.findings.push(Finding::warning(
            subject,
            format!("ZooKeeper mode cannot store {setting}, so it is dropped"),
            remedy,
        ));
    }
}

fn credential(record: &UserScramCredentialRecord, configs: &mut Configs) {
    let UserScramCredentialRecord { name, mechanism, salt, stored_key, server_key, iterations } =
        record.clone();
    if let Some((key, _)) = MECHANISMS.iter().find(|(_, number)| *number == mechanism) {
        let text = ZkScramCredential { salt, stored_key, server_key, iterations }.write();
        let path = format!("/config/users/{}", sanitize(&name));
        configs.entry(path).or_default().insert((*key).to_owned(), text);
    }
}
