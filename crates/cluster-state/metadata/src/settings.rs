//! The agreed settings, and the values that stricter changes have replaced.
//!
//! A delta lists a change here as one of the configs of all brokers, or of the topic, so listeners need no further case.
//! Replay never fails: a snapshot by Kafka or by an earlier release omits this state, so nodes may lack parts of it.

use std::sync::Arc;

use imbl::OrdMap;
use model::{AgreedValue, AgreedValues, TopicId};
use record_schemas::metadata::{AgreedSetting, EarlierSettings, MetadataRecord, NoOpRecord, SettingValue};

use crate::configs::Configs;
use crate::delta::{MetadataDelta, changed_keys};
use crate::resources::ConfigResource;
use crate::topics::TopicsImage;

/// The agreed and the earlier settings.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SettingsImage {
    agreed: Arc<AgreedValues>,
    earlier: OrdMap<TopicId, EarlierSettings>,
    past: OrdMap<TopicId, EarlierSettings>,
}

impl SettingsImage {
    /// The ID under which the earlier defaults of all topics are stored.
    pub const DEFAULTS: TopicId = TopicId::ZERO;
    /// The ID under which the earlier `log.trash.retention.ms` is stored. No topic in the image has it.
    pub const TRASH: TopicId = model::METADATA_TOPIC_ID;

    /// Returns the agreed values.
    pub fn agreed(&self) -> &AgreedValues {
        &self.agreed
    }

    /// Returns the recent change of a topic, or of the [defaults](Self::DEFAULTS).
    pub fn earlier(&self, topic: TopicId) -> Option<&EarlierSettings> {
        self.earlier.get(&topic)
    }

    /// Returns the values that this change replaced, by topic key.
    pub fn earlier_values(&self, topic: TopicId) -> Option<Configs> {
        self.earlier(topic).map(|it| SettingValue::by_key(&it.values))
    }

    /// Returns the earlier value of a broker key that still applies, because its shorter successor is deferred.
    pub fn still_in_effect(&self, key: &str) -> Option<i64> {
        self.earlier(Self::TRASH)?.values.iter().find(|it| it.name == key)?.value.parse().ok()
    }

    /// Returns all recent changes.
    pub fn all_earlier(&self) -> impl Iterator<Item = &EarlierSettings> {
        self.earlier.values()
    }

    /// Returns the changes of a topic that are no longer recent, merged into one.
    pub fn past(&self, topic: TopicId) -> Option<&EarlierSettings> {
        self.past.get(&topic)
    }

    /// Forgets the past changes of a deleted topic. A restore protects all of its records.
    pub(crate) fn remove_topic(&mut self, topic: TopicId) {
        self.past.remove(&topic);
    }

    pub(crate) fn apply(&mut self, record: &NoOpRecord, topics: &TopicsImage, changes: &mut MetadataDelta) {
        let entry = |setting: &AgreedSetting| {
            let AgreedSetting { name, value, broker_override, majority_value, is_tentative } =
                setting.clone();
            (name, AgreedValue { value, broker_override, majority_value, is_tentative })
        };
        let agreed: AgreedValues = record.agreed_settings.iter().map(entry).collect();
        if !agreed.is_empty() && agreed != *self.agreed {
            self.agreed = Arc::new(agreed);
            changes.configs.insert(ConfigResource::all_brokers());
        }
        for earlier in &record.earlier_settings {
            let stored = if earlier.end_epochs.is_empty() { &mut self.earlier } else { &mut self.past };
            match earlier.values.is_empty() {
                true => stored.remove(&earlier.topic_id),
                false => stored.insert(earlier.topic_id, earlier.clone()),
            };
            changes.configs.extend(resource(earlier.topic_id, topics));
        }
    }

    pub(crate) fn clear(&mut self, topics: &TopicsImage, changes: &mut MetadataDelta) {
        let old = std::mem::take(self);
        old.diff(self, topics, changes);
    }

    pub(crate) fn diff(&self, new: &Self, topics: &TopicsImage, changes: &mut MetadataDelta) {
        changes.configs.extend((self.agreed != new.agreed).then(ConfigResource::all_brokers));
        let changed =
            changed_keys(&self.earlier, &new.earlier).into_iter().chain(changed_keys(&self.past, &new.past));
        changes.configs.extend(changed.filter_map(|id| resource(id, topics)));
    }

    pub(crate) fn records(&self, emit: &mut dyn FnMut(MetadataRecord)) {
        if !self.agreed.is_empty() {
            emit(self.agreed().into());
        }
        self.earlier.values().chain(self.past.values()).for_each(|earlier| emit(earlier.clone().into()));
    }
}

fn resource(id: TopicId, topics: &TopicsImage) -> Option<ConfigResource> {
    match id == SettingsImage::DEFAULTS || id == SettingsImage::TRASH {
        true => Some(ConfigResource::all_brokers()),
        false => topics.by_id.get(&id).map(|topic| ConfigResource::topic(topic.name.as_str())),
    }
}
