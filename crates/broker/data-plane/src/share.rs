//! Manages the share partitions that this broker leads (KIP-932), like Kafka's `SharePartitionManager`.
//!
//! ```text
//!   partition   one group's state on one partition     persister   the interface to the share coordinator
//!   sessions    share sessions                         batches     the batches returned for acquired records
//!   dlq         dead-letter queues                     stats       metrics
//! ```
//!
//! This module depends on the partitions, but not the reverse. One task expires acquisition locks and
//! sessions, and runs only while there are share consumers.

pub mod batches;
pub mod dlq;
pub mod partition;
pub mod persister;
pub mod sessions;
pub mod settings;
pub mod stats;

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use auth::ConnectionInfo;
use locks::{Mutex, MutexGuard, RwLock};
use metadata::Image;
use metrics::Counter;
use model::{ErrorCode, PartitionIndex, TopicId};
use replica::ReplicaRole;
use tokio::sync::Notify;

use crate::partitions::plane::PlaneState;
use crate::share::dlq::DlqWriter;
use crate::share::partition::{PendingWrite, SharePartitionRuntime, ShareServices};
use crate::share::persister::{ShareKey, StatePersister};
use crate::share::sessions::{RequestedPartition, ShareSessionCache, ShareSessionKey};
use crate::share::stats::{ShareMetrics, SharesInspection};

/// Interval of the checks for expired locks and closed connections.
const TICK: Duration = Duration::from_millis(100);

/// The share partitions and share sessions of this broker.
#[derive(Default)]
pub struct SharePartitionManager {
    /// The share sessions.
    pub sessions: ShareSessionCache,
    services: RwLock<Option<ShareServices>>,
    partitions: Mutex<BTreeMap<ShareKey, Arc<SharePartitionRuntime>>>,
    metrics: Arc<ShareMetrics>,
    sessions_rejected: Counter,
    /// Wakes the expiration task.
    awake: Notify,
}

impl SharePartitionManager {
    /// Sets the persister for share state and the writer for dead-letter queues.
    pub fn set_services(&self, persister: Arc<dyn StatePersister>, dlq_writer: Arc<DlqWriter>) {
        let services = Some(ShareServices { persister, dlq_writer });
        *self.services.write().unwrap_or_else(PoisonError::into_inner) = services;
    }

    fn partitions(&self) -> MutexGuard<'_, BTreeMap<ShareKey, Arc<SharePartitionRuntime>>> {
        self.partitions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a session, which ends with its connection at the latest. Fails if `sessions_max` are open.
    pub fn open(
        &self,
        session_key: &ShareSessionKey,
        connection: &Arc<ConnectionInfo>,
        partitions: Vec<RequestedPartition>,
        sessions_max: usize,
    ) -> Result<(), ErrorCode> {
        // The member may reconnect before the next tick notices that its last connection has ended.
        if self.sessions.is_disconnected(session_key) {
            self.release(session_key);
        }
        let opened = self.sessions.open(session_key, connection, partitions, sessions_max);
        opened.inspect_err(|_| self.sessions_rejected.add(1))?;
        self.awake.notify_one();
        Ok(())
    }

    /// Returns the group's share partition, and starts loading it if necessary.
    pub fn get_or_load(
        &self,
        plane: &Arc<PlaneState>,
        image: &Image,
        group: &str,
        (topic, index): (TopicId, i32),
    ) -> Result<Arc<SharePartitionRuntime>, ErrorCode> {
        let replica = plane.find(image, topic, index)?;
        let epoch = match replica.peek().replica.role() {
            ReplicaRole::Leader(leader) => leader.leader_epoch(),
            _ => return Err(ErrorCode::NotLeaderOrFollower),
        };
        let services = self.services.read().unwrap_or_else(PoisonError::into_inner).clone();
        let services = services.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let key = ShareKey { group: group.to_owned(), topic, partition: PartitionIndex::new(index) };
        let mut partitions = self.partitions();
        if let Some(existing) = partitions.get(&key).filter(|existing| existing.is_current(&replica, epoch)) {
            return Ok(existing.clone());
        }
        let created = SharePartitionRuntime::start(
            plane,
            (services, self.metrics.clone()),
            key.clone(),
            replica,
            epoch,
        );
        partitions.insert(key, created.clone());
        self.awake.notify_one();
        Ok(created)
    }

