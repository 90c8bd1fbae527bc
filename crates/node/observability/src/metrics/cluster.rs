//! Metrics of the metadata quorum and the controller.

use std::collections::BTreeMap;
use std::fmt;

use model::Offset;
use server::{NodeInspection, QuorumDescription, VoterHealth};

use crate::metrics::writer::{MetricWriter, saturating_i64};

pub(super) fn quorum(
    inspection: &NodeInspection,
    description: Option<&QuorumDescription>,
    writer: &mut MetricWriter<'_>,
) -> fmt::Result {
    let status = &inspection.quorum.status;
    let leader = status.leader.map_or(-1, |leader| i64::from(leader.get()));
    writer.gauge(
        "kastle_quorum_leader",
        "Node ID of the active controller as known to this node, or -1 if unknown",
        leader,
    )?;
    writer.gauge(
        "kastle_quorum_epoch",
        "Current leader epoch of the metadata quorum",
        i64::from(status.epoch.get()),
    )?;
    writer.gauge(
        "kastle_metadata_log_end_offset",
        "Log end offset of the metadata log on this node",
        status.log_end.get(),
    )?;
    if let Some(quorum) = description {
        replicas(quorum, writer)?;
    }
    let applied = inspection.metadata.end_offset.get();
    writer.gauge(
        "kastle_metadata_applied_offset",
        "Offset up to which this node has applied the metadata log",
        applied,
    )
}

/// Writes the state of the voters and observers, which only the leader has.
fn replicas(quorum: &QuorumDescription, writer: &mut MetricWriter<'_>) -> fmt::Result {
    // A node on a new disk is an observer and a voter. A series must be unique, so the voter replaces the observer.
    let all = quorum.observers.iter().chain(&quorum.voters);
    let log_ends: BTreeMap<_, _> = all.map(|it| (it.id, it.log_end.unwrap_or(Offset::ZERO))).collect();
    let leader_end = log_ends.get(&quorum.leader).copied().unwrap_or(Offset::ZERO);
    let samples = log_ends
        .iter()
        .map(|(node, replica_end)| ([node.get().into()], leader_end.since(*replica_end).max(0)));
    let help =
        "Records by which a voter or observer lags behind the metadata log, reported by the quorum leader";
    writer.gauges("kastle_quorum_lag_records", help, ["replica"], samples)?;
    let is_in_sync = |voter| i64::from(quorum.health(voter) == VoterHealth::InSync);
    let samples = quorum.voters.iter().map(|voter| ([voter.id.get().into()], is_in_sync(voter)));
    let help = "1 if a voter is in sync, 0 if it is down, lagging or has lost its disk, reported by the quorum \
         leader";
    writer.gauges("kastle_quorum_voter_in_sync", help, ["replica"], samples)?;
    let help = "Number of voters that can fail before the metadata quorum loses its majority, reported by the \
         quorum leader";
    writer.gauge(
        "kastle_quorum_spare_voters",
        help,
        saturating_i64(quorum.voters_in_sync()) - saturating_i64(quorum.majority()),
    )
}

/// Writes the cluster-wide metrics that every controller reports, active or not.
pub(super) fn controller(
    inspection: &NodeInspection,
    unclean_elections: u64,
    writer: &mut MetricWriter<'_>,
) -> fmt::Result {
    let image = &inspection.metadata.image;
    let is_active = i64::from(inspection.quorum.status.is_leader_ready && inspection.quorum.has_live_leader);
    let fenced = image.brokers().filter(|broker| broker.fenced).count();
    let partitions = || image.topics().flat_map(|topic| topic.partitions().map(|(_, partition)| partition));
    let offline = partitions().filter(|partition| partition.leader.is_none()).count();
    let imbalanced =
        partitions().filter(|it| it.leader.is_some() && it.leader != it.replicas.first().copied());
    for (name, help, value) in [
        ("activecontrollercount", "1 on the active controller, otherwise 0", is_active),
        (
            "activebrokercount",
            "Registered brokers that are not fenced",
            saturating_i64(image.brokers().count() - fenced),
        ),
        ("fencedbrokercount", "Registered brokers that are fenced", saturating_i64(fenced)),
        ("globaltopiccount", "Topics in the cluster", saturating_i64(image.topic_count())),
        ("globalpartitioncount", "Partitions in the cluster", saturating_i64(image.partition_count())),
        ("offlinepartitionscount", "Partitions without a leader", saturating_i64(offline)),
        (
            "preferredreplicaimbalancecount",
            "Partitions whose leader is not the preferred replica",
            saturating_i64(imbalanced.count()),
        ),
    ] {
        writer.gauge(&format!("kafka_controller_kafkacontroller_{name}"), help, value)?;
    }
    let help = "Unclean leader elections by this controller; the new leader may lack committed records";
    writer.counter(
        "kafka_controller_controllerstats_uncleanleaderelections",
        help,
        saturating_i64(unclean_elections),
    )
}
