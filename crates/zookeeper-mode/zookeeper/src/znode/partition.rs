//! `/brokers/topics/T/partitions/P/state`: the leader and the ISR. The znode version is the partition epoch.

use serde::Deserialize;

#[derive(Debug, Deserialize)]
pub(crate) struct PartitionStateZnode {
    /// -1 for none, -2 while the topic is being deleted.
    pub leader: i32,
    pub leader_epoch: i32,
    pub isr: Vec<i32>,
    #[serde(default)]
    pub leader_recovery_state: i8,
}
