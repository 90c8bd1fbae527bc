//! Applies the source's response to one local log.

use std::ops::Range;

use data_plane::{LogOffsets, MirrorWriteError, MirroredLog};
use mirror::compare::{compacted_offsets, compare, complete_batches};
use model::{ErrorCode, Offset, is_planted};
use records::batch::BatchRef;
use wire::messages::fetch_response::PartitionData;

use super::partition::CopiedPartition;
use crate::context::{MirrorContext, lock};
use crate::source::text;

/// The local log at the time of a fetch.
pub(super) struct Position {
    pub(super) fetch_offset: Offset,
    /// Whether the copy has not begun, and may leave out old records. A compacted topic needs them all.
    pub(super) may_start_later: bool,
    start: Offset,
    end: Offset,
    log: MirroredLog,
    /// The last batch, if the fetch must return it again.
    last_batch: Option<Vec<u8>>,
}

/// The result of a fetch for one partition.
pub(super) enum Outcome {
    Copied,
    /// The local log had all records already.
    Idle,
    /// The local log is empty, and must start at a time.
    Empty,
    /// Compaction at the source may have removed this many tombstones or transaction markers.
    Compacted(Range<Offset>),
    /// A failure that may pass. The text is empty if it is no fault.
    Failed(String),
    OutOfRange,
    /// The source has lost exactly one record, or has not committed it again since an election.
    LacksLastRecord,
    /// The source has other records at the end of the local log.
    Differs,
    /// The source's topic has another ID.
    Recreated,
}

impl Position {
    pub(super) async fn of(partition: &CopiedPartition) -> Result<Self, String> {
        let (Some(offsets), Some(log)) = (partition.handle.offsets(), partition.handle.mirrored_log()) else {
            return Err(String::new());
        };
        if !log.has_min_isr {
            return Err("the local ISR is smaller than min.insync.replicas".to_owned());
        }
        let LogOffsets { start, end, .. } = match !partition.is_verified && offsets.start == offsets.end {
            true => partition.handle.offsets_with_remote().ok_or("the remote segments are not listed yet")?,
            false => offsets,
        };
        let (fetch_offset, last_batch) =
            match partition.is_verified || start == end || is_planted!(MirrorSkipsComparison) {
                true => (partition.skip_to.unwrap_or(end), None),
                false => (end.plus(-1), Some(partition.handle.read_with_remote(end.plus(-1), 1).await?)),
            };
        let may_start_later = end == Offset::ZERO && !partition.is_verified && !log.is_compacted;
        Ok(Self { fetch_offset, may_start_later, start, end, log, last_batch })
    }

