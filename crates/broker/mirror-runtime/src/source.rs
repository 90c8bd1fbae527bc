//! Reads the metadata, configs and groups of a mirror's source. A mirror never writes there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use client::configs::{Configs, TOPIC_SOURCE};
use client::groups::{committed, observe, share_offsets};
use client::offsets::NamedPartition;
use client::{Address, ClusterClient, Destination, FanOut};
use futures_util::future::join_all;
use metadata::{ConfigResource, Image};
use mirror::defaults::{self, SourceDefaults, Values};
use mirror::offsets::{GroupOffsets, Offsets, Partition};
use mirror::{MirrorOptions, SYNCED_CONFIGS, SourceSettings, iam};
use model::{ErrorCode, TopicId};
use net::SaslNetwork;
use private_rpc::diagnosis::{MirrorEntry, SourceTopic};
use record_schemas::metadata::Mirror;
use remote_storage::MskTokens;
use tokio::time::{Instant, timeout};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{MetadataRequest, from_wire_uuid, topic};

use crate::context::MirrorDependencies;

/// The first Metadata version that returns the principal's operations on each topic.
const OPERATIONS_VERSION: i16 = 8;
/// The bit of Read among them.
const READ: i32 = 1 << 3;
/// The longest wait for the defaults of the brokers.
const DEFAULTS_TIMEOUT: Duration = Duration::from_secs(3);
/// The time after which a broker that the metadata no longer names counts as decommissioned.
const BROKER_EXPIRY: Duration = Duration::from_secs(3_600);

/// A client of the source.
pub(crate) struct Source {
    pub(crate) brokers: FanOut,
    /// The ID that the source must have, or empty while the mirror is being created.
    cluster_id: String,
    /// The last time at which the metadata named each broker, if only as a replica.
    seen_brokers: BTreeMap<i32, Instant>,
}

/// The source's brokers and topics at one time.
#[derive(Default)]
pub(crate) struct SourceMetadata {
    pub(crate) cluster_id: String,
    pub(crate) brokers: BTreeMap<i32, Address>,
    pub(crate) topics: BTreeMap<String, TopicMetadata>,
}

/// A topic of the source.
pub(crate) struct TopicMetadata {
    pub(crate) id: TopicId,
    pub(crate) error: ErrorCode,
    /// Whether the source says that the principal lacks Read.
    pub(crate) is_unreadable: bool,
    /// The leader and the leader epoch of each partition.
    pub(crate) leaders: BTreeMap<i32, (i32, i32)>,
    replication_factor: i16,
}

impl Source {
    /// Loads the key stores. Does not connect yet.
    pub(crate) fn open(node: &MirrorDependencies, mirror: &Mirror) -> Result<Self, String> {
        let SourceSettings { bootstrap_servers, mut security, uses_iam } =
            SourceSettings::parse(&mirror.source)?;
        let mut network = node.network.clone();
        if uses_iam {
            let environment = |name: &str| std::env::var(name).ok();
            let region =
                iam::region(&bootstrap_servers).map(str::to_owned).or_else(|| environment("AWS_REGION"));
            let region =
                region.ok_or("the source's host names have no AWS region; set AWS_REGION for the brokers")?;
            let tokens = Arc::new(MskTokens::open(&region, &environment).map_err(text)?);
            let encrypted =
                tls::secure_network(network, &std::mem::take(&mut security)).map_err(text)?.network;
            network = Arc::new(SaslNetwork::with_tokens(encrypted, tokens));
        }
        let (addresses, _) =
            client::parse_addresses(&bootstrap_servers, "bootstrap server of the source").map_err(text)?;
        let client = ClusterClient::on_network(
            network,
            addresses,
            &security,
            Some("the mirror's source configuration"),
        );
        Ok(Self {
            brokers: FanOut::sequential(client.map_err(text)?),
            cluster_id: mirror.source_cluster_id.clone(),
            seen_brokers: BTreeMap::new(),
        })
    }

