//! Live migration of a cluster in ZooKeeper mode.
//!
//! A joined node is a ZooKeeper-mode broker, so ZooKeeper describes the whole cluster until the switch. Each command
//! therefore needs only the file of its own broker: the first `join` stores the plan on which all nodes agree.

mod checks;
mod cluster;
mod finalize;
mod join;
mod new_dirs;
mod plan;
mod status;
mod voters;

pub use checks::{BROKER_KEYS, BrokerSettings};
pub use cluster::{KastleZnodes, RegisteredBroker, ZooKeeperCluster};
pub use finalize::{has_switched, remove_zookeeper_keys};
pub use join::{JoinOptions, JoinSurvey};
pub use new_dirs::{NewDirectories, check_losses, unformatted_dirs};
pub use plan::{parse_voter, voters_text};
pub use status::switched_status;
pub use voters::VoterUpdate;

#[cfg(test)]
mod tests;
