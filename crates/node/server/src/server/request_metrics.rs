//! Request metrics: counts, sizes, errors, and the time spent in each stage.
//!
//! ```text
//!   read | first stage | second stage: replicas, data, the controller | send records  |
//!        |--- local ---|------------------ remote --------------------|--- sending ---|
//!        |------------------------------- total --------------------------------------|
//! ```
//!
//! Each connection thread has its own counters, so threads never contend. A response without records counts
//! as sent when it is buffered, although it is written together with the next ones.

use std::collections::BTreeMap;
use std::sync::{OnceLock, PoisonError};

use locks::Mutex;
use metrics::{Counter, Histogram, HistogramSnapshot};
use model::ErrorCode;
use tokio::time::Instant;
use wire::api::{self, ApiKey};
use wire::messages::{RequestKind, ResponseKind};
use wire::server::{Body, Request};

use crate::quotas::is_inter_node_request;

/// An upper bound of the API keys.
const KEYS_MAX: usize = 128;
/// The slot for follower fetches, which are counted separately because they wait whenever there is nothing to
/// replicate.
const FOLLOWER_FETCH: usize = KEYS_MAX;
/// The slot that the quorum's internal requests share.
const QUORUM: usize = KEYS_MAX + 1;
/// An upper bound of the API versions.
const VERSIONS_MAX: usize = 24;

/// One thread's counters for one request type.
#[derive(Default)]
struct RequestCounters {
    versions: [Counter; VERSIONS_MAX],
    request_bytes: Counter,
    response_bytes: Counter,
    total: Histogram,
    local: Histogram,
    remote: Histogram,
    sending: Histogram,
}

/// One thread's counters, allocated on first use because most APIs are never requested.
struct ThreadCounters([OnceLock<Box<RequestCounters>>; QUORUM + 1]);

/// The request metrics since startup.
pub(super) struct RequestMetrics {
    threads: Vec<ThreadCounters>,
    /// The error counts by slot and error code. Errors are rare enough for a lock.
    errors: Mutex<BTreeMap<(usize, i16), u64>>,
}

/// The timing of one request.
#[derive(Clone, Copy)]
pub(super) struct RequestTiming {
    slot: usize,
    version: i16,
    bytes: usize,
    started_at: Instant,
    /// The start of the second stage, if there is one.
    second_stage_at: Option<Instant>,
}

/// The statistics of one request type.
#[derive(Clone, Debug, Default)]
pub struct RequestInspection {
    /// The request name, as in Kafka's metrics.
    pub name: String,
    /// The number of requests per version.
    pub versions: Vec<(i16, u64)>,
    /// The number of errors in responses, by Kafka's error name. Each failed part of a request counts.
    pub errors: Vec<(&'static str, u64)>,
    /// The total size of the requests, in bytes.
    pub request_bytes: u64,
    /// The total size of the responses, in bytes.
    pub response_bytes: u64,
    /// The time from reading a request to sending its response.
    pub total: HistogramSnapshot,
    /// The time in the first stage.
    pub local: HistogramSnapshot,
    /// The time in the second stage, for requests that have one.
    pub remote: HistogramSnapshot,
    /// The time spent sending records.
    pub sending: HistogramSnapshot,
}

impl RequestTiming {
    /// Starts the timing of a request of `bytes` bytes that was read at `started_at`.
    pub(super) fn new(request: &Request, bytes: usize, started_at: Instant) -> Self {
        let is_follower_fetch = match &request.body {
            Body::Message(message) => {
                matches!(**message, RequestKind::Fetch(_)) && is_inter_node_request(message)
            }
            _ => false,
        };
        let slot = match usize::try_from(request.api_key) {
            _ if is_follower_fetch => FOLLOWER_FETCH,
            Ok(key) if key < KEYS_MAX => key,
            _ => QUORUM,
        };
        Self { slot, version: request.version, bytes, started_at, second_stage_at: None }
    }

    /// Records the start of the second stage.
    pub(super) fn start_second_stage(&mut self) {
        self.second_stage_at = Some(Instant::now());
    }
}

impl RequestMetrics {
    /// Creates the counters for `threads` connection threads.
    pub(super) fn new(threads: usize) -> Self {
        let thread = || ThreadCounters(std::array::from_fn(|_| OnceLock::new()));
        Self { threads: (0..threads.max(1)).map(|_| thread()).collect(), errors: Mutex::default() }
    }

