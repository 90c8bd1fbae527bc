//! Reads topics, their configs and the states of their partitions.
//!
//! These are separate znodes, addressed by the topic's name. The topic's znode is therefore checked again after the
//! others: if it was deleted or created again meanwhile, they may belong to another topic and are discarded.

use std::collections::{BTreeMap, BTreeSet};

use log::partition_metadata;
use model::{TopicId, TopicName};
use zk_mode::{PartitionState, StaleZnodes, TopicRead, TopicZnode, paths};
use zookeeper::{ZkError, entity};

use super::ZooKeeperBroker;
use crate::error::{Interruption, at};
use crate::session::{Znode, invalid};
use crate::topic_ids::{IdentifiedTopic, TopicIdReconciler};

/// The znodes of one topic that have been read.
#[derive(Default)]
struct PendingTopic {
    /// The topic's own znodes, unless only states are read.
    read: Option<TopicRead>,
    /// The partitions whose states are read.
    partitions: BTreeSet<i32>,
}

impl ZooKeeperBroker {
    /// Reads the stale markers, topics and states into the mirror.
    pub(super) async fn read_topics(&mut self, stale: &mut StaleZnodes) -> Result<(), Interruption> {
        self.list_topics(stale).await?;
        let mut pending = self.read_topic_znodes(std::mem::take(&mut stale.topics), stale.everything).await?;
        for (name, partitions) in std::mem::take(&mut stale.states) {
            if let Ok(name) = TopicName::new(&name)
                && (pending.contains_key(&name) || self.mirror.topic_czxid(name.as_str()).is_some())
            {
                pending.entry(name).or_default().partitions.extend(partitions);
            }
        }
        let state_paths = |(name, topic): (&TopicName, &PendingTopic)| -> Vec<String> {
            topic.partitions.iter().map(|index| paths::state(name.as_str(), *index)).collect()
        };
        let wanted: Vec<String> = pending.iter().flat_map(state_paths).collect();
        let mut states = self.session.get_many(paths::TOPICS, &wanted).await?.into_iter();
        let wanted: Vec<String> = pending.keys().map(|name| paths::topic(name.as_str())).collect();
        for ((name, topic), stat) in pending.into_iter().zip(self.session.stat_many(&wanted).await?) {
            let states: Vec<_> = topic.partitions.into_iter().zip(states.by_ref()).collect();
            let czxid = topic.read.as_ref().map(|read| read.czxid).or(self.mirror.topic_czxid(name.as_str()));
            let is_same_topic = stat.map(|stat| stat.czxid) == czxid;
            if is_same_topic {
                self.set_topic(&name, topic.read, states, stale.sync)?;
            }
            if !is_same_topic || stat.map(|stat| stat.version) != self.mirror.topic_version(name.as_str()) {
                self.stale.topics.insert(name.to_string());
            } else if self.mirror.has_lost_id(name.as_str()) {
                tracing::error!(
                    node = %self.node, topic = %name,
                    "cannot serve a topic, because its znode has lost its ID; add topic_id from a replica's \
                     partition.metadata with zkCli.sh"
                );
            }
        }
        Ok(())
    }

    /// Reads the lists of markers and topics, and adds every topic whose own znodes must be read to `stale`.
    async fn list_topics(&mut self, stale: &mut StaleZnodes) -> Result<(), Interruption> {
        stale.deleted.iter().for_each(|name| self.mirror.note_marked(name));
        if stale.markers {
            let markers = self.session.watch_children(paths::DELETE_TOPICS).await?.unwrap_or_default();
            for (name, partitions) in self.mirror.set_markers(markers.into_iter().collect()) {
                stale.topics.insert(name.clone());
                stale.states.insert(name, partitions);
            }
        }
        if stale.topic_list {
            // A missing parent does not prove that every topic was deleted.
            let listed = self.session.watch_children(paths::TOPICS).await?;
            let listed = listed.ok_or_else(|| at(paths::TOPICS)(ZkError::NoNode))?;
            let listed: BTreeSet<&str> = listed.iter().map(String::as_str).collect();
            let known: BTreeSet<&str> = self.mirror.topic_names().collect();
            let names = if stale.everything { &listed | &known } else { &listed ^ &known };
            stale.topics.extend(names.into_iter().map(str::to_owned));
        }
        stale
            .topics
            .extend(stale.entities.iter().filter_map(|it| paths::topic_of_config(it)).map(str::to_owned));
        let is_unknown = |(name, partitions): &(&String, &BTreeSet<i32>)| {
            partitions.iter().any(|index| !self.mirror.has_partition(name, *index))
        };
        stale.topics.extend(stale.states.iter().filter(is_unknown).map(|(name, _)| name.clone()));
        Ok(())
    }

