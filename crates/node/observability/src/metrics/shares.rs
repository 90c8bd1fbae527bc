//! Metrics of share groups on the partitions that this broker leads: an unlabeled total, then one series per
//! group.

use std::fmt;

use server::{ShareCounter, SharesInspection};

use crate::metrics::partitions::partition_labels;
use crate::metrics::writer::{MetricWriter, saturating_i64};

/// Writes the metrics of share sessions, deliveries and acknowledgements.
pub(super) fn shares(inspection: &SharesInspection, writer: &mut MetricWriter<'_>) -> fmt::Result {
    for (name, help, value) in [
        ("kafka_server_sharesessioncache_sharesessionscount", "Open share sessions", inspection.sessions),
        (
            "kafka_server_sharesessioncache_sharepartitionscount",
            "Share partitions on this broker, one for each group and partition",
            inspection.in_flight.len(),
        ),
    ] {
        writer.gauge(name, help, saturating_i64(value))?;
    }
    let help = "Share sessions rejected because group.share.max.share.sessions was reached";
    writer.counter("kastle_share_sessions_refused", help, saturating_i64(inspection.sessions_rejected))?;
    let help = "Time that a partition leader took to load a share partition's state";
    let loads = std::iter::once(([], &inspection.loads));
    writer.histograms("kastle_share_partition_load_duration_seconds", help, [], loads)?;
    let ack_types = [
        ("Accept", ShareCounter::Accepted),
        ("Release", ShareCounter::Released),
        ("Reject", ShareCounter::Rejected),
        ("Gap", ShareCounter::Gaps),
        ("Renew", ShareCounter::Renewed),
    ];
    let samples = inspection.counts().flat_map(|(group, counters)| {
        ack_types.map(|(ack_type, counter)| ([ack_type.into(), group.into()], counters.get(counter)))
    });
    let help = "Records acknowledged by share consumers, by acknowledgement type";
    let name = "kafka_server_sharegroupmetrics_recordacknowledgements";
    writer.counters(name, help, ["ackType", "group"], samples)?;
    for (name, help, counter) in GROUP_COUNTERS {
        let samples = inspection.counts().map(|(group, counters)| ([group.into()], counters.get(counter)));
        writer.counters(name, help, ["group"], samples)?;
    }
    let samples = inspection.in_flight.iter().map(|(group, name, count)| {
        let [topic, partition] = partition_labels(name);
        ([group.into(), topic, partition], *count)
    });
    let help = "In-flight records of a share partition, from its start offset to the last acquired record";
    let name = "kafka_server_sharepartitionmetrics_inflightmessagecount";
    writer.gauges(name, help, ["group", "topic", "partition"], samples)
}

/// The other per-group counters.
const GROUP_COUNTERS: [(&str, &str, ShareCounter); 6] = [
    ("kastle_share_records_delivered", "Records delivered to share consumers", ShareCounter::Delivered),
    (
        "kastle_share_records_delivered_again",
        "Records redelivered to share consumers; a subset of all deliveries",
        ShareCounter::Redelivered,
    ),
    (
        "kastle_share_records_used_up",
        "Records that reached the delivery count limit without being accepted or rejected",
        ShareCounter::DeliveryLimitReached,
    ),
    (
        "kafka_server_sharepartitionmetrics_acquisitionlocktimeout",
        "Records whose acquisition lock timed out",
        ShareCounter::TimedOut,
    ),
    (
        "kafka_server_sharegroupmetrics_deadletterqueuerecordcount",
        "Records written to a share group's dead-letter queue (DLQ)",
        ShareCounter::DlqWritten,
    ),
    (
        "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests",
        "Failed writes to a share group's dead-letter queue; the records are missing from it",
        ShareCounter::DlqFailed,
    ),
];
