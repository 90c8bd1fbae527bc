//! The partitions on this node: their part in replication, their logs, and what went in and out.

use std::fmt;

use broker::{Flow, Inspection, Part, PartitionInspection, ReplicationInspection, TrafficByTopic};
use model::TopicPartition;

use crate::metrics::page::{Page, number};
use crate::metrics::value::Label;

/// The labels `topic` and `partition`.
pub(super) fn place(name: &TopicPartition) -> [Label<'_>; 2] {
    [name.topic.as_str().into(), name.partition.get().into()]
}

/// A partition that this broker leads.
struct Led<'a> {
    name: &'a TopicPartition,
    in_sync: usize,
    replicas: usize,
    /// The fewest that have to be in sync.
    min: usize,
}

fn is_under_min(led: &Led<'_>) -> bool {
    led.in_sync < led.min
}

fn is_at_min(led: &Led<'_>) -> bool {
    led.in_sync == led.min
}

fn led(seen: &Inspection) -> impl Iterator<Item = Led<'_>> {
    seen.partitions.iter().filter(|partition| partition.part == Part::Leader).map(|partition| {
        let (topic, number) = partition.key;
        let known = seen.metadata.image.partition(topic, number);
        let replicas = known.map_or(0, |known| known.replicas.len());
        let (in_sync, min) = (partition.isr.len(), partition.min_isr.min(replicas));
        Led { name: &partition.name, in_sync, replicas, min }
    })
}

