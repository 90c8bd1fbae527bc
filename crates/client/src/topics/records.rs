//! Deletes the records before an offset, by advancing the log start offset.
//!
//! A request has only explicit offsets, so a record that is produced after they were chosen is never deleted.

use std::collections::BTreeMap;

use model::{ErrorCode, TopicPartition};
use tokio::time::Instant;
use wire::messages::DeleteRecordsRequest;
use wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

use crate::batch::{Outcomes, per_broker, request_topics};
use crate::cluster_client::ClusterClient;
use crate::error::{Error, Resource, Result};
use crate::offsets::{self, EARLIEST, LATEST, NamedPartition, Offsets};
use crate::partitions::{self, topics_of};
use crate::retry::RETRY_BACKOFF;

const ACTION: &str = "delete records of";

/// The deletion in one partition.
pub struct Deletion {
    /// Unknown while the leader cannot load the remote manifest, which a deletion may be needed to repair.
    pub start: Option<i64>,
    /// The offset to delete up to. It can be below the start.
    pub offset: i64,
    pub end: i64,
    /// The last error, until a leader has confirmed the deletion.
    pub error: Option<ErrorCode>,
}

pub type Deletions = BTreeMap<TopicPartition, Deletion>;

/// The result of [`plan`].
pub enum Plan {
    Ready(Deletions),
    /// A requested offset is above the high watermark.
    PastEnd {
        partition: TopicPartition,
        offset: i64,
        end: i64,
    },
}

impl Deletion {
    pub fn new_start(&self) -> i64 {
        self.offset.max(self.start.unwrap_or(0))
    }

    /// Returns the number of deleted offsets. Transaction markers and compaction make it exceed that of records.
    pub fn length(&self) -> i64 {
        self.new_start() - self.start.unwrap_or(0)
    }

    /// Whether the replicas' lowest start offset shows the deletion. The request for an empty log may name a lower offset.
    fn is_confirmed_by(&self, low_watermark: i64) -> bool {
        self.start != Some(self.end) || low_watermark >= self.end
    }
}

/// Resolves the requested offsets, of which -1 is the current end, or instead the time. Changes nothing. Calls
/// `on_unknown_starts` and continues if the log start offsets cannot be read.
pub async fn plan(
    cluster: &mut ClusterClient,
    requested: &BTreeMap<TopicPartition, i64>,
    before_time: Option<i64>,
    on_unknown_starts: fn(Error),
) -> Result<Plan> {
    let names: Vec<_> = requested.keys().map(NamedPartition::from).collect();
    // The end comes first: if no record is as recent as the time, none before this end is.
    let ends = offsets::list(cluster, names.clone(), LATEST, false).await?;
    let starts = offsets::list(cluster, names.clone(), EARLIEST, false)
        .await
        .map_err(on_unknown_starts)
        .unwrap_or_default();
    let by_time = match before_time {
        Some(timestamp) => Some(offsets::list(cluster, names, timestamp, false).await?),
        None => None,
    };
    let mut deletions = Deletions::new();
    for (name, &offset) in requested {
        let id = NamedPartition::from(name);
        let unknown = || id.error(ACTION, ErrorCode::UnknownTopicOrPartition, None);
        let of = |offsets: &Offsets| offsets.get(&id).copied().ok_or_else(unknown);
        let (start, end) = (of(&starts).ok(), of(&ends)?);
        if offset > end {
            return Ok(Plan::PastEnd { partition: name.clone(), offset, end });
        }
        let offset = match &by_time {
            Some(found) => offset_by_time(of(found)?, start, end),
            None if offset < 0 => end,
            None => offset,
        };
        deletions.insert(name.clone(), Deletion { start, offset, end, error: None });
    }
    Ok(Plan::Ready(deletions))
}

/// Returns the offset of a deletion by time, for which a lookup has `found` the first later record, or -1.
fn offset_by_time(found: i64, start: Option<i64>, end: i64) -> i64 {
    if start == Some(end) {
        // A request for the end of an empty log would lower the eviction rank of its recent records in the trash.
        return 0;
    }
    if found < 0 { end } else { found.min(end) }
}

