//! Traffic counters by topic, like Kafka's `BrokerTopicStats`.
//!
//! Each partition has its own counters. They are retained when the partition is removed, because monitoring
//! systems interpret a decreasing total as a restart followed by a burst of traffic.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use locks::Mutex;
use metrics::Counter;
use model::TopicName;

/// A traffic counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficCounter {
    /// Records produced.
    RecordsIn,
    /// Bytes produced.
    BytesIn,
    /// Bytes sent to consumers.
    BytesOut,
    /// Bytes fetched from leaders.
    ReplicationBytesIn,
    /// Bytes sent to followers.
    ReplicationBytesOut,
    /// Batches received from producers.
    Produced,
    /// Rejected batches.
    ProduceFailed,
    /// Consumer fetches.
    Fetched,
    /// Failed consumer fetches.
    FetchFailed,
    /// Share fetches.
    ShareFetched,
    /// Failed share fetches.
    ShareFetchFailed,
    /// Share acknowledgements.
    ShareAcknowledged,
    /// Failed share acknowledgements.
    ShareAcknowledgeFailed,
}

impl TrafficCounter {
    /// All counters.
    pub const ALL: [Self; 13] = [
        Self::RecordsIn,
        Self::BytesIn,
        Self::BytesOut,
        Self::ReplicationBytesIn,
        Self::ReplicationBytesOut,
        Self::Produced,
        Self::ProduceFailed,
        Self::Fetched,
        Self::FetchFailed,
        Self::ShareFetched,
        Self::ShareFetchFailed,
        Self::ShareAcknowledged,
        Self::ShareAcknowledgeFailed,
    ];
}

/// The counters of one partition.
#[derive(Debug, Default)]
pub struct Traffic([Counter; TrafficCounter::ALL.len()]);

impl Traffic {
    /// Increments a counter.
    pub fn add(&self, counter: TrafficCounter, count: usize) {
        self.0[counter as usize].add(count as u64);
    }

    /// Returns the value of a counter.
    pub fn get(&self, counter: TrafficCounter) -> u64 {
        self.0[counter as usize].get()
    }
}

/// The counter values of one topic, or of all topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficCounts([u64; TrafficCounter::ALL.len()]);

impl TrafficCounts {
    /// Returns the value of a counter.
    pub fn get(&self, counter: TrafficCounter) -> u64 {
        self.0[counter as usize]
    }

    fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, count)| *sum += count);
    }
}

/// The counter values of partitions that were removed from this broker.
#[derive(Debug, Default)]
pub struct RemovedPartitionStats(Mutex<TrafficByTopic>);

impl RemovedPartitionStats {
    /// Retains the counters of a removed partition of `topic`.
    pub fn add(&self, topic: &TopicName, traffic: &Traffic) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).add_partition(topic, traffic);
    }

    /// Adds the retained values to those of the `hosted` partitions.
    pub fn add_to(&self, hosted: &mut TrafficByTopic) {
        let mut removed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Drop topics that are no longer hosted, so that the map stays bounded.
        removed.topics.retain(|topic, _| hosted.topics.contains_key(topic));
        hosted.all.add(&removed.all);
        for (topic, counts) in &removed.topics {
            hosted.topics.get_mut(topic).expect("other topics were just dropped").add(counts);
        }
    }
}

/// The traffic of a broker since startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrafficByTopic {
    /// The total, including removed topics.
    pub all: TrafficCounts,
    /// By topic.
    pub topics: BTreeMap<TopicName, TrafficCounts>,
}

impl TrafficByTopic {
    /// Adds the counters of one partition of `topic`.
    pub fn add_partition(&mut self, topic: &TopicName, traffic: &Traffic) {
        let counts = TrafficCounts(traffic.0.each_ref().map(Counter::get));
        self.all.add(&counts);
        match self.topics.get_mut(topic) {
            Some(existing) => existing.add(&counts),
            None => drop(self.topics.insert(topic.clone(), counts)),
        }
    }
}

#[cfg(test)]
mod tests {
    use model::TopicName;

    use super::{RemovedPartitionStats, Traffic, TrafficByTopic, TrafficCounter};

    #[test]
    fn totals_do_not_decrease_when_a_partition_is_removed() {
        let topics = ["stays", "goes"].map(|name| TopicName::new(name).expect("a valid name"));
        let traffic = [(); 3].map(|()| Traffic::default());
        traffic.iter().for_each(|traffic| traffic.add(TrafficCounter::BytesIn, 10));
        let removed = RemovedPartitionStats::default();
        removed.add(&topics[0], &traffic[1]);
        removed.add(&topics[1], &traffic[2]);
        for _ in 0..2 {
            let mut hosted = TrafficByTopic::default();
            hosted.add_partition(&topics[0], &traffic[0]);
            removed.add_to(&mut hosted);
            let by_topic: Vec<_> = hosted
                .topics
                .iter()
                .map(|(topic, it)| (topic.as_str(), it.get(TrafficCounter::BytesIn)))
                .collect();
            assert_eq!((hosted.all.get(TrafficCounter::BytesIn), by_topic), (30, vec![("stays", 20)]));
        }
    }
}
