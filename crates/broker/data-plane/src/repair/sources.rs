//! Queries and reads the copies of a partition: Kastle's replicas, those of Kafka or release 0.4, and the remote storage.
//!
//! A pass uses one connection for each replica, so it never combines batches from before and after a restart unnoticed.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_link::{BrokerConnections, call_node};
use futures_util::future::join_all;
use metadata::Image;
use model::{NodeId, Offset};
use net::Connection;
use private_rpc::operations::{ReadForRepair, RepairRange};
use replica::repair::{CopyState, PlannedRead, RepairSource, SourceId};
use tiering::names::SegmentId;
use tiering::{Manifest, RemoteSegmentIndex};
use tokio::time::timeout;
use wire::api::ListenerKind;

use super::local::copy_state;
use crate::integrity::peer_fetch::{FetchedBatches, READ_TIMEOUT, fetch, valid_prefix};
use crate::maintenance::remote::location;
use crate::partitions::integrity::WHOLE_LOG;
use crate::partitions::partition::PartitionKey;
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::PartitionObjects;

const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of a read for which the source verifies a whole segment.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(180);

/// The copies of one partition.
pub struct Sources {
    /// Their last known states, in order of preference.
    pub all: Vec<RepairSource>,
    /// The replicas that are down, and that a user is removing.
    abandoned: Vec<SourceId>,
    key: PartitionKey,
    topic: String,
    readers: BTreeMap<SourceId, SourceReader>,
}

enum SourceReader {
    /// A replica, and the offsets that it last verified.
    Replica(Arc<Connection>, Range<Offset>),
    /// A replica without the private operation.
    Fetch(Arc<Connection>),
    Remote(Box<RemoteReader>),
}

struct RemoteReader {
    objects: PartitionObjects,
    manifest: Manifest,
    /// The index of the last segment that was read.
    index: Option<(SegmentId, RemoteSegmentIndex)>,
}

pub fn connections(plane: &PlaneState) -> BrokerConnections {
    plane.options.broker_connections("repairs")
}

impl Sources {
    /// Queries the assigned replicas, apart from `except`, and the remote storage. Returns `None` for an unknown partition.
    pub async fn query(
        plane: &PlaneState,
        connections: &BrokerConnections,
        key: PartitionKey,
        except: Option<NodeId>,
    ) -> Option<Self> {
        let published = plane.options.published.get();
        let image: &Image = &published.image;
        let (topic, partition) = (image.topic_by_id(key.0)?, image.partition(key.0, key.1)?);
        let mut nodes: Vec<NodeId> =
            partition.replicas.iter().copied().filter(|it| Some(*it) != except).collect();
        nodes.sort_by_key(|it| !partition.isr.contains(it));
        let mut ids: Vec<SourceId> = nodes.into_iter().map(SourceId::Broker).collect();
        // After tiering is disabled, the leader keeps the remote segments until its log is intact.
        let is_clearing = plane.remote_logs.is_some()
            && partition.leader == Some(plane.options.node)
            && plane.partition(key).is_some_and(|it| it.peek().awaits_clearing());
        ids.extend((image.is_tiered(topic.name.as_str()) || is_clearing).then_some(SourceId::Remote));
        let query = |id: SourceId| async move {
            let queried = match id {
                // A query would cost a timeout for each damaged log.
                SourceId::Broker(node) if !is_running(image, node) => Err("it is fenced".to_owned()),
                SourceId::Broker(node) => {
                    within(QUERY_TIMEOUT, Box::pin(query_replica(plane, connections, image, key, node))).await
                }
                SourceId::Remote => {
                    within(QUERY_TIMEOUT, Box::pin(query_remote(plane, topic.remote_folder(), key))).await
                }
            };
            (id, queried)
        };
        let (mut all, mut readers) = (Vec::new(), BTreeMap::new());
        for (id, queried) in join_all(ids.into_iter().map(query)).await {
            let state = queried.map(|(reader, state)| {
                readers.insert(id, reader);
                state
            });
            all.push(RepairSource { id, state });
        }
        // The balancer's moves are no decision of a user.
        let removing = partition.removing.iter().filter(|_| partition.running_move().is_none());
        let abandoned =
            removing.filter(|it| !is_running(image, **it)).map(|it| SourceId::Broker(*it)).collect();
        Some(Self { all, abandoned, key, topic: topic.name.as_str().to_owned(), readers })
    }

    /// Omits the abandoned replicas, for the acceptance of a loss. They would block it forever, because the controller
    /// completes no removal while a remaining replica is damaged.
    pub fn omit_abandoned(&mut self) {
        self.all.retain(|it| !self.abandoned.contains(&it.id));
    }

    /// Whether a replica cannot report its state.
    pub fn is_outdated(&self, id: SourceId) -> bool {
        matches!(self.readers.get(&id), Some(SourceReader::Fetch(_)))
    }

    /// Returns a replica that cannot report its state.
    pub fn outdated(&self) -> Option<SourceId> {
        self.readers.keys().copied().find(|id| self.is_outdated(*id))
    }

