//! Decides whether the offsets before a log's start are damage, by comparing it with the other replicas.
//!
//! ```text
//!   inherited --another replica has old messages before it--> missing --that replica covers them--> damage
//! ```

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use log::Log;
use model::Offset;
use private_rpc::operations::{RepairRange, RepairSourceRead};
use records::batch::{BatchHeader, Batches};

use crate::integrity::gaps::{GapPeer, PeerFinding, decide, peers};
use crate::partitions::integrity::WHOLE_LOG;
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

/// The wait for a running replica that cannot be read. Kafka and release 0.4 deny the read without the Read permission.
const UNREADABLE_WAIT: Duration = Duration::from_secs(15);

/// Confirms an inherited start, or lowers it to that of a replica with messages of format 0 or 1 that retention keeps.
pub(super) async fn resolve_inherited(plane: &Arc<PlaneState>, partition: &Arc<Partition>) {
    let start = partition.peek().log.as_ref().filter(|it| it.has_inherited_start()).map(Log::start_offset);
    let Some((start, peers)) = start.and_then(|it| Some((it, peers(plane, partition)?))) else { return };
    let mut queries = FuturesUnordered::new();
    for peer in &peers {
        queries.push(Box::pin(start_of_old_messages(peer, start)));
    }
    // One other replica is enough, so an unresponsive one does not delay every log.
    let mut other_start = None;
    while other_start.is_none()
        && let Some(result) = queries.next().await
    {
        other_start = result;
    }
    drop(queries);
    if let Some(lowest) = other_start.filter(|it| *it < start) {
        tracing::warn!(
            partition = %partition.name, from = %lowest, end = %start,
            "another replica has unexpired messages before the log start offset; lowering it"
        );
        if let Err(error) = plane.store_finding(partition, move |log| log.lower_inherited_start(lowest)).await
        {
            tracing::warn!(partition = %partition.name, %error, "cannot lower the log start offset");
        }
        return;
    }
    let image = &plane.options.published.get().image;
    let is_any_running = peers.iter().any(|peer| image.broker(peer.node).is_some_and(|it| !it.fenced));
    let has_waited = plane.integrity.queue_gap(partition.key, false) >= UNREADABLE_WAIT;
    // While no other replica runs, the doubt keeps no follower out of the ISR, so it can last.
    if (peers.is_empty() || other_start.is_some() || (is_any_running && has_waited))
        && let Some(log) = &mut partition.peek().log
    {
        log.confirm_inherited_start();
    }
}

/// Returns the replica's start if it has messages of format 0 or 1 just before `end` that retention keeps, or else `end`.
/// Returns `None` if it must be queried again.
async fn start_of_old_messages(peer: &GapPeer<'_>, end: Offset) -> Option<Offset> {
    // A compressed message can contain `end`, and is stored under its last offset.
    let read = peer.read(end.plus(-1)..WHOLE_LOG.end).await?;
    let last = Batches::new(&read.batches).next().and_then(Result::ok).map(|it| it.header);
    let Some(last) = last.filter(BatchHeader::is_legacy) else { return Some(end) };
    let start = read_start(&(Offset::ZERO..end), |offsets| peer.read(offsets)).await?.offsets.offsets().start;
    let has_expired = Box::pin(has_expired_messages(peer, &(start..last.next_offset()))).await == Some(true);
    Some(if has_expired { end } else { start })
}

/// Records the oldest segments that were missing at startup as damage if another replica has their offsets, and allows
/// reads and uploads if none has. A sole replica relies on its own files.
pub(super) async fn resolve_missing(plane: &Arc<PlaneState>, partition: &Arc<Partition>) {
    let gap = partition.peek().log.as_ref().map(|log| log.recorded_start_offset()..log.start_offset());
    let Some(gap) = gap.filter(|it| !it.is_empty()) else { return };
    let Some(peers) = peers(plane, partition) else { return };
    let is_lost = peers.is_empty() && partition.peek().log.as_ref().is_some_and(Log::is_start_lost);
    let mut queries = Vec::new();
    for peer in &peers {
        queries.push(Box::pin(read_start(&gap, |offsets| peer.read(offsets))));
    }
    let reads = join_all(queries).await;
    let holder =
        peers.iter().zip(&reads).find_map(|(peer, read)| Some((peer, first_batch_of(read.as_ref()?, &gap)?)));
    if let Some((peer, _)) = holder
        && Box::pin(has_expired_messages(peer, &gap)).await == Some(true)
        && let Some(log) = &mut partition.peek().log
    {
        return log.release_start();
    }
    let first_batch = holder.map(|(_, it)| it);
    let Some(first_batch) = first_batch.or(is_lost.then_some(gap.start)) else {
        let findings: Vec<_> = reads.iter().map(|it| start_finding(it.as_ref(), gap.start)).collect();
        let waited = plane.integrity.queue_gap(partition.key, false);
        if let Some(log) = &mut partition.peek().log
            && decide(&findings, log.is_start_unrecorded(), waited) == Some(false)
        {
            // The other replicas may have deleted only the first of the missing records.
            let starts = reads.iter().flatten().map(|it| it.offsets.offsets().start);
            match starts.filter(|it| gap.start < *it && *it < gap.end).min() {
                Some(start) => log.confirm_start_offset(start),
                None => log.release_start(),
            }
        }
        return;
    };
    if let Err(error) = plane.store_finding(partition, move |log| log.record_missing_start(first_batch)).await
    {
        tracing::warn!(partition = %partition.name, %error, "cannot record the missing oldest segments of a log as damage");
    }
}

