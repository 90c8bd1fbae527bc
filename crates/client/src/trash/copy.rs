//! Copies trash entries into a new topic, in a cluster whose controller cannot restore them.

use std::time::Duration;

use private_rpc::diagnosis::{RestorePlan, TrashQuery};
use private_rpc::operations::{CopyTrash, PlanTrashCopy};
use wire::messages::BrokerId;

use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Resource, Result};
use crate::topics::{self, NewTopic};
use crate::trash::requests::send;

/// The time for one partition of any size. The broker ends a copy that makes no progress.
const COPY_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
const ACTION: &str = "restore records of";

/// Plans a copy, has the brokers verify its entries, and creates the empty topic unless it is a dry run.
pub async fn prepare_copy(cluster: &mut ClusterClient, query: TrashQuery) -> Result<RestorePlan> {
    let (topic, allows_missing, is_dry_run) =
        (Resource::topic(&query.topic), query.allows_missing, query.is_dry_run);
    let mut plan = Box::pin(send(cluster, |query| PlanTrashCopy { query }, query, (topic, ACTION))).await?;
    let warnings = Box::pin(copy_partitions(cluster, &plan, allows_missing, true)).await?;
    plan.warnings.extend(warnings);
    let created = [NewTopic {
        name: plan.target.clone(),
        partitions: None,
        replication_factor: None,
        assignment: plan
            .partitions
            .iter()
            .map(|it| it.holders.iter().copied().map(BrokerId).collect())
            .collect(),
        configs: model::RETAINING_CONFIGS.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec(),
    }];
    for (_, outcome) in Box::pin(topics::create(cluster, &created, is_dry_run)).await?.0 {
        outcome?;
    }
    Ok(plan)
}

/// Copies the records of a prepared plan, and returns once all are committed. After an error, the topic is incomplete.
pub async fn copy(cluster: &mut ClusterClient, plan: &RestorePlan, allows_missing: bool) -> Result {
    Box::pin(copy_partitions(cluster, plan, allows_missing, false)).await.map(drop)
}

/// Sends each partition to the broker that has its entry, and returns the warnings.
async fn copy_partitions(
    cluster: &mut ClusterClient,
    plan: &RestorePlan,
    allows_missing: bool,
    is_dry_run: bool,
) -> Result<Vec<String>> {
    cluster.metadata(Some(&[]), false).await?;
    let (mut brokers, mut warnings) = (cluster.fork().with_request_timeout(COPY_TIMEOUT), Vec::new());
    for it in plan.partitions.iter().filter(|it| !it.entry_id.is_empty()) {
        let query = TrashQuery {
            topic: plan.topic.clone(),
            topic_id: plan.topic_id,
            entry_id: it.entry_id.clone(),
            target: plan.target.clone(),
            allows_missing,
            is_dry_run,
            ..TrashQuery::default()
        };
        let holder = Destination::Node(it.holders.first().copied().unwrap_or(-1));
        let request = CopyTrash { query, partition: it.partition, start: it.start_offset };
        let result = brokers.invoke_on(holder, request).await?.result;
        let topic = Resource::topic(&plan.topic);
        warnings.extend(result.map_err(|error| topic.error(ACTION, error.code(), Some(&error.to_string())))?);
    }
    Ok(warnings)
}
