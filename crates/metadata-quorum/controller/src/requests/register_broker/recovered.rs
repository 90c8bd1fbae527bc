//! Chooses a partition's first leader after a quorum recovery, from the logs that the brokers have when they return.
//!
//! The recovery may have read a copy of a disk, and a broker may return with a new disk or an older backup. So the
//! recovery stores the log end that it expects of each replica ([`RecoveredLogs`]), and a registration replaces that
//! expectation with what the broker reports. The ISR has one member throughout: the replica with the most advanced log.
//!
//! Invariant: no replica is elected while another has more, or is still expected to have more. If the leader has less
//! than the recovery read, the election is unclean.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{LeaderRecoveryState, PartitionRegistration};
use model::{DirectoryId, LeaderEpoch, NodeId, PartitionIndex};
use record_schemas::metadata::{
    ChangeCause, MetadataRecord, PartitionChangeRecord, RecoveredLog, RecoveredLogs,
};
use wire::inventory;
use wire::messages::{BrokerRegistrationRequest, to_wire_uuid};

use crate::cause::set_cause;
use crate::view::{ControllerView, TopicIdPartition};

/// Ranks the replicas again for each partition on `node` that has had no leader since a recovery. The result replaces
/// the changes to these partitions among `records`. `missing` lists the logs that the broker lacks.
pub(super) fn rank_replicas(
    view: &ControllerView<'_>,
    node: NodeId,
    request: &BrokerRegistrationRequest,
    missing: &BTreeSet<TopicIdPartition>,
    records: &mut Vec<MetadataRecord>,
) {
    let waiting: BTreeMap<TopicIdPartition, _> = (view.image.partitions_on(node))
        .filter_map(|(topic, index, it)| Some(((topic.id, index), (it, it.recovered_logs()?))))
        .collect();
    if waiting.is_empty() {
        return;
    }
    let mut reported: BTreeMap<_, _> = missing.iter().map(|id| (*id, RecoveredLogs::EMPTY)).collect();
    let reports_ends = inventory::read_ends(request, |name, log| {
        let Some(topic) = view.image.topic(name) else { return };
        // A backup may have the log of a deleted topic with the same name.
        let is_own = log.topic_id.is_none_or(|id| id == topic.id);
        let end = (log.epoch.map_or(-1, LeaderEpoch::get), log.offset.get());
        reported.insert((topic.id, log.partition), if is_own { end } else { RecoveredLogs::EMPTY });
    });
    records.retain(|record| match record {
        MetadataRecord::PartitionChange(it) => {
            !waiting.contains_key(&(it.topic_id, PartitionIndex::new(it.partition_id)))
        }
        _ => true,
    });
    for (id, (partition, logs)) in waiting {
        let expected = logs.rank_of(node.get());
        // A log that cannot be read may be intact. An older release reports only which logs it has.
        let Some(end) = reported.get(&id).copied().or(reports_ends.is_none().then_some(expected)) else {
            continue;
        };
        let is_online = |dir: DirectoryId| dir.is_reserved() || request.log_dirs.contains(&to_wire_uuid(dir));
        let logs = with_report(logs, node, end, partition.directory(node).is_some_and(is_online));
        let has_less = logs.rank_of(node.get()) < expected;
        let mut record = [change(view, id, partition, logs, node).into()];
        if has_less {
            let cause = if missing.contains(&id) { ChangeCause::LogMissing } else { ChangeCause::LogDamaged };
            set_cause(&mut record, cause, Some(node));
        }
        records.extend(record);
    }
}

/// Returns `logs` with the `end` that `node` has reported. A broker can lead only if it `has_directory` of the replica.
fn with_report(logs: &RecoveredLogs, node: NodeId, end: (i32, i64), has_directory: bool) -> RecoveredLogs {
    let end = logs.rank(end);
    // The end of a lost ISR member's log was unknown. It is taken to be complete if no surviving log is ahead of it.
    let is_complete = end != RecoveredLogs::EMPTY && end >= logs.best();
    let (leader_epoch, end_offset) = if is_complete { end.max(logs.rank_of(node.get())) } else { end };
    let mut logs = logs.clone();
    logs.replicas.retain(|log| log.broker_id != node.get());
    // Of equal logs the first is chosen, so brokers that have returned precede those that may never return.
    let position = if has_directory { 0 } else { logs.replicas.len() };
    logs.replicas.insert(position, RecoveredLog { broker_id: node.get(), leader_epoch, end_offset });
    logs
}