    /// Returns the group's share partition, if it exists.
    pub fn get(&self, group: &str, topic: TopicId, index: i32) -> Option<Arc<SharePartitionRuntime>> {
        let key = ShareKey { group: group.to_owned(), topic, partition: PartitionIndex::new(index) };
        self.partitions().get(&key).cloned()
    }

    /// Ends a member's session and releases its records. Returns the writes of their delivery counts.
    pub fn close(&self, session_key: &ShareSessionKey) -> Vec<PendingWrite> {
        if self.sessions.close(session_key) { self.on_session_closed(session_key) } else { Vec::new() }
    }

    fn on_session_closed(&self, session_key: &ShareSessionKey) -> Vec<PendingWrite> {
        let writes = self.release(session_key);
        if !self.sessions.has_group(&session_key.group) {
            self.group_partitions(&session_key.group).iter().for_each(SharePartitionRuntime::close);
        }
        writes
    }

    fn release(&self, session_key: &ShareSessionKey) -> Vec<PendingWrite> {
        self.group_partitions(&session_key.group)
            .iter()
            .filter_map(|share_partition| share_partition.release(&session_key.member))
            .collect()
    }

    /// Returns a snapshot of the metrics.
    pub fn inspect(&self) -> SharesInspection {
        let partitions: Vec<_> = self.partitions().values().cloned().collect();
        let in_flight = partitions.iter().filter_map(|share_partition| share_partition.in_flight());
        SharesInspection {
            groups: self.metrics.counts(),
            in_flight: in_flight.collect(),
            sessions: self.sessions.len(),
            sessions_rejected: self.sessions_rejected.get(),
            loads: self.metrics.loads.snapshot(),
        }
    }

    fn group_partitions(&self, group: &str) -> Vec<Arc<SharePartitionRuntime>> {
        let min_topic = TopicId::from_bytes([0; 16]);
        let first = ShareKey { group: group.to_owned(), topic: min_topic, partition: PartitionIndex::new(0) };
        let partitions = self.partitions();
        let group_partitions = partitions.range(first..).take_while(|(key, _)| key.group == group);
        group_partitions.map(|(_, share_partition)| share_partition.clone()).collect()
    }

    fn tick(&self) {
        for session_key in self.sessions.close_disconnected() {
            tracing::debug!(
                group = session_key.group,
                member = &*session_key.member,
                "a share consumer disconnected"
            );
            self.on_session_closed(&session_key);
        }
        let all: Vec<_> = self.partitions().iter().map(|(key, it)| (key.clone(), it.clone())).collect();
        let finished: Vec<_> =
            all.into_iter().filter(|(_, share_partition)| !share_partition.tick()).collect();
        let mut partitions = self.partitions();
        for (key, share_partition) in finished {
            if partitions.get(&key).is_some_and(|existing| Arc::ptr_eq(existing, &share_partition)) {
                partitions.remove(&key);
            }
        }
    }
}

/// Expires locks and sessions until the node stops.
pub async fn run(plane: Arc<PlaneState>, shares: Arc<SharePartitionManager>) {
    let stop = plane.stop.clone();
    let ticking = async {
        loop {
            if shares.partitions().is_empty() && shares.sessions.is_empty() {
                shares.awake.notified().await;
            }
            tokio::time::sleep(TICK).await;
            shares.tick();
        }
    };
    tokio::select! {
        () = ticking => {}
        () = stop.cancelled() => {}
    }
}
