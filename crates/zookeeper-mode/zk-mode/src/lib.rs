//! The decisions of a Kastle node in a ZooKeeper-mode cluster, during a live migration.
//!
//! ```text
//! znodes, control requests --> Mirror --> records --> image --> controller --> records --> WriteBatch
//! ```
//!
//! ZooKeeper is the only metadata store until the switch. The [`Mirror`] holds what the node has read from it, and
//! converts each change into metadata records. Decisions are those of the `controller` crate. Their records are never
//! replayed: they become conditional writes, and reach the image when the znodes are read again.

pub mod guard;
mod interim;
mod mirror;
pub mod paths;
mod stale;
pub mod switch;
#[cfg(test)]
mod tests;
mod writes;
mod znodes;

pub use interim::InterimTerm;
pub use mirror::control::{ControlError, ControlRequest};
pub use mirror::{Entity, LiveBroker, METADATA_VERSION, Mirror, PartitionKey, TopicRead};
pub use stale::StaleZnodes;
pub use writes::{Write, WriteBatch, WritePlan};
pub use znodes::InvalidZnode;
pub use znodes::cluster::{ControllerKind, ControllerZnode, KastleProcess, ProducerIdBlock, Registration};
pub use znodes::kastle::{
    Change, Plan, PlannedVoter, Report, STAGED_FILE, SWITCHED_FILE, Switch, SwitchBroker, SwitchState,
    Switched,
};
pub use znodes::topic_ids::{RecordedTopicId, TopicIdEvidence};
pub use znodes::topics::{PartitionState, TopicZnode};
