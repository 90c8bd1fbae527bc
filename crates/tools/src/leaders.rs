//! `kastle leaders elect`: moves leadership to the preferred replicas, or elects out-of-sync replicas for
//! offline partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use model::{ErrorCode, NodeId, TopicPartition};
use reassignment::PartitionLayout;
use serde_json::{Value, json};
use wire::messages::elect_leaders_request::TopicPartitions;
use wire::messages::{ElectLeadersRequest, topic};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::legacy::{check, response_error};
use crate::output;
use crate::partition_selection::{PartitionArguments, by_topic, check_existing, file, summary, topics_of};
use crate::progress::Progress;
use crate::reassign::layout;
use client::{ClusterClient, PropagationWait};

const ACTION: &str = "elect leaders";
const EXAMPLE: &str = r#"{"partitions":[{"topic":"orders","partition":0}]}"#;
/// The number of elections in one request. Kafka's controller rejects more than 10,000.
const ELECTIONS_PER_REQUEST: usize = 5_000;
/// The timeout in the request, which is below the client's.
const TIMEOUT_MS: i32 = 25_000;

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
    election_type: ElectionType,
    /// The same as --election-type unclean: elect an out-of-sync replica, and lose the records that it lacks.
    #[arg(long, conflicts_with = "election_type")]
    unclean: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

/// Numbered as in the request.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum ElectionType {
    Preferred = 0,
    Unclean = 1,
}

struct Election {
    from: Option<NodeId>,
    /// The replicas among which the controller chooses, and after the election the new leader.
    to: Result<Vec<NodeId>, ErrorCode>,
}

impl Election {
    /// Returns the leader after the election, unless it depends on a comparison of logs.
    fn leader(&self) -> Option<NodeId> {
        match self.to.as_deref() {
            Ok([leader]) => Some(*leader),
            Ok(_) => None,
            Err(_) => self.from,
        }
    }

    fn error(&self) -> Option<ErrorCode> {
        self.to.as_ref().err().copied()
    }

    fn describe_result(&self) -> String {
        match self.to.as_deref() {
            Ok([leader]) => leader.to_string(),
            Ok(candidates) => {
                let candidates: Vec<String> = candidates.iter().map(NodeId::to_string).collect();
                format!("best of {}", candidates.join(","))
            }
            Err(code) => code.name().to_owned(),
        }
    }
}

type Elections = BTreeMap<TopicPartition, Election>;

pub fn run(Command::Elect(arguments): Command) -> CommandResult {
    let kind = if arguments.unclean { ElectionType::Unclean } else { arguments.election_type };
    let from_file =
        arguments.from_file.as_deref().map(|path| file::read_partitions(path, EXAMPLE, |_| Ok(())));
    let from_file: Option<BTreeSet<_>> = from_file.transpose()?.map(|it| it.into_keys().collect());
    if kind == ElectionType::Unclean
        && !arguments.all
        && from_file.is_none()
        && arguments.partitions.is_empty()
    {
        return Err(Failure::usage(format!(
            "cannot {ACTION}: an unclean election can lose records; name the partitions as TOPIC:0,2, or add --all"
        )));
    }
    run_with_client(&arguments.target, async |mut cluster| {
        let selected = select(&mut cluster, from_file, &arguments.partitions).await?;
        let running = cluster.unfenced_brokers().await?;
        let mut elections: Elections = selected
            .into_iter()
            .filter_map(|(name, it)| Some((name, predict(kind, &it, &running)?)))
            .collect();
        if kind == ElectionType::Unclean && elections.values().any(|it| it.to.is_ok()) {
            print_note(
                "warning: an unclean election loses the records that the new leader lacks; only a broker that returns with them can move them to the trash",
            );
            arguments
                .change
                .confirm(&format!("Elect out-of-sync leaders for {}?", summary(elections.keys())))?;
        }
        if !arguments.change.dry_run {
            elect(&mut cluster, kind, &mut elections).await?;
        }
        report(kind, &elections, &arguments)
    })
}

