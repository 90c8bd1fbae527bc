//! Reads several partitions in one direction, and merges their matching records by timestamp.
//!
//! The records of a partition always come in offset order, so one offset per partition describes the progress. A
//! record is returned once no other partition can have an earlier one, and only the partitions that might are fetched.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use client::fetch::{Fetched, TopicReader};
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};
use wire::messages::fetch_response::PartitionData;

use super::batches::{Allowance, OwnedRecord, for_each_record};
use super::decoder::FieldData;
use super::matcher::Matcher;
use super::partition_scan::PartitionScan;
use super::query::Direction;
use super::source::Source;
use crate::error::ApiResult;

/// The memory for records that were read and not returned yet. The partitions share it equally.
const HELD_BYTES_MAX: usize = 16 << 20;
/// The bytes that a scan without a search reads at full speed.
const UNPACED_BYTES: u64 = 64 << 20;
/// The time for which a match waits for the other partitions before it is returned out of order.
const ORDER_WAIT: Duration = Duration::from_secs(1);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// The number of skipped batches that are reported individually.
const SKIPPED_MAX: usize = 10;

/// The settings of a scan.
#[derive(Clone)]
pub(super) struct ScanOptions {
    pub direction: Direction,
    pub matcher: Option<Arc<Matcher>>,
    pub record_limit: usize,
    /// Counts the larger of the stored and the decompressed size.
    pub byte_limit: u64,
    pub time_limit: Duration,
}

/// A running scan.
pub(super) struct Scan {
    options: ScanOptions,
    deadline: Instant,
    pub partitions: BTreeMap<i32, PartitionScan>,
    /// The partitions in which the common partitioners would put the key that is searched for. They are read first.
    likely: Vec<i32>,
    /// The responses that have not been read yet.
    fetched: VecDeque<(i32, Fetched)>,
    pub totals: Totals,
    /// The message for each skipped batch, by partition and offset.
    skipped: BTreeMap<(i32, i64), String>,
    returned: usize,
    has_advanced: bool,
    waiting_since: Option<Instant>,
    reported_at: Instant,
    interruption: Option<EndReason>,
}

/// The work that a scan has done.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Totals {
    scanned_records: u64,
    scanned_bytes: u64,
    /// The records whose schema or chosen format could not be applied.
    undecoded_records: u64,
}

/// The cause of the end of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum EndReason {
    /// All offsets were read.
    End,
    /// The page is full.
    Limit,
    Time,
    Bytes,
    /// All offsets were read, except in failed partitions.
    Errors,
}

/// The next result of a scan.
pub(super) enum Event {
    Record(i32, OwnedRecord),
    Progress,
    End(EndReason),
}

/// Partitions or batches that could not be read.
#[derive(PartialEq, Eq, Serialize)]
pub(super) struct ReadError {
    partitions: Vec<i32>,
    message: String,
    /// Whether the scan went on after them. Otherwise, a continuation retries.
    skipped: bool,
}

impl Scan {
    pub fn new(options: ScanOptions, ranges: BTreeMap<i32, Range<i64>>, partition_count: i32) -> Self {
        let active = ranges.values().filter(|range| !range.is_empty()).count().max(1);
        let span = (2 * options.record_limit / active + 2) as i64;
        let span = if options.matcher.is_some() { span.max(500) } else { span };
        let new = |(partition, range)| (partition, PartitionScan::new(options.direction, range, span));
        let key = options.matcher.as_ref().and_then(|matcher| matcher.exact_key());
        Self {
            partitions: ranges.into_iter().map(new).collect(),
            likely: key.map(|key| likely_partitions(key, partition_count)).unwrap_or_default(),
            deadline: Instant::now() + options.time_limit,
            options,
            fetched: VecDeque::new(),
            totals: Totals::default(),
            skipped: BTreeMap::new(),
            returned: 0,
            has_advanced: false,
            waiting_since: None,
            reported_at: Instant::now(),
            interruption: None,
        }
    }

