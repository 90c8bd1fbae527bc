//! Applies the source's response to one local log.

use data_plane::{LogOffsets, MirrorWriteError};
use mirror::compare::{compare, complete_batches};
use model::{ErrorCode, Offset};
use wire::messages::fetch_response::PartitionData;

use super::partition::CopiedPartition;
use crate::context::{MirrorContext, lock};
use crate::source::text;

/// The local log at the time of a fetch.
pub(super) struct Position {
    pub(super) fetch_offset: Offset,
    start: Offset,
    end: Offset,
    /// The last batch, if the fetch must return it again.
    last_batch: Option<Vec<u8>>,
}

/// The result of a fetch for one partition.
pub(super) enum Outcome {
    Copied,
    /// A failure that may pass. The text is empty if it is no fault.
    Failed(String),
    OutOfRange,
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
        if partition.is_verified || start == end {
            return Ok(Self { fetch_offset: partition.skip_to.unwrap_or(end), start, end, last_batch: None });
        }
        let last_batch = partition.handle.read_with_remote(end.plus(-1), 1).await?;
        Ok(Self { fetch_offset: end.plus(-1), start, end, last_batch: Some(last_batch) })
    }
}

pub(super) fn apply(
    context: &MirrorContext,
    partition: &mut CopiedPartition,
    position: &Position,
    data: Option<PartitionData>,
) -> Outcome {
    partition.fetch_offset = position.fetch_offset;
    let Some(data) = data else {
        return Outcome::Failed("the source's response omits the partition".to_owned());
    };
    match ErrorCode::from_code(data.error_code) {
        ErrorCode::None => append(context, partition, position, &data).unwrap_or_else(Outcome::Failed),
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
        if data.high_watermark < end.get() {
            return Err(format!(
                "the source's high watermark is {}, below the local log end offset {end}",
                data.high_watermark
            ));
        }
        if batches.is_empty()
            && (!bytes.is_empty() || partition.handle.mirrored_log().is_some_and(|it| !it.is_compacted))
        {
            // Other partitions have filled the response.
            return Ok(Outcome::Copied);
        }
    }
    let (known, new) = batches.split_at(batches.partition_point(|it| it.header.next_offset() <= end));
    let first = new.first().map(|it| it.first_offset());
    if first.is_some_and(|first| first < end) {
        return Ok(Outcome::Differs);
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
    let mut all = lock(&context.progress);
    let progress = all.entry(partition.key).or_default();
    progress.error.clear();
    progress.source_end = Some((data.high_watermark, context.now()));
    progress.last_timestamp =
        batches.last().map(|it| it.header.max_timestamp.get()).or(progress.last_timestamp);
    Ok(Outcome::Copied)
}
