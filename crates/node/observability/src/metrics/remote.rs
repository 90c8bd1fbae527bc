//! Metrics of tiered storage: uploads, downloads and the upload backlog.

use std::fmt;

use server::RemoteInspection;

use crate::metrics::writer::{MetricWriter, saturating_i64};

/// Prefix of Kafka's metric names. Kafka also reports them per topic; here there is only the total.
const PREFIX: &str = "kafka_server_brokertopicmetrics_remote";

pub(super) fn remote(remote: &RemoteInspection, writer: &mut MetricWriter<'_>) -> fmt::Result {
    for (name, help, count) in [
        ("copybytes", "Record bytes uploaded to remote storage", remote.uploaded_bytes),
        ("copyrequests", "Segments uploaded to remote storage", remote.uploads),
        ("copyerrors", "Failed uploads to and deletions from remote storage", remote.failures),
        ("deleterequests", "Segments deleted from remote storage", remote.deletions),
        ("fetchbytes", "Bytes read from remote storage for consumers", remote.downloaded_bytes),
        ("fetchrequests", "Reads from remote storage", remote.downloads),
        ("fetcherrors", "Failed reads from remote storage", remote.download_failures),
    ] {
        writer.counter(&format!("{PREFIX}{name}"), help, saturating_i64(count))?;
    }
    let status = &remote.totals;
    for (name, help, value) in [
        (
            "copylagbytes",
            "Bytes in closed segments that are waiting for upload, reported by the leader",
            status.backlog.bytes,
        ),
        (
            "copylagsegments",
            "Closed segments that are waiting for upload, reported by the leader",
            status.backlog.segments,
        ),
        ("logsizebytes", "Bytes in remote storage of the partitions that this broker leads", status.bytes),
    ] {
        writer.gauge(&format!("{PREFIX}{name}"), help, saturating_i64(value))?;
    }
    let help = "Partitions that this broker leads whose uploads to remote storage are stalled";
    writer.gauge("kastle_remote_stalled_partitions", help, saturating_i64(remote.stalled))?;
    let help = "1 if the last check of the remote storage location and credentials failed, otherwise 0";
    writer.gauge(
        "kastle_remote_location_failing",
        help,
        saturating_i64(u64::from(remote.is_location_failing)),
    )?;
    let help = "Bytes from remote storage that are cached in memory for consumers' next fetches";
    writer.gauge("kastle_remote_held_bytes", help, saturating_i64(remote.cached_bytes))?;
    let help =
        "Age of the oldest record that is waiting for upload to remote storage, reported by the leader";
    writer.gauge("kastle_remote_copy_lag_seconds", help, remote.upload_lag.as_secs_f64())
}
