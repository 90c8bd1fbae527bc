//! The p99 latency of a paced producer, alone and beside background work on the same node.
//!
//! Only requests that were due while the work ran are counted: from the server's first large read until the
//! work's result is complete. A run fails if the work does not start or finish while the producer is running.

mod background;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::load::latencies::Latencies;
use crate::load::open_loop;
use crate::load::schedule::Schedule;
use crate::report::Measurement;
use crate::scenario::fixed_rate::warm_up_at;
use crate::scenario::workload::{ProduceWorkload, WorkloadTopic};
use crate::scenario::{Scale, Scenario};
use crate::server::{BenchCluster, ClusterProfile};

use background::BackgroundWork;

const WORKLOAD: ProduceWorkload = ProduceWorkload { connections: 2, ..ProduceWorkload::SINGLE_ALL };
const PER_SECOND: u32 = 2_000;
/// Time for which the producer runs before the work is started.
const LEAD_TIME: Duration = Duration::from_millis(300);
/// Time limit for the producer, and so for the work.
const PRODUCER_DURATION_MAX: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Bytes read in one `POLL_INTERVAL` that show that the work has started. The producer sends far less.
const STARTED_BYTES_MIN: u64 = 128 << 10;

/// Writes the data for the work to the topic with the given name.
type Prepare = fn(&BenchCluster<'_>, &'static str, &Scale) -> Result<BackgroundWork>;

/// Returns one scenario for each kind of work.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, prepare: Prepare| Scenario {
        profile: ClusterProfile::Maintenance,
        ..Scenario::shared(name, description, 1, move |cluster, scale| run(cluster, scale, prepare))
    };
    vec![
        Scenario {
            has_floor: true,
            ..scenario(
                "beside-cold-reader",
                "one node, 2,000 records/s, acks=all: p99 alone and while a consumer reads 3 GiB from disk",
                background::cold_reader,
            )
        },
        scenario("beside-compaction", "the same while 1 GiB is compacted", background::compaction),
        Scenario {
            has_kafka: false,
            ..scenario(
                "beside-upload",
                "the same while 2 GiB are uploaded to a directory (not Kafka)",
                background::upload,
            )
        },
        Scenario {
            has_kafka: false,
            has_baseline: false,
            is_exclusive: true,
            ..scenario(
                "beside-scrub",
                "the same while the scrub reads 256 MiB at its default rate (not Kafka)",
                background::scrub,
            )
        },
    ]
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale, prepare: Prepare) -> Result<Vec<Measurement>> {
    let mut hot = WorkloadTopic::create(cluster, "hot", WORKLOAD, scale)?;
    hot.warm_up(cluster, scale)?;
    // A tenth of the work warms up its code.
    let rehearsal = prepare(cluster, "small", &Scale { short: true, ..*scale })?;
    (rehearsal.run)(cluster)?;
    let work = prepare(cluster, "large", scale)?;
    warm_up_at(cluster, &hot, PER_SECOND, scale)?;
    let schedule = Schedule::new(PER_SECOND, 2 * scale.min_duration());
    let alone = open_loop::drive(cluster, hot.connections(), schedule)?.latencies().percentile_ms(0.99);
    let (latencies, duration) = measure_beside(cluster, &hot, &work)?;
    let beside = latencies.percentile_ms(0.99);
    hot.delete(cluster)?;
    ["small", "large"].into_iter().try_for_each(|name| cluster.delete_topic(name))?;
    Ok(vec![
        Measurement::new("p99 ms alone", alone),
        Measurement::new("p99 ms beside the work", beside),
        Measurement::note("p99 beside / alone", beside / alone),
        Measurement::new("MB/s of the work", work.bytes as f64 / 1e6 / duration.as_secs_f64()),
    ])
}

/// Returns the producer's latencies during the work, and the duration of the work.
fn measure_beside(
    cluster: &BenchCluster<'_>,
    hot: &WorkloadTopic,
    work: &BackgroundWork,
) -> Result<(Latencies, Duration)> {
    let (schedule, stop) = (Schedule::new(PER_SECOND, PRODUCER_DURATION_MAX), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let producer = scope.spawn(|| open_loop::drive_until(cluster, hot.connections(), schedule, &stop));
        std::thread::sleep(LEAD_TIME);
        let period = observe(cluster, work);
        let was_producing = !producer.is_finished();
        stop.store(true, Ordering::Relaxed);
        let (run, period) = (producer.join().expect("the producer does not panic")?, period?);
        ensure!(was_producing, "the background work took longer than {PRODUCER_DURATION_MAX:?}");
        Ok((run.latencies_during(period.clone()), period.end - period.start))
    })
}

/// Runs the work, and returns the period in which the server was busy with it.
fn observe(cluster: &BenchCluster<'_>, work: &BackgroundWork) -> Result<Range<Instant>> {
    let read_bytes = || cluster.file_read_bytes() + cluster.disk_read_bytes();
    let mut before = read_bytes();
    std::thread::scope(|scope| {
        let worker = scope.spawn(|| (work.run)(cluster).map(|()| Instant::now()));
        let mut start_time = None;
        while start_time.is_none() && !worker.is_finished() {
            let sample_time = Instant::now();
            std::thread::sleep(POLL_INTERVAL);
            let after = read_bytes();
            start_time = (after.saturating_sub(before) >= STARTED_BYTES_MIN).then_some(sample_time);
            before = after;
        }
        let end_time = worker.join().expect("the background work does not panic")?;
        let start_time = start_time.filter(|&start_time| start_time < end_time);
        Ok(start_time.context("the server read no data for the background work")?..end_time)
    })
}
