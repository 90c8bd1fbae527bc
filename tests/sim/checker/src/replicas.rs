//! Decides from its segment files whether a replica is intact, without the broker's manifests or its verifier.
//!
//! Every batch from the log start on must be valid, in order, and equal to the other replicas' copy. A plain log has no
//! gaps. A compacted log has the latest value of each key that another replica has, unless a transaction wrote it, which
//! may have been aborted.

use std::collections::BTreeMap;
use std::ops::Range;

use model::{LeaderEpoch, Offset};
use records::batch::{BatchHeader, BatchRef};

const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;
const MAGIC_POSITION: usize = 16;

/// The contents of a log's segment files, by base offset.
pub type SegmentFiles = BTreeMap<Offset, Vec<u8>>;

/// The base offset, leader epoch and CRC of a batch, which determine all its bytes.
pub type BatchIdentity = (Offset, LeaderEpoch, u32);

/// A valid batch in a file.
#[derive(Clone, Debug)]
pub struct StoredBatch {
    /// The base offset of its segment.
    pub segment: Offset,
    /// Its bytes in that file.
    pub span: Range<u64>,
    /// Its offsets.
    pub offsets: Range<Offset>,
    /// Its identity.
    pub identity: BatchIdentity,
}

/// The valid contents of one replica.
#[derive(Debug, Default)]
pub struct ReplicaContents {
    /// The batches, in order.
    pub batches: Vec<StoredBatch>,
    /// The latest record of each key, if the log is compacted.
    latest: Option<BTreeMap<Vec<u8>, LatestRecord>>,
}

#[derive(Debug, PartialEq, Eq)]
struct LatestRecord {
    offset: Offset,
    epoch: LeaderEpoch,
    value: Option<Vec<u8>>,
    is_transactional: bool,
}

/// Returns the identity of a batch.
pub fn identity(header: &BatchHeader) -> BatchIdentity {
    (header.base_offset, header.leader_epoch, header.crc)
}

impl ReplicaContents {
    /// Parses a log from `start` on, or describes its first invalid batch.
    pub fn parse(files: &SegmentFiles, start: Offset, is_compacted: bool) -> Result<Self, String> {
        let mut contents = Self { batches: Vec::new(), latest: is_compacted.then(BTreeMap::new) };
        let first = files.range(..=start).next_back().map_or(start, |(base, _)| *base);
        for (&segment, bytes) in files.range(first..) {
            let mut position = if segment < start { position_of(bytes, start) } else { 0 };
            while position < bytes.len() {
                position += contents
                    .push(segment, position, &bytes[position..])
                    .map_err(|reason| format!("segment {segment} is invalid at byte {position}: {reason}"))?;
            }
        }
        Ok(contents)
    }

    /// Returns the first of `offsets` that a plain log lacks.
    pub fn first_gap(&self, offsets: &Range<Offset>) -> Option<Offset> {
        let extend =
            |end: Offset, it: &StoredBatch| if it.offsets.contains(&end) { it.offsets.end } else { end };
        let end = self.batches.iter().fold(offsets.start, extend);
        (self.latest.is_none() && end < offsets.end).then_some(end)
    }

    /// Returns one of `offsets` at which `peer` has data that this replica should have too, and does not.
    pub fn difference(&self, peer: &Self, offsets: &Range<Offset>) -> Option<Offset> {
        if let (Some(own), Some(other)) = (&self.latest, &peer.latest) {
            return other.iter().find_map(|(key, record)| {
                let is_required =
                    offsets.contains(&record.offset) && record.value.is_some() && !record.is_transactional;
                let is_present = own.get(key).is_some_and(|it| it == record || it.offset > record.offset);
                (is_required && !is_present).then_some(record.offset)
            });
        }
        peer.batches.iter().filter(|it| offsets.contains(&it.offsets.start)).find_map(|batch| {
            let found = self.batches.binary_search_by_key(&batch.identity, |it| it.identity);
            found.is_err().then_some(batch.offsets.start)
        })
    }

