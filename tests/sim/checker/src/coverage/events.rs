//! The coverage events, and their detection from successive node views.

use std::collections::BTreeMap;
use std::fmt;

use model::{LeaderEpoch, NodeId, Offset};

use crate::view::{AssignmentView, BrokerView, LogView, NodeView, PartitionId};

macro_rules! events {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// An event that is counted for coverage.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Event { $($(#[$doc])* $name,)* }

        impl Event {
            /// All events, in table order.
            pub const ALL: [Self; [$($text),*].len()] = [$(Self::$name),*];
        }

        impl fmt::Display for Event {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$name => $text,)* })
            }
        }
    };
}

events! {
    /// The metadata quorum elected a leader.
    RaftElection = "quorum elections",
    /// A partition got a new leader epoch with a leader, which may be the same one.
    PartitionElection = "partition elections",
    /// A partition lost its leader.
    Leaderless = "partitions without a leader",
    /// A replica truncated its log.
    Truncation = "truncations",
    /// An ISR lost a member that is still a replica.
    IsrShrink = "ISR shrinks",
    /// An ISR gained a member.
    IsrExpand = "ISR expansions",
    /// The eligible leader replicas (ELR) of a partition changed.
    ElrChange = "ELR changes",
    /// The schema registry acknowledged a new ID.
    SchemaRegistered = "schemas registered",
    /// A node took a snapshot of the metadata.
    SnapshotTaken = "snapshots taken",
    /// A voter installed a snapshot from its leader.
    SnapshotInstalled = "snapshots installed",
    /// A broker opened its logs after a clean shutdown.
    CleanStart = "clean log recoveries",
    /// A broker opened its logs after an unclean shutdown.
    UncleanStart = "unclean log recoveries",
    /// A log rolled a new segment.
    SegmentRolled = "segments rolled",
    /// A replica's local log start offset advanced.
    LocalStartAdvanced = "local log start advances",
    /// Compaction removed a record on one node.
    RecordCompacted = "records compacted away",
    /// A reader passed an offset whose record had been compacted away.
    RecordPassed = "records compacted before a reader",
    /// A record was delivered to a member of a share group.
    ShareDelivered = "records delivered to share groups",
    /// A record was redelivered to a member of a share group.
    ShareRedelivered = "records redelivered to share groups",
    /// A leader accepted a share acknowledgement.
    ShareAcknowledged = "share acknowledgements",
    /// A broker was fenced.
    Fence = "brokers fenced",
    /// A broker was unfenced.
    Unfence = "brokers unfenced",
    /// A broker registered, for the first time or again.
    Registration = "broker registrations",
    /// A broker started a controlled shutdown.
    ControlledShutdown = "controlled shutdowns",
    /// A process ended.
    Restart = "restarts",
    /// A partition was created, with a new topic or in an existing one.
    PartitionCreated = "partitions created",
    /// A partition was deleted with its topic.
    PartitionDeleted = "partitions deleted",
    /// A send was acknowledged.
    AckedSend = "acknowledged sends",
    /// A poll returned records.
    Poll = "polls",
    /// A group member received an assignment.
    GroupAssigned = "group assignments",
    /// A group coordinator accepted an offset commit.
    OffsetCommitted = "committed offsets",
    /// A transaction coordinator accepted a commit.
    TransactionCommitted = "committed transactions",
    /// A transaction coordinator accepted an abort or rejected a commit.
    TransactionAborted = "aborted transactions",
    /// DeleteRecords succeeded on a tiered topic.
    TieredDeleted = "deletions of tiered records",
    /// Tiering was disabled for a topic.
    TieringStopped = "topics with tiering disabled",
    /// A topic was deleted while offsets for it were pending in a transaction or had just been committed.
    TopicRecreated = "topics deleted with offsets",
    /// A leader's log was damaged.
    LeaderDamaged = "damaged leaders",
    /// A replica was damaged while its node was down.
    StoppedReplicaDamaged = "replicas damaged while stopped",
    /// A replica was damaged before another one of its partition was repaired.
    SecondReplicaDamaged = "replicas damaged beside another",
    /// A replica of the compacted topic was damaged.
    CompactedDamaged = "damaged compacted replicas",
    /// A replica of the transactional topic was damaged.
    TransactionalDamaged = "damaged transactional replicas",
    /// A replica of a tiered topic was damaged.
    TieredDamaged = "damaged tiered replicas",
    /// A replica of an internal topic was damaged.
    InternalDamaged = "damaged internal replicas",
    /// A voter's metadata log was damaged.
    MetadataLogDamaged = "damaged metadata logs",
    /// A node logged damage.
    DamageReported = "damage reports",
    /// The files of a damaged replica were intact again, or were removed.
    DamageEnded = "damaged replicas intact again",
    /// The operator changed the configs of a topic or the cluster.
    ConfigChanged = "config changes by the operator",
    /// The operator changed `min.insync.replicas` while a partition had no leader.
    MinIsrChangedOffline = "min ISR changes while offline",
    /// A node refused to start with the operator's directories.
    StartRefused = "refused starts",
    /// A node did not serve while no node had a metadata log.
    MetadataAwaited = "waits for a metadata log",
    /// The operator followed the advice of an error.
    AdviceFollowed = "errors whose advice was followed",
    /// The quorum was recovered with copies of lost disks among the sources.
    RecoveredWithCopies = "recoveries with copies of disks",
    /// The operator gave up an acknowledged record that the remote storage did not have.
    RecordSacrificed = "records given up by the operator",
    /// The operator gave up an acknowledged record that the remote storage still has.
    RecordDisplaced = "records left in remote storage",
    /// The operator restored a deleted topic.
    TopicRestored = "topics restored",
    /// The operator restored records into the log that they were removed from.
    RestoredInPlace = "restores in place",
    /// The operator purged records from the trash, or let them expire.
    TrashErased = "purges and expirations",
    /// Records were missing from the trash after faults that permit that.
    TrashLossExcused = "permitted losses from the trash",
    /// The operator committed or aborted a restored transaction whose outcome was unknown.
    InDoubtEnded = "transactions in doubt ended",
    /// A record of a mirror was compared with that of its source.
    RecordMirrored = "records mirrored",
    /// The operator truncated a failed partition of a mirror.
    MirrorTruncated = "failed mirrors truncated",
    /// A group's offset in a promoted partition was checked.
    OffsetMirrored = "group offsets mirrored",
    /// A promotion aborted a transaction of the source.
    PromotionAborted = "transactions aborted by promotions",
    /// The balancer started to move a replica to another broker.
    ReplicaMoved = "replicas moved by the balancer",
    /// It did so because a broker was gone.
    ReplicaRepaired = "replicas repaired by the balancer",
    /// The balancer started to move a replica to another log directory.
    DirectoryMoved = "log directory moves by the balancer",
    /// The balancer started to move a leadership.
    LeaderMoved = "leaders moved by the balancer",
    /// One of the balancer's replica moves was canceled.
    MoveCanceled = "replica moves canceled",
    /// A Kafka broker became the controller in ZooKeeper mode.
    KafkaElected = "elections of Kafka's controller",
    /// A node became the interim controller.
    InterimElected = "interim controller elections",
    /// A node responded to LeaderAndIsr, UpdateMetadata or StopReplica.
    ControlRequest = "control requests",
    /// A switch from ZooKeeper to the quorum was committed.
    Switched = "switches committed",
    /// A switch was aborted after it had frozen the metadata.
    SwitchAborted = "switches aborted",
}

