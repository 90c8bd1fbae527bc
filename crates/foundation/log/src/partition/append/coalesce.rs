//! Appends several produced batches with one write, because a write costs more than the rest of a small request.
//!
//! Invariant: the log ends up exactly as if the batches were appended one by one. A batch joins a write only if
//! it certainly passes validation after the batches before it, and needs no new segment.

use std::io::IoSlice;

use model::{LeaderEpoch, Timestamp};
use records::batch::BatchHeader;

use super::{INDEX_HEADROOM_BYTES, LeaderAppendRules, LogAppendInfo, StampedBatch, ValidatedBatch};
use crate::partition::{AppendError, Log};

impl Log {
    /// Appends the first batch, and as many of the following ones as fit into the same write. Returns the result
    /// for all of them together, and their number. An error belongs to the first batch.
    pub fn append_coalesced(
        &mut self,
        batches: &[ValidatedBatch<'_>],
        epoch: LeaderEpoch,
        now: Timestamp,
        rules: &LeaderAppendRules,
    ) -> Result<(LogAppendInfo, usize), AppendError> {
        self.prepare_write()?;
        let count = self.count_coalescable(batches);
        if count < 2 {
            return Ok((self.append_validated(&batches[0], epoch, now, rules)?, 1));
        }
        let log_append_time = rules.log_append_time.then_some(now);
        let (first_offset, mut end) = (self.end_offset, self.end_offset);
        let (mut stamped, mut headers) = (Vec::with_capacity(count), Vec::with_capacity(count));
        for batch in &batches[..count] {
            let batch = StampedBatch::new(batch, end, epoch, log_append_time);
            let header = BatchHeader::parse(&batch.head)?;
            end = header.next_offset();
            stamped.push(batch);
            headers.push(header);
        }
        let mut parts: Vec<IoSlice<'_>> = stamped.iter().flat_map(StampedBatch::parts).collect();
        self.write(&mut parts, &headers, now)?;
        self.check_invariants();
        let last_offset = end.plus(-1);
        Ok((LogAppendInfo { first_offset, last_offset, log_append_time, is_duplicate: false }, count))
    }

    /// Counts the leading batches that are valid, are not duplicates, and fit into the active segment.
    fn count_coalescable(&self, batches: &[ValidatedBatch<'_>]) -> usize {
        let [first, _, ..] = batches else { return 0 };
        if self.producers.validate(first.header(), first.origin, &self.verifications) != Ok(None) {
            return 0;
        }
        let segment = self.active_segment();
        let (mut bytes, mut index_bytes) = (segment.size as usize, segment.index_bytes());
        let mut offsets = self.end_offset.since(segment.base_offset);
        for (count, batch) in batches.iter().enumerate() {
            let header = batch.header();
            bytes += header.size_bytes;
            index_bytes += INDEX_HEADROOM_BYTES;
            offsets += i64::from(header.last_offset_delta) + 1;
            let fits = bytes <= self.config.segment_bytes as usize
                && index_bytes <= self.config.index_bytes_max as usize
                && offsets <= i64::from(i32::MAX);
            let is_valid = count == 0
                || self.producers.is_valid_after(batches[count - 1].header(), header, &self.verifications);
            if !fits || !is_valid || header.is_control() {
                return count;
            }
        }
        batches.len()
    }
}