    /// Records a request whose response of `bytes` bytes was ready at `responded_at`. If it had records,
    /// `sent` is the time when they were written.
    pub(super) fn record(
        &self,
        thread: usize,
        timing: &RequestTiming,
        responded_at: Instant,
        bytes: usize,
        sent: Option<Instant>,
    ) {
        let counts = self.threads[thread].0[timing.slot].get_or_init(Box::default);
        if let Some(version) = usize::try_from(timing.version).ok().and_then(|it| counts.versions.get(it)) {
            version.add(1);
        }
        counts.request_bytes.add(timing.bytes as u64);
        counts.response_bytes.add(bytes as u64);
        counts.total.record(sent.unwrap_or(responded_at) - timing.started_at);
        counts.local.record(timing.second_stage_at.unwrap_or(responded_at) - timing.started_at);
        if let Some(since) = timing.second_stage_at {
            counts.remote.record(responded_at - since);
        }
        if let Some(sent) = sent {
            counts.sending.record(sent - responded_at);
        }
    }

    /// Counts the errors in a response. Returns whether it has any.
    pub(super) fn record_errors(&self, timing: &RequestTiming, response: &ResponseKind) -> bool {
        let mut has_errors = false;
        wire::errors::each_code(response, |code| {
            let mut errors = self.errors.lock().unwrap_or_else(PoisonError::into_inner);
            *errors.entry((timing.slot, code)).or_default() += 1;
            has_errors = true;
        });
        has_errors
    }

    /// Returns the statistics of each request type, summed over all threads.
    pub(super) fn inspect(&self) -> Vec<RequestInspection> {
        let errors = self.errors.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let of_slot = |slot: usize| {
            let counters: Vec<&RequestCounters> =
                self.threads.iter().filter_map(|it| it.0[slot].get().map(|it| &**it)).collect();
            let errors = errors.range((slot, i16::MIN)..=(slot, i16::MAX));
            let errors = errors.map(|((_, code), count)| (ErrorCode::from_code(*code).name(), *count));
            (!counters.is_empty())
                .then(|| RequestInspection { errors: errors.collect(), ..sum(name(slot), &counters) })
        };
        (0..=QUORUM).filter_map(of_slot).collect()
    }
}

fn name(slot: usize) -> String {
    const FETCH: usize = ApiKey::Fetch as usize;
    match slot {
        FETCH => "FetchConsumer".to_owned(),
        FOLLOWER_FETCH => "FetchFollower".to_owned(),
        QUORUM => "Quorum".to_owned(),
        key => api::name(i16::try_from(key).expect("API keys fit in an i16")),
    }
}

fn sum(name: String, counters: &[&RequestCounters]) -> RequestInspection {
    let mut all = RequestInspection { name, ..RequestInspection::default() };
    let mut versions = [0; VERSIONS_MAX];
    for counts in counters {
        versions.iter_mut().zip(&counts.versions).for_each(|(sum, count)| *sum += count.get());
        all.request_bytes += counts.request_bytes.get();
        all.response_bytes += counts.response_bytes.get();
        all.total.merge(&counts.total.snapshot());
        all.local.merge(&counts.local.snapshot());
        all.remote.merge(&counts.remote.snapshot());
        all.sending.merge(&counts.sending.snapshot());
    }
    let used = (0..).zip(versions).filter(|(_, count)| *count > 0);
    all.versions = used.collect();
    all
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::{QUORUM, RequestMetrics, RequestTiming};

    #[test]
    fn threads_are_summed_and_stages_add_up_to_the_total() {
        let requests = RequestMetrics::new(2);
        let started_at = Instant::now();
        let at = |millis| started_at + Duration::from_millis(millis);
        let timing = |slot, second_stage_at| RequestTiming {
            slot,
            version: 3,
            bytes: 100,
            started_at,
            second_stage_at,
        };
        requests.record(0, &timing(0, None), at(1), 10, None);
        requests.record(1, &timing(0, Some(at(2))), at(5), 20, Some(at(9)));
        requests.record(1, &timing(QUORUM, None), at(1), 0, None);
        let [produce, quorum] = &requests.inspect()[..] else { panic!("expected two request types") };
        assert_eq!((produce.name.as_str(), quorum.name.as_str()), ("Produce", "Quorum"));
        assert_eq!(
            (&produce.versions[..], produce.request_bytes, produce.response_bytes),
            (&[(3, 2)][..], 200, 30)
        );
        let times = [&produce.local, &produce.remote, &produce.sending, &produce.total];
        let sums = times.map(|times| (times.count(), times.sum().as_millis()));
        assert_eq!(sums, [(2, 3), (1, 3), (1, 4), (2, 10)]);
    }
}
