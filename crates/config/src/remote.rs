//! Tiered storage (KIP-405): where a node has it, and what a topic may ask of it.
//!
//! Kafka names a Java class for the store and passes keys of its own to it. Here one key names the store.

mod bucket;

use std::path::PathBuf;
use std::time::Duration;

use crate::properties::Properties;
use crate::reader::Reader;
pub use crate::remote::bucket::{AzureConfig, BucketConfig, BucketService, S3Config};
use crate::roles::Roles;

const ENABLED: &str = "remote.log.storage.system.enable";
const LOCATION: &str = "remote.log.storage.location";
const MANAGER: &str = "remote.log.storage.manager.class.name";

/// `remote.log.*` of a node that has tiered storage.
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
    pub held_chunks_max: u32,
    /// `remote.list.offsets.request.timeout.ms`.
    pub search_max: Duration,
}

/// Where older records are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreLocation {
    /// A directory that all brokers share.
    Directory(PathBuf),
    /// A bucket.
    Bucket(Box<BucketConfig>),
}

/// What a topic asks of tiered storage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteTopicConfig {
    /// `remote.storage.enable`.
    pub is_enabled: bool,
    /// `remote.log.copy.disable`.
    pub copies_no_more: bool,
    /// Where it is not tiered, the remote storage is to have nothing of it: `remote.log.delete.on.disable`, or a
    /// `remote.storage.enable` of its own.
    pub deletes_on_disable: bool,
    /// `local.retention.ms`, or what stands for it; `None` for ever.
    pub local_retention: Option<Duration>,
    /// `local.retention.bytes`, or what stands for it; `None` for no limit.
    pub local_retention_bytes: Option<u64>,
    /// `remote.copy.lag.ms`, or what stands for it.
    pub copy_lag: Duration,
    /// `remote.copy.lag.bytes`, or what stands for it.
    pub copy_lag_bytes: u64,
}

/// Adds what the environment says of a bucket where the file says nothing.
pub fn settle(properties: &mut Properties, variable: impl Fn(&str) -> Option<String>) {
    if let Some(location) = properties.get(LOCATION).map(|entry| entry.value.trim().to_owned()) {
        bucket::settle(properties, &location, variable);
    }
}

/// Nothing where it is turned off.
pub(crate) fn read(reader: &mut Reader<'_>, roles: Roles) -> Option<RemoteConfig> {
    // Controllers only judge what topics ask.
    if !reader.flag(ENABLED) || !roles.is_broker() {
        return None;
    }
    let location = read_location(reader);
    if reader.text(MANAGER).is_some() {
        let expected = "Kastle runs no Java classes, and could not read what this one has kept";
        let advice = format!("remove the line, and name a directory in {LOCATION} that all brokers share");
        reader.problem(MANAGER, expected, advice);
    } else if location.is_none() {
        let expected = format!(
            "tiered storage needs {LOCATION}, the full path of a directory that all brokers share, \
             s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
        );
        reader.clash(&[LOCATION, ENABLED], expected, format!("name one, or set {ENABLED} to false"));
    }
    Some(RemoteConfig {
        location: location.unwrap_or(StoreLocation::Directory(PathBuf::new())),
        interval: reader.millis("remote.log.manager.task.interval.ms"),
        backoff: reader.millis("remote.log.manager.task.retry.backoff.ms"),
        backoff_max: reader.millis("remote.log.manager.task.retry.backoff.max.ms"),
        held_chunks_max: reader.small("remote.log.reader.max.pending.tasks"),
        search_max: reader.millis("remote.list.offsets.request.timeout.ms"),
    })
}

fn read_location(reader: &mut Reader<'_>) -> Option<StoreLocation> {
    let text = reader.text(LOCATION)?;
    if text.starts_with('/') {
        return Some(StoreLocation::Directory(PathBuf::from(text)));
    }
    let (scheme, place) = text.split_once("://")?;
    bucket::read(reader, scheme, place).map(|bucket| StoreLocation::Bucket(Box::new(bucket)))
}
