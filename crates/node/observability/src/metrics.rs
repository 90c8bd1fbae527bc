//! Definitions of all metrics, shared by `/metrics`, the OTLP exporter and `docs/reference/metrics.md`.
//!
//! A metric that Kafka also has uses the name from the Kafka example configuration of Prometheus's JMX
//! exporter, and committed offsets and lag use the names from `kafka_exporter`, so that existing dashboards and alerts
//! work. All other names start with `kastle_`, except for the standard `process_` metrics.

mod balancer;
mod cluster;
mod consumer_lag;
mod log_maintenance;
mod mirrors;
mod partitions;
mod points;
mod recent;
#[cfg(test)]
mod reference;
mod remote;
mod requests;
mod schema_registry;
mod settings;
mod shares;
mod value;
mod writer;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use locks::Mutex;
use metrics::HistogramSnapshot;
use model::TopicPartition;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use server::{
    BalancerInspection, ClientMetricsStats, CommittedOffset, ConsumerLag, GroupsInspection,
    LogMetricsInspection, MirrorInspection, NodeInspection, QuorumDescription, RegistryInspection,
    ReplicationInspection, RequestInspection, SharesInspection, TrafficByTopic,
};

pub(crate) use crate::metrics::points::OtlpMetrics;
pub(crate) use crate::metrics::recent::SlidingWindow;
use crate::metrics::writer::{MetricWriter, saturating_i64};
use crate::os::ProcessStats;

/// Values of Kafka's `BrokerState`.
const STARTING: i64 = 1;
const RUNNING: i64 = 3;
/// Name of the group count, and prefix of the counts by state.
const GROUPS: &str = "kafka_coordinator_group_groupmetadatamanager_numgroups";

/// A snapshot of all the values that the metrics report.
pub(crate) struct Scrape {
    pub(crate) is_serving: bool,
    /// `metrics.max.series`.
    pub(crate) series_max: usize,
    pub(crate) inspection: Arc<Mutex<NodeInspection>>,
    pub(crate) quorum: Option<QuorumDescription>,
    pub(crate) requests: Vec<RequestInspection>,
    pub(crate) recent: Arc<Mutex<SlidingWindow>>,
    pub(crate) connections: BTreeMap<String, usize>,
    pub(crate) clock_skew_ms: i64,
    pub(crate) certificate_expiries: BTreeMap<String, i64>,
    pub(crate) differing_settings: Vec<config::uniform::Difference>,
    /// Busy time and total elapsed time of the network threads.
    pub(crate) busy: (Duration, Duration),
    /// The time for which tasks blocked them, by cause.
    pub(crate) blocked: Vec<(&'static str, net::BlockedTime)>,
    pub(crate) traffic: TrafficByTopic,
    pub(crate) replication: ReplicationInspection,
    pub(crate) log_work: LogMetricsInspection,
    pub(crate) metadata_syncs: HistogramSnapshot,
    pub(crate) traces_dropped: u64,
    pub(crate) pushes: ClientMetricsStats,
    pub(crate) unstable: Vec<(TopicPartition, i64)>,
    pub(crate) groups: GroupsInspection,
    /// The lag of each of `groups.committed`.
    pub(crate) lags: Vec<ConsumerLag>,
    pub(crate) shares: SharesInspection,
    pub(crate) registry: RegistryInspection,
    pub(crate) mirrors: Vec<MirrorInspection>,
    pub(crate) balancer: Option<BalancerInspection>,
    pub(crate) dirs: Vec<LogDirSpace>,
    pub(crate) process: ProcessStats,
}

/// Disk space of a log directory.
pub(crate) struct LogDirSpace {
    pub(crate) path: String,
    pub(crate) free: u64,
    pub(crate) total: u64,
}

/// Encodes the metrics in the OpenMetrics text format.
pub(crate) fn encode_text(scrape: Scrape) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(scrape));
    let mut text = String::new();
    encode(&mut text, &registry)?;
    Ok(text)
}

/// Adds the metrics to `points` for an OTLP export.
pub(crate) fn add_to(points: &mut OtlpMetrics, scrape: &Scrape) -> fmt::Result {
    scrape.write(MetricWriter::points(points))
}

impl fmt::Debug for Scrape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scrape").finish_non_exhaustive()
    }
}

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.write(MetricWriter::text(encoder))
    }
}

impl Scrape {
    fn write(&self, mut writer: MetricWriter<'_>) -> fmt::Result {
        let inspection = self.inspection.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        writer.gauge(
            "kastle_serving",
            "1 if the node is serving clients, otherwise 0",
            i64::from(self.is_serving),
        )?;
        cluster::quorum(&inspection, self.quorum.as_ref(), &mut writer)?;
        if inspection.quorum.log.is_some() {
            cluster::controller(&inspection, self.replication.unclean_elections, &mut writer)?;
        }
        if let Some(inspection) = &self.balancer {
            balancer::balancer(inspection, &mut writer)?;
        }
        requests::requests(&self.requests, &recent, &mut writer)?;
        requests::connections(&self.connections, recent.idle(self.busy), &mut writer)?;
        requests::blocked(&self.blocked, &mut writer)?;
        requests::certificates(&self.certificate_expiries, &mut writer)?;
        settings::differences(&self.differing_settings, &mut writer)?;
        log_maintenance::syncs(&self.log_work.syncs, &self.metadata_syncs, &recent, &mut writer)?;
        dirs(&self.dirs, &mut writer)?;
        process(&self.process, &mut writer)?;
        let help = "Time by which the node's clock is ahead of the cluster's time; negative if it is behind";
        writer.gauge("kastle_clock_skew_seconds", help, self.clock_skew_ms as f64 / 1_000.0)?;
        let help = "Trace data dropped because the queue was full or the export to the collector failed";
        writer.counter("kastle_traces_left_out", help, saturating_i64(self.traces_dropped))?;
        if inspection.was_clean.is_some() {
            let state = if self.is_serving { RUNNING } else { STARTING };
            let help = "Broker state: 3 (running) if the broker is serving clients, otherwise 1 (starting)";
            writer.gauge("kafka_server_kafkaserver_brokerstate", help, state)?;
            partitions::replicas(&inspection, &self.replication, &mut writer)?;
            group_states(&self.groups.states, &mut writer)?;
            client_telemetry(self.pushes, &mut writer)?;
            log_maintenance::cleaner(&self.log_work, &mut writer)?;
            log_maintenance::integrity(&self.log_work, &mut writer)?;
            schema_registry::schema_registry(&self.registry, &mut writer)?;
            mirrors::mirrors(&self.mirrors, &mut writer)?;
            if let Some(remote_storage) = &self.log_work.remote {
                remote::remote(remote_storage, &mut writer)?;
            }
            self.write_limited(&inspection, &mut writer)?;
        }
        writer.finish()
    }

