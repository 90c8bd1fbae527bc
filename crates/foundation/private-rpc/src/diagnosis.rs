//! Diagnostic requests to one node, in a Kastle-specific tagged field of DescribeCluster.
//!
//! Kafka has no API for a node's clock, limits and certificates, and serves the metadata log only to other nodes.
//! A client adds a [`DiagnosisRequest`] to DescribeCluster, which every listener serves. Kastle then returns a
//! [`DiagnosisResponse`] in place of the list of nodes. Kafka and earlier releases ignore the tag, so their
//! response has none.

use std::ops::RangeInclusive;

use model::Uuid;
use record_schemas::codec::{DecodeError, EncodeError, Form, Message, NullableStruct, Reader, Tags, Wire};

include!("generated/diagnosis.rs");

/// The names of [`LogLine::level`], most severe first.
pub const LOG_LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];

/// The only version.
const VERSION: i16 = 0;

/// The values of [`DiagnosisRequest::operation`].
pub mod operation {
    /// Returns only the node's id, listener and clock, and whether a given sender's secret is its own.
    pub const IDENTIFY: i8 = 0;
    /// Returns the node's facts.
    pub const FACTS: i8 = 1;
    /// Connects to a registered address of a node, and returns the result.
    pub const PROBE: i8 = 2;
    /// Lists the files of the metadata log.
    pub const LIST_LOG: i8 = 3;
    /// Reads a page of one of those files.
    pub const READ_LOG: i8 = 4;
    /// Counts the topics, leaders and replicas, and lists degraded partitions and reassignments.
    pub const SUMMARY: i8 = 5;
    /// Returns the node's samples of throughput, latency, connections and disk use.
    pub const NODE_HISTORY: i8 = 6;
    /// Returns the recent traffic of the named topics, or of all active ones.
    pub const TOPIC_RATES: i8 = 7;
    /// Returns the last hour of one topic's traffic.
    pub const TOPIC_HISTORY: i8 = 8;
    /// Returns the total lag of each group that the node coordinates.
    pub const GROUP_LAGS: i8 = 9;
    /// Returns the largest lag of those groups in each topic.
    pub const TOPIC_LAGS: i8 = 10;
    /// Returns the lag of each of those groups in the named topics.
    pub const TOPIC_GROUPS: i8 = 11;
    /// Returns the last hour of one group's lag.
    pub const LAG_HISTORY: i8 = 12;
    /// Returns the time since which each of one group's committed offsets is unchanged.
    pub const COMMIT_POSITIONS: i8 = 13;
    /// Searches the audit log for administrative changes.
    pub const READ_AUDIT: i8 = 20;
    /// Returns the settings of the authorizer.
    pub const AUTHORIZER: i8 = 21;
    /// Validates local and remote records for a limited time. The node's facts then have the faults.
    pub const VALIDATE_RECORDS: i8 = 22;
    /// Returns the last lines that the node has logged.
    pub const RECENT_LOG: i8 = 23;
    /// Checks whether the node is safe to stop.
    pub const CHECK_RESTART: i8 = 24;
    /// Lists the trash entries of all brokers, and the deleted topics that can be restored.
    pub const LIST_TRASH: i8 = 25;
    /// Lists the trash entries of this broker.
    pub const LIST_LOCAL_TRASH: i8 = 26;
    /// Restores a deleted topic, and returns the plan.
    pub const RESTORE_TOPIC: i8 = 27;
    /// Restores the records of trash entries, and returns the plan.
    pub const RESTORE_RECORDS: i8 = 28;
    /// Erases trash entries and deleted topics on all brokers, and returns their listing.
    pub const PURGE_TRASH: i8 = 29;
    /// Serves a request of the schema registry's REST API for the connection's principal.
    pub const CALL_REGISTRY: i8 = 30;
    /// Has the leader of `_schemas` decide a client's write.
    pub const FORWARD_TO_REGISTRY: i8 = 31;
    /// Returns committed batches of `_schemas` from its leader, and waits briefly if there are none.
    pub const READ_REGISTRY_LOG: i8 = 32;
    /// Returns an offset of `_schemas` that is above every write acknowledged so far.
    pub const CONFIRM_REGISTRY_END: i8 = 33;
    /// Returns the leader epoch of `_schemas` in the broker's metadata.
    pub const REGISTRY_EPOCH: i8 = 34;
    /// Returns the status 409 from a group's coordinator if the group, which `target` names, has members.
    pub const CHECK_REGISTRY_GROUP: i8 = 35;
    /// Returns this broker's view of one mirror, or of all.
    pub const DESCRIBE_MIRRORS: i8 = 40;
    /// Compares a part of a mirrored partition with its source.
    pub const VERIFY_MIRROR: i8 = 41;
    /// Checks a source, and creates a mirror of it.
    pub const CREATE_MIRROR: i8 = 42;
    /// Changes a mirror's options or its source's settings.
    pub const ALTER_MIRROR: i8 = 43;
    /// Stops copying topics.
    pub const PAUSE_MIRROR: i8 = 44;
    /// Continues copying topics, also after a failure.
    pub const RESUME_MIRROR: i8 = 45;
    /// Makes topics writable if they have all of their source, and otherwise returns what is missing.
    pub const PROMOTE_MIRROR: i8 = 46;
    /// Makes topics writable as they are.
    pub const FAIL_OVER_MIRROR: i8 = 47;
    /// Deletes a mirror that has no read-only topics.
    pub const DELETE_MIRROR: i8 = 48;
    /// Has the controller apply the source's topics, configs or ACLs. Only a `MirrorChange` has it.
    pub const SYNC_MIRROR: i8 = 49;
    /// Has the controller store leaders' reports. Only a `MirrorChange` has it.
    pub const REPORT_MIRROR: i8 = 50;
    /// Returns a broker's disks, and the size and traffic of its replicas.
    pub const REPORT_LOAD: i8 = 60;
}

