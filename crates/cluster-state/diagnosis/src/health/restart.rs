//! Decides whether the quorum and a partition can spare a node.
//!
//! The node itself, `kastle doctor` and the Kubernetes operator apply these rules, each to the members that it knows
//! to be in sync. A quorum of one or two voters, and a partition with no more replicas than `min.insync.replicas`,
//! are unavailable during any restart. [`Outage`] says whether the caller accepts that.

/// The number of in-sync replicas that a rolling restart leaves even if `min.insync.replicas` is lower, so that the
/// previous node has caught up before the next one stops.
const IN_SYNC_MIN: usize = 2;

/// The reason for stopping a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// An optional stop, which must interrupt nothing.
    Optional,
    /// A required restart. It accepts an interruption that waiting cannot avoid, once all other members are in sync.
    Restart,
    /// A required restart after which the node has an empty disk.
    VolumeLoss,
}

/// A partition with a replica on the node that stops.
#[derive(Clone, Copy, Debug)]
pub struct HostedPartition {
    /// The number of replicas.
    pub replicas: usize,
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// Whether it has a leader.
    pub has_leader: bool,
    /// Whether the node is in the ISR, or may have joined it since the observation.
    pub may_be_in_isr: bool,
    /// The number of in-sync replicas on other nodes.
    pub others_in_sync: usize,
    /// The number of those that are damaged.
    pub others_damaged: usize,
    /// Whether the node's own replica is damaged.
    pub is_damaged: bool,
}

/// The reason why a partition cannot spare a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionRisk {
    /// No other replica is known to have all records.
    LastCopy,
    /// All other in-sync replicas are damaged, so the node may have the only intact copy of some records.
    LastIntactCopy,
    /// Fewer in-sync replicas would remain than the partition needs.
    TooFewInSync {
        /// The number that it needs.
        required: usize,
    },
}

/// Returns the number of voters that an election or a commit needs.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

impl Outage {
    /// Whether a quorum of `voters` can spare one of them, while `others_in_sync` of the rest are in sync.
    pub fn spares_voter(self, voters: usize, others_in_sync: usize) -> bool {
        let required = match self {
            Self::Restart => majority(voters).min(voters.saturating_sub(1)),
            Self::Optional | Self::VolumeLoss => majority(voters),
        };
        others_in_sync >= required
    }

    /// Returns the reason why a partition cannot spare the node.
    pub fn partition_risk(self, partition: HostedPartition) -> Option<PartitionRisk> {
        let HostedPartition { replicas, min_isr, has_leader, may_be_in_isr, others_in_sync, .. } = partition;
        let is_last_copy = match self {
            Self::Optional => may_be_in_isr && others_in_sync == 0,
            Self::Restart => false,
            Self::VolumeLoss => others_in_sync == 0 || !has_leader,
        };
        if is_last_copy {
            return Some(PartitionRisk::LastCopy);
        }
        // If all replicas are damaged, no repair may ever end the wait.
        let waits_for_repair = self != Self::Restart || (may_be_in_isr && !partition.is_damaged);
        if waits_for_repair && others_in_sync > 0 && partition.others_damaged == others_in_sync {
            return Some(PartitionRisk::LastIntactCopy);
        }
        let required = match self {
            Self::Optional => min_isr.min(replicas),
            Self::Restart | Self::VolumeLoss => min_isr.max(IN_SYNC_MIN).min(replicas.saturating_sub(1)),
        };
        (may_be_in_isr && others_in_sync < required).then_some(PartitionRisk::TooFewInSync { required })
    }
}

#[cfg(test)]
mod tests {
    use super::{HostedPartition, Outage, PartitionRisk};

    const OUTAGES: [Outage; 3] = [Outage::Optional, Outage::Restart, Outage::VolumeLoss];

    /// `expected` has the result for each of [`OUTAGES`].
    fn check(partition: HostedPartition, expected: &str) {
        let results = OUTAGES.map(|outage| match outage.partition_risk(partition) {
            None => "safe".to_owned(),
            Some(PartitionRisk::LastCopy) => "last copy".to_owned(),
            Some(PartitionRisk::LastIntactCopy) => "last intact".to_owned(),
            Some(PartitionRisk::TooFewInSync { required }) => format!("needs {required}"),
        });
        assert_eq!(results.join(", "), expected, "{partition:?}");
    }

    fn in_isr(replicas: usize, min_isr: usize, others_in_sync: usize) -> HostedPartition {
        HostedPartition {
            replicas,
            min_isr,
            has_leader: true,
            may_be_in_isr: true,
            others_in_sync,
            others_damaged: 0,
            is_damaged: false,
        }
    }

    #[test]
    fn the_last_intact_replica_must_not_stop() {
        let damaged =
            |others_damaged, is_damaged| HostedPartition { others_damaged, is_damaged, ..in_isr(3, 2, 2) };
        check(damaged(1, true), "safe, safe, safe");
        check(damaged(2, false), "last intact, last intact, last intact");
        check(damaged(2, true), "last intact, safe, last intact");
        check(
            HostedPartition { may_be_in_isr: false, ..damaged(2, false) },
            "last intact, safe, last intact",
        );
    }

    #[test]
    fn a_partition_keeps_its_minimum_isr() {
        check(in_isr(3, 2, 2), "safe, safe, safe");
        check(in_isr(3, 2, 1), "needs 2, needs 2, needs 2");
        check(in_isr(3, 2, 0), "last copy, needs 2, last copy");
        check(in_isr(5, 3, 2), "needs 3, needs 3, needs 3");
    }

    #[test]
    fn a_rolling_restart_waits_for_the_previous_node() {
        check(in_isr(3, 1, 1), "safe, needs 2, needs 2");
    }

    #[test]
    fn only_a_required_restart_accepts_an_unavoidable_interruption() {
        check(in_isr(1, 1, 0), "last copy, safe, last copy");
        check(in_isr(2, 2, 1), "needs 2, safe, safe");
        check(in_isr(3, usize::MAX, 2), "needs 3, safe, safe");
        check(in_isr(3, usize::MAX, 1), "needs 3, needs 2, needs 2");
    }

    #[test]
    fn a_replica_outside_the_isr_matters_only_for_its_records() {
        let lagging = HostedPartition { may_be_in_isr: false, ..in_isr(3, 2, 1) };
        check(lagging, "safe, safe, safe");
        check(HostedPartition { has_leader: false, ..lagging }, "safe, safe, last copy");
        check(HostedPartition { others_in_sync: 0, ..lagging }, "safe, safe, last copy");
    }

    #[test]
    fn the_quorum_keeps_its_majority_unless_it_is_too_small_for_any_restart() {
        let spares = |voters, others_in_sync| OUTAGES.map(|it| it.spares_voter(voters, others_in_sync));
        assert_eq!([spares(1, 0), spares(2, 1)], [[false, true, false]; 2]);
        assert_eq!([spares(3, 2), spares(4, 3), spares(5, 3)], [[true; 3]; 3]);
        assert_eq!([spares(2, 0), spares(3, 1), spares(4, 2), spares(5, 2)], [[false; 3]; 4]);
    }
}
