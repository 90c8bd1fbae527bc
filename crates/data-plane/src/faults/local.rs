//! Validates the CRCs of local batches, which a fetch sends without reading them.
//!
//! Logs are too large to read on every request. Each is split at the offsets where a consumer, a follower or the
//! cleaner last read, and all parts advance in turns, so the batch that stops a reader is among the first to be read.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use log::{Log, LogError};
use metadata::ConfigResource;
use model::{Millis, Offset};
use records::batch::Batches;
use replica::ReplicaRole;

use crate::partitions::faults::Corruption;
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

/// The bytes that one part of a log reads per turn.
const STEP_BYTES: usize = 64 << 10;
/// The bytes that one validation reads. More would evict the records that consumers need from the page cache.
const BYTES_MAX: usize = 256 << 20;

/// Validates until `deadline`, and records the result in each replica. Blocks on the file system.
pub(super) fn validate(plane: &PlaneState, deadline: Millis) {
    let clock = &plane.options.clock;
    let (mut queue, mut unread) = (VecDeque::new(), Vec::new());
    for partition in plane.partitions() {
        check_tiering_config(plane, &partition);
        let known = partition.peek().faults.corruption.as_ref().map(|it| it.offset);
        if let Some(offset) = known {
            let corruption = step(&partition, offset, clock.now()).err();
            partition.peek().faults.corruption = corruption;
        }
        let mut parts = parts(&partition).into_iter().map(|part| (Arc::clone(&partition), part));
        unread.extend(parts.next());
        queue.extend(parts);
    }
    queue.extend(unread);
    let mut total = 0;
    while let Some((partition, part)) = queue.pop_front() {
        if total >= BYTES_MAX || clock.now() >= deadline {
            break;
        }
        if partition.peek().faults.corruption.is_some() {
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
                tracing::error!(partition = %partition.name, error = corruption.error, "a log is corrupt");
                partition.peek().faults.corruption = Some(corruption);
            }
        }
    }
}

/// Only a tiered log records the batch before its start. Disabling tiering sets the config to `false`.
fn check_tiering_config(plane: &PlaneState, partition: &Partition) {
    let (metadata, topic) =
        (plane.options.published.get(), ConfigResource::topic(partition.name.topic.as_str()));
    let is_set = metadata.image.configs(&topic).is_some_and(|it| it.contains_key("remote.storage.enable"));
    let mut state = partition.peek();
    let was_tiered = |log: &Log| log.start_offset() > Offset::ZERO && log.last_deleted_batch().is_some();
    state.faults.is_tiering_unset =
        !is_set && !state.remote.is_disabled() && state.log.as_ref().is_some_and(was_tiered);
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
        // The CRC does not cover the base offset.
        next = batch_end.ok_or_else(|| unreadable(next, None, &"the base offset of its batch is invalid"))?;
    }
    Ok((next > from).then_some((next, bytes.len())))
}
