//! Builds dead-letter queue records: a copy of the source record, with its origin in headers.

use std::collections::BTreeMap;
use std::ops::Range;

use model::{LeaderEpoch, Offset, Timestamp, TopicPartition};
use records::batch::{BatchBuilder, Batches, HEADER_BYTES, NewRecord};
use share_partition::{DlqBatch, DlqCause};

/// An upper bound of a record's lengths, attributes and deltas.
const OVERHEAD_BYTES: usize = 24;
/// An upper bound of a header's two lengths.
const HEADER_OVERHEAD_BYTES: usize = 10;

/// The key, value and headers of a source record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceRecord {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// The source records read from the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceRecords {
    /// The offsets that were read.
    pub range: Range<Offset>,
    /// The records found in that range.
    pub records: BTreeMap<Offset, SourceRecord>,
}

impl SourceRecords {
    /// Extracts the records in `range` from `bytes`. Unreadable records are omitted, so their DLQ records
    /// have only the context headers.
    pub fn read(range: Range<Offset>, bytes: &[u8], decompressed_bytes_max: usize) -> Self {
        let (mut records, mut end) = (BTreeMap::new(), range.start);
        for batch in Batches::new(bytes).map_while(Result::ok) {
            end = end.max(batch.header.next_offset());
            let Ok(decoded) = batch.records(decompressed_bytes_max) else { continue };
            for record in decoded.iter().flatten().filter(|record| range.contains(&record.offset)) {
                let headers = record.headers;
                let original = SourceRecord {
                    key: record.key.map(<[u8]>::to_vec),
                    value: record.value.map(<[u8]>::to_vec),
                    headers: headers.map(|it| (it.key.to_vec(), it.value.map(<[u8]>::to_vec))).collect(),
                };
                records.insert(record.offset, original);
            }
        }
        // If the read made no progress, the rest of the range is written without copies.
        let end = if end > range.start { end.min(range.end) } else { range.end };
        Self { range: range.start..end, records }
    }
}

/// The records of one partition that are still to be written to a DLQ.
#[derive(Clone, Debug)]
pub struct PendingDlqRecords {
    group: String,
    source: TopicPartition,
    /// The remaining ranges, in reverse order.
    batches: Vec<DlqBatch>,
}

impl PendingDlqRecords {
    /// Creates the list of ranges that `group` gave up on in `source`, given in offset order.
    pub fn new(group: &str, source: &TopicPartition, mut batches: Vec<DlqBatch>) -> Self {
        batches.reverse();
        Self { group: group.to_owned(), source: source.clone(), batches }
    }

    /// Returns the next range with one cause and delivery count, or `None` if all are written.
    pub fn next(&self) -> Option<&Range<Offset>> {
        self.batches.last().map(|dlq_batch| &dlq_batch.range)
    }

    /// Takes the records of the next batch: at most `bytes_max` bytes, but at least one record. If
    /// `originals` is given, the batch ends with its range.
    pub fn take(&mut self, bytes_max: usize, originals: Option<&SourceRecords>) -> Vec<DlqRecord> {
        let (mut batch, mut bytes) = (Vec::new(), HEADER_BYTES);
        while let Some(dlq_batch) = self.batches.last_mut() {
            let offset = dlq_batch.range.start;
            if !batch.is_empty() && originals.is_some_and(|it| !it.range.contains(&offset)) {
                break;
            }
            let original = originals.and_then(|it| it.records.get(&offset)).cloned().unwrap_or_default();
            let dlq_record = DlqRecord {
                offset,
                original,
                context: context_headers(&self.group, &self.source, offset, dlq_batch),
            };
            bytes += dlq_record.bytes_max();
            if !batch.is_empty() && bytes > bytes_max {
                break;
            }
            batch.push(dlq_record);
            dlq_batch.range.start = offset.next();
            if dlq_batch.range.start >= dlq_batch.range.end {
                self.batches.pop();
            }
        }
        batch
    }
}