    /// Writes the series by topic, partition and group, the most important first, because
    /// `metrics.max.series` drops the rest.
    fn write_limited(&self, inspection: &NodeInspection, writer: &mut MetricWriter<'_>) -> fmt::Result {
        // The Prometheus rules compute a dropped lag from a committed offset and the leader's log end offset, so neither
        // may crowd out the other.
        let leader_count = partitions::led_count(inspection);
        writer.allow(self.series_max - leader_count.min(self.series_max / 2));
        committed_offsets(&self.groups.committed, writer)?;
        writer.allow(leader_count.min(self.series_max / 2));
        partitions::end_offsets(&inspection.partitions, writer)?;
        consumer_lag::records(&self.groups.committed, &self.lags, writer)?;
        partitions::last_stable_offset_lag(&self.unstable, writer)?;
        partitions::min_isr_state(inspection, writer)?;
        log_maintenance::follower_lag(&inspection.partitions, writer)?;
        shares::shares(&self.shares, writer)?;
        partitions::traffic(&self.traffic, writer)?;
        consumer_lag::seconds(&self.groups.committed, &self.lags, writer)?;
        partitions::logs(&inspection.partitions, writer)
    }
}

/// Writes the group counts. Groups in a state that has no metric of its own, as in the KIP-848 protocol,
/// count only toward the total.
fn group_states(states: &BTreeMap<String, usize>, writer: &mut MetricWriter<'_>) -> fmt::Result {
    let total = saturating_i64(states.values().sum::<usize>());
    writer.gauge(GROUPS, "Groups that this broker coordinates", total)?;
    for state in ["Stable", "Empty", "PreparingRebalance", "CompletingRebalance", "Dead"] {
        let count = saturating_i64(states.get(state).copied().unwrap_or_default());
        let name = format!("{GROUPS}{}", state.to_lowercase());
        writer.gauge(&name, &format!("Groups in state {state} that this broker coordinates"), count)?;
    }
    Ok(())
}

/// Writes the metrics about client telemetry (KIP-714).
fn client_telemetry(pushes: ClientMetricsStats, writer: &mut MetricWriter<'_>) -> fmt::Result {
    let help = "Client instances that recently pushed metrics to this broker or requested their subscription";
    writer.gauge("kafka_server_client_metrics_instance_count", help, saturating_i64(pushes.clients))?;
    let help =
        "Client metric pushes dropped because the queue was full or the export to the collector failed";
    writer.counter("kastle_client_metrics_left_out", help, saturating_i64(pushes.dropped))
}

/// Writes the committed offsets of the groups that this broker coordinates.
fn committed_offsets(committed: &[CommittedOffset], writer: &mut MetricWriter<'_>) -> fmt::Result {
    let samples = committed
        .iter()
        .map(|it| ([(&it.group).into(), (&it.topic).into(), it.partition.into()], it.offset.get()));
    let help = "Committed offset of a group, reported by its coordinator";
    writer.gauges(
        "kafka_consumergroup_current_offset",
        help,
        ["consumergroup", "topic", "partition"],
        samples,
    )
}

fn dirs(dirs: &[LogDirSpace], writer: &mut MetricWriter<'_>) -> fmt::Result {
    let mut write_gauge = |name: &str, help: &str, value: fn(&LogDirSpace) -> u64| {
        let samples = dirs.iter().map(|dir| ([(&dir.path).into()], saturating_i64(value(dir))));
        writer.gauges(name, help, ["dir"], samples)
    };
    write_gauge("kastle_log_dir_free_bytes", "Free space on the disk of a log directory", |dir| dir.free)?;
    write_gauge("kastle_log_dir_total_bytes", "Capacity of the disk of a log directory", |dir| dir.total)
}

fn process(process: &ProcessStats, writer: &mut MetricWriter<'_>) -> fmt::Result {
    if let Some(seconds) = process.cpu_seconds {
        writer.counter("process_cpu_seconds", "User and system CPU time of the process", seconds)?;
    }
    for (name, help, value) in [
        ("process_resident_memory_bytes", "Resident memory of the process", process.resident_bytes),
        ("process_open_fds", "Open file descriptors", process.open_files),
        ("process_threads", "Threads", process.threads),
        (
            "kafka_server_kafkaserver_linux_disk_read_bytes",
            "Bytes that the process has read from disk",
            process.disk_read_bytes,
        ),
        (
            "kafka_server_kafkaserver_linux_disk_write_bytes",
            "Bytes that the process has written to disk",
            process.disk_written_bytes,
        ),
    ] {
        if let Some(value) = value {
            writer.gauge(name, help, value)?;
        }
    }
    Ok(())
}
