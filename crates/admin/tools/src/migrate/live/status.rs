//! `kastle migrate status` during a live migration: the local nodes, and the state of the whole cluster.

use std::time::{Duration, Instant};

use disk::RealDisk;
use migrate::NodeMigrationStatus;
use migrate::live::{ClusterNode, ClusterStatus, Software};
use serde_json::{Value, json};

use crate::failure::{CommandResult, Failure, FailureKind, print_line, print_note};
use crate::migrate::deletions::MigratedBrokers;
use crate::migrate::{NodeArguments, StatusArguments, migration_error, steps};
use crate::output;

/// The interval between two queries while waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The state of the nodes on this machine, and of their cluster.
pub struct Observation {
    pub local: Vec<NodeMigrationStatus>,
    pub cluster: ClusterStatus,
}

/// Makes a new observation each time it is called.
pub type Observer<'a> = Box<dyn FnMut() -> CommandResult<Observation> + 'a>;

/// Returns an observer that repeats a healthy observation. The brokers are probed after the metadata is read, so a
/// process that has registered in between would be credited with the ISRs of its predecessor.
pub fn confirming<'a>(mut observe: impl FnMut() -> CommandResult<Observation> + 'a) -> Observer<'a> {
    Box::new(move || match observe()? {
        first if first.cluster.waiting_for.is_empty() => observe(),
        first => Ok(first),
    })
}

/// Prints the status, after waiting if that was requested.
pub fn run(
    arguments: &StatusArguments,
    observer: CommandResult<Observer<'_>>,
    read_holds: fn(&NodeArguments) -> MigratedBrokers,
) -> CommandResult {
    let nodes = &arguments.live.nodes;
    let observed = observer.and_then(|mut observe| match arguments.wait {
        Some(limit) => wait(limit, observe),
        None => observe(),
    });
    let Observation { local, cluster } = match observed {
        Ok(observed) => observed,
        Err(failure) if arguments.wait.is_some() => return Err(failure),
        // The state of the local nodes is useful while the cluster is down.
        Err(failure) => {
            print(
                nodes,
                &migrate::status(&RealDisk, &nodes.configs).map_err(migration_error)?,
                None,
                &MigratedBrokers::read(nodes, || None),
            )?;
            print_unknown(&failure);
            return Ok(());
        }
    };
    print(nodes, &local, Some(&cluster), &read_holds(nodes))?;
    match arguments.wait {
        Some(limit) if !cluster.waiting_for.is_empty() => Err(Failure::rejected(format!(
            "no node may be stopped yet, after waiting {} s: {}",
            limit.as_secs_f64(),
            cluster.waiting_for.join("; ")
        ))),
        _ => Ok(()),
    }
}

/// Observes the cluster until the next node may be stopped, and returns the last result.
fn wait(limit: Duration, mut observe: Observer<'_>) -> CommandResult<Observation> {
    let (started, mut reported) = (Instant::now(), String::new());
    loop {
        let result = observe();
        let reason = match &result {
            Ok(observed) => observed.cluster.waiting_for.join("; "),
            Err(failure) if failure.kind == FailureKind::Unreachable => failure.to_string(),
            Err(_) => return result,
        };
        if reason.is_empty() || started.elapsed() >= limit {
            return result;
        }
        if reason != reported {
            print_note(format_args!("waiting: {reason}"));
            reported = reason;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Prints the local nodes as for an offline migration. In JSON, each of them also has the state of the cluster.
pub fn print(
    nodes: &NodeArguments,
    local: &[NodeMigrationStatus],
    cluster: Option<&ClusterStatus>,
    migrated: &MigratedBrokers,
) -> CommandResult {
    if !nodes.json {
        steps::print_statuses(local, migrated)?;
        return cluster.map_or(Ok(()), print_cluster);
    }
    let element = |status| {
        let mut element = steps::status_json(status, migrated);
        element["cluster"] = cluster.map_or(Value::Null, cluster_json);
        element
    };
    output::json(&local.iter().map(element).collect())
}

/// Prints whether the next node may be stopped.
pub fn print_verdict(cluster: &ClusterStatus) -> CommandResult {
    if cluster.waiting_for.is_empty() {
        print_line("All replicas are in sync: the next node may be stopped.")
    } else {
        print_line(format_args!("Do not stop a node yet: {}.", cluster.waiting_for.join("; ")))
    }
}

pub fn print_unknown(failure: &Failure) {
    print_note(format_args!("The state of the cluster is unknown: {failure}"));
}

fn print_cluster(cluster: &ClusterStatus) -> CommandResult {
    let yes_or_no = |is_true: bool| if is_true { "yes" } else { "no" };
    let row = |node: &ClusterNode| {
        let (id, software) = (node.id.to_string(), node.software.map_or("-", Software::name));
        let cells = [&id, node.role.name(), software, yes_or_no(node.is_running), yes_or_no(node.is_in_sync)];
        cells.map(str::to_owned).to_vec()
    };
    print_line("")?;
    print_line(format_args!("Phase: {} ({})", cluster.phase.name(), cluster.phase.description()))?;
    output::table(
        &["NODE", "ROLE", "SOFTWARE", "RUNNING", "IN-SYNC"],
        cluster.nodes.iter().map(row).collect(),
    )?;
    print_verdict(cluster)?;
    print_line(format_args!("Next: {}", cluster.next))?;
    print_line(format_args!("Back: {}", cluster.back))
}

fn cluster_json(cluster: &ClusterStatus) -> Value {
    let node = |node: &ClusterNode| {
        json!({
            "node": node.id.get(),
            "role": node.role.name(),
            "software": node.software.map(|software| software.name().to_lowercase()),
            "is_running": node.is_running,
            "is_in_sync": node.is_in_sync,
        })
    };
    json!({
        "phase": cluster.phase.name(),
        "nodes": cluster.nodes.iter().map(node).collect::<Value>(),
        "may_stop_node": cluster.waiting_for.is_empty(),
        "waiting_for": cluster.waiting_for,
        "next": cluster.next,
        "back": cluster.back,
    })
}
