//! Decides whether offsets that no manifest explains are damage: a gap in an unlisted segment.
//!
//! Compaction and retention can leave the same files as a lost segment. So a gap is damage only if another replica has a
//! record in it. Where either log may be compacted, that record must be [live](super::live_keys). Without another
//! replica, a gap between segments is damage unless the log may be compacted. So is any gap of a tiered log that no other
//! replica covers, because the remote storage has what they have deleted.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::call_node;
use futures_util::future::join_all;
use log::integrity::{Gap, Integrity};
use log::{Log, LogError};
use model::{NodeId, Offset};
use private_rpc::operations::{ReadForRepair, RepairRange, RepairSourceRead};
use records::batch::Batches;
use tokio::time::timeout;
use wire::api::ListenerKind;

use crate::integrity::live_keys::LiveKeys;
use crate::integrity::peer_fetch::{READ_BYTES, fetch};
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The wait for an unavailable replica, if another one agrees with a gap that has no sign of compaction.
const AGREED_WAIT: Duration = Duration::from_secs(60);
/// The wait for an unavailable replica, if compaction may have left the gap and no replica can confirm that.
const COMPACTED_WAIT: Duration = Duration::from_secs(300);
/// The wait for an unavailable replica that a user is removing. Its broker may only be restarting.
const REMOVED_WAIT: Duration = Duration::from_secs(1_800);

/// The result of comparing a gap with another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerFinding {
    /// It has a record that this log should have.
    Loss,
    /// Its log covers the gap, and has no such record.
    Agrees,
    /// Its log does not cover the gap.
    Abstains,
    /// It must be queried again.
    Unavailable,
}

/// Another replica of a partition.
pub(super) struct GapPeer<'a> {
    pub plane: &'a PlaneState,
    pub partition: &'a Arc<Partition>,
    pub node: NodeId,
}

/// Whether `gap` is known damage, or another replica shows that it is. `None` if that is undecided.
pub(super) async fn is_damage(plane: &PlaneState, partition: &Arc<Partition>, gap: &Gap) -> Option<bool> {
    // A mirrored or restored log may have inherited gaps, but all its replicas have the same ones.
    let (offsets, was_cleaned, is_compacted) = {
        let state = partition.peek();
        let (log, Range { start, end }) = (state.log.as_ref()?, gap.offsets.clone());
        if log.integrity(start..end) == Integrity::Damaged || log.has_older_files() {
            return Some(true);
        }
        let was_cleaned =
            gap.follows_compaction || state.settings.topic.cleanup.compact || end <= log.compacted_end();
        let is_compacted = was_cleaned || end <= plane.compactable_end(partition.key, &state);
        (start.max(log.start_offset())..end, was_cleaned, is_compacted)
    };
    if offsets.is_empty() {
        return Some(false);
    }
    let (peers, mut queries) = (peers(plane, partition)?, Vec::new());
    if peers.is_empty() {
        return Some(!is_compacted);
    }
    for peer in &peers {
        queries.push(Box::pin(peer.compare(&offsets, was_cleaned)));
    }
    let findings: Vec<_> =
        join_all(queries).await.into_iter().map(|it| it.unwrap_or(PeerFinding::Unavailable)).collect();
    let is_tiered = plane.options.published.get().image.is_tiered(partition.name.topic.as_str());
    if is_tiered && findings.iter().all(|it| *it == PeerFinding::Abstains) {
        return Some(!is_compacted);
    }
    let decided = decide(&findings, is_compacted, Duration::ZERO)
        .or_else(|| decide(&findings, is_compacted, plane.integrity.queue_gap(partition.key, false)));
    let is_unconfirmed =
        findings.contains(&PeerFinding::Unavailable) && !findings.contains(&PeerFinding::Agrees);
    if decided == Some(false) && (!is_compacted || is_unconfirmed) {
        tracing::warn!(
            partition = %partition.name, from = %offsets.start, end = %offsets.end,
            "a log lacks offsets that no available replica has; assuming that they were compacted"
        );
    }
    decided
}

