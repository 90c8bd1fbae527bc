//! A node's copy of the cluster's znodes, and its conversion into metadata records.
//!
//! The image has exactly the brokers that are registered in ZooKeeper, and the epoch of each is the czxid of its
//! registration. The feature levels are fixed, so that the coordinators write only records that Kafka 2.8 can load.
//!
//! Invariant: the records of all updates, replayed in order, yield the image of the znodes that were read last.

pub(crate) mod control;
mod isr;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdSet;
use model::{BrokerEpoch, IncarnationId, NodeId, PartitionIndex, Timestamp, TopicId, TopicName};
use record_schemas::metadata::{
    BrokerEndpoint, BrokerFeature, ClientQuotaRecord, ConfigRecord, FeatureLevelRecord, MetadataRecord,
    MetadataVersion, RegisterBrokerRecord, RemoveAccessControlEntryRecord, RemoveDelegationTokenRecord,
    RemoveUserScramCredentialRecord, UnregisterBrokerRecord,
};

pub(crate) use self::topics::MirroredTopic;
pub use self::topics::TopicRead;
use crate::znodes::cluster::Registration;

/// The `metadata.version` on ZooKeeper and right after the switch: 3.9-IV0.
pub const METADATA_VERSION: i16 = 21;

/// A topic ID and a partition index.
pub type PartitionKey = (TopicId, PartitionIndex);

/// The znodes that one node has read, and the state of its own replicas.
#[derive(Debug)]
pub struct Mirror {
    node: NodeId,
    brokers: BTreeMap<NodeId, LiveBroker>,
    /// The registrations whose controlled shutdown this node has granted as the interim controller.
    shutting_down: BTreeSet<(NodeId, BrokerEpoch)>,
    pub(crate) topics: BTreeMap<TopicName, MirroredTopic>,
    /// Includes every topic that lacks its ID or a partition state.
    maybe_incomplete: BTreeSet<TopicName>,
    /// The topics with a deletion marker.
    markers: BTreeSet<String>,
    /// The marked topics whose deletion has started.
    deleting: BTreeSet<String>,
    vanished: OrdSet<TopicId>,
    entities: BTreeMap<String, Entity>,
    /// Whether a controller has seen this process. Earlier states refer to a previous one, which may have had more
    /// records.
    is_activated: bool,
    /// Whether this node is shutting down, and must not follow any leader.
    is_leaving: bool,
    paused: OrdSet<PartitionKey>,
    /// The highest controller epoch in a control request or in ZooKeeper.
    controller_epoch: i32,
    /// The records since the last update, without those of the partitions in `changed`.
    records: Vec<MetadataRecord>,
    changed: BTreeSet<(TopicName, i32)>,
}

/// A broker that is registered in ZooKeeper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveBroker {
    /// The czxid of the registration.
    pub epoch: BrokerEpoch,
    /// The time of its last write, by ZooKeeper's clock.
    pub time: Timestamp,
    /// The ZooKeeper session that owns the registration.
    pub session: i64,
    /// The registration.
    pub registration: Registration,
}

/// The content of a znode with broker configs, quotas, SCRAM credentials, ACLs or a delegation token.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Entity {
    /// The zxid of the znode's last change.
    pub mzxid: i64,
    /// The records of its valid parts.
    pub records: Vec<MetadataRecord>,
    /// The reason why some part has no record.
    pub problem: Option<String>,
}

impl Mirror {
    /// Creates the empty mirror of `node`.
    pub fn new(node: NodeId) -> Self {
        let name = MetadataVersion::FEATURE.to_owned();
        let records = vec![FeatureLevelRecord { name, feature_level: METADATA_VERSION }.into()];
        Self {
            node,
            brokers: BTreeMap::new(),
            shutting_down: BTreeSet::new(),
            topics: BTreeMap::new(),
            maybe_incomplete: BTreeSet::new(),
            markers: BTreeSet::new(),
            deleting: BTreeSet::new(),
            vanished: OrdSet::new(),
            entities: BTreeMap::new(),
            is_activated: false,
            is_leaving: false,
            paused: OrdSet::new(),
            controller_epoch: 0,
            records,
            changed: BTreeSet::new(),
        }
    }

    /// Returns the records since the last call. A replica that was paused or resumed has a record too.
    pub fn take_update(&mut self) -> Vec<MetadataRecord> {
        self.emit_partitions();
        std::mem::take(&mut self.records)
    }

    /// Returns the registered brokers.
    pub fn brokers(&self) -> &BTreeMap<NodeId, LiveBroker> {
        &self.brokers
    }

    /// Returns the registered brokers that run Kafka.
    pub fn kafka_brokers(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.iter().filter(|(_, broker)| broker.registration.kastle.is_none()).map(|(id, _)| *id)
    }

