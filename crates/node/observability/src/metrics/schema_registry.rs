//! Metrics of the schema registry and of schema validation.

use std::fmt;

use server::RegistryInspection;

use crate::metrics::writer::{MetricWriter, saturating_i64};

/// Writes all of them.
pub(super) fn schema_registry(inspection: &RegistryInspection, writer: &mut MetricWriter<'_>) -> fmt::Result {
    let help = "1 if the broker needs the schema registry's topic but cannot read it, otherwise 0";
    writer.gauge("kastle_schema_registry_unavailable", help, i64::from(inspection.is_unavailable))?;
    let help = "Schema versions that the broker has loaded, including soft-deleted ones";
    writer.gauge("kastle_schema_registry_versions", help, saturating_i64(inspection.versions))?;
    let samples = ["2xx", "4xx", "5xx"]
        .into_iter()
        .zip(inspection.responses)
        .map(|(status, count)| ([status.into()], count));
    writer.counters(
        "kastle_schema_registry_requests",
        "Schema registry requests, by HTTP status",
        ["status"],
        samples,
    )?;
    let help = "Record batches rejected because a record has no registered schema";
    writer.counter(
        "kastle_schema_validation_rejected_batches",
        help,
        saturating_i64(inspection.invalid_batches),
    )
}