/// The last observed state of one process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct LastNodeState {
    snapshot: Option<Offset>,
    committed: Offset,
    logs: BTreeMap<PartitionId, LogView>,
}

/// Detects events by comparing each view with the previous state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EventDetector {
    nodes: BTreeMap<NodeId, LastNodeState>,
    /// End offset of the most advanced image.
    end: Offset,
    assignments: BTreeMap<PartitionId, AssignmentView>,
    brokers: BTreeMap<NodeId, BrokerView>,
    term: LeaderEpoch,
}

impl EventDetector {
    pub(super) fn observe(&mut self, view: &NodeView, count: &mut dyn FnMut(Event)) {
        if view.changes.metadata && view.metadata.end > self.end {
            self.end = view.metadata.end;
            self.diff_assignments(view, count);
            self.diff_brokers(view, count);
        }
        let elected = view.quorum.log.and_then(|log| log.vote).filter(|vote| vote.elected);
        if let Some(vote) = elected.filter(|vote| vote.term > self.term) {
            self.term = vote.term;
            count(Event::RaftElection);
        }
        if !self.nodes.contains_key(&view.node)
            && let Some(clean) = view.was_clean
        {
            count(if clean { Event::CleanStart } else { Event::UncleanStart });
        }
        let is_first = !self.nodes.contains_key(&view.node);
        let state = self.nodes.entry(view.node).or_default();
        state.diff_snapshots(view, is_first, count);
        state.diff_logs(view, count);
    }

