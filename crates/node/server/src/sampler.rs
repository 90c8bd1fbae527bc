//! Samples the node's traffic, latency, disk use and consumer lag for the web console.
//!
//! The sampler only reads counters that exist anyway, so it adds nothing to the path of a request. Its three
//! loops are independent, because a hung disk or an unresponsive leader must not stop the other samples.

use std::sync::Arc;
use std::time::Duration;

use data_plane::TrafficCounter;
use diagnosis::statistics::{OffsetLag, STEP_MS};
use futures_util::future::BoxFuture;
use locks::watch;
use metrics::HistogramSnapshot;
use private_rpc::diagnosis::{LatencyBucket, StatisticsSample};
use tokio::time::{Instant, sleep};

use crate::consumer_lag::{ConsumerLag, LagMonitor};
use crate::context::{NodeContext, Samples};
use crate::inspect::CommittedOffset;
use crate::node::Node;

/// The time by which a timer may fire early according to the wall clock.
const EARLY_MAX_MS: i64 = 100;
const DISK_INTERVAL: Duration = Duration::from_secs(30);
/// The wait for leaders that were too slow for a measurement of lag. Their results are valid for 3 s.
const LAG_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The requests that nodes send to each other all the time.
const INTERNAL_REQUESTS: [&str; 3] = ["FetchFollower", "Quorum", "BrokerHeartbeat"];
const TRAFFIC: [TrafficCounter; 3] =
    [TrafficCounter::BytesIn, TrafficCounter::RecordsIn, TrafficCounter::BytesOut];

/// The used and the total bytes of a disk.
type DiskUse = (i64, i64);

/// The request counters since startup.
#[derive(Default)]
struct RequestTotals {
    count: u64,
    produce: HistogramSnapshot,
    fetch: HistogramSnapshot,
}

impl Node {
    /// Samples the node until the future is dropped. Diagnostic requests return the last hour of samples.
    pub fn sample_statistics(self: Arc<Self>) -> BoxFuture<'static, ()> {
        let samples = self.context().diagnosis.samples.get_or_init(Arc::default).clone();
        Box::pin(async move {
            if self.context().broker.is_some() {
                let disk = watch::Sender::default();
                tokio::join!(
                    sample_traffic(&self, &samples, &disk),
                    sample_disks(&self, &disk),
                    Box::pin(sample_lag(&self, &samples))
                );
            }
            std::future::pending().await
        })
    }
}

/// Takes a sample at each multiple of [`STEP_MS`] on the wall clock.
async fn sample_traffic(node: &Node, samples: &Samples, disk: &watch::Sender<DiskUse>) {
    let Some(broker) = &node.context().broker else { return };
    let now = || node.context().clock.wall().get();
    let last_step = |time: i64| (time + EARLY_MAX_MS) / STEP_MS * STEP_MS;
    let (mut before, mut sampled_at) = (RequestTotals::default(), Instant::now());
    loop {
        let time = now();
        sleep(Duration::from_millis((last_step(time) + STEP_MS - time).unsigned_abs())).await;
        let (totals, elapsed) = (request_totals(node), sampled_at.elapsed());
        let (disk_used_bytes, disk_total_bytes) = *disk.borrow();
        let sample = StatisticsSample {
            time: last_step(now()) - STEP_MS,
            duration_ms: saturated(elapsed.as_millis() as u64).max(1),
            requests: totals.count.saturating_sub(before.count) as i64,
            connections: saturated(node.connections().values().sum::<usize>() as u64),
            disk_used_bytes,
            disk_total_bytes,
            produce_latency: buckets(&totals.produce.since(&before.produce)),
            fetch_latency: buckets(&totals.fetch.since(&before.fetch)),
            ..StatisticsSample::default()
        };
        let counters = broker.data.partition_traffic(TRAFFIC);
        samples.traffic().record(sample, counters);
        (before, sampled_at) = (totals, sampled_at + elapsed);
    }
}

fn request_totals(node: &Node) -> RequestTotals {
    let mut totals = RequestTotals::default();
    for requests in node.requests().into_iter().filter(|it| !INTERNAL_REQUESTS.contains(&it.name.as_str())) {
        totals.count += requests.total.count();
        match requests.name.as_str() {
            "Produce" => totals.produce = requests.total,
            // The rest of a fetch's time is mostly its wait for new records.
            "FetchConsumer" | "ShareFetch" => totals.fetch.merge(&requests.local),
            _ => {}
        }
    }
    totals
}

fn buckets(times: &HistogramSnapshot) -> Vec<LatencyBucket> {
    times
        .buckets()
        .map(|(micros, count)| LatencyBucket { micros: saturated(micros), count: saturated(count) })
        .collect()
}

fn saturated(value: u64) -> i32 {
    i32::try_from(value).unwrap_or(i32::MAX)
}

async fn sample_disks(node: &Node, latest: &watch::Sender<DiskUse>) {
    loop {
        let context = node.shared_context();
        latest.send_replace(node.context().blocking.run(move || fullest_disk(&context)).await);
        sleep(DISK_INTERVAL).await;
    }
}

fn fullest_disk(context: &NodeContext) -> DiskUse {
    let disk = &context.diagnosis.disk;
    let disks = context.config.log_dirs.iter().filter_map(|dir| {
        let (free, total) = (disk.free_bytes(dir).ok()?, disk.total_bytes(dir).ok()?);
        (total > 0).then_some((i64::try_from(total.saturating_sub(free)).ok()?, i64::try_from(total).ok()?))
    });
    let share = |(used, total): &DiskUse| *used as f64 / *total as f64;
    disks.max_by(|one, other| share(one).total_cmp(&share(other))).unwrap_or_default()
}

async fn sample_lag(node: &Node, samples: &Arc<Samples>) {
    let (monitor, context) = (LagMonitor::default(), node.context());
    let mut interval = lag_interval(0);
    loop {
        sleep(interval).await;
        let mut committed = node.groups().await.committed;
        let versioned = node.metadata();
        committed.retain(|it| it.offset.get() >= 0 && versioned.image.topic(&it.topic).is_some());
        interval = lag_interval(committed.len());
        let lags = measure_lag(node, &monitor, &committed).await;
        let (samples, now) = (samples.clone(), context.clock.wall().get());
        let record = move || {
            let offsets = committed.into_iter().zip(lags).filter_map(|(it, lag)| {
                Some(OffsetLag {
                    topic: versioned.image.topic(&it.topic)?.id,
                    group: it.group,
                    partition: it.partition,
                    offset: it.offset.get(),
                    records: lag.records,
                    age_ms: lag.time.map(|time| time.as_millis() as i64),
                })
            });
            let offsets = offsets.collect();
            samples.lag().record(now, offsets);
        };
        context.blocking.run(record).await;
    }
}

/// Measures again if a lag is unknown, because a leader's late results expire before the next interval.
async fn measure_lag(node: &Node, monitor: &LagMonitor, committed: &[CommittedOffset]) -> Vec<ConsumerLag> {
    let mut lags = monitor.measure(node, committed).await;
    if lags.iter().any(|lag| lag.time.is_none()) {
        sleep(LAG_RETRY_DELAY).await;
        for (lag, next) in lags.iter_mut().zip(monitor.measure(node, committed).await) {
            *lag = if next.records.is_some() { next } else { *lag };
        }
    }
    lags
}

/// Returns the time between measurements of lag, whose cost grows with the number of committed offsets.
fn lag_interval(offsets: usize) -> Duration {
    Duration::from_secs(match offsets {
        0..=200 => 5,
        201..=20_000 => 15,
        _ => 60,
    })
}
