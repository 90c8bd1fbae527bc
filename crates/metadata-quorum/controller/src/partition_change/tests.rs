//! Tests of the form `partition | requested change | expected record`.
//!
//! The cases in `cases.txt` were generated at random, and their expected records come from Kafka 4.3.1 at
//! metadata.version 4.0-IV1. Cases where Kastle differs on purpose are omitted:
//! - A removed replica leaves the ELR. Kafka keeps it and might elect it.
//! - A partition without a leader records no last leader. Kafka writes -1.
//! - An uncleanly elected leader is always recovering, whatever the change requested.
//! - A replica that restarted uncleanly stays in the last known ELR, after the last leader, until the ISR
//!   reaches the min ISR. Kafka forgets it, and elects the last leader even with an empty disk.
//! - A leader from the ELR that meets the min ISR alone clears the ELR. Kafka keeps members that fall behind.

use std::collections::BTreeMap;

use metadata::{LeaderRecoveryState, PartitionRegistration};
use model::{LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, Uuid};
use record_schemas::metadata::PartitionChangeRecord;

use super::{DataLoss, PartitionChangeBuilder, PartitionChangeConfig, ids};
use crate::elect::ElectionType;
use crate::testing::{describe_sets, list};

fn fields(text: &str) -> BTreeMap<&str, &str> {
    text.split_whitespace().filter_map(|word| word.split_once('=')).collect()
}

fn nodes(text: Option<&&str>) -> Vec<NodeId> {
    let ids = text.unwrap_or(&"").split(',').filter(|id| !id.is_empty());
    ids.map(|id| NodeId::new(id.parse().expect("an id"))).collect()
}

fn directory(node: NodeId) -> Uuid {
    Uuid::from_u128((7 << 64) + node.get() as u128)
}

fn describe(record: Option<PartitionChangeRecord>) -> String {
    let Some(record) = record else { return String::new() };
    let mut out = describe_sets(&record);
    if let Some(directories) = record.directories {
        let ids: Vec<i32> = directories.iter().map(|id| i32::from(id.as_bytes()[15])).collect();
        out += &format!(" dirs={}", list(&ids));
    }
    out
}

fn decide(before: &str, target: &str) -> String {
    let (before, target) = (fields(before), fields(target));
    let replicas = nodes(before.get("replicas"));
    let recovering = before.contains_key("recovering");
    let state = PartitionRegistration {
        directories: replicas.iter().copied().map(directory).collect(),
        replicas: replicas.into(),
        isr: nodes(before.get("isr")).into(),
        removing: nodes(before.get("removing")).into_iter().collect(),
        adding: nodes(before.get("adding")).into_iter().collect(),
        elr: nodes(before.get("elr")).into_iter().collect(),
        last_known_elr: nodes(before.get("last")).into_iter().collect(),
        leader: nodes(before.get("leader")).first().copied(),
        leader_recovery_state: if recovering {
            LeaderRecoveryState::Recovering
        } else {
            LeaderRecoveryState::Recovered
        },
        leader_epoch: LeaderEpoch::new(5),
        restart_epoch: Default::default(),
        rare: None,
        partition_epoch: PartitionEpoch::new(9),
    };
    let rules = PartitionChangeConfig {
        min_insync_replicas: before["min"].parse().expect("a number"),
        elr_enabled: before.contains_key("elr"),
        degraded: Vec::new(),
        verifiable: Vec::new(),
    };
    let mut change = PartitionChangeBuilder::new(&state, rules);
    change.isr = nodes(target.get("isr"));
    if target.contains_key("replicas") {
        change.replicas = nodes(target.get("replicas"));
    }
    change.recovering &= target.get("recovering") != Some(&"0");
    let losses = [
        ("unclean", DataLoss::Tail),
        ("remade", DataLoss::Directory),
        ("emptied", DataLoss::Log),
        ("outdated", DataLoss::Outdated),
    ];
    change.loss = losses.into_iter().find_map(|(name, loss)| Some((*nodes(target.get(name)).first()?, loss)));
    let live = nodes(before.get("live"));
    // Kafka's unclean election takes the first live replica.
    let first_live = change.replicas.iter().copied().find(|node| live.contains(node));
    change.election = match target.get("election") {
        Some(&"preferred") => ElectionType::Preferred,
        Some(&"unclean") => first_live.map_or(ElectionType::Online, ElectionType::Unclean),
        _ => ElectionType::Online,
    };
    let partition_id = (Uuid::from_u128(500), PartitionIndex::new(3));
    describe(change.build(partition_id, |node, _| live.contains(&node), directory))
}

