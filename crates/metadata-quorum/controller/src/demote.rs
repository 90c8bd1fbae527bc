//! Stores the health that a broker reports, and demotes its degraded replicas.
//!
//! Unlike fencing, a demotion never costs a partition its availability, so a false alarm does no harm:
//! - A leadership moves only to a healthy ISR member.
//! - A replica leaves the ISR only while `min.insync.replicas` healthy members remain.
//! - Nothing moves while most brokers are degraded.
//!
//! One exception: a hung leader that is alone in the ISR gives way to a healthy ELR member, which has every committed record.
//! A slow one does not, because its followers can still fetch the records that it acknowledged with `acks=1`.
//!
//! Each heartbeat repeats the demotion. That covers replicas that could not be spared before, and controller failovers.

pub(crate) mod damage;

use std::time::Duration;

use metadata::{BrokerRegistration, Image, PartitionRegistration};
use model::NodeId;
use record_schemas::metadata::{ChangeCause, MetadataRecord};
use wire::broker_health::HealthReport;

use crate::cause::set_cause;
use crate::fence::{TopicElectionConfig, registration_change};
use crate::partition_change::PartitionChangeBuilder;
use crate::replica_logs::{most_advanced, registered_end};
use crate::view::{ControllerView, is_active};

/// Handles the report in a heartbeat, whose other records are in `records`.
pub(crate) fn handle_report(
    view: &ControllerView<'_>,
    broker: &BrokerRegistration,
    report: HealthReport,
    records: &mut Vec<MetadataRecord>,
) {
    if report.degraded_dirs != broker.degraded_log_dirs || report.reason != broker.degraded_reason {
        records.push(registration_change(broker.id, broker.epoch.get(), |record| {
            record.degraded_log_dirs = Some(report.degraded_dirs);
            record.degraded_reason = report.reason;
        }));
    }
    // The view does not reflect `records`, so a demotion then waits for the next heartbeat.
    if report.wants_demotion
        && records.is_empty()
        && is_active(broker)
        && !view.image.are_most_brokers_degraded()
    {
        demote(view, broker.id, report.is_hung, records);
        set_cause(records, ChangeCause::BrokerDegraded, Some(broker.id));
    }
}

/// Returns the upper median of the write latencies of the active brokers other than `node`.
pub(crate) fn peer_write_latency(view: &ControllerView<'_>, node: NodeId) -> Duration {
    let peers = view.image.brokers().filter(|peer| peer.id != node && is_active(peer));
    let mut latencies: Vec<_> = peers.map(|peer| view.sessions.write_latency(peer.id, peer.epoch)).collect();
    latencies.sort_unstable();
    latencies.get(latencies.len() / 2).copied().unwrap_or_default()
}

fn demote(view: &ControllerView<'_>, node: NodeId, is_hung: bool, records: &mut Vec<MetadataRecord>) {
    let image = view.image;
    for (topic, index, partition) in image.partitions_on(node) {
        let can_take_over = |other: &NodeId| {
            !image.is_replica_degraded(partition, *other)
                && partition.directory(*other).is_some_and(|dir| view.can_lead(*other, dir))
        };
        let is_affected = partition.isr.contains(&node) && image.is_replica_degraded(partition, node);
        if !is_affected || partition.leader.is_none() {
            continue;
        }
        let rules = TopicElectionConfig::for_topic(view, topic).for_partition(partition);
        let successor = if is_hung && rules.elr_enabled && partition.isr.len() == 1 {
            let available: Vec<NodeId> = partition.elr.iter().copied().filter(can_take_over).collect();
            complete_member(image, partition, &available, rules.min_insync_replicas)
        } else {
            None
        };
        let elects_from_elr = successor.is_some();
        if !elects_from_elr && !partition.isr.iter().any(can_take_over) {
            continue;
        }
        let leaves_isr =
            elects_from_elr || image.excludes_from_isr(partition, node, rules.min_insync_replicas);
        let mut change = PartitionChangeBuilder::new(partition, rules);
        change.unconfirmed.retain(|other| Some(*other) != successor);
        if leaves_isr {
            change.isr.retain(|member| *member != node);
        }
        let record = change.build(
            (topic.id, index),
            |other, dir| other != node && view.can_lead(other, dir),
            |other| view.default_dir(other),
        );
        records.extend(record.map(MetadataRecord::from));
    }
}

/// Returns one of the ELR `members` that has all committed records. Unconfirmed ones are compared, in case a disk was
/// rolled back. The hung leader is not awaited for that, like a replica in a failed directory.
fn complete_member(
    image: &Image,
    partition: &PartitionRegistration,
    members: &[NodeId],
    min_isr: usize,
) -> Option<NodeId> {
    let confirmed = members.iter().copied().find(|node| !partition.unconfirmed().contains(node));
    confirmed.or_else(|| {
        let logs: Vec<_> =
            members.iter().map(|&node| (node, registered_end(image, partition, node))).collect();
        most_advanced(&logs, None).filter(|_| logs.len() >= min_isr.min(partition.elr.len()))
    })
}

#[cfg(test)]
mod tests {
    use model::{ErrorCode, NodeId, PartitionIndex};
    use wire::broker_health::HealthReport;
    use wire::messages::alter_partition_request::{PartitionData, TopicData};
    use wire::messages::{AlterPartitionRequest, BrokerHeartbeatRequest, BrokerId, to_wire_uuid};

    use crate::requests::{alter_partition, elect_leaders, heartbeat};
    use crate::testing::{LOG_END, TestCluster, assert_lines, cluster, directory, epoch, topic_id};
    use crate::topics::new_partition;