    pub async fn next(&mut self, source: &mut Source) -> ApiResult<Event> {
        loop {
            if self.returned == self.options.record_limit {
                return Ok(Event::End(self.end_reason(&source.reader)));
            }
            let best = self.best();
            let blockers = self.blockers(&source.reader, best.map(|(_, rank)| rank));
            if blockers.is_empty() {
                self.waiting_since = None;
            }
            if blockers.is_empty()
                || self.interruption.is_some()
                || best.is_some() && self.has_waited(&blockers)
            {
                let Some((partition, _)) = best else {
                    return Ok(Event::End(self.end_reason(&source.reader)));
                };
                self.returned += 1;
                let record = self.partition(partition).take().expect("the best partition has a record");
                return Ok(Event::Record(partition, record));
            }
            self.waiting_since = self.waiting_since.filter(|_| best.is_some());
            if self.reported_at.elapsed() >= PROGRESS_INTERVAL {
                self.reported_at = Instant::now();
                return Ok(Event::Progress);
            }
            // A scan that ended without advancing could never be continued.
            if self.totals.scanned_bytes >= self.options.byte_limit && self.has_advanced {
                self.interruption = Some(EndReason::Bytes);
            } else if Instant::now() >= self.deadline {
                self.interruption = Some(EndReason::Time);
            } else if let Ok(result) = timeout_at(self.deadline, self.advance(source, blockers)).await {
                result?;
            }
        }
    }

    /// Returns the number of offsets that a continuation would cover.
    pub fn remaining(&self) -> i64 {
        self.partitions.values().map(PartitionScan::remaining).fold(0, i64::saturating_add)
    }

    pub fn errors(&self, reader: &TopicReader) -> Vec<ReadError> {
        let mut by_cause: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (partition, cause) in &reader.failed {
            by_cause.entry(cause).or_default().push(*partition);
        }
        let failed = by_cause.into_iter().map(|(cause, partitions)| {
            let first: Vec<String> = partitions.iter().take(5).map(i32::to_string).collect();
            let named = match partitions.len() {
                1 => format!("partition {}", first[0]),
                2..=5 => format!("partitions {}", first.join(", ")),
                count => format!("partitions {} and {} more", first.join(", "), count - first.len()),
            };
            ReadError { message: format!("cannot read {named}: {cause}"), partitions, skipped: false }
        });
        let skipped = self.skipped.iter().map(|((partition, _), message)| ReadError {
            partitions: vec![*partition],
            message: message.clone(),
            skipped: true,
        });
        failed.chain(skipped).collect()
    }

    fn end_reason(&self, reader: &TopicReader) -> EndReason {
        let is_done = |(index, scan): (&i32, &PartitionScan)| {
            scan.remaining() == 0 || reader.failed.contains_key(index)
        };
        match self.partitions.iter().all(is_done) {
            true if reader.failed.is_empty() => EndReason::End,
            true => EndReason::Errors,
            false => self.interruption.unwrap_or(EndReason::Limit),
        }
    }

    /// Orders timestamps so that the one to return first is the highest. An unknown one may be any.
    fn rank(&self, timestamp: Option<i64>) -> i64 {
        timestamp.map_or(i64::MAX, |it| if self.options.direction == Direction::Older { it } else { !it })
    }

    /// Returns the partition whose held record comes first, with its rank.
    fn best(&self) -> Option<(i32, i64)> {
        let held = self.partitions.iter().filter_map(|(index, scan)| Some((*index, scan.peek()?.timestamp)));
        held.map(|(index, timestamp)| (index, self.rank(Some(timestamp)))).max_by_key(|(_, rank)| *rank)
    }

    /// Returns the partitions whose next record may come before the rank `best`.
    fn blockers(&self, reader: &TopicReader, best: Option<i64>) -> Vec<i32> {
        let blocks = |(index, scan): &(&i32, &PartitionScan)| {
            scan.needs_fetch()
                && Some(self.rank(scan.frontier())) > best
                && !reader.failed.contains_key(index)
        };
        self.partitions.iter().filter(blocks).map(|(index, _)| *index).collect()
    }

    /// Whether a search has held its matches long enough. The wait starts once every partition has been read.
    fn has_waited(&mut self, blockers: &[i32]) -> bool {
        let is_read = |index: &i32| self.partitions[index].frontier().is_some();
        self.options.matcher.is_some()
            && (!self.likely.is_empty() || blockers.iter().all(is_read))
            && self.waiting_since.get_or_insert_with(Instant::now).elapsed() >= ORDER_WAIT
    }

    async fn fetch(&mut self, source: &mut Source, mut blockers: Vec<i32>) -> ApiResult<()> {
        blockers.sort_by_key(|index| {
            Reverse((self.likely.contains(index), self.rank(self.partitions[index].frontier())))
        });
        // A record that exceeds its partition's share of the memory is read again only when it is next.
        let first = blockers[0];
        blockers.retain(|index| *index == first || !self.partitions[index].has_deferred_record());
        let wanted: Vec<_> =
            blockers.iter().map(|index| (*index, self.partitions[index].fetch_range())).collect();
        self.fetched = source.reader.fetch(&wanted).await?.into();
        Ok(())
    }

