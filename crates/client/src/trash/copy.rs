//! Copies trash entries into a new topic, in a cluster whose controller cannot restore them.

use std::collections::BTreeMap;
use std::time::Duration;

use model::TrashCause;
use private_rpc::diagnosis::{RestorePlan, RestoredPartition, TrashEntry, TrashQuery};
use private_rpc::operations::{CheckCopySpace, CopyTrash, OperationError, PlanTrashCopy, TrashCopyReport};
use wire::messages::BrokerId;

use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Resource, Result};
use crate::topics::{self, NewTopic};
use crate::trash::requests::{list, send};

/// The time for one partition of any size. The broker ends a copy that makes no progress.
const COPY_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
const ACTION: &str = "restore records of";

/// Plans a copy, has the brokers verify its entries and their disk space, and creates the empty topic unless it is a dry run.
pub async fn prepare_copy(cluster: &mut ClusterClient, query: TrashQuery) -> Result<RestorePlan> {
    let (topic, is_dry_run) = (Resource::topic(&query.topic), query.is_dry_run);
    let mut plan =
        Box::pin(send(cluster, |query| PlanTrashCopy { query }, query.clone(), (topic, ACTION))).await?;
    Box::pin(verify(cluster, &mut plan, &query)).await?;
    Box::pin(check_space(cluster, &plan)).await?;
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
    cluster.metadata(Some(&[]), false).await?;
    let mut brokers = cluster.fork().with_request_timeout(COPY_TIMEOUT);
    let query = TrashQuery { allows_missing, ..query_of(plan) };
    for partition in plan.partitions.iter().filter(|it| !it.entry_id.is_empty()) {
        Box::pin(copy_partition(&mut brokers, &query, partition)).await?;
    }
    Ok(())
}

/// Has the brokers read the entries of `plan`. Replaces a rejected one with an equal entry of `selection`, if any.
async fn verify(cluster: &mut ClusterClient, plan: &mut RestorePlan, selection: &TrashQuery) -> Result {
    cluster.metadata(Some(&[]), false).await?;
    let mut brokers = cluster.fork().with_request_timeout(COPY_TIMEOUT);
    let query = TrashQuery { allows_missing: selection.allows_missing, is_dry_run: true, ..query_of(plan) };
    for partition in plan.partitions.iter_mut().filter(|it| !it.entry_id.is_empty()) {
        let mut verified = Box::pin(copy_partition(&mut brokers, &query, partition)).await;
        if verified.is_err() {
            let selection = TrashQuery { topic_id: query.topic_id, is_dry_run: false, ..selection.clone() };
            let listing = Box::pin(list(cluster, selection)).await.unwrap_or_default();
            for other in alternatives(partition, &listing.entries) {
                if let Ok(report) = Box::pin(copy_partition(&mut brokers, &query, &other)).await {
                    (*partition, verified) = (other, Ok(report));
                    break;
                }
            }
        }
        let report = verified?;
        // The size of an entry excludes its records in a segment of the live log.
        partition.bytes = report.bytes;
        plan.warnings.extend(report.warnings);
    }
    Ok(())
}

/// Checks that each broker with a trash can store all its replicas of a verified `plan` without evicting entries.
async fn check_space(cluster: &mut ClusterClient, plan: &RestorePlan) -> Result {
    let outdated = Box::pin(list(cluster, query_of(plan))).await?.outdated;
    let mut sizes: BTreeMap<i32, i64> = BTreeMap::new();
    for partition in &plan.partitions {
        for holder in &partition.holders {
            let size = sizes.entry(*holder).or_default();
            *size = size.saturating_add(partition.bytes);
        }
    }
    sizes.retain(|holder, bytes| *bytes > 0 && !outdated.contains(holder));
    for (holder, bytes) in sizes {
        let request = CheckCopySpace { query: query_of(plan), bytes };
        match Box::pin(cluster.invoke_on(Destination::Node(holder), request)).await?.result {
            Ok(_) | Err(OperationError::Unsupported) => {}
            Err(error) => {
                return Err(Resource::topic(&plan.topic).error(
                    ACTION,
                    error.code(),
                    Some(&error.to_string()),
                ));
            }
        }
    }
    Ok(())
}

/// Returns the plans that copy the same records from other entries. Their brokers check that they have the start.
fn alternatives(planned: &RestoredPartition, entries: &[TrashEntry]) -> Vec<RestoredPartition> {
    let content = |it: &TrashEntry| {
        let bytes = (it.cause == TrashCause::CompactionChanged.name()).then_some(it.bytes);
        (it.partition, it.end_offset, it.leader_epoch, it.is_remote, bytes)
    };
    let expected = entries.iter().find(|it| it.id == planned.entry_id).map(content);
    let plan = |entry: &TrashEntry| {
        let others = planned.holders.iter().copied().filter(|it| *it != entry.broker_id);
        let holders = std::iter::once(entry.broker_id).chain(others).take(planned.holders.len()).collect();
        RestoredPartition { holders, entry_id: entry.id.clone(), ..planned.clone() }
    };
    entries.iter().filter(|it| it.id != planned.entry_id && Some(content(it)) == expected).map(plan).collect()
}

fn query_of(plan: &RestorePlan) -> TrashQuery {
    TrashQuery {
        topic: plan.topic.clone(),
        topic_id: plan.topic_id,
        target: plan.target.clone(),
        ..TrashQuery::default()
    }
}

/// Sends a partition to the broker that has its entry.
async fn copy_partition(
    brokers: &mut ClusterClient,
    query: &TrashQuery,
    planned: &RestoredPartition,
) -> Result<TrashCopyReport> {
    let topic = Resource::topic(&query.topic);
    let query = TrashQuery { entry_id: planned.entry_id.clone(), ..query.clone() };
    let holder = Destination::Node(planned.holders.first().copied().unwrap_or(-1));
    let request = CopyTrash { query, partition: planned.partition, start: planned.start_offset };
    let result = brokers.invoke_on(holder, request).await?.result;
    result.map_err(|error| topic.error(ACTION, error.code(), Some(&error.to_string())))
}
