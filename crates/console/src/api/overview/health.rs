//! The health of the cluster, from the checks of `kastle doctor`.
//!
//! A refresh runs the checks whose input is cheap. The full check also reads every topic's configs, measures the
//! clocks, tries every listener, validates records and looks for hanging transactions, so it runs only on request.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use diagnosis::health::{
    AddressObservation, AddressOutcome, Check, ClusterObservation, HealthReport, NodeObservation,
    PartitionObservation, QuorumObservation, Severity, Thresholds, TopicObservation, TopicSettings,
    VoterState, diagnose,
};
use net::{Clock, SystemClock};
use private_rpc::diagnosis::DegradedTopic;
use serde::Serialize;
use tools::doctor::observe;
use tools::quorum_describe;
use wire::messages::describe_cluster_response::DescribeClusterBroker;

use super::survey::{NO_SUMMARY, Survey};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::policy::Capability;
use crate::state::Console;
use crate::statistics::address_of;

/// The reason for an input that a refresh does not gather, or that a reported problem already explains.
const OMITTED: &str = "omitted";
/// The wait for each response in the full check.
const FULL_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of the checks.
#[derive(Serialize)]
pub(super) struct Health {
    /// `error`, `warning` or `healthy`.
    status: &'static str,
    problems: Vec<HealthProblem>,
    skipped: Vec<SkippedCheck>,
}

#[derive(Serialize)]
struct HealthProblem {
    severity: &'static str,
    code: &'static str,
    nodes: Vec<i32>,
    message: String,
    fix: String,
}

#[derive(Serialize)]
struct SkippedCheck {
    check: &'static str,
    nodes: Vec<i32>,
    reason: String,
}

/// Lets one full check run at a time, because it takes much memory in a large cluster.
#[derive(Default)]
struct FullCheckLock(tokio::sync::Mutex<()>);

/// Runs all checks of `kastle doctor`.
pub(super) async fn full_check(State(console): State<Console>, caller: Caller) -> ApiResult<Json<Health>> {
    caller.require(Capability::Details)?;
    let lock = console.shared::<FullCheckLock>();
    let Ok(_running) = tokio::time::timeout(FULL_CHECK_TIMEOUT * 10, lock.0.lock()).await else {
        return Err(ApiError::too_many_requests(
            "cannot check the cluster: other checks are running; retry later",
        ));
    };
    let mut client = caller.client();
    let (_, observation) = Box::pin(observe::cluster(&mut client, FULL_CHECK_TIMEOUT)).await?;
    Ok(Json(diagnose(&observation, &Thresholds::default()).into()))
}

/// Runs the checks that a survey has the input for. Without `has_details`, the texts name no addresses.
pub(super) fn of(survey: &Survey, has_details: bool) -> Health {
    let mut report = diagnose(&observation(survey, has_details), &Thresholds::default());
    let is_cheap = |check: Check| !matches!(check, Check::Clocks | Check::Settings);
    report.problems.retain(|it| is_cheap(it.check));
    report.skipped.retain(|it| is_cheap(it.check) && it.reason != OMITTED);
    for problem in report.problems.iter_mut().filter(|it| !has_details && it.check == Check::Addresses) {
        let id = problem.nodes.first().copied().unwrap_or(-1);
        problem.message = format!("node {id} does not respond at its advertised address");
    }
    report.into()
}

