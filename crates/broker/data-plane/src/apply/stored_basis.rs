//! Infers the retention basis that release 0.4 did not store from a topic's newest batch.
//!
//! Otherwise, a config file that loses its compression or its timestamp type with the upgrade would pass for unchanged.

use log::Log;
use metadata::ConfigResource;
use model::{TopicId, TopicPartition};

use crate::apply::MetadataApplier;
use crate::settings::{TIMESTAMP_TYPE_KEY, TopicSettings};

impl MetadataApplier {
    /// Passes the newest batch of a topic's longest log to the settings history, if that has no basis for the topic.
    pub(super) async fn infer_basis(&mut self, id: TopicId, settings: &TopicSettings) {
        if !self.plane.trash.history.lacks_basis(id) {
            return;
        }
        let Some((name, mut loaded)) = self.longest_log(id).and_then(|it| self.loaded.remove_entry(&it))
        else {
            return;
        };
        let topic = ConfigResource::topic(name.topic.as_str());
        let read = move || (loaded.log.as_mut().ok().and_then(Log::newest_batch), loaded);
        let (header, loaded) = self.plane.options.blocking.run(read).await;
        self.loaded.insert(name, loaded);
        let (image, history) = (&self.versioned.image, &self.plane.trash.history);
        let sets = |resource, key| image.configs(&resource).is_some_and(|it| it.contains_key(key));
        let is_type_dynamic =
            sets(topic, "message.timestamp.type") || sets(ConfigResource::all_brokers(), TIMESTAMP_TYPE_KEY);
        if let Some(header) = &header {
            history.infer_basis(id, settings, header, is_type_dynamic);
        }
        if image.brokers().nth(1).is_none() {
            history.renew_unconfirmed(id, settings, header.as_ref());
        }
    }

    /// Returns the partition of a topic whose loaded log has the most offsets.
    fn longest_log(&self, id: TopicId) -> Option<TopicPartition> {
        let topic = self.versioned.image.topic_by_id(id)?;
        let lengths = topic.partitions().filter_map(|(partition, _)| {
            let name = TopicPartition { topic: topic.name.clone(), partition };
            let log = self.loaded.get(&name)?.log.as_ref().ok()?;
            Some((log.end_offset().get() - log.start_offset().get(), name))
        });
        lengths.max().map(|(_, name)| name)
    }
}
