//! Metrics of consumer lag. Only a group's coordinator reports it, so a sum over all nodes counts it once.

use std::fmt;

use server::{CommittedOffset, ConsumerLag};

use crate::metrics::value::Label;
use crate::metrics::writer::MetricWriter;

const LABELS: [&str; 3] = ["consumergroup", "topic", "partition"];

/// Writes the lag in records. `lags` has one entry for each of `committed`.
pub(super) fn records(
    committed: &[CommittedOffset],
    lags: &[ConsumerLag],
    writer: &mut MetricWriter<'_>,
) -> fmt::Result {
    let samples = committed.iter().zip(lags).filter_map(|(it, lag)| Some((labels(it), lag.records?)));
    let help = "Records between a group's committed offset and the high watermark, reported by its coordinator; absent \
         while the partition's leader is unavailable";
    writer.gauges("kafka_consumergroup_lag", help, LABELS, samples)
}

/// Writes the lag in seconds. The name differs from `kastle_consumergroup_lag_seconds`, because a Prometheus rule
/// that records that series from the lag in records would overwrite the scraped samples.
pub(super) fn seconds(
    committed: &[CommittedOffset],
    lags: &[ConsumerLag],
    writer: &mut MetricWriter<'_>,
) -> fmt::Result {
    let samples =
        committed.iter().zip(lags).filter_map(|(it, lag)| Some((labels(it), lag.time?.as_secs_f64())));
    let help = "Age of the first record that a group has not consumed, or 0 if there is none, reported by its \
         coordinator; absent while unknown";
    writer.gauges("kafka_consumergroup_lag_seconds", help, LABELS, samples)
}

fn labels(committed: &CommittedOffset) -> [Label<'_>; 3] {
    [(&committed.group).into(), (&committed.topic).into(), committed.partition.into()]
}
