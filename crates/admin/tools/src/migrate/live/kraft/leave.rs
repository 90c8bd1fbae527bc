//! The way back from a live migration of a KRaft cluster: first all controllers, then one broker at a time.

use std::collections::BTreeSet;

use disk::RealDisk;
use migrate::live::{self, KraftCluster, Software};
use migrate::ownership;
use migrate::{KafkaNode, KafkaRelease, LiveStage, ReturningNode};
use model::NodeId;
use serde_json::json;

use super::cluster::ClusterObserver;
use super::{files, is_split, live_stage, print_distinct, processes, step_error};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::migrate::rollback::RollbackArguments;
use crate::migrate::{ConnectionOverrides, LeaveArguments, NodeArguments, StepArguments, report};
use crate::output;

const ACTION: &str = "return the node to Kafka";

/// The options that `leave` and `rollback` share.
struct ReturnOptions<'a> {
    given: &'a NodeArguments,
    connection: &'a ConnectionOverrides,
    kafka_version: Option<KafkaRelease>,
    dry_run: bool,
}

/// Undoes the last step of the nodes: the switch of their controllers, or else the join of their brokers.
pub fn leave(LeaveArguments { step, kafka_version }: &LeaveArguments) -> CommandResult {
    let (given, connection) = (&step.live.nodes, &step.live.connection);
    let nodes = processes(given)?;
    let at = |stage| nodes.iter().filter(|node| live_stage(node) == Some(stage)).collect::<Vec<_>>();
    let (controllers, brokers) = (at(LiveStage::Switched), at(LiveStage::Joined));
    let leaving = if controllers.is_empty() { brokers } else { controllers };
    return_nodes(
        &nodes,
        &leaving,
        &ReturnOptions { given, connection, kafka_version: *kafka_version, dry_run: step.dry_run },
    )
}

/// Undoes all steps of the nodes, which must be stopped.
pub fn roll_back(arguments: &RollbackArguments) -> CommandResult {
    if arguments.to.is_some() {
        return Err(Failure::usage(
            "cannot export: a live migration needs no export; run this on each machine without --to",
        ));
    }
    let StepArguments { dry_run, nodes: given } = &arguments.step;
    let nodes = processes(given)?;
    let has_journal = |node: &&KafkaNode| matches!(migrate::read_journal(&RealDisk, &node.file), Ok(Some(_)));
    let mut leaving: Vec<&KafkaNode> = nodes.iter().filter(has_journal).collect();
    leaving.sort_by_key(|node| node.is_broker);
    let connection = &ConnectionOverrides::default();
    return_nodes(
        &nodes,
        &leaving,
        &ReturnOptions { given, connection, kafka_version: arguments.kafka_version, dry_run: *dry_run },
    )
}

fn return_nodes(nodes: &[KafkaNode], leaving: &[&KafkaNode], options: &ReturnOptions<'_>) -> CommandResult {
    let (failure, &ReturnOptions { given, connection, kafka_version, dry_run }) =
        (step_error(ACTION), options);
    if leaving.is_empty() {
        return match migrate::read_journal(&RealDisk, &nodes[0].file) {
            Ok(Some(_)) => {
                Err(failure(&"it was migrated while the cluster was stopped; run `kastle migrate rollback`"))
            }
            _ => print_result(&[], &[], given, dry_run),
        };
    }
    check_stopped(nodes, leaving)?;
    check_controllers(nodes, leaving, connection)?;
    let (mut returning, mut findings) = (Vec::new(), Vec::new());
    for node in leaving {
        let node = ReturningNode::open(&RealDisk, &node.file).map_err(|error| failure(&error))?;
        let release = kafka_version.unwrap_or_else(|| node.oldest_release());
        findings.extend(node.check_with_metadata(&RealDisk, release).map_err(|error| failure(&error))?);
        returning.push(node);
    }
    print_distinct(findings)
        .map_err(|_| failure(&"the findings must be fixed first; nothing was changed"))?;
    let ids: BTreeSet<NodeId> = returning.iter().map(ReturningNode::id).collect();
    // The controller of a split node ceases to be a process of its own when its broker leaves.
    let started: Vec<&KafkaNode> = leaving.iter().copied().filter(|node| !is_merged(node, leaving)).collect();
    if !dry_run {
        for mut node in returning {
            let restored = node.restore(&RealDisk, &|_| None, &mut |step| print_note(step));
            restored
                .map_err(|error| failure(&format!("{error}; fix the cause and run the command again")))?;
        }
        ownership::restore(&files(started.clone()))?;
    }
    print_result(&Vec::from_iter(ids), &started, given, dry_run)
}

/// Whether `node` is the controller of a split node that is among `leaving`.
fn is_merged(node: &KafkaNode, leaving: &[&KafkaNode]) -> bool {
    leaving.iter().any(|other| is_split(other) && live::controller_file(&other.file) == node.file)
}

fn check_stopped(nodes: &[KafkaNode], leaving: &[&KafkaNode]) -> CommandResult {
    let affected =
        nodes.iter().filter(|node| leaving.iter().any(|it| it.file == node.file) || is_merged(node, leaving));
    match affected.into_iter().find(|node| migrate::is_running(&RealDisk, node)) {
        Some(node) => {
            let (role, file) = (if node.is_broker { "broker" } else { "controller" }, node.file.display());
            Err(step_error(ACTION)(&format!("the {role} of {file} is running; stop it first")))
        }
        None => Ok(()),
    }
}

/// Checks that no Kafka voter would start beside Kastle's. A cluster that cannot be reached never blocks the way back.
fn check_controllers(
    nodes: &[KafkaNode],
    leaving: &[&KafkaNode],
    connection: &ConnectionOverrides,
) -> CommandResult {
    let Ok(mut observer) = ClusterObserver::open(nodes, connection) else { return Ok(()) };
    let cluster = KraftCluster { controllers: observer.probe_controllers(), ..KraftCluster::default() };
    let kastle = cluster.controllers_with(Software::Kastle);
    if kastle.is_empty() {
        return Ok(());
    }
    if leaving.iter().any(|node| node.is_controller) {
        return Err(step_error(ACTION)(&format!(
            "the controllers {} still run Kastle, and Kafka's controllers cannot vote with them; stop all controllers \
             first. The brokers keep running",
            output::list(kastle)
        )));
    }
    print_note(
        "The controllers run Kastle. To return them too, stop all of them and run `kastle migrate leave` for each.",
    );
    Ok(())
}

fn print_result(
    ids: &[NodeId],
    started: &[&KafkaNode],
    given: &NodeArguments,
    dry_run: bool,
) -> CommandResult {
    if given.json {
        let ids: Vec<i32> = ids.iter().map(|id| id.get()).collect();
        return output::json(&json!({"dry_run": dry_run, "handed_back": ids}));
    }
    if ids.is_empty() {
        return print_line("Nothing to do: none of the nodes is being migrated.");
    }
    if dry_run {
        return report::print_dry_run("return to Kafka", ids);
    }
    print_line("Returned to Kafka. Start it:")?;
    started
        .iter()
        .try_for_each(|node| print_line(format_args!("  kafka-server-start.sh {}", node.file.display())))
}