    /// Returns as many offsets as compaction has removed from `new`, if their tombstones and markers may have expired.
    fn missed_by_compaction(
        &self,
        partition: &mut CopiedPartition,
        new: &[BatchRef<'_>],
        now: i64,
    ) -> Option<Range<Offset>> {
        let last = self.last_batch.iter().flat_map(|it| complete_batches(it)).flatten().last();
        let written_at = last.map_or(i64::MIN, |it| past(it.header.max_timestamp.get(), now));
        partition.complete_at =
            if self.start == self.end { now } else { partition.complete_at.max(written_at) };
        let is_late = u128::try_from(now - partition.complete_at)
            .is_ok_and(|it| it > self.log.tombstone_retention.as_millis());
        let last = new.last().filter(|_| self.log.is_compacted && is_late && partition.skip_to.is_none())?;
        let end = last.header.next_offset();
        Some(end.plus(-compacted_offsets(self.end, new))..end).filter(|it| !it.is_empty())
    }
}

/// Returns a record's timestamp, or the earliest time if it is in the future and so says nothing about when it was written.
fn past(timestamp: i64, now: i64) -> i64 {
    if timestamp <= now { timestamp } else { i64::MIN }
}

pub(super) fn apply(
    context: &MirrorContext,
    partition: &mut CopiedPartition,
    position: &Position,
    data: &PartitionData,
) -> Outcome {
    partition.fetch_offset = position.fetch_offset;
    match ErrorCode::from_code(data.error_code) {
        ErrorCode::None => append(context, partition, position, data).unwrap_or_else(Outcome::Failed),
        ErrorCode::OffsetOutOfRange => Outcome::OutOfRange,
        code => Outcome::Failed(format!("the source returns {}", code.name())),
    }
}

fn append(
    context: &MirrorContext,
    partition: &mut CopiedPartition,
    position: &Position,
    data: &PartitionData,
) -> Result<Outcome, String> {
    let (bytes, mut end) = (data.records.as_deref().unwrap_or_default(), position.end);
    let corrupt = |error: &dyn std::fmt::Display| {
        format!("a batch at offset {} or later is corrupt: {error}", position.fetch_offset)
    };
    let batches: Vec<_> =
        complete_batches(bytes).collect::<Result<_, _>>().map_err(|error| corrupt(&error))?;
    if let Some(last_batch) = &position.last_batch {
        let comparison = compare(last_batch, bytes, position.start.max(end.plus(-1))..end)
            .map_err(|error| corrupt(&error))?;
        if comparison.differs {
            return Ok(Outcome::Differs);
        }
        if data.high_watermark == position.fetch_offset.get() && partition.has_waited() {
            return Ok(Outcome::LacksLastRecord);
        }
        if data.high_watermark < end.get() {
            return Err(format!(
                "the source's high watermark is {}, below the local log end offset {end}",
                data.high_watermark
            ));
        }
        if batches.is_empty() && (!bytes.is_empty() || !position.log.is_compacted) {
            // Other partitions have filled the response.
            return Ok(Outcome::Copied);
        }
    }
    let (known, new) = batches.split_at(batches.partition_point(|it| it.header.next_offset() <= end));
    let first = new.first().map(|it| it.first_offset());
    if first.is_some_and(|first| first < end) {
        return Ok(Outcome::Differs);
    }
    let now = context.now();
    if let Some(missed) = position.missed_by_compaction(partition, new, now) {
        return Ok(Outcome::Compacted(missed));
    }
    let written = |error| if let MirrorWriteError::Outdated = error { String::new() } else { text(error) };
    if let Some(start) = partition.skip_to {
        // DeleteRecords can leave the source's log start offset inside a batch, which is copied whole.
        if first.is_none() && data.high_watermark > start.get() {
            return Ok(Outcome::Copied);
        }
        let new_end = first.map_or(start, |first| first.min(start));
        if new_end > end {
            partition.handle.skip_mirrored(end, new_end).map_err(written)?;
            end = new_end;
        }
    }
    if !new.is_empty() {
        let [skipped, length] =
            [known, new].map(|batches| batches.iter().map(|it| it.bytes().len()).sum::<usize>());
        partition
            .handle
            .append_mirrored(end, &mut bytes[skipped..skipped + length].to_vec())
            .map_err(written)?;
        partition.previous_end = end;
    }
    if data.log_start_offset > position.start.get() {
        partition.handle.follow_source_start(Offset::new(data.log_start_offset)).map_err(written)?;
    }
    partition.succeed();
    let (copied_to, last) =
        new.last().map_or((end, i64::MIN), |it| (it.header.next_offset(), it.header.max_timestamp.get()));
    let complete_at = if copied_to.get() >= data.high_watermark { now } else { past(last, now) };
    partition.complete_at = partition.complete_at.max(complete_at);
    let mut all = lock(&context.progress);
    let progress = all.entry(partition.key).or_default();
    progress.error.clear();
    progress.source_end = Some((data.high_watermark, now));
    progress.last_timestamp =
        batches.last().map(|it| it.header.max_timestamp.get()).or(progress.last_timestamp);
    let is_idle =
        position.fetch_offset == position.end && data.high_watermark == position.end.get() && new.is_empty();
    Ok(if is_idle { Outcome::Idle } else { Outcome::Copied })
}
