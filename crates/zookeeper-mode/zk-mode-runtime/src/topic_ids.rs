//! Reads topic znodes, records their IDs, and restores an ID that was dropped or changed.
//!
//! Invariant: a node creates no log until the topic's ID is recorded as final, so all nodes restore the same ID. See
//! [`RecordedTopicId`]. Every write is conditional, and is followed by another read, so any number of nodes and commands
//! can do this at once.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use model::{NodeId, TopicId, TopicName};
use zk_mode::{ControllerKind, ControllerZnode, RecordedTopicId, TopicIdEvidence, TopicZnode, paths};
use zookeeper::{ZkClient, ZkError, ZkOp};

use crate::error::{Interruption, ZooKeeperModeError, at};
use crate::session::{IN_FLIGHT_MAX, Znode, get, multi, put};

/// The number of times that a topic is read. Each of its replicas and controllers can cause one conflict.
const ROUNDS_MAX: usize = 16;

/// Records the IDs of all topics for the stopped brokers `nodes`, and repairs the znodes. Returns the IDs.
pub async fn reconcile_topic_ids(
    client: &ZkClient,
    nodes: &[NodeId],
) -> Result<BTreeMap<TopicName, TopicId>, ZooKeeperModeError> {
    let names = client.get_children(paths::TOPICS).await.map_err(at(paths::TOPICS))?;
    let names: Vec<TopicName> = names.iter().filter_map(|name| TopicName::new(name).ok()).collect();
    let topics = TopicIdReconciler { client, nodes, logged: BTreeMap::new() }.read(&names).await?;
    Ok(topics.into_iter().filter_map(|(name, topic)| Some((name, topic.id?))).collect())
}

/// A reader of topic znodes.
pub(crate) struct TopicIdReconciler<'a> {
    pub client: &'a ZkClient,
    /// The brokers for which it acts.
    pub nodes: &'a [NodeId],
    /// The IDs in their logs, for topics that have neither an ID nor a record of it.
    pub logged: BTreeMap<TopicName, TopicId>,
}

/// A topic's znode and its recorded ID.
pub(crate) struct IdentifiedTopic {
    pub znode: Znode,
    pub id: Option<TopicId>,
}

impl TopicIdReconciler<'_> {
    /// Returns those of the topics that exist, and watches their znodes.
    pub async fn read(
        &self,
        names: &[TopicName],
    ) -> Result<BTreeMap<TopicName, IdentifiedTopic>, Interruption> {
        let mut topics = BTreeMap::new();
        for names in names.chunks(IN_FLIGHT_MAX) {
            let read = try_join_all(names.iter().map(|name| self.read_topic(name))).await?;
            topics.extend(names.iter().zip(read).filter_map(|(name, topic)| Some((name.clone(), topic?))));
        }
        Ok(topics)
    }

    async fn read_topic(&self, name: &TopicName) -> Result<Option<IdentifiedTopic>, Interruption> {
        let (path, record_path) = (paths::topic(name.as_str()), paths::topic_id(name.as_str()));
        for _ in 0..ROUNDS_MAX {
            // The record comes first, so that it is never about a later topic than the znode.
            let (record, znode) =
                tokio::join!(biased; get(self.client, &record_path), self.client.watch_data(&path));
            let (previous, version) =
                record?.map(|(data, stat)| (RecordedTopicId::parse(&data).ok(), stat.version)).unzip();
            let (previous, znode) = match znode {
                Err(ZkError::NoNode) => return Ok(None),
                read => (previous.flatten(), read.map_err(at(&path))?),
            };
            let Some((topic, record)) = self.resolve(name, &znode, previous.as_ref()) else {
                return Ok(Some(IdentifiedTopic { znode, id: None }));
            };
            let id = record.id();
            let has_written = if previous.as_ref() != Some(&record) {
                self.record(put(record_path.clone(), record.to_bytes(), version)).await.map(|()| true)
            } else if let Some(id) = id.filter(|_| topic.id != id) {
                Box::pin(self.restore(name, topic, znode.1.version, id)).await
            } else {
                Ok(false)
            };
            match has_written {
                Ok(false) => return Ok(Some(IdentifiedTopic { znode, id })),
                Ok(true) => {}
                Err(Interruption::Conflict(_)) => self.client.sync().await.map_err(at("/"))?,
                Err(error) => return Err(error),
            }
        }
        Err(Interruption::Conflict(path))
    }

    /// Returns the content of a topic's znode and the record for it, unless it is invalid or the ID is unknown.
    fn resolve(
        &self,
        name: &TopicName,
        (data, stat): &Znode,
        previous: Option<&RecordedTopicId>,
    ) -> Option<(TopicZnode, RecordedTopicId)> {
        let topic = TopicZnode::parse(data).ok()?;
        let found = TopicIdEvidence {
            czxid: stat.czxid,
            stored: topic.id,
            logged: self.logged.get(name).copied(),
            is_replica: self.nodes.iter().any(|node| topic.partitions_on(*node).next().is_some()),
        };
        Some((topic, RecordedTopicId::resolve(previous, found)?))
    }

    async fn record(&self, operation: ZkOp) -> Result<(), Interruption> {
        let written = multi(self.client, &[operation]).await;
        if matches!(written, Err(Interruption::Conflict(_))) {
            self.client.ensure_path(paths::TOPIC_IDS).await.map_err(at(paths::TOPIC_IDS))?;
        }
        written
    }

    /// Writes `id` to this version of a topic's znode. Returns `false` if a switch or an ACL prevents that. After an
    /// aborted switch, the nodes read all topics again.
    async fn restore(
        &self,
        name: &TopicName,
        mut topic: TopicZnode,
        version: i32,
        id: TopicId,
    ) -> Result<bool, Interruption> {
        let Some((_, epoch)) = get(self.client, paths::CONTROLLER_EPOCH).await? else { return Ok(false) };
        let controller = get(self.client, paths::CONTROLLER).await?;
        let holder = controller.and_then(|(data, _)| ControllerZnode::parse(&data).ok()).map(|it| it.kind());
        let was_changed = topic.id.replace(id).is_some();
        let mut operations = vec![
            ZkOp::Check { path: paths::CONTROLLER_EPOCH.to_owned(), version: epoch.version },
            put(paths::topic(name.as_str()), topic.to_bytes(), Some(version)),
        ];
        match holder {
            Some(ControllerKind::Fence) => return Ok(false),
            // Kafka's controller may have the other ID, and reads IDs only when it is elected.
            Some(ControllerKind::Kafka(_)) if was_changed => {
                operations.push(ZkOp::Delete { path: paths::CONTROLLER.to_owned(), version: None });
            }
            _ => {}
        }
        match multi(self.client, &operations).await {
            Err(Interruption::ZooKeeper { source: ZkError::NoAuth, .. }) => return Ok(false),
            written => written?,
        }
        tracing::warn!(topic = %name, %id, was_changed, "restored the ID of a topic, which its znode had lost; stop using tools that write topics to ZooKeeper");
        Ok(true)
    }
}
