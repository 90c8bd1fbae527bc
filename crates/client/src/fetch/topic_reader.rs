//! Sends ListOffsets and Fetch to the leaders of one topic, for a user who waits for a page.
//!
//! A partition that stays unavailable is marked as failed and left out of later requests, so that the others can be
//! shown. Only a denial, or the deletion of the topic, fails a whole call.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use model::ErrorCode;
use records::batch::{BatchError, Batches};
use tokio::time::Instant;
use wire::messages::fetch_response::PartitionData;
use wire::messages::{FetchRequest, FetchResponse, WireUuid};

use super::request::{self, PartitionRequest, RESPONSE_BYTES};
use crate::batch::group_by;
use crate::error::{Error, Resource, Result};
use crate::offsets::{self, EARLIEST, LATEST, LOCAL_START};
use crate::{ClusterClient, Destination, RETRY_BACKOFF};

/// The size of the responses of one round, apart from a first batch that exceeds it.
const ROUND_BYTES: i32 = RESPONSE_BYTES;
/// The size limit of a partition starts low if there are many, and grows with each fetch.
const PARTITION_BYTES: Range<i32> = 8 << 10..1 << 20;
/// The time for which a leader may wait for remote storage.
const FETCH_WAIT: Duration = Duration::from_millis(200);
/// The time for which errors are retried. It is short because the user waits for the other partitions.
const RETRY_TIMEOUT: Duration = Duration::from_millis(700);
/// The time for which a leader may return no records, as it does while it downloads them.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
const OMITTED: &str = "the response omits it";

/// The leaders of a topic, and the state of the requests to them.
pub struct TopicReader {
    client: ClusterClient,
    pub name: String,
    pub id: WireUuid,
    pub is_read_committed: bool,
    /// The number of partitions when the reader was opened.
    pub initial_count: i32,
    partitions: BTreeMap<i32, PartitionState>,
    /// The cause of each failed partition.
    pub failed: BTreeMap<i32, String>,
    has_stale_leaders: bool,
}

struct PartitionState {
    leader: i32,
    fetch_bytes: i32,
    /// The consecutive responses without records. Only the first partition of a request gets a batch above its size
    /// limit, so the highest count goes first.
    empty_count: u32,
    failing_since: Option<Instant>,
}

/// The offsets that bound a partition.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    pub start: i64,
    /// The last stable offset with `read_committed`, and else the high watermark.
    pub end: i64,
    pub high_watermark: i64,
}

/// The result of a fetch for one partition.
pub enum Fetched {
    Batches(Box<PartitionData>),
    /// Compaction has removed all batches of the requested offsets.
    Nothing,
    OutOfRange,
}

/// An error that applies to the whole topic.
#[derive(Debug, thiserror::Error)]
pub enum TopicError {
    #[error("the topic {0} does not exist")]
    Unknown(String),
    /// The topic was deleted, and possibly recreated, after the reader was opened.
    #[error("the topic {0} was deleted")]
    Deleted(String),
    #[error(transparent)]
    Other(#[from] Error),
}

type TopicResult<T> = Result<T, TopicError>;

impl TopicReader {
    /// Loads the topic's id and leaders.
    pub async fn open(client: ClusterClient, name: &str, is_read_committed: bool) -> TopicResult<Self> {
        let mut reader = Self {
            client,
            name: name.to_owned(),
            id: WireUuid::nil(),
            is_read_committed,
            initial_count: 0,
            partitions: BTreeMap::new(),
            failed: BTreeMap::new(),
            has_stale_leaders: false,
        };
        reader.load_metadata().await??;
        reader.initial_count = reader.partition_count();
        Ok(reader)
    }

    pub fn partition_count(&self) -> i32 {
        self.partitions.len() as i32
    }

    pub fn leader(&self, partition: i32) -> Option<i32> {
        self.partitions.get(&partition).map(|state| state.leader).filter(|leader| *leader >= 0)
    }

    /// Reloads the leaders. Keeps the known ones if no broker responds.
    pub async fn refresh(&mut self) -> TopicResult<()> {
        self.has_stale_leaders = false;
        self.load_metadata().await.unwrap_or(Ok(()))
    }

