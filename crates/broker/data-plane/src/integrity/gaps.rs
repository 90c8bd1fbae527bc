//! Decides whether offsets that no manifest explains are damage: a gap after an unlisted segment, or before the first one.
//!
//! Kafka's cleaner and retention can leave the same files as a lost segment. So a gap is damage only if another replica has
//! records in it, which also gives the repair a source. It stays undecided while another replica may have some.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_link::{BrokerConnections, call_node};
use futures_util::future::join_all;
use log::Log;
use log::integrity::Integrity;
use model::{NodeId, Offset};
use private_rpc::operations::{ReadForRepair, RepairRange, RepairSourceRead};
use records::batch::Batches;
use tokio::time::{sleep, timeout};
use wire::api::ListenerKind;

use crate::integrity::peer_fetch::fetch;
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The bounds of the time between two queries about missing oldest segments.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(15);

/// Another replica's first batches in a gap.
enum PeerRead {
    Replica(Box<RepairSourceRead>),
    /// Kafka and release 0.4 do not report their compacted part, and cannot supply an unlisted segment.
    Fetch(Bytes),
}

/// Whether `gap` is known damage, or another replica has records in it. `None` if that is undecided.
pub(super) async fn is_damage(plane: &PlaneState, partition: &Partition, gap: Range<Offset>) -> Option<bool> {
    if partition.peek().log.as_ref().is_some_and(|log| log.integrity(gap.clone()) == Integrity::Damaged) {
        return Some(true);
    }
    let start = partition.peek().log.as_ref().map_or(gap.start, |log| log.start_offset().max(gap.start));
    let gap = start..gap.end;
    if gap.is_empty() {
        return Some(false);
    }
    let reads = read_peers(plane, partition, &gap).await;
    let results: Vec<_> = reads.iter().map(|it| it.as_ref()?.shows_loss(&gap)).collect();
    if results.contains(&Some(true)) { Some(true) } else { (!results.contains(&None)).then_some(false) }
}

/// Records the oldest segments that were missing at startup as damage, once another replica has their offsets. Returns
/// when no log lacks any.
pub(super) async fn resolve_missing_starts(plane: &Arc<PlaneState>) {
    while !plane.has_applied_metadata() {
        sleep(BACKOFF_MIN).await;
    }
    let (mut partitions, mut backoff) = (plane.partitions(), BACKOFF_MIN);
    loop {
        partitions.retain(|it| it.peek().log.as_ref().is_some_and(Log::lacks_oldest_segments));
        if partitions.is_empty() {
            return;
        }
        for partition in &partitions {
            Box::pin(resolve_missing_start(plane, partition)).await;
        }
        sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}

async fn resolve_missing_start(plane: &Arc<PlaneState>, partition: &Arc<Partition>) {
    let gap = partition.peek().log.as_ref().map(|log| log.recorded_start_offset()..log.start_offset());
    let Some(gap) = gap else { return };
    let reads = read_peers(plane, partition, &gap).await;
    let Some(first_batch) = reads.iter().flatten().find_map(|it| it.first_batch_of(&gap)) else { return };
    let (shared, partition) = (plane.clone(), partition.clone());
    let record = move || {
        let mut state = partition.write();
        if let Some(log) = state.log.as_mut().filter(|_| !shared.stop.is_cancelled())
            && let Err(error) = log.record_missing_start(first_batch)
        {
            tracing::warn!(partition = %partition.name, %error, "cannot record the missing oldest segments of a log as damage");
        }
        shared.observe_damage(&partition, &mut state);
        state.fail_if_poisoned();
    };
    plane.options.blocking.run(record).await;
}

impl PeerRead {
    /// Whether the replica has records in `gap`, above its compacted part. `None` if that is unknown.
    fn shows_loss(&self, gap: &Range<Offset>) -> Option<bool> {
        let has_records = |bytes: &[u8]| {
            Batches::new(bytes)
                .map_while(Result::ok)
                .any(|it| it.header.count != 0 && gap.contains(&it.header.last_offset()))
        };
        match self {
            Self::Replica(read) if read.compacted_end > gap.start.get() => Some(false),
            Self::Replica(read) if has_records(&read.batches) => Some(true),
            Self::Replica(read) => read
                .damage
                .iter()
                .all(|it| it.end <= gap.start.get() || gap.end.get() <= it.start)
                .then_some(false),
            Self::Fetch(batches) => (!has_records(batches)).then_some(false),
        }
    }

    /// Returns the base offset of the first batch, if the replica's committed offsets include all of `gap`.
    fn first_batch_of(&self, gap: &Range<Offset>) -> Option<Offset> {
        let Self::Replica(read) = self else { return None };
        let first = Batches::new(&read.batches).next().and_then(Result::ok);
        (read.batches_end > gap.start.get() && read.confirmed_end >= gap.end.get())
            .then(|| first.map_or(gap.start, |it| it.header.base_offset))
    }
}

/// Returns the response of each other replica, or `None` for one that must be awaited.
async fn read_peers(plane: &PlaneState, partition: &Partition, gap: &Range<Offset>) -> Vec<Option<PeerRead>> {
    let published = plane.options.published.get();
    let Some(assigned) = published.image.partition(partition.key.0, partition.key.1) else {
        return vec![None];
    };
    let peers: Vec<NodeId> =
        assigned.replicas.iter().copied().filter(|it| *it != plane.options.node).collect();
    let query = |node: NodeId| timeout(QUERY_TIMEOUT, Box::pin(read_peer(plane, partition, node, gap)));
    let reads = join_all(peers.clone().into_iter().map(query)).await;
    // A user must be able to replace a broker that cannot return.
    let is_abandoned = |node: NodeId| {
        assigned.removing.contains(&node)
            && assigned.running_move().is_none()
            && published.image.broker(node).is_none_or(|it| it.fenced)
    };
    let reads = reads.into_iter().map(|it| it.ok().flatten()).zip(peers);
    reads.filter(|(read, node)| read.is_some() || !is_abandoned(*node)).map(|(read, _)| read).collect()
}

async fn read_peer(
    plane: &PlaneState,
    partition: &Partition,
    node: NodeId,
    gap: &Range<Offset>,
) -> Option<PeerRead> {
    let (options, published, key) = (&plane.options, plane.options.published.get(), partition.key);
    let client_id = format!("kastle-{}-gaps", options.node);
    let connections = BrokerConnections::new(
        options.network.clone(),
        options.config.inter_broker_listener.clone(),
        client_id,
    );
    let connection = connections.connection(&published.image, node).await.ok()?;
    let request = ReadForRepair {
        topic_id: key.0,
        partition: key.1.get(),
        offsets: RepairRange::new(gap),
        verifies: false,
    };
    let reply = call_node(&connection, ListenerKind::Broker, request, QUERY_TIMEOUT).await.ok()?;
    match reply.result {
        Ok(read) => Some(PeerRead::Replica(Box::new(read))),
        Err(error) if error.is_unsupported() => {
            let (batches, _) =
                fetch(&connection, partition.name.topic.as_str(), key, gap.start).await.ok()?;
            Some(PeerRead::Fetch(batches))
        }
        Err(_) => None,
    }
}
