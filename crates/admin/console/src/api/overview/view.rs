//! The response of the overview: the counts, the brokers with their disks, the quorum and the reassignments.

use auth::Operation;
use client::format_address;
use client::health::{NO_SUMMARY, Survey};
use client::nodes::address_of;
use diagnosis::health::{BrokerState, LogDirObservation, VoterState};
use private_rpc::diagnosis::{ClusterSummary, RunningReassignment};
use serde::Serialize;

use super::health::Health;
use super::migration::Migration;
use crate::error::Notice;

#[derive(Serialize)]
pub(super) struct Overview {
    pub(super) health: Option<Health>,
    /// Whether the caller has Describe on the cluster, which disks, the quorum and the charts need.
    can_describe_cluster: bool,
    counts: Option<Counts>,
    brokers: Vec<Broker>,
    controller_id: Option<i32>,
    quorum: Option<Quorum>,
    reassignment_count: i32,
    reassignments: Vec<Reassignment>,
    pub(super) migration: Option<Migration>,
    notices: Vec<Notice>,
}

/// The counts over the topics that the caller may describe.
#[derive(Serialize)]
struct Counts {
    topics: i32,
    partitions: i32,
    offline_partitions: usize,
    under_replicated_partitions: usize,
    is_complete: bool,
}

#[derive(Serialize)]
struct Broker {
    id: i32,
    state: &'static str,
    address: Option<String>,
    rack: Option<String>,
    release: Option<String>,
    leaders: Option<i32>,
    replicas: Option<i32>,
    disks: Option<Vec<Disk>>,
}

/// A log directory. The sizes are those of its file system.
#[derive(Serialize)]
pub(super) struct Disk {
    path: String,
    is_offline: bool,
    total_bytes: Option<i64>,
    free_bytes: Option<i64>,
}

#[derive(Serialize)]
struct Quorum {
    leader_id: i32,
    epoch: i32,
    voters: Vec<Voter>,
}

#[derive(Serialize)]
struct Voter {
    id: i32,
    state: &'static str,
    lag: i64,
    last_fetch_ms_ago: Option<i64>,
}

#[derive(Serialize)]
struct Reassignment {
    topic: String,
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
    /// The sums over the new replicas. Unknown unless the leader and all of them responded.
    copied_bytes: Option<i64>,
    total_bytes: Option<i64>,
}

impl Overview {
    pub(super) fn new(survey: &Survey, has_details: bool) -> Self {
        let summary = survey.summary.as_ref();
        let controller_id = match &survey.quorum {
            Ok(described) => described.as_ref().map(|it| it.description.leader.get()),
            Err(_) => summary.map(|it| it.controller_id).filter(|id| *id >= 0),
        };
        let brokers =
            survey.broker_ids().into_iter().map(|(id, is_fenced)| broker(survey, id, is_fenced, has_details));
        let reassignments =
            summary.iter().flat_map(|it| &it.reassignments).map(|it| reassignment(survey, it));
        let notice =
            || Notice::new("UNSUPPORTED_VERSION", format!("The partitions are not counted: {NO_SUMMARY}."));
        Self {
            health: None,
            can_describe_cluster: survey.registered.allows(Operation::Describe),
            counts: summary.map(counts),
            brokers: brokers.collect(),
            controller_id,
            quorum: survey.quorum.iter().flatten().next().map(quorum),
            reassignment_count: summary.map_or(0, |it| it.reassignment_count),
            reassignments: reassignments.collect(),
            migration: None,
            notices: summary.is_none().then(notice).into_iter().collect(),
        }
    }
}

fn counts(summary: &ClusterSummary) -> Counts {
    let degraded = || summary.degraded.iter().flat_map(|topic| &topic.partitions);
    Counts {
        topics: summary.topics,
        partitions: summary.partitions,
        offline_partitions: degraded().filter(|it| !it.has_leader).count(),
        under_replicated_partitions: degraded().filter(|it| it.has_leader).count(),
        is_complete: summary.is_complete,
    }
}

fn broker(survey: &Survey, id: i32, is_fenced: bool, has_details: bool) -> Broker {
    let registered = survey.registered.brokers.iter().find(|it| it.broker_id.0 == id).filter(|_| has_details);
    let counted = survey.summary.iter().flat_map(|it| &it.brokers).find(|it| it.node_id == id);
    let probe = survey.probe_of(id).map(|it| &it.node);
    let state = match BrokerState::new(is_fenced, probe.is_some() || survey.probes.is_empty()) {
        BrokerState::Down => "down",
        BrokerState::Fenced => "fenced",
        BrokerState::Unresponsive => "unresponsive",
        BrokerState::Serving if counted.is_some_and(|it| it.is_shutting_down) => "stopping",
        BrokerState::Serving => "serving",
    };
    Broker {
        id,
        state,
        address: registered.map(|it| format_address(&address_of(it))),
        rack: registered.and_then(|it| Some(it.rack.as_ref()?.to_string())),
        release: probe.and_then(|it| match it.lacks_diagnostics {
            true => Some("Kafka or an earlier Kastle".to_owned()),
            false => Some(it.facts.as_ref().ok()?.release.clone()),
        }),
        leaders: counted.map(|it| it.leaders),
        replicas: counted.map(|it| it.replicas),
        disks: probe.and_then(|it| Some(it.log_dirs.as_ref().ok()?.iter().map(Disk::new).collect())),
    }
}

impl Disk {
    pub(super) fn new(dir: &LogDirObservation) -> Self {
        let known = |bytes: i64| (bytes >= 0 && dir.total_bytes > 0).then_some(bytes);
        let (total_bytes, free_bytes) = (known(dir.total_bytes), known(dir.free_bytes));
        Self { path: dir.path.clone(), is_offline: dir.is_offline, total_bytes, free_bytes }
    }
}

fn quorum(active: &client::quorum::Quorum) -> Quorum {
    let described = &active.description;
    let voters = described.voters.iter().zip(active.voter_states()).map(|(voter, (id, state))| Voter {
        id,
        state: match state {
            _ if id == described.leader.get() => "leader",
            VoterState::InSync => "in_sync",
            VoterState::Unresponsive => "unresponsive",
            VoterState::Lagging(_) => "lagging",
            VoterState::NewDirectory => "disk_replaced",
        },
        lag: described.lag(voter),
        last_fetch_ms_ago: voter.last_fetch.map(|at| described.millis_since(at)),
    });
    Quorum { leader_id: described.leader.get(), epoch: described.epoch.get(), voters: voters.collect() }
}

fn reassignment(survey: &Survey, running: &RunningReassignment) -> Reassignment {
    let key = (running.topic.clone(), running.partition);
    let size = survey.probe_of(running.leader).and_then(|it| it.sizes.get(&key).copied());
    let copied = |id: &i32| Some(survey.probe_of(*id)?.sizes.get(&key).map_or(0, |it| *it).min(size?));
    let without = |ids: &[i32]| running.replicas.iter().copied().filter(|id| !ids.contains(id)).collect();
    Reassignment {
        topic: running.topic.clone(),
        partition: running.partition,
        from: without(&running.adding),
        to: without(&running.removing),
        copied_bytes: running.adding.iter().map(copied).sum(),
        total_bytes: size.map(|size| size.saturating_mul(running.adding.len() as i64)),
    }
}
