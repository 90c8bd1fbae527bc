//! `kastle migrate voters`: changes the planned voters in ZooKeeper, and in the files of this machine's brokers.
//!
//! Before the switch, the voters store nothing, so the brokers can adopt a change one at a time. The switch is refused
//! until all of them have restarted with it.

use std::collections::BTreeSet;
use std::net::TcpListener;

use disk::RealDisk;
use migrate::Finding;
use migrate::live::zookeeper::{VoterUpdate, voters_text};
use migrate::ownership;
use migrate::running::znodes;
use serde_json::json;

use super::machine::Machine;
use crate::failure::{CommandResult, Failure, print_line};
use crate::migrate::{StepArguments, VotersArguments, migration_error, report};
use crate::output;

pub fn voters(arguments: &VotersArguments) -> CommandResult {
    let refusal = |cause: &str| Failure::rejected(format!("cannot change the voters: {cause}"));
    let StepArguments { dry_run, nodes } = &arguments.step;
    let machine = Machine::read(nodes)?;
    if machine.switched_count()? > 0 {
        return Err(refusal(
            "the cluster has been switched; use `kastle quorum` (docs/operations/controllers.md)",
        ));
    }
    let location = machine.location()?;
    let cluster = machine.cluster(&location)?;
    let Some(stored) = &cluster.kastle.plan else {
        return Err(refusal("no broker has joined; pass --voters to the first `kastle migrate join`"));
    };
    let mut plan = stored.clone();
    if !arguments.voters.is_empty() {
        plan.voters.clone_from(&arguments.voters);
        plan.voters.sort_by_key(|voter| voter.id);
    }
    let is_changed = plan != *stored;
    let mut findings = if is_changed { cluster.check_voters(&BTreeSet::new(), &plan) } else { Vec::new() };
    let mut updates = Vec::new();
    for node in &machine.nodes {
        updates.extend(machine.kastle_node(node)?.map(|kastle| VoterUpdate::new(kastle, &plan)));
    }
    findings.extend(updates.iter().filter_map(check_port));
    report::print_and_check(&findings)?;
    machine.check_writable()?;
    if is_changed {
        let version = cluster.kastle.plan_version;
        znodes::with_session(&location, async |client| {
            znodes::replace_plan(client, &plan, version, *dry_run).await
        })?;
    }
    if !dry_run {
        updates.iter().try_for_each(|update| update.write(&RealDisk)).map_err(migration_error)?;
        machine.nodes.iter().try_for_each(ownership::restore_properties_file).map_err(migration_error)?;
    }
    let voters = voters_text(&plan.voters);
    if nodes.json {
        let findings = report::findings_json(&findings);
        return output::json(&json!({"dry_run": dry_run, "voters": voters, "findings": findings}));
    }
    if *dry_run {
        return print_line(format_args!("The voters would be {voters}. Nothing was changed."));
    }
    print_line(format_args!("The voters are {voters}."))?;
    if is_changed || !cluster.outdated_brokers().is_empty() {
        print_line(
            "Run `kastle migrate voters` on every machine that has joined, and restart its broker, one at a time.",
        )?;
    }
    Ok(())
}

/// Reports a new controller listener whose address cannot be bound. The broker would not start again.
fn check_port(update: &VoterUpdate) -> Option<Finding> {
    let (host, port) = update.new_listener.as_ref()?;
    let error = TcpListener::bind((if host.is_empty() { "0.0.0.0" } else { host }, *port)).err()?;
    let remedy = "choose another port, or stop the process that uses it";
    Some(Finding::blocker("--voters", format!("cannot listen on {host}:{port}: {error}"), remedy))
}
