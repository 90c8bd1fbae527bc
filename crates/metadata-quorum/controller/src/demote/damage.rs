//! Stores the damage and the verifications that a broker reports, and demotes its damaged leaders.
//!
//! - A damaged replica stays in the ISR, because it still accepts writes.
//! - Its leadership moves only to an ISR member that is neither damaged nor degraded, so it never moves in a circle.
//! - Only an active broker ends the damage, in an online directory. Any other may not have examined the log.
//! - The record that ends the damage, or stores the last verification, also completes a reassignment that waited for it.

use metadata::BrokerRegistration;
use model::NodeId;
use record_schemas::metadata::{ChangeCause, MetadataRecord, PartitionChangeRecord};
use wire::broker_damage::{DamageReport, VerificationReport};
use wire::messages::BrokerHeartbeatRequest;

use crate::cause::set_cause;
use crate::fence::TopicElectionConfig;
use crate::partition_change::{PartitionChangeBuilder, ids};
use crate::view::{ControllerView, TopicIdPartition, is_active};

/// Handles the report in a heartbeat, whose other records are in `records`.
pub(crate) fn handle_report(
    view: &ControllerView<'_>,
    broker: &BrokerRegistration,
    report: &DamageReport,
    records: &mut Vec<MetadataRecord>,
) {
    let node = broker.id;
    // The view does not reflect `records`, so elections then wait for the next heartbeat.
    let may_elect = records.is_empty() && is_active(broker);
    let mut changes = Vec::new();
    for &key in &report.partitions {
        let demotion = if may_elect { demote(view, key, node) } else { None };
        changes.extend(demotion.or_else(|| mark(view, key, node)));
    }
    set_cause(&mut changes, ChangeCause::ReplicaDamaged, Some(node));
    if may_elect {
        let intact = view.image.damaged_partitions().filter(|key| report.is_intact(*key));
        changes.extend(intact.filter_map(|key| clear(view, key, node)));
        set_cause(&mut changes, ChangeCause::DamageEnded, Some(node));
    }
    // The decision may span batches, and the damage must be stored before the broker is unfenced.
    changes.append(records);
    *records = changes;
}

/// Stores the verifications in a heartbeat. If it has other `records`, they wait for the next one.
pub(crate) fn handle_verifications(
    view: &ControllerView<'_>,
    broker: &BrokerRegistration,
    request: &BrokerHeartbeatRequest,
    records: &mut Vec<MetadataRecord>,
) {
    if !records.is_empty() || !is_active(broker) {
        return;
    }
    let (node, damage) = (broker.id, DamageReport::of(request));
    for (key, epoch) in VerificationReport::of(request).partitions {
        let Some(topic) = view.image.topic_by_id(key.0) else { continue };
        let Some(partition) = topic.partition(key.1) else { continue };
        let is_current = partition.partition_epoch == epoch && partition.leader.is_some();
        if is_current && partition.awaits_verification(node) && damage.is_intact(key) {
            let rules = TopicElectionConfig::for_topic(view, topic).for_partition(partition);
            let mut change = PartitionChangeBuilder::new(partition, rules);
            change.verified.push(node);
            let record =
                change.build(key, |other, dir| view.can_lead(other, dir), |other| view.default_dir(other));
            records.extend(record.map(MetadataRecord::from));
        }
    }
    set_cause(records, ChangeCause::ReplicaVerified, Some(node));
}

/// Stores new damage. The record changes nothing else, so it does not invalidate the decision's other records.
fn mark(
    view: &ControllerView<'_>,
    (topic_id, index): TopicIdPartition,
    node: NodeId,
) -> Option<MetadataRecord> {
    let partition = view.image.partition(topic_id, index)?;
    if !partition.replicas.contains(&node) || partition.damaged_replicas().contains(&node) {
        return None;
    }
    let mut damaged = ids(partition.damaged_replicas());
    damaged.push(node.get());
    let record = PartitionChangeRecord {
        topic_id,
        partition_id: index.get(),
        damaged_replicas: Some(damaged),
        ..PartitionChangeRecord::default()
    };
    Some(record.into())
}