/// The values of [`MirrorReport::kind`].
pub mod report_kind {
    /// The source has other records than the offsets `from..to`. An empty range says that the logs agree.
    pub const DIVERGED: i8 = 0;
    /// The source has another topic of the same name. The local log ends at `to`.
    pub const RECREATED: i8 = 1;
    /// The source deleted the offsets `from..to` before they were copied.
    pub const MISSED: i8 = 2;
    /// The partition is ready for clients. Its mirrored records end at `to`.
    pub const PROMOTED: i8 = 3;
    /// The ISR has applied the last truncation, because the high watermark has passed it.
    pub const TRUNCATED: i8 = 4;
}

/// The values of [`ReplicaFault::kind`].
pub mod fault_kind {
    /// The log cannot be opened, or its log directory has failed.
    pub const OFFLINE: i8 = 0;
    /// A local batch is corrupt or unreadable.
    pub const CORRUPT: i8 = 1;
    /// The last compaction failed.
    pub const UNCLEANABLE: i8 = 2;
    /// The leader cannot load the coordinator shard.
    pub const SHARD_NOT_LOADED: i8 = 3;
    /// A remote segment is missing, corrupt or unavailable.
    pub const REMOTE_UNREADABLE: i8 = 4;
    /// Remote segments are not served, because they diverge from the leader's log.
    pub const REMOTE_DIVERGED: i8 = 5;
    /// The log continues remote segments, but the topic has lost `remote.storage.enable`.
    pub const TIERING_UNSET: i8 = 6;
    /// A local segment, or its end, is missing.
    pub const SEGMENT_MISSING: i8 = 7;
    /// The log that the only replica last served is missing.
    pub const SUPERSEDED: i8 = 8;
    /// Deletions by the setting in `error` wait for the operator's confirmation after a migration.
    pub const DELETION_HELD: i8 = 9;
}

impl DiagnosisRequest {
    /// Creates a request without arguments.
    pub fn new(operation: i8) -> Self {
        Self { operation, ..Self::default() }
    }

    /// Encodes the tagged field of a request.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes the tagged field of a request.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(VERSION, bytes)
    }
}

impl DiagnosisResponse {
    /// Encodes the tagged field of a response.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes the tagged field of a response.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(VERSION, bytes)
    }
}

impl TrashChange {
    /// Encodes the tagged field.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes the tagged field.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(VERSION, bytes)
    }
}

impl MirrorChange {
    /// Encodes the tagged field.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes the tagged field.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(VERSION, bytes)
    }
}

impl SchemaIdReservation {
    /// Encodes the tagged field.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes the tagged field.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(VERSION, bytes)
    }
}

impl BalancerStatus {
    /// Encodes the tagged field.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_bytes(self)
    }

    /// Decodes the tagged field.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(VERSION, bytes)
    }
}

impl TrashQuery {
    /// Whether the query selects the topic.
    pub fn selects_topic(&self, name: &str, id: Uuid) -> bool {
        (self.topic.is_empty() || self.topic == name) && (self.topic_id.is_zero() || self.topic_id == id)
    }

    /// Whether the query selects the entry.
    pub fn selects(&self, entry: &TrashEntry) -> bool {
        self.selects_topic(&entry.topic, entry.topic_id)
            && (self.entry_id.is_empty() || self.entry_id == entry.id)
            && (self.cause.is_empty() || self.cause == entry.cause)
            && self.since <= entry.time
    }
}

impl MetadataFile {
    /// Whether the file is a snapshot rather than a segment.
    pub fn is_snapshot(&self) -> bool {
        self.epoch >= 0
    }

    /// The name of the file in `__cluster_metadata-0`.
    pub fn name(&self) -> String {
        match self.is_snapshot() {
            true => format!("{:020}-{:010}.checkpoint", self.offset, self.epoch),
            false => format!("{:020}.log", self.offset),
        }
    }
}

/// Only a string above 32 KiB fails to encode. The result is then empty, which the receiver rejects.
fn to_bytes(message: &impl Message) -> Vec<u8> {
    let mut out = Vec::new();
    message.encode(VERSION, &mut out).map(|()| out).unwrap_or_default()
}