/// This broker's part in replication.
pub(super) fn replicas(
    seen: &Inspection,
    counted: &ReplicationInspection,
    page: &mut Page<'_>,
) -> fmt::Result {
    let count = |is_one: fn(&Led<'_>) -> bool| number(led(seen).filter(is_one).count());
    let offline = seen.partitions.iter().filter(|partition| partition.part == Part::Offline).count();
    for (name, help, value) in [
        ("partitioncount", "Partitions on this broker", number(seen.partitions.len())),
        ("leadercount", "Partitions that this broker leads", count(|_| true)),
        ("offlinereplicacount", "Partitions on this broker without a leader or a log", number(offline)),
        (
            "underreplicatedpartitions",
            "Led partitions with replicas that are not in sync",
            count(|it| it.in_sync < it.replicas),
        ),
        (
            "underminisrpartitioncount",
            "Led partitions with fewer in-sync replicas than min.insync.replicas: acks=all fails",
            count(is_under_min),
        ),
        (
            "atminisrpartitioncount",
            "Led partitions with just as many in-sync replicas as min.insync.replicas",
            count(is_at_min),
        ),
    ] {
        page.gauge(&format!("kafka_server_replicamanager_{name}"), help, value)?;
    }
    for (name, help, count) in [
        ("isrshrinks", "How often leaders here left a replica out of the in-sync set", counted.isr_shrinks),
        ("isrexpands", "How often they took one in again", counted.isr_expansions),
        ("failedisrupdates", "How often the controller did not take such a change", counted.isr_failures),
    ] {
        page.counter(&format!("kafka_server_replicamanager_{name}"), help, number(count))?;
    }
    let help = "Log directories that are out of service";
    page.gauge("kafka_log_logmanager_offlinelogdirectorycount", help, number(counted.offline_dirs))
}

/// The same by partition, for sums over all: a line for each would tell of thousands that all is well.
pub(super) fn in_sync(seen: &Inspection, page: &mut Page<'_>) -> fmt::Result {
    let at_min = number(led(seen).filter(is_at_min).count());
    let help = "Led partitions with just as many in-sync replicas as min.insync.replicas, all in one number";
    page.gauge("kafka_cluster_partition_atminisr", help, at_min)?;
    let all = std::iter::once((["".into(), "".into()], 0));
    let under_min = led(seen).filter(is_under_min);
    let lines = under_min.map(|it| (place(it.name), 1));
    let help =
        "1 for a led partition with fewer in-sync replicas than min.insync.replicas; the others are the 0";
    page.gauges("kafka_cluster_partition_underminisr", help, ["topic", "partition"], all.chain(lines))
}

/// Number of partitions that this broker leads.
pub(super) fn led_count(seen: &Inspection) -> usize {
    seen.partitions.iter().filter(|partition| partition.part == Part::Leader).count()
}

/// Log end offsets, in the order in which consumer lag needs them: leaders with records, empty leaders, followers.
pub(super) fn end_offsets(partitions: &[PartitionInspection], page: &mut Page<'_>) -> fmt::Result {
    let mut ends: Vec<_> =
        partitions.iter().filter_map(|it| Some((it, it.log.as_ref()?.end.get()))).collect();
    ends.sort_by_key(|(partition, end)| (partition.part != Part::Leader, *end == 0));
    let samples = ends.into_iter().map(|(partition, end)| (place(&partition.name), end));
    page.gauges(
        "kafka_log_log_logendoffset",
        "The offset of the next record",
        ["topic", "partition"],
        samples,
    )
}

/// Start offsets and sizes of the logs on this broker.
pub(super) fn logs(partitions: &[PartitionInspection], page: &mut Page<'_>) -> fmt::Result {
    let mut each = |name: &str, help: &str, value: fn(&broker::LogInspection) -> i64| {
        let samples = partitions
            .iter()
            .filter_map(|partition| partition.log.as_ref().map(|log| (place(&partition.name), value(log))));
        page.gauges(&format!("kafka_log_log_{name}"), help, ["topic", "partition"], samples)
    };
    each("logstartoffset", "The first offset that can be read", |log| log.start.get())?;
    each("size", "Bytes of the log", |log| number(log.bytes))?;
    each("numlogsegments", "Files that the log lies in", |log| number(log.segments))
}

/// What readers of committed data cannot have yet.
pub(super) fn unstable(unstable: &[(TopicPartition, i64)], page: &mut Page<'_>) -> fmt::Result {
    let samples = unstable.iter().map(|(name, count)| (place(name), *count));
    let help = "Committed records that wait for the end of a transaction, on the leader";
    page.gauges("kafka_cluster_partition_laststableoffsetlag", help, ["topic", "partition"], samples)
}

/// What producers, consumers and replicas moved: all of it without a label, then by topic.
pub(super) fn traffic(traffic: &TrafficByTopic, page: &mut Page<'_>) -> fmt::Result {
    for flow in Flow::ALL {
        let (name, help) = match flow {
            Flow::RecordsIn => ("messagesin", "Records that producers wrote"),
            Flow::BytesIn => ("bytesin", "Bytes that producers wrote"),
            Flow::BytesOut => ("bytesout", "Bytes that consumers were sent"),
            Flow::ReplicationBytesIn => ("replicationbytesin", "Bytes that this broker copied from leaders"),
            Flow::ReplicationBytesOut => ("replicationbytesout", "Bytes that followers were sent"),
            Flow::Produced => ("totalproducerequests", "Batches that producers sent"),
            Flow::ProduceFailed => ("failedproducerequests", "Batches of producers that were refused"),
            Flow::Fetched => ("totalfetchrequests", "Partitions that consumers were answered for"),
            Flow::FetchFailed => ("failedfetchrequests", "Partitions that consumers were told an error for"),
            Flow::ShareFetched => {
                ("totalsharefetchrequests", "Partitions that share consumers were answered for")
            }
            Flow::ShareFetchFailed => {
                ("failedsharefetchrequests", "Partitions that share consumers were told an error for")
            }
            Flow::ShareAcknowledged => {
                ("totalshareacknowledgementrequests", "Partitions that share consumers spoke of")
            }
            Flow::ShareAcknowledgeFailed => {
                ("failedshareacknowledgementrequests", "Partitions of which what they said did not count")
            }
        };
        let all = ("", traffic.all.get(flow));
        let topics = traffic.topics.iter().map(|(topic, flows)| (topic.as_str(), flows.get(flow)));
        let samples = std::iter::once(all).chain(topics).map(|(topic, count)| ([topic.into()], count));
        page.counters(&format!("kafka_server_brokertopicmetrics_{name}"), help, ["topic"], samples)?;
    }
    Ok(())
}
