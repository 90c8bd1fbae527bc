//! Resolves the transactions that are open in the restored partitions that this broker leads.
//!
//! A log has no transactional IDs, so the leader queries all coordinators. It writes the marker of a transaction that has
//! ended, and queries again while it is ongoing.
//!
//! Invariant: no marker is written without the outcome. If every shard responds that it does not know a transaction, that
//! is in doubt, and stays open until the user commits or aborts it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Once};
use std::time::Duration;

use cluster_link::{BrokerConnections, PublishedMetadata, VersionedImage, call_node};
use coordinator::transactions::RestoredTxnState;
use data_plane::{DataPlane, LeaderHandle};
use futures_util::future::join_all;
use log::producers::ActiveProducer;
use metadata::Image;
use model::{LeaderEpoch, NodeId, Offset, TopicId, is_planted};
use net::task::Tasks;
use private_rpc::diagnosis::{RestoredTransaction, RestoredTransactionStates};
use private_rpc::operations::{DescribeRestoredTransactions, OperationError};
use record_schemas::metadata::DeletedTopic;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use wire::api::ListenerKind;

use crate::internal_topics::InternalTopic;
use crate::runtime::shards::CoordinatorRuntime;
use crate::transactions::shard::TransactionShardAdapter;

/// The pause between two queries. Each one makes the shards scan their transactional IDs.
const QUERY_INTERVAL: Duration = Duration::from_millis(250);
/// The longest time for which an unresponsive coordinator delays the transactions of the others.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for which a coordinator waits for the leader's metadata.
const METADATA_WAIT: Duration = Duration::from_secs(1);
/// Maximum number of transactions in one query, which keeps it below 1 MiB.
const QUERY_MAX: usize = 3_000;

/// Queries the coordinators for this broker's restored partitions, and responds for this broker's shards.
pub struct RestoredTxnResolver {
    node: NodeId,
    data: Arc<DataPlane>,
    runtime: Arc<CoordinatorRuntime<TransactionShardAdapter>>,
    published: PublishedMetadata,
    peers: BrokerConnections,
    started: Once,
    tasks: Tasks,
    stop: CancellationToken,
}

/// An unresolved transaction in one partition.
struct UnresolvedTxn {
    leader: LeaderHandle,
    producer: ActiveProducer,
    query: RestoredTransaction,
}

impl RestoredTxnResolver {
    /// Creates the resolver of broker `node`.
    pub fn new(
        node: NodeId,
        data: Arc<DataPlane>,
        runtime: Arc<CoordinatorRuntime<TransactionShardAdapter>>,
        published: PublishedMetadata,
        peers: BrokerConnections,
    ) -> Self {
        let (tasks, stop) = (Tasks::new(data.faults().clone()), CancellationToken::new());
        Self { node, data, runtime, published, peers, started: Once::new(), tasks, stop }
    }

    /// Starts the task on the first call.
    pub fn start(self: &Arc<Self>) {
        self.started.call_once(|| {
            let this = self.clone();
            self.tasks.spawn("restored transaction resolver", async move {
                tokio::select! {
                    biased;
                    () = this.stop.cancelled() => {}
                    () = this.run() => {}
                }
            });
        });
    }

    /// Cancels the task and waits for it.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.join_all().await;
    }

    /// Returns the states that this broker's shards know.
    pub async fn describe(&self, request: &DescribeRestoredTransactions) -> RestoredTransactionStates {
        let mut published = self.published.clone();
        // After a timeout, no shard responds.
        let _ =
            timeout(METADATA_WAIT, published.wait_for(|it| it.end_offset.get() >= request.metadata_offset))
                .await;
        let mut states = vec![RestoredTxnState::Unknown; request.transactions.len()];
        let mut shards = Vec::new();
        for shard in self.runtime.shards() {
            let leader = shard.leader();
            if let Some(known) = shard.read_current(|adapter| adapter.restored_states(leader, request)) {
                shards.push(leader.index().get());
                merge(&mut states, known);
            }
        }
        RestoredTransactionStates { shards, states: states.into_iter().map(|it| it as i8).collect() }
    }

    async fn run(&self) {
        loop {
            let leaders = self.data.wait_for_unresolved_transactions().await;
            let versioned = self.published.get();
            let unresolved = list_unresolved(&versioned.image, self.node, &leaders);
            for chunk in unresolved.chunks(QUERY_MAX) {
                self.resolve(&versioned, chunk).await;
            }
            tokio::time::sleep(QUERY_INTERVAL).await;
        }
    }

    async fn resolve(&self, versioned: &VersionedImage, unresolved: &[UnresolvedTxn]) {
        let request = DescribeRestoredTransactions {
            metadata_offset: versioned.end_offset.get(),
            transactions: unresolved.iter().map(|it| it.query.clone()).collect(),
        };
        let mut unanswered = coordinators(&versioned.image);
        let mut queries = Vec::new();
        for node in unanswered.values().flatten().copied().collect::<BTreeSet<_>>() {
            queries.push(timeout(QUERY_TIMEOUT, self.query(&versioned.image, node, &request)));
        }
        let responses = join_all(queries).await;
        let mut states = vec![RestoredTxnState::Unknown; unresolved.len()];
        for response in responses.into_iter().flatten().flatten() {
            unanswered.retain(|shard, _| !response.shards.contains(shard));
            merge(&mut states, response.states.into_iter().map(RestoredTxnState::from_number));
        }
        for (txn, state) in unresolved.iter().zip(states) {
            match state {
                RestoredTxnState::Continued => txn.leader.continue_inherited(&txn.producer),
                RestoredTxnState::Committed | RestoredTxnState::Aborted => txn.end(state),
                RestoredTxnState::Unknown if unanswered.is_empty() => txn.mark_in_doubt(),
                RestoredTxnState::Unknown | RestoredTxnState::Ongoing => {}
            }
        }
    }

    async fn query(
        &self,
        image: &Image,
        node: NodeId,
        request: &DescribeRestoredTransactions,
    ) -> Option<RestoredTransactionStates> {
        if node == self.node {
            return Some(self.describe(request).await);
        }
        let connection = Box::pin(self.peers.connection(image, node)).await.ok()?;
        let reply =
            call_node(&connection, ListenerKind::Broker, request.clone(), QUERY_TIMEOUT).await.ok()?;
        match reply.result {
            // Kafka and earlier releases know no outcomes.
            Err(OperationError::Unsupported) => {
                let led = coordinators(image).into_iter().filter(|(_, leader)| *leader == Some(node));
                Some(RestoredTransactionStates {
                    shards: led.map(|(shard, _)| shard).collect(),
                    states: Vec::new(),
                })
            }
            result => result.ok(),
        }
    }
}

