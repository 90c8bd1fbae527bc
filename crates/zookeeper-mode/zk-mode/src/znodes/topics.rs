//! Topics and the states of their partitions.

use std::collections::BTreeMap;

use model::{NodeId, TopicId};
use serde::{Deserialize, Serialize};

use super::{InvalidZnode, json_znode};

type ReplicasByPartition = BTreeMap<i32, Vec<i32>>;

/// `/brokers/topics/T`: the topic ID and the replica assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicZnode {
    /// The topic ID. Old tools create topics without one, and the controller adds it.
    pub id: Option<TopicId>,
    pub(crate) partitions: BTreeMap<i32, Assignment>,
}

/// The replicas of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct TopicJson {
    version: i32,
    topic_id: Option<String>,
    partitions: ReplicasByPartition,
    adding_replicas: Option<ReplicasByPartition>,
    removing_replicas: Option<ReplicasByPartition>,
}

/// The leader and the ISR of a partition, from its state znode or from a control request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// The leader, or a negative number for none.
    pub leader: i32,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The ISR.
    pub isr: Vec<i32>,
    /// Whether the leader was elected uncleanly and has not recovered (KIP-704).
    pub is_recovering: bool,
    /// The version of the znode, which is the partition epoch.
    pub version: i32,
}

#[derive(Serialize, Deserialize)]
struct StateJson {
    #[serde(default)]
    version: i32,
    leader: i32,
    leader_epoch: i32,
    #[serde(default)]
    controller_epoch: i32,
    isr: Vec<i32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    leader_recovery_state: Option<i8>,
}

json_znode!(TopicJson, StateJson);

impl TopicZnode {
    /// Parses the znode. As in Kafka, one without data is a topic without partitions.
    pub fn parse(data: &[u8]) -> Result<Self, InvalidZnode> {
        let json = if data.is_empty() { TopicJson::default() } else { TopicJson::parse(data)? };
        let id = json.topic_id.map(|id| id.parse::<TopicId>()).transpose();
        let id = id.map_err(|error| InvalidZnode(error.to_string()))?;
        let (mut adding, mut removing) =
            (json.adding_replicas.unwrap_or_default(), json.removing_replicas.unwrap_or_default());
        let partitions =
            json.partitions.into_iter().filter(|(index, _)| *index >= 0).map(|(index, replicas)| {
                let (adding, removing) =
                    (adding.remove(&index).unwrap_or_default(), removing.remove(&index).unwrap_or_default());
                (index, Assignment { replicas, adding, removing })
            });
        Ok(Self { id: id.filter(|id| !id.is_zero()), partitions: partitions.collect() })
    }

    /// Whether the topic has a partition with this index.
    pub fn has_partition(&self, index: i32) -> bool {
        self.partitions.contains_key(&index)
    }

    /// Returns the partitions that are assigned to `node`.
    pub fn partitions_on(&self, node: NodeId) -> impl Iterator<Item = i32> {
        self.partitions
            .iter()
            .filter(move |(_, it)| it.replicas.contains(&node.get()))
            .map(|(index, _)| *index)
    }

    /// Returns the data in version 3.
    pub fn to_bytes(&self) -> Vec<u8> {
        assert!(self.id.is_some(), "a topic is written with its ID");
        let lists = |list: fn(&Assignment) -> &Vec<i32>| -> ReplicasByPartition {
            let all = self.partitions.iter().map(|(index, assignment)| (*index, list(assignment).clone()));
            all.filter(|(_, list)| !list.is_empty()).collect()
        };
        let json = TopicJson {
            version: 3,
            topic_id: self.id.map(|id| id.to_string()),
            partitions: self.partitions.iter().map(|(index, it)| (*index, it.replicas.clone())).collect(),
            adding_replicas: Some(lists(|it| &it.adding)),
            removing_replicas: Some(lists(|it| &it.removing)),
        };
        json.to_bytes()
    }
}

impl PartitionState {
    /// Parses a state znode that has this version.
    pub fn parse(data: &[u8], version: i32) -> Result<Self, InvalidZnode> {
        let StateJson { leader, leader_epoch, isr, leader_recovery_state, .. } = StateJson::parse(data)?;
        Ok(Self { leader, leader_epoch, isr, is_recovering: leader_recovery_state == Some(1), version })
    }

    /// Returns the data that the controller of this epoch writes. Kafka's controller elects no leader for a partition
    /// whose state has a higher controller epoch than its own.
    pub fn to_bytes(&self, controller_epoch: i32) -> Vec<u8> {
        let json = StateJson {
            version: 1,
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            controller_epoch,
            isr: self.isr.clone(),
            leader_recovery_state: self.is_recovering.then_some(1),
        };
        json.to_bytes()
    }
}
