//! Runs a node in a ZooKeeper-mode cluster, from `kastle migrate join` until the switch.
//!
//! ```text
//! ZooKeeper, control requests --> ZooKeeperBroker --> MetadataLoader --> the rest of the node
//!          ^                        |       ^                                   |
//!          +------- writes ---------+       +---------- ControllerLink ---------+
//! ```
//!
//! [`ZooKeeperBroker`] takes the place of the quorum, the controller loop and the broker's lifecycle. It owns the
//! metadata loader, and receives everything that the node sends to the active controller. After the switch it returns
//! both, and the node starts the quorum on them. A node that never ran on ZooKeeper uses nothing in this crate.

mod broker;
mod controller_client;
mod error;
mod files;
mod session;
mod topic_ids;

pub use broker::{BrokerExit, BrokerOptions, Handover, ZooKeeperBroker};
pub use error::ZooKeeperModeError;
pub use files::SwitchFiles;
pub use session::ZooKeeperSession;
pub use topic_ids::reconcile_topic_ids;
