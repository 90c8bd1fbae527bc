//! The steps that end a node's live migration: `leave` before the switch, and `rollback` or `finalize` after it.

use std::collections::BTreeSet;

use ::zookeeper::ZkClient;
use disk::RealDisk;
use migrate::live::Software;
use migrate::live::zookeeper::{ZooKeeperCluster, remove_zookeeper_keys};
use migrate::ownership;
use migrate::running::location::ZooKeeperLocation;
use migrate::running::{block_on, brokers, znodes};
use migrate::{Finding, KafkaRelease, MigrationStage, ReturningNode};
use model::NodeId;
use serde_json::json;
use zk_mode::SwitchState;

use super::machine::Machine;
use super::status;
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::migrate::rollback::{self, RollbackArguments};
use crate::migrate::{FinalizeArguments, LeaveArguments, report, steps};
use crate::output;

pub fn leave(LeaveArguments { step: arguments, kafka_version }: &LeaveArguments) -> CommandResult {
    const SWITCHED: &str = "the cluster has been switched; stop all nodes and run `kastle migrate rollback`";
    let refusal = |cause: &dyn std::fmt::Display| Failure::rejected(format!("cannot leave: {cause}"));
    let machine = Machine::read(&arguments.live.nodes)?;
    if machine.switched_count()? > 0 {
        return Err(refusal(&if machine.journals.is_empty() { "the migration is final" } else { SWITCHED }));
    }
    if machine.journals.iter().any(|journal| journal.live.is_none()) {
        return Err(refusal(
            &"the node was migrated offline; stop all nodes and run `kastle migrate rollback`",
        ));
    }
    if let Some(node) = machine.nodes.iter().find(|node| !node.is_zookeeper_mode()) {
        return Err(refusal(&format!(
            "{} is for Kastle; pass the broker's file for Kafka",
            node.file.display()
        )));
    }
    machine.check_formatted()?;
    // A switch needs every node with a replica to run, so none succeeds while the locks are held.
    let nodes = machine.nodes.iter().map(|node| ReturningNode::open(&RealDisk, &node.file));
    let mut nodes = nodes.collect::<Result<Vec<_>, _>>().map_err(|error| refusal(&error))?;
    let location = machine.location()?;
    let cluster = machine.cluster(&location)?;
    check_writable(&machine, &location)?;
    match cluster.kastle.switch_state() {
        Some(SwitchState::Switched) if !machine.journals.is_empty() => return Err(refusal(&SWITCHED)),
        Some(SwitchState::Preparing) => {
            return Err(refusal(
                &"a switch is in progress; try again when it has ended, or start Kastle to abort it",
            ));
        }
        _ => {}
    }
    let ids: BTreeSet<NodeId> = nodes.iter().map(ReturningNode::id).collect();
    let protocol = cluster.kastle.plan.as_ref().and_then(|plan| plan.inter_broker_protocol.parse().ok());
    let mut findings = cluster.check_leaving(&ids);
    for node in &nodes {
        let release =
            kafka_version.unwrap_or(node.oldest_release().max(protocol.unwrap_or(KafkaRelease::OLDEST)));
        findings.extend(node.check(&RealDisk, release).map_err(|error| refusal(&error))?);
    }
    report::print_and_check(&findings)
        .map_err(|_| refusal(&"the findings must be fixed first; nothing was changed"))?;
    if !arguments.dry_run {
        let topic_ids = migrate::running::topic_ids::restore(&location, &[])?;
        for node in &mut nodes {
            let restored =
                node.restore(&RealDisk, &|name| topic_ids.get(name).copied(), &mut |step| print_note(step));
            restored
                .map_err(|error| refusal(&format!("{error}; fix the cause and run the command again")))?;
        }
        ownership::restore(&machine.arguments.configs)?;
        warn_if_znodes_remain(znodes::with_session(&location, async |client| {
            unregister(client, &cluster, ids).await
        }));
    }
    print_left(&machine, &findings, arguments.dry_run)
}

/// Checks the permissions that the way back needs, before anything is changed.
fn check_writable(machine: &Machine, location: &ZooKeeperLocation) -> CommandResult {
    machine.check_writable()?;
    Ok(znodes::with_session(location, async |client| znodes::check_writable(client).await)?)
}

/// Records that the brokers `ids` have left. The plan stays for as long as another broker needs it.
async fn unregister(
    client: &ZkClient,
    cluster: &ZooKeeperCluster,
    mut ids: BTreeSet<NodeId>,
) -> CommandResult {
    let joined = &cluster.kastle.joined;
    // A broker that was added with a copy of another one's Kastle file has never run `join`.
    let unlisted =
        cluster.brokers.iter().filter(|(id, it)| it.software == Software::Kastle && !joined.contains(id));
    for (id, _) in unlisted {
        if let Some(plan) = &cluster.kastle.plan
            && !brokers::reachable(cluster.address(*id).into_iter()).await.is_empty()
        {
            znodes::add_nodes(client, plan, &[*id]).await?;
        }
    }
    if joined.difference(&ids).all(|id| cluster.has_dropped_out(*id)) {
        ids.extend(joined);
    }
    Ok(znodes::remove_nodes(client, &Vec::from_iter(ids)).await?)
}