/// Whether a gap is damage. An unavailable replica must not block an intact log, so the wait is limited if compaction or
/// retention `is_plausible`.
pub(super) fn decide(findings: &[PeerFinding], is_plausible: bool, waited: Duration) -> Option<bool> {
    if findings.contains(&PeerFinding::Loss) {
        return Some(true);
    }
    let wait = match (findings.contains(&PeerFinding::Agrees), is_plausible) {
        (true, true) => Duration::ZERO,
        (true, false) => AGREED_WAIT,
        (false, true) => COMPACTED_WAIT,
        (false, false) => Duration::MAX,
    };
    (waited >= wait || !findings.contains(&PeerFinding::Unavailable)).then_some(false)
}

/// Returns the other replicas, or `None` if the partition is unknown.
pub(super) fn peers<'a>(plane: &'a PlaneState, partition: &'a Arc<Partition>) -> Option<Vec<GapPeer<'a>>> {
    let (options, published) = (&plane.options, plane.options.published.get());
    let assigned = published.image.partition(partition.key.0, partition.key.1)?;
    // A user must be able to replace a broker that cannot return.
    let is_abandoned = |node: NodeId| {
        assigned.removing.contains(&node)
            && assigned.running_move().is_none()
            && published.image.broker(node).is_none_or(|it| it.fenced)
            && plane.integrity.queue_gap(partition.key, false) >= REMOVED_WAIT
    };
    let others = assigned.replicas.iter().copied().filter(|it| *it != options.node && !is_abandoned(*it));
    Some(others.map(|node| GapPeer { plane, partition, node }).collect())
}

