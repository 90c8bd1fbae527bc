//! The record of a topic's ID, from which a znode that has lost the ID is repaired.
//!
//! Tools that write ZooKeeper drop the ID from a topic's znode, and Kafka's next controller assigns a new one
//! (KAFKA-14190). To a node that was down, that looks like a topic that was deleted and created again. Only the czxid
//! of the znode tells them apart.

use model::{TopicId, is_planted};
use serde::{Deserialize, Serialize};

use super::json_znode;

/// `/kastle/topic_ids/T`. It outlives the topic, so that its version never repeats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedTopicId {
    /// The zxid that created the topic's znode.
    czxid: i64,
    topic_id: String,
    /// Whether a Kastle node has had a replica. The ID is then final. Until then it follows the topic's znode, so that
    /// an operator can set the ID that the logs of the Kafka brokers have.
    in_logs: bool,
}

/// The state of a topic as one node finds it.
#[derive(Clone, Copy, Debug)]
pub struct TopicIdEvidence {
    /// The zxid that created the topic's znode.
    pub czxid: i64,
    /// The ID in that znode.
    pub stored: Option<TopicId>,
    /// The ID in the node's logs, if they were read.
    pub logged: Option<TopicId>,
    /// Whether the znode assigns a replica to the node.
    pub is_replica: bool,
}

json_znode!(RecordedTopicId);

impl RecordedTopicId {
    /// Returns the record that must replace `previous`, or `None` if the topic's ID is unknown.
    pub fn resolve(previous: Option<&Self>, found: TopicIdEvidence) -> Option<Self> {
        let is_overridden = |id| is_planted!(ChangedTopicIdTrusted) && found.stored != Some(id);
        let previous = previous.filter(|it| it.id().is_some_and(|id| !is_overridden(id)));
        let id = match previous {
            Some(same) if same.czxid == found.czxid && same.in_logs => return Some(same.clone()),
            Some(same) if same.czxid == found.czxid => found.stored.or(same.id()),
            // The logs may be left from an earlier topic with this name.
            earlier => found.stored.or(found.logged.filter(|id| Some(*id) != earlier.and_then(Self::id))),
        };
        Some(Self { czxid: found.czxid, topic_id: id?.to_string(), in_logs: found.is_replica })
    }

    /// Returns the ID, unless it is malformed.
    pub fn id(&self) -> Option<TopicId> {
        self.topic_id.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use model::Uuid;

    use super::{RecordedTopicId, TopicIdEvidence};

    /// Checks the ID after a series of reads, each given as czxid, stored ID, logged ID and whether the node is a
    /// replica. The ID 0 stands for none.
    #[track_caller]
    fn check(reads: &[(i64, u128, u128, bool)], expected: u128) {
        let id = |number: u128| (number > 0).then(|| Uuid::from_u128(1_000 + number));
        let record = reads.iter().fold(None, |previous, &(czxid, stored, logged, is_replica)| {
            let found = TopicIdEvidence { czxid, stored: id(stored), logged: id(logged), is_replica };
            RecordedTopicId::resolve(previous.as_ref(), found)
        });
        assert_eq!(record.and_then(|it| it.id()), id(expected));
    }

    #[test]
    fn a_dropped_id_comes_from_the_record_or_the_logs() {
        check(&[(10, 1, 0, false), (10, 0, 0, false)], 1);
        check(&[(10, 0, 1, true)], 1);
        check(&[(10, 0, 0, true)], 0);
    }

    #[test]
    fn an_id_can_change_only_until_a_node_has_a_replica() {
        check(&[(10, 1, 0, false), (10, 2, 0, true), (10, 3, 0, false), (10, 4, 0, true)], 2);
    }

    #[test]
    fn a_recreated_topic_does_not_get_the_earlier_id() {
        check(&[(10, 1, 0, true), (20, 2, 1, true)], 2);
        check(&[(10, 1, 0, true), (20, 0, 1, true)], 0);
    }
}
