//! `kastle balancer`: shows the plan of the controller's balancer, and sets its mode.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use client::ClusterClient;
use config::BalancerMode;
use diagnosis::health::plan_summary;
use private_rpc::diagnosis::{
    BalancerMoveStatus, BalancerProblem, BalancerStatus, BrokerBalance, BrokerUsage,
};
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_line};
use crate::{output, size};

#[derive(Subcommand)]
pub enum Command {
    /// Show the balancer's plan: its moves, bytes and duration, and its effect on each broker.
    Status(StatusArguments),
    /// Turn the balancer off, let it only recommend moves, or let it run them.
    Mode(ModeArguments),
}

#[derive(Args)]
pub struct StatusArguments {
    /// List the running moves and the first 200 planned ones, with their causes.
    #[arg(long)]
    moves: bool,
    #[command(flatten)]
    target: ConnectionArguments,
}

#[derive(Args)]
pub struct ModeArguments {
    /// The new value of balancer.mode. Any other than `automatic` cancels the running moves.
    #[arg(value_parser = PossibleValuesParser::new(BalancerMode::ALL.map(BalancerMode::name)).map(|it| parse_mode(&it)))]
    mode: BalancerMode,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(command: &Command) -> CommandResult {
    match command {
        Command::Status(it) => run_with_client(&it.target, |cluster| status(cluster, it)),
        Command::Mode(it) => run_with_client(&it.target, |cluster| set_mode(cluster, it)),
    }
}

fn parse_mode(name: &str) -> BalancerMode {
    BalancerMode::ALL.into_iter().find(|it| it.name() == name).expect("only the names are accepted")
}

async fn set_mode(mut cluster: ClusterClient, arguments: &ModeArguments) -> CommandResult {
    let (mode, change) = (arguments.mode, arguments.change);
    // Kafka accepts any config, so check that there is a balancer. Nothing may delay turning it off.
    if mode == BalancerMode::Automatic
        && let Some(plan) = plan_summary(&client::balancer::status(&mut cluster).await?)
    {
        change.confirm(&format!("The plan has {plan}. Run it, and all later plans?"))?;
    }
    client::balancer::set_mode(&mut cluster, mode, change.dry_run).await?;
    let json = arguments.target.json.then(|| json!({ "mode": mode.name() }));
    change
        .print_result(&format!("{} balancer.mode to {}", change.verb("set", "would set"), mode.name()), json)
}

async fn status(mut cluster: ClusterClient, arguments: &StatusArguments) -> CommandResult {
    let status = client::balancer::status(&mut cluster).await?;
    if arguments.target.json {
        return output::json(&to_json(&status));
    }
    print_line(format_args!("mode: {}, state: {}", status.mode, status.state))?;
    if !status.brokers.is_empty() {
        let header = ["NODE", "RACK", "STATE", "REPLICAS", "LEADERS", "SIZE", "PRODUCE", "FETCH", "DISK"];
        output::table(&header, status.brokers.iter().map(broker_row).collect())?;
    }
    if arguments.moves && !status.moves.is_empty() {
        let header = ["PARTITION", "MOVE", "FROM", "TO", "COPIED", "SIZE", "CAUSE"];
        output::table(&header, status.moves.iter().map(move_row).collect())?;
    }
    plan_summary(&status).into_iter().try_for_each(|plan| print_line(format_args!("plan: {plan}")))?;
    if status.state == "paused" {
        print_line(format_args!("paused: {}", status.pause))?;
    } else if status.state == "planned" && status.mode == BalancerMode::Recommend.name() {
        print_line("nothing moves in this mode; `kastle balancer mode automatic` runs the plan")?;
    }
    status.problems.iter().try_for_each(|BalancerProblem { is_urgent, message, fix }| {
        print_line(format_args!("{}: {message}", if *is_urgent { "warning" } else { "note" }))?;
        print_line(format_args!("  fix: {fix}"))
    })
}

/// Returns the line of `kastle doctor` about a plan, a pause of automatic mode, or both.
pub(crate) fn doctor_note(status: &BalancerStatus) -> Option<String> {
    let is_paused = status.mode == BalancerMode::Automatic.name() && !status.pause.is_empty();
    let spread = |usage: fn(&BrokerBalance) -> &BrokerUsage| {
        let usages = status.brokers.iter().filter(|it| it.state == "active").map(usage);
        let (replicas, bytes) =
            (usages.clone().map(|it| it.replicas), usages.map(|it| it.bytes.unsigned_abs()));
        let (least, most) = (size::text(bytes.clone().min()?), size::text(bytes.max()?));
        Some(format!("{} to {} replicas and {least} to {most}", replicas.clone().min()?, replicas.max()?))
    };
    let effect =
        spread(|it| &it.before).zip(spread(|it| &it.after)).filter(|(before, after)| before != after);
    let plan = plan_summary(status).map(|plan| match effect {
        Some((before, after)) => {
            format!("the balancer has a plan: {plan}; brokers would have {after}, instead of {before}")
        }
        None => format!("the balancer has a plan: {plan}"),
    });
    let parts = Vec::from_iter(
        plan.into_iter().chain(is_paused.then(|| format!("the balancer is paused: {}", status.pause))),
    );
    (!parts.is_empty()).then(|| format!("note: {}; see `kastle balancer status`", parts.join("; ")))
}

fn broker_row(broker: &BrokerBalance) -> Vec<String> {
    let cells = |it: &BrokerUsage| {
        let (bytes, rate) = (
            |value: i64| size::text(value.unsigned_abs()),
            |value: i64| size::text(value.unsigned_abs()) + "/s",
        );
        let disk = output::or_dash((it.disk_percent >= 0).then(|| format!("{}%", it.disk_percent)));
        [
            it.replicas.to_string(),
            it.leaders.to_string(),
            bytes(it.bytes),
            rate(it.produce_rate),
            rate(it.fetch_rate),
            disk,
        ]
    };
    let change = |(before, after)| if before == after { before } else { format!("{before} -> {after}") };
    let names = [broker.node_id.to_string(), output::or_dash(text(&broker.rack)), broker.state.clone()];
    names.into_iter().chain(cells(&broker.before).into_iter().zip(cells(&broker.after)).map(change)).collect()
}

fn move_row(it: &BalancerMoveStatus) -> Vec<String> {
    let to = if it.from == it.to { it.directory.clone() } else { it.to.to_string() };
    let [copied, bytes] =
        [it.copied_bytes, it.bytes].map(|bytes| output::or_dash(u64::try_from(bytes).ok().map(size::text)));
    vec![
        format!("{}-{}", it.topic, it.partition),
        it.kind.clone(),
        it.from.to_string(),
        to,
        copied,
        bytes,
        it.reason.clone(),
    ]
}

fn text(value: &str) -> Option<&str> {
    Some(value).filter(|it| !it.is_empty())
}

/// Converts the status for `--json`.
pub(crate) fn to_json(status: &BalancerStatus) -> Value {
    let known = |value: i64| (value >= 0).then_some(value);
    let usage = |it: &BrokerUsage| {
        json!({
            "replicas": it.replicas, "leaders": it.leaders, "bytes": it.bytes, "produceBytesPerSecond": it.produce_rate,
            "fetchBytesPerSecond": it.fetch_rate, "diskPercent": known(it.disk_percent.into()),
        })
    };
    let broker = |it: &BrokerBalance| json!({ "node": it.node_id, "rack": text(&it.rack), "state": it.state, "before": usage(&it.before), "after": usage(&it.after) });
    let planned = |it: &BalancerMoveStatus| {
        json!({
            "topic": it.topic, "partition": it.partition, "kind": it.kind, "goal": it.goal, "from": it.from, "to": it.to,
            "directory": text(&it.directory), "bytes": it.bytes, "copiedBytes": known(it.copied_bytes), "reason": it.reason,
        })
    };
    let problem =
        |it: &BalancerProblem| json!({ "urgent": it.is_urgent, "message": it.message, "fix": it.fix });
    json!({
        "mode": status.mode, "state": status.state, "pause": text(&status.pause), "ageMs": known(status.age_ms),
        "runningMoves": status.running_moves, "replicaMoves": status.copies, "leaderMoves": status.leader_moves,
        "bytes": status.bytes, "durationMs": status.duration_ms, "moves": status.moves.iter().map(planned).collect::<Value>(),
        "brokers": status.brokers.iter().map(broker).collect::<Value>(),
        "problems": status.problems.iter().map(problem).collect::<Value>(),
    })
}
