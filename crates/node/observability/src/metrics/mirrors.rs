//! Metrics of mirrors. Each broker reports the partitions that it leads.

use std::fmt;

use server::MirrorInspection;

use crate::metrics::writer::{MetricWriter, saturating_i64};

/// Writes all of them. A value that is unknown has no sample.
pub(super) fn mirrors(mirrors: &[MirrorInspection], writer: &mut MetricWriter<'_>) -> fmt::Result {
    let samples = mirrors.iter().flat_map(|it| {
        it.states.map(|(state, count)| ([it.name.as_str().into(), state.into()], saturating_i64(count)))
    });
    writer.gauges(
        "kastle_mirror_partitions",
        "Mirrored partitions that the broker leads, by state",
        ["mirror", "state"],
        samples,
    )?;
    let mut gauge = |name, help, value: fn(&MirrorInspection) -> Option<i64>| {
        writer.gauges(
            name,
            help,
            ["mirror"],
            mirrors.iter().filter_map(|it| Some(([it.name.as_str().into()], value(it)?))),
        )
    };
    gauge(
        "kastle_mirror_lag_offsets",
        "Offsets of the source that are not copied yet; absent while that is unknown",
        |it| it.lag,
    )?;
    gauge(
        "kastle_mirror_lag_seconds",
        "Age of the last copied record of a partition that lags; absent while that is unknown",
        |it| Some(it.lag_ms? / 1_000),
    )?;
    gauge("kastle_mirror_missed_offsets", "Offsets that the source deleted before they were copied", |it| {
        Some(it.missed_offsets)
    })?;
    gauge(
        "kastle_mirror_contact_timestamp_seconds",
        "Time of the last successful fetch from the source, for the partition with the oldest",
        |it| Some(it.contact_at? / 1_000),
    )?;
    gauge(
        "kastle_mirror_offsets_synced_timestamp_seconds",
        "Time at which the source had the group offsets that were synced last",
        |it| Some(it.offsets_synced_at? / 1_000),
    )
}
