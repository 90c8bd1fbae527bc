//! Iterates over the batches and records in one partition of a Fetch response.

use records::batch::{BatchError, BatchRef, Batches, Record};
use wire::messages::fetch_response::PartitionData;

use super::aborted::AbortedTransactions;
use crate::offsets::NamedPartition;

/// The largest batch that is decompressed.
const RECORDS_BYTES_MAX: usize = 1 << 30;

/// A complete batch, whose checksum is not verified yet.
pub struct FetchedBatch<'a> {
    pub batch: BatchRef<'a>,
    /// False for a marker, and for a batch of an aborted transaction.
    pub is_visible: bool,
}

/// A batch that cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("cannot read {partition_id}: {cause}")]
pub struct CorruptBatch {
    partition_id: NamedPartition,
    cause: String,
}

/// Returns the batches that end after offset `from`.
pub fn batches(
    data: &PartitionData,
    from: i64,
) -> impl Iterator<Item = Result<FetchedBatch<'_>, BatchError>> {
    let mut aborted = AbortedTransactions::new(data);
    let all = Batches::new(data.records.as_deref().unwrap_or_default());
    // A response may end with a partial batch. The next fetch returns all of it.
    all.take_while(|batch| !matches!(batch, Err(BatchError::Partial { .. }))).filter_map(move |batch| {
        let batch = match batch {
            Ok(batch) => batch,
            Err(error) => return Some(Err(error)),
        };
        let (header, end) = (&batch.header, batch.header.next_offset().get());
        let is_aborted =
            header.is_transactional() && aborted.is_aborted(header.producer_id, end, header.is_control());
        let is_visible = !header.is_control() && !is_aborted;
        (end > from).then_some(Ok(FetchedBatch { batch, is_visible }))
    })
}

/// Passes the visible records from offset `from` on to `accept`, until it returns `false`. Returns the offset of the
/// record that was not accepted, or else the offset after the last batch.
pub fn for_each_record(
    partition_id: &NamedPartition,
    data: &PartitionData,
    from: i64,
    mut accept: impl FnMut(&Record<'_>) -> bool,
) -> Result<i64, CorruptBatch> {
    let corrupt = |cause: String| CorruptBatch { partition_id: partition_id.clone(), cause };
    let mut next = from;
    for batch in batches(data, from) {
        let FetchedBatch { batch, is_visible } = batch.map_err(|error| corrupt(error.to_string()))?;
        batch.check_crc().map_err(|error| corrupt(error.to_string()))?;
        if is_visible {
            let records = batch.records(RECORDS_BYTES_MAX).map_err(|error| corrupt(error.to_string()))?;
            for record in records.iter() {
                let record = record.map_err(|error| corrupt(error.to_string()))?;
                if record.offset.get() >= from && !accept(&record) {
                    return Ok(record.offset.get());
                }
            }
        }
        next = batch.header.next_offset().get();
    }
    Ok(next)
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
    use records::batch::{BatchBuilder, BatchProducer, NewRecord};
    use wire::messages::fetch_response::{AbortedTransaction, PartitionData};

    #[test]
    fn a_marker_before_the_start_ends_its_transaction_and_a_partial_batch_is_omitted() {
        let producer =
            BatchProducer { id: ProducerId::new(7), epoch: ProducerEpoch::new(0), base_sequence: 0 };
        let mut bytes = Vec::new();
        // The producer aborts at offset 1, commits at offset 3, and aborts its third transaction.
        for offset in 0..6 {
            let builder =
                BatchBuilder::new(Offset::new(offset), LeaderEpoch::new(0)).producer(producer, true);
            let mut builder = if offset % 2 == 1 { builder.control() } else { builder };
            builder.push(&NewRecord { timestamp: Timestamp::new(1), key: None, value: None, headers: &[] });
            builder.finish(&mut bytes).expect("the batch is not compressed");
        }
        bytes.pop();
        let aborted = [0, 4]
            .map(|first| AbortedTransaction::default().with_producer_id(7.into()).with_first_offset(first));
        let data = PartitionData::default()
            .with_records(Some(bytes.into()))
            .with_aborted_transactions(Some(aborted.into()));
        let batches = super::batches(&data, 2).map(|it| it.expect("the batch is valid"));
        let found: Vec<_> = batches.map(|it| (it.batch.header.base_offset.get(), it.is_visible)).collect();
        assert_eq!(found, [(2, true), (3, false), (4, false)]);
    }
}
