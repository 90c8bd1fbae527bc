//! Topic creation and checks for a process that starts and stops a whole cluster. They need no client credentials.

use std::time::Duration;

use coordinator_runtime::internal_topics::InternalTopic;
use model::{ErrorCode, TopicName};
use tokio::time::Instant;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::{CreateTopicsRequest, ResponseKind};

use crate::node::Node;

/// A version with error messages, and with -1 for the cluster's defaults.
const CREATE_TOPICS_VERSION: i16 = 7;
const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl Node {
    /// Creates a topic with the default replication factor, unless it exists. Returns the cause of a failure.
    pub async fn create_topic(
        &self,
        name: &TopicName,
        partitions: Option<i32>,
        deadline: Instant,
    ) -> Result<(), String> {
        if InternalTopic::from_name(name.as_str()).is_some() {
            return Err("it is an internal topic, which the cluster creates on first use".to_owned());
        }
        let topic = CreatableTopic::default()
            .with_name(wire::messages::topic(name.as_str()))
            .with_num_partitions(partitions.unwrap_or(-1))
            .with_replication_factor(-1);
        let timeout = deadline.saturating_duration_since(Instant::now());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX));
        let response = self.context().controllers.request(CREATE_TOPICS_VERSION, request, deadline).await;
        let ResponseKind::CreateTopics(response) = response.map_err(|error| error.to_string())? else {
            return Err("the controller sent an unexpected response".to_owned());
        };
        response.topics.iter().try_for_each(|topic| match ErrorCode::from_code(topic.error_code) {
            ErrorCode::None | ErrorCode::TopicAlreadyExists => Ok(()),
            code => Err(topic.error_message.as_deref().map_or_else(|| code.to_string(), str::to_owned)),
        })
    }

    /// Whether this broker knows a leader for every partition of a topic, and serves those that it leads.
    pub fn is_topic_ready(&self, name: &TopicName) -> bool {
        let (context, metadata) = (self.context(), self.metadata());
        let (Some(broker), Some(topic)) = (&context.broker, metadata.image.topic(name.as_str())) else {
            return false;
        };
        let leaders = || topic.partitions().map(|(_, partition)| partition.leader);
        let own = leaders().filter(|leader| *leader == Some(context.node)).count();
        leaders().all(|leader| leader.is_some()) && broker.data.leaders(topic.id).len() == own
    }

    /// Waits until the ISR has the records that this broker has appended so far, for as long as it is their leader.
    pub async fn await_replication(&self) {
        let Some(broker) = &self.context().broker else { return };
        let leaders: Vec<_> =
            self.metadata().image.topics().flat_map(|topic| broker.data.leaders(topic.id)).collect();
        for leader in leaders {
            let Some(end) = leader.offsets().map(|offsets| offsets.end) else { continue };
            while leader.offsets().is_some_and(|offsets| offsets.high_watermark < end) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Whether this node's metadata has `other` as an unfenced broker, and not only from an earlier run.
    pub fn knows_broker(&self, other: &Self) -> bool {
        let (other, metadata) = (other.context(), self.metadata());
        let epoch = other.broker.as_ref().and_then(|broker| broker.registration.get().epoch);
        metadata.image.broker(other.node).is_some_and(|broker| !broker.fenced && Some(broker.epoch) == epoch)
    }
}
