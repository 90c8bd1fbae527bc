//! Produce throughput: 1 to 100 partitions, single records or 64 KiB batches, `acks=1` or `acks=all`, with or
//! without an fsync per request, on one node or three.

use anyhow::Result;

use crate::load::frames::BatchSize;
use crate::load::latencies::Latencies;
use crate::load::produce::RunTotals;
use crate::report::Measurement;
use crate::scenario::workload::{ProduceWorkload, ProducerKind, WorkloadTopic};
use crate::scenario::{Scale, Scenario};
use crate::server::{BenchCluster, cpu};

const BATCHES: ProduceWorkload = ProduceWorkload::BATCHES;
const SINGLE: ProduceWorkload = ProduceWorkload::SINGLE;
const SINGLE_ALL: ProduceWorkload = ProduceWorkload::SINGLE_ALL;
const TEN_PER_PARTITION: ProduceWorkload =
    ProduceWorkload { size: BatchSize::Records(10), ..ProduceWorkload::single_per_partition(100) };
const TWELVE_PARTITIONS: ProduceWorkload = ProduceWorkload { partitions: 12, connections: 1, ..BATCHES };
const FULL_LOAD: ProduceWorkload =
    ProduceWorkload { size: BatchSize::Records(100), acks: -1, ..TWELVE_PARTITIONS };

/// The units of the reported throughput and CPU time.
#[derive(Clone, Copy)]
enum RateUnit {
    /// MB/s, and CPU time per GB.
    Bytes,
    /// Requests/s, and CPU time per request.
    Requests,
    /// Records/s, and CPU time per GB.
    Records,
    /// Records/s, and CPU time per request.
    RecordsAndRequests,
    /// Records/s, CPU time per request, and the percentiles of the latency.
    RecordsAndLatency,
}

/// The parameters of one produce scenario.
#[derive(Clone, Copy)]
struct ProduceParams {
    name: &'static str,
    description: &'static str,
    workload: ProduceWorkload,
    requests: u64,
    unit: RateUnit,
}

const ONE_NODE: &[ProduceParams] = &[
    ProduceParams {
        name: "produce-64k",
        description: "one node, one partition, 64 KiB batches, acks=1",
        workload: BATCHES,
        requests: 24_000,
        unit: RateUnit::Bytes,
    },
    ProduceParams {
        name: "produce-1",
        description: "one node, one partition, one record per request, acks=1",
        workload: SINGLE,
        requests: 200_000,
        unit: RateUnit::Requests,
    },
    ProduceParams {
        name: "produce-12p-1",
        description: "one node, 12 partitions with one record each in one request, acks=1",
        workload: ProduceWorkload::single_per_partition(12),
        requests: 40_000,
        unit: RateUnit::RecordsAndRequests,
    },
    ProduceParams {
        name: "produce-100p",
        description: "one node, 100 partitions with 10 records each in one request, acks=1",
        workload: TEN_PER_PARTITION,
        requests: 10_000,
        unit: RateUnit::Records,
    },
    ProduceParams {
        name: "produce-100p-1",
        description: "one node, 100 partitions with one record each in one request, acks=1",
        workload: ProduceWorkload::single_per_partition(100),
        requests: 10_000,
        unit: RateUnit::Records,
    },
    ProduceParams {
        name: "produce-100p-64k",
        description: "one node, 100 partitions round-robin, 64 KiB batches, acks=1",
        workload: ProduceWorkload { partitions: 100, ..BATCHES },
        requests: 24_000,
        unit: RateUnit::Bytes,
    },
    ProduceParams {
        name: "produce-64k-all",
        description: "one node, one partition, 64 KiB batches, acks=all",
        workload: ProduceWorkload { acks: -1, ..BATCHES },
        requests: 24_000,
        unit: RateUnit::Bytes,
    },
    ProduceParams {
        name: "produce-1-all",
        description: "one node, one partition, one record per request, acks=all",
        workload: SINGLE_ALL,
        requests: 200_000,
        unit: RateUnit::Requests,
    },
    ProduceParams {
        name: "produce-1-idempotent",
        description: "the same with a producer ID and sequence numbers for each connection",
        workload: ProduceWorkload::SINGLE_IDEMPOTENT,
        requests: 200_000,
        unit: RateUnit::Requests,
    },
    ProduceParams {
        name: "produce-1-txn",
        description: "the same in one transaction for each connection",
        workload: ProduceWorkload { producer: ProducerKind::Transactional, ..SINGLE_ALL },
        requests: 200_000,
        unit: RateUnit::Requests,
    },
    ProduceParams {
        name: "one-full-load",
        description: "one node, 12 partitions round-robin, 100-record batches, acks=all, with the latency",
        // As many requests in flight as with three leaders.
        workload: ProduceWorkload { connections: 3, ..FULL_LOAD },
        requests: 400_000,
        unit: RateUnit::RecordsAndLatency,
    },
    ProduceParams {
        name: "connections-1000",
        description: "one node, 12 partitions, 1,000 connections with one record in flight each, acks=all",
        workload: ProduceWorkload { partitions: 12, connections: 1_000, is_pipelined: false, ..SINGLE_ALL },
        requests: 0,
        unit: RateUnit::RecordsAndLatency,
    },
    ProduceParams {
        name: "produce-64k-flush",
        description: "one node, one partition, 64 KiB batches, acks=1, flush.messages=1",
        workload: ProduceWorkload { flush: true, ..BATCHES },
        requests: 4_000,
        unit: RateUnit::Bytes,
    },
    ProduceParams {
        name: "produce-1-flush",
        description: "one node, one partition, one record per request, acks=1, flush.messages=1",
        workload: ProduceWorkload { flush: true, ..SINGLE },
        requests: 10_000,
        unit: RateUnit::Requests,
    },
];