    async fn load_metadata(&mut self) -> Result<TopicResult<()>> {
        let response = self.client.metadata(Some(std::slice::from_ref(&self.name)), false).await?;
        let found = response.topics.into_iter().next().ok_or_else(Error::unexpected_response)?;
        let code = ErrorCode::from_code(found.error_code);
        if code == ErrorCode::UnknownTopicOrPartition
            || !self.id.is_nil() && !code.is_error() && self.id != found.topic_id
        {
            let error = if self.partitions.is_empty() { TopicError::Unknown } else { TopicError::Deleted };
            return Ok(Err(error(self.name.clone())));
        }
        if code.is_error() {
            return Ok(Err(self.error(code, "Describe")));
        }
        self.id = found.topic_id;
        let fetch_bytes =
            (ROUND_BYTES / 2 / (found.partitions.len() as i32).max(16)).max(PARTITION_BYTES.start);
        for partition in found.partitions {
            let leader = partition.leader_id.0;
            let new = PartitionState { leader, fetch_bytes, empty_count: 0, failing_since: None };
            let state = self.partitions.entry(partition.partition_index).or_insert(new);
            if state.leader != leader {
                (state.leader, state.failing_since) = (leader, None);
            }
        }
        Ok(Ok(()))
    }

    /// Returns the error of the whole topic. `operation` is the ACL operation that the request needs.
    fn error(&self, code: ErrorCode, operation: &str) -> TopicError {
        let message = match code {
            ErrorCode::TopicAuthorizationFailed => Some(format!("{operation} is denied")),
            ErrorCode::InvalidTopicException => Some("the name is invalid".to_owned()),
            _ => None,
        };
        Resource::topic(&self.name).error("access the topic", code, message.as_deref()).into()
    }

    /// Returns the bounds of the available partitions.
    pub async fn bounds(&mut self, partitions: &[i32]) -> TopicResult<BTreeMap<i32, Bounds>> {
        let starts = self.list_offsets(partitions, EARLIEST).await?;
        let mut bounds = self.ends(partitions).await?;
        for (partition, bounds) in &mut bounds {
            bounds.start = starts.get(partition).map_or(0, |start| bounds.end.min(*start));
        }
        Ok(bounds)
    }

    /// Like [`Self::bounds`], but with 0 as the start.
    pub async fn ends(&mut self, partitions: &[i32]) -> TopicResult<BTreeMap<i32, Bounds>> {
        // In this order, the last stable offset is the lower one only if a transaction is open.
        let high_watermarks = self.list_offsets_as(partitions, LATEST, false).await?;
        let ends = match self.is_read_committed {
            true => self.list_offsets(partitions, LATEST).await?,
            false => high_watermarks.clone(),
        };
        let bounds = |(partition, end): (i32, i64)| {
            Some((
                partition,
                Bounds { start: 0, end, high_watermark: end.max(*high_watermarks.get(&partition)?) },
            ))
        };
        Ok(ends.into_iter().filter_map(bounds).collect())
    }

    /// Returns the offsets of the available partitions for a timestamp; -1 if no record is that recent.
    pub async fn list_offsets(
        &mut self,
        partitions: &[i32],
        timestamp: i64,
    ) -> TopicResult<BTreeMap<i32, i64>> {
        self.list_offsets_as(partitions, timestamp, self.is_read_committed).await
    }

    async fn list_offsets_as(
        &mut self,
        partitions: &[i32],
        timestamp: i64,
        is_read_committed: bool,
    ) -> TopicResult<BTreeMap<i32, i64>> {
        let mut found = BTreeMap::new();
        loop {
            let is_pending = |it: &i32| !found.contains_key(it) && !self.failed.contains_key(it);
            let pending: Vec<i32> = partitions.iter().copied().filter(is_pending).collect();
            if pending.is_empty() {
                return Ok(found);
            }
            self.refresh_if_stale().await?;
            let (started, groups) = (Instant::now(), self.by_leader(pending));
            let requests = groups
                .iter()
                .map(|(leader, led)| self.send_list_offsets(*leader, led, timestamp, is_read_committed));
            let responses = join_all(requests).await;
            for (led, response) in groups.values().zip(responses) {
                for &partition in led {
                    match response.as_ref().map(|results| results.get(&partition)) {
                        Ok(Some(Ok(offset))) => {
                            found.insert(partition, *offset);
                            self.state(partition).failing_since = None;
                        }
                        Ok(Some(Err(code))) => self.note_code(partition, *code, started)?,
                        Ok(None) => self.note_failure(partition, OMITTED, started, RETRY_TIMEOUT),
                        Err(error) => {
                            self.note_failure(partition, &error.to_string(), started, RETRY_TIMEOUT)
                        }
                    }
                }
            }
        }
    }