    /// Adds the batch at the start of `bytes`, and returns its size.
    fn push(&mut self, segment: Offset, position: usize, bytes: &[u8]) -> Result<usize, String> {
        let batch = BatchRef::parse(bytes).map_err(|it| it.to_string())?;
        batch.check_crc().map_err(|it| it.to_string())?;
        let header = &batch.header;
        let follows = |last: &StoredBatch| last.offsets.end <= header.base_offset;
        if header.base_offset < segment || !self.batches.last().is_none_or(follows) {
            return Err(format!("offset {} is out of order", header.base_offset));
        }
        if let Some(latest) = self.latest.as_mut().filter(|_| !header.is_control()) {
            let records = batch.records(DECOMPRESSED_BYTES_MAX).map_err(|it| it.to_string())?;
            for record in records.iter() {
                let record = record.map_err(|it| it.to_string())?;
                let stored = LatestRecord {
                    offset: record.offset,
                    epoch: header.leader_epoch,
                    value: record.value.map(<[u8]>::to_vec),
                    is_transactional: header.is_transactional(),
                };
                latest.insert(record.key.unwrap_or_default().to_vec(), stored);
            }
        }
        self.batches.push(StoredBatch {
            segment,
            span: position as u64..(position + header.size_bytes) as u64,
            offsets: header.base_offset..header.next_offset(),
            identity: identity(header),
        });
        Ok(header.size_bytes)
    }
}

/// Finds the batch with `offset` without reading those before it, because deleted records are never repaired.
fn position_of(bytes: &[u8], offset: Offset) -> usize {
    let has_offset = |it: BatchRef<'_>| {
        it.header.base_offset <= offset && it.check_crc().is_ok() && offset < it.header.next_offset()
    };
    (0..bytes.len())
        .rfind(|&at| {
            bytes.get(at + MAGIC_POSITION) == Some(&2) && BatchRef::parse(&bytes[at..]).is_ok_and(has_offset)
        })
        .unwrap_or(bytes.len())
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset};
    use records::batch::{BatchBuilder, NewRecord};

    use super::{ReplicaContents, SegmentFiles};

    /// Builds a segment with one key for each offset. A space is a gap.
    fn segment(keys: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (offset, key) in (0..).zip(keys.as_bytes().chunks(1)).filter(|(_, key)| key[0] != b' ') {
            let mut builder = BatchBuilder::new(Offset::new(offset), LeaderEpoch::new(0));
            builder.push(&NewRecord { key: Some(key), value: Some(key), ..NewRecord::default() });
            builder.finish(&mut bytes).unwrap();
        }
        bytes
    }

    fn is_intact(bytes: Vec<u8>, start: i64, is_compacted: bool) -> bool {
        let offsets = Offset::new(start)..Offset::new(3);
        let parse = |bytes| {
            ReplicaContents::parse(&SegmentFiles::from([(Offset::ZERO, bytes)]), offsets.start, is_compacted)
        };
        let peer = parse(segment("aba")).unwrap();
        parse(bytes).is_ok_and(|it| it.first_gap(&offsets).or(it.difference(&peer, &offsets)).is_none())
    }

    #[test]
    fn every_changed_byte_above_the_log_start_is_found() {
        for position in 0..segment("aba").len() {
            let mut bytes = segment("aba");
            bytes[position] ^= 4;
            assert!(!is_intact(bytes.clone(), 0, false), "{position}");
            assert_eq!(is_intact(bytes, 1, false), position < segment("a").len(), "{position}");
        }
    }

    #[test]
    fn only_a_superseded_record_of_a_compacted_log_may_be_missing() {
        assert!(is_intact(segment(" ba"), 0, true));
        assert!(!is_intact(segment(" ba"), 0, false));
        assert!(!is_intact(segment("a a"), 0, true));
        assert!(!is_intact(segment("ab"), 0, true));
    }
}