    /// Reads the responses of a round until progress is due, after fetching another round if there are none.
    async fn advance(&mut self, source: &mut Source, blockers: Vec<i32>) -> ApiResult<()> {
        if self.fetched.is_empty() {
            self.fetch(source, blockers).await?;
        }
        let mut out_of_range = Vec::new();
        while let Some((partition, fetched)) = self.fetched.pop_front() {
            let before = self.partitions[&partition].cursor();
            match fetched {
                Fetched::Batches(data) => self.read(source, partition, data).await?,
                Fetched::Nothing => self.partition(partition).end_without_records(),
                Fetched::OutOfRange => out_of_range.push(partition),
            }
            let scan = &self.partitions[&partition];
            self.has_advanced |= scan.cursor() != before || scan.peek().is_some();
            if self.reported_at.elapsed() >= PROGRESS_INTERVAL {
                break;
            }
        }
        for (partition, bounds) in source.reader.bounds(&out_of_range).await? {
            let scan = self.partition(partition);
            let offset = scan.fetch_range().start;
            if (bounds.start..bounds.end).contains(&offset) {
                source.reader.failed.insert(partition, format!("offset {offset} is missing from its log"));
            }
            scan.restrict(&(bounds.start..bounds.end));
        }
        Ok(())
    }

    async fn read(&mut self, source: &mut Source, partition: i32, data: Box<PartitionData>) -> ApiResult<()> {
        let (direction, matcher) = (self.options.direction, self.options.matcher.clone());
        let allowance = Allowance {
            count: self.options.record_limit - self.returned,
            bytes: HELD_BYTES_MAX / self.partitions.len(),
            keeps_one: self.partitions[&partition].has_deferred_record(),
        };
        let is_paced = matcher.is_some() || self.totals.scanned_bytes > UNPACED_BYTES;
        let bytes = data.records.as_ref().map_or(0, |records| records.len());
        let (wanted, mut selection) = self.partition(partition).begin_read();
        let (decoder, runtime) = (source.decoder.clone(), Handle::current());
        let work = move |is_stopped: &dyn Fn() -> bool| {
            let (mut scratch, mut undecoded) = (Vec::new(), 0);
            let coverage = for_each_record(&data, wanted, is_stopped, &mut |record, batch| {
                let mut has_failed = false;
                let mut decode = |part, data: &[u8]| {
                    let data = FieldData::of_record(part, data, record);
                    let decoded =
                        decoder.applies_to(&data).then(|| runtime.block_on(decoder.decode(data)))?;
                    has_failed |= decoded.error.is_some();
                    decoded.error.is_none().then_some(decoded.text)
                };
                if is_stopped() {
                    return ControlFlow::Break(());
                }
                if matcher.as_ref().is_none_or(|it| it.matches(record, &mut scratch, &mut decode)) {
                    return selection.add(OwnedRecord::new(record, batch), direction, allowance);
                }
                undecoded += u64::from(has_failed);
                ControlFlow::Continue(())
            });
            coverage.map(|coverage| (coverage, selection, undecoded))
        };
        match source.limits.run(is_paced, bytes, work).await? {
            Ok((coverage, selection, undecoded)) => {
                self.totals.scanned_records += coverage.record_count;
                self.totals.scanned_bytes += coverage.stored_bytes.max(coverage.record_bytes) as u64;
                self.totals.undecoded_records += undecoded;
                self.partition(partition).end_read(&coverage, selection);
                self.note_skipped(partition, coverage.skipped);
            }
            Err(cause) => _ = source.reader.failed.insert(partition, cause),
        }
        Ok(())
    }

    fn note_skipped(&mut self, partition: i32, skipped: Vec<(Range<i64>, String)>) {
        for (Range { start, end }, cause) in skipped {
            if self.skipped.len() < SKIPPED_MAX {
                let last = end - 1;
                let message = format!("skipped offsets {start} to {last} of partition {partition}: {cause}");
                self.skipped.insert((partition, start), message);
            } else {
                self.skipped
                    .insert((partition, -1), format!("skipped more batches of partition {partition}"));
            }
        }
    }

    fn partition(&mut self, partition: i32) -> &mut PartitionScan {
        self.partitions.get_mut(&partition).expect("only the scan's partitions are fetched")
    }
}

/// Returns the partitions that the default partitioners of the Java client and of librdkafka choose.
fn likely_partitions(key: &[u8], partition_count: i32) -> Vec<i32> {
    let all: Vec<i32> = (0..partition_count.max(1)).collect();
    let mut crc = flate2::Crc::new();
    crc.update(key);
    vec![client::produce::partition_for_key(key, &all), all[crc.sum() as usize % all.len()]]
}
