//! Resolves topic names and a pattern to partitions and their leaders.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{ErrorCode, is_internal_topic};
use regex::Regex;

use crate::ClusterClient;
use crate::error::{Error, Resource, Result};
use crate::offsets::{NamedPartition, PartitionRoute};

/// The interval at which a consumer looks for new topics and partitions.
pub const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// Partitions with their leaders.
pub type Routes = BTreeMap<NamedPartition, PartitionRoute>;

/// The partitions to consume.
pub struct Subscription {
    pub topics: Vec<String>,
    pub pattern: Option<Regex>,
    /// Empty for all partitions.
    pub partitions: Vec<i32>,
}

impl Subscription {
    /// Returns the current partitions. Fails if a named topic or partition does not exist, and creates none.
    pub async fn resolve(&self, cluster: &mut ClusterClient) -> Result<Routes> {
        let mut topics = Vec::new();
        if !self.topics.is_empty() {
            topics = cluster.metadata(Some(&self.topics), false).await?.topics;
        }
        if let Some(pattern) = &self.pattern {
            let matches = |name: &str| pattern.is_match(name) && !is_internal_topic(name);
            let all = cluster.metadata(None, false).await?.topics.into_iter();
            topics.extend(all.filter(|topic| topic.name.as_ref().is_some_and(|name| matches(name))));
        }
        let mut routes = Routes::new();
        for topic in topics {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            let code = ErrorCode::from_code(topic.error_code);
            if code.is_error() && topic.partitions.is_empty() {
                return Err(Resource::topic(name).error("find the topic", code, None));
            }
            let count = topic.partitions.len();
            if let Some(unknown) =
                self.partitions.iter().find(|it| !usize::try_from(**it).is_ok_and(|it| it < count))
            {
                return Err(Error::Rejected(format!(
                    "cannot read partition {unknown} of {name}: the topic has {count} partitions, numbered from 0"
                )));
            }
            for it in &topic.partitions {
                if self.partitions.is_empty() || self.partitions.contains(&it.partition_index) {
                    let route = PartitionRoute { leader: it.leader_id.0, topic: topic.topic_id };
                    routes.insert(NamedPartition::new(name, it.partition_index), route);
                }
            }
        }
        Ok(routes)
    }
}

/// Whether `routes` has this partition of the same topic, and not of one that was recreated.
pub fn has_same(routes: &Routes, partition_id: &NamedPartition, route: &PartitionRoute) -> bool {
    routes.get(partition_id).is_some_and(|other| other.topic == route.topic)
}

/// Returns the topics of `routes`, in order.
pub fn topic_names(routes: &Routes) -> Vec<String> {
    let mut names: Vec<&String> = routes.keys().map(|partition_id| &partition_id.topic).collect();
    names.dedup();
    names.into_iter().cloned().collect()
}