/// Reports a failure that comes after the nodes have returned to Kafka, which ignores Kastle's znodes.
fn warn_if_znodes_remain(removed: CommandResult) {
    if let Err(failure) = removed {
        print_note(format_args!(
            "warning: Kastle's znodes remain: {failure}; to remove them, run `kastle migrate leave` while Kafka is stopped"
        ));
    }
}

fn print_left(machine: &Machine, findings: &[Finding], dry_run: bool) -> CommandResult {
    let left: Vec<i32> = machine.journals.iter().map(|journal| journal.node.get()).collect();
    if machine.arguments.json {
        let findings = report::findings_json(findings);
        return output::json(&json!({"dry_run": dry_run, "handed_back": left, "findings": findings}));
    }
    match (left.is_empty(), dry_run) {
        (true, _) => print_line("Nothing to do: none of the nodes has joined."),
        (_, true) => report::print_dry_run("return to Kafka", &left),
        (_, false) => print_line(
            "Start Kafka, and wait with `kastle migrate status --wait` before you stop another broker.",
        ),
    }
}

pub fn roll_back(arguments: &RollbackArguments) -> CommandResult {
    let machine = Machine::read(&arguments.step.nodes)?;
    let location = machine.location()?;
    let kastle = znodes::with_session(&location, async |client| znodes::read_kastle(client).await)?;
    if machine.switched_count()? == 0 && kastle.switch_state() != Some(SwitchState::Switched) {
        return Err(Failure::rejected(
            "cannot roll back: ZooKeeper still stores the metadata; return one broker at a time with `kastle migrate leave`",
        ));
    }
    if arguments.to.is_none() {
        check_writable(&machine, &location)?;
    }
    rollback::run(arguments)?;
    // A dry run and an export leave the journals in place.
    let remaining = Machine::read(&machine.arguments)?.journals;
    let ids = machine.journals.iter().map(|journal| journal.node);
    let mut ids: Vec<NodeId> = ids.filter(|id| remaining.iter().all(|journal| journal.node != *id)).collect();
    if ids.is_empty() {
        return Ok(());
    }
    // The brokers that were removed before the switch, or are skipped, will never be rolled back.
    let took_part = |id: &NodeId| kastle.switch.iter().flat_map(|it| &it.brokers).any(|it| it.id == id.get());
    ids.extend(kastle.joined.iter().filter(|id| !took_part(id) || arguments.skip_node.contains(&id.get())));
    warn_if_znodes_remain(znodes::with_session(&location, async |client| {
        Ok(znodes::remove_nodes(client, &ids).await?)
    }));
    Ok(())
}

pub fn finalize(arguments: &FinalizeArguments) -> CommandResult {
    let refusal = |cause: String| Failure::rejected(format!("cannot finalize the migration: {cause}"));
    let machine = Machine::read(&arguments.step.nodes)?;
    if machine.switched_count()? < machine.nodes.len() {
        return Err(refusal(
            "a node still uses ZooKeeper; run `kastle migrate switch` while all nodes run".to_owned(),
        ));
    }
    if machine.journals.iter().any(|journal| journal.stage != MigrationStage::Migrated) {
        return Err(refusal("a rollback has begun; finish it with `kastle migrate rollback`".to_owned()));
    }
    machine.check_writable()?;
    let mut client = status::quorum_client(&machine, &arguments.connection)?;
    let brokers = block_on(brokers::on_quorum(&mut client))?;
    let pending: Vec<NodeId> =
        brokers.into_iter().filter(|(_, has_switched)| !has_switched).map(|(id, _)| id).collect();
    if !pending.is_empty() {
        return Err(refusal(format!(
            "brokers {} are not running on Kastle's quorum, and may still need ZooKeeper to learn of the switch; start \
             them, or remove them with `kastle brokers remove`",
            output::list(pending)
        )));
    }
    if !arguments.step.dry_run {
        // Before the journals are removed, so that a repeated command still finds these files.
        for journal in &machine.journals {
            remove_zookeeper_keys(&RealDisk, &journal.new_file)
                .map_err(|error| refusal(error.to_string()))?;
        }
        machine
            .nodes
            .iter()
            .try_for_each(ownership::restore_properties_file)
            .map_err(|error| refusal(error.to_string()))?;
    }
    steps::finalize(&arguments.step)
}
