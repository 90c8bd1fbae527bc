//! `/brokers/topics/T`: the replica assignment and, since Kafka 2.8, the topic ID.

use std::collections::BTreeMap;

use serde::Deserialize;

/// Versions 1 to 3.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct TopicZnode {
    #[serde(default)]
    pub partitions: BTreeMap<i32, Vec<i32>>,
    /// Contains only partitions that are being reassigned.
    #[serde(default)]
    pub adding_replicas: Option<BTreeMap<i32, Vec<i32>>>,
    #[serde(default)]
    pub removing_replicas: Option<BTreeMap<i32, Vec<i32>>>,
    pub topic_id: Option<String>,
}