    /// Fails unless the user may read the topic. ListOffsets needs only Describe, so a denial would otherwise show
    /// at the first fetch, and never for an empty topic.
    pub async fn authorize(&mut self, bounds: &BTreeMap<i32, Bounds>) -> TopicResult<()> {
        let Some((&partition, bounds)) = bounds.first_key_value() else { return Ok(()) };
        let leader = self.state(partition).leader;
        let Ok(response) = self.send_fetch(leader, &[(partition, bounds.end, 1)], Duration::ZERO).await
        else {
            return Ok(());
        };
        let denial = ErrorCode::TopicAuthorizationFailed;
        let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
        if results.any(|data| data.error_code == denial.code()) {
            Err(self.error(denial, "Read"))
        } else {
            Ok(())
        }
    }

    /// Fetches from the start of each range, for as many of the first partitions as fit one round. A partition without
    /// a result either has failed or must be fetched again.
    pub async fn fetch(&mut self, wanted: &[(i32, Range<i64>)]) -> TopicResult<Vec<(i32, Fetched)>> {
        self.refresh_if_stale().await?;
        let mut budget = ROUND_BYTES;
        let fitting = wanted.iter().take_while(|(partition, _)| {
            budget -= self.partitions[partition].fetch_bytes;
            budget >= 0
        });
        let ranges: BTreeMap<i32, Range<i64>> = fitting.cloned().collect();
        let mut groups = self.by_leader(ranges.keys().copied().collect());
        for led in groups.values_mut() {
            led.sort_by_key(|partition| std::cmp::Reverse(self.partitions[partition].empty_count));
        }
        let started = Instant::now();
        let one = |it: &i32| (*it, ranges[it].start, self.partitions[it].fetch_bytes);
        let requested: Vec<(i32, Vec<_>)> =
            groups.iter().map(|(leader, led)| (*leader, led.iter().map(one).collect())).collect();
        let responses =
            join_all(requested.iter().map(|(leader, led)| self.send_fetch(*leader, led, FETCH_WAIT))).await;
        let mut fetched = Vec::new();
        for (led, response) in groups.values().zip(responses) {
            let empty = self.receive(led, response, started, &mut fetched).await?;
            self.explain_empty(empty, &ranges, started, &mut fetched).await;
        }
        Ok(fetched)
    }

