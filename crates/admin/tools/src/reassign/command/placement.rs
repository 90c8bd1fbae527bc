//! The arguments that choose partitions and their new brokers, and the targets that follow from them.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::Args;
use model::{NodeId, PartitionIndex, TopicPartition};
use reassignment::{BrokerAvailability, ClusterLayout, PartitionMove, ReassignmentGoal};

use crate::failure::{CommandResult, Failure};
use crate::partition_selection::{PartitionArguments, check_existing, file};
use crate::reassign::command::targets::{ACTION, PartitionTarget, Targets};

#[derive(Args)]
pub struct PlacementArguments {
    #[command(flatten)]
    partitions: PartitionArguments,
    /// Read the topics from a JSON file in Kafka's format, or from stdin for `-`.
    #[arg(long, value_name = "FILE", conflicts_with = "topics")]
    topics_to_move_json_file: Option<PathBuf>,
    /// Assign exactly these replicas to each partition, the preferred leader first.
    #[arg(long, value_name = "NODES", value_delimiter = ',', group = "placement")]
    replicas: Vec<i32>,
    /// Spread the partitions evenly over these brokers, and over their racks.
    #[arg(long, alias = "broker-list", value_name = "NODES", value_delimiter = ',', group = "placement")]
    brokers: Vec<i32>,
    /// With --brokers, also change the replication factor.
    #[arg(long, short, value_name = "REPLICAS", requires = "brokers", conflicts_with = "replicas")]
    replication_factor: Option<NonZeroUsize>,
    /// With --brokers, ignore the racks.
    #[arg(long, requires = "brokers")]
    disable_rack_aware: bool,
}

impl PlacementArguments {
    /// Rejects incomplete arguments before a connection is made.
    pub fn check(&self) -> CommandResult {
        if self.partitions.is_empty() && self.topics_to_move_json_file.is_none() {
            return Err(Failure::usage(format!(
                "cannot {ACTION}: no topic is given; write TOPIC or TOPIC:0,2"
            )));
        }
        self.fixed_target().map(drop)
    }

    fn fixed_target(&self) -> CommandResult<Option<PartitionTarget>> {
        let target = self.brokers.is_empty().then(|| PartitionTarget::new(&self.replicas));
        target.transpose().map_err(|cause| Failure::usage(format!("invalid --replicas: the list {cause}")))
    }

    pub fn targets(&self, layout: &ClusterLayout, ongoing: &[PartitionMove]) -> CommandResult<Targets> {
        let mut selected = self.partitions.resolve(&layout.partitions, ACTION)?;
        if let Some(path) = &self.topics_to_move_json_file {
            let topics: BTreeSet<_> = file::read_topics(path)?.into_iter().collect();
            selected.extend(layout.partitions.keys().filter(|it| topics.contains(&it.topic)).cloned());
            selected.extend(
                topics.into_iter().map(|topic| TopicPartition { topic, partition: PartitionIndex::new(0) }),
            );
            check_existing(&selected, &layout.partitions, ACTION)?;
        }
        if let Some(target) = self.fixed_target()? {
            return Ok(selected.into_iter().map(|name| (name, target.clone())).collect());
        }
        let reject =
            |name, cause| Err(Failure::rejected(format!("cannot plan the reassignment of {name}: {cause}")));
        if let Some(it) = ongoing.iter().find(|it| selected.contains(&it.partition)) {
            return reject(
                &it.partition,
                "it is being reassigned; wait until `kastle reassign list` omits it",
            );
        }
        if let Some(name) = selected.iter().find(|name| layout.partitions[*name].leader.is_none()) {
            return reject(name, "it has no leader; start a broker that has a replica");
        }
        let planned = self.spread(layout, &selected)?.partitions.into_iter();
        Ok(planned
            .map(|(name, it)| (name, PartitionTarget { replicas: it.replicas, ..Default::default() }))
            .collect())
    }

    /// Returns the layout of the `selected` partitions after they are drained from the other brokers, and are
    /// balanced on the chosen ones.
    fn spread(
        &self,
        layout: &ClusterLayout,
        selected: &BTreeSet<TopicPartition>,
    ) -> CommandResult<ClusterLayout> {
        let chosen: BTreeSet<NodeId> = self.brokers.iter().copied().map(NodeId::new).collect();
        let is_active = |node: &&NodeId| {
            layout.brokers.get(node).is_some_and(|it| it.state == BrokerAvailability::Active)
        };
        if let Some(node) = chosen.iter().find(|node| !is_active(node)) {
            return Err(Failure::rejected(format!(
                "cannot {ACTION}: broker {node} is unknown, down or cordoned; see `kastle brokers list`"
            )));
        }
        let partitions =
            selected.iter().map(|name| (name.clone(), layout.partitions[name].clone())).collect();
        let mut planned = ClusterLayout { brokers: layout.brokers.clone(), partitions };
        let mut others = Vec::new();
        for (node, broker) in &mut planned.brokers {
            // Disk space is checked for the result, not for each step.
            broker.free_bytes = None;
            broker.rack = broker.rack.take().filter(|_| !self.disable_rack_aware);
            if !chosen.contains(node) {
                broker.state = BrokerAvailability::Cordoned;
                others.push(*node);
            }
        }
        let topics: BTreeSet<_> = selected.iter().map(|name| name.topic.clone()).collect();
        let factor = self
            .replication_factor
            .map(|it| ReassignmentGoal::SetReplicationFactor(Vec::from_iter(topics), it));
        for goal in factor.into_iter().chain([ReassignmentGoal::Drain(others), ReassignmentGoal::Balance]) {
            let moves = reassignment::plan(&planned, &goal).map_err(|error| {
                Failure::rejected(format!(
                    "cannot {ACTION}: {error}; list more --brokers, or lower --replication-factor"
                ))
            })?;
            planned = planned.after(&moves);
        }
        Ok(planned)
    }
}
