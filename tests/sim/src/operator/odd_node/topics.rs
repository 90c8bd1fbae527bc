//! The topics of a run with an odd node, and the placement of their replicas. Each has one partition.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use checker::retention::{RetentionHistory, RetentionPolicy};
use model::{NodeId, TopicPartition};
use tokio::task::{JoinHandle, spawn_local};

use super::OddNodeRun;
use crate::operator::Step;
use crate::workload::expiring::ExpiringWriter;
use crate::workload::queue::TopicPlan;
use crate::workload::record::{offsets_partition, partition};

pub(super) const PLAIN: &str = "plain";
pub(super) const TIERED: &str = "tiered";
/// The topic with `LogAppendTime`. A leader whose clock is ahead may prolong the life of its records.
const STAMPED: &str = "stamped";
/// The topic whose records outlast the run. It syncs every write.
pub(super) const LASTING: &str = "lasting";
/// The compacted topic. The invariants of replication check it, and the retention checker does not.
pub(super) const COMPACTED: &str = checker::keyed::TOPIC;
/// The topics whose retention comes from the nodes' files.
pub(super) const INHERITING: [&str; 3] = [PLAIN, TIERED, STAMPED];
pub(super) const DAY: Duration = Duration::from_secs(86_400);

/// A topic with its producer.
pub(super) struct WatchedTopic {
    pub(super) name: String,
    pub(super) history: Rc<RefCell<RetentionHistory>>,
    pub(super) writer: JoinHandle<()>,
}

/// The settings of a new topic.
#[derive(Clone, Default)]
pub(super) struct TopicOptions {
    /// The true lifetime of its records.
    pub(super) retention: Duration,
    pub(super) config: Option<(&'static str, String)>,
    pub(super) is_tiered: bool,
    pub(super) flushes: bool,
    /// Replaces the `min.insync.replicas` of 2.
    pub(super) min_insync: Option<i16>,
    pub(super) uses_seconds: bool,
    /// The age of its timestamps on arrival.
    pub(super) backdating: Duration,
    pub(super) retention_bytes: Option<u64>,
}

impl TopicOptions {
    /// Returns a topic with its own `retention.ms`.
    pub(super) fn with_retention(retention: Duration) -> Self {
        let config = Some(("retention.ms", retention.as_millis().to_string()));
        Self { retention, config, ..Self::default() }
    }
}

impl OddNodeRun<'_> {
    pub(super) async fn create_topics(&mut self) -> Step {
        let plain = TopicOptions { retention: self.retention, ..TopicOptions::default() };
        let config = Some(("message.timestamp.type", "LogAppendTime".to_owned()));
        self.create_topic(TIERED, TopicOptions { is_tiered: true, ..plain.clone() }).await?;
        self.create_topic(STAMPED, TopicOptions { config, ..plain.clone() }).await?;
        self.create_topic(PLAIN, plain).await?;
        self.create_topic(LASTING, TopicOptions { flushes: true, ..TopicOptions::with_retention(DAY) }).await
    }

    /// Creates a topic, and starts its producer.
    pub(super) async fn create_topic(&mut self, name: &str, options: TopicOptions) -> Step {
        let TopicOptions {
            retention,
            config,
            is_tiered,
            flushes,
            min_insync,
            uses_seconds,
            backdating,
            retention_bytes,
        } = options;
        let plan =
            TopicPlan { partitions: 1, tiered: is_tiered, flushes, retention_bytes, ..TopicPlan::standard() };
        let plan = TopicPlan { min_insync: min_insync.unwrap_or(plan.min_insync), ..plan };
        // A leader whose clock is behind must get records too.
        let mut configs =
            vec![("segment.ms", "2500".to_owned()), ("message.timestamp.after.max.ms", i64::MAX.to_string())];
        configs.extend(config);
        let is_compacted = name == COMPACTED;
        if is_compacted {
            let policy = if retention_bytes.is_some() { "compact,delete" } else { "compact" };
            configs.extend([
                ("cleanup.policy", policy.to_owned()),
                ("min.cleanable.dirty.ratio", "0.01".to_owned()),
            ]);
        }
        Box::pin(self.operator.request_topic(name, &plan, configs)).await?;
        let number = self.topics.len() as u64 + 1;
        let (client, recorder) = self.operator.workload.client(&format!("c{number}"));
        recorder.topic(name, &plan);
        let policy = RetentionPolicy::new(retention).with_backdating(backdating);
        let history = Rc::new(RefCell::new(RetentionHistory::new(policy)));
        let writer = ExpiringWriter {
            name: name.to_owned(),
            client,
            recorder,
            history: history.clone(),
            start_time: self.operator.cluster.start_time,
            last_value: number << 32,
            uses_seconds,
            backdating,
        };
        if !is_compacted {
            self.watcher.add(name, history.clone());
        }
        let writer = spawn_local(Box::pin(writer.run()));
        self.topics.push(WatchedTopic { name: name.to_owned(), history, writer });
        Ok(())
    }

    pub(super) fn topic(&self, name: &str) -> &WatchedTopic {
        self.topics.iter().find(|topic| topic.name == name).expect("the topic was created")
    }

    /// Returns all partitions, with that of the group coordinator.
    pub(super) fn partitions(&self) -> Vec<TopicPartition> {
        let watched = self.topics.iter().map(|topic| partition(&(topic.name.clone(), 0)));
        watched.chain([offsets_partition()]).collect()
    }

    pub(super) fn leader(&self, name: &str) -> Result<NodeId, String> {
        let state = self.operator.state(&partition(&(name.to_owned(), 0)));
        state.and_then(|it| it.leader).ok_or_else(|| format!("{name} has no leader in a healthy cluster"))
    }

    /// In three calls of four, makes `node` the leader of the partitions that it hosts.
    pub(super) async fn maybe_lead(&mut self, node: NodeId) {
        if self.operator.rng.u8(..4) == 0 {
            return;
        }
        for partition in self.partitions() {
            self.lead(node, &partition).await;
        }
    }

    /// Makes `node` the leader of `partition`, if it is in the ISR.
    pub(super) async fn lead(&mut self, node: NodeId, partition: &TopicPartition) {
        let Some(state) = self.operator.state(partition) else { return };
        if state.isr.contains(&node) && state.leader != Some(node) && !state.is_reassigning() {
            let mut replicas = state.replicas.to_vec();
            replicas.sort_by_key(|replica| *replica != node);
            Box::pin(self.operator.reassign(partition, &replicas)).await;
            Box::pin(self.operator.request_preferred_election(partition)).await;
        }
    }

    /// Makes `node` the last replica wherever it is the preferred leader.
    pub(super) async fn demote(&mut self, node: NodeId) {
        for partition in self.partitions() {
            let Some(state) = self.operator.state(&partition) else { continue };
            if state.replicas.first() == Some(&node) && !state.is_reassigning() {
                let mut replicas = state.replicas.to_vec();
                replicas.rotate_left(1);
                Box::pin(self.operator.reassign(&partition, &replicas)).await;
            }
        }
    }

    /// Starts to move the replicas of `node`, if the cluster has a spare node.
    pub(super) async fn move_replicas(&mut self, node: NodeId) {
        let others: Vec<NodeId> = self.operator.cluster.spec.nodes().filter(|other| *other != node).collect();
        for partition in self.partitions() {
            let state = self.operator.state(&partition);
            if state.is_some_and(|it| it.replicas.contains(&node) && it.replicas.len() == others.len()) {
                Box::pin(self.operator.reassign(&partition, &others)).await;
            }
        }
    }
}
