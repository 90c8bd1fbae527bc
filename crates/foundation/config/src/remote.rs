//! Tiered storage settings (KIP-405) of a broker and of a topic.
//!
//! Kafka selects the remote storage with a Java plugin class that has its own configs. Kastle selects it with
//! one key, `remote.log.storage.location`.

mod bucket;

use std::path::PathBuf;
use std::time::Duration;

use config_types::{Properties, StoreLocation};

use crate::reader::Reader;
use crate::roles::Roles;

const ENABLED: &str = "remote.log.storage.system.enable";
const LOCATION: &str = "remote.log.storage.location";
const MANAGER: &str = "remote.log.storage.manager.class.name";

/// `remote.log.*` of a broker with tiered storage enabled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteConfig {
    /// `remote.log.storage.location`.
    pub location: StoreLocation,
    /// `remote.log.manager.task.interval.ms`.
    pub interval: Duration,
    /// `remote.log.manager.task.retry.backoff.ms`.
    pub backoff: Duration,
    /// `remote.log.manager.task.retry.backoff.max.ms`.
    pub backoff_max: Duration,
    /// `remote.log.reader.max.pending.tasks`.
    pub cached_chunks_max: u32,
    /// `remote.list.offsets.request.timeout.ms`.
    pub list_offsets_timeout: Duration,
}

impl RemoteConfig {
    /// Returns the location, if it is a directory.
    pub fn directory(&self) -> Option<PathBuf> {
        match &self.location {
            StoreLocation::Directory(path) => Some(path.clone()),
            StoreLocation::Bucket(_) => None,
        }
    }
}

/// The tiered storage settings of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteTopicConfig {
    /// `remote.storage.enable`.
    pub is_enabled: bool,
    /// `remote.log.copy.disable`.
    pub is_copy_disabled: bool,
    /// Whether the remote data is deleted while the topic is not tiered. True with
    /// `remote.log.delete.on.disable`, or if the topic overrides `remote.storage.enable`.
    pub deletes_on_disable: bool,
    /// The effective `local.retention.ms`; `None` for no limit.
    pub local_retention: Option<Duration>,
    /// The effective `local.retention.bytes`; `None` for no limit.
    pub local_retention_bytes: Option<u64>,
    /// The effective `remote.copy.lag.ms`.
    pub copy_lag: Duration,
    /// The effective `remote.copy.lag.bytes`.
    pub copy_lag_bytes: u64,
}

/// Fills the bucket settings that the file does not set from environment variables.
pub fn apply_environment(properties: &mut Properties, variable: impl Fn(&str) -> Option<String>) {
    if let Some(location) = properties.get(LOCATION).map(|entry| entry.value.trim().to_owned()) {
        bucket::apply_environment(properties, &location, variable);
    }
}

/// Reads the settings; `None` if tiered storage is disabled.
pub(crate) fn read(reader: &mut Reader<'_>, roles: Roles) -> Option<RemoteConfig> {
    // Controllers only validate topic configs, and never access the remote storage.
    if !reader.flag(ENABLED) || !roles.is_broker() {
        return None;
    }
    let location = read_location(reader);
    if reader.text(MANAGER).is_some() {
        let cause = "Kastle runs no Java classes, and cannot read the data that this plugin has stored";
        let advice =
            format!("remove the key, and set {LOCATION} to a bucket or a directory that all brokers share");
        reader.problem(MANAGER, cause, advice);
    } else if location.is_none() {
        let cause = format!(
            "tiered storage needs {LOCATION}, the full path of a directory that all brokers share, \
             s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
        );
        reader.conflict(&[LOCATION, ENABLED], cause, format!("set it, or set {ENABLED} to false"));
    }
    Some(RemoteConfig {
        location: location.unwrap_or(StoreLocation::Directory(PathBuf::new())),
        interval: reader.millis("remote.log.manager.task.interval.ms"),
        backoff: reader.millis("remote.log.manager.task.retry.backoff.ms"),
        backoff_max: reader.millis("remote.log.manager.task.retry.backoff.max.ms"),
        cached_chunks_max: reader.count_u32("remote.log.reader.max.pending.tasks"),
        list_offsets_timeout: reader.millis("remote.list.offsets.request.timeout.ms"),
    })
}

fn read_location(reader: &mut Reader<'_>) -> Option<StoreLocation> {
    let text = reader.text(LOCATION)?;
    if text.starts_with('/') {
        return Some(StoreLocation::Directory(PathBuf::from(text)));
    }
    let (scheme, path) = text.split_once("://")?;
    bucket::read(reader, scheme, path).map(|bucket| StoreLocation::Bucket(Box::new(bucket)))
}
