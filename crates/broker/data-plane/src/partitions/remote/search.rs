//! Searches remote records by timestamp.
//!
//! The manifest selects the segment, and the segment's index selects the chunk.

use std::io;

use bytes::Bytes;
use log::TimestampAndOffset;
use model::{Offset, Timestamp};
use net::Blocking;
use records::batch::{Batches, DECOMPRESSED_BYTES_MAX};
use tiering::{Manifest, RemoteSegment};

use crate::partitions::remote::PartitionObjects;

impl PartitionObjects {
    /// Returns the first record with a timestamp at or after `time`.
    pub async fn find_timestamp(
        &self,
        blocking: &Blocking,
        manifest: &Manifest,
        time: Timestamp,
    ) -> io::Result<Option<TimestampAndOffset>> {
        for segment in manifest.segments().iter().filter(|segment| segment.max_timestamp >= time) {
            let content = self.segment_index(segment).await?;
            for chunk in content.chunks_from(time) {
                let bytes = self.chunk(segment, &content, chunk).await?;
                let (segment, start) = (*segment, manifest.start());
                let search = move || search_chunk(&bytes, &segment, start, time);
                if let Some(found) = blocking.run(search).await? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }
}

fn search_chunk(
    chunk: &Bytes,
    segment: &RemoteSegment,
    start: Offset,
    time: Timestamp,
) -> io::Result<Option<TimestampAndOffset>> {
    let corrupt = |error: String| io::Error::new(io::ErrorKind::InvalidData, error);
    for batch in Batches::new(chunk) {
        let batch = batch.map_err(|error| corrupt(error.to_string()))?;
        if batch.header.max_timestamp < time {
            continue;
        }
        let records = batch.records(DECOMPRESSED_BYTES_MAX).map_err(|error| corrupt(error.to_string()))?;
        for record in records.iter() {
            let record = record.map_err(|error| corrupt(error.to_string()))?;
            if record.timestamp >= time && (start..segment.end).contains(&record.offset) {
                let (offset, timestamp, epoch) = (record.offset, record.timestamp, batch.header.leader_epoch);
                return Ok(Some(TimestampAndOffset { offset, timestamp, epoch }));
            }
        }
    }
    Ok(None)
}
