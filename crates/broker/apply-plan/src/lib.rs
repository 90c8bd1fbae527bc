//! Decides how a broker applies metadata changes to its replicas. `data-plane` executes the result.
//!
//! [`step::plan`] turns a metadata delta and the local state into a list of [`step::Action`]s. Some inputs are valid only
//! under a partition's lock, or are the result of an earlier action. The executor reads those when it reaches the action, and
//! passes them to that action's own decision:
//!
//! ```text
//!   action                        decision
//!   RemoveReplica                 removal     why the log is out of service
//!   RenameLogs, RenameAllLogs     removal     whether it is erased or goes to the trash
//!   OpenReplicas                  placement   the log directory, and whether the replica stays offline
//!                                 restore     the trash entry that it starts from
//!   RestoreInPlace                restore     how a replica without the entry continues
//!   TruncateMirrored              mirror      whether the log still has the records
//!   ConfigureTopic, AssignRoles   role        the role, and the part in a move of the balancer
//! ```

pub mod backlog;
pub mod balancer;
pub mod fencing;
pub mod health;
pub mod mirror;
pub mod placement;
pub mod removal;
pub mod restore;
pub mod role;
pub mod slow_disk;
pub mod step;
#[cfg(test)]
mod testing;
mod view;

pub use view::{BrokerView, PartitionKey, ZooKeeperMode};
