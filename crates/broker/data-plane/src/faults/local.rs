//! Validates the CRCs of local batches, which a fetch sends without reading them.
//!
//! Logs are too large to read on every request. Each is split at the offsets where a consumer, a follower or the
//! cleaner last read, and all parts advance in turns, so the batch that stops a reader is among the first to be read.
//! The end of each segment is read too, to find missing segments.

use std::collections::btree_map::Entry;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use log::LogError;
use model::{Millis, Offset};
use records::batch::{BatchHeader, Batches};
use replica::ReplicaRole;

use crate::partitions::faults::Corruption;
use crate::partitions::gaps;
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

/// The bytes that one part of a log reads per turn.
const STEP_BYTES: usize = 64 << 10;
/// The bytes that one validation reads. More would evict the records that consumers need from the page cache.
const BYTES_MAX: usize = 256 << 20;
/// The corrupt batches at which the validation of a log stops.
const CORRUPTIONS_MAX: usize = 8;
/// The number of gaps from which a log is taken to have been compacted.
const COMPACTED_GAPS: usize = 3;

/// Validates until `deadline`, and records the result in each replica. Blocks on the file system.
pub(super) fn validate(plane: &PlaneState, deadline: Millis) {
    let (clock, metadata) = (&plane.options.clock, plane.options.published.get());
    let (mut queue, mut unread, mut segment_ends) = (VecDeque::new(), Vec::new(), Vec::new());
    for partition in plane.partitions() {
        partition.peek().check_tiering_config(&metadata.image, &partition.name);
        let known: Vec<Offset> = partition.peek().faults.corruptions.keys().copied().collect();
        let remaining = known.into_iter().filter_map(|offset| step(&partition, offset, clock.now()).err());
        let remaining = remaining.map(|it| (it.offset, it)).collect();
        partition.peek().faults.corruptions = remaining;
        let mut parts = parts(&partition).into_iter().map(|part| (Arc::clone(&partition), part));
        unread.extend(parts.next());
        queue.extend(parts);
        if let Some(log) = &partition.peek().log {
            segment_ends
                .extend(log.base_offsets().skip(1).map(|base| (Arc::clone(&partition), base.plus(-1)..base)));
        }
    }
    queue.extend(unread.into_iter().chain(segment_ends));
    let mut total = 0;
    while let Some((partition, part)) = queue.pop_front() {
        if total >= BYTES_MAX || clock.now() >= deadline {
            break;
        }
        if partition.peek().faults.corruptions.len() >= CORRUPTIONS_MAX {
            continue;
        }
        // A concurrent truncation also fails a read, but not the next one.
        match step(&partition, part.start, clock.now()).or_else(|it| step(&partition, it.offset, clock.now()))
        {
            Ok(Some((next, bytes))) => {
                total += bytes;
                queue.extend((next < part.end).then_some((partition, next..part.end)));
            }
            Ok(None) => {}
            Err(corruption) => {
                let next = corruption.next.filter(|next| *next < part.end);
                if let Entry::Vacant(entry) = partition.peek().faults.corruptions.entry(corruption.offset) {
                    tracing::error!(partition = %partition.name, error = corruption.error, "a log is corrupt");
                    entry.insert(corruption);
                }
                queue.extend(next.map(|next| (partition, next..part.end)));
            }
        }
    }
}

/// Splits a log at the positions of its readers.
fn parts(partition: &Partition) -> Vec<Range<Offset>> {
    let state = partition.peek();
    let Some(log) = &state.log else { return Vec::new() };
    let (start, end) = (log.start_offset(), log.end_offset());
    let mut bounds: BTreeSet<Offset> = state.faults.suspects().chain([start, end]).collect();
    if let ReplicaRole::Leader(leader) = state.replica.role() {
        bounds.extend(leader.follower_lags().map(|(_, lag)| Offset::new((end.get() - lag).max(0))));
    }
    let bounds = bounds.range(start..=end);
    bounds.clone().zip(bounds.skip(1)).map(|(from, to)| *from..*to).collect()
}

/// Validates some batches from `from` on. Returns the next offset and their size, or `None` at the end of the log.
fn step(partition: &Partition, from: Offset, now: Millis) -> Result<Option<(Offset, usize)>, Corruption> {
    let unreadable = |offset: Offset, next, cause: &dyn std::fmt::Display| Corruption {
        offset,
        next,
        error: format!("cannot read offset {offset}: {cause}"),
    };
    let is_cold = partition.peek().log.as_ref().is_some_and(|log| !log.is_cached(from, STEP_BYTES, false));
    if is_cold {
        partition.prefetch(|outline| outline.prefetch(from, STEP_BYTES, false));
    }
    let (read, end) = {
        let mut state = partition.peek();
        state.used_at = Some(now);
        let Some(log) = &mut state.log else { return Ok(None) };
        let end = log.end_offset();
        (log.read(from, STEP_BYTES, end, true), end)
    };
    let bytes = match read {
        Ok(Some(slice)) => slice.read().map_err(|error| unreadable(from, None, &error))?,
        Ok(None) | Err(LogError::OutOfRange { .. }) => return Ok(None),
        Err(error) if error.is_exhausted() => return Ok(None),
        Err(LogError::Corrupt { path, reason }) => {
            return Err(unreadable(from, None, &format_args!("{}: {reason}", path.display())));
        }
        Err(error) => return Err(unreadable(from, None, &error)),
    };
    let mut next = from;
    for batch in Batches::new(&bytes) {
        let batch = batch.map_err(|error| unreadable(next, None, &error))?;
        let batch_end = Some(batch.header.next_offset()).filter(|it| next < *it && *it <= end);
        batch.check_crc().map_err(|error| unreadable(next, batch_end, &error))?;
        record_gaps(partition, next, &batch.header);
        // The CRC does not cover the base offset.
        next = batch_end.ok_or_else(|| unreadable(next, None, &"the base offset of its batch is invalid"))?;
    }
    Ok((next > from).then_some((next, bytes.len())))
}

/// Records the offsets that are missing in a batch, or between `expected` and that batch.
fn record_gaps(partition: &Partition, expected: Offset, header: &BatchHeader) {
    let is_sparse = gaps::is_sparse(header);
    if !is_sparse && gaps::before(header, expected).is_none() {
        return;
    }
    let faults = &mut partition.peek().faults;
    if !faults.was_compacted {
        faults.gap_ends.insert(header.base_offset);
        faults.was_compacted = is_sparse || faults.gap_ends.len() >= COMPACTED_GAPS;
    }
}