/// Reads the start of `gap`. Kafka and release 0.4 report no offsets, so further reads find the part of it that they have.
async fn read_start<F: Future<Output = Option<RepairSourceRead>>>(
    gap: &Range<Offset>,
    read: impl Fn(Range<Offset>) -> F,
) -> Option<RepairSourceRead> {
    let first = read(gap.clone()).await?;
    if !first.offsets.offsets().is_empty() {
        return Some(first);
    }
    let last = read(gap.end.plus(-1)..gap.end).await?;
    if last.batches.is_empty() {
        return Some(first);
    }
    let (mut absent, mut start) =
        (gap.start, if first.batches.is_empty() { gap.end.plus(-1) } else { gap.start });
    while start.since(absent) > 1 {
        let middle = absent.plus(start.since(absent) / 2);
        if read(middle..gap.end).await?.batches.is_empty() { absent = middle } else { start = middle }
    }
    let offsets = RepairRange { start: start.get(), end: last.confirmed_end };
    Some(RepairSourceRead { offsets, confirmed_end: last.confirmed_end, ..first })
}

fn start_finding(read: Option<&RepairSourceRead>, start: Offset) -> PeerFinding {
    match read {
        None => PeerFinding::Unavailable,
        Some(it) if !it.batches.is_empty() || it.offsets.offsets().contains(&start) => PeerFinding::Loss,
        Some(it) if it.offsets.start > start.get() => PeerFinding::Agrees,
        Some(_) => PeerFinding::Abstains,
    }
}

/// Returns the base offset of the first batch, if the replica reports committed offsets that include all of `gap`.
fn first_batch_of(read: &RepairSourceRead, gap: &Range<Offset>) -> Option<Offset> {
    let first = Batches::new(&read.batches).next().and_then(Result::ok);
    (read.batches_end > gap.start.get() && read.confirmed_end.min(read.offsets.end) >= gap.end.get())
        .then(|| first.map_or(gap.start, |it| it.header.base_offset))
}

/// Whether the replica's `gap` has only messages of format 0 or 1 that retention does not keep. Kafka records no log start
/// for those, and the segments that it removes end at other offsets on each replica.
async fn has_expired_messages(peer: &GapPeer<'_>, gap: &Range<Offset>) -> Option<bool> {
    let (limits, size) = {
        let state = peer.partition.peek();
        let log = state.log.as_ref().filter(|it| it.is_start_unrecorded())?;
        (state.settings.retention()?, log.size_bytes())
    };
    let now = peer.plane.options.clock.agreed().confirmed;
    let has_expired = |it: &BatchHeader| {
        // Format 0 has no timestamps.
        let age = (it.max_timestamp.get() >= 0).then(|| now.get().saturating_sub(it.max_timestamp.get()));
        let age = age.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis);
        limits.bytes.is_some_and(|limit| size >= limit)
            || limits.age.zip(age).is_some_and(|(limit, age)| age > limit)
    };
    let mut next = gap.start;
    while next < gap.end {
        let read = peer.read(next..gap.end).await.filter(|it| it.batches_end > next.get())?;
        let headers = Batches::new(&read.batches).map_while(Result::ok).map(|it| it.header);
        if !headers.filter(|it| it.base_offset < gap.end).all(|it| it.is_legacy() && has_expired(&it)) {
            return Some(false);
        }
        next = Offset::new(read.batches_end);
    }
    Some(true)
}

#[cfg(test)]
mod tests {
    use super::PeerFinding::{Abstains, Agrees, Loss};
    use super::*;

    #[tokio::test]
    async fn the_start_of_a_replica_that_reports_no_offsets_is_found_by_fetches() {
        let gap = Offset::new(10)..Offset::new(50);
        for (stored, start, finding, is_source) in [
            (0..60, 10, Loss, true),
            (0..30, 0, Loss, false),
            (11..60, 11, Agrees, false),
            (49..60, 49, Agrees, false),
            (50..60, 0, Abstains, false),
        ] {
            let fetch = |offsets: Range<Offset>| {
                let count = usize::from(stored.contains(&offsets.start.get()));
                let end = offsets.start.get() + count as i64;
                std::future::ready(Some(RepairSourceRead {
                    batches: vec![0; count],
                    batches_end: end,
                    confirmed_end: end,
                    ..RepairSourceRead::default()
                }))
            };
            let read = read_start(&gap, fetch).await.expect("it is available");
            assert_eq!((read.offsets.start, start_finding(Some(&read), gap.start)), (start, finding));
            assert_eq!(first_batch_of(&read, &gap).is_some(), is_source, "{stored:?}");
        }
    }
}
