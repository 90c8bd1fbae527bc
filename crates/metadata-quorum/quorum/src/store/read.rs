//! Reads committed record batches by offset, for observers.

use std::io;

use bytes::Bytes;
use model::{LeaderEpoch, Offset};

use super::{MetadataSegments, RaftLogStore};

/// The result of reading the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LogRead {
    /// Whole batches, starting with the one that contains the requested offset. Empty at the log end.
    Batches(Bytes),
    /// The replica's log diverges. Has the largest local epoch not above the replica's, and its end offset.
    Diverging { epoch: LeaderEpoch, end_offset: Offset },
    /// The offset is below the log start.
    BelowStart,
    /// The offset is beyond the log end, and the request has no epoch with which to find a divergence.
    AboveEnd,
}

impl RaftLogStore {
    /// Reads batches from `from` up to `upper`, at most `bytes_max` bytes but at least one batch.
    /// `fetched_epoch` is the epoch of the replica's last record, if any, and detects a diverging log
    /// (KIP-595).
    pub(crate) fn read(
        &self,
        from: Offset,
        fetched_epoch: Option<LeaderEpoch>,
        upper: Offset,
        bytes_max: usize,
    ) -> io::Result<LogRead> {
        let extent = {
            let state = self.lock();
            let map = &state.log.map;
            if from < map.start_offset() {
                return Ok(LogRead::BelowStart);
            }
            if let Some(diverged) = state.diverged(from, fetched_epoch) {
                return Ok(diverged);
            }
            if from > map.end_offset() {
                return Ok(LogRead::AboveEnd);
            }
            let upper_index = map.index_of(upper).unwrap_or(map.next_index());
            match map.index_of(from) {
                Some(first) if first < upper_index => state.log.extent(first, upper_index, bytes_max),
                _ => None,
            }
        };
        extent.map_or(Ok(LogRead::Batches(Bytes::new())), |(extent, _)| extent.read().map(LogRead::Batches))
    }
}

impl RaftLogStore {
    /// See [`MetadataSegments::batches_from`].
    pub(crate) fn batches_from(&self, from: Offset) -> io::Result<Bytes> {
        self.lock().log.batches_from(from)
    }
}

impl MetadataSegments {
    /// About 1 MiB of whole batches from the one that holds `from` on, committed or not. Empty outside of the log.
    pub(crate) fn batches_from(&self, from: Offset) -> io::Result<Bytes> {
        let extent =
            self.map.index_of(from).and_then(|first| self.extent(first, self.map.next_index(), 1 << 20));
        extent.map_or(Ok(Bytes::new()), |(extent, _)| extent.read())
    }
}

impl super::State {
    fn diverged(&self, from: Offset, fetched_epoch: Option<LeaderEpoch>) -> Option<LogRead> {
        let map = &self.log.map;
        let before_log = self.anchor.filter(|anchor| anchor.end_offset == map.start_offset());
        // At the log start, the previous record is in the snapshot.
        if from == map.start_offset() && before_log.is_none_or(|anchor| Some(anchor.epoch) == fetched_epoch) {
            return None;
        }
        let fetched = fetched_epoch?;
        let found = map.end_of_epoch(fetched);
        let (epoch, end_offset) = match (found, before_log) {
            (Some(found), _) => found,
            (None, Some(anchor)) => (anchor.epoch, anchor.end_offset),
            (None, None) => return Some(LogRead::BelowStart),
        };
        let same = epoch == fetched && from <= end_offset;
        (!same).then_some(LogRead::Diverging { epoch, end_offset })
    }
}
