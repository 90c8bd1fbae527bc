//! The options of a mirror, and the file with the settings of its source.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use config::units::parse_bytes_per_second;
use mirror::{iam, option};
use private_rpc::diagnosis::MirrorEntry;

use crate::client_config::{BOOTSTRAP_SERVERS, ClientConfig, is_connection_key, read_bounded};
use crate::failure::{CommandResult, Failure};
use crate::units::parse_time;

const PEM_START: &str = "-----BEGIN ";

#[derive(Args)]
pub struct SettingArguments {
    /// Client properties file for the source, with bootstrap.servers and the TLS and SASL settings.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Comma-separated bootstrap servers of the source. Replaces those in the file.
    #[arg(long, value_name = "HOST:PORT")]
    source: Option<String>,
    /// Comma-separated regular expressions for the whole names of the topics to copy. Defaults to all.
    #[arg(long, alias = "topic", value_name = "REGEX", value_delimiter = ',')]
    topics: Option<Vec<String>>,
    /// Topics among those to leave out.
    #[arg(long, value_name = "REGEX", value_delimiter = ',')]
    exclude_topics: Option<Vec<String>>,
    /// Groups whose offsets are synced. Defaults to all; '' selects none.
    #[arg(long, alias = "group", value_name = "REGEX", value_delimiter = ',')]
    groups: Option<Vec<String>>,
    /// Skip the records before this time, such as 2026-01-31T08:30:00Z or 7d. Compacted topics are copied whole.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    from: Option<i64>,
    /// Replicas of new topics. Defaults to the source's number, as far as there are brokers.
    #[arg(long, value_name = "COUNT")]
    replication_factor: Option<i16>,
    /// Limit for each broker's fetches, such as 50MB/s. 0 removes it.
    #[arg(long, alias = "throttle", value_name = "RATE", value_parser = parse_bytes_per_second)]
    rate: Option<u64>,
    /// Delete records by the topics' retention here, instead of when the source deletes them.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    own_retention: Option<bool>,
    /// Comma-separated topic configs that no longer follow the source's. Replaces the earlier list.
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    local_configs: Option<Vec<String>>,
    /// Sync the ACLs of topics, groups and transactional IDs.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    acls: Option<bool>,
    /// Rename a principal of those ACLs: 'User:old->User:new'. Can be repeated, and replaces the earlier list.
    #[arg(long, value_name = "MAPPING")]
    map_principal: Option<Vec<String>>,
}

impl SettingArguments {
    /// Returns the options that were given.
    pub fn options(&self) -> Vec<MirrorEntry> {
        let joined = |values: &Option<Vec<String>>, separator| {
            values.as_ref().map(|all| Vec::from_iter(all.iter().map(|it| it.trim())).join(separator))
        };
        let options = [
            (option::TOPICS, joined(&self.topics, "|")),
            (option::EXCLUDED_TOPICS, joined(&self.exclude_topics, "|")),
            (option::GROUPS, joined(&self.groups, "|")),
            (option::FROM, self.from.map(|it| it.to_string())),
            (option::REPLICATION_FACTOR, self.replication_factor.map(|it| it.to_string())),
            (option::RATE, self.rate.map(|it| it.to_string())),
            (option::OWN_RETENTION, self.own_retention.map(|it| it.to_string())),
            (option::LOCAL_CONFIGS, joined(&self.local_configs, ",")),
            (option::ACLS, self.acls.map(|it| it.to_string())),
            (option::PRINCIPALS, joined(&self.map_principal, "\n")),
        ];
        options
            .into_iter()
            .filter_map(|(name, value)| Some(MirrorEntry { name: name.to_owned(), value: value? }))
            .collect()
    }

    /// Returns the source's settings as a broker needs them, or none if neither option was given.
    pub fn source(&self) -> CommandResult<Vec<MirrorEntry>> {
        let (mut settings, mut servers) = (BTreeMap::new(), self.source.clone());
        if let Some(path) = &self.source_config {
            let mut config = ClientConfig::read_option("--source-config", path)?;
            let mut values = config.values();
            let uses_iam = iam::remove_login(&mut values)
                .map_err(|cause| Failure::usage(format!("{}: {cause}", path.display())))?;
            if uses_iam {
                config = ClientConfig::from_values(&config.source, &values);
            }
            settings = config.resolve()?.0.to_overrides();
            settings.retain(|key, _| is_connection_key(key) && !key.starts_with("config.providers"));
            inline_pem_files(&mut settings)?;
            if uses_iam {
                iam::add_login(&mut settings);
            }
            let missing = || {
                Failure::usage(format!(
                    "{} has no {BOOTSTRAP_SERVERS}; add it, or give --source",
                    path.display()
                ))
            };
            servers = Some(servers.or(config.bootstrap).ok_or_else(missing)?);
        }
        settings.extend(servers.map(|it| (BOOTSTRAP_SERVERS.to_owned(), it)));
        Ok(settings.into_iter().map(|(name, value)| MirrorEntry { name, value }).collect())
    }
}

/// Replaces the paths of PEM files with their text, because the brokers do not have this machine's files.
fn inline_pem_files(settings: &mut BTreeMap<String, String>) -> CommandResult {
    for (store, certificates_key) in [
        ("ssl.truststore", "ssl.truststore.certificates"),
        ("ssl.keystore", "ssl.keystore.certificate.chain"),
    ] {
        let location = format!("{store}.location");
        let Some(path) = settings.get(&location).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty())
        else {
            continue;
        };
        // A pasted key must not be quoted.
        let shown = if path.contains(PEM_START) { "" } else { &path };
        let bytes = read_bounded(Path::new(&path))
            .map_err(|error| Failure::usage(format!("cannot read {location} {shown}: {error}")))?;
        let text = String::from_utf8(bytes).unwrap_or_default();
        let blocks = text.split(PEM_START).skip(1).map(|block| format!("{PEM_START}{block}"));
        let (keys, certificates): (Vec<_>, Vec<_>) = blocks.partition(|it| it.contains("PRIVATE KEY-----"));
        if certificates.is_empty() {
            continue;
        }
        settings.remove(&location);
        settings.insert(format!("{store}.type"), "PEM".to_owned());
        settings.insert(certificates_key.to_owned(), certificates.concat());
        if store == "ssl.keystore" {
            settings.insert("ssl.keystore.key".to_owned(), keys.concat());
        }
    }
    Ok(())
}
