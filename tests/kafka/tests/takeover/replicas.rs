//! Waits for a topic to be fully replicated, which a rolling restart requires before it stops the next
//! broker.

use std::time::Duration;

use anyhow::Result;
use needs::wait::{Wait, eventually, require};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaResult;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Waits until every partition of `topic` has a leader and a full ISR.
pub fn await_in_sync(server: &str, topic: &str) -> Result<()> {
    let client: BaseConsumer = ClientConfig::new().set("bootstrap.servers", server).create()?;
    eventually(Wait::secs(120).every_ms(100), || {
        require(are_in_sync(&client, topic)?, format!("the replicas of {topic} are in sync"))
    })
}

fn are_in_sync(client: &BaseConsumer, topic: &str) -> KafkaResult<bool> {
    let metadata = client.fetch_metadata(Some(topic), REQUEST_TIMEOUT)?;
    let mut partitions = metadata.topics().iter().flat_map(|topic| topic.partitions()).peekable();
    let has_full_isr =
        |it: &rdkafka::metadata::MetadataPartition| it.leader() >= 0 && it.isr().len() == it.replicas().len();
    Ok(partitions.peek().is_some() && partitions.all(has_full_isr))
}
