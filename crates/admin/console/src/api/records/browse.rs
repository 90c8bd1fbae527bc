//! `/api/v1/records`: streams one page of a list or a search.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use axum::response::Response;
use client::fetch::Bounds;
use serde::Serialize;

use super::cursor::Cursor;
use super::limits::Work;
use super::lines::{self, Lines};
use super::query::{Direction, RecordQuery, Start};
use super::scan::{EndReason, Event, ReadError, Scan, ScanOptions, Totals};
use super::source::Source;
use super::view::{OpenTransaction, PREVIEW, RecordView, open_transactions};
use crate::caller::ReadOnly;
use crate::error::ApiResult;
use crate::int64::Int64;

const TIME_LIMIT: Duration = Duration::from_secs(30);
/// With more partitions, the cursor is too long to repeat in every progress line.
const PROGRESS_CURSOR_PARTITIONS_MAX: usize = 1_000;

#[derive(Serialize)]
struct StartLine {
    cursor: String,
    /// Continues in the other direction. `None` at the start of the log.
    opposite_cursor: Option<String>,
    remaining_offsets: Int64,
    open_transactions: Vec<OpenTransaction>,
    notices: Vec<String>,
}

#[derive(Serialize)]
struct ProgressLine {
    #[serde(flatten)]
    totals: Totals,
    remaining_offsets: Int64,
    cursor: Option<String>,
}

#[derive(Serialize)]
struct EndLine {
    reason: EndReason,
    /// Whether every record up to the end of the log was read.
    complete: bool,
    #[serde(flatten)]
    progress: ProgressLine,
    errors: Vec<ReadError>,
}

pub(super) async fn stream(ReadOnly(caller): ReadOnly, query: RecordQuery) -> ApiResult<Response> {
    let start = query.start()?;
    let options = ScanOptions {
        direction: query.direction(start),
        matcher: query.matcher()?,
        record_limit: query.limit()?,
        byte_limit: query.byte_limit(),
        time_limit: TIME_LIMIT,
    };
    let work = if options.matcher.is_some() { Work::Search } else { Work::Browse };
    let mut source = Source::open(&caller, work, &query.topic, !query.uncommitted, query.formats()).await?;
    let (partitions, cursor) = (query.partitions(&source.reader)?, query.cursor(&source.reader)?);
    let bounds = source.authorized_bounds(&partitions).await?;
    let mut positions = positions(&mut source, &bounds, start, cursor.as_ref()).await?;
    let unread = |(partition, position): (&i32, &i64)| -> Option<(i32, Range<i64>)> {
        let Bounds { start, end, .. } = *bounds.get(partition)?;
        // A position behind an open transaction stays where it is.
        let position = start.max(*position);
        Some((
            *partition,
            if options.direction == Direction::Older { start..position.min(end) } else { position..end },
        ))
    };
    let ranges = positions.iter().filter_map(unread).collect();
    let is_at_start =
        |(partition, position): (&i32, &i64)| bounds.get(partition).is_some_and(|it| *position <= it.start);
    let has_opposite = options.direction == Direction::Older || !positions.iter().all(is_at_start);
    let scan = Scan::new(options, ranges, source.reader.partition_count());
    let start_line = StartLine {
        cursor: current_cursor(&source, &scan, &mut positions),
        opposite_cursor: has_opposite.then(|| Cursor::text(&source.reader, &positions)),
        remaining_offsets: scan.remaining().into(),
        open_transactions: open_transactions(&bounds),
        notices: notices(start, &bounds).filter(|_| cursor.is_none()).into_iter().collect(),
    };
    Ok(lines::respond(|lines| write(lines, source, scan, start_line, positions)))
}

/// Returns the position of each partition that has one. An unavailable partition keeps that of the cursor.
async fn positions(
    source: &mut Source,
    bounds: &BTreeMap<i32, Bounds>,
    start: Start,
    cursor: Option<&Cursor>,
) -> ApiResult<BTreeMap<i32, i64>> {
    let selected = bounds.keys().chain(source.reader.failed.keys());
    let mut positions: BTreeMap<i32, i64> =
        selected.filter_map(|partition| Some((*partition, cursor?.offset(*partition)?))).collect();
    let others: Vec<i32> =
        bounds.keys().copied().filter(|partition| !positions.contains_key(partition)).collect();
    let by_time = match start {
        Start::Time(time) => source.reader.list_offsets(&others, time).await?,
        _ => BTreeMap::new(),
    };
    for partition in others {
        let bounds = bounds[&partition];
        let position = match start {
            Start::Newest => Some(bounds.end),
            Start::Oldest => Some(bounds.start),
            Start::Offset(offset) => Some(offset.min(bounds.high_watermark)),
            Start::Time(_) => {
                by_time.get(&partition).map(|offset| if *offset < 0 { bounds.end } else { *offset })
            }
        };
        positions.extend(position.map(|position| (partition, position)));
    }
    Ok(positions)
}

/// Explains an offset that no selected partition has.
fn notices(start: Start, bounds: &BTreeMap<i32, Bounds>) -> Option<String> {
    let Start::Offset(offset) = start else { return None };
    let first = bounds.values().map(|bounds| bounds.start).min()?;
    let end = bounds.values().map(|bounds| bounds.high_watermark).max()?;
    match offset {
        _ if offset < first => {
            Some(format!("offset {offset} has been deleted; the log starts at offset {first}"))
        }
        _ if offset >= end => {
            Some(format!("offset {offset} does not exist yet; the log ends before offset {end}"))
        }
        _ => None,
    }
}

async fn write(
    lines: Lines,
    mut source: Source,
    mut scan: Scan,
    start_line: StartLine,
    mut positions: BTreeMap<i32, i64>,
) -> ApiResult<()> {
    lines.send("start", &start_line).await?;
    loop {
        let event = scan.next(&mut source).await?;
        let mut progress = |has_cursor: bool| ProgressLine {
            totals: scan.totals,
            remaining_offsets: scan.remaining().into(),
            cursor: has_cursor.then(|| current_cursor(&source, &scan, &mut positions)),
        };
        match event {
            Event::Record(partition, record) => {
                let view = RecordView::new(&source.decoder, partition, &record, PREVIEW).await;
                lines.send("record", &view).await?;
            }
            Event::Progress => {
                let has_cursor = scan.partitions.len() <= PROGRESS_CURSOR_PARTITIONS_MAX;
                lines.send("progress", &progress(has_cursor)).await?;
            }
            Event::End(reason) => {
                let (progress, errors) = (progress(true), scan.errors(&source.reader));
                let complete = reason == EndReason::End && errors.is_empty();
                // The client may send its next request as soon as it has this line.
                drop(source);
                return lines.send("end", &EndLine { reason, complete, progress, errors }).await;
            }
        }
    }
}

fn current_cursor(source: &Source, scan: &Scan, positions: &mut BTreeMap<i32, i64>) -> String {
    positions.extend(scan.partitions.iter().map(|(partition, scan)| (*partition, scan.cursor())));
    Cursor::text(&source.reader, positions)
}
