//! Chooses the version of a request to another broker or to the controller.
//!
//! A cluster that is being migrated has nodes of Kafka 2.8 to 3.9, so versions are negotiated on each connection.
//! From `metadata.version` 4.0, every node supports the newest versions that Kastle sends, which saves a round trip
//! after each leader change.

use std::ops::RangeInclusive;
use std::time::Duration;

use metadata::Image;
use net::{Connection, SendError};
use wire::api::ApiKey;

/// The level of `metadata.version` 4.0-IV0.
const KAFKA_4_LEVEL: i16 = 22;

/// The versions in which a sender can build one kind of request.
#[derive(Clone, Debug)]
pub struct RequestVersions {
    api: ApiKey,
    versions: RangeInclusive<i16>,
}

impl RequestVersions {
    /// The highest of `versions` must be one that Kafka 4.0 supports.
    pub const fn new(api: ApiKey, versions: RangeInclusive<i16>) -> Self {
        Self { api, versions }
    }

    /// Drops the older versions if the cluster cannot have nodes that need them.
    pub fn for_cluster(&self, image: &Image) -> Self {
        match image.metadata_version().level() >= KAFKA_4_LEVEL {
            true => Self::new(self.api, self.newest()..=self.newest()),
            false => self.clone(),
        }
    }

    /// The highest version.
    pub const fn newest(&self) -> i16 {
        *self.versions.end()
    }

    /// Returns the version to send on `connection`. A single version needs no negotiation.
    pub async fn choose(&self, connection: &Connection, timeout: Duration) -> Result<i16, SendError> {
        if self.versions.start() == self.versions.end() {
            return Ok(self.newest());
        }
        connection.negotiate(self.api, self.versions.clone(), timeout).await
    }
}