/// Sends the deletions to the leaders, and retries during leader changes. Repeating a deletion is harmless.
pub async fn apply(cluster: &mut ClusterClient, deletions: &mut Deletions) -> Result {
    // Without records to delete, the request still confirms an earlier deletion that timed out.
    deletions.values_mut().for_each(|it| it.error = Some(ErrorCode::LeaderNotAvailable));
    let deadline = Instant::now() + cluster.retry_timeout();
    let is_pending = |it: &Deletion| it.error.is_some_and(ErrorCode::is_retriable);
    while deletions.values().any(is_pending) && Instant::now() < deadline {
        let pending: Vec<_> = deletions.iter().filter(|(_, it)| is_pending(it)).collect();
        let topics = topics_of(pending.iter().map(|it| it.0));
        let current = partitions::describe(cluster, Some(&topics)).await?;
        let routed = pending
            .into_iter()
            .filter_map(|(name, it)| Some((current.get(name)?.leader?.get(), name.clone(), it.offset)));
        let routed: Vec<_> = routed.collect();
        for (name, result) in delete_once(cluster, &routed).await {
            let error = match result {
                Err(error) if error.is_unreachable() => continue,
                Err(error) => Some(error.code().ok_or(error)?),
                Ok(low) => (!deletions[&name].is_confirmed_by(low)).then_some(ErrorCode::RequestTimedOut),
            };
            deletions.entry(name).and_modify(|it| it.error = error);
        }
        if deletions.values().any(is_pending) {
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
    Ok(())
}

/// Sends each deletion once, given as its leader, partition and offset. Returns the new log start offsets.
pub async fn delete_once(
    cluster: &ClusterClient,
    deletions: &[(i32, TopicPartition, i64)],
) -> Outcomes<TopicPartition, i64> {
    let (mut responses, mut results) = (BTreeMap::new(), BTreeMap::new());
    for (broker, response) in cluster.call_each(requests(deletions, cluster.operation_timeout_ms())).await {
        for topic in response.iter().flat_map(|response| &response.topics) {
            for it in &topic.partitions {
                results
                    .insert((topic.name.to_string(), it.partition_index), (it.error_code, it.low_watermark));
            }
        }
        responses.insert(broker, response.map(drop));
    }
    let outcomes = deletions.iter().map(|(leader, name, _)| {
        let (topic, index) = (name.topic.to_string(), name.partition.get());
        let result = responses[leader].clone().and_then(|()| {
            let &(code, start) =
                results.get(&(topic.clone(), index)).ok_or_else(Error::unexpected_response)?;
            Resource::Partition(topic, index).check(ACTION, code, cause(code)).map(|()| start)
        });
        (name.clone(), result)
    });
    Outcomes(outcomes.collect())
}

fn requests(deletions: &[(i32, TopicPartition, i64)], timeout_ms: i32) -> Vec<(i32, DeleteRecordsRequest)> {
    let entries = deletions.iter().map(|(leader, name, offset)| {
        let entry = DeleteRecordsPartition::default().with_partition_index(name.partition.get());
        (*leader, (name.topic.as_str(), entry.with_offset(*offset)))
    });
    per_broker(entries, |led| {
        let entry = |name, all| DeleteRecordsTopic::default().with_name(name).with_partitions(all);
        DeleteRecordsRequest::default().with_topics(request_topics(led, entry)).with_timeout_ms(timeout_ms)
    })
}

/// Explains an error of DeleteRecords, which has no messages.
fn cause(code: i16) -> Option<&'static str> {
    match ErrorCode::from_code(code) {
        ErrorCode::PolicyViolation => Some("its cleanup.policy does not include delete"),
        ErrorCode::OffsetOutOfRange => Some("the offset is past the end of the partition"),
        ErrorCode::RequestTimedOut => Some("a replica has not confirmed the deletion yet"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::{Deletion, offset_by_time};

    #[test]
    fn a_repeated_deletion_waits_until_every_replica_is_empty() {
        let deletion = Deletion { start: Some(9), offset: 0, end: 9, error: None };
        assert_eq!([5, 9].map(|low| deletion.is_confirmed_by(low)), [false, true]);
    }

    #[test]
    fn a_deletion_by_time_reaches_the_end_only_of_a_log_with_records() {
        let cases = [(7, Some(5)), (11, Some(5)), (-1, Some(5)), (-1, None), (-1, Some(9))];
        assert_eq!(cases.map(|(found, start)| offset_by_time(found, start, 9)), [7, 9, 9, 9, 0]);
    }
}
