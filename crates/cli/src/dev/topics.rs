//! Parses `--topic`, creates the topics, and waits until clients can use them through any node.

use std::str::FromStr;
use std::time::Duration;

use futures_util::future::try_join_all;
use model::TopicName;
use server::Node;
use tokio::time::Instant;
use tools::failure::{CommandResult, Failure};

use super::dev_error;

/// The limit for each step, which is long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The value of one `--topic`.
#[derive(Clone)]
pub struct TopicSpec {
    name: TopicName,
    partitions: Option<i32>,
}

impl FromStr for TopicSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, count) = text.split_once(':').map_or((text, None), |(name, count)| (name, Some(count)));
        let partitions = count.map(|count| {
            count
                .parse::<i32>()
                .ok()
                .filter(|count| *count > 0)
                .ok_or("the partition count must be a positive number")
        });
        Ok(Self {
            name: TopicName::new(name).map_err(|error| error.to_string())?,
            partitions: partitions.transpose()?,
        })
    }
}

/// Returns once every node knows all brokers, and the leaders of all `topics`.
pub async fn create(nodes: &[&Node], topics: &[TopicSpec]) -> CommandResult {
    if !wait_for_all(nodes, |node| nodes.iter().all(|other| node.knows_broker(other))).await {
        return Err(dev_error("not all brokers joined the cluster in time; see the log for the cause"));
    }
    // All at once, because a client that does not wait for the cluster can already create them automatically.
    try_join_all(topics.iter().map(|topic| create_one(nodes, topic))).await.map(drop)
}

async fn create_one(nodes: &[&Node], TopicSpec { name, partitions }: &TopicSpec) -> CommandResult {
    let failed = |cause: &str| Failure::rejected(format!("cannot create the topic {name}: {cause}"));
    nodes[0]
        .create_topic(name, *partitions, Instant::now() + TIMEOUT)
        .await
        .map_err(|cause| failed(&cause))?;
    if !wait_for_all(nodes, |node| node.is_topic_ready(name)).await {
        return Err(failed("a partition has no leader; start without --topic, and run `kastle doctor`"));
    }
    let found = nodes[0].metadata().image.topic(name.as_str()).map_or(0, |topic| topic.partition_count());
    if let Some(requested) = partitions.filter(|requested| usize::try_from(*requested) != Ok(found)) {
        // Not an error: exiting would delete a temporary directory with the records of such a client.
        tracing::warn!(
            "the topic {name} already existed, and has a partition count of {found} instead of {requested}"
        );
    }
    Ok(())
}

/// Returns `false` after a timeout.
async fn wait_for_all(nodes: &[&Node], is_ready: impl Fn(&Node) -> bool) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    while !nodes.iter().all(|node| is_ready(node)) {
        if Instant::now() >= deadline {
            return false;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    true
}
