//! `kastle leaders elect`: moves leadership to the preferred replicas, or elects out-of-sync replicas for
//! offline partitions.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use client::leaders::{self, Election, ElectionType, Elections};
use client::partitions::{self, Partitions, topics_of};
use client::{ClusterClient, Resource};
use model::{ErrorCode, NodeId, TopicPartition};
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;
use crate::partition_selection::{PartitionArguments, check_existing, file, summary};
use crate::progress::Progress;

const ACTION: &str = "elect leaders";
const EXAMPLE: &str = r#"{"partitions":[{"topic":"orders","partition":0}]}"#;

#[derive(Subcommand)]
pub enum Command {
    /// Elect the preferred leaders, or any available replica for offline partitions.
    Elect(Arguments),
}

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    partitions: PartitionArguments,
    /// Select all partitions. This is the default for preferred elections.
    #[arg(long, alias = "all-topic-partitions", conflicts_with_all = ["topics", "from_file"])]
    all: bool,
    /// Read the partitions from a JSON file in Kafka's format, or from stdin for `-`.
    #[arg(long, alias = "path-to-json-file", value_name = "FILE", conflicts_with = "topics")]
    from_file: Option<PathBuf>,
    /// Type of the election.
    #[arg(long, alias = "type", value_name = "TYPE", default_value = "preferred", ignore_case = true)]
    #[arg(value_parser = ["preferred", "unclean"])]
    election_type: String,
    /// The same as --election-type unclean: elect an out-of-sync replica, and lose the records that it lacks.
    #[arg(long, conflicts_with = "election_type")]
    unclean: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(Command::Elect(arguments): Command) -> CommandResult {
    let is_unclean = arguments.unclean || arguments.election_type.eq_ignore_ascii_case("unclean");
    let kind = if is_unclean { ElectionType::Unclean } else { ElectionType::Preferred };
    let from_file =
        arguments.from_file.as_deref().map(|path| file::read_partitions(path, EXAMPLE, |_| Ok(())));
    let from_file: Option<BTreeSet<_>> = from_file.transpose()?.map(|it| it.into_keys().collect());
    if is_unclean && !arguments.all && from_file.is_none() && arguments.partitions.is_empty() {
        return Err(Failure::usage(format!(
            "cannot {ACTION}: an unclean election can lose records; name the partitions as TOPIC:0,2, or add --all"
        )));
    }
    run_with_client(&arguments.target, async |mut cluster| {
        let selected = select(&mut cluster, from_file, &arguments.partitions).await?;
        let running = cluster.unfenced_brokers().await?;
        let mut elections: Elections = selected
            .into_iter()
            .filter_map(|(name, it)| Some((name, leaders::predict(kind, &it, &running)?)))
            .collect();
        if is_unclean && elections.values().any(|it| it.to.is_ok()) {
            print_note(
                "warning: an unclean election loses the records that the new leader lacks; only a broker that returns with them can move them to the trash",
            );
            arguments
                .change
                .confirm(&format!("Elect out-of-sync leaders for {}?", summary(elections.keys())))?;
        }
        if !arguments.change.dry_run {
            let progress = Progress::items("electing leaders", elections.len() as u64);
            leaders::elect(&mut cluster, kind, &mut elections, |count| progress.advance(count)).await?;
        }
        report(kind, &elections, &arguments)
    })
}

async fn select(
    cluster: &mut ClusterClient,
    from_file: Option<BTreeSet<TopicPartition>>,
    arguments: &PartitionArguments,
) -> CommandResult<Partitions> {
    if from_file.is_none() && arguments.is_empty() {
        return Ok(partitions::describe(cluster, None).await?);
    }
    let topics = from_file.as_ref().map_or_else(|| arguments.topic_names(), topics_of);
    let mut existing = partitions::describe(cluster, Some(&topics)).await?;
    let selected = from_file.map_or_else(|| arguments.resolve(&existing, ACTION), Ok)?;
    check_existing(&selected, &existing, ACTION)?;
    existing.retain(|name, _| selected.contains(name));
    Ok(existing)
}

fn describe_result(election: &Election) -> String {
    match election.to.as_deref() {
        Ok([leader]) => leader.to_string(),
        Ok(candidates) => format!("best of {}", output::list(candidates)),
        Err(code) => code.name().to_owned(),
    }
}

fn report(kind: ElectionType, elections: &Elections, arguments: &Arguments) -> CommandResult {
    if arguments.target.json {
        let partitions = elections.iter().map(|(name, it)| {
            json!({
                "topic": name.topic.as_str(), "partition": name.partition.get(), "from": it.from.map(NodeId::get),
                "leader": it.leader().map(NodeId::get), "error": it.error().map(ErrorCode::name),
            })
        });
        output::json(&arguments.change.mark(json!({ "partitions": partitions.collect::<Value>() })))?;
    } else if elections.is_empty() {
        print_line(match kind {
            ElectionType::Preferred => "no elections are needed: the partitions have their preferred leaders",
            ElectionType::Unclean => "no elections are needed: the partitions have leaders",
        })?;
    } else {
        let rows = elections.iter().map(|(name, it)| {
            let from = it.from.map_or_else(|| "none".to_owned(), |node| node.to_string());
            vec![name.to_string(), from, describe_result(it)]
        });
        output::table(&["PARTITION", "OLD-LEADER", "NEW-LEADER"], rows.collect())?;
    }
    arguments.change.note_dry_run();
    let Some(code) = elections.values().find_map(Election::error) else { return Ok(()) };
    let failed = elections.iter().filter(|(_, it)| it.to == Err(code)).map(|(name, _)| name);
    let action = format!("elect the leader of {}", summary(failed));
    let cause = match code {
        ErrorCode::PreferredLeaderNotAvailable => {
            "the preferred replica is down or not in the ISR; start its broker, and retry when it has caught up"
        }
        ErrorCode::EligibleLeadersNotAvailable => {
            "no replica is available; start a broker that has one. If the log directories of all replicas are lost for \
             good, set unclean.leader.election.enable=true on the topic until its partitions have leaders"
        }
        code => return Err(Resource::Cluster.error(&action, code, None).into()),
    };
    Err(Failure::rejected(format!("cannot {action}: {cause}")))
}