    /// Reads the first batches of `offsets`. Returns `None` if the source has failed or changed, which its state then shows.
    pub async fn read(
        &mut self,
        planned: &PlannedRead,
        offsets: Range<Offset>,
        is_proven: bool,
    ) -> Option<FetchedBatches> {
        let (id, start) = (planned.source, offsets.start);
        let read = match self.readers.get_mut(&id)? {
            SourceReader::Replica(connection, verified) => {
                let verifies = !is_proven && !verified.contains(&start);
                let limit = if verifies { VERIFY_TIMEOUT } else { READ_TIMEOUT };
                let reply =
                    call_node(connection, ListenerKind::Broker, request(self.key, &offsets, verifies), limit)
                        .await;
                match reply.map_err(text).and_then(|it| it.result.map_err(text)) {
                    Ok(read) => {
                        if verifies {
                            *verified = start..Offset::new(read.verified_end.max(0));
                        }
                        let (state, end) = (copy_state(&read), Offset::new(read.batches_end.max(0)));
                        let has_changed = read.revision != planned.revision
                            || !state.intact.contains(start)
                            || state.confirmed_end < end.min(offsets.end);
                        self.set_state(id, Ok(state));
                        if has_changed && (!is_proven || end <= start) {
                            return None;
                        }
                        Ok((Bytes::from(read.batches), end))
                    }
                    Err(reason) => Err(reason),
                }
            }
            SourceReader::Fetch(connection) => fetch(connection, &self.topic, self.key, start).await,
            SourceReader::Remote(reader) => within(READ_TIMEOUT, reader.read(start)).await,
        };
        let reason = match read {
            Ok((batches, end)) if end > start => return Some((batches, end)),
            Ok(_) => format!("it returned no valid batch at offset {start}"),
            Err(reason) => reason,
        };
        self.set_state(id, Err(reason));
        None
    }

    fn set_state(&mut self, id: SourceId, state: Result<CopyState, String>) {
        if let Some(source) = self.all.iter_mut().find(|it| it.id == id) {
            source.state = state;
        }
    }
}

impl RemoteReader {
    async fn read(&mut self, start: Offset) -> io::Result<FetchedBatches> {
        let segment = self.manifest.find(start).ok_or(io::ErrorKind::NotFound)?;
        let index = match self.index.take() {
            Some((id, index)) if id == segment.id => index,
            _ => self.objects.segment_index(segment).await?,
        };
        let Some(number) = index.chunk_of(start) else { return Ok((Bytes::new(), segment.end)) };
        let chunk = self.objects.chunk(segment, &index, number).await?;
        self.index = Some((segment.id, index));
        // The object may continue with diverged records.
        Ok(valid_prefix(&chunk, segment.end))
    }
}

fn is_running(image: &Image, node: NodeId) -> bool {
    image.broker(node).is_some_and(|it| !it.fenced)
}

async fn query_replica(
    plane: &PlaneState,
    connections: &BrokerConnections,
    image: &Image,
    key: PartitionKey,
    node: NodeId,
) -> Result<(SourceReader, CopyState), String> {
    let connection = connections.connection(image, node).await.map_err(text)?;
    let query = request(key, &Range::default(), false);
    let reply = call_node(&connection, ListenerKind::Broker, query, QUERY_TIMEOUT).await.map_err(text)?;
    let is_expected = reply.cluster_id == plane.options.cluster.as_str()
        && reply.responder.is_some_and(|it| it.node_id == node.get());
    match reply.result {
        Ok(read) if is_expected => {
            Ok((SourceReader::Replica(connection, Range::default()), copy_state(&read)))
        }
        Ok(_) => Err("another node has its address".to_owned()),
        // It may have any offset. It serves only committed records, which in the ISR are the leader's.
        Err(error) if error.is_unsupported() => {
            let is_in_isr = image.partition(key.0, key.1).is_some_and(|it| it.isr.contains(&node));
            let confirmed_end = if is_in_isr { WHOLE_LOG.end } else { Offset::ZERO };
            let state = CopyState {
                intact: WHOLE_LOG.into(),
                confirmed_end,
                is_outdated: true,
                ..CopyState::default()
            };
            Ok((SourceReader::Fetch(connection), state))
        }
        Err(error) => Err(text(error)),
    }
}

async fn query_remote(
    plane: &PlaneState,
    folder: String,
    key: PartitionKey,
) -> Result<(SourceReader, CopyState), String> {
    let remote_logs = plane.remote_logs.as_ref().ok_or("tiered storage is not enabled on this broker")?;
    // A wrong location is empty, which must not count as a loss.
    location::verify(plane, remote_logs).await.map_err(text)?;
    let objects = remote_logs.objects(&folder, key.1);
    let manifest = objects.served_manifest().await.map_err(text)?;
    let state = CopyState {
        intact: manifest.segments().iter().map(|it| it.base()..it.end).collect(),
        confirmed_end: manifest.end().unwrap_or_default(),
        ..CopyState::default()
    };
    Ok((SourceReader::Remote(Box::new(RemoteReader { objects, manifest, index: None })), state))
}

fn request((topic_id, index): PartitionKey, offsets: &Range<Offset>, verifies: bool) -> ReadForRepair {
    ReadForRepair { topic_id, partition: index.get(), offsets: RepairRange::new(offsets), verifies }
}

async fn within<T, E: ToString>(
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, String> {
    timeout(limit, work).await.map_err(|_| format!("no response within {} s", limit.as_secs()))?.map_err(text)
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
