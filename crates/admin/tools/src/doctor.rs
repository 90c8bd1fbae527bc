//! `kastle doctor`: checks a cluster, and prints each problem with its fix and each check that was not possible.
//!
//! `client::health` gathers the input, and `diagnosis::health` decides what is a problem.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use client::ClusterClient;
use diagnosis::health::{
    Check, ClusterObservation, FreeSpace, HealthReport, NodeObservation, Problem, SkippedCheck, Thresholds,
    diagnose,
};
use serde_json::{Value, json};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line};
use crate::progress::Progress;
use crate::{balancer, output, units};

#[derive(Args)]
pub struct Arguments {
    /// Timeout for each response of a node.
    #[arg(long, alias = "timeout-ms", value_name = "DURATION", default_value = "10s", value_parser = units::parse_duration)]
    timeout: Duration,
    /// Largest acceptable difference between two clocks.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = units::parse_millis)]
    max_clock_skew: i64,
    /// Lowest acceptable limit on open files.
    #[arg(long, value_name = "COUNT", default_value_t = 8_192)]
    min_open_files: u32,
    /// Least acceptable free disk space, as a percentage or a size.
    #[arg(long, value_name = "SIZE", default_value = "10%", value_parser = parse_free_space)]
    min_free_disk: FreeSpace,
    /// Shortest acceptable remaining validity of a certificate.
    #[arg(long, value_name = "DURATION", default_value = "14d", value_parser = units::parse_millis)]
    min_certificate_validity: i64,
    /// Omit the problems with these comma-separated codes, or everything from these checks.
    #[arg(long, value_name = "CODE", value_delimiter = ',')]
    ignore: Vec<String>,
    /// Exit with 1 also if a check could not be made.
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, |cluster| examine(cluster, arguments))
}

async fn examine(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let progress = Progress::spinner("checking the nodes");
    let (cluster_id, observation) = client::health::observe(&mut cluster, arguments.timeout).await?;
    drop(progress);
    let thresholds = Thresholds {
        clock_skew_max_ms: arguments.max_clock_skew,
        open_files_min: i64::from(arguments.min_open_files),
        free_space_min: arguments.min_free_disk,
        certificate_validity_min_ms: arguments.min_certificate_validity,
    };
    let mut report = diagnose(&observation, &thresholds);
    let is_ignored = |name: &str| arguments.ignore.iter().any(|ignored| ignored == name);
    let found = report.problems.len();
    report.problems.retain(|problem| !is_ignored(problem.code) && !is_ignored(problem.check.name()));
    report.skipped.retain(|skipped| !is_ignored(skipped.check.name()));
    let ignored = found - report.problems.len();
    if arguments.target.json {
        output::json(&to_json(&cluster_id, &observation, &report, ignored))?;
    } else {
        print_report(&observation, &report, ignored)?;
    }
    let is_failure = !report.problems.is_empty() || (arguments.strict && !report.skipped.is_empty());
    // The report is printed already; only the exit status remains.
    if is_failure { Err(Failure::rejected("")) } else { Ok(()) }
}

fn parse_free_space(text: &str) -> Result<FreeSpace, String> {
    let Some(percent) = text.strip_suffix('%') else {
        return config::units::parse_bytes(text)
            .map(|bytes| FreeSpace::Bytes(bytes.try_into().unwrap_or(i64::MAX)));
    };
    let percent = percent.trim().parse().ok().filter(|percent| (0.0..=100.0).contains(percent));
    percent.map(FreeSpace::Percent).ok_or_else(|| "expected a percentage from 0% to 100%".to_owned())
}

fn print_report(cluster: &ClusterObservation, report: &HealthReport, ignored: usize) -> CommandResult {
    for Problem { severity, code, message, fix, .. } in &report.problems {
        print_line(format_args!("{} [{code}]: {message}", severity.name()))?;
        print_line(format_args!("  fix: {fix}"))?;
    }
    let mut skipped: BTreeMap<(&[i32], &str), Vec<Check>> = BTreeMap::new();
    for SkippedCheck { check, nodes, reason } in &report.skipped {
        skipped.entry((nodes, reason)).or_default().push(*check);
    }
    for ((nodes, reason), mut checks) in skipped {
        checks.sort();
        let checks: Vec<&str> = checks.into_iter().map(Check::name).collect();
        let place =
            if nodes.is_empty() { String::new() } else { format!(" on node {}", output::list(nodes)) };
        print_line(format_args!("not checked: {}{place}: {reason}", checks.join(", ")))?;
    }
    report.notes.iter().try_for_each(|note| print_line(format_args!("note: {note}")))?;
    cluster.balancer.iter().filter_map(balancer::doctor_note).try_for_each(print_line)?;
    let found = match report.problems.len() {
        0 => "no problems".to_owned(),
        count => output::count(count, "problem"),
    };
    let incomplete =
        Check::ALL.iter().filter(|(check, _)| report.skipped.iter().any(|it| it.check == *check)).count();
    let mut summary = format!("{found} found on {}", output::count(cluster.nodes.len(), "node"));
    if ignored > 0 {
        summary += &format!("; {ignored} ignored");
    }
    if incomplete > 0 {
        summary += &format!("; {incomplete} of {} checks could not be completed", Check::ALL.len());
    }
    print_line(summary)
}

fn to_json(cluster_id: &str, cluster: &ClusterObservation, report: &HealthReport, ignored: usize) -> Value {
    let status = match (report.problems.is_empty(), report.skipped.is_empty()) {
        (false, _) => "problems",
        (true, false) => "incomplete",
        (true, true) => "healthy",
    };
    let node = |node: &NodeObservation| {
        json!({
            "node": node.id, "broker": node.is_broker, "controller": node.is_controller, "running": node.is_running,
            "fenced": node.is_fenced, "release": node.facts.as_ref().ok().map(|facts| &facts.release),
            "clockOffsetMs": node.clock.as_ref().ok().map(|clock| clock.middle()),
            "scrubAgeMs": node.integrity().filter(|it| it.has_scrubbed).map(|it| it.scrub_age_ms),
            "damagedReplicas": node.integrity().map(|it| it.damaged_replicas), "repairs": node.integrity().map(|it| it.repairs),
        })
    };
    let problem = |it: &Problem| {
        json!({
            "check": it.check.name(), "code": it.code, "severity": it.severity.name(), "nodes": it.nodes,
            "message": it.message, "fix": it.fix,
        })
    };
    let skipped =
        |it: &SkippedCheck| json!({ "check": it.check.name(), "nodes": it.nodes, "reason": it.reason });
    json!({
        "clusterId": cluster_id, "status": status, "nodes": cluster.nodes.iter().map(node).collect::<Value>(),
        "problems": report.problems.iter().map(problem).collect::<Value>(), "ignored": ignored, "notes": report.notes,
        "skipped": report.skipped.iter().map(skipped).collect::<Value>(), "balancer": cluster.balancer.as_ref().map(balancer::to_json),
    })
}
