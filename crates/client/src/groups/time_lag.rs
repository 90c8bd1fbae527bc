//! Measures lag in time, by fetching the first unconsumed record at each committed offset.
//!
//! A Fetch request covers many partitions, but only one offset of each. It starts at the lowest offset that is
//! still needed, and its records serve all groups whose offsets they cover. The records never leave this module.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use records::batch::{BatchHeader, Batches};
use tokio::time::{Instant, timeout_at};
use wire::messages::{FetchRequest, WireUuid};

use crate::batch::group_by;
use crate::fetch::request::{self, PartitionRequest, Responses};
use crate::groups::lag::{FirstRecord, PartitionLag};
use crate::offsets::{NamedPartition, Topics};
use crate::{ClusterClient, Destination, Result};

/// The largest batch that is decompressed.
const RECORDS_BYTES_MAX: usize = 64 << 20;
/// The range of the size limit for one partition, and the limit for a request.
const PARTITION_BYTES_MIN: usize = 4 << 10;
const PARTITION_BYTES_MAX: usize = 2 << 20;
const FETCH_BYTES_MAX: usize = 16 << 20;
/// The number of leaders that are read at once, each with up to [`FETCH_BYTES_MAX`] in memory.
const CONCURRENT_MAX: usize = 16;

/// The search for the timestamps in one partition.
struct Search {
    partition_id: NamedPartition,
    topic_id: WireUuid,
    /// The offsets without a result.
    offsets: BTreeSet<i64>,
    /// The log has no records between the first of `offsets` and this offset.
    skip_to: i64,
    /// The size limit of the next fetch. It adapts to the batch size and to the density of `offsets`.
    bytes_max: usize,
    /// Timestamps by offset.
    found: BTreeMap<i64, i64>,
    /// The offset of the last record that the search has seen, with or without a timestamp.
    last_record: Option<i64>,
}

/// Whether the age of a partition's lag needs a fetch, and the user may be able to send it.
pub fn needs_fetch(partition: &PartitionLag, topics: &Topics) -> bool {
    let is_readable = partition.start.is_some() && !topics.unreadable.contains(&partition.id.topic);
    is_readable && partition.has_lag() && partition.age_ms(0).is_none()
}

/// Sets the first record of the partitions that need a fetch. It stays unknown if the leader is unreachable or does not
/// return it within `timeout`. `on_progress` gets the number of newly finished offsets, and that of all.
pub async fn read(
    cluster: &ClusterClient,
    topics: &Topics,
    mut partitions: Vec<&mut PartitionLag>,
    timeout: Option<Duration>,
    on_progress: &(dyn Fn(u64, u64) + Sync),
) -> Result {
    partitions.retain(|it| needs_fetch(it, topics));
    let mut searches: BTreeMap<NamedPartition, Search> = BTreeMap::new();
    for it in &partitions {
        let (Some(route), Some(start)) = (topics.routes.get(&it.id), it.start) else { continue };
        // If retention deleted the next record, the oldest unconsumed one is at the log start offset.
        let new = || Search::new(it.id.clone(), route.topic, BTreeSet::new(), start);
        searches.entry(it.id.clone()).or_insert_with(new).offsets.extend(it.committed);
    }
    let total = searches.values().map(|it| it.offsets.len() as u64).sum();
    let on_progress = |finished| on_progress(finished, total);
    let by_leader = group_by(searches.into_iter().map(|(id, search)| (topics.routes[&id].leader, search)));
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    let mut running: Vec<BoxFuture<'_, Result<Vec<Search>>>> = Vec::new();
    for (leader, searches) in by_leader {
        running.push(Box::pin(search_leader(cluster.fork(), leader, searches, deadline, &on_progress)));
    }
    let (mut finished, mut outcome) = (BTreeMap::new(), Ok(()));
    for result in stream::iter(running).buffer_unordered(CONCURRENT_MAX).collect::<Vec<_>>().await {
        match result {
            Ok(searches) => finished.extend(searches.into_iter().map(|it| (it.partition_id.clone(), it))),
            Err(error) => outcome = Err(error),
        }
    }
    for it in partitions {
        if let (Some(search), Some(committed), Some(end)) = (finished.get(&it.id), it.committed, it.end) {
            it.first_record = search.first_record(committed, end);
        }
    }
    outcome
}

