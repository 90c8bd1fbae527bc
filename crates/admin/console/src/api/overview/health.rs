//! The health of the cluster, from the checks of `kastle doctor`.
//!
//! A refresh runs the checks whose input is cheap. The full check also reads every topic's configs, measures the
//! clocks, tries every listener, validates records and looks for hanging transactions, so it runs only on request.

use std::time::Duration;

use axum::Json;
use client::health::{self, OMITTED, Survey};
use diagnosis::health::{
    AddressOutcome, Check, ClusterObservation, HealthReport, Severity, Thresholds, diagnose,
};
use serde::Serialize;

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::policy::Capability;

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
pub(super) async fn full_check(caller: Caller) -> ApiResult<Json<Health>> {
    caller.require(Capability::Details)?;
    let lock = caller.console.shared::<FullCheckLock>();
    let Ok(_running) = tokio::time::timeout(FULL_CHECK_TIMEOUT * 10, lock.0.lock()).await else {
        return Err(ApiError::too_many_requests(
            "cannot check the cluster: other checks are running; retry later",
        ));
    };
    let mut client = caller.client();
    let (_, observation) = health::observe(&mut client, FULL_CHECK_TIMEOUT).await?;
    Ok(Json(diagnose(&observation, &Thresholds::default()).into()))
}

/// Runs the checks that a survey has the input for. Without `has_details`, the texts name no addresses.
pub(super) fn of(survey: &Survey, has_details: bool) -> Health {
    let mut cluster = survey.observation();
    if !has_details {
        hide_details(&mut cluster);
    }
    let mut report = diagnose(&cluster, &Thresholds::default());
    let is_cheap = |check: Check| !matches!(check, Check::Clocks | Check::Settings);
    report.problems.retain(|it| is_cheap(it.check));
    report.skipped.retain(|it| is_cheap(it.check) && it.reason != OMITTED);
    for problem in report.problems.iter_mut().filter(|it| !has_details && it.check == Check::Addresses) {
        let id = problem.nodes.first().copied().unwrap_or(-1);
        problem.message = format!("node {id} does not respond at its advertised address");
    }
    report.into()
}

/// Replaces the causes, which may name addresses.
fn hide_details(cluster: &mut ClusterObservation) {
    for address in &mut cluster.addresses {
        if let AddressOutcome::Failed(cause) = &mut address.outcome {
            "no response".clone_into(cause);
        }
    }
    for node in &mut cluster.nodes {
        for reason in [node.facts.as_mut().err(), node.log_dirs.as_mut().err()].into_iter().flatten() {
            "the node did not report this".clone_into(reason);
        }
        node.stalled_uploads.truncate(1);
        node.stalled_uploads.fill("see its log".to_owned());
        let records = node.facts.iter_mut().flat_map(|facts| &mut facts.records);
        records.flat_map(|it| &mut it.faults).for_each(|fault| fault.error = "see its log".to_owned());
    }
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
