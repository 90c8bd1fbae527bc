//! Turns pre-encoded requests into those of an idempotent producer (KIP-98), by patching each batch's producer
//! ID, sequence number and CRC.

use records::batch::BatchProducer;

use crate::load::frames::ProduceFrame;

// Positions in a record batch. The CRC covers everything after it.
const CRC_AT: usize = 17;
const CRC_END: usize = 21;
const ATTRIBUTES_LOW_AT: usize = 22;
const PRODUCER_ID_AT: usize = 43;
const PRODUCER_EPOCH_AT: usize = 51;
const BASE_SEQUENCE_AT: usize = 53;
const TRANSACTIONAL: u8 = 0x10;

/// Appends `frame` to `out` as `producer` sends it after sending it `repetition` times.
///
/// The producer must write to these partitions with no other frame, or its sequence numbers have gaps.
pub fn append_sequenced(frame: &ProduceFrame, producer: BatchProducer, repetition: u64, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&frame.bytes);
    let records_per_batch = frame.records / frame.batches.len() as u64;
    // Sequence numbers wrap to 0 after `i32::MAX`.
    let sequence = (repetition * records_per_batch % (1 << 31)) as i32;
    for range in &frame.batches {
        let batch = &mut out[start..][range.clone()];
        if frame.transactional_id.is_some() {
            batch[ATTRIBUTES_LOW_AT] |= TRANSACTIONAL;
        }
        batch[PRODUCER_ID_AT..][..8].copy_from_slice(&producer.id.get().to_be_bytes());
        batch[PRODUCER_EPOCH_AT..][..2].copy_from_slice(&producer.epoch.get().to_be_bytes());
        batch[BASE_SEQUENCE_AT..][..4].copy_from_slice(&sequence.to_be_bytes());
        let crc = crc32c::crc32c(&batch[CRC_END..]);
        batch[CRC_AT..CRC_END].copy_from_slice(&crc.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use anyhow::{Context, Result};
    use model::{ProducerEpoch, ProducerId};
    use records::batch::{BatchProducer, Batches};

    use super::append_sequenced;
    use crate::load::frames::{BatchSize, EncodedBatch, ProduceFrame};

    #[test]
    fn each_batch_has_the_next_sequence_number_and_a_valid_crc() -> Result<()> {
        let frame = ProduceFrame::new("work", &[0, 1], &EncodedBatch::new(BatchSize::Records(3), 10)?, -1)?;
        let producer =
            BatchProducer { id: ProducerId::new(7), epoch: ProducerEpoch::new(2), base_sequence: 0 };
        let mut out = vec![0xff];
        append_sequenced(&frame, producer, 5, &mut out);
        assert_eq!(frame.batches.len(), 2);
        for range in &frame.batches {
            let batch = Batches::new(&out[1..][range.clone()]).next().context("no batch")??;
            batch.check_crc()?;
            assert_eq!(batch.header.producer(), Some(BatchProducer { base_sequence: 15, ..producer }));
        }
        Ok(())
    }
}