    /// Returns a client with connections of its own.
    pub(crate) fn fork(&self) -> Self {
        Self {
            brokers: FanOut::sequential(self.brokers.client.fork()),
            cluster_id: self.cluster_id.clone(),
            seen_brokers: BTreeMap::new(),
        }
    }

    /// Returns a client with connections of its own, which starts at one broker.
    pub(crate) fn at(&self, address: &Address) -> Self {
        Self {
            brokers: FanOut::sequential(self.brokers.client.for_node(address.clone())),
            cluster_id: self.cluster_id.clone(),
            seen_brokers: BTreeMap::new(),
        }
    }

    /// Fetches the metadata of these topics, or of all but the internal ones. `checks_access` adds the permissions.
    pub(crate) async fn metadata(
        &mut self,
        names: Option<&[String]>,
        checks_access: bool,
    ) -> Result<SourceMetadata, String> {
        let client = &mut self.brokers.client;
        let response = if checks_access {
            let named = |name: &String| MetadataRequestTopic::default().with_name(Some(topic(name)));
            let request = MetadataRequest::default()
                .with_topics(names.map(|it| it.iter().map(named).collect()))
                .with_allow_auto_topic_creation(false);
            let version =
                client.version_for(Destination::Any, &request.clone().into()).await.map_err(text)?;
            client
                .call(
                    Destination::Any,
                    request.with_include_topic_authorized_operations(version >= OPERATIONS_VERSION),
                )
                .await
        } else {
            client.metadata(names, false).await
        };
        let response = response.map_err(text)?;
        let cluster_id = response.cluster_id.as_deref().unwrap_or_default().to_owned();
        if !self.cluster_id.is_empty() && cluster_id != self.cluster_id {
            return Err(format!(
                "the source's address now leads to cluster {cluster_id}, not to {}",
                self.cluster_id
            ));
        }
        let replicas = response.topics.iter().flat_map(|it| &it.partitions).flat_map(|it| &it.replica_nodes);
        let (now, live) = (Instant::now(), response.brokers.iter().map(|it| &it.node_id));
        self.seen_brokers.retain(|_, seen_at| now.duration_since(*seen_at) < BROKER_EXPIRY);
        self.seen_brokers.extend(live.chain(replicas).map(|id| (id.0, now)));
        let brokers = response
            .brokers
            .iter()
            .filter_map(|it| Some((it.node_id.0, (it.host.to_string(), u16::try_from(it.port).ok()?))));
        let topics = response.topics.iter().filter(|it| !it.is_internal).filter_map(|it| {
            // A reassignment adds replicas for a while.
            let replicas = it.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(1);
            let metadata = TopicMetadata {
                id: from_wire_uuid(it.topic_id),
                error: ErrorCode::from_code(it.error_code),
                is_unreadable: it.topic_authorized_operations >= 0
                    && it.topic_authorized_operations & READ == 0,
                leaders: it
                    .partitions
                    .iter()
                    .map(|it| (it.partition_index, (it.leader_id.0, it.leader_epoch)))
                    .collect(),
                replication_factor: i16::try_from(replicas).unwrap_or(1).max(1),
            };
            Some((it.name.as_ref()?.to_string(), metadata))
        });
        Ok(SourceMetadata { cluster_id, brokers: brokers.collect(), topics: topics.collect() })
    }

