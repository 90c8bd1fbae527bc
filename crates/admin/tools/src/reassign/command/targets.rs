//! The target replicas of partitions, from a saved plan or from arguments, and their validation against the
//! cluster.

use std::collections::BTreeMap;
use std::path::Path;

use client::ClusterClient;
use client::log_dirs::BrokerDirs;
use client::reassignments::dir_moves::DirMove;
use model::{NodeId, TopicPartition};
use reassignment::{BrokerAvailability, ClusterLayout, PartitionMove};

use crate::failure::{CommandResult, Failure};
use crate::partition_selection::check_existing;
use crate::partition_selection::file::{self, FileEntry};
use crate::reassign::dirs::find_dir;
use crate::size;

pub const ACTION: &str = "reassign partitions";
const EXAMPLE: &str = r#"{"partitions":[{"topic":"orders","partition":0,"replicas":[1,2]}]}"#;
/// The log directory that leaves the choice to the broker.
const ANY_DIR: &str = "any";

/// The target of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionTarget {
    /// The replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The replicas that must be in a particular log directory.
    pub log_dirs: Vec<(NodeId, String)>,
    /// The replicas at the time of planning, if known.
    pub planned_from: Option<Vec<NodeId>>,
}

pub type Targets = BTreeMap<TopicPartition, PartitionTarget>;

impl PartitionTarget {
    /// An error completes a sentence about the partition.
    pub fn new(replicas: &[i32]) -> Result<Self, String> {
        if let Some(at) = (1..replicas.len()).find(|&at| replicas[..at].contains(&replicas[at])) {
            return Err(format!("has broker {} twice", replicas[at]));
        }
        match replicas {
            [] => Err("has no \"replicas\"".to_owned()),
            _ => {
                Ok(Self { replicas: replicas.iter().copied().map(NodeId::new).collect(), ..Self::default() })
            }
        }
    }

    fn from_entry(entry: FileEntry) -> Result<Self, String> {
        let mut target = Self::new(&entry.replicas.unwrap_or_default())?;
        if let Some(dirs) = entry.log_dirs {
            if dirs.len() != target.replicas.len() {
                return Err(format!("has {} replicas, but {} log_dirs", target.replicas.len(), dirs.len()));
            }
            target.log_dirs =
                target.replicas.iter().copied().zip(dirs).filter(|(_, dir)| dir != ANY_DIR).collect();
        }
        target.planned_from = entry.from.map(|ids| ids.into_iter().map(NodeId::new).collect());
        Ok(target)
    }
}

/// Reads a plan in the format of Kafka's tool.
pub fn read(path: &Path) -> CommandResult<Targets> {
    file::read_partitions(path, EXAMPLE, PartitionTarget::from_entry)
}

/// Returns the moves that reach the `targets`, including those that are already `ongoing`. Fails if one of them
/// could not complete.
pub fn moves(
    targets: &Targets,
    layout: &ClusterLayout,
    ongoing: &[PartitionMove],
) -> CommandResult<Vec<PartitionMove>> {
    check_existing(targets.keys(), &layout.partitions, ACTION)?;
    let ongoing: BTreeMap<_, _> = ongoing.iter().map(|it| (&it.partition, it)).collect();
    let mut moves = Vec::new();
    for (name, target) in targets {
        let (current, running) = (&layout.partitions[name], ongoing.get(name));
        if running.is_none() && current.replicas == target.replicas {
            continue;
        }
        let from = running.map_or(&current.replicas, |it| &it.from).clone();
        let planned = PartitionMove {
            partition: name.clone(),
            from,
            to: target.replicas.clone(),
            bytes: current.bytes,
        };
        let reject = |cause: String| Err(Failure::rejected(format!("cannot reassign {name}: {cause}")));
        for node in planned.adding().filter(|node| !current.replicas.contains(node)) {
            match layout.brokers.get(&node).map(|it| it.state) {
                Some(BrokerAvailability::Active) => {}
                Some(BrokerAvailability::Cordoned) => {
                    return reject(format!(
                        "broker {node} is cordoned; run `kastle brokers uncordon {node}`"
                    ));
                }
                Some(BrokerAvailability::Down) => return reject(format!("broker {node} is down; start it")),
                None => return reject(format!("there is no broker {node}; see `kastle brokers list`")),
            }
        }
        if current.leader.is_none() {
            return reject("it has no leader; start a broker that has a replica".to_owned());
        }
        if planned.to.iter().all(|node| layout.brokers[node].state == BrokerAvailability::Down) {
            return reject("all its target replicas are on brokers that are down; start one".to_owned());
        }
        moves.push(planned);
    }
    check_disk_space(layout, moves.iter().filter(|it| !ongoing.contains_key(&it.partition)))?;
    Ok(moves)
}

fn check_disk_space<'a>(
    layout: &ClusterLayout,
    moves: impl Iterator<Item = &'a PartitionMove>,
) -> CommandResult {
    let mut growth: BTreeMap<NodeId, i128> = BTreeMap::new();
    for it in moves {
        it.to.iter().for_each(|node| *growth.entry(*node).or_default() += i128::from(it.bytes));
        it.from.iter().for_each(|node| *growth.entry(*node).or_default() -= i128::from(it.bytes));
    }
    for (node, bytes) in growth {
        let bytes = u64::try_from(bytes).unwrap_or(0);
        if let Some(free) = layout.brokers[&node].free_bytes.filter(|&free| free < bytes) {
            return Err(Failure::rejected(format!(
                "cannot {ACTION}: broker {node} would gain {}, and has only {} free; choose other brokers",
                size::text(bytes),
                size::text(free)
            )));
        }
    }
    Ok(())
}

/// Returns the moves between log directories that the `targets` name, with the directories of each broker.
pub async fn dir_moves(
    cluster: &mut ClusterClient,
    targets: &Targets,
) -> CommandResult<Vec<(BrokerDirs, Vec<DirMove>)>> {
    let mut by_node: BTreeMap<NodeId, Vec<(&TopicPartition, &str)>> = BTreeMap::new();
    for (name, target) in targets {
        target.log_dirs.iter().for_each(|(node, dir)| by_node.entry(*node).or_default().push((name, dir)));
    }
    let (running, mut all) = (cluster.unfenced_brokers().await?, Vec::new());
    for (node, wanted) in by_node {
        if !running.contains(&node) {
            return Err(Failure::rejected(format!(
                "cannot read the log directories of broker {node}: it is not running; start it, or write \"any\" \
                 for its log_dirs"
            )));
        }
        let (dirs, mut moves) = (BrokerDirs::read(cluster, node).await?, Vec::new());
        for (name, dir) in wanted {
            moves.push(DirMove { node, partition: name.clone(), to: find_dir(&dirs, dir)? });
        }
        all.push((dirs, moves));
    }
    Ok(all)
}
