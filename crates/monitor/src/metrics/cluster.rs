//! The cluster as this node knows it: the metadata quorum, and what its controllers count.

use std::collections::BTreeMap;
use std::fmt;

use broker::{Inspection, QuorumDescription, VoterHealth};
use model::Offset;

use crate::metrics::page::{Page, number};

pub(super) fn quorum(seen: &Inspection, led: Option<&QuorumDescription>, page: &mut Page<'_>) -> fmt::Result {
    let status = &seen.quorum.status;
    let leader = status.leader.map_or(-1, |leader| i64::from(leader.get()));
    page.gauge(
        "kastle_quorum_leader",
        "The active controller's node id as this node knows it, or -1",
        leader,
    )?;
    page.gauge("kastle_quorum_epoch", "The epoch of the metadata quorum", i64::from(status.epoch.get()))?;
    page.gauge("kastle_metadata_log_end_offset", "The end of the metadata log here", status.log_end.get())?;
    if let Some(quorum) = led {
        replicas(quorum, page)?;
    }
    let applied = seen.metadata.end.get();
    page.gauge("kastle_metadata_applied_offset", "The end of the metadata that is in force here", applied)
}

/// The state of the voters and observers, which only the leader knows.
fn replicas(quorum: &QuorumDescription, page: &mut Page<'_>) -> fmt::Result {
    // A node on a new disk is an observer and a voter. A series must be unique, so the voter replaces the observer.
    let all = quorum.observers.iter().chain(&quorum.voters);
    let ends: BTreeMap<_, _> = all.map(|it| (it.id, it.log_end.unwrap_or(Offset::ZERO))).collect();
    let end = ends.get(&quorum.leader).copied().unwrap_or(Offset::ZERO);
    let samples = ends.iter().map(|(node, of)| ([node.get().into()], end.since(*of).max(0)));
    let help = "Records of the metadata log that a replica lacks, on the leader";
    page.gauges("kastle_quorum_lag_records", help, ["replica"], samples)?;
    let is_in_sync = |voter| i64::from(quorum.health(voter) == VoterHealth::InSync);
    let samples = quorum.voters.iter().map(|voter| ([voter.id.get().into()], is_in_sync(voter)));
    let help =
        "1 for a voter that is in sync, 0 for one that is down, lags or has lost its disk, on the leader";
    page.gauges("kastle_quorum_voter_in_sync", help, ["replica"], samples)?;
    let help = "Voters that can still fail before the metadata quorum loses its majority, on the leader";
    page.gauge(
        "kastle_quorum_spare_voters",
        help,
        number(quorum.voters_in_sync()) - number(quorum.majority()),
    )
}

/// What every controller knows of the cluster.
pub(super) fn controller(seen: &Inspection, unclean_elections: u64, page: &mut Page<'_>) -> fmt::Result {
    let image = &seen.metadata.image;
    let is_active = i64::from(seen.quorum.status.is_leader_ready && seen.quorum.is_led);
    let fenced = image.brokers().filter(|broker| broker.fenced).count();
    let partitions = || image.topics().flat_map(|topic| topic.partitions().map(|(_, partition)| partition));
    let offline = partitions().filter(|partition| partition.leader.is_none()).count();
    let elsewhere =
        partitions().filter(|it| it.leader.is_some() && it.leader != it.replicas.first().copied());
    for (name, help, value) in [
        ("activecontrollercount", "1 on the active controller", is_active),
        ("activebrokercount", "Brokers that may lead", number(image.brokers().count() - fenced)),
        ("fencedbrokercount", "Registered brokers that may not lead", number(fenced)),
        ("globaltopiccount", "Topics of the cluster", number(image.topic_count())),
        ("globalpartitioncount", "Partitions of the cluster", number(image.partition_count())),
        ("offlinepartitionscount", "Partitions without a leader", number(offline)),
        (
            "preferredreplicaimbalancecount",
            "Partitions whose leader is not the first replica",
            number(elsewhere.count()),
        ),
    ] {
        page.gauge(&format!("kafka_controller_kafkacontroller_{name}"), help, value)?;
    }
    let help = "Leaders that this controller chose although they may lack records";
    page.counter("kafka_controller_controllerstats_uncleanleaderelections", help, number(unclean_elections))
}