    /// Adds the effective values of the synced configs. Removes the topics whose configs cannot be read, because local
    /// defaults could delete their records.
    pub(crate) async fn add_configs(
        &mut self,
        topics: &mut Vec<SourceTopic>,
        metadata: &SourceMetadata,
        image: &Image,
    ) -> Result<ConfigNotes, String> {
        let names = Vec::from_iter(topics.iter().map(|it| it.name.clone()));
        let described =
            client::configs::describe_topics(&mut self.brokers.client, &names, &SYNCED_CONFIGS).await;
        let (mut described, mut notes) =
            (BTreeMap::from_iter(described.map_err(text)?.0), ConfigNotes::default());
        // One topic that inherits a key shows a broker's default for all topics.
        let (keys, mut samples) = (defaults::keys(), BTreeMap::new());
        for (name, configs) in &described {
            if let Ok(configs) = configs {
                samples.extend(inherited_values(configs, &keys).into_keys().map(|key| (key, name.clone())));
            }
        }
        let defaults = self.defaults(metadata, samples).await;
        notes.warnings = defaults.notes();
        topics.retain_mut(|topic| {
            let configs = match described
                .remove(&topic.name)
                .unwrap_or_else(|| Err(client::Error::unexpected_response()))
            {
                Ok(configs) => configs,
                Err(error) => {
                    notes.failures.push(format!("topic '{}' is not synced: {error}", topic.name));
                    return false;
                }
            };
            let mut inherited = inherited_values(&configs, &keys);
            defaults.relax(&mut inherited, image.configs(&ConfigResource::topic(&topic.name)));
            let value = |key: &&str| {
                let own = client::configs::value(&configs, key)?;
                Some(MirrorEntry {
                    name: (*key).to_owned(),
                    value: inherited.get(*key).map_or(own, String::as_str).to_owned(),
                })
            };
            let dropped: Vec<_>;
            (topic.configs, dropped) =
                SYNCED_CONFIGS.iter().filter_map(value).partition(mirror::topics::is_valid_config);
            notes.warnings.extend(dropped.iter().map(|it| {
                format!(
                    "topic '{}' has {}={} at the source, which is invalid here",
                    topic.name, it.name, it.value
                )
            }));
            true
        });
        Ok(notes)
    }

    /// Reads the defaults of all brokers concurrently. `samples` has a topic for each key.
    async fn defaults(
        &mut self,
        metadata: &SourceMetadata,
        samples: BTreeMap<String, String>,
    ) -> SourceDefaults {
        if samples.is_empty() {
            return SourceDefaults { reported: BTreeSet::new(), is_complete: true };
        }
        let (keys, topics): (Vec<_>, BTreeSet<_>) = samples.into_iter().unzip();
        let topics = Vec::from_iter(topics);
        let requests: Vec<_> =
            metadata.brokers.values().map(|it| self.at(it).broker_defaults(&topics, &keys)).collect();
        let responses = join_all(requests).await;
        let complete = responses.iter().flatten().filter(|it| it.len() == keys.len()).count();
        SourceDefaults {
            reported: responses.into_iter().flatten().collect(),
            is_complete: complete >= self.seen_brokers.len(),
        }
    }

    /// Returns the values of `keys` that `topics` inherit on this client's broker, if it responds in time.
    async fn broker_defaults(mut self, topics: &[String], keys: &[String]) -> Option<Values> {
        let request = client::configs::describe_topics(&mut self.brokers.client, topics, &SYNCED_CONFIGS);
        let described = timeout(DEFAULTS_TIMEOUT, request).await.ok()?.ok()?;
        let configs = described.0.into_iter().filter_map(|(_, it)| it.ok());
        Some(configs.flat_map(|it| inherited_values(&it, keys)).collect())
    }

    /// Returns the first offsets or the high watermarks.
    pub(crate) async fn offsets(
        &mut self,
        partitions: Vec<Partition>,
        timestamp: i64,
    ) -> Result<Offsets, String> {
        let named = partitions.into_iter().map(|(topic, partition)| NamedPartition { topic, partition });
        let listed =
            client::offsets::list(&mut self.brokers.client, Vec::from_iter(named), timestamp, false).await;
        Ok(listed.map_err(text)?.into_iter().map(|(it, offset)| ((it.topic, it.partition), offset)).collect())
    }

