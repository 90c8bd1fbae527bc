//! Reads records by their offsets, and serves `/api/v1/records/one`.

use std::ops::ControlFlow;
use std::sync::Arc;

use axum::Json;
use axum::extract::Query;
use client::fetch::{Bounds, Fetched};
use record_formats::ChosenFormat;
use records::batch::{BatchRef, Record};
use serde::Deserialize;

use super::batches::{OwnedRecord, for_each_record};
use super::limits::Work;
use super::query::check_partition;
use super::source::Source;
use super::view::{DETAIL, RecordView};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::int64::Int64;

/// Receives the records of a lookup, on a blocking thread.
pub(super) trait RecordSink: Send + 'static {
    /// Whether the lookup shares the read rate of the searches.
    const IS_PACED: bool;

    fn add(&mut self, partition: i32, record: &Record<'_>, batch: &BatchRef<'_>) -> ApiResult<()>;
}

#[derive(Deserialize)]
pub(super) struct RecordAddress {
    topic: String,
    partition: i32,
    offset: Int64,
    #[serde(default)]
    key_format: ChosenFormat,
    #[serde(default)]
    value_format: ChosenFormat,
}

pub(super) async fn get(caller: Caller, Query(address): Query<RecordAddress>) -> ApiResult<Json<RecordView>> {
    let RecordAddress { topic, partition, offset: Int64(offset), key_format, value_format } = address;
    let mut source = Source::open(&caller, Work::Browse, &topic, true, [key_format, value_format]).await?;
    check_partition(&source.reader, partition)?;
    let bounds = source.authorized_bounds(&[partition]).await?.remove(&partition);
    let bounds = bounds.ok_or_else(|| unavailable(&source, partition))?;
    let mut transaction = if offset < bounds.end { "committed" } else { "open" };
    let mut found = read(&mut source, partition, bounds, &[offset], None).await?;
    if found.is_none() {
        transaction = if offset < bounds.end { "aborted" } else { "open" };
        source.reader.is_read_committed = false;
        let uncommitted = Bounds { end: bounds.high_watermark, ..bounds };
        found = read(&mut source, partition, uncommitted, &[offset], None).await?;
    }
    let record = found.ok_or_else(|| {
        let cause = match offset {
            _ if offset < bounds.start => format!("the log starts at offset {}", bounds.start),
            _ if offset >= bounds.high_watermark => {
                format!("the log ends before offset {}", bounds.high_watermark)
            }
            _ => "compaction has removed it, or the offset is that of a transaction marker".to_owned(),
        };
        ApiError::not_found(format!(
            "partition {partition} of {topic} has no record at offset {offset}: {cause}"
        ))
    })?;
    let mut view = RecordView::new(&source.decoder, partition, &record, DETAIL).await;
    view.transaction = record.is_transactional.then_some(transaction);
    Ok(Json(view))
}

impl RecordSink for Option<OwnedRecord> {
    const IS_PACED: bool = false;

    fn add(&mut self, _: i32, record: &Record<'_>, batch: &BatchRef<'_>) -> ApiResult<()> {
        *self = Some(OwnedRecord::new(record, batch));
        Ok(())
    }
}

/// Passes the records at these ascending offsets to `sink`. An offset without a record is left out, but one that
/// cannot be read is an error.
pub(super) async fn read<S: RecordSink>(
    source: &mut Source,
    partition: i32,
    mut bounds: Bounds,
    offsets: &[i64],
    mut sink: S,
) -> ApiResult<S> {
    let offsets: Arc<[i64]> = offsets.into();
    let Some(end) = offsets.last().map(|last| last.saturating_add(1).min(bounds.end)) else {
        return Ok(sink);
    };
    while let Some(&next) = offsets.iter().find(|offset| (bounds.start..end).contains(offset)) {
        let fetched = source.reader.fetch(&[(partition, next..end)]).await?.pop();
        let data = match fetched {
            Some((_, Fetched::Batches(data))) => data,
            Some((_, Fetched::Nothing)) => break,
            Some((_, Fetched::OutOfRange)) => {
                bounds.start = next + 1;
                continue;
            }
            None if source.reader.failed.contains_key(&partition) => {
                return Err(unavailable(source, partition));
            }
            None => continue,
        };
        let (bytes, wanted) = (data.records.as_ref().map_or(0, |records| records.len()), offsets.clone());
        let work = move |is_stopped: &dyn Fn() -> bool| {
            let mut outcome = Ok(());
            let coverage = for_each_record(&data, next..end, is_stopped, &mut |record, batch| {
                if wanted.binary_search(&record.offset.get()).is_ok() {
                    outcome = sink.add(partition, record, batch);
                }
                if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            outcome.map(|()| (coverage, sink))
        };
        let (coverage, returned) = source.limits.run(S::IS_PACED, bytes, work).await??;
        let unreadable =
            |cause: &str| ApiError::conflict(format!("cannot read partition {partition}: {cause}"));
        let coverage = coverage.map_err(|cause| unreadable(&cause))?;
        if let Some((_, cause)) =
            coverage.skipped.iter().find(|(range, _)| offsets.iter().any(|it| range.contains(it)))
        {
            return Err(unreadable(cause));
        }
        (bounds.start, sink) = (coverage.offsets.end.max(next + 1), returned);
    }
    Ok(sink)
}

/// Returns the error for a partition that has failed.
pub(super) fn unavailable(source: &Source, partition: i32) -> ApiError {
    let cause = source.reader.failed.get(&partition).map_or("it is unavailable", String::as_str);
    ApiError::unavailable(format!("cannot read partition {partition} of {}: {cause}", source.reader.name))
}
