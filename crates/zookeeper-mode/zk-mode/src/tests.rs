//! A node with its mirror and image, on which the tests of this crate act.

mod control;
mod interim;
mod restrictions;
mod switch;

use std::collections::BTreeMap;

use controller::{BrokerSessions, ControllerSettings, ControllerView, ReplicaLogs, TokenHmacIndex};
use metadata::{Endpoint, Image, MetadataDelta};
use model::{BrokerEpoch, Millis, NodeId, Offset, PartitionIndex, Timestamp, TopicId, TopicName, Uuid};

use crate::{KastleProcess, LiveBroker, Mirror, PartitionState, Registration, TopicRead, TopicZnode};

const ID: TopicId = Uuid::from_u128(1_000);
const OTHER_ID: TopicId = Uuid::from_u128(2_000);
/// The epoch of the registration of broker 1, which is the node under test.
const OWN_EPOCH: BrokerEpoch = BrokerEpoch::new(101);

struct TestNode {
    mirror: Mirror,
    image: Image,
}

impl TestNode {
    /// Returns broker 1 in a cluster of these Kastle brokers.
    fn new(brokers: &[i32]) -> Self {
        let mut node = Self { mirror: Mirror::new(NodeId::new(1)), image: Image::default() };
        node.register(brokers);
        node
    }

    fn register(&mut self, ids: &[i32]) {
        self.mirror
            .set_brokers(ids.iter().map(|id| (NodeId::new(*id), broker(*id, &["PLAINTEXT"]))).collect());
    }

    /// Reads the znode of topic `t`. `fields` is its JSON text without the ID.
    fn read_topic(&mut self, czxid: i64, id: Option<TopicId>, fields: &str) {
        let id = id.map(|id| format!(r#""topic_id":"{id}","#)).unwrap_or_default();
        let znode = TopicZnode::parse(format!("{{{id}{fields}}}").as_bytes()).expect("valid");
        self.mirror.set_topic(&name(), TopicRead { czxid, version: 3, znode, ..TopicRead::default() });
    }

    /// Reads a state of `t`, whose leader epoch and version are both `epoch`.
    fn read_state(&mut self, index: i32, leader: i32, isr: &[i32], epoch: i32) {
        let state = PartitionState {
            leader,
            leader_epoch: epoch,
            isr: isr.to_vec(),
            is_recovering: false,
            version: epoch,
        };
        self.mirror.set_state(&name(), index, Some(state), false);
    }

    /// Replays the mirror's records, and returns their changes.
    fn publish(&mut self) -> MetadataDelta {
        let mut changes = MetadataDelta::default();
        for record in self.mirror.take_update() {
            self.image.replay(Offset::ZERO, &record, &mut changes).expect("the mirror's records replay");
        }
        self.image.check(&changes);
        changes
    }

    /// Describes partition 0 of `t`.
    fn describe(&mut self) -> String {
        self.publish();
        let Some(topic) = self.image.topic("t") else { return "absent".to_owned() };
        let partition = topic.partition(PartitionIndex::new(0)).expect("partition 0");
        let list = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let is_paused = self.mirror.paused().contains(&(topic.id, PartitionIndex::new(0)));
        format!(
            "replicas={} isr={} leader={} epoch={}{}",
            list(&partition.replicas),
            list(&partition.isr),
            partition.leader.map_or(-1, NodeId::get),
            partition.partition_epoch,
            if is_paused { " paused" } else { "" }
        )
    }

    fn decide<T>(&mut self, decide: impl FnOnce(&ControllerView<'_>) -> T) -> T {
        self.publish();
        decide(&ControllerView {
            image: &self.image,
            sessions: &BrokerSessions::new(Millis::new(0)),
            replica_logs: &ReplicaLogs::default(),
            placement_loads: None,
            token_index: &TokenHmacIndex::new(None, &self.image),
            settings: &ControllerSettings::default(),
            now: Millis::new(0),
            wall_clock: Timestamp::new(0),
            confirmed_time: Timestamp::new(0),
            next_offset: Offset::ZERO,
            seed: 7,
        })
    }
}

/// Returns a cluster of three brokers with one partition on all of them, which broker 2 leads in epoch 5.
fn with_partition() -> TestNode {
    let mut node = TestNode::new(&[1, 2, 3]);
    node.read_topic(10, Some(ID), r#""partitions":{"0":[2,1,3]}"#);
    node.read_state(0, 2, &[2, 1, 3], 5);
    node.publish();
    node
}

fn name() -> TopicName {
    TopicName::new("t").expect("valid")
}

fn endpoint(name: &str) -> Endpoint {
    Endpoint { name: name.to_owned(), host: "::1".to_owned(), port: 9092, security_protocol: 0 }
}

fn broker(id: i32, listeners: &[&str]) -> LiveBroker {
    let process = KastleProcess {
        incarnation: Uuid::from_u128(500 + id as u128).to_string(),
        directories: vec![Uuid::from_u128(600 + id as u128).to_string()],
        features: BTreeMap::from([("metadata.version".to_owned(), (21, 33))]),
        plan_version: Some(0),
    };
    let listeners: Vec<Endpoint> = listeners.iter().map(|name| endpoint(name)).collect();
    let registration = Registration::new(&listeners, None, process, Timestamp::new(0));
    let registration = Registration::parse(&registration.to_bytes()).expect("a round trip");
    LiveBroker {
        epoch: BrokerEpoch::new(100 + i64::from(id)),
        time: Timestamp::new(0),
        session: 1,
        registration,
    }
}