    /// Returns the selected groups. It is an error if any cannot be read.
    pub(crate) async fn groups(
        &mut self,
        options: &MirrorOptions,
    ) -> Result<BTreeMap<String, GroupOffsets>, String> {
        self.brokers.errors.clear();
        let listed = observe::listing(&mut self.brokers).await.map_err(text)?;
        self.brokers.check().map_err(text)?;
        let selected = listed.into_iter().filter(|(id, _)| options.selects_group(id));
        let mut groups: BTreeMap<_, _> = selected
            .map(|(id, (_, it))| {
                (
                    id,
                    GroupOffsets {
                        is_share: it.protocol_type.as_str() == "share",
                        ..GroupOffsets::default()
                    },
                )
            })
            .collect();
        for is_share in [false, true] {
            let ids = Vec::from_iter(
                groups.iter().filter(|(_, it)| it.is_share == is_share).map(|(id, _)| id.clone()),
            );
            let mut add = |group: &str, it: NamedPartition, offset, _, metadata: &str| {
                groups.get_mut(group).map(|group| {
                    group.offsets.insert((it.topic, it.partition), (offset, metadata.to_owned()))
                });
            };
            let failures = match is_share {
                _ if ids.is_empty() => continue,
                true => share_offsets::for_each(&mut self.brokers.client, &ids, &mut add).await,
                false => committed::for_each(&mut self.brokers.client, &ids, &mut add).await,
            };
            // A group may have been deleted since the listing.
            let mut failures = failures
                .map_err(text)?
                .into_values()
                .filter(|it| it.code() != Some(ErrorCode::GroupIdNotFound));
            failures.next().map_or(Ok(()), |error| Err(text(error)))?;
        }
        Ok(groups)
    }
}

/// Returns the values of those `keys` that a topic does not set itself.
fn inherited_values(configs: &Configs, keys: &[String]) -> Values {
    let inherited = |key: &String| {
        let config =
            configs.iter().find(|it| it.name.as_str() == key.as_str() && it.config_source > TOPIC_SOURCE)?;
        Some((key.clone(), config.value.as_deref()?.replace(' ', "")))
    };
    keys.iter().filter_map(inherited).collect()
}

/// The notes of [`Source::add_configs`].
#[derive(Default)]
pub(crate) struct ConfigNotes {
    /// The topics that are left out.
    pub(crate) failures: Vec<String>,
    /// The values that this cluster does not accept, or in which the source's brokers differ.
    pub(crate) warnings: Vec<String>,
}

impl SourceMetadata {
    /// Returns the topics that have partitions, without their configs.
    pub(crate) fn source_topics(&self) -> impl Iterator<Item = SourceTopic> {
        self.topics.iter().filter(|(_, it)| !it.leaders.is_empty()).map(|(name, it)| SourceTopic {
            name: name.clone(),
            topic_id: it.id,
            partitions: i32::try_from(it.leaders.len()).unwrap_or(i32::MAX),
            replication_factor: it.replication_factor,
            configs: Vec::new(),
        })
    }

    /// Whether the source has a partition, in the topic with the ID `known`.
    pub(crate) fn has(&self, (name, index): &Partition, known: TopicId) -> bool {
        self.topics
            .get(name)
            .is_some_and(|it| it.leaders.contains_key(index) && !mirror::topics::is_recreated(known, it.id))
    }

    /// Returns where to fetch a partition, or the reason why that is impossible.
    pub(crate) fn route(&self, name: &str, index: i32) -> Result<Route, String> {
        let missing = || "the source has no such topic or partition".to_owned();
        let topic = self.topics.get(name).ok_or_else(missing)?;
        let (leader, leader_epoch) = match (topic.leaders.get(&index), topic.error) {
            (Some(leader), _) => *leader,
            (None, ErrorCode::None | ErrorCode::UnknownTopicOrPartition) => return Err(missing()),
            (None, code) => return Err(format!("the source returns {}", code.name())),
        };
        let address = self.brokers.get(&leader).ok_or("the partition has no leader at the source")?;
        Ok(Route { address: address.clone(), topic_id: topic.id, leader_epoch })
    }
}

/// The leader of a partition at the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) address: Address,
    pub(crate) topic_id: TopicId,
    pub(crate) leader_epoch: i32,
}

pub(crate) fn text(error: impl ToString) -> String {
    error.to_string()
}