    /// Replaces the registered brokers.
    pub fn set_brokers(&mut self, brokers: BTreeMap<NodeId, LiveBroker>) {
        let before = std::mem::replace(&mut self.brokers, brokers);
        self.shutting_down.retain(|(id, epoch)| self.brokers.get(id).is_some_and(|it| it.epoch == *epoch));
        for (id, broker) in before.iter().filter(|(id, _)| !self.brokers.contains_key(id)) {
            let record = UnregisterBrokerRecord { broker_id: id.get(), broker_epoch: broker.epoch.get() };
            self.records.push(record.into());
        }
        for (id, broker) in self.brokers.iter().filter(|(id, broker)| before.get(id) != Some(broker)) {
            self.records.push(broker.to_record(*id, self.shutting_down.contains(&(*id, broker.epoch))));
        }
    }

    /// Marks a broker as shutting down, so that decisions no longer elect it.
    pub fn set_shutting_down(&mut self, id: NodeId) {
        if let Some(broker) = self.brokers.get(&id)
            && self.shutting_down.insert((id, broker.epoch))
        {
            self.records.push(broker.to_record(id, true));
        }
    }

    /// Whether a broker is registered and not known to be shutting down.
    pub fn is_active(&self, id: NodeId) -> bool {
        self.brokers.get(&id).is_some_and(|broker| !self.shutting_down.contains(&(id, broker.epoch)))
    }

    /// Returns the entities by path.
    pub fn entities(&self) -> &BTreeMap<String, Entity> {
        &self.entities
    }

    /// Replaces the content of the znode at `path`. `None` means that it does not exist.
    pub fn set_entity(&mut self, path: &str, entity: Option<Entity>) {
        let before = self.entities.remove(path).unwrap_or_default().records;
        let after = entity.as_ref().map_or(&[][..], |entity| &entity.records);
        if before != after {
            let retained: BTreeSet<Vec<u8>> =
                after.iter().filter_map(removal).map(|it| encoded(&it)).collect();
            let removals = before.iter().filter_map(removal).filter(|it| !retained.contains(&encoded(it)));
            self.records.extend(removals);
            let unchanged: BTreeSet<Vec<u8>> = before.iter().map(encoded).collect();
            self.records.extend(after.iter().filter(|it| !unchanged.contains(&encoded(it))).cloned());
        }
        self.entities.extend(entity.map(|entity| (path.to_owned(), entity)));
    }

    /// Returns the zxid of the last change to an entity or to a topic's configs that the image reflects.
    pub fn mzxid(&self, path: &str) -> Option<i64> {
        match crate::paths::topic_of_config(path) {
            Some(topic) => self.topics.get(topic)?.config_mzxid,
            None => self.entities.get(path).map(|entity| entity.mzxid),
        }
    }

    /// Notes the epoch in `/controller_epoch`.
    pub fn observe_controller_epoch(&mut self, epoch: i32) {
        self.controller_epoch = self.controller_epoch.max(epoch);
    }
}

impl LiveBroker {
    /// Returns the incarnation ID, which is zero for a Kafka broker.
    pub fn incarnation(&self) -> IncarnationId {
        self.registration.kastle.as_ref().and_then(|it| it.incarnation.parse().ok()).unwrap_or_default()
    }

    fn to_record(&self, id: NodeId, in_controlled_shutdown: bool) -> MetadataRecord {
        let process = self.registration.kastle.clone().unwrap_or_default();
        let feature = |(name, (min_supported_version, max_supported_version))| BrokerFeature {
            name,
            min_supported_version,
            max_supported_version,
        };
        let record = RegisterBrokerRecord {
            broker_id: id.get(),
            incarnation_id: self.incarnation(),
            broker_epoch: self.epoch.get(),
            end_points: self.registration.listeners().iter().map(BrokerEndpoint::from).collect(),
            features: process.features.into_iter().map(feature).collect(),
            rack: self.registration.rack.clone(),
            fenced: false,
            in_controlled_shutdown,
            log_dirs: process.directories.iter().filter_map(|id| id.parse().ok()).collect(),
            ..RegisterBrokerRecord::default()
        };
        record.into()
    }
}

/// Returns the record that removes what `record` sets.
fn removal(record: &MetadataRecord) -> Option<MetadataRecord> {
    Some(match record {
        MetadataRecord::Config(config) => ConfigRecord { value: None, ..config.clone() }.into(),
        MetadataRecord::ClientQuota(quota) => {
            let (entity, key) = (quota.entity.clone(), quota.key.clone());
            ClientQuotaRecord { entity, key, remove: true, ..ClientQuotaRecord::default() }.into()
        }
        MetadataRecord::UserScramCredential(user) => {
            RemoveUserScramCredentialRecord { name: user.name.clone(), mechanism: user.mechanism }.into()
        }
        MetadataRecord::AccessControlEntry(acl) => RemoveAccessControlEntryRecord { id: acl.id }.into(),
        MetadataRecord::DelegationToken(token) => {
            RemoveDelegationTokenRecord { token_id: token.token_id.clone() }.into()
        }
        _ => return None,
    })
}

/// Returns a key by which records can be sorted.
fn encoded(record: &MetadataRecord) -> Vec<u8> {
    let mut value = Vec::new();
    match record.to_value(METADATA_VERSION, &mut value) {
        Ok(()) => value,
        Err(_) => format!("{record:?}").into_bytes(),
    }
}