fn check(line: &str) {
    let parts: Vec<&str> = line.split('|').collect();
    let [before, target, expected] = parts[..] else { panic!("malformed case: {line}") };
    assert_eq!(decide(before, target).trim(), expected.trim(), "{before}|{target}");
}

#[test]
fn records_match_kafka() {
    include_str!("cases.txt").lines().for_each(check);
}

#[test]
fn failed_leader_is_replaced_and_removed_from_the_isr() {
    check("replicas=1,2,3 isr=1,2,3 leader=1 live=2,3 min=1 | isr=2,3 | leader=2 isr=2,3");
}

#[test]
fn last_isr_member_stays_without_elr() {
    check("replicas=1,2 isr=1 leader=1 live=2 min=1 | isr= | leader=-1");
}

#[test]
fn replicas_that_leave_the_isr_below_the_min_isr_join_the_elr() {
    check("replicas=1,2,3 isr=1,2 elr= leader=1 live=2,3 min=2 | isr=2 | leader=2 isr=2 elr=1");
    check("replicas=1,2,3 isr=2 elr=1 leader=2 live=3 min=2 | isr= | leader=-1 isr= elr=1,2 last=2");
    check("replicas=1,2,3 isr= elr=1,2 last=2 live=1,3 min=2 | isr= | leader=1 isr=1 elr=2 last=");
    check("replicas=1,2,3 isr=1 elr=2 leader=1 live=1,2,3 min=2 | isr=1,2 | isr=1,2 elr=");
}

#[test]
fn leader_from_the_elr_that_meets_the_min_isr_alone_clears_the_elr() {
    check("replicas=1,2,3 isr= elr=2,3 last=3 live=1,2 min=1 | isr= | leader=2 isr=2 elr= last=");
}

#[test]
fn unclean_shutdown_removes_a_replica_from_the_elr() {
    check("replicas=1,2,3 isr= elr=1,2 last=2 live= min=2 | isr= unclean=1 | elr=2 last=2,1");
}

/// All replicas lost power, and the last leader also lost its disk. The other replica has the acknowledged
/// records.
#[test]
fn replica_on_a_new_disk_is_not_elected_while_another_has_data() {
    check("replicas=2,1 isr=2,1 elr= leader=2 live= min=2 | isr=2 unclean=1 | leader=-1 isr=2 last=2,1");
    check("replicas=2,1 isr=2 elr= last=2,1 live= min=2 | isr= unclean=2 | isr=");
    check("replicas=2,1 isr= elr= last=2,1 live=2 min=2 | isr= remade=2 | last=1 recovering=1");
    // The reverse order: the replica with the new disk returns first.
    check("replicas=2,1 isr=2,1 elr= leader=2 live= min=2 | isr=1 unclean=2 | leader=-1 isr=1 last=2");
    check("replicas=2,1 isr=1 elr= last=2 live=2 min=2 | isr=1 remade=2 | last=");
    check("replicas=2,1 isr=1 elr= live=2 min=2 | isr= unclean=1 | isr= last=1");
    // Wait for the leader that just failed, even though the replica that failed earlier is back.
    check("replicas=2,1 isr=2 elr= leader=2 last=1 live=1 min=2 | isr= unclean=2 | leader=-1 isr= last=2,1");
    // The next leader turns out to have a new disk. The replica that failed before it is still a candidate.
    check("replicas=2,1 isr=1,2 elr= leader=2 live=1 min=2 | isr=1 unclean=2 | leader=1 isr=1 last=2");
    check("replicas=2,1 isr=1 elr= leader=1 last=2 live=2 min=2 | isr= unclean=1 | leader=-1 isr= last=1,2");
    check("replicas=2,1 isr= elr= last=1,2 live=2 min=2 | isr= remade=1 | last=2 recovering=1");
    // No other replica has any data.
    check("replicas=2 isr= elr= last=2 live=2 min=1 | isr= remade=2 | leader=2 isr=2 last= recovering=1");
    // A broker shut down cleanly and returned with one disk replaced.
    check("replicas=2,1 isr= elr=1,2 last=2 live=2 min=2 | isr= remade=2 | elr=1 last=");
}