fn demote(view: &ControllerView<'_>, key: TopicIdPartition, node: NodeId) -> Option<MetadataRecord> {
    let topic = view.image.topic_by_id(key.0)?;
    let partition = topic.partition(key.1).filter(|it| it.leader == Some(node))?;
    let can_take_over = |other: &NodeId| {
        *other != node
            && !partition.damaged_replicas().contains(other)
            && !view.image.is_replica_degraded(partition, *other)
            && partition.directory(*other).is_some_and(|dir| view.can_lead(*other, dir))
    };
    if !partition.isr.iter().any(can_take_over) {
        return None;
    }
    let rules = TopicElectionConfig::for_topic(view, topic).for_partition(partition);
    let mut change = PartitionChangeBuilder::new(partition, rules);
    if !change.damaged.contains(&node) {
        change.damaged.push(node);
    }
    let can_lead = |other: NodeId, dir| other != node && view.can_lead(other, dir);
    change.build(key, can_lead, |other| view.default_dir(other)).map(MetadataRecord::from)
}

fn clear(view: &ControllerView<'_>, key: TopicIdPartition, node: NodeId) -> Option<MetadataRecord> {
    let topic = view.image.topic_by_id(key.0)?;
    let partition = topic.partition(key.1).filter(|it| it.damaged_replicas().contains(&node))?;
    if !view.can_lead(node, partition.directory(node)?) {
        return None;
    }
    let rules = TopicElectionConfig::for_topic(view, topic).for_partition(partition);
    let mut change = PartitionChangeBuilder::new(partition, rules);
    change.damaged.retain(|other| *other != node);
    change
        .build(key, |other, dir| view.can_lead(other, dir), |other| view.default_dir(other))
        .map(MetadataRecord::from)
}

#[cfg(test)]
mod tests {
    use model::{ErrorCode, PartitionIndex};
    use record_schemas::metadata::{BrokerRegistrationChangeRecord, SettingValue};
    use wire::broker_damage::{DamageReport, VerificationReport};
    use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    use wire::messages::{AlterPartitionReassignmentsRequest, BrokerHeartbeatRequest, BrokerId, topic};

    use crate::demote::tests::{report, request, send, three_brokers};
    use crate::requests::{elect_leaders, reassign};
    use crate::testing::{TestCluster, assert_lines, epoch, topic_id};

    /// Returns a heartbeat that reports `t-0`, and a partition that does not exist.
    fn damaged(node: i32) -> BrokerHeartbeatRequest {
        let partitions = [0, 7].map(|index| (topic_id("t"), PartitionIndex::new(index))).into();
        DamageReport { partitions }.add_to(request(node))
    }

    fn reassign_to(cluster: &mut TestCluster, target: Option<[i32; 2]>) -> (String, i16) {
        let partition =
            ReassignablePartition::default().with_replicas(target.map(|it| it.map(BrokerId).to_vec()));
        let moved = ReassignableTopic::default().with_name(topic("t")).with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default()
            .with_allow_replication_factor_change(true)
            .with_topics(vec![moved]);
        let decision = reassign::decide(&cluster.view(), &request);
        let (records, response) = cluster.apply(decision);
        (records, response.responses[0].partitions[0].error_code)
    }

    #[test]
    fn a_damaged_leader_gives_way_once_and_only_to_an_intact_isr_member() {
        for (partition, expected) in [
            ("replicas=1,2,3 leader=1", "t-0 leader=2 damaged=1"),
            ("replicas=1,2,3 leader=3", "t-0 damaged=1"),
            ("replicas=1,2,3 leader=1 damaged=1,2", "t-0 leader=3"),
            ("replicas=1,2,3 leader=1 damaged=2,3", "t-0 damaged=2,3,1"),
            ("replicas=1,2,3 leader=2 damaged=1,2,3", ""),
            ("replicas=1,2,3 isr=1 leader=1", "t-0 damaged=1"),
            ("replicas=2,3 leader=2", ""),
        ] {
            let mut cluster = three_brokers(partition);
            assert_lines(&send(&mut cluster, &damaged(1)), expected);
            assert_lines(&send(&mut cluster, &damaged(1)), "");
            assert!(elect_leaders::balance_leaders(&cluster.view()).records.is_empty(), "{partition}");
        }
    }