impl UnresolvedTxn {
    fn mark_in_doubt(&self) {
        self.leader.mark_in_doubt(&self.producer);
        tracing::warn!(
            partition = %self.leader.name(), producer = %self.producer.id, start_offset = self.producer.transaction_start.map(Offset::get),
            "the outcome of a restored transaction is unknown; its producer and read_committed consumers wait until you run `kastle transactions commit` or `kastle transactions abort`"
        );
    }

    /// Writes the marker. After an error, the transaction is part of the next query.
    fn end(&self, state: RestoredTxnState) {
        let commit = match state {
            RestoredTxnState::Committed => !is_planted!(RestoreAbortsCommitted),
            _ => is_planted!(RestoreCommitsTransactions),
        };
        let (partition, producer) = (self.leader.name(), self.producer.id);
        match self.leader.end_inherited(&self.producer, commit) {
            Ok(()) => tracing::info!(%partition, %producer, commit, "ended a restored transaction"),
            Err(error) => {
                tracing::debug!(%partition, %producer, %error, "cannot end a restored transaction yet")
            }
        }
    }
}

/// Adds the states that some shards know. Only one shard knows each producer.
fn merge(states: &mut [RestoredTxnState], known: impl IntoIterator<Item = RestoredTxnState>) {
    for (state, known) in states.iter_mut().zip(known) {
        *state = known.max(*state);
    }
}

/// Returns the leader of each partition of `__transaction_state`.
fn coordinators(image: &Image) -> BTreeMap<i32, Option<NodeId>> {
    let partitions =
        image.topic(InternalTopic::Transactions.name()).into_iter().flat_map(|it| it.partitions());
    partitions.map(|(index, partition)| (index.get(), partition.leader)).collect()
}

fn list_unresolved(image: &Image, node: NodeId, leaders: &[LeaderHandle]) -> Vec<UnresolvedTxn> {
    let predecessors: BTreeMap<_, _> = image.deleted_topics().map(|it| (it.restored_as, it)).collect();
    let mut unresolved = Vec::new();
    for leader in leaders {
        let Some(topic) = image.topic_by_id(leader.topic_id()) else { continue };
        let origin = topic.origin.as_ref().map_or(TopicId::ZERO, |it| it.topic_id);
        let is_planned = has_planned_copy(image, node, leader, origin).unwrap_or(true);
        for (producer, epoch) in leader.unresolved_transactions() {
            let (deleted_topic_id, is_complete) = match epoch {
                Some(epoch) => source(&predecessors, leader, epoch).unwrap_or((origin, false)),
                None => (TopicId::ZERO, true),
            };
            let query = RestoredTransaction {
                topic: topic.name.to_string(),
                partition: leader.index().get(),
                deleted_topic_id,
                is_complete: is_complete && is_planned,
                producer_id: producer.id.get(),
                producer_epoch: producer.epoch.get(),
            };
            unresolved.push(UnresolvedTxn { leader: leader.clone(), producer, query });
        }
    }
    unresolved
}

/// Whether the leader's log is as complete as the copy that the restore chose or awaited, if the metadata shows that. An
/// unclean election or a power loss may have removed acknowledged markers.
fn has_planned_copy(image: &Image, node: NodeId, leader: &LeaderHandle, origin: TopicId) -> Option<bool> {
    let partition = image.partition(leader.topic_id(), leader.index())?;
    let deleted = image.deleted_partition(origin, leader.index())?;
    let restore = partition.restore()?;
    let is_clean = partition.unclean_epoch().get() <= restore.first_leader_epoch;
    let is_holder = restore.broker_id == node.get() || deleted.complete.contains(&node.get());
    let has_end = match Offset::from_wire(restore.end_offset) {
        Some(end) => leader.inherited_end() >= end,
        None => {
            restore.awaited.iter().any(|it| deleted.is_intact_on(*it))
                && !deleted.unflushed.contains(&node.get())
        }
    };
    Some(has_end && (is_clean || is_holder))
}

/// Returns the deleted topic to which the records of `epoch` were written, and whether each election and restore since
/// had a complete copy. A restored partition continues the leader epochs of its predecessor.
fn source(
    predecessors: &BTreeMap<TopicId, &DeletedTopic>,
    leader: &LeaderHandle,
    epoch: LeaderEpoch,
) -> Option<(TopicId, bool)> {
    let index = usize::try_from(leader.index().get()).ok()?;
    let (mut id, mut is_complete) = (leader.topic_id(), true);
    while let Some(deleted) = predecessors.get(&id)
        && let Some(partition) = deleted.partitions.get(index).filter(|it| it.leader_epoch >= epoch.get())
    {
        id = deleted.topic_id;
        is_complete &= !partition.complete.is_empty() && partition.unclean_epoch <= epoch.get();
    }
    (id != leader.topic_id()).then_some((id, is_complete))
}