#[test]
fn sole_isr_member_with_an_old_copy_is_not_elected_without_a_comparison() {
    check("replicas=1,2,3 isr=1 live=1,3 min=1 | isr=1 outdated=1 | recovering=1");
    check("replicas=1,2,3 isr=1 leader=1 live=3 min=1 | isr= outdated=1 | leader=-1 recovering=1");
    check("replicas=1,2,3 isr= elr=1 last=1 live=1,3 min=1 | isr= outdated=1 | elr= last= recovering=1");
    check("replicas=1 isr=1 live=1 min=1 | isr=1 outdated=1 | leader=1");
}

#[test]
fn sole_isr_member_that_lost_its_log_yields_to_lagging_replicas() {
    check("replicas=1,2,3 isr= elr= last=1 live=1,3 min=1 | isr= emptied=1 | last=3,2 recovering=1");
    check("replicas=1,2,3 isr=1 live=1,3 min=1 | isr=1 emptied=1 | isr=3 recovering=1");
    // Wait for the lagging replicas, even if a replica that is still being added is available.
    check("replicas=1,2,3 isr= elr=1 last=1 live=1 min=1 | isr= emptied=1 | elr= last=2,3 recovering=1");
    check("replicas=1,2,3 isr= elr= last=1 adding=2 live=1,2 min=1 | isr= emptied=1 | last=3,2 recovering=1");
    check("replicas=1,2,3 isr=1 live=1 min=1 | isr=1 emptied=1 | isr=2 recovering=1");
    // The controller has not yet noticed that the broker was down.
    check(
        "replicas=1,2,3 isr=1 elr= leader=1 live=3 min=1 | isr= emptied=1 | leader=-1 isr= last=3,2 recovering=1",
    );
    check(
        "replicas=1,2,3 isr=1 elr= leader=1 live= min=1 | isr= emptied=1 | leader=-1 isr= last=2,3 recovering=1",
    );
    check("replicas=1,2,3 isr=1 leader=1 live= min=1 | isr= emptied=1 | leader=-1 isr=2 recovering=1");
    // An ELR member takes precedence, and a sole replica is elected even if it is empty.
    check("replicas=1,2,3 isr= elr=2 last=1 live=1,3 min=2 | isr= emptied=1 | last=2,3");
    check("replicas=1 isr= elr=1 last=1 live= min=1 | isr= emptied=1 | elr=");
    check("replicas=1,2,3 isr=2 live=1,3 min=1 | isr=2 emptied=1 |");
    check("replicas=1 isr=1 live=1 min=1 | isr=1 emptied=1 | leader=1");
}

#[test]
fn replicas_that_lost_their_logs_rank_after_one_that_did_not() {
    // First an out-of-sync replica loses its log, then the last leader.
    check("replicas=1,2,3 isr= elr=1 last=1 live= min=1 | isr= emptied=2 | last=1,3");
    check("replicas=1,2,3 isr= elr=1 last=1,3 live=2 min=1 | isr= emptied=1 | elr= last=3,2 recovering=1");
    // Both ELR members lose their logs.
    check("replicas=1,2,3 isr= elr=1,2 last=1 live= min=2 | isr= emptied=1 | elr=2 last=2,3");
    check("replicas=1,2,3 isr= elr=2 last=2,3 live=1 min=2 | isr= emptied=2 | elr= last=3,1 recovering=1");
    // If the last candidate is empty too, there is no replica to wait for.
    check("replicas=1,2,3 isr= elr= last=3,1 live=1,2 min=2 | isr= emptied=3 | last=1,2 recovering=1");
}

#[test]
fn former_elr_member_ranks_before_lagging_replicas() {
    check("replicas=1,2,3 isr= elr=2 last=1,3 live= min=3 | isr= unclean=2 | elr= last=1,2,3");
    check("replicas=1,2,3 isr=1 elr=2 leader=1 last=3 live=1 min=3 | isr=1 unclean=2 | elr= last=2,3");
}

/// Otherwise the partition would stay offline forever.
#[test]
fn last_elr_member_stays_a_candidate_even_with_a_new_directory() {
    check("replicas=1,2 isr= elr=1 live=1 min=2 | isr= remade=1 | elr= last=1 recovering=1");
}

#[test]
fn unclean_leader_is_recovering_and_alone_in_the_isr() {
    check("replicas=1,2 isr=1 leader=1 live=2 min=1 | isr=1 election=unclean | leader=2 isr=2 recovering=1");
}

#[test]
fn no_change_produces_no_record() {
    check("replicas=1,2 isr=1,2 leader=1 live=1,2 min=1 | isr=1,2 |");
    assert_eq!(ids(&[NodeId::new(3)]), [3]);
}
