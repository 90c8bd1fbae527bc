//! The operator's actions, and the random choice of those that a run uses.

use crate::kinds::kinds;

kinds! {
    /// A procedure of the operator, with its usual mistakes and their correction.
    OperatorAction, "action":
    /// Topic configs change, such as the segment size and the tiering configs.
    TopicConfigs = "topic-configs",
    /// `min.insync.replicas` of a topic or the cluster changes, mostly while a partition is offline.
    MinIsr = "min-isr",
    /// A partition loses its complete replicas for a while, and the operator orders an unclean election.
    UncleanElection = "unclean-election",
    /// One node or all get another disk, which may be listed first.
    DiskAdded = "disk-added",
    /// The order of `log.dirs` changes on one node or on all.
    DisksReordered = "disks-reordered",
    /// One node or all start without one of their disks, which is listed again later.
    DiskOmitted = "disk-omitted",
    /// A disk of one node is removed for good, or replaced with an empty one.
    DiskRemoved = "disk-removed",
    /// All nodes start without their metadata logs, which are put back later.
    MetadataOmitted = "metadata-omitted",
    /// One node is restored from an older snapshot of its disks.
    NodeRestored = "node-restored",
    /// All nodes are restored from a cold backup, and the remote storage stays newer.
    ClusterRestored = "cluster-restored",
    /// The remote storage loses the latest segments of a partition, whose records are still in its local log.
    StoreRolledBack = "store-rolled-back",
    /// A bit flips in remote segments whose records are still in the local log.
    StoreDamaged = "store-damaged",
    /// Most voters' machines are lost, and the quorum is recovered with or without copies of their disks.
    MachinesLost = "machines-lost",
    /// All metadata logs are lost, and the quorum is recovered from a backup that is older than a topic.
    MetadataLost = "metadata-lost",
    /// A topic is deleted, and restored under its own name or another.
    TopicDeleted = "topic-deleted",
    /// A retention config of a topic or the cluster is far too low for a while, and the records are restored.
    RetentionTypo = "retention-typo",
    /// DeleteRecords removes records that are still needed, and they are restored.
    RecordsDeleted = "records-deleted",
    /// A topic or some of its records are deleted, and then purged or left to expire.
    TrashPurged = "trash-purged",
}

impl OperatorAction {
    /// The actions that use the trash. A run with only these also has power losses and full disks.
    pub const TRASH: [Self; 4] =
        [Self::TopicDeleted, Self::RetentionTypo, Self::RecordsDeleted, Self::TrashPurged];

    /// Whether all `actions` are among [`Self::TRASH`].
    pub fn use_only_trash(actions: &[Self]) -> bool {
        !actions.is_empty() && actions.iter().all(|action| Self::TRASH.contains(action))
    }

    /// Chooses the actions of a run among the others, each with the same probability.
    pub(super) fn random_subset(rng: &mut fastrand::Rng) -> Vec<Self> {
        let actions: Vec<Self> =
            Self::ALL.into_iter().filter(|action| !Self::TRASH.contains(action)).collect();
        let (probability, certain) = ([0.1, 0.3, 1.0][rng.usize(..3)], actions[rng.usize(..actions.len())]);
        actions.into_iter().filter(|action| *action == certain || rng.f64() < probability).collect()
    }
}