impl GapPeer<'_> {
    /// Returns `None` if the replica must be queried again.
    async fn compare(&self, gap: &Range<Offset>, was_cleaned: bool) -> Option<PeerFinding> {
        let (mut keys, mut next, mut finding) = (LiveKeys::new(gap.clone()), gap.start, PeerFinding::Agrees);
        let (mut peer_end, mut is_confirmed) = (Offset::ZERO, true);
        while next < gap.end {
            let read = self.read(next..gap.end).await?;
            if !was_cleaned && read.compacted_end <= gap.start.get() {
                if has_records(&read.batches, gap) {
                    return Some(PeerFinding::Loss);
                }
                if read.damage.iter().any(|it| it.offsets().contains(&next)) {
                    return None;
                }
            }
            peer_end = read.offsets.offsets().end;
            if read.batches_end <= next.get() {
                finding = PeerFinding::Abstains;
                if peer_end <= next {
                    break;
                }
            } else if read.confirmed_end < read.batches_end {
                // These records may have diverged. Only live ones are awaited, because the gap may block the fetch that
                // would confirm them.
                (finding, is_confirmed) = (PeerFinding::Abstains, false);
            }
            next = self.advance(&mut keys, read, next).await?;
        }
        let local = self.partition.peek().log.as_ref().map(|it| it.start_offset()..it.end_offset())?;
        Box::pin(self.apply_local(&mut keys, gap.end..local.end)).await?;
        if keys.needs_earlier_batches() {
            Box::pin(self.apply_local(&mut keys, local.start..gap.start)).await?;
            keys.remove_unneeded_tombstones();
        }
        if keys.has_needed_marker() {
            return is_confirmed.then_some(PeerFinding::Loss);
        }
        if keys.any_offset().is_none() {
            return Some(finding);
        }
        // Only the peer may still have the tombstone that deleted a key.
        let end = self.committed_bound(peer_end).filter(|_| is_confirmed)?;
        while next < end && keys.any_offset().is_some() {
            let read = self.read(next..end).await?;
            next = self.advance(&mut keys, read, next).await?;
        }
        keys.abort_open();
        let Some(live) = keys.any_offset() else { return Some(finding) };
        // The peer's cleaner may have overtaken the scan. It removes a record before those that supersede it.
        let (read, mut again) = (self.read(live..live.next()).await?, LiveKeys::new(live..live.next()));
        self.advance(&mut again, read, live).await?;
        again.any_offset().map(|_| PeerFinding::Loss)
    }

    /// Returns an offset above all records that any cleaner has used: the log end offset of an ISR member.
    fn committed_bound(&self, peer_end: Offset) -> Option<Offset> {
        let own_end = self.partition.peek().log.as_ref().map(Log::end_offset);
        let (published, key) = (self.plane.options.published.get(), self.partition.key);
        let isr = &published.image.partition(key.0, key.1)?.isr;
        if isr.contains(&self.node) && peer_end > Offset::ZERO {
            return Some(peer_end);
        }
        own_end.filter(|_| isr.contains(&self.plane.options.node))
    }

    /// Applies a read of offset `from`, or skips the offsets that the replica cannot serve. Returns the next offset.
    async fn advance(&self, keys: &mut LiveKeys, read: RepairSourceRead, from: Offset) -> Option<Offset> {
        if read.batches_end <= from.get() {
            keys.abort_open();
            let deleted = Offset::ZERO..read.offsets.offsets().start;
            let mut skipped = read.damage.iter().map(RepairRange::offsets).chain([deleted]);
            return skipped.find(|it| it.contains(&from)).map(|it| it.end);
        }
        let next = Offset::new(read.batches_end);
        self.apply(keys, read.batches, true).await;
        Some(next)
    }

    /// Applies the batches of this log in `offsets`.
    async fn apply_local(&self, keys: &mut LiveKeys, offsets: Range<Offset>) -> Option<()> {
        let Range { start: mut next, end } = offsets;
        while next < end && keys.needs_batches_at(next) {
            let partition = self.partition.clone();
            let read = move || partition.read_for_repair(next..end, READ_BYTES);
            match self.plane.options.blocking.run(read).await? {
                Ok((batches, end)) => {
                    self.apply(keys, batches, false).await;
                    next = end;
                }
                Err(error) => {
                    keys.skip_unreadable(next);
                    // Otherwise the peer's batches are enough.
                    let LogError::Damaged { offsets, .. } = error else { break };
                    next = offsets.end;
                }
            }
        }
        Some(())
    }

    async fn apply(&self, keys: &mut LiveKeys, batches: Vec<u8>, is_peer: bool) {
        let mut moved = std::mem::take(keys);
        let apply = move || {
            moved.apply(&batches, is_peer);
            moved
        };
        *keys = self.plane.options.blocking.run(apply).await;
    }

    /// Returns the replica's state and its first batches in `offsets`. Kafka and release 0.4 return only batches.
    pub(super) async fn read(&self, offsets: Range<Offset>) -> Option<RepairSourceRead> {
        timeout(QUERY_TIMEOUT, Box::pin(self.request(offsets))).await.ok()?
    }

    async fn request(&self, offsets: Range<Offset>) -> Option<RepairSourceRead> {
        let (published, key) = (self.plane.options.published.get(), self.partition.key);
        // A broker that is down would cost a timeout for each gap.
        if published.image.broker(self.node)?.fenced {
            return None;
        }
        let connection = self.plane.gap_connections.connection(&published.image, self.node).await.ok()?;
        let request = ReadForRepair {
            topic_id: key.0,
            partition: key.1.get(),
            offsets: RepairRange::new(&offsets),
            verifies: false,
        };
        let reply = call_node(&connection, ListenerKind::Broker, request, QUERY_TIMEOUT).await.ok()?;
        match reply.result {
            Err(error) if error.is_unsupported() => {
                let (batches, end) =
                    fetch(&connection, self.partition.name.topic.as_str(), key, offsets.start).await.ok()?;
                Some(RepairSourceRead {
                    batches: batches.to_vec(),
                    batches_end: end.get(),
                    confirmed_end: end.get(),
                    ..RepairSourceRead::default()
                })
            }
            result => result.ok(),
        }
    }
}

fn has_records(batches: &[u8], gap: &Range<Offset>) -> bool {
    Batches::new(batches)
        .map_while(Result::ok)
        .any(|it| it.header.count != 0 && gap.contains(&it.header.last_offset()))
}

#[cfg(test)]
mod tests {
    use super::PeerFinding::{Abstains, Agrees, Loss, Unavailable};
    use super::*;

    #[test]
    fn only_a_gap_without_any_sign_of_compaction_waits_without_limit() {
        let over_time = |findings: &[PeerFinding], is_compacted| {
            [Duration::ZERO, AGREED_WAIT, COMPACTED_WAIT].map(|it| decide(findings, is_compacted, it))
        };
        assert_eq!(over_time(&[], false), [Some(false); 3]);
        assert_eq!(over_time(&[Agrees, Loss, Unavailable], true), [Some(true); 3]);
        assert_eq!(over_time(&[Agrees, Unavailable], true), [Some(false); 3]);
        assert_eq!(over_time(&[Agrees, Unavailable], false), [None, Some(false), Some(false)]);
        assert_eq!(over_time(&[Abstains, Unavailable], true), [None, None, Some(false)]);
        assert_eq!(over_time(&[Abstains, Unavailable], false), [None; 3]);
    }
}
