//! Protects the topic IDs of a stopped broker from tools that rewrite topic znodes.

use std::collections::BTreeMap;

use metadata::Image;
use model::{NodeId, TopicId, TopicName};
use zk_mode_runtime::reconcile_topic_ids;

use super::location::ZooKeeperLocation;
use super::znodes;
use crate::step_error::{StepResult, migration_error};

/// Records the IDs for the joining brokers `nodes`, whose logs were compared with `image`.
pub fn record(location: &ZooKeeperLocation, nodes: &[NodeId], image: &Image) -> StepResult {
    let ids = restore(location, nodes)?;
    match image.topics().find(|topic| ids.get(&topic.name).is_some_and(|id| *id != topic.id)) {
        Some(topic) => Err(migration_error(format!(
            "the ID of topic {} has changed since the logs were checked; run this command again",
            topic.name
        ))),
        None => Ok(()),
    }
}

/// Restores the IDs that were dropped or changed while no Kastle node ran, and returns all IDs.
pub fn restore(location: &ZooKeeperLocation, joining: &[NodeId]) -> StepResult<BTreeMap<TopicName, TopicId>> {
    znodes::with_session(location, async |client| {
        reconcile_topic_ids(client, joining).await.map_err(migration_error)
    })
}