    /// The replicas of broker 1 are in the first of its two directories.
    pub(super) fn three_brokers(partition: &str) -> TestCluster {
        let brokers = "broker 1 dirs=1,9\n broker 2\n broker 3";
        cluster(&format!("{brokers}\n t-0 {partition}\n config topic t min.insync.replicas=2"))
    }

    pub(super) fn request(node: i32) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest::default()
            .with_broker_id(BrokerId(node))
            .with_broker_epoch(epoch(node))
            .with_current_metadata_offset(2 * LOG_END)
    }

    pub(super) fn send(cluster: &mut TestCluster, request: &BrokerHeartbeatRequest) -> String {
        let decision = heartbeat::decide(&cluster.view(), request).expect("the epoch matches");
        cluster.apply(decision).0
    }

    /// Reports a degraded directory twice, and returns the records of the second heartbeat.
    pub(super) fn report(cluster: &mut TestCluster, node: i32, dir: i32, wants_demotion: bool) -> String {
        let report = HealthReport {
            degraded_dirs: vec![directory(dir)],
            reason: "hung".to_owned(),
            wants_demotion,
            is_hung: false,
        };
        let request = report.add_to(request(node).with_current_metadata_offset(0));
        send(cluster, &request);
        send(cluster, &request)
    }

    #[track_caller]
    fn check(partition: &str, expected: &str) {
        assert_lines(&report(&mut three_brokers(partition), 1, 1, true), expected);
    }

    #[test]
    fn a_demotion_keeps_a_leader_and_the_minimum_isr() {
        check("replicas=1,2,3 leader=1", "t-0 leader=2 isr=2,3");
        check("replicas=1,2,3 leader=3", "t-0 isr=2,3");
        check("replicas=1,2,3 isr=1,3 leader=1", "t-0 leader=3");
        check("replicas=1,2,3 isr=1,3 leader=3", "");
        check("replicas=1,2,3 isr=1 leader=1", "");
        check("replicas=1 leader=1", "");
    }

    #[test]
    fn only_a_hung_last_isr_member_gives_way_and_only_to_an_available_elr_member() {
        for (elr, is_hung, expected) in [(3, true, "t-0 leader=3 isr=3 elr=1"), (3, false, ""), (4, true, "")]
        {
            let mut cluster = three_brokers(&format!(
                "replicas=1,2,3,4 isr=1 leader=1 elr={elr}
                 broker 4 fenced
                 feature eligible.leader.replicas.version=1"
            ));
            let health = HealthReport {
                degraded_dirs: vec![directory(1)],
                reason: "hung".to_owned(),
                wants_demotion: true,
                is_hung,
            };
            let request = health.add_to(request(1));
            send(&mut cluster, &request);
            assert_lines(&send(&mut cluster, &request), expected);
        }
    }

    #[test]
    fn nothing_moves_for_another_directory_or_while_most_brokers_are_degraded() {
        let mut cluster = three_brokers("replicas=1,2,3 leader=1");
        assert_lines(&report(&mut cluster, 1, 9, true), "");
        assert_lines(&report(&mut cluster, 2, 2, false), "");
        assert_lines(&report(&mut cluster, 1, 1, true), "");
    }

    #[test]
    fn a_degraded_broker_is_not_preferred_until_it_recovers() {
        let mut cluster = three_brokers("replicas=1,2,3 leader=2");
        let leaders = |cluster: &TestCluster| {
            let replicas = [1, 2].map(NodeId::new);
            let created = new_partition(&cluster.view(), topic_id("u"), PartitionIndex::new(0), &replicas);
            (elect_leaders::balance_leaders(&cluster.view()).records.len(), created.leader)
        };
        report(&mut cluster, 1, 1, false);
        assert_eq!(leaders(&cluster), (0, 2));
        send(&mut cluster, &request(1));
        assert_eq!(leaders(&cluster), (1, 1));
    }

    #[test]
    fn a_shutdown_elects_a_degraded_broker_last_and_does_not_wait_for_it() {
        for (isr, expected) in [("1,2,3", "leader=3 isr=1,3"), ("1,2", "leader=1 isr=1")] {
            let mut cluster = three_brokers(&format!("replicas=1,2,3 isr={isr} leader=2"));
            report(&mut cluster, 1, 1, false);
            let shutdown = request(2).with_want_shut_down(true);
            assert_lines(&send(&mut cluster, &shutdown), &format!("broker 2 stopping\n t-0 {expected}"));
            send(&mut cluster, &request(3));
            assert_lines(&send(&mut cluster, &shutdown), "broker 2 fenced");
        }
    }

    #[test]
    fn a_degraded_replica_joins_only_an_isr_that_needs_it() {
        for (isr, proposed, expected) in [
            ("2,3", vec![1, 2, 3], ErrorCode::IneligibleReplica),
            ("2", vec![1, 2], ErrorCode::None),
            ("1,2", vec![1, 2, 3], ErrorCode::None),
        ] {
            let mut cluster = three_brokers(&format!("replicas=1,2,3 isr={isr} leader=2"));
            report(&mut cluster, 1, 1, false);
            let partition = PartitionData::default()
                .with_leader_epoch(5)
                .with_partition_epoch(9)
                .with_new_isr(proposed.into_iter().map(BrokerId).collect());
            let topic = TopicData::default()
                .with_topic_id(to_wire_uuid(topic_id("t")))
                .with_partitions(vec![partition]);
            let request = AlterPartitionRequest::default()
                .with_broker_id(BrokerId(2))
                .with_broker_epoch(epoch(2))
                .with_topics(vec![topic]);
            let response =
                alter_partition::decide(&cluster.view(), &request).expect("the epoch matches").response;
            assert_eq!(response.topics[0].partitions[0].error_code, expected.code(), "{isr}");
        }
    }
}
