//! `kastle log-dirs move`: moves replicas between the log directories of one broker, or cancels such moves.

use clap::{ArgGroup, Args};
use client::ClusterClient;
use client::log_dirs::BrokerDirs;
use client::reassignments::dir_moves::{self, DirMove};
use model::{NodeId, TopicPartition};
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::partition_selection::{PartitionArguments, summary};
use crate::reassign::dirs::{await_dir_moves, check_dirs, find_dir};
use crate::reassign::throttles;
use crate::{output, size};

#[derive(Args)]
#[command(group = ArgGroup::new("selection").required(true).multiple(true).args(["topics", "from", "cancel"]))]
pub struct Arguments {
    #[command(flatten)]
    partitions: PartitionArguments,
    /// Node id of the broker.
    #[arg(long, value_name = "NODE")]
    broker: i32,
    /// Select the replicas in this log directory.
    #[arg(long, value_name = "DIRECTORY")]
    from: Option<String>,
    /// Target log directory, as `kastle log-dirs list` shows it.
    #[arg(long, value_name = "DIRECTORY", required_unless_present = "cancel")]
    to: Option<String>,
    /// Limit the bytes per second that the broker moves, such as 50MB, until the moves have completed.
    #[arg(long, value_name = "RATE", value_parser = throttles::parse_rate)]
    throttle: Option<u64>,
    /// Start the moves and exit.
    #[arg(long)]
    no_wait: bool,
    /// Cancel the selected moves in progress, or all of them.
    #[arg(long, conflicts_with_all = ["to", "throttle"])]
    cancel: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let node = NodeId::new(arguments.broker);
    if !cluster.unfenced_brokers().await?.contains(&node) {
        return Err(Failure::rejected(format!(
            "cannot move replicas on broker {node}: it is unknown or down; see `kastle brokers list`"
        )));
    }
    let dirs = BrokerDirs::read(&mut cluster, node).await?;
    let to = arguments.to.as_deref().map(|path| find_dir(&dirs, path)).transpose()?;
    let mut moves = Vec::new();
    for name in select(&mut cluster, &dirs, arguments).await? {
        let current = dirs.replicas[&name].current.as_ref().map(|(dir, _)| dir);
        moves.extend(to.as_ref().or(current).map(|to| DirMove { node, partition: name, to: to.clone() }));
    }
    moves.retain(|it| !it.is_done(&dirs));
    check_dirs(&mut cluster, &dirs, &moves).await?;
    print_moves(&moves, &dirs, arguments)?;
    if arguments.change.dry_run {
        arguments.change.note_dry_run();
        return Ok(());
    }
    if let Some(rate) = arguments.throttle {
        dir_moves::set_throttle(&mut cluster, &moves, rate).await?;
    }
    dir_moves::start(&mut cluster, &moves).await?;
    if arguments.no_wait && !moves.is_empty() {
        let throttle =
            arguments.throttle.map_or("", |_| "; afterward, run this command again to remove the throttle");
        print_note(format_args!("started; see `kastle log-dirs describe` for the progress{throttle}"));
        return Ok(());
    }
    await_dir_moves(&mut cluster, &moves).await?;
    if arguments.throttle.is_some() || (arguments.cancel && !moves.is_empty()) {
        dir_moves::clear_throttle(&mut cluster, [node].into()).await?;
    }
    Ok(())
}

/// Returns the selected replicas of the broker. A topic selects those of its partitions that the broker has.
async fn select(
    cluster: &mut ClusterClient,
    dirs: &BrokerDirs,
    arguments: &Arguments,
) -> CommandResult<Vec<TopicPartition>> {
    let from = arguments.from.as_deref().map(|path| find_dir(dirs, path)).transpose()?;
    let mut names: Vec<TopicPartition> = dirs.replicas.keys().cloned().collect();
    if !arguments.partitions.is_empty() {
        let action = format!("move replicas on broker {}", arguments.broker);
        let selected = arguments.partitions.fetch(cluster, &action).await?;
        names.retain(|name| selected.contains(name));
        let absent = summary(selected.iter().filter(|name| !dirs.replicas.contains_key(name)));
        if names.is_empty() {
            return Err(Failure::rejected(format!(
                "cannot {action}: it has no online replica of {absent}; see `kastle log-dirs describe`"
            )));
        } else if !absent.is_empty() {
            print_note(format_args!("broker {} has no online replica of {absent}", arguments.broker));
        }
    }
    names.retain(|name| from.as_ref().is_none_or(|from| dirs.replicas[name].is_in(from)));
    Ok(names)
}

fn print_moves(moves: &[DirMove], dirs: &BrokerDirs, arguments: &Arguments) -> CommandResult {
    let described = moves.iter().map(|it| {
        let location = &dirs.replicas[&it.partition];
        (it, location.current.as_ref().map_or("-", |(dir, _)| dir), location.bytes())
    });
    if arguments.target.json {
        let objects = described.map(|(it, from, bytes)| {
            json!({
                "topic": it.partition.topic.as_str(), "partition": it.partition.partition.get(),
                "broker": it.node.get(), "from": from, "to": it.to, "bytes": bytes,
            })
        });
        return output::json(&arguments.change.mark(json!({ "moves": objects.collect::<Value>() })));
    }
    if moves.is_empty() {
        return print_line(if arguments.cancel {
            "no such moves are in progress"
        } else {
            "no moves are needed"
        });
    }
    if arguments.cancel {
        let verb = arguments.change.verb("canceling", "would cancel");
        return moves
            .iter()
            .try_for_each(|it| print_line(format_args!("{verb} the move of {}", it.partition)));
    }
    let rows = described.map(|(it, from, bytes)| {
        vec![it.partition.to_string(), from.to_owned(), it.to.clone(), size::text(bytes)]
    });
    output::table(&["PARTITION", "FROM", "TO", "SIZE"], rows.collect())
}
