//! What the parts of the data plane share: the partitions, and the ways out.
//!
//! Partitions are found by topic id and number; names are the image's business. The
//! map changes only when replicas come and go; a request takes what it needs from it
//! under one short read lock.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use log::disk::LentFiles;
use metadata::Image;
use model::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId};
use net::task::Tasks;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::options::DataOptions;
use crate::replicas::coordinators::Coordinators;
use crate::replicas::isr_queue::IsrQueue;
use crate::replicas::journeys::Journeys;
use crate::replicas::log_work::LogWork;
use crate::replicas::moves::Moves;
use crate::replicas::partition::{Key, Outcome, Partition, State};
use crate::replicas::progress::Progress;
use crate::replicas::remote::Remotes;
use crate::replicas::stalls::Stalls;
use crate::replicas::traffic::Departed;
use crate::replicas::transactions::Seams;
use crate::replicas::waiters::Waiter;
use crate::storage::dirs::{DirOptions, LogDirs};
use crate::throttle::Throttles;

/// The shared parts.
pub struct Plane {
    /// What it was opened with.
    pub options: DataOptions,
    /// Where they lie.
    pub dirs: LogDirs,
    /// Bounds on replication's bytes.
    pub throttles: Throttles,
    /// In-sync sets to be proposed.
    pub isr: IsrQueue,
    /// Replicas that are wanted in other directories.
    pub moves: Moves,
    /// What was counted by partitions that have left.
    pub departed: Departed,
    /// Syncs and compaction, as they are counted.
    pub log_work: Arc<LogWork>,
    /// What tiered topics share, if this node has a store for them.
    pub remotes: Option<Arc<Remotes>>,
    /// Uploads to the remote storage that are stalled.
    pub stalls: Stalls,
    /// Batches that are watched on their way.
    pub journeys: Arc<Journeys>,
    /// The coordinators, as far as partitions have to do with them.
    pub seams: Seams,
    /// The end of the applied metadata. Also notifies when replicas were created or moved.
    pub applied: watch::Sender<Offset>,
    /// The same in detail, for requests that wait for their partitions.
    pub progress: watch::Sender<Progress>,
    /// A permit for each sync that may hold files.
    pub sync_permits: Arc<Semaphore>,
    /// Segment files that fetch responses hold.
    pub lent_files: Arc<LentFiles>,
    /// Ends every task.
    pub stop: CancellationToken,
    /// Every task.
    pub tasks: Tasks,
    partitions: RwLock<BTreeMap<Key, Arc<Partition>>>,
}

/// A leader as a client is told of it (KIP-951).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentLeader {
    /// The leader.
    pub node: NodeId,
    /// Its epoch.
    pub epoch: LeaderEpoch,
}

impl Plane {
    /// A plane without partitions.
    pub fn new(options: DataOptions, dirs: DirOptions) -> Arc<Self> {
        let remotes = options.config.remote.clone().zip(options.store.clone());
        let remotes =
            remotes.map(|(config, store)| Arc::new(Remotes::new(store, options.cluster.clone(), config)));
        let share = options.config.telemetry.as_ref().map_or(0.0, |telemetry| telemetry.traces_share);
        let syncs_max =
            dirs.disk.open_files().map_or(Semaphore::MAX_PERMITS, |_| log::descriptors::syncs_max());
        Arc::new(Self {
            sync_permits: Arc::new(Semaphore::new(syncs_max)),
            journeys: Arc::new(Journeys::new(share)),
            seams: Seams::new(Arc::new(Coordinators::new(&options))),
            dirs: LogDirs::new(dirs, options.node, options.config.log.reserve_bytes, options.seed),
            tasks: Tasks::new(options.faults.clone()),
            options,
            throttles: Throttles::new(),
            isr: IsrQueue::default(),
            moves: Moves::default(),
            departed: Departed::default(),
            log_work: Arc::default(),
            remotes,
            stalls: Stalls::default(),
            applied: watch::Sender::new(Offset::ZERO),
            progress: watch::Sender::default(),
            lent_files: LentFiles::new(log::descriptors::lent_files_max()),
            stop: CancellationToken::new(),
            partitions: RwLock::default(),
        })
    }