/// Advances the searches of one leader until they are finished or the deadline passes, and returns them.
async fn search_leader(
    mut cluster: ClusterClient,
    leader: i32,
    mut searches: Vec<Search>,
    deadline: Option<Instant>,
    on_progress: &(dyn Fn(u64) + Sync),
) -> Result<Vec<Search>> {
    let mut finished = Vec::new();
    while !searches.is_empty() {
        let step = advance(&mut cluster, leader, &mut searches);
        let outcome = match deadline {
            Some(deadline) => timeout_at(deadline, step).await.ok(),
            None => Some(step.await),
        };
        match outcome {
            Some(Ok(resolved)) => on_progress(resolved),
            Some(Err(error)) if !error.is_unreachable() => return Err(error),
            _ => break,
        }
        finished.extend(searches.extract_if(.., |search| search.offsets.is_empty()));
    }
    finished.append(&mut searches);
    Ok(finished)
}

/// Advances the searches with one request. The first search always advances or ends, because a broker returns the
/// first batch of a response even if it exceeds the limits. Returns the number of offsets that need no more requests.
async fn advance(cluster: &mut ClusterClient, leader: i32, searches: &mut [Search]) -> Result<u64> {
    let mut bytes = 0;
    let fits = |search: &&Search| {
        bytes += search.bytes_max;
        bytes <= FETCH_BYTES_MAX
    };
    let count = searches.iter().take_while(fits).count();
    let searches = &mut searches[..count];
    let to = Destination::Node(leader);
    let version = cluster.version_for(to, &FetchRequest::default().into()).await?;
    let partitions: Vec<_> = searches.iter().map(Search::request).collect();
    let request = request::build(version, &partitions, Duration::ZERO, false)
        .with_min_bytes(0)
        .with_max_bytes(FETCH_BYTES_MAX as i32);
    let (mut responses, mut resolved) = (Responses::new(cluster.call(to, request).await?), 0);
    for (index, search) in searches.iter_mut().enumerate() {
        let before = search.offsets.len();
        match responses.take(&search.partition_id, search.topic_id) {
            Some(data) if data.error_code == 0 && search.position() < data.high_watermark => {
                search.read(data.records.as_deref().unwrap_or_default(), index == 0);
            }
            _ => search.offsets.clear(),
        }
        resolved += (before - search.offsets.len()) as u64;
    }
    Ok(resolved)
}

impl Search {
    /// Starts a search for the first record at or after each of `offsets`, in a log that starts at `skip_to`.
    fn new(partition_id: NamedPartition, topic_id: WireUuid, offsets: BTreeSet<i64>, skip_to: i64) -> Self {
        let (bytes_max, found) = (PARTITION_BYTES_MIN, BTreeMap::new());
        Self { partition_id, topic_id, offsets, skip_to, bytes_max, found, last_record: None }
    }

    /// Returns the result for one of the offsets, in a log whose high watermark is `end`.
    fn first_record(&self, offset: i64, end: i64) -> FirstRecord {
        match self.found.get(&offset) {
            Some(&timestamp) => FirstRecord::At(timestamp),
            None if self.last_record < Some(offset) && self.skip_to >= end => FirstRecord::NoneBefore(end),
            None => FirstRecord::Unknown,
        }
    }

    fn position(&self) -> i64 {
        self.offsets.first().map_or(self.skip_to, |first| self.skip_to.max(*first))
    }