fn observation(survey: &Survey, has_details: bool) -> ClusterObservation {
    let quorum = survey.quorum.as_ref().map_err(Clone::clone).map(|described| match described {
        Some((quorum, _)) => {
            QuorumObservation::Voters(observe::voter_states(&quorum_describe::description(quorum)))
        }
        None => QuorumObservation::NoLeader,
    });
    let voters = if let Ok(QuorumObservation::Voters(voters)) = &quorum { &voters[..] } else { &[] };
    let summary = survey.summary.as_ref().ok_or_else(|| NO_SUMMARY.to_owned());
    let all_topics = match &summary {
        Ok(summary) if summary.is_complete => Ok(()),
        _ => Err("topics on which this user lacks Describe, if any, are not checked".to_owned()),
    };
    let address = |broker: &DescribeClusterBroker| {
        let (node, (host, port)) = (broker.broker_id.0, address_of(broker));
        let outcome = match survey.probes.get(&node) {
            Some(Err(cause)) => {
                AddressOutcome::Failed(if has_details { cause } else { "no response" }.to_owned())
            }
            _ => AddressOutcome::Reached,
        };
        AddressObservation {
            node,
            listener: None,
            host,
            port,
            is_from_observer: true,
            from_broker: None,
            outcome,
        }
    };
    ClusterObservation {
        now: SystemClock::new().wall().get(),
        bootstrap_host: "localhost".to_owned(),
        nodes: nodes(survey, voters, has_details),
        addresses: survey.registered.brokers.iter().map(address).collect(),
        other_listeners: Ok(()),
        metadata_version: None,
        topics: summary.map(|summary| summary.degraded.iter().map(degraded_topic).collect()),
        all_topics,
        hanging_transactions: Err(OMITTED.to_owned()),
        commits_beyond_end: Err(OMITTED.to_owned()),
        quorum,
    }
}

fn nodes(survey: &Survey, voters: &[(i32, VoterState)], has_details: bool) -> Vec<NodeObservation> {
    let brokers = survey.broker_ids();
    let ids: BTreeSet<i32> = brokers.keys().copied().chain(voters.iter().map(|it| it.0)).collect();
    let node = |id: i32| {
        let voter = voters.iter().find(|it| it.0 == id).map(|it| it.1);
        let mut node = NodeObservation::unobserved(id, OMITTED);
        (node.is_broker, node.is_controller) = (brokers.contains_key(&id), voter.is_some());
        node.is_fenced = brokers.get(&id) == Some(&true);
        node.is_running = !node.is_broker && voter != Some(VoterState::Unresponsive);
        if let Some(probe) = survey.probe_of(id) {
            (node.is_running, node.lacks_diagnostics) = (true, probe.lacks_diagnostics);
            (node.facts, node.log_dirs) = (probe.facts.clone(), probe.log_dirs.clone());
            node.stalled_uploads.clone_from(&probe.stalled_uploads);
        }
        if !has_details {
            let hidden = |_| "the node did not report this".to_owned();
            (node.facts, node.log_dirs) = (node.facts.map_err(hidden), node.log_dirs.map_err(hidden));
            node.stalled_uploads.truncate(1);
            node.stalled_uploads.fill("see its log".to_owned());
            let records = node.facts.iter_mut().flat_map(|facts| &mut facts.records);
            records.flat_map(|it| &mut it.faults).for_each(|fault| fault.error = "see its log".to_owned());
        }
        node
    };
    ids.into_iter().map(node).collect()
}

fn degraded_topic(topic: &DegradedTopic) -> TopicObservation {
    let count = |value: i32| usize::try_from(value).unwrap_or(0);
    let partitions = topic.partitions.iter().map(|it| PartitionObservation {
        index: it.index,
        has_leader: it.has_leader,
        replicas: count(it.replicas),
        isr: count(it.isr),
        copying_to: Vec::new(),
    });
    let settings = TopicSettings { min_isr: count(topic.min_isr), allows_unclean_election: false };
    TopicObservation { name: topic.name.clone(), partitions: partitions.collect(), settings: Ok(settings) }
}

impl From<HealthReport> for Health {
    fn from(report: HealthReport) -> Self {
        let status = report.problems.first().map(|worst| worst.severity).map_or("healthy", Severity::name);
        let problems = report.problems.into_iter().map(|it| HealthProblem {
            severity: it.severity.name(),
            code: it.code,
            nodes: it.nodes,
            message: it.message,
            fix: it.fix,
        });
        let skipped = report.skipped.into_iter();
        let skipped =
            skipped.map(|it| SkippedCheck { check: it.check.name(), nodes: it.nodes, reason: it.reason });
        Self { status, problems: problems.collect(), skipped: skipped.collect() }
    }
}