    /// Reads the znodes and configs of topics, and removes the topics that are gone.
    async fn read_topic_znodes(
        &mut self,
        names: BTreeSet<String>,
        all_states: bool,
    ) -> Result<BTreeMap<TopicName, PendingTopic>, Interruption> {
        let names: Vec<TopicName> = names.iter().filter_map(|name| TopicName::new(name).ok()).collect();
        let mut reconciler =
            TopicIdReconciler { client: &self.session.client, nodes: &[self.node], logged: BTreeMap::new() };
        let mut topics = reconciler.read(&names).await?;
        reconciler.logged = self.logged_ids(&topics).await;
        topics.extend(reconciler.read(&Vec::from_iter(reconciler.logged.keys().cloned())).await?);
        // Kafka writes the configs before the topic, and deletes them after it.
        let wanted: Vec<String> = names.iter().map(|name| paths::topic_config(name.as_str())).collect();
        let configs = self.session.get_many(paths::TOPIC_CONFIGS, &wanted).await?;
        let mut pending = BTreeMap::new();
        for (name, configs) in names.into_iter().zip(configs) {
            let Some(topic) = topics.remove(&name) else {
                self.mirror.remove_topic(name.as_str());
                continue;
            };
            match parse_topic(name.as_str(), topic, configs) {
                Ok(read) => {
                    let partitions = self.mirror.states_to_read(name.as_str(), &read, all_states);
                    pending.insert(name, PendingTopic { read: Some(read), partitions });
                }
                Err(error) => self.skip_invalid(error)?,
            }
        }
        Ok(pending)
    }

    /// Returns the IDs in this node's logs, for the topics that lost theirs before it was recorded.
    async fn logged_ids(
        &self,
        topics: &BTreeMap<TopicName, IdentifiedTopic>,
    ) -> BTreeMap<TopicName, TopicId> {
        let mut dirs = Vec::new();
        // A znode that was never changed has not had an ID yet.
        for (name, topic) in topics.iter().filter(|(_, it)| it.id.is_none() && it.znode.1.version > 0) {
            for index in TopicZnode::parse(&topic.znode.0).unwrap_or_default().partitions_on(self.node) {
                let log_dirs = self.options.config.all_dirs().into_iter();
                dirs.extend(log_dirs.map(|dir| (name.clone(), dir.join(format!("{name}-{index}")))));
            }
        }
        if dirs.is_empty() {
            return BTreeMap::new();
        }
        let disk = self.options.files.disk.clone();
        let ids = dirs.into_iter().filter_map(move |(name, dir)| {
            Some((name, partition_metadata::read(disk.as_ref(), &dir, &disk.list(&dir).ok()?).ok()??))
        });
        self.options.blocking.run(move || ids.collect()).await
    }

    fn set_topic(
        &mut self,
        name: &TopicName,
        read: Option<TopicRead>,
        states: Vec<(i32, Option<Znode>)>,
        is_current: bool,
    ) -> Result<(), Interruption> {
        if read.is_some_and(|read| !self.mirror.set_topic(name, read)) {
            tracing::error!(
                node = %self.node, topic = %name,
                "the ID of a topic was changed in ZooKeeper, and this node keeps the previous one; restore the ID from \
                 the topic's partition.metadata"
            );
        }
        for (index, znode) in states {
            match znode.map(|(data, stat)| PartitionState::parse(&data, stat.version)).transpose() {
                Ok(state) => self.mirror.set_state(name, index, state, is_current),
                Err(error) => self.skip_invalid(invalid(&paths::state(name.as_str(), index), error))?,
            }
        }
        Ok(())
    }

    /// Fails a node that is starting. A running one keeps what it read before.
    fn skip_invalid(&mut self, error: Interruption) -> Result<(), Interruption> {
        if !self.membership.was_registered() {
            return Err(error);
        }
        tracing::error!(node = %self.node, %error, "ignoring a change in ZooKeeper");
        self.invalid_topic = Some(error.to_string());
        Ok(())
    }
}

fn parse_topic(
    name: &str,
    topic: IdentifiedTopic,
    configs: Option<Znode>,
) -> Result<TopicRead, Interruption> {
    let IdentifiedTopic { znode: (data, stat), id: recorded_id } = topic;
    let znode = TopicZnode::parse(&data).map_err(|error| invalid(&paths::topic(name), error))?;
    let config_mzxid = configs.as_ref().map(|(_, stat)| stat.mzxid);
    let configs = entity::read_configs(&configs.map(|(data, _)| data).unwrap_or_default());
    let configs = configs.map_err(|error| invalid(&paths::topic_config(name), error))?;
    Ok(TopicRead { czxid: stat.czxid, version: stat.version, znode, recorded_id, configs, config_mzxid })
}