    /// Adds the results of one response to `fetched`. Returns the partitions that are empty although no size limit
    /// applied, with their visible ends.
    async fn receive(
        &mut self,
        led: &[i32],
        response: Result<FetchResponse>,
        started: Instant,
        fetched: &mut Vec<(i32, Fetched)>,
    ) -> TopicResult<Vec<(i32, i64)>> {
        let response = match response {
            Ok(response) => response,
            Err(error) => {
                let cause = error.to_string();
                led.iter()
                    .for_each(|partition| self.note_failure(*partition, &cause, started, RETRY_TIMEOUT));
                return Ok(Vec::new());
            }
        };
        let throttle = Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0));
        tokio::time::sleep(throttle).await;
        let results = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let mut results: BTreeMap<i32, PartitionData> =
            results.map(|data| (data.partition_index, data)).collect();
        let (mut empty, mut is_limited) = (Vec::new(), !throttle.is_zero());
        for &partition in led {
            let Some(data) = results.remove(&partition) else {
                if throttle.is_zero() {
                    self.note_failure(partition, OMITTED, started, RETRY_TIMEOUT);
                }
                continue;
            };
            let first = Batches::new(data.records.as_deref().unwrap_or_default()).next();
            let has_batch = !matches!(first, None | Some(Err(BatchError::Partial { .. })));
            let visible_end =
                if self.is_read_committed { data.last_stable_offset } else { data.high_watermark };
            let state = self.state(partition);
            state.fetch_bytes = (state.fetch_bytes * if has_batch { 2 } else { 8 }).min(PARTITION_BYTES.end);
            match ErrorCode::from_code(data.error_code) {
                ErrorCode::None if has_batch => {
                    (state.empty_count, state.failing_since, is_limited) = (0, None, true);
                    fetched.push((partition, Fetched::Batches(Box::new(data))));
                }
                ErrorCode::None if is_limited => state.empty_count += 1,
                ErrorCode::None if first.is_none() => empty.push((partition, visible_end)),
                ErrorCode::None => self.note_code(partition, ErrorCode::CorruptMessage, started)?,
                ErrorCode::OffsetOutOfRange => fetched.push((partition, Fetched::OutOfRange)),
                code => self.note_code(partition, code, started)?,
            }
        }
        Ok(empty)
    }

    /// Distinguishes offsets without batches from those that the leader is still downloading or replicating.
    async fn explain_empty(
        &mut self,
        empty: Vec<(i32, i64)>,
        ranges: &BTreeMap<i32, Range<i64>>,
        started: Instant,
        fetched: &mut Vec<(i32, Fetched)>,
    ) {
        let partitions: Vec<i32> = empty.iter().map(|(partition, _)| *partition).collect();
        let Some(leader) = partitions.first().map(|first| self.partitions[first].leader) else { return };
        let local_starts =
            self.send_list_offsets(leader, &partitions, LOCAL_START, false).await.unwrap_or_default();
        for (partition, visible_end) in empty {
            let range = &ranges[&partition];
            // A broker that does not know this timestamp has no tiered storage.
            let is_local = local_starts.get(&partition).is_some_and(|start| {
                start.map_or_else(|code| code == ErrorCode::UnsupportedVersion, |start| start <= range.start)
            });
            if visible_end < range.end {
                self.note_failure(partition, "the end of its log has moved back", started, STALL_TIMEOUT);
            } else if is_local {
                self.state(partition).failing_since = None;
                fetched.push((partition, Fetched::Nothing));
            } else {
                self.note_failure(partition, "remote storage does not respond", started, STALL_TIMEOUT);
            }
        }
    }

    /// `partitions` has the index, the offset and the size limit of each.
    async fn send_fetch(
        &self,
        leader: i32,
        partitions: &[(i32, i64, i32)],
        wait: Duration,
    ) -> Result<FetchResponse> {
        let (mut client, to) = self.client_for(leader)?;
        let version = client.version_for(to, &FetchRequest::default().into()).await?;
        let topic = (self.name.as_str(), self.id);
        let one = |&(partition, offset, max_bytes)| PartitionRequest {
            topic,
            partition,
            offset,
            last_epoch: -1,
            max_bytes,
        };
        let partitions: Vec<_> = partitions.iter().map(one).collect();
        client.call(to, request::build(version, &partitions, wait, self.is_read_committed)).await
    }

    async fn send_list_offsets(
        &self,
        leader: i32,
        partitions: &[i32],
        timestamp: i64,
        is_read_committed: bool,
    ) -> Result<BTreeMap<i32, Result<i64, ErrorCode>>> {
        let (mut client, to) = self.client_for(leader)?;
        let request =
            offsets::request(partitions.iter().map(|it| (self.name.as_str(), *it, timestamp)).collect())
                .with_isolation_level(i8::from(is_read_committed))
                .with_timeout_ms(STALL_TIMEOUT.as_millis() as i32);
        let results = offsets::results(client.call(to, request).await?);
        Ok(results.into_iter().map(|(id, result)| (id.partition, result)).collect())
    }

    /// Returns a client of its own for a request to a leader, so that requests can run concurrently.
    pub(crate) fn client_for(&self, leader: i32) -> Result<(ClusterClient, Destination)> {
        if leader < 0 {
            return Err(Error::Unavailable("there is no leader; check the brokers".to_owned()));
        }
        Ok((self.client.fork(), Destination::Node(leader)))
    }

    async fn refresh_if_stale(&mut self) -> TopicResult<()> {
        if self.has_stale_leaders {
            tokio::time::sleep(RETRY_BACKOFF).await;
            self.refresh().await?;
        }
        Ok(())
    }

    fn by_leader(&self, partitions: Vec<i32>) -> BTreeMap<i32, Vec<i32>> {
        group_by(partitions.into_iter().map(|partition| (self.partitions[&partition].leader, partition)))
    }

    fn note_code(&mut self, partition: i32, code: ErrorCode, started: Instant) -> TopicResult<()> {
        if code == ErrorCode::TopicAuthorizationFailed {
            return Err(self.error(code, "Read"));
        }
        let timeout = if code.is_retriable() { RETRY_TIMEOUT } else { Duration::ZERO };
        self.note_failure(partition, &format!("the leader returned {}", code.name()), started, timeout);
        Ok(())
    }

    fn note_failure(&mut self, partition: i32, cause: &str, started: Instant, timeout: Duration) {
        self.has_stale_leaders = true;
        if self.state(partition).failing_since.get_or_insert(started).elapsed() >= timeout {
            self.failed.insert(partition, cause.to_owned());
        }
    }

    fn state(&mut self, partition: i32) -> &mut PartitionState {
        self.partitions.get_mut(&partition).expect("only existing partitions are requested")
    }
}
