//! Reads the damage of a partition's replicas, and compares the intact ISR members by the digests of offset ranges.

use std::ops::Range;
use std::time::Duration;

use model::TopicId;
use private_rpc::operations::{DescribeReplica, ReplicaIntegrity};
use wire::messages::metadata_response::MetadataResponsePartition;
use wire::messages::{BrokerId, from_wire_uuid};

use super::broker::BrokerClient;
use super::report::{Difference, FoundDamage, SkipReason, VerifyReport};
use crate::error::Result;
use crate::topics::Topic;

/// The attempts at replicas that retention, compaction or an election changes meanwhile.
const ATTEMPTS_MAX: usize = 3;
/// The time for a truncation in progress, before a difference is confirmed.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(2);

struct Replica<'a> {
    broker: &'a mut BrokerClient,
    key: (TopicId, i32),
    state: ReplicaIntegrity,
}

enum Comparison {
    Equal,
    Different(Range<i64>),
    Unknown,
}

/// Adds the results of one partition to `report`. The caller reports the brokers that are absent or unreachable.
pub(super) async fn examine(
    brokers: &mut [BrokerClient],
    topic: &Topic,
    partition: &MetadataResponsePartition,
    report: &mut VerifyReport,
) {
    let name = (topic.name.clone(), partition.partition_index);
    let (key, mut intact) = ((from_wire_uuid(topic.id), name.1), Vec::new());
    for broker in brokers
        .iter_mut()
        .filter(|it| !it.is_unreachable && partition.replica_nodes.contains(&BrokerId(it.id)))
    {
        let id = broker.id;
        match broker.invoke(request(key, &(0..0), false)).await {
            Err(error) => report.skip(id, Some(&name), SkipReason::Failed(error)),
            Ok(ReplicaIntegrity { damage, repair, .. }) if !damage.is_empty() => {
                report.damage.extend(damage.into_iter().map(|it| FoundDamage {
                    partition: name.clone(),
                    broker: id,
                    offsets: it.start..it.end,
                    cause: it.cause,
                    is_resolved: false,
                    repair: Some(repair.clone()),
                }));
                if partition.replica_nodes.len() > 1 {
                    report.skip(id, Some(&name), SkipReason::Damaged);
                }
            }
            Ok(state) if partition.isr_nodes.contains(&BrokerId(id)) => {
                intact.push(Replica { broker, key, state })
            }
            Ok(_) => report.skip(id, Some(&name), SkipReason::NotInIsr),
        }
    }
    let is_compacted = intact.iter().any(|it| it.state.compacted_end > it.state.start_offset);
    report.compacted_partitions += usize::from(is_compacted && intact.len() > 1);
    // The replica with the oldest comparable records overlaps the most with each other one.
    intact.sort_by_key(|it| (!it.state.is_verified, it.start(), it.broker.id != partition.leader_id.0));
    let Some((first, others)) = intact.split_first_mut() else { return };
    for other in others {
        let ids = [first.broker.id, other.broker.id];
        let compared = match compare(first, other).await {
            Ok(Comparison::Equal) if is_compacted => compare_samples(first, other).await,
            compared => compared,
        };
        match compared {
            Ok(Comparison::Equal) => {}
            Ok(Comparison::Different(offsets)) => {
                report.differences.push(Difference { partition: name.clone(), brokers: ids, offsets });
                // Both brokers confirm and record it, for `kastle doctor` and for moves.
                for (broker, peer) in [(&mut *first.broker, ids[1]), (&mut *other.broker, ids[0])] {
                    let recorded =
                        broker.invoke(DescribeReplica { peer, ..request(key, &(0..0), false) }).await;
                    if let Err(error) = recorded {
                        report.skip(broker.id, Some(&name), SkipReason::Failed(error));
                    }
                }
            }
            Ok(Comparison::Unknown) => report.skip(ids[1], Some(&name), SkipReason::NotComparable(ids[0])),
            Err(error) => report.skip(ids[1], Some(&name), SkipReason::Failed(error)),
        }
    }
}

async fn compare(one: &mut Replica<'_>, other: &mut Replica<'_>) -> Result<Comparison> {
    for _ in 0..ATTEMPTS_MAX {
        let offsets =
            one.start().max(other.start())..one.state.high_watermark.min(other.state.high_watermark);
        if offsets.is_empty() {
            return Ok(Comparison::Equal);
        }
        let mut is_equal = are_equal(one, other, &offsets, false).await?;
        if is_equal == Some(false) {
            tokio::time::sleep(CONFIRMATION_DELAY).await;
            is_equal = are_equal(one, other, &offsets, true).await?;
        }
        match is_equal {
            Some(true) => return Ok(Comparison::Equal),
            Some(false) => return Ok(Comparison::Different(bisect(one, other, offsets).await)),
            None => {}
        }
    }
    Ok(Comparison::Unknown)
}

/// Has the broker of `one` compare the compacted parts.
async fn compare_samples(one: &mut Replica<'_>, other: &Replica<'_>) -> Result<Comparison> {
    let request = DescribeReplica { peer: other.broker.id, ..request(one.key, &(0..0), false) };
    let offset = one.broker.invoke(request).await?.difference;
    Ok(if offset < 0 { Comparison::Equal } else { Comparison::Different(offset..offset + 1) })
}

async fn bisect(one: &mut Replica<'_>, other: &mut Replica<'_>, mut offsets: Range<i64>) -> Range<i64> {
    while offsets.start + 1 < offsets.end {
        let middle = offsets.start.midpoint(offsets.end);
        match are_equal(one, other, &(offsets.start..middle), false).await {
            Ok(Some(true)) => offsets.start = middle,
            Ok(Some(false)) => offsets.end = middle,
            Ok(None) | Err(_) => break,
        }
    }
    offsets
}

/// Updates both states. Returns `None` unless both digests cover all of `offsets`, in one leader epoch.
async fn are_equal(
    one: &mut Replica<'_>,
    other: &mut Replica<'_>,
    offsets: &Range<i64>,
    verifies: bool,
) -> Result<Option<bool>> {
    one.state = one.broker.invoke(request(one.key, offsets, verifies)).await?;
    other.state = other.broker.invoke(request(other.key, offsets, verifies)).await?;
    let complete = one.state.digest.as_ref().filter(|it| (it.start..it.end) == *offsets);
    Ok(complete.and_then(|it| it.matches(other.state.digest.as_ref()?)))
}

fn request((topic_id, partition): (TopicId, i32), offsets: &Range<i64>, verifies: bool) -> DescribeReplica {
    DescribeReplica { topic_id, partition, start: offsets.start, end: offsets.end, verifies, peer: -1 }
}

impl Replica<'_> {
    /// Returns the first offset that can be compared.
    fn start(&self) -> i64 {
        self.state.start_offset.max(self.state.compacted_end)
    }
}