    #[test]
    fn a_damaged_replica_leads_instead_of_a_hung_one_until_that_recovers() {
        let mut cluster = three_brokers("replicas=1,2 leader=1 damaged=2");
        assert_lines(&report(&mut cluster, 1, 1, true), "t-0 leader=2");
        assert_lines(&send(&mut cluster, &damaged(2)), "");
        send(&mut cluster, &request(1));
        assert_lines(&send(&mut cluster, &damaged(2)), "t-0 leader=1");
    }

    #[test]
    fn a_shutdown_elects_an_intact_replica_unless_it_is_degraded() {
        for (is_degraded, leader) in [(false, 3), (true, 2)] {
            let mut cluster = three_brokers("replicas=1,2,3 leader=1 damaged=2");
            if is_degraded {
                report(&mut cluster, 3, 3, false);
            }
            let records = send(&mut cluster, &request(1).with_want_shut_down(true));
            assert_lines(&records, &format!("broker 1 stopping\n t-0 leader={leader} isr=2,3"));
        }
    }

    #[test]
    fn a_fenced_broker_adds_damage_and_ends_none() {
        let mut cluster = three_brokers("replicas=4 isr=4\n broker 4 fenced");
        assert_lines(&send(&mut cluster, &damaged(4)), "t-0 damaged=4\n broker 4 unfenced\n t-0 leader=4");

        let mut cluster = three_brokers("replicas=1,4 isr=1 leader=1 damaged=4\n broker 4 fenced");
        assert_lines(&send(&mut cluster, &request(4)), "broker 4 unfenced");
        assert_lines(&send(&mut cluster, &request(4)), "t-0 damaged=");
        assert_eq!(cluster.image.damaged_partitions().count(), 0);
    }

    #[test]
    fn a_reassignment_removes_a_replica_once_the_remaining_ones_are_intact() {
        for damaged in ["2", "2,3"] {
            let mut cluster = three_brokers(&format!("replicas=1,2,3 leader=1 damaged={damaged}"));
            assert_lines(&reassign_to(&mut cluster, Some([1, 2])).0, "t-0 removing=3");
            let records = send(&mut cluster, &request(2));
            assert!(records.starts_with("t-0 leader=1 isr=1,2 replicas=1,2 removing= "), "{records}");
            assert_eq!(cluster.image.damaged_partitions().count(), 0);
        }
    }

    #[test]
    fn a_reassignment_needs_its_own_verification_from_each_broker_that_supports_it() {
        let mut cluster = three_brokers("replicas=1,2,3 leader=1 removing=2 verified=1");
        let settings = vec![SettingValue { name: "log.retention.bytes".to_owned(), value: "-1".to_owned() }];
        let upgrade = BrokerRegistrationChangeRecord {
            broker_id: 1,
            broker_epoch: epoch(1),
            settings,
            ..Default::default()
        };
        cluster.replay(&[upgrade.into()]);
        let key = (topic_id("t"), PartitionIndex::new(0));
        let verified = |cluster: &TestCluster| {
            let partition = cluster.image.partition(key.0, key.1).expect("it exists");
            VerificationReport { partitions: [(key, partition.partition_epoch)].into() }.add_to(request(1))
        };
        let stale = verified(&cluster);
        assert_lines(&reassign_to(&mut cluster, Some([1, 2])).0, "t-0 removing=3");
        assert_lines(&send(&mut cluster, &stale), "");
        let current = verified(&cluster);
        let records = send(&mut cluster, &current);
        assert!(records.starts_with("t-0 leader=1 isr=1,2 replicas=1,2 removing= "), "{records}");
    }

    #[test]
    fn a_cancellation_does_not_remove_the_last_intact_replica() {
        for (state, expected) in [
            ("damaged=1,2", ErrorCode::InvalidReplicaAssignment),
            ("damaged=1", ErrorCode::None),
            ("damaged=1,2 isr=1,2", ErrorCode::None),
        ] {
            let mut cluster = three_brokers(&format!("replicas=1,3,2 adding=3 removing=2 leader=2 {state}"));
            assert_eq!(reassign_to(&mut cluster, None).1, expected.code(), "{state}");
        }
    }
}