    pub(super) fn restarted(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    /// Compares all assignments, because a node's change list is relative to its own previous image, not to
    /// the most advanced one.
    fn diff_assignments(&mut self, view: &NodeView, count: &mut dyn FnMut(Event)) {
        let current = &view.metadata.assignments;
        for (key, assignment) in current {
            match self.assignments.get(key) {
                None => count(Event::PartitionCreated),
                Some(previous) if previous.partition_epoch == assignment.partition_epoch => continue,
                Some(previous) => compare(previous, assignment, count),
            }
            self.assignments.insert(*key, assignment.clone());
        }
        self.assignments.retain(|key, _| {
            let stays = current.contains_key(key);
            if !stays {
                count(Event::PartitionDeleted);
            }
            stays
        });
    }

    fn diff_brokers(&mut self, view: &NodeView, count: &mut dyn FnMut(Event)) {
        for (id, current) in &view.metadata.brokers {
            let previous = self.brokers.insert(*id, *current);
            let (epoch, fenced, leaving) = previous.map_or((None, true, false), |previous| {
                (Some(previous.epoch), previous.fenced, previous.shutting_down)
            });
            if epoch != Some(current.epoch) {
                count(Event::Registration);
            }
            match (fenced, current.fenced) {
                (false, true) => count(Event::Fence),
                (true, false) => count(Event::Unfence),
                _ => {}
            }
            if current.shutting_down && !leaving {
                count(Event::ControlledShutdown);
            }
        }
    }
}

fn compare(previous: &AssignmentView, current: &AssignmentView, count: &mut dyn FnMut(Event)) {
    if previous.leader_epoch != current.leader_epoch {
        count(if current.leader.is_some() { Event::PartitionElection } else { Event::Leaderless });
    }
    if previous.isr.iter().any(|node| !current.isr.contains(node) && current.replicas.contains(node)) {
        count(Event::IsrShrink);
    }
    if current.isr.iter().any(|node| !previous.isr.contains(node)) {
        count(Event::IsrExpand);
    }
    if previous.elr != current.elr {
        count(Event::ElrChange);
    }
}

impl LastNodeState {
    fn diff_snapshots(&mut self, view: &NodeView, is_first: bool, count: &mut dyn FnMut(Event)) {
        let Some(log) = view.quorum.log.filter(|_| view.changes.quorum) else { return };
        if let Some(end) = log.snapshot.filter(|end| self.snapshot != Some(*end) && !is_first) {
            // A snapshot was installed rather than taken if it is ahead of this node and the log restarts at
            // its end.
            let is_installed = end > self.committed && log.start >= end;
            count(if is_installed { Event::SnapshotInstalled } else { Event::SnapshotTaken });
        }
        (self.snapshot, self.committed) = (log.snapshot, view.quorum.committed);
    }

    fn diff_logs(&mut self, view: &NodeView, count: &mut dyn FnMut(Event)) {
        for key in &view.changes.partitions {
            let Some(log) = view.partitions.get(key).and_then(|state| state.log) else {
                self.logs.remove(key);
                continue;
            };
            if let Some(previous) = self.logs.insert(*key, log) {
                if log.end < previous.end {
                    count(Event::Truncation);
                }
                if log.start > previous.start {
                    count(Event::LocalStartAdvanced);
                }
                if log.segments > previous.segments {
                    count(Event::SegmentRolled);
                }
            }
        }
    }
}
