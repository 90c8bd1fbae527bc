//! Finds the missing remote segments of the partitions that this broker leads, and retries those that failed.
//!
//! A listing may be incomplete, so only a failed read is a fault.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use tiering::RemoteSegment;
use tiering::names::ObjectName;

use crate::partitions::faults::REMOTE_FAULTS_MAX;
use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::{PartitionObjects, RemoteLogManager};

/// The number of partitions that are validated at a time, which leaves connections for uploads and downloads.
const CONCURRENT_MAX: usize = 16;

/// Records the result in each replica as it arrives, so the future may be dropped at any time.
pub(super) async fn validate(plane: &PlaneState) {
    let Some(remote_logs) = &plane.remote_logs else { return };
    let mut partitions = plane.partitions();
    partitions.sort_by_cached_key(|partition| partition.peek().faults.remote.is_empty());
    let validations: Vec<_> = partitions.into_iter().map(|it| validate_partition(remote_logs, it)).collect();
    stream::iter(validations).buffer_unordered(CONCURRENT_MAX).count().await;
}

/// Whether the leader's manifest has the segment, and its records are not deleted.
pub(super) fn is_served(state: &PartitionState, segment: &RemoteSegment) -> bool {
    segment.end > state.remote.start()
        && state.loaded_manifest().is_some_and(|it| it.manifest.contains(segment.id))
}

async fn validate_partition(remote_logs: &RemoteLogManager, partition: Arc<Partition>) {
    let (manifest, known) = {
        let mut state = partition.peek();
        let mut known = state.faults.remote.clone();
        known.retain(|_, fault| is_served(&state, &fault.segment));
        state.faults.remote.clone_from(&known);
        (state.loaded_manifest().map(|it| it.manifest.clone()), known)
    };
    let Some(manifest) = manifest.filter(|it| !it.segments().is_empty()) else { return };
    let objects = partition.remote_objects(remote_logs);
    for fault in known.values() {
        read(&partition, &objects, fault.segment, fault.chunk).await;
    }
    let suspects: Vec<RemoteSegment> = match objects.list().await {
        Ok(names) => {
            let listed: BTreeSet<_> = names
                .into_iter()
                .filter_map(|name| if let ObjectName::Segment(id) = name { Some(id) } else { None })
                .collect();
            let missing = manifest.segments().iter().filter(|segment| !listed.contains(&segment.id));
            missing.take(REMOTE_FAULTS_MAX).copied().collect()
        }
        Err(_) => manifest.segments()[..1].to_vec(),
    };
    for segment in suspects {
        if !known.contains_key(&segment.base()) {
            read(&partition, &objects, segment, None).await;
        }
    }
}

/// Reads the index of a segment and one of its chunks, and records the result.
async fn read(
    partition: &Partition,
    objects: &PartitionObjects,
    segment: RemoteSegment,
    chunk: Option<usize>,
) {
    let error = match (objects.segment_index(&segment).await, chunk) {
        (Ok(index), Some(chunk)) if chunk < index.chunks().len() => {
            objects.chunk(&segment, &index, chunk).await.err()
        }
        (index, _) => index.err(),
    };
    partition.peek().faults.record_remote_read(segment, chunk, error.as_ref());
}
