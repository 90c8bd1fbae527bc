//! Recompresses batches for topics whose `compression.type` is not `producer`.

use log::{AppendError, LeaderAppendRules};
use model::{LeaderEpoch, Offset};
use records::batch::{
    BatchBuilder, BatchRef, DECOMPRESSED_BYTES_MAX, NewRecord, ValidationError, ValidationRules, validate,
};
use records::codec::Codec;

/// Rewrites a client's batch with `codec`, preserving its producer ID and sequence.
pub(super) fn recompress(
    bytes: &[u8],
    rules: &LeaderAppendRules,
    codec: Codec,
    level: Option<i32>,
) -> Result<Vec<u8>, AppendError> {
    let valid = validate(bytes, &ValidationRules { is_rewritten: true, ..rules.batch })?;
    let batch = BatchRef::parse(bytes)?;
    let records = batch.records(DECOMPRESSED_BYTES_MAX).map_err(ValidationError::from)?;
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)).codec(codec, level);
    if let Some(producer) = valid.header.producer() {
        builder = builder.producer(producer, valid.header.is_transactional());
    }
    for record in records.iter() {
        let record = record.map_err(ValidationError::from)?;
        let headers: Vec<_> = record.headers.map(|header| (header.key, header.value)).collect();
        let (timestamp, key, value) = (record.timestamp, record.key, record.value);
        builder.push(&NewRecord { timestamp, key, value, headers: &headers });
    }
    let mut out = Vec::with_capacity(bytes.len());
    builder.finish(&mut out).map_err(ValidationError::from)?;
    Ok(out)
}

#[cfg(test)]
mod tests {
    use log::LeaderAppendRules;
    use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
    use records::batch::{BatchBuilder, BatchProducer, BatchRef, NewRecord, ValidationRules};
    use records::codec::Codec;

    use super::recompress;

    #[test]
    fn recompression_preserves_records_headers_and_producer() {
        let producer =
            BatchProducer { id: ProducerId::new(4), epoch: ProducerEpoch::new(1), base_sequence: 9 };
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)).codec(Codec::Lz4, None);
        builder = builder.producer(producer, false);
        for at in 0..50 {
            let headers: &[(&[u8], Option<&[u8]>)] = &[(b"h", Some(b"1")), (b"h", None)];
            let timestamp = Timestamp::new(1_000 - at);
            builder.push(&NewRecord { timestamp, key: Some(b"k"), value: None, headers });
        }
        let mut sent = Vec::new();
        builder.finish(&mut sent).expect("compresses");
        let batch = ValidationRules {
            batch_bytes_max: 1 << 20,
            decompressed_bytes_max: 1 << 20,
            requires_keys: false,
            timestamps: None,
            is_rewritten: false,
        };
        let rules = LeaderAppendRules { batch, log_append_time: false };
        let recompressed = recompress(&sent, &rules, Codec::Zstd, Some(1)).expect("valid");
        let (sent, recompressed) =
            (BatchRef::parse(&sent).expect("whole"), BatchRef::parse(&recompressed).expect("whole"));
        assert_eq!(recompressed.header.codec(), Some(Codec::Zstd));
        assert_eq!(recompressed.header.producer(), Some(producer));
        recompressed.check_crc().expect("sealed");
        let (before, after) =
            (sent.records(1 << 20).expect("lz4"), recompressed.records(1 << 20).expect("zstd"));
        let flat = |records: &records::batch::Records<'_>| -> Vec<_> {
            let each = records.iter().map(|record| record.expect("whole"));
            each.map(|it| (it.offset, it.timestamp, it.headers.count())).collect()
        };
        assert_eq!(flat(&before), flat(&after));
    }
}