const THREE_NODES: &[ProduceParams] = &[
    ProduceParams {
        name: "three-12p",
        description: "three nodes, 12 partitions round-robin, 100-record batches, acks=all",
        workload: FULL_LOAD,
        requests: 40_000,
        unit: RateUnit::Records,
    },
    ProduceParams {
        name: "three-full-load",
        description: "the same for longer, with the latency of each request",
        workload: FULL_LOAD,
        requests: 200_000,
        unit: RateUnit::RecordsAndLatency,
    },
    ProduceParams {
        name: "three-64k",
        description: "three nodes, 12 partitions round-robin, 64 KiB batches, acks=1",
        workload: TWELVE_PARTITIONS,
        requests: 12_000,
        unit: RateUnit::Bytes,
    },
    ProduceParams {
        name: "three-64k-all",
        description: "three nodes, 12 partitions round-robin, 64 KiB batches, acks=all",
        workload: ProduceWorkload { acks: -1, ..TWELVE_PARTITIONS },
        requests: 12_000,
        unit: RateUnit::Bytes,
    },
    ProduceParams {
        name: "three-1-all",
        description: "three nodes, one partition, one record per request, acks=all",
        workload: SINGLE_ALL,
        requests: 50_000,
        unit: RateUnit::Requests,
    },
    ProduceParams {
        name: "three-100p-all",
        description: "three nodes, 100 partitions, one request per leader with 10 records per partition, acks=all",
        workload: ProduceWorkload { acks: -1, connections: 1, ..TEN_PER_PARTITION },
        requests: 5_000,
        unit: RateUnit::Records,
    },
    ProduceParams {
        name: "three-1-flush",
        description: "three nodes, one partition, one record per request, acks=all, flush.messages=1",
        workload: ProduceWorkload { flush: true, ..SINGLE_ALL },
        requests: 5_000,
        unit: RateUnit::Requests,
    },
];

/// Returns the single-node scenarios.
pub fn scenarios() -> Vec<Scenario> {
    ONE_NODE.iter().map(|&params| scenario(params, 1)).collect()
}

/// Returns the three-node scenarios.
pub fn three_node_scenarios() -> Vec<Scenario> {
    THREE_NODES.iter().map(|&params| scenario(params, 3)).collect()
}

fn scenario(params: ProduceParams, nodes: i32) -> Scenario {
    let has_floor =
        nodes == 1 && !params.workload.flush && params.workload.producer != ProducerKind::Transactional;
    Scenario {
        has_floor,
        has_nisshi: has_floor,
        ..Scenario::shared(params.name, params.description, nodes, move |cluster, scale| {
            params.run(cluster, scale)
        })
    }
}

impl ProduceParams {
    fn run(&self, cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
        let mut topic = WorkloadTopic::create(cluster, "work", self.workload, scale)?;
        topic.warm_up(cluster, scale)?;
        let stolen_before = cpu::stolen_seconds()?;
        let totals = topic.measure(cluster, scale.bounds(self.requests))?;
        let stolen = cpu::stolen_seconds()? - stolen_before;
        topic.delete(cluster)?;
        Ok(self.metrics(totals, stolen))
    }

    fn metrics(&self, totals: RunTotals, stolen_seconds: f64) -> Vec<Measurement> {
        let megabytes = Measurement::new("MB/s", totals.bytes as f64 / 1e6 / totals.seconds);
        let requests = Measurement::new("requests/s", totals.requests_per_second());
        let records = Measurement::new("records/s", totals.records_per_second());
        let per_gigabyte = Measurement::new("CPU-s per GB", totals.cpu_seconds_per_gigabyte());
        let per_request = Measurement::new("CPU µs per request", totals.cpu_micros_per_request());
        match self.unit {
            RateUnit::Bytes => vec![megabytes, per_gigabyte],
            RateUnit::Requests => vec![requests, per_request],
            RateUnit::Records => vec![records, per_gigabyte],
            RateUnit::RecordsAndRequests => vec![records, per_request],
            RateUnit::RecordsAndLatency => {
                let latencies = Latencies::new(totals.latencies);
                let [p50, p99, p999, max] =
                    [0.5, 0.99, 0.999, 1.0].map(|share| latencies.percentile_ms(share));
                vec![
                    records,
                    per_request,
                    Measurement::new("p50 ms", p50),
                    Measurement::new("p99 ms", p99),
                    Measurement::new("p99.9 ms", p999),
                    Measurement::new("max ms", max),
                    Measurement::note("p99.9 / p50", p999 / p50),
                    Measurement::note(
                        "% of the time paused by the hypervisor",
                        100.0 * stolen_seconds / totals.seconds,
                    ),
                ]
            }
        }
    }
}
