//! Retains the batches that the state machine has yet to apply.
//!
//! With them, memory has every entry: applied or as a batch. So a running voter can apply and replicate an entry that is
//! damaged on disk, until a snapshot replaces it (`quorum::repair`).

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::Bytes;

use super::batch;
use super::segments::MetadataSegments;

/// The batches by Raft index. They are consecutive, and reach the log end.
#[derive(Default)]
pub(super) struct UnappliedBatches(BTreeMap<u64, Bytes>);

impl UnappliedBatches {
    /// Reads the batches of `log` from `index` on.
    pub(super) fn load(log: &MetadataSegments, mut index: u64) -> io::Result<Self> {
        let mut batches = Self::default();
        while let Some((extent, _)) = log.extent(index, log.map.next_index(), 1 << 20) {
            let mut rest = extent.read()?;
            while !rest.is_empty() {
                let length = batch::total_length(&rest).map_err(io::Error::other)?;
                batches.insert(index, rest.split_to(length));
                index += 1;
            }
        }
        Ok(batches)
    }

    pub(super) fn insert(&mut self, index: u64, batch: Bytes) {
        self.0.insert(index, batch);
    }

    pub(super) fn remove_before(&mut self, index: u64) {
        self.0 = self.0.split_off(&index);
    }

    pub(super) fn truncate_from(&mut self, index: u64) {
        self.0.split_off(&index);
    }

    /// Returns the batches at `indexes`, up to `bytes_max` but at least one. `None` if the first is applied.
    pub(super) fn read(&self, indexes: Range<u64>, bytes_max: usize) -> Option<Bytes> {
        let mut bytes = self.0.get(&indexes.start)?.to_vec();
        for (_, batch) in self.0.range(indexes).skip(1) {
            if bytes.len() + batch.len() > bytes_max {
                break;
            }
            bytes.extend_from_slice(batch);
        }
        Some(bytes.into())
    }
}
