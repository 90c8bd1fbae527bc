//! Basic types shared by all crates: ids, offsets, epochs, topic names and error codes.
//!
//! This crate depends on no other Kastle crate, and encodes no wire or disk format. Each newtype offers only the
//! operations that make sense for it: an [`Offset`] advances by a record count, a [`LeaderEpoch`] has a
//! successor, and the two cannot be mixed.

mod agreed;
mod bounded;
mod cluster_id;
mod error_code;
mod escape;
mod evidence;
mod hex;
mod mechanism;
pub mod mutant;
mod names;
mod numbers;
mod partitioning;
mod private_tags;
pub mod recovery;
mod tiered;
mod time;
mod trash;
mod uuid;

pub use agreed::{AgreedValue, AgreedValues};
pub use bounded::Bounded;
pub use cluster_id::{ClusterId, ClusterIdError};
pub use error_code::ErrorCode;
pub use escape::{escape_controls, escape_controls_in_lines};
pub use evidence::{AgreedTime, MetadataStatus};
pub use hex::hex;
pub use mechanism::Mechanism;
pub use names::{
    METADATA_TOPIC, METADATA_TOPIC_ID, OFFSETS_TOPIC, SCHEMAS_TOPIC, SHARE_GROUPS_TOPIC, TRANSACTIONS_TOPIC,
    TopicName, TopicNameError, TopicPartition, is_internal_topic,
};
pub use numbers::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch, PartitionIndex, ProducerEpoch, ProducerId,
};
pub use partitioning::{java_hash, partition_for};
pub use tiered::{TIERED_KEY, enables_tiering};
pub use time::{Millis, Timestamp};
pub use trash::{RETAINING_CONFIGS, TRASH_RETENTION_KEY, TrashCause};
pub use uuid::{DirectoryId, IncarnationId, TopicId, Uuid, UuidError};
