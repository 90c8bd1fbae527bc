//! Runs a verification: the brokers read their logs concurrently, and then the replicas of each partition are compared.
//!
//! A repair may end before the verification does, so each broker's findings are read before and after it.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use model::{TopicId, Uuid};
use private_rpc::diagnosis::DamageFinding;
use private_rpc::operations::VerifyReplicas;
use wire::messages::{BrokerId, from_wire_uuid};

use super::broker::BrokerClient;
use super::compare;
use super::report::{FoundDamage, SkipReason, VerifyReport};
use crate::cluster_client::ClusterClient;
use crate::error::{Error, Result};
use crate::nodes::ClusterNodes;
use crate::topics;

/// The progress of a verification.
#[derive(Clone, Copy, Debug)]
pub enum VerifyStep {
    /// The bytes that a broker has read, and those that it expects to read in all.
    Reading { broker: i32, done: u64, total: u64 },
    /// The partitions that were compared.
    Comparing { done: usize, total: usize },
}

/// Verifies the replicas of `topic` on `broker`, and compares them with the other replicas. `None` selects all.
pub async fn verify(
    cluster: &mut ClusterClient,
    topic: Option<&str>,
    broker: Option<i32>,
    on_step: &dyn Fn(VerifyStep),
) -> Result<VerifyReport> {
    let nodes = Box::pin(ClusterNodes::fetch(cluster)).await?;
    if let Some(id) = broker.filter(|id| nodes.get(*id).is_none()) {
        return Err(nodes.unknown(id));
    }
    let names = topic.map(|it| vec![it.to_owned()]);
    let topics = Box::pin(topics::describe(cluster, names.as_deref(), false)).await?.all()?;
    let topic_id = topic.and(topics.first()).map_or(Uuid::ZERO, |it| from_wire_uuid(it.id));
    let mut partitions: Vec<_> =
        topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))).collect();
    partitions.retain(|(_, it)| broker.is_none_or(|id| it.replica_nodes.contains(&BrokerId(id))));
    let is_selected = |id: i32| broker.is_none_or(|it| it == id);
    let mut ids: BTreeSet<i32> =
        partitions.iter().flat_map(|(_, it)| &it.replica_nodes).map(|it| it.0).collect();
    ids.extend(nodes.nodes.iter().map(|it| it.broker_id.0).filter(|id| topic.is_none() && is_selected(*id)));

    let mut report = VerifyReport { partitions: partitions.len(), ..VerifyReport::default() };
    let (mut brokers, mut earlier) = (Vec::new(), BTreeMap::new());
    for id in ids {
        let connect = async {
            let mut client = BrokerClient::new(id, nodes.client(cluster, id)?);
            let findings = client.findings().await?;
            Ok::<_, Error>((client, findings))
        };
        match Box::pin(connect).await {
            Ok((client, (findings, hidden))) => {
                if hidden > 0 && topic.is_none() && is_selected(id) {
                    report.skip(id, None, SkipReason::HiddenTopics(hidden));
                }
                brokers.push(client);
                earlier.insert(id, findings);
            }
            Err(error) if error.is_security_related() => return Err(error),
            Err(error) => report.skip(id, None, SkipReason::Failed(error)),
        }
    }
    let reads = brokers.iter_mut().filter(|it| is_selected(it.id)).map(|it| read(it, topic_id, on_step));
    for part in join_all(reads).await {
        report.verified_bytes += part.verified_bytes;
        report.skipped.extend(part.skipped);
    }
    for (done, (topic, partition)) in partitions.iter().enumerate() {
        on_step(VerifyStep::Comparing { done, total: partitions.len() });
        Box::pin(compare::examine(&mut brokers, topic, partition, &mut report)).await;
    }
    for client in &mut brokers {
        if client.is_unreachable {
            report.skip(client.id, None, SkipReason::Interrupted);
        } else if is_selected(client.id) {
            match client.findings().await {
                Ok((later, _)) => add_findings(&mut report, client.id, topic, &earlier[&client.id], later),
                Err(error) => report.skip(client.id, None, SkipReason::Failed(error)),
            }
        }
    }
    report.damage.sort_by_key(|it| (it.partition.clone(), it.broker, it.offsets.start));
    Ok(report)
}

/// Has one broker read its logs. Returns only the bytes and the failures.
async fn read(broker: &mut BrokerClient, topic_id: TopicId, on_step: &dyn Fn(VerifyStep)) -> VerifyReport {
    let (mut report, mut cursor) = (VerifyReport::default(), None);
    loop {
        match broker.invoke(VerifyReplicas { topic_id, cursor: cursor.take() }).await {
            Ok(step) => {
                let done = report.verified_bytes + step.verified_bytes.unsigned_abs();
                on_step(VerifyStep::Reading {
                    broker: broker.id,
                    done,
                    total: done + step.remaining_bytes.unsigned_abs(),
                });
                for error in step.errors {
                    report.skip(broker.id, None, SkipReason::Failed(Error::Rejected(error)));
                }
                (report.verified_bytes, cursor) = (done, step.next);
            }
            Err(error) => report.skip(broker.id, None, SkipReason::Failed(error)),
        }
        if cursor.is_none() {
            return report;
        }
    }
}

/// Adds the findings that were not resolved before the verification, unless the report has their damage already.
fn add_findings(
    report: &mut VerifyReport,
    broker: i32,
    topic: Option<&str>,
    earlier: &[DamageFinding],
    later: Vec<DamageFinding>,
) {
    let last = |findings: &[DamageFinding]| findings.last().map_or(0, |it| it.number);
    if last(&later) < last(earlier) || later.first().is_some_and(|it| it.number > last(earlier) + 1) {
        report.skip(broker, None, SkipReason::FindingsDropped);
    }
    for found in later.into_iter().filter(|it| topic.is_none_or(|name| it.topic == name)) {
        let DamageFinding { number, start, end, cause, is_resolved, .. } = found;
        let partition = (found.topic, found.partition);
        let mut known = report.damage.iter().filter(|it| it.broker == broker && it.partition == partition);
        let is_known = known.any(|it| it.offsets.start < end && start < it.offsets.end);
        if !is_known && !earlier.iter().any(|it| it.number == number && it.is_resolved) {
            report.damage.push(FoundDamage {
                partition,
                broker,
                offsets: start..end,
                cause,
                is_resolved,
                repair: None,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{DamageFinding, VerifyReport, add_findings};

    /// Returns the reported findings, and whether any are missing. All of `later` are resolved.
    fn check(earlier: &[(i64, bool)], later: &[i64]) -> (Vec<i64>, bool) {
        let finding = |(number, is_resolved): (i64, bool)| DamageFinding {
            number,
            start: number,
            end: number + 1,
            is_resolved,
            ..DamageFinding::default()
        };
        let earlier: Vec<_> = earlier.iter().copied().map(finding).collect();
        let mut report = VerifyReport::default();
        add_findings(&mut report, 1, None, &earlier, later.iter().map(|it| finding((*it, true))).collect());
        (report.damage.iter().map(|it| it.offsets.start).collect(), !report.skipped.is_empty())
    }

    #[test]
    fn damage_that_was_repaired_during_the_verification_is_reported() {
        assert_eq!(check(&[(1, true), (2, false)], &[1, 2, 3]), (vec![2, 3], false));
        assert_eq!(check(&[(1, true)], &[3]), (vec![3], true));
        assert_eq!(check(&[(1, true)], &[]), (vec![], true));
    }
}
