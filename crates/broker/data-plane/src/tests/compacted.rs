//! Builds a compacted log with several segments.

use model::{LeaderEpoch, Timestamp};
use record_schemas::metadata::{ConfigRecord, MetadataRecord};
use records::batch::{BatchBuilder, NewRecord};

/// The configs of a compacted topic whose segments hold one batch each.
pub(crate) fn compaction_configs(topic: &str) -> Vec<MetadataRecord> {
    let record = |(name, value): (&str, &str)| {
        let (resource_name, name, value) = (topic.to_owned(), name.to_owned(), Some(value.to_owned()));
        MetadataRecord::from(ConfigRecord { resource_type: 2, resource_name, name, value })
    };
    [("cleanup.policy", "compact"), ("internal.segment.bytes", "100")].map(record).into()
}

/// Appends and syncs three tombstones with different keys.
pub(crate) fn append_tombstones(log: &mut log::Log) {
    let timestamp = Timestamp::new(1);
    for key in ["a", "b", "c"] {
        let mut builder = BatchBuilder::new(log.end_offset(), LeaderEpoch::new(0));
        builder.push(&NewRecord { timestamp, key: Some(key.as_bytes()), ..NewRecord::default() });
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("no codec");
        log.append_as_follower(&bytes, timestamp).expect("no fault");
    }
    log.flush().expect("no fault");
}