async fn select(
    cluster: &mut ClusterClient,
    from_file: Option<BTreeSet<TopicPartition>>,
    arguments: &PartitionArguments,
) -> CommandResult<BTreeMap<TopicPartition, PartitionLayout>> {
    if from_file.is_none() && arguments.is_empty() {
        return layout::partitions(cluster, None).await;
    }
    let topics = from_file.as_ref().map_or_else(|| arguments.topic_names(), topics_of);
    let mut existing = layout::partitions(cluster, Some(&topics)).await?;
    let selected = from_file.map_or_else(|| arguments.resolve(&existing, ACTION), Ok)?;
    check_existing(&selected, &existing, ACTION)?;
    existing.retain(|name, _| selected.contains(name));
    Ok(existing)
}

/// Returns the expected result of an election, or `None` if the partition needs none.
fn predict(kind: ElectionType, partition: &PartitionLayout, running: &[NodeId]) -> Option<Election> {
    let preferred = partition.replicas[0];
    let to = match kind {
        ElectionType::Preferred if partition.leader == Some(preferred) => return None,
        ElectionType::Preferred if partition.isr.contains(&preferred) && running.contains(&preferred) => {
            Ok(vec![preferred])
        }
        ElectionType::Preferred => Err(ErrorCode::PreferredLeaderNotAvailable),
        ElectionType::Unclean if partition.leader.is_some() => return None,
        ElectionType::Unclean => {
            let available: Vec<NodeId> =
                partition.replicas.iter().copied().filter(|it| running.contains(it)).collect();
            if available.is_empty() { Err(ErrorCode::EligibleLeadersNotAvailable) } else { Ok(available) }
        }
    };
    Some(Election { from: partition.leader, to })
}

/// Requests the elections, and replaces the expected results with the actual ones.
async fn elect(cluster: &mut ClusterClient, kind: ElectionType, elections: &mut Elections) -> CommandResult {
    let names: Vec<TopicPartition> = elections.keys().cloned().collect();
    let (progress, mut elected) = (Progress::items("electing leaders", names.len() as u64), Vec::new());
    for names in names.chunks(ELECTIONS_PER_REQUEST) {
        let topics = by_topic(names).into_iter();
        let topics = topics.map(|(name, indexes)| {
            TopicPartitions::default().with_topic(topic(name)).with_partitions(indexes)
        });
        let request = ElectLeadersRequest::default()
            .with_election_type(kind as i8)
            .with_topic_partitions(Some(topics.collect()))
            .with_timeout_ms(TIMEOUT_MS);
        let controller = cluster.controller().await?;
        let response = cluster.call(controller, request).await?;
        check(ACTION, response.error_code, None)?;
        for topic in &response.replica_election_results {
            for result in &topic.partition_result {
                let name = layout::name(&topic.topic, result.partition_id)?;
                match (ErrorCode::from_code(result.error_code), elections.get_mut(&name)) {
                    (ErrorCode::None | ErrorCode::ElectionNotNeeded, Some(_)) => elected.push(name),
                    (code, Some(election)) => election.to = Err(code),
                    (_, None) => {}
                }
            }
        }
        progress.advance(names.len() as u64);
    }
    let propagation = PropagationWait::start();
    while !elected.is_empty() {
        let partitions = layout::partitions(cluster, Some(&topics_of(&elected))).await?;
        elected.retain(|name| {
            let election = elections.get_mut(name).expect("only requested partitions are elected");
            let leader =
                partitions.get(name).and_then(|it| it.leader).filter(|it| Some(*it) != election.from);
            if let Some(leader) = leader {
                election.to = Ok(vec![leader]);
            }
            leader.is_none()
        });
        if !elected.is_empty() && !propagation.next_poll().await {
            break;
        }
    }
    Ok(())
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
            vec![name.to_string(), from, it.describe_result()]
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
        code => return Err(response_error(&action, code, None)),
    };
    Err(Failure::rejected(format!("cannot {action}: {cause}")))
}
