//! Decides what a topic of the source means for the local cluster.

use config::Scope;
use metadata::{ConfigResource, Image, Topic};
use model::{NodeId, PartitionIndex, TopicId};
use private_rpc::diagnosis::{MirrorEntry, SourceTopic};
use record_schemas::metadata::{Mirror, MirrorState, MirroredTopic};

use crate::options::MirrorOptions;

/// The relation of a source topic to the local one of its name.
#[derive(Clone, Copy, Debug)]
pub enum TopicRelation<'a> {
    /// The mirror has nothing to do with it, or no longer.
    Ignored,
    /// The mirror must create it.
    New,
    /// The local topic is not this mirror's copy.
    Conflicting(&'a Topic),
    /// The local topic is being copied from it.
    Mirrored(&'a Topic, &'a MirroredTopic),
    /// The local topic was copied from an earlier one of that name. Its leaders report that.
    Recreated,
}

/// Returns the relation. A topic that is being copied stays so if the patterns no longer select it.
pub fn relation<'a>(
    image: &'a Image,
    mirror: &Mirror,
    options: &MirrorOptions,
    source: &SourceTopic,
) -> TopicRelation<'a> {
    let is_wanted = !mirror.is_closed && options.selects_topic(&source.name);
    let Some(topic) = image.topic(&source.name) else {
        return if is_wanted { TopicRelation::New } else { TopicRelation::Ignored };
    };
    match image.mirrors().topic(topic.id).filter(|it| it.mirror == mirror.name) {
        Some(it) if it.state() >= MirrorState::Promoting => TopicRelation::Ignored,
        Some(it) if is_recreated(it.source_topic_id, source.topic_id) => TopicRelation::Recreated,
        Some(it) => TopicRelation::Mirrored(topic, it),
        None if is_wanted => TopicRelation::Conflicting(topic),
        None => TopicRelation::Ignored,
    }
}

/// Whether two IDs of a source topic are known, and differ.
pub fn is_recreated(known: TopicId, current: TopicId) -> bool {
    !known.is_zero() && !current.is_zero() && known != current
}

/// Returns the synced configs of a mirrored topic that differ from the source's.
pub fn changed_configs<'a>(
    image: &'a Image,
    options: &'a MirrorOptions,
    source: &'a SourceTopic,
) -> impl Iterator<Item = &'a MirrorEntry> {
    let local = image.configs(&ConfigResource::topic(&source.name));
    let differs = move |it: &MirrorEntry| local.and_then(|configs| configs.get(&it.name)) != Some(&it.value);
    source.configs.iter().filter(move |it| options.syncs_config(&it.name) && differs(it))
}

/// Whether this cluster accepts a config of the source. Kafka before 4.0 allows smaller segments, for example.
pub fn is_valid_config(config: &MirrorEntry) -> bool {
    config::find(Scope::Topic, &config.name).is_some_and(|key| key.parse(&config.value).is_ok())
}

/// Returns the topics of a mirror with their states.
pub fn of_mirror<'a>(
    image: &'a Image,
    mirror: &'a str,
) -> impl Iterator<Item = (&'a Topic, &'a MirroredTopic)> {
    image.mirrors().topics_of(mirror).filter_map(|it| Some((image.topic_by_id(it.topic_id)?, it)))
}

/// Returns the partitions whose records are being copied, and are known to be those of the source.
pub fn copied_partitions<'a>(
    image: &'a Image,
    mirror: &'a str,
) -> impl Iterator<Item = (&'a Topic, PartitionIndex)> {
    let topics = of_mirror(image, mirror).filter(|(_, it)| it.state() == MirrorState::Mirroring);
    let partitions = topics.flat_map(|(topic, _)| topic.partitions().map(move |(index, _)| (topic, index)));
    partitions.filter(|(topic, index)| {
        let stored = image.mirrors().partition(topic.id, *index);
        stored.failure.is_empty() && !stored.needs_comparison
    })
}

/// Returns the broker that syncs a mirror's topics, configs, offsets and ACLs. Two may do so briefly, which is harmless:
/// an older snapshot only makes a group repeat records, until the next sync.
pub fn owner(image: &Image, mirror: &str) -> Option<NodeId> {
    let brokers = Vec::from_iter(image.brokers().filter(|it| !it.fenced && !it.in_controlled_shutdown));
    let hash: usize = mirror.bytes().map(usize::from).sum();
    Some(brokers[hash.checked_rem(brokers.len())?].id)
}
