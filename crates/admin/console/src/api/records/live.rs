//! `/api/v1/records/live`: streams new records, or a sample of them on a busy topic.
//!
//! Each interval looks up the ends of the partitions, and scans backward from there to the previous ends. Offsets that
//! the scan does not reach within its limits are skipped and counted, so the cost does not grow with the topic's rate.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use axum::response::Response;
use serde::Serialize;
use tokio::time::Instant;

use super::cursor::Cursor;
use super::limits::Work;
use super::lines::{self, Lines};
use super::query::{Direction, RecordQuery};
use super::scan::{EndReason, Event, ReadError, Scan, ScanOptions};
use super::source::Source;
use super::view::{OpenTransaction, PREVIEW, RecordView, open_transactions};
use crate::caller::ReadOnly;
use crate::error::ApiResult;
use crate::int64::Int64;

/// The pause between two scans. It grows by [`PARTITION_INTERVAL`] for each partition.
const INTERVAL: Duration = Duration::from_secs(1);
const PARTITION_INTERVAL: Duration = Duration::from_micros(500);
/// The interval at which new partitions are looked for.
const METADATA_INTERVAL: Duration = Duration::from_secs(5);
/// The limits of one interval.
const RECORDS_MAX: usize = 100;
const BYTES_MAX: u64 = 8 << 20;
const SCAN_TIME_LIMIT: Duration = Duration::from_secs(5);
/// The time after which a forgotten view ends.
const TIME_LIMIT: Duration = Duration::from_secs(30 * 60);

struct LiveView {
    source: Source,
    query: RecordQuery,
    options: ScanOptions,
    /// The offset up to which each partition has been shown or skipped.
    positions: BTreeMap<i32, i64>,
}

#[derive(Serialize)]
struct StatusLine {
    skipped_offsets: Int64,
    /// `None` if it has not changed.
    cursor: Option<String>,
    open_transactions: Vec<OpenTransaction>,
    errors: Vec<ReadError>,
}

#[derive(Serialize)]
struct EndLine {
    reason: EndReason,
}

pub(super) async fn stream(ReadOnly(caller): ReadOnly, query: RecordQuery) -> ApiResult<Response> {
    let options = ScanOptions {
        direction: Direction::Older,
        matcher: query.matcher()?,
        record_limit: RECORDS_MAX,
        byte_limit: BYTES_MAX,
        time_limit: SCAN_TIME_LIMIT,
    };
    let mut source =
        Source::open(&caller, Work::Live, &query.topic, !query.uncommitted, query.formats()).await?;
    let (partitions, cursor) = (query.partitions(&source.reader)?, query.cursor(&source.reader)?);
    let bounds = source.authorized_bounds(&partitions).await?;
    let position = |partition: i32| {
        let resumed = cursor.as_ref().and_then(|cursor| cursor.offset(partition));
        Some((partition, resumed.or(bounds.get(&partition).map(|bounds| bounds.end))?))
    };
    let positions = partitions.into_iter().filter_map(position).collect();
    let view = LiveView { source, query, options, positions };
    Ok(lines::respond(|lines| view.write(lines)))
}

impl LiveView {
    async fn write(mut self, lines: Lines) -> ApiResult<()> {
        let (started, mut refreshed) = (Instant::now(), Instant::now());
        let mut sent_positions = None;
        while started.elapsed() < TIME_LIMIT {
            self.source.reader.failed.clear();
            if refreshed.elapsed() >= METADATA_INTERVAL {
                self.source.reader.refresh().await?;
                refreshed = Instant::now();
            }
            let mut status = self.write_new_records(&lines).await?;
            if sent_positions.as_ref() != Some(&self.positions) {
                status.cursor = Some(Cursor::text(&self.source.reader, &self.positions));
                sent_positions = Some(self.positions.clone());
            }
            lines.send("status", &status).await?;
            tokio::time::sleep(INTERVAL + PARTITION_INTERVAL * self.positions.len() as u32).await;
        }
        lines.send("end", &EndLine { reason: EndReason::Time }).await
    }

    async fn write_new_records(&mut self, lines: &Lines) -> ApiResult<StatusLine> {
        let partitions = self.query.partitions(&self.source.reader)?;
        let mut bounds = self.source.reader.ends(&partitions).await?;
        let mut ranges: BTreeMap<i32, Range<i64>> = BTreeMap::new();
        for (&partition, bounds) in &bounds {
            // All records of a partition that was added while the view is open are new.
            let first = if partition >= self.source.reader.initial_count { 0 } else { bounds.end };
            let position = self.positions.entry(partition).or_insert(first);
            // An unclean election may have truncated the log.
            *position = bounds.high_watermark.min(*position);
            if *position < bounds.end {
                ranges.insert(partition, *position..bounds.end);
            }
        }
        // On a busy topic some transaction is always open. Only one that holds a partition back is worth a notice.
        bounds.retain(|partition, _| !ranges.contains_key(partition));
        let mut scan = Scan::new(self.options.clone(), ranges.clone(), self.source.reader.partition_count());
        let mut views = Vec::new();
        let reason = loop {
            match scan.next(&mut self.source).await? {
                Event::Record(partition, record) => {
                    views.push(RecordView::new(&self.source.decoder, partition, &record, PREVIEW).await);
                }
                Event::Progress => {}
                Event::End(reason) => break reason,
            }
        };
        for view in views.iter().rev() {
            lines.send("record", view).await?;
        }
        let mut skipped = 0_i64;
        for (partition, range) in ranges {
            let scanned = &scan.partitions[&partition];
            let is_unavailable =
                reason == EndReason::Time || self.source.reader.failed.contains_key(&partition);
            if !is_unavailable || scanned.cursor() < range.end {
                skipped = skipped.saturating_add(scanned.remaining());
                self.positions.insert(partition, range.end);
            }
        }
        Ok(StatusLine {
            skipped_offsets: skipped.into(),
            cursor: None,
            open_transactions: open_transactions(&bounds),
            errors: scan.errors(&self.source.reader),
        })
    }
}
