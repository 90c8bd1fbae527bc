//! Measures lag in time, by fetching the first unconsumed record at each committed offset.
//!
//! A Fetch request covers many partitions, but only one offset of each. It starts at the lowest offset that is
//! still needed, and its records serve all groups whose offsets they cover.

use std::collections::{BTreeMap, BTreeSet};

use model::ErrorCode;
use records::batch::{BatchHeader, Batches};
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{BrokerId, FetchRequest, WireUuid, topic};

use crate::failure::{CommandResult, FailureKind};
use crate::groups::offsets::{self, EARLIEST, partitions_of};
use crate::groups::selection::NamedPartition;
use crate::progress::Progress;
use client::{ClusterClient, Destination};

/// The largest batch that is decompressed.
const RECORDS_BYTES_MAX: usize = 64 << 20;
/// The last Fetch version that identifies topics by name.
const LAST_TOPIC_NAME_VERSION: i16 = 12;
/// The range of the size limit for one partition, and the limit for a request.
const PARTITION_BYTES_MIN: usize = 4 << 10;
const PARTITION_BYTES_MAX: usize = 2 << 20;
const FETCH_BYTES_MAX: usize = 16 << 20;

/// Timestamps by offset.
pub type Timestamps = BTreeMap<i64, i64>;

/// The search for the timestamps in one partition.
pub struct Search {
    pub partition_id: NamedPartition,
    topic_id: WireUuid,
    /// The offsets without a result.
    offsets: BTreeSet<i64>,
    /// The log has no records between the first of `offsets` and this offset.
    skip_to: i64,
    /// The size limit of the next fetch. It adapts to the batch size and to the density of `offsets`.
    bytes_max: usize,
    pub found: Timestamps,
    /// Whether the search has seen a record, with or without a timestamp.
    has_seen_record: bool,
}

/// Returns the timestamp of the first record at or after each offset. An offset whose timestamp is unavailable is
/// omitted, so that the rest of the lag report can still be shown.
pub async fn first_unconsumed_timestamps(
    cluster: &mut ClusterClient,
    from: BTreeMap<NamedPartition, BTreeSet<i64>>,
) -> CommandResult<BTreeMap<NamedPartition, Timestamps>> {
    let topics = from.keys().map(|partition_id| partition_id.topic.clone()).collect();
    let routes = partitions_of(cluster, &topics).await?;
    // If retention deleted the next record, the oldest unconsumed one is at the log start offset.
    let (starts, _) =
        offsets::list_available(cluster, from.keys().cloned().collect(), EARLIEST, false).await?;
    let progress = Progress::items("reading timestamps", from.values().map(|it| it.len() as u64).sum());
    let mut by_leader: BTreeMap<i32, Vec<Search>> = BTreeMap::new();
    for (partition_id, offsets) in from {
        if let (Some(route), Some(&start)) = (routes.get(&partition_id), starts.get(&partition_id)) {
            let search = Search::new(partition_id, route.topic, offsets, start);
            by_leader.entry(route.leader).or_default().push(search);
        }
    }
    let mut timestamps = BTreeMap::new();
    for (leader, mut searches) in by_leader {
        while !searches.is_empty() {
            match advance(cluster, leader, &mut searches).await {
                Ok(resolved) => progress.advance(resolved),
                Err(failure) if failure.kind == FailureKind::Unreachable => {
                    searches.iter_mut().for_each(|search| search.offsets.clear());
                }
                Err(failure) => return Err(failure),
            }
            let finished = searches.extract_if(.., |search| search.is_finished());
            timestamps.extend(finished.map(|search| (search.partition_id, search.found)));
        }
    }
    Ok(timestamps)
}

/// Advances the searches with one request. The first search always advances or ends, because a broker returns the
/// first batch of a response even if it exceeds the limits. Returns the number of offsets that need no more requests.
pub async fn advance(
    cluster: &mut ClusterClient,
    leader: i32,
    searches: &mut [Search],
) -> CommandResult<u64> {
    let mut bytes = 0;
    let fits = |search: &&Search| {
        bytes += search.bytes_max;
        bytes <= FETCH_BYTES_MAX
    };
    let count = searches.iter().take_while(fits).count();
    let searches = &mut searches[..count];
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_bytes(FETCH_BYTES_MAX as i32)
        .with_session_epoch(-1);
    let to = Destination::Node(leader);
    let uses_ids = cluster.version_for(to, &request.clone().into()).await? > LAST_TOPIC_NAME_VERSION;
    let topics =
        searches.chunk_by(|one, next| one.partition_id.topic == next.partition_id.topic).map(|chunk| {
            let fetch_topic =
                FetchTopic::default().with_partitions(chunk.iter().map(Search::request).collect());
            match uses_ids {
                true => fetch_topic.with_topic_id(chunk[0].topic_id),
                false => fetch_topic.with_topic(topic(&chunk[0].partition_id.topic)),
            }
        });
    let request = request.with_topics(topics.collect());
    let response = cluster.call(to, request).await?;
    let mut resolved = 0;
    let mut results = BTreeMap::new();
    for it in &response.responses {
        let key = |index| (it.topic_id, it.topic.as_str(), index);
        results.extend(it.partitions.iter().map(|data| (key(data.partition_index), data)));
    }
    for (index, search) in searches.iter_mut().enumerate() {
        let NamedPartition { topic, partition } = search.partition_id.clone();
        let key =
            if uses_ids { (search.topic_id, "", partition) } else { (WireUuid::nil(), &*topic, partition) };
        let before = search.offsets.len();
        match results.get(&key).map(|data| (ErrorCode::from_code(data.error_code), data)) {
            Some((ErrorCode::None, data)) if search.position() < data.high_watermark => {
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
    pub fn new(
        partition_id: NamedPartition,
        topic_id: WireUuid,
        offsets: BTreeSet<i64>,
        skip_to: i64,
    ) -> Self {
        let (bytes_max, found) = (PARTITION_BYTES_MIN, Timestamps::new());
        Self { partition_id, topic_id, offsets, skip_to, bytes_max, found, has_seen_record: false }
    }

    /// Whether the search needs no more requests.
    pub fn is_finished(&self) -> bool {
        self.offsets.is_empty()
    }

    /// Whether the search has reached `end` without seeing a record, as if only transaction markers are left.
    pub fn has_no_record_before(&self, end: i64) -> bool {
        !self.has_seen_record && self.skip_to >= end
    }

    fn position(&self) -> i64 {
        self.offsets.first().map_or(self.skip_to, |first| self.skip_to.max(*first))
    }

    fn request(&self) -> FetchPartition {
        FetchPartition::default()
            .with_partition(self.partition_id.partition)
            .with_current_leader_epoch(-1)
            .with_fetch_offset(self.position())
            .with_partition_max_bytes(self.bytes_max as i32)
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
        self.has_seen_record = true;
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

    use super::{NamedPartition, PARTITION_BYTES_MIN, Search, WireUuid};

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
    fn a_batch_that_did_not_fit_raises_the_limit_and_only_the_first_search_gives_up() {
        let mut search = search(&[0], 0);
        search.read(&log(&[0])[..20], false);
        assert!(search.bytes_max > PARTITION_BYTES_MIN && search.offsets.len() == 1);
        search.read(&[], true);
        assert!(search.offsets.is_empty() && search.found.is_empty());
    }
}