/// Makes the best replica the ISR, and elects it if it is available. `registering` is fenced by this decision.
fn change(
    view: &ControllerView<'_>,
    (topic_id, index): TopicIdPartition,
    partition: &PartitionRegistration,
    logs: RecoveredLogs,
    registering: NodeId,
) -> PartitionChangeRecord {
    let can_lead =
        |node| node != registering && partition.directory(node).is_some_and(|dir| view.can_lead(node, dir));
    let known = logs.replicas.iter().map(|log| NodeId::new(log.broker_id));
    let best = (known.filter(|node| partition.replicas.contains(node)).rev())
        .max_by_key(|&node| (logs.rank_of(node.get()), can_lead(node)))
        .unwrap_or(registering);
    let is_unclean = logs.rank_of(best.get()) < logs.required();
    let was_unclean = partition.leader_recovery_state == LeaderRecoveryState::Recovering;
    let cleared = |list: &[NodeId]| (!list.is_empty()).then(Vec::new);
    let unchanged = PartitionChangeRecord::default();
    PartitionChangeRecord {
        partition_id: index.get(),
        topic_id,
        isr: (*partition.isr != [best]).then(|| vec![best.get()]),
        leader: if can_lead(best) { best.get() } else { unchanged.leader },
        eligible_leader_replicas: cleared(&partition.elr),
        last_known_elr: cleared(&partition.last_known_elr),
        leader_recovery_state: match is_unclean == was_unclean {
            true => unchanged.leader_recovery_state,
            false => is_unclean.into(),
        },
        recovered_logs: Some(logs),
        ..unchanged
    }
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicName, TopicPartition};
    use record_schemas::metadata::{PartitionChangeRecord, RecoveredLog, RecoveredLogs};
    use wire::inventory::{Coverage, Inventory, ReportedLogEnd};
    use wire::messages::broker_registration_request::Feature;
    use wire::messages::{BrokerId, BrokerRegistrationRequest, text, to_wire_uuid};

    use crate::requests::register_broker::decide;
    use crate::testing::{TestCluster, cluster, directory, topic_id};

    /// Parses `3=5:100`, the log of broker 3 that ends in epoch 5 at offset 100. `3=` is a new disk.
    fn log(text: &str) -> (i32, Option<(i32, i64)>) {
        let (node, end) = text.split_once('=').expect("a broker");
        let end = end.split_once(':').map(|(epoch, offset)| (epoch.parse(), offset.parse()));
        (node.parse().expect("an ID"), end.map(|it| (it.0.expect("an epoch"), it.1.expect("an offset"))))
    }

    /// Registers and unfences a broker that has `end`.
    fn start(cluster: &mut TestCluster, (node, end): (i32, Option<(i32, i64)>)) {
        let (topic, partition) = (TopicName::new("t").expect("a name"), PartitionIndex::new(0));
        let name = TopicPartition { topic: topic.clone(), partition };
        let ends = end.map(|(epoch, offset)| {
            let (epoch, offset) = (Some(LeaderEpoch::new(epoch)), Offset::new(offset));
            (&topic, ReportedLogEnd { partition, topic_id: Some(topic_id("t")), epoch, offset })
        });
        let inventory = Inventory::new(end.map(|_| &name).as_slice(), Coverage::Complete);
        let feature = |name| Feature::default().with_name(text(name)).with_max_supported_version(i16::MAX);
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(node))
            .with_cluster_id(text("cluster"))
            .with_incarnation_id(to_wire_uuid(directory(node + 100)))
            .with_log_dirs(vec![to_wire_uuid(directory(node))])
            .with_features(vec![feature("metadata.version"), feature("eligible.leader.replicas.version")]);
        let request = inventory.with_ends(ends.as_slice()).add_to(request);
        cluster.now = cluster.now.after(std::time::Duration::from_secs(3_600));
        cluster.apply(decide(&cluster.view(), &request).expect("registers"));
        let mut records = Vec::new();
        crate::fence::unfence(&cluster.view(), NodeId::new(node), &mut records);
        cluster.replay(&records);
    }

    /// The recovery read a log that ends at `5:100`, in metadata of epoch 7, and has the `expected` logs, the best
    /// first. `5:101` is a lost ISR member. `leaders` has the leader after each `returning` broker, with `!` if it is unclean.
    #[track_caller]
    fn check(expected: &str, returning: &str, leaders: &str) {
        for elr in [0, 1] {
            let mut cluster = cluster(&format!(
                "feature eligible.leader.replicas.version={elr}\n broker 1 fenced\n broker 2 fenced\n broker 3 fenced
                 t-0 replicas=3,2,1 isr={}",
                &expected[..1]
            ));
            let replicas = expected.split(' ').map(log).map(|(broker_id, end)| {
                let (leader_epoch, end_offset) = end.unwrap_or((-1, 0));
                RecoveredLog { broker_id, leader_epoch, end_offset }
            });
            let replicas = replicas.collect();
            let is_behind = expected.contains(":101");
            let logs =
                RecoveredLogs { latest_epoch: 7, best_epoch: 5, best_offset: 100, is_behind, replicas };
            let change =
                PartitionChangeRecord { partition_id: 0, topic_id: topic_id("t"), ..Default::default() };
            cluster.replay(&[PartitionChangeRecord { recovered_logs: Some(logs), ..change }.into()]);
            let mut reports = String::new();
            let mut after = |broker| {
                start(&mut cluster, broker);
                // Without ELR, an unclean first leader is elected by comparing the logs once more.
                let (epoch, offset) = broker.1.map_or((String::new(), 0), |it| (it.0.to_string(), it.1));
                reports += &format!(" {}={epoch}/{offset}", broker.0);
                cluster.recover(reports.trim());
                let it = cluster.image.partition(topic_id("t"), PartitionIndex::new(0)).expect("exists");
                assert_eq!(it.recovered_logs().is_some(), it.leader.is_none());
                let mark = if it.leader_recovery_state.to_wire() == 1 { "!" } else { "" };
                it.leader.map_or("-".to_owned(), |leader| format!("{leader}{mark}"))
            };
            let actual: Vec<String> = returning.split(' ').map(log).map(&mut after).collect();
            assert_eq!(actual.join(" "), leaders, "ELR version {elr}");
        }
    }

    #[test]
    fn complete_replica_leads_without_waiting_for_equal_ones() {
        check("3=5:100 2=5:100 1=5:100", "1=5:100 2= 3=", "1 1 1");
        check("3=5:100 2=5:100 1=5:100", "3= 2=5:99 1=5:100", "- - 1");
        check("3=5:100 2=5:100 1=5:100", "3=4:500 1=5:100", "- 1");
    }

    #[test]
    fn replica_that_is_behind_waits_for_every_broker_that_may_have_more() {
        check("3=5:100 2=5:100 1=5:90", "1=5:90 3= 2=5:100", "- - 2");
        check("3=5:100 2=5:100 1=5:90", "1=5:90 3= 2=5:10", "- - 1!");
        check("3=5:100 2=5:80 1=5:90", "1=5:90 3=5:95", "- 3!");
        check("3=5:100 2=5:80 1=5:90", "3= 2=5:80 1=5:90", "- - 1!");
    }

    #[test]
    fn broker_with_more_than_expected_leads_unless_it_was_a_deposed_leader() {
        check("3=5:100 2=5:10 1=5:90", "2=5:120", "2");
        check("3=5:100 2=5:10 1=5:90", "2=7:120", "2");
        check("3=5:100 2=5:10 1=5:90", "2=6:120 3=5:100", "- 3");
    }

    #[test]
    fn lost_isr_member_leads_only_if_no_survivor_is_ahead_of_it() {
        check("3=5:101 2=5:101 1=5:100", "1=5:100 2=5:100", "- 2");
        check("3=5:101 2=5:101 1=5:100", "1=5:100 2=5:99 3=", "- - 1!");
    }
}