/// One record for a dead-letter queue.
#[derive(Clone, Debug)]
pub struct DlqRecord {
    /// The offset of the source record.
    pub offset: Offset,
    original: SourceRecord,
    /// The `__dlq.errors.*` headers.
    context: [(&'static str, String); 6],
}

impl DlqRecord {
    /// Drops a part of the copied record: first its headers, which Kafka never copies, then its key and
    /// value. The key is dropped with the value, or the DLQ record would be a tombstone. Returns false if
    /// only the context headers are left.
    pub fn shrink(&mut self) -> bool {
        if !self.original.headers.is_empty() {
            self.original.headers.clear();
            return true;
        }
        std::mem::take(&mut self.original) != SourceRecord::default()
    }

    fn headers(&self) -> Vec<(&[u8], Option<&[u8]>)> {
        let context = self.context.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
        let original = self.original.headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
        let original = original.filter(|(name, _)| {
            !self.context.iter().any(|(context_name, _)| context_name.as_bytes() == *name)
        });
        original.chain(context).collect()
    }

    /// An upper bound of its size in a batch.
    fn bytes_max(&self) -> usize {
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers =
            self.headers().into_iter().map(|(name, value)| name.len() + len(value) + HEADER_OVERHEAD_BYTES);
        let SourceRecord { key, value, .. } = &self.original;
        len(key.as_deref()) + len(value.as_deref()) + headers.sum::<usize>() + OVERHEAD_BYTES
    }
}

/// Encodes DLQ records as one batch with the timestamp `now`.
pub fn encode(batch: &[DlqRecord], now: Timestamp) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
    for dlq_record in batch {
        let (key, value) = (dlq_record.original.key.as_deref(), dlq_record.original.value.as_deref());
        builder.push(&NewRecord { timestamp: now, key, value, headers: &dlq_record.headers() });
    }
    let mut bytes = Vec::new();
    builder.finish(&mut bytes).expect("no codec");
    bytes
}

/// Returns Kafka's `__dlq.errors.*` headers for a source record.
fn context_headers(
    group: &str,
    source: &TopicPartition,
    offset: Offset,
    dlq_batch: &DlqBatch,
) -> [(&'static str, String); 6] {
    let cause = match dlq_batch.cause {
        DlqCause::Rejected => "Offset rejected by client.",
        DlqCause::DeliveryLimitReached => "Offset delivery count exceeded the threshold.",
    };
    [
        ("__dlq.errors.topic", source.topic.to_string()),
        ("__dlq.errors.partition", source.partition.to_string()),
        ("__dlq.errors.offset", offset.to_string()),
        ("__dlq.errors.group", group.to_owned()),
        ("__dlq.errors.delivery.count", dlq_batch.delivery_count.to_string()),
        ("__dlq.errors.message", cause.to_owned()),
    ]
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};
    use records::batch::{BatchBuilder, Batches, NewRecord};
    use share_partition::{DlqBatch, DlqCause};

    use super::{PendingDlqRecords, SourceRecords, encode};

    fn dlq_batch(start: i64, end: i64) -> DlqBatch {
        DlqBatch { range: Offset::new(start)..Offset::new(end), delivery_count: 2, cause: DlqCause::Rejected }
    }

    fn pending(batches: Vec<DlqBatch>) -> PendingDlqRecords {
        let topic = TopicName::new("jobs").expect("legal");
        PendingDlqRecords::new("g", &TopicPartition { topic, partition: PartitionIndex::new(3) }, batches)
    }

    /// The next batch and its number of records.
    fn next_batch(
        pending: &mut PendingDlqRecords,
        bytes_max: usize,
        originals: Option<&SourceRecords>,
    ) -> (Vec<u8>, usize) {
        let batch_records = pending.take(bytes_max, originals);
        (encode(&batch_records, Timestamp::new(7)), batch_records.len())
    }

    /// Returns the DLQ batches, with `OFFSET=VALUE` for each record.
    fn all_batches(
        mut pending: PendingDlqRecords,
        bytes_max: usize,
        originals: Option<&SourceRecords>,
    ) -> Vec<String> {
        let mut batches = Vec::new();
        while pending.next().is_some() {
            let (bytes, count) = next_batch(&mut pending, bytes_max, originals);
            let batch = Batches::new(&bytes).next().expect("one").expect("whole");
            let records = batch.records(1 << 20).expect("plain");
            let each = records.iter().map(|record| {
                let record = record.expect("whole");
                let text = |bytes: Option<&[u8]>| {
                    bytes.map_or("-".to_owned(), |bytes| String::from_utf8_lossy(bytes).into_owned())
                };
                let offset = record.headers.clone().find(|header| header.key == b"__dlq.errors.offset");
                format!("{}={}", text(offset.expect("the header is set").value), text(record.value))
            });
            let entries: Vec<String> = each.collect();
            assert_eq!(entries.len(), count);
            batches.push(entries.join(" "));
        }
        batches
    }

    #[test]
    fn a_dlq_record_has_kafkas_context_headers() {
        let (bytes, _) = next_batch(&mut pending(vec![dlq_batch(5, 6)]), 1 << 20, None);
        let batch = Batches::new(&bytes).next().expect("one").expect("whole");
        let records = batch.records(1 << 20).expect("plain");
        let record = records.iter().next().expect("one").expect("whole");
        let headers = record.headers.map(|header| {
            let value = header.value.map(String::from_utf8_lossy).unwrap_or_default();
            format!("{}={value}", String::from_utf8_lossy(header.key))
        });
        assert_eq!(
            headers.collect::<Vec<_>>(),
            [
                "__dlq.errors.topic=jobs",
                "__dlq.errors.partition=3",
                "__dlq.errors.offset=5",
                "__dlq.errors.group=g",
                "__dlq.errors.delivery.count=2",
                "__dlq.errors.message=Offset rejected by client.",
            ]
        );
        assert_eq!((record.key, record.value, record.timestamp), (None, None, Timestamp::new(7)));
    }

    #[test]
    fn batches_respect_the_size_limit() {
        let both = || pending(vec![dlq_batch(1, 3), dlq_batch(8, 9)]);
        assert_eq!(all_batches(both(), 1 << 20, None), ["1=- 2=- 8=-"]);
        assert_eq!(all_batches(both(), 700, None), ["1=- 2=-", "8=-"]);
        assert_eq!(all_batches(both(), 10, None), ["1=-", "2=-", "8=-"], "a batch has at least one record");
    }

    #[test]
    fn readable_source_records_are_copied() {
        let mut builder = BatchBuilder::new(Offset::new(4), LeaderEpoch::new(0));
        for value in ["a", "b", "c"] {
            let headers: [(&[u8], Option<&[u8]>); 2] = [(b"h", Some(b"x")), (b"__dlq.errors.topic", None)];
            let value = Some(value.as_bytes());
            builder.push(&NewRecord { value, headers: &headers, ..NewRecord::default() });
        }
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("no codec");
        let range = Offset::new(5)..Offset::new(9);
        let read = SourceRecords::read(range.clone(), &bytes, 1 << 20);
        assert_eq!(read.range, Offset::new(5)..Offset::new(7));
        let mut all = pending(vec![dlq_batch(5, 9)]);
        let (batch, count) = next_batch(&mut all, 1 << 20, Some(&read));
        assert_eq!(
            (count, all.next()),
            (2, Some(&(Offset::new(7)..Offset::new(9)))),
            "the rest needs another read"
        );
        let batch = Batches::new(&batch).next().expect("one").expect("whole");
        let records = batch.records(1 << 20).expect("plain");
        let first = records.iter().next().expect("one").expect("whole");
        assert_eq!(
            (first.value, first.headers.count()),
            (Some(&b"b"[..]), 7),
            "a context header replaces the original one"
        );
        let nothing = SourceRecords::read(range.clone(), &bytes[..20], 1 << 20);
        assert_eq!(nothing, SourceRecords { range, ..SourceRecords::default() });
        assert_eq!(all_batches(pending(vec![dlq_batch(5, 7)]), 1 << 20, Some(&nothing)), ["5=- 6=-"]);
    }
}
