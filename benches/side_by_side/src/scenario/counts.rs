//! Instructions and system calls per request on the hot paths. They are stable on a noisy machine.
//!
//! One connection sends fixed bursts, so that the tools' slowdown does not change how requests are batched.
//! Counting starts after a first run, which excludes startup and one-time work.

use anyhow::Result;

use crate::load::fetch;
use crate::load::produce::{IN_FLIGHT, Pipelining, RunBounds, RunTotals, drive_with};
use crate::report::Measurement;
use crate::scenario::workload::{ProduceWorkload, WorkloadTopic};
use crate::scenario::{Scale, Scenario, fill};
use crate::server::{BenchCluster, EventCounts, Tracer, TracerTool};

/// Batches in a run, which has fewer requests if each has many.
const PRODUCED_BATCHES: u64 = 10_000;
const PRODUCE_REQUESTS_MIN: u64 = 500;
/// 64 MiB of 64 KiB batches.
const STORED_BATCHES: u64 = 1_024;
const FETCHED_BYTES: u64 = 2 << 30;
/// Calls per request below which a system call is omitted from the progress output.
const LISTED_CALLS_MIN: f64 = 0.01;

/// The requests that are counted.
#[derive(Clone, Copy)]
enum CountedLoad {
    Produce { workload: ProduceWorkload, burst: usize },
    Fetch,
}

type Run = Box<dyn Fn(&BenchCluster<'_>) -> Result<RunTotals>>;

/// Returns one scenario for each hot path.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, load| Scenario {
        has_kafka: false,
        has_floor: true,
        ..Scenario::exclusive(name, description, 1, move |cluster, scale| run(cluster, scale, load))
    };
    let pipelined = |workload| CountedLoad::Produce { workload, burst: IN_FLIGHT };
    vec![
        scenario(
            "count-produce-1",
            "instructions and system calls per request of produce-1, five requests at a time (not Kafka)",
            pipelined(ProduceWorkload::SINGLE),
        ),
        scenario("count-produce-1-all", "the same for produce-1-all", pipelined(ProduceWorkload::SINGLE_ALL)),
        scenario(
            "count-produce-1-idempotent",
            "the same for produce-1-idempotent",
            pipelined(ProduceWorkload::SINGLE_IDEMPOTENT),
        ),
        scenario(
            "count-produce-100p-1",
            "the same for produce-100p-1",
            pipelined(ProduceWorkload::single_per_partition(100)),
        ),
        scenario(
            "count-produce-1-serial",
            "the same for produce-1, one request at a time",
            CountedLoad::Produce { workload: ProduceWorkload::SINGLE, burst: 1 },
        ),
        scenario("count-fetch", "the same for fetch-hot", CountedLoad::Fetch),
    ]
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale, load: CountedLoad) -> Result<Vec<Measurement>> {
    let callgrind = Tracer::new(TracerTool::Callgrind, cluster.dir())?;
    let strace = Tracer::new(TracerTool::Strace, cluster.dir())?;
    let (instructions, requests) = count(cluster, callgrind, "first", load, scale)?;
    let instructions = instructions.values().sum::<u64>() as f64 / requests;
    let (calls, requests) = count(cluster, strace, "other", load, scale)?;
    let each = calls.iter().map(|(name, &count)| (name, count as f64 / requests));
    let listed = each.filter(|&(_, count)| count >= LISTED_CALLS_MIN);
    let listed: Vec<String> = listed.map(|(name, count)| format!("{count:.2} {name}")).collect();
    eprintln!("    per request: {}", listed.join(", "));
    Ok(vec![
        Measurement::new("instructions per request", instructions),
        Measurement::new("system calls per request", calls.values().sum::<u64>() as f64 / requests),
    ])
}

/// Restarts the node under `tracer`, and returns the events and the number of requests of one run.
fn count(
    cluster: &mut BenchCluster<'_>,
    mut tracer: Tracer,
    topic: &'static str,
    load: CountedLoad,
    scale: &Scale,
) -> Result<(EventCounts, f64)> {
    let pid = cluster.restart_traced(1, &tracer)?;
    let run = prepare(cluster, topic, load, scale)?;
    run(cluster)?;
    tracer.take_counts(pid)?;
    let requests = run(cluster)?.requests;
    Ok((tracer.take_counts(pid)?, requests as f64))
}

fn prepare(cluster: &BenchCluster<'_>, name: &'static str, load: CountedLoad, scale: &Scale) -> Result<Run> {
    let limit = 3 * scale.limit();
    Ok(match load {
        CountedLoad::Produce { workload, burst } => {
            let topic =
                WorkloadTopic::create(cluster, name, ProduceWorkload { connections: 1, ..workload }, scale)?;
            let requests = (PRODUCED_BATCHES / workload.per_request as u64).max(PRODUCE_REQUESTS_MIN);
            let bounds = RunBounds { requests: scale.scaled(requests), limit, ..RunBounds::default() };
            Box::new(move |cluster| {
                drive_with(cluster, topic.connections(), bounds, Pipelining::Bursts(burst))
            })
        }
        CountedLoad::Fetch => {
            let connections = fill::topic(cluster, name, 1, &[], scale.scaled(STORED_BATCHES), scale)?;
            let bytes = scale.scaled(FETCHED_BYTES);
            Box::new(move |cluster| fetch::drive(cluster, &connections, bytes, limit))
        }
    })
}
