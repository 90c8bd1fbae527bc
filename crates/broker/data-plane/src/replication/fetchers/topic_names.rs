//! Topic names for fetch sessions with leaders before Kafka 3.1, which do not identify topics by ID.

use std::collections::BTreeMap;

use model::{PartitionIndex, TopicId, TopicName};
use wire::messages::{FetchRequest, FetchResponse, from_wire_uuid, to_wire_uuid, topic};

use crate::partitions::partition::PartitionKey;

/// The topics that a session has included since its last full fetch.
#[derive(Default)]
pub(super) struct SessionTopicNames {
    names: BTreeMap<TopicId, TopicName>,
    ids: BTreeMap<String, TopicId>,
}

impl SessionTopicNames {
    /// Adds the names to a request. Returns false if an incremental request has a recreated topic: the leader
    /// would remove its partitions from the session together with those of the deleted topic.
    pub(super) fn add_names(
        &mut self,
        request: &mut FetchRequest,
        name_of: impl Fn(PartitionKey) -> Option<TopicName>,
    ) -> bool {
        let is_full = request.session_epoch == 0;
        if is_full {
            *self = Self::default();
        }
        for fetched in &mut request.topics {
            let id = from_wire_uuid(fetched.topic_id);
            if !self.names.contains_key(&id) {
                let first = fetched.partitions.first().map(|first| PartitionIndex::new(first.partition));
                let Some(name) = first.and_then(|first| name_of((id, first))) else { continue };
                if self.ids.insert(name.as_str().to_owned(), id).is_some() && !is_full {
                    return false;
                }
                self.names.insert(id, name);
            }
            fetched.topic = topic(self.names[&id].as_str());
        }
        for forgotten in &mut request.forgotten_topics_data {
            if let Some(name) = self.names.get(&from_wire_uuid(forgotten.topic_id)) {
                forgotten.topic = topic(name.as_str());
            }
        }
        true
    }

    /// Adds the IDs to a response.
    pub(super) fn add_ids(&self, response: &mut FetchResponse) {
        for fetched in &mut response.responses {
            if let Some(&id) = self.ids.get(fetched.topic.as_str()) {
                fetched.topic_id = to_wire_uuid(id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{TopicId, TopicName};
    use wire::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
    use wire::messages::fetch_response::FetchableTopicResponse;
    use wire::messages::{FetchRequest, FetchResponse, to_wire_uuid, topic};

    use super::SessionTopicNames;

    const OLD: TopicId = TopicId::from_bytes([1; 16]);
    const NEW: TopicId = TopicId::from_bytes([2; 16]);

    fn request(epoch: i32, id: TopicId) -> FetchRequest {
        let fetched = FetchTopic::default().with_topic_id(to_wire_uuid(id));
        let fetched = fetched.with_partitions(vec![FetchPartition::default()]);
        FetchRequest::default().with_session_epoch(epoch).with_topics(vec![fetched])
    }

    #[test]
    fn a_recreated_topic_needs_a_full_fetch() {
        let (mut names, name_of) = (SessionTopicNames::default(), |_| TopicName::new("orders").ok());
        assert!(names.add_names(&mut request(0, OLD), name_of));
        let forgotten = ForgottenTopic::default().with_topic_id(to_wire_uuid(OLD));
        let mut removal =
            FetchRequest::default().with_session_epoch(1).with_forgotten_topics_data(vec![forgotten]);
        assert!(names.add_names(&mut removal, |_| None));
        assert_eq!(removal.forgotten_topics_data[0].topic, topic("orders"));
        assert!(!names.add_names(&mut request(2, NEW), name_of));
        let mut full = request(0, NEW);
        assert!(names.add_names(&mut full, name_of));
        assert_eq!(full.topics[0].topic, topic("orders"));
        let fetched = FetchableTopicResponse::default().with_topic(topic("orders"));
        let mut response = FetchResponse::default().with_responses(vec![fetched]);
        names.add_ids(&mut response);
        assert_eq!(response.responses[0].topic_id, to_wire_uuid(NEW));
    }
}
