//! Parses cluster layouts from text, for tests.

use model::{NodeId, PartitionIndex, TopicName, TopicPartition};

use crate::layout::{BrokerAvailability, BrokerLayout, ClusterLayout, PartitionLayout};

/// Parses a partition name like `t-3`.
pub fn name(text: &str) -> TopicPartition {
    let (topic, index) = text.split_once('-').expect("TOPIC-PARTITION");
    let partition = PartitionIndex::new(index.parse().expect("a number"));
    TopicPartition { topic: TopicName::new(topic).expect("legal"), partition }
}

/// Parses a list like `1,2,3`.
pub fn nodes(text: &str) -> Vec<NodeId> {
    text.split_terminator(',').map(|id| NodeId::new(id.parse().expect("a number"))).collect()
}

/// Parses items separated by `;`: brokers as `1,2 [rack=a] [state=down|cordoned] [free=GiB]`, and partitions
/// as `t-0 1,2 [size=GiB] [isr=2]`. The first ISR member is the leader.
pub fn layout(text: &str) -> ClusterLayout {
    let mut layout = ClusterLayout::default();
    for item in text.split(';') {
        let words: Vec<&str> = item.split_whitespace().collect();
        let value = |key| words.iter().find_map(|word| word.strip_prefix(key));
        let bytes = |key| value(key).map(|gib| gib.parse::<u64>().expect("a number") << 30);
        if words[0].contains('-') {
            let (replicas, isr) = (nodes(words[1]), nodes(value("isr=").unwrap_or(words[1])));
            let (leader, bytes) = (isr.first().copied(), bytes("size=").unwrap_or(0));
            layout.partitions.insert(name(words[0]), PartitionLayout { replicas, isr, leader, bytes });
            continue;
        }
        let state = match value("state=") {
            None => BrokerAvailability::Active,
            Some("down") => BrokerAvailability::Down,
            Some(_) => BrokerAvailability::Cordoned,
        };
        let broker =
            BrokerLayout { rack: value("rack=").map(str::to_owned), state, free_bytes: bytes("free=") };
        layout.brokers.extend(nodes(words[0]).into_iter().map(|node| (node, broker.clone())));
    }
    layout
}