    fn request(&self) -> PartitionRequest<'_> {
        let (id, offset, max_bytes) = (&self.partition_id, self.position(), self.bytes_max as i32);
        PartitionRequest {
            topic: (&id.topic, self.topic_id),
            partition: id.partition,
            offset,
            last_epoch: -1,
            max_bytes,
        }
    }

    /// Reads the batches that start at [`Self::position`]. With `must_advance`, ends the search if there is none.
    fn read(&mut self, bytes: &[u8], must_advance: bool) {
        let (position, before) = (self.position(), self.offsets.len());
        for batch in Batches::new(bytes).map_while(Result::ok) {
            let next = batch.header.next_offset().get();
            if !batch.header.is_control() && self.offsets.first().is_some_and(|first| *first < next) {
                let Ok(records) = batch.records(RECORDS_BYTES_MAX) else { return self.offsets.clear() };
                for record in records.iter().map_while(Result::ok).filter(|it| it.offset.get() >= position) {
                    self.resolve(record.offset.get(), record.timestamp.get());
                }
            }
            self.skip_to = self.skip_to.max(next);
        }
        let batch_bytes = BatchHeader::parse_unchecked(bytes).map_or(0, |header| header.size_bytes);
        let bytes_max = match before - self.offsets.len() {
            0 => self.bytes_max * 8,
            1 => self.bytes_max / 2,
            _ => self.bytes_max * 2,
        };
        self.bytes_max = bytes_max.max(batch_bytes).clamp(PARTITION_BYTES_MIN, PARTITION_BYTES_MAX);
        if must_advance && self.skip_to <= position {
            self.offsets.clear();
        }
    }

    /// Gives the timestamp of the record at `offset` to all offsets up to it.
    fn resolve(&mut self, offset: i64, timestamp: i64) {
        self.last_record = Some(offset);
        while let Some(first) = self.offsets.first().copied().filter(|first| *first <= offset) {
            self.offsets.remove(&first);
            // A record may have no timestamp (-1), as in message format 0.
            if timestamp >= 0 {
                self.found.insert(first, timestamp);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, Timestamp};
    use records::batch::{BatchBuilder, NewRecord};

    use super::{FirstRecord, NamedPartition, PARTITION_BYTES_MIN, Search, WireUuid};

    /// Returns batches of two records at these base offsets. A record's timestamp is its offset times ten.
    fn log(base_offsets: &[i64]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for &base in base_offsets {
            let mut batch = BatchBuilder::new(Offset::new(base), LeaderEpoch::new(0));
            for offset in [base, base + 1] {
                batch.push(&NewRecord { timestamp: Timestamp::new(offset * 10), ..NewRecord::default() });
            }
            batch.finish(&mut bytes).expect("no codec");
        }
        bytes
    }

    fn search(offsets: &[i64], log_start: i64) -> Search {
        Search::new(
            NamedPartition::new("t", 0),
            WireUuid::nil(),
            offsets.iter().copied().collect(),
            log_start,
        )
    }

    #[test]
    fn one_response_serves_all_offsets_that_it_covers_including_deleted_and_compacted_ones() {
        let mut search = search(&[0, 3, 5, 9, 50], 3);
        search.read(&log(&[2, 8]), true);
        assert_eq!(
            search.found.clone().into_iter().collect::<Vec<_>>(),
            [(0, 30), (3, 30), (5, 80), (9, 90)]
        );
        assert_eq!(search.position(), 50);
    }

    #[test]
    fn only_an_offset_after_the_last_record_has_no_record() {
        let mut search = search(&[1, 2], 0);
        search.read(&log(&[0]), true);
        assert_eq!(search.first_record(2, 3), FirstRecord::Unknown);
        // A transaction marker at offset 2 only advances the search.
        search.skip_to = 3;
        assert_eq!(search.first_record(1, 3), FirstRecord::At(10));
        assert_eq!(search.first_record(2, 3), FirstRecord::NoneBefore(3));
    }

    #[test]
    fn a_batch_that_did_not_fit_raises_the_limit_and_only_the_first_search_gives_up() {
        let mut search = search(&[0], 0);
        search.read(&log(&[0])[..20], false);
        assert!(search.bytes_max > PARTITION_BYTES_MIN && search.offsets.len() == 1);
        search.read(&[], true);
        assert!(search.offsets.is_empty() && search.found.is_empty());
    }
}
