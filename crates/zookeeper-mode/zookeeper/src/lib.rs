//! Reads and writes the metadata of Kafka clusters that run in ZooKeeper mode.
//!
//! ```text
//! ensemble ─┐
//! data_dir ─┼─> ZnodeTree ──translate──> metadata records, findings
//! export   ─┘    (every znode)
//! ```
//!
//! The crate has two halves. The pure half is [`ZnodeTree`], the znode formats (`znode`) and [`translate()`]. It is
//! deterministic: the same tree yields the same records and IDs, so an interrupted migration can be repeated.
//! The IO half reads a running ensemble ([`read_ensemble`], over the ZooKeeper client in `wire`) or its files
//! ([`read_data_dir`]), and does not interpret the data.

mod client;
mod ensemble;
pub mod entity;
mod export;
mod fence;
mod files;
mod finding;
mod ids;
mod jute;
#[cfg(test)]
mod mutations;
mod names;
mod options;
mod passwords;
mod release;
mod restore;
mod rollback_progress;
mod scope;
mod translate;
mod tree;
mod wire;
mod write;
mod write_back;
mod znode;

pub use client::EnsembleError;
pub use ensemble::read_ensemble;
pub use export::ExportError;
pub use fence::{FenceError, FenceOutcome, check_fence, controller_epoch, fence, is_fenced, unfence};
pub use files::{DataDirError, read_data_dir};
pub use finding::{Finding, Severity, summarize};
pub use ids::derived_topic_id;
pub use jute::{JuteReader, JuteWriter};
pub use options::{ClientOptions, OptionsError, ZkCredentials};
pub use release::{KafkaRelease, ReleaseParseError, UnsupportedConfig};
pub use restore::{RestoreError, RestoreOptions, RestorePlan, ZnodeWrite, restore};
pub use rollback_progress::{MetadataPosition, RollbackProgress, update_rollback_progress};
pub use translate::{TranslateError, TranslateOptions, Translation, ZkBroker, registered_brokers, translate};
pub use tree::{Znode, ZnodeTree};
pub use wire::{
    CreateMode, Error as ZkError, MultiError, Stat, WatchKind, ZkClient, ZkEvent, ZkEvents, ZkOp, ZkOpResult,
};
pub use write::write;
pub use write_back::write_back;
pub use znode::registration::{ZkBrokerEndpoint, ZkBrokerRegistration};
