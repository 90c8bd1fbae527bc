//! Reports the log directory of each replica to the controller (KIP-858, AssignReplicasToDirs).
//!
//! The controller needs this to move leadership away from a failed directory. With a single directory it
//! infers the assignment, except for replicas that were in another directory before this startup. Reports are
//! derived from the difference to the metadata, so a lost response only causes a retry.
//!
//! A replica whose directory is missing is reported in another one before it gets a log there (`storage::missing`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use log::Log;
use metadata::{Image, PartitionRegistration};
use model::{BrokerEpoch, DirectoryId, ErrorCode, NodeId, Offset, TopicId};
use tokio::time::Instant;
use wire::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use wire::messages::{AssignReplicasToDirsRequest, BrokerId, ResponseKind, to_wire_uuid};

use crate::partitions::plane::PlaneState;

const VERSION: i16 = 0;
/// Maximum replicas per request, as in Kafka.
const REPLICAS_MAX: usize = 2_250;
/// The request timeout.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Changes come in bursts, and are batched for this long.
const BATCH_DELAY: Duration = Duration::from_millis(100);

type Misplaced = BTreeMap<DirectoryId, Vec<(TopicId, PartitionData)>>;

/// Reports until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    let has_one_dir = plane.dirs.all.len() < 2;
    let stop = plane.stop.clone();
    let reporting = async {
        let mut applied = plane.applied.subscribe();
        applied.mark_changed();
        while applied.changed().await.is_ok() {
            tokio::time::sleep(BATCH_DELAY).await;
            applied.mark_unchanged();
            // ZooKeeper has no place for the directories.
            let has_quorum = plane.options.published.get().zookeeper.is_none();
            while has_quorum && let Some(epoch) = plane.options.broker.get().epoch {
                let misplaced = misplaced(&plane);
                let is_caught_up = applied.borrow().get() > epoch.get();
                if misplaced.is_empty() && has_one_dir && is_caught_up && plane.dirs.missing.is_empty() {
                    return;
                }
                if misplaced.is_empty() || report(&plane, epoch, misplaced).await {
                    break;
                }
                tokio::time::sleep(BATCH_DELAY).await;
            }
        }
    };
    tokio::select! {
        () = reporting => {}
        () = stop.cancelled() => {}
    }
}

/// Returns the replicas whose directory in the metadata is wrong or unassigned.
fn misplaced(plane: &PlaneState) -> Misplaced {
    let versioned = plane.options.published.get();
    let mut misplaced = Misplaced::new();
    let mut count = 0;
    if !versioned.image.metadata_version().has_directories() {
        return misplaced;
    }
    for partition in plane.partitions() {
        let (topic, index) = partition.key;
        let Some(registration) = versioned.image.partition(topic, index) else { continue };
        let (dir, end, allows_unclean) = {
            let state = partition.peek();
            (state.dir, state.log.as_ref().map(Log::end_offset), state.settings.topic.unclean_leader_election)
        };
        let is_recreated = || {
            plane.dirs.missing.contains(partition.key)
                && may_recreate(&versioned.image, registration, plane.options.node, allows_unclean)
        };
        // Any other replica without a log cannot lead from that directory.
        if end.is_none() && !is_recreated() {
            continue;
        }
        let has_records = end.is_some_and(|end| end > Offset::ZERO);
        let Some((_, actual)) = plane.dirs.all.get(dir) else { continue };
        if registration.directory(plane.options.node).is_some_and(|assigned| assigned != *actual) {
            let replica = PartitionData::default().with_partition_index(index.get());
            let replica = if has_records { wire::inventory::with_records(replica) } else { replica };
            misplaced.entry(*actual).or_default().push((topic, replica));
            count += 1;
        }
        // The resulting metadata change triggers the report of the rest.
        if count == REPLICAS_MAX {
            break;
        }
    }
    misplaced
}

/// Whether the replica on `node` may start again empty: a leader can refill it, or the topic accepts data loss and no
/// other replica could be elected instead.
fn may_recreate(
    image: &Image,
    partition: &PartitionRegistration,
    node: NodeId,
    allows_unclean: bool,
) -> bool {
    let is_online = |&other: &NodeId| {
        let broker = image.broker(other).filter(|broker| other != node && !broker.fenced);
        broker.zip(partition.directory(other)).is_some_and(|(broker, dir)| broker.has_online_dir(dir))
    };
    partition.leader.as_ref().is_some_and(is_online)
        || (allows_unclean && !partition.replicas.iter().any(is_online))
}

/// Sends one report, and returns whether the controller responded.
async fn report(plane: &PlaneState, epoch: BrokerEpoch, misplaced: Misplaced) -> bool {
    let request = AssignReplicasToDirsRequest::default()
        .with_broker_id(BrokerId(plane.options.node.get()))
        .with_broker_epoch(epoch.get())
        .with_directories(misplaced.into_iter().map(|(dir, replicas)| directory(dir, &replicas)).collect());
    let code = match plane.options.controllers.request(VERSION, request, Instant::now() + TIMEOUT).await {
        Ok(ResponseKind::AssignReplicasToDirs(response)) => ErrorCode::from_code(response.error_code),
        Ok(_) => return true,
        Err(error) => {
            tracing::debug!(node = %plane.options.node, %error, "cannot send AssignReplicasToDirs to the controller");
            return false;
        }
    };
    if code.is_error() {
        tracing::info!(node = %plane.options.node, %code, "the controller rejected AssignReplicasToDirs");
    }
    // After an error, the broker's next registration changes the metadata and triggers a new report.
    true
}

fn directory(id: DirectoryId, replicas: &[(TopicId, PartitionData)]) -> DirectoryData {
    let topics = replicas.chunk_by(|one, other| one.0 == other.0).map(|replicas| {
        let partitions = replicas.iter().map(|(_, replica)| replica.clone());
        TopicData::default().with_topic_id(to_wire_uuid(replicas[0].0)).with_partitions(partitions.collect())
    });
    DirectoryData::default().with_id(to_wire_uuid(id)).with_topics(topics.collect())
}
