//! The store of tiered topics: what goes there, what comes from there, and what waits.

use std::fmt;

use broker::RemoteInspection;

use crate::metrics::page::{Page, number};

/// One line each: Kafka has them by topic as well.
const KAFKAS: &str = "kafka_server_brokertopicmetrics_remote";

pub(super) fn remote(remote: &RemoteInspection, page: &mut Page<'_>) -> fmt::Result {
    for (name, help, count) in [
        ("copybytes", "Bytes of records that were copied to the remote storage", remote.copied),
        ("copyrequests", "Segments that were copied to the remote storage", remote.copies),
        ("copyerrors", "Copies to the remote storage and deletions there that failed", remote.failures),
        ("deleterequests", "Segments that were deleted in the remote storage", remote.deletions),
        ("fetchbytes", "Bytes that were read from the remote storage for consumers", remote.read),
        ("fetchrequests", "Reads from the remote storage", remote.reads),
        ("fetcherrors", "Reads from the remote storage that failed", remote.read_failures),
    ] {
        page.counter(&format!("{KAFKAS}{name}"), help, number(count))?;
    }
    let standing = &remote.standing;
    for (name, help, value) in [
        (
            "copylagbytes",
            "Bytes of closed segments that wait for their copy, on the leader",
            standing.backlog.bytes,
        ),
        (
            "copylagsegments",
            "Closed segments that wait for their copy, on the leader",
            standing.backlog.segments,
        ),
        (
            "logsizebytes",
            "Bytes that the remote storage has of the partitions that this broker leads",
            standing.bytes,
        ),
    ] {
        page.gauge(&format!("{KAFKAS}{name}"), help, number(value))?;
    }
    let help = "Partitions that this broker leads and cannot upload to the remote storage";
    page.gauge("kastle_remote_stalled_partitions", help, number(remote.stalled))?;
    let help = "1 if the last check of the remote storage's location and credentials failed";
    page.gauge("kastle_remote_location_failing", help, number(u64::from(remote.is_location_failing)))?;
    let help = "Bytes from the remote storage that are in memory for consumers who read on";
    page.gauge("kastle_remote_held_bytes", help, number(remote.held))?;
    let help = "Age of the oldest record that waits for its copy to the remote storage, on the leader";
    page.gauge("kastle_remote_copy_lag_seconds", help, remote.waits.as_secs_f64())
}
