//! Compares the compacted parts of two replicas by samples.
//!
//! Replicas compact independently, so their batches differ. But a record that both have at one offset must be the same. A
//! sample starts at every segment of either log, so a file of another log cannot lie between two of them.

use std::ops::Range;
use std::sync::Arc;

use cluster_link::BrokerConnections;
use log::LogError;
use log::integrity::RepairRead;
use model::{NodeId, Offset, PartitionIndex};
use private_rpc::operations::{RecordDigest, RecordSample, SampleReplica};
use records::batch::{BatchRef, Batches};

use crate::DataPlane;
use crate::integrity::live_keys::DECOMPRESSED_BYTES_MAX;
use crate::integrity::peer_call::{call_peer, epoch_in_isr};
use crate::integrity::peer_fetch::READ_BYTES;
use crate::integrity::segments::{segment_offsets, verify};
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

/// The size of a sample. Compaction leaves few common offsets at the start of a segment.
const RECORDS_MAX: usize = 10_000;

impl DataPlane {
    /// Handles the operation. Returns `None` unless the replica is in the ISR, and can be read.
    pub async fn sample_replica(&self, request: SampleReplica) -> Option<RecordSample> {
        let partition = self.plane.partition((request.topic_id, PartitionIndex::new(request.partition)))?;
        sample(&self.plane, &partition, Offset::new(request.offset), request.verifies).await
    }
}

/// Returns the compared offsets and whether their samples are equal, or `None` if a replica has no sample.
pub(super) async fn compare(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    (peers, peer): (&BrokerConnections, NodeId),
) -> Option<(Range<Offset>, bool)> {
    let (topic_id, index) = partition.key;
    let sample_both = async |offset: Offset, verifies| {
        let request = SampleReplica { topic_id, partition: index.get(), offset: offset.get(), verifies };
        let theirs = call_peer(plane, (peers, peer), request).await?;
        let ours = sample(plane, partition, offset, verifies).await?;
        (ours.leader_epoch == theirs.leader_epoch).then_some((ours, theirs))
    };
    let start = partition.peek().log.as_ref()?.start_offset();
    let mut next = start;
    loop {
        let (mut ours, mut theirs) = sample_both(next, false).await?;
        if ours.first_difference(&theirs).is_some() {
            // The CRC of a batch does not cover its offset.
            (ours, theirs) = sample_both(next, true).await?;
        }
        if let Some(offset) = ours.first_difference(&theirs).map(Offset::new) {
            return Some((offset..offset.next(), false));
        }
        let end = Offset::new(ours.end.min(theirs.end));
        let compacted_end = Offset::new(ours.compacted_end.max(theirs.compacted_end));
        if end <= next || end >= compacted_end {
            return Some((start..compacted_end, true));
        }
        next = end;
    }
}

/// Returns the sample at `from`. It is empty where the log has deleted its records, or is damaged.
async fn sample(
    plane: &Arc<PlaneState>,
    partition: &Arc<Partition>,
    from: Offset,
    verifies: bool,
) -> Option<RecordSample> {
    if verifies {
        verify(plane, partition, from..from.next()).await.ok()?;
    }
    let (shared, owner) = (plane.clone(), partition.clone());
    plane.options.blocking.run(move || read_sample(&shared, &owner, from)).await
}

fn read_sample(plane: &PlaneState, partition: &Partition, from: Offset) -> Option<RecordSample> {
    let (revision, mut state) = (partition.revision(), partition.peek());
    let (epoch, committed) = (epoch_in_isr(plane, partition, &state)?, state.replica.high_watermark());
    state.used_at = Some(plane.options.clock.now());
    let log = state.log.as_mut()?;
    let start = log.start_offset();
    let segment_end = segment_offsets(log).map(|it| it.end).find(|end| from < *end).unwrap_or(from);
    let end = if from < start { start } else { segment_end };
    let mut sample = RecordSample {
        leader_epoch: epoch.get(),
        end: end.get(),
        compacted_end: log.compacted_end().get(),
        records: Vec::new(),
    };
    let offsets = from.max(start)..end.min(committed);
    if offsets.is_empty() {
        return Some(sample);
    }
    let located = log.read_for_repair(offsets.clone(), READ_BYTES);
    drop(state);
    let bytes = match located.and_then(RepairRead::read) {
        Ok((bytes, _)) => bytes,
        Err(LogError::Damaged { .. }) => return Some(sample),
        Err(error) => {
            plane.suspect_error(partition.key, &error);
            return None;
        }
    };
    let batches = Batches::new(&bytes).map_while(Result::ok).filter(|it| !it.header.is_control());
    sample.records.extend(batches.flat_map(|it| digests(&it, &offsets)).take(RECORDS_MAX));
    // A truncation may have put other batches at the same position.
    (partition.revision() == revision).then_some(sample)
}

/// Returns the digests of the records of `batch` in `offsets`. A batch that cannot be decoded has none.
fn digests(batch: &BatchRef<'_>, offsets: &Range<Offset>) -> Vec<RecordDigest> {
    let Ok(records) = batch.records(DECOMPRESSED_BYTES_MAX) else { return Vec::new() };
    let selected = records.iter().map_while(Result::ok).filter(|it| offsets.contains(&it.offset));
    let digest = |key: Option<&[u8]>, value: Option<&[u8]>| {
        crc32c::crc32c_append(crc32c::crc32c(key.unwrap_or_default()), value.unwrap_or_default())
    };
    selected
        .take(RECORDS_MAX)
        .map(|it| RecordDigest { offset: it.offset.get(), digest: digest(it.key, it.value).cast_signed() })
        .collect()
}
