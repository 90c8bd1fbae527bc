//! `kastle migrate switch`: requests the switch in ZooKeeper, and waits for the outcome.
//!
//! The nodes perform the switch and decide its outcome, so the command can be interrupted at any time.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ::zookeeper::{ZkClient, ZkError, ZkOp};
use migrate::Finding;
use migrate::live::zookeeper::ZooKeeperCluster;
use migrate::live::{NodeRole, Phase, Software};
use migrate::running::location::ZooKeeperLocation;
use migrate::running::znodes;
use serde_json::json;
use zk_mode::paths::{self, SWITCH};
use zk_mode::switch::attempt_timeout;
use zk_mode::{Report, Switch, SwitchState};

use super::machine::Machine;
use super::status;
use crate::failure::{CommandResult, Failure, FailureKind, print_line, print_note};
use crate::migrate::{ConnectionOverrides, LiveStepArguments, report};
use crate::output;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// The time in which a node must begin a requested switch, and in which the quorum must then run.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The limit on waiting for the outcome. A running node aborts a switch much earlier.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(300);

pub fn switch(arguments: &LiveStepArguments) -> CommandResult {
    let machine = Machine::read(&arguments.live.nodes)?;
    let (mut is_changed, mut findings) = (false, Vec::new());
    if machine.switched_count()? == 0 {
        let location = machine.location()?;
        let cluster = machine.cluster(&location)?;
        let is_new = matches!(cluster.kastle.switch_state(), None | Some(SwitchState::Aborted));
        if is_new {
            check(&cluster)?;
            findings = warnings(&cluster);
            report::print_findings(&findings);
        } else if cluster.kastle.switch_state() == Some(SwitchState::Switched) && !cluster.is_switched() {
            return Err(refusal(
                "the cluster is being rolled back; finish that with `kastle migrate rollback`",
            ));
        }
        is_changed = !cluster.is_switched();
        match (is_changed, arguments.dry_run) {
            (false, _) => {}
            (true, true) => znodes::with_session(&location, async |client| run_dry(client, &cluster).await)?,
            (true, false) => {
                znodes::with_session(&location, async |client| request(client, is_new).await)?;
                await_outcome(&machine, &location)?;
            }
        }
    }
    if !arguments.dry_run && machine.kastle_file().is_some() {
        await_quorum(&machine, &arguments.live.connection);
    }
    if machine.arguments.json {
        let (is_changed, findings) = (is_changed && !arguments.dry_run, report::findings_json(&findings));
        return output::json(
            &json!({"dry_run": arguments.dry_run, "is_changed": is_changed, "findings": findings}),
        );
    }
    print_line(match arguments.dry_run && is_changed {
        true => "Would move the metadata from ZooKeeper to Kastle's quorum. Nothing was changed.",
        false => {
            "Switched: Kastle's quorum stores the metadata. Keep ZooKeeper until you have run `kastle migrate \
             finalize` on every machine."
        }
    })
}

fn refusal(cause: impl std::fmt::Display) -> Failure {
    Failure::rejected(format!("cannot switch: {cause}"))
}

/// Checks what ZooKeeper shows. The nodes repeat these checks, and add those that only they can make.
fn check(cluster: &ZooKeeperCluster) -> CommandResult {
    let status = status::on_zookeeper(cluster)?;
    let refusal =
        |cause: String| cluster.absent_brokers().iter().fold(refusal(cause), |it, line| it.with_hint(line));
    if status.phase != Phase::Brokers {
        let kafka = status
            .nodes
            .iter()
            .filter(|it| it.role == NodeRole::Broker && it.software != Some(Software::Kastle));
        let ids = output::list(kafka.map(|node| node.id));
        return Err(refusal(format!(
            "brokers {ids} still belong to Kafka; replace them with `kastle migrate join`, or move their replicas and \
             shut them down"
        )));
    }
    match status.waiting_for.as_slice() {
        [] => cluster.outdated_voters().map_or(Ok(()), |reason| Err(refusal(reason))),
        reasons => {
            Err(refusal(format!("{}; `kastle migrate status --wait` waits for that", reasons.join("; "))))
        }
    }
}

/// Returns the effects of the switch that the operator may not expect.
fn warnings(cluster: &ZooKeeperCluster) -> Vec<Finding> {
    let marked = cluster
        .tree
        .iter()
        .filter_map(|(path, _)| path.strip_prefix(paths::DELETE_TOPICS)?.strip_prefix('/'));
    let deletions = marked.map(|name| {
        Finding::info(format!("topic {name}"), "it is marked for deletion, which the switch completes")
    });
    let failover =
        cluster.kastle.plan.as_ref().and_then(|plan| cluster.check_failover(&BTreeSet::new(), plan));
    failover.into_iter().chain(deletions).collect()
}

/// Has every node run its checks of a switch, without stopping any change of the metadata.
async fn run_dry(client: &ZkClient, cluster: &ZooKeeperCluster) -> CommandResult {
    let before = znodes::read_switch(client).await?;
    if before.as_ref().is_some_and(|(switch, _)| switch.state != SwitchState::Aborted) {
        return Err(refusal("a switch has begun; run the command without --dry-run to see its outcome"));
    }
    let request = Switch::dry_run(getrandom::u32().map_err(refusal)?.cast_signed());
    write(client, znodes::put_switch(&request, before.map(|(_, version)| version))).await?;
    let outcome = await_reports(client, cluster, &request).await;
    if let Some((_, version)) = znodes::read_switch(client).await?.filter(|(switch, _)| *switch == request) {
        write(client, znodes::put_switch(&Switch { is_dry_run: false, ..request }, Some(version))).await?;
    }
    outcome
}

