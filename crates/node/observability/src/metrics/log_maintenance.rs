//! Metrics of log flushes, the log cleaner, verification, repair and follower lag.

use std::fmt;

use metrics::HistogramSnapshot;
use server::{LogMetricsInspection, PartitionInspection};

use crate::metrics::partitions::partition_labels;
use crate::metrics::recent::{SlidingWindow, quantiles};
use crate::metrics::writer::{MetricWriter, saturating_i64};

/// Writes the fsync latency of the partition logs and the metadata log.
pub(super) fn syncs(
    partitions: &HistogramSnapshot,
    metadata: &HistogramSnapshot,
    recent: &SlidingWindow,
    writer: &mut MetricWriter<'_>,
) -> fmt::Result {
    let help = "Time to flush (fsync) a partition log or the metadata log";
    let all = [("partitions", partitions), ("metadata", metadata)];
    let samples = all.into_iter().map(|(log, times)| ([log.into()], times));
    writer.histograms("kastle_log_sync_duration_seconds", help, ["log"], samples)?;
    let recent = recent.syncs(partitions);
    let samples = quantiles(&recent).map(|(quantile, millis)| ([quantile.into()], millis));
    let help = "Time to flush a partition log, in ms; quantiles over the last 1 to 2 minutes";
    writer.gauges("kafka_log_logflushstats_logflushrateandtimems", help, ["quantile"], samples)
}

/// Writes the log cleaner's progress and backlog.
pub(super) fn cleaner(work: &LogMetricsInspection, writer: &mut MetricWriter<'_>) -> fmt::Result {
    let cleaner = &work.cleaner;
    writer.histograms(
        "kastle_cleaner_pass_duration_seconds",
        "Time that the log cleaner took to compact one log",
        [],
        std::iter::once(([], &work.passes)),
    )?;
    for (name, help, bytes) in [
        ("read", "Segment bytes read by the log cleaner", work.bytes_read),
        ("written", "Segment bytes that remained after the log cleaner compacted them", work.bytes_written),
    ] {
        writer.counters(&format!("kastle_cleaner_{name}_bytes"), help, [], std::iter::once(([], bytes)))?;
    }
    let help = "Bytes written to compacted logs since they were last cleaned";
    writer.gauge("kastle_cleaner_dirty_bytes", help, saturating_i64(cleaner.backlog.bytes))?;
    let since_last_run_ms =
        cleaner.scanned_at.map_or(0, |looked| saturating_i64(looked.elapsed().as_millis()));
    for (name, help, value) in [
        (
            "manager_max_dirty_percent",
            "Highest dirty ratio of any compacted log, in percent",
            cleaner.backlog.ratio_max * 100.0,
        ),
        (
            "manager_uncleanable_partitions_count",
            "Logs that cannot be compacted and keep growing; the node's log has the reason",
            cleaner.backlog.uncleanable as f64,
        ),
        (
            "manager_time_since_last_run_ms",
            "Time since the log cleaner last checked for dirty logs, in ms",
            since_last_run_ms as f64,
        ),
        (
            "_max_clean_time_secs",
            "Duration of the log cleaner's last pass over a log, in seconds",
            cleaner.last_pass.as_secs_f64(),
        ),
        (
            "_cleaner_recopy_percent",
            "Share of the log that the cleaner's last pass retained, in percent",
            cleaner.last_ratio * 100.0,
        ),
    ] {
        writer.gauge(&format!("kafka_log_logcleaner{name}"), help, value)?;
    }
    Ok(())
}

/// Writes the damage, its repairs and the scrub's progress.
pub(super) fn integrity(work: &LogMetricsInspection, writer: &mut MetricWriter<'_>) -> fmt::Result {
    let (it, repairs) = (&work.integrity, &work.repairs);
    for (name, help, value) in [
        (
            "kastle_damaged_replicas",
            "Replicas with damage that is not repaired yet",
            saturating_i64(it.damaged_replicas),
        ),
        ("kastle_damaged_bytes", "Known size of the damaged ranges", saturating_i64(it.damaged_bytes)),
        (
            "kastle_scrub_age_seconds",
            "Time since the end of the last complete scrub, or since startup if there was none",
            saturating_i64(it.scrub_age.as_secs()),
        ),
        (
            "kastle_scrub_remaining_replicas",
            "Replicas that the running scrub has yet to verify",
            saturating_i64(it.scrub_remaining_replicas),
        ),
    ] {
        writer.gauge(name, help, value)?;
    }
    for (name, help, count) in [
        ("kastle_damage_detections", "Times that an intact replica was found damaged", it.detections),
        ("kastle_replica_differences", "Comparisons in which intact replicas differed", it.differences),
        ("kastle_verified_bytes", "Bytes read by all verifications", it.verified_bytes),
        ("kastle_scrub_bytes", "Bytes read by the scrub", it.scrubbed_bytes),
        ("kastle_scrub_failures", "Logs that the scrub could not verify", it.scrub_failures),
        ("kastle_repairs", "Completed repairs of a segment or a compacted part", repairs.completed),
        ("kastle_repair_failures", "Abandoned repair attempts, which are retried", repairs.failed),
        ("kastle_repair_bytes", "Bytes that repairs fetched from other copies", repairs.bytes_copied),
    ] {
        writer.counters(name, help, [], std::iter::once(([], count)))?;
    }
    Ok(())
}

/// Writes the lag of the followers of the partitions that this node leads.
pub(super) fn follower_lag(partitions: &[PartitionInspection], writer: &mut MetricWriter<'_>) -> fmt::Result {
    let lagging =
        || partitions.iter().flat_map(|it| it.lagging.iter().map(|(node, lag)| (&it.name, node, *lag)));
    let max_lag = lagging().map(|(.., lag)| lag).max().unwrap_or(0);
    let help = "Highest lag of any follower, in records, reported by the leader";
    let samples = std::iter::once((["Replica".into()], max_lag));
    writer.gauges("kafka_server_replicafetchermanager_maxlag", help, ["clientId"], samples)?;
    let samples = lagging().map(|(name, node, lag)| {
        let [topic, partition] = partition_labels(name);
        ([topic, partition, node.get().into()], lag)
    });
    let help = "Lag of a follower, in records, reported by the leader; omitted if 0";
    writer.gauges(
        "kafka_server_fetcherlagmetrics_consumerlag",
        help,
        ["topic", "partition", "replica"],
        samples,
    )
}