    /// The partition, if this node has a replica of it.
    pub fn partition(&self, key: Key) -> Option<Arc<Partition>> {
        self.partitions.read().unwrap_or_else(PoisonError::into_inner).get(&key).cloned()
    }

    /// All partitions, in order.
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        self.partitions.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// Goes over all partitions, in order, under the map's lock.
    pub fn for_each(&self, visit: impl FnMut(&Arc<Partition>)) {
        self.partitions.read().unwrap_or_else(PoisonError::into_inner).values().for_each(visit);
    }

    /// The partitions of one topic.
    pub fn partitions_of(&self, topic: TopicId) -> Vec<Arc<Partition>> {
        let all = (topic, PartitionIndex::new(i32::MIN))..=(topic, PartitionIndex::new(i32::MAX));
        let partitions = self.partitions.read().unwrap_or_else(PoisonError::into_inner);
        partitions.range(all).map(|(_, partition)| partition.clone()).collect()
    }

    /// Takes in new partitions.
    pub fn insert(&self, new: impl IntoIterator<Item = Arc<Partition>>) {
        let mut partitions = self.partitions.write().unwrap_or_else(PoisonError::into_inner);
        partitions.extend(new.into_iter().map(|partition| (partition.key, partition)));
    }

    /// Takes one out.
    pub fn remove(&self, key: Key) -> Option<Arc<Partition>> {
        let removed = self.partitions.write().unwrap_or_else(PoisonError::into_inner).remove(&key);
        removed.inspect(|partition| self.departed.keep(&partition.name.topic, &partition.traffic))
    }

    /// Finds the partition that a client means, or says what the client is told.
    pub fn find(&self, image: &Image, topic: TopicId, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        let index = PartitionIndex::new(index);
        match self.partition((topic, index)) {
            Some(partition) => Ok(partition),
            None if image.partition(topic, index).is_some() => Err(ErrorCode::NotLeaderOrFollower),
            None => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }

    /// Who leads, as far as the metadata tells.
    pub fn current_leader(image: &Image, topic: TopicId, index: i32) -> Option<CurrentLeader> {
        let partition = image.partition(topic, PartitionIndex::new(index))?;
        Some(CurrentLeader { node: partition.leader?, epoch: partition.leader_epoch })
    }

    /// Whether the metadata has told which of the logs that were found are partitions of this node. Before,
    /// nothing may be said of all of them: neither that they are closed nor how far they are durable.
    pub fn knows_its_partitions(&self) -> bool {
        *self.applied.borrow() > Offset::ZERO
    }

    /// Carries out what replication asks for. Not under the partition's lock.
    pub fn carry_out(&self, partition: &Arc<Partition>, outcome: Outcome) {
        self.carry_out_for(partition, outcome, None);
    }

    /// The same, for a subscriber of the partition that sees for itself what came of it.
    pub fn carry_out_for(
        &self,
        partition: &Arc<Partition>,
        outcome: Outcome,
        subscriber: Option<&Arc<Waiter>>,
    ) {
        if let Some(proposal) = outcome.proposal {
            self.isr.propose(partition.clone(), proposal);
        }
        if outcome.wake {
            partition.tell_commits(&self.journeys);
            partition.waiters.wake_but(subscriber);
        } else if outcome.has_grown {
            partition.waiters.wake_appended();
        }
    }

    /// Has the files removed that a log let go, after a while: reads under way may need them.
    pub fn schedule_deletes(&self, state: &mut State) {
        let due = self.options.clock.now().after(state.settings.topic.file_delete_delay);
        for path in state.log.as_mut().map(log::Log::take_retired).into_iter().flatten() {
            self.dirs.pending_deletes.schedule(due, path);
        }
    }

    /// Waits until the metadata is complete, for the controller has let this broker in, and the partitions are what it
    /// says. A node that starts replays what was before: nothing that lasts may follow from that. `false` when the node
    /// stops first.
    pub async fn completes_metadata(&self) -> bool {
        let mut broker = self.options.broker.clone();
        let completed = async {
            broker.unfenced().await?;
            let end = self.options.published.get().end;
            self.applied.subscribe().wait_for(|applied| *applied >= end).await.ok().map(drop)
        };
        tokio::select! {
            completed = completed => completed.is_some(),
            () = self.stop.cancelled() => false,
        }
    }
}