async fn await_reports(client: &ZkClient, cluster: &ZooKeeperCluster, request: &Switch) -> CommandResult {
    let deadline = Instant::now() + attempt_timeout(cluster.partition_count());
    for &id in cluster.brokers.keys() {
        if cluster.plan_version_of(id).is_none() {
            print_note(format_args!(
                "warning: broker {id} runs an earlier Kastle, so its own checks are skipped"
            ));
            continue;
        }
        loop {
            let report =
                znodes::data(client, &paths::report(id)).await?.and_then(|(it, _)| Report::parse(&it).ok());
            match report.filter(|report| report.attempt == request.attempt) {
                Some(Report { problem: Some(reason), .. }) => return Err(refusal(reason)),
                Some(_) => break,
                None if Instant::now() > deadline => {
                    return Err(refusal(format!(
                        "broker {id} did not complete its checks in time; see its log"
                    )));
                }
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
    Ok(())
}

/// Requests a switch if `is_new`.
async fn request(client: &ZkClient, is_new: bool) -> CommandResult {
    let before = znodes::read_switch(client).await?;
    if is_new && before.as_ref().is_none_or(|(switch, _)| switch.state == SwitchState::Aborted) {
        write(client, znodes::put_switch(&Switch::requested(), before.map(|(_, version)| version))).await?;
    }
    print_note("switching: leader elections and metadata changes wait until the quorum runs");
    Ok(())
}

/// Waits until the latest switch has succeeded. The nodes continue if this command loses its connection to ZooKeeper.
fn await_outcome(machine: &Machine, location: &ZooKeeperLocation) -> CommandResult {
    let started = Instant::now();
    loop {
        match znodes::with_session(location, async |client| poll_outcome(client, started).await) {
            Err(_) if machine.switched_count()? > 0 => return Ok(()),
            Err(failure)
                if failure.kind == FailureKind::Unreachable && started.elapsed() > OUTCOME_TIMEOUT =>
            {
                return Err(failure.with_hint("The outcome of the switch is unknown; run the command again."));
            }
            Err(failure) if failure.kind == FailureKind::Unreachable => std::thread::sleep(RETRY_BACKOFF),
            outcome => return outcome,
        }
    }
}

async fn poll_outcome(client: &ZkClient, started: Instant) -> CommandResult {
    loop {
        let Some((switch, version)) = znodes::read_switch(client).await? else {
            return Err(refusal(
                "no node has begun the switch; check `kastle migrate status` and the nodes' logs",
            ));
        };
        match switch.state {
            SwitchState::Switched => return Ok(()),
            SwitchState::Aborted => {
                let failure = refusal(switch.reason.unwrap_or_else(|| "a node has aborted it".to_owned()));
                return Err(failure.with_hint("The cluster continues on ZooKeeper."));
            }
            // A request that stayed would start the switch at an unexpected time.
            SwitchState::Requested if started.elapsed() > REQUEST_TIMEOUT => {
                write(client, ZkOp::Delete { path: SWITCH.to_owned(), version: Some(version) }).await?;
            }
            SwitchState::Preparing if started.elapsed() > OUTCOME_TIMEOUT => {
                return Err(refusal(
                    "no node has decided the outcome; start the Kastle nodes, and run the command again",
                ));
            }
            SwitchState::Requested | SwitchState::Preparing => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Writes the znode, unless another client has changed it. The next read shows the result.
async fn write(client: &ZkClient, operation: ZkOp) -> CommandResult {
    match client.multi(&[operation]).await.map_err(|failed| failed.error) {
        Ok(_) | Err(ZkError::BadVersion | ZkError::NodeExists | ZkError::NoNode) => Ok(()),
        Err(ZkError::NoAuth) => Err(znodes::failure(SWITCH, ZkError::NoAuth).into()),
        Err(error) => Err(Failure::from(znodes::failure(SWITCH, error))
            .with_hint("The switch may have begun; run the command again.")),
    }
}

/// Waits until the quorum has a leader, and all brokers use it. The switch has succeeded either way.
fn await_quorum(machine: &Machine, overrides: &ConnectionOverrides) {
    let started = Instant::now();
    let reason = loop {
        let reason = match status::on_quorum(machine, overrides) {
            Ok(status) if status.nodes.iter().all(|node| node.is_running) => return,
            Ok(status) => status.waiting_for.join("; "),
            Err(failure) if failure.kind == FailureKind::Usage || failure.is_security_related() => {
                break failure.to_string();
            }
            Err(failure) => failure.to_string(),
        };
        if started.elapsed() > REQUEST_TIMEOUT {
            break reason;
        }
        std::thread::sleep(RETRY_BACKOFF);
    };
    print_note(format_args!(
        "warning: cannot confirm that all nodes use the quorum: {reason}; check `kastle migrate status` and their logs"
    ));
}
