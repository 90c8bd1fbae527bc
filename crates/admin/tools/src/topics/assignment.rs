//! Parses `--replica-assignment`, in the format of Kafka's tool: `1:2,2:3`.

use std::str::FromStr;

use wire::messages::BrokerId;

/// The replicas of each partition, starting at partition 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaAssignment(pub Vec<Vec<BrokerId>>);

impl FromStr for ReplicaAssignment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let replicas = |list: &str| list.split(':').map(|id| id.trim().parse().ok().map(BrokerId)).collect();
        let partitions = text.split(',').map(replicas).collect::<Option<_>>();
        partitions.map(Self).ok_or("expected broker ids such as 1:2,2:3, with a comma between partitions")
    }
}
