//! Scripted tests of [`Leader`].
//!
//! Each line of a script is one input, and the expected outcome lists the effects. Inputs: `at MS` (sets the
//! time), `append N`, `fetch NODE at OFFSET [fenced]`, `tick`, `committed ISR epoch N`, `rejected`, `unknown`,
//! `metadata ISR epoch N`.

use std::time::Duration;

use model::{LeaderEpoch, Millis, NodeId, Offset, PartitionEpoch};

use super::{AckState, AlterPartitionResult, Leader, LeaderEffect, LeaderInput, LeaderOptions};
use crate::assignment::PartitionAssignment;

const LAG_MAX: Duration = Duration::from_millis(1_000);

struct Script {
    leader: Leader,
    now: Millis,
    outcome: Vec<String>,
}

fn nodes(text: &str) -> Vec<NodeId> {
    text.split(',').map(|node| NodeId::new(node.parse().expect("a node id"))).collect()
}

fn assignment(isr: &str, partition_epoch: i32) -> PartitionAssignment {
    PartitionAssignment {
        replicas: nodes("1,2,3"),
        isr: nodes(isr),
        leader: Some(NodeId::new(1)),
        leader_epoch: LeaderEpoch::new(5),
        partition_epoch: PartitionEpoch::new(partition_epoch),
    }
}

impl Script {
    /// Creates leader 1 of replicas 1, 2 and 3, with the log end offset and the high watermark at 10.
    fn new(isr: &str, min_isr: usize) -> Self {
        let options = LeaderOptions { lag_max: LAG_MAX, min_isr, waits_for_sync: false };
        let start = Offset::new(10);
        let leader = Leader::new(NodeId::new(1), Millis::new(0), &assignment(isr, 0), start, start, options);
        Self { leader, now: Millis::new(0), outcome: Vec::new() }
    }

    fn run(mut self, script: &str) -> Self {
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            self.line(line);
        }
        self
    }

    fn line(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |word: &str| word.parse::<i64>().expect("a number");
        let mut effects = Vec::new();
        match words[..] {
            ["at", ms] => self.now = Millis::new(ms.parse().expect("a time")),
            ["append", end] => {
                self.step(LeaderInput::Appended { end: Offset::new(number(end)) }, &mut effects)
            }
            ["fetch", from, "at", offset] => self.fetch(from, number(offset), true, &mut effects),
            ["fetch", from, "at", offset, "fenced"] => self.fetch(from, number(offset), false, &mut effects),
            ["replicas", replicas] => self.leader.set_replicas(&nodes(replicas)),
            ["tick"] => self.step(LeaderInput::Ticked, &mut effects),
            ["committed", isr, "epoch", epoch] => {
                let partition_epoch = PartitionEpoch::new(epoch.parse().expect("an epoch"));
                let result = AlterPartitionResult::Committed { isr: nodes(isr), partition_epoch };
                self.step(LeaderInput::AlterPartitionCompleted(result), &mut effects);
            }
            ["rejected"] => {
                self.step(LeaderInput::AlterPartitionCompleted(AlterPartitionResult::Rejected), &mut effects)
            }
            ["unknown"] => {
                self.step(LeaderInput::AlterPartitionCompleted(AlterPartitionResult::Unknown), &mut effects)
            }
            ["metadata", isr, "epoch", epoch] => {
                let state = assignment(isr, epoch.parse().expect("an epoch"));
                self.leader.assign(self.now, &state, &mut effects);
            }
            _ => panic!("unknown script line: {line}"),
        }
        self.outcome.extend(effects.iter().map(describe));
    }

    fn step(&mut self, input: LeaderInput, effects: &mut Vec<LeaderEffect>) {
        self.leader.step(self.now, input, effects);
    }

    fn fetch(&mut self, from: &str, offset: i64, eligible: bool, effects: &mut Vec<LeaderEffect>) {
        let from = NodeId::new(from.parse().expect("a node id"));
        let offset = Offset::new(offset);
        self.step(
            LeaderInput::FollowerFetched { from, broker_epoch: None, fetch_offset: offset, eligible },
            effects,
        );
    }
}

fn describe(effect: &LeaderEffect) -> String {
    match effect {
        LeaderEffect::HighWatermark(offset) => format!("watermark {offset}"),
        LeaderEffect::ProposeIsr(proposal) => {
            let isr: Vec<String> = proposal.isr.iter().map(|member| member.node.to_string()).collect();
            format!("propose {} on {}", isr.join(","), proposal.partition_epoch)
        }
    }
}

fn check(isr: &str, min_isr: usize, script: &str, outcome: &[&str]) {
    assert_eq!(Script::new(isr, min_isr).run(script).outcome, outcome);
}

#[test]
fn high_watermark_is_lowest_log_end_in_isr() {
    check(
        "1,2,3",
        2,
        "append 20\n fetch 2 at 20\n fetch 3 at 15\n fetch 3 at 20",
        &["watermark 15", "watermark 20"],
    );
}

/// Checks which followers can serve a consumer at `offset` after `script`.
fn check_read_replicas(script: &str, offset: i64, outcome: &[&str]) {
    let mut script = Script::new("1,2,3", 1).run(script);
    script.leader.update_follower_log_start(NodeId::new(3), Offset::new(12));
    let replicas = script
        .leader
        .read_replicas(Offset::new(offset))
        .map(|replica| format!("{} to {}", replica.node, replica.end));
    assert_eq!(replicas.collect::<Vec<_>>(), outcome, "at {offset}");
}

#[test]
fn follower_lag_counts_from_last_fetch_or_epoch_start() {
    let lagging = |script: &str| {
        let script = Script::new("1,2,3", 1).run(script);
        script.leader.follower_lags().map(|(node, lag)| format!("{node} by {lag}")).collect::<Vec<_>>()
    };
    assert!(lagging("").is_empty());
    assert_eq!(lagging("append 20\n fetch 2 at 15"), ["2 by 5", "3 by 10"]);
    assert_eq!(lagging("append 20\n fetch 2 at 20\n fetch 3 at 2"), ["3 by 18"]);
}

#[test]
fn read_replicas_are_in_sync_and_contain_the_offset() {
    let script = "append 20\n fetch 2 at 15\n fetch 3 at 20";
    check_read_replicas(script, 11, &["2 to 15"]);
    check_read_replicas(script, 15, &["2 to 15", "3 to 20"]);
    check_read_replicas(script, 16, &["3 to 20"]);
    check_read_replicas(script, 21, &[]);
    check_read_replicas("append 20", 10, &[]);
    check_read_replicas(&format!("{script}\n metadata 1,2 epoch 1"), 15, &["2 to 15"]);
}

#[test]
fn single_replica_isr_commits_only_if_min_isr_allows() {
    check("1", 1, "append 20", &["watermark 20"]);
    check("1", 2, "append 20", &[]);
}

#[test]
fn isr_expands_when_follower_reaches_high_watermark() {
    check(
        "1,2",
        1,
        "
        append 20
        fetch 2 at 20
        fetch 3 at 12
        fetch 3 at 20
        append 30
        fetch 2 at 30
        fetch 3 at 30
        ",
        &["watermark 20", "propose 1,2,3 on 0", "watermark 30"],
    );
}

#[test]
fn fenced_follower_is_not_added_to_isr() {
    check("1,2", 1, "append 20\n fetch 2 at 20\n fetch 3 at 20 fenced", &["watermark 20"]);
}

#[test]
fn removed_follower_does_not_hold_high_watermark_until_it_fetches() {
    check(
        "1,2,3",
        2,
        "
        append 20
        fetch 2 at 20
        fetch 3 at 20
        metadata 1,2 epoch 1
        append 30
        fetch 2 at 30
        append 40
        fetch 3 at 30
        fetch 2 at 40
        ",
        &["watermark 20", "watermark 30", "propose 1,2,3 on 1"],
    );
}

#[test]
fn isr_shrinks_only_when_controller_commits() {
    check(
        "1,2,3",
        1,
        "
        append 20
        fetch 2 at 20
        at 900
        fetch 2 at 20
        tick
        at 1001
        tick
        tick
        committed 1,2 epoch 1
        ",
        &["propose 1,2 on 0", "watermark 20"],
    );
}

#[test]
fn follower_that_keeps_pace_stays_in_isr() {
    // Each fetch reaches the log end offset of the previous fetch, but never the current one.
    check(
        "1,2",
        1,
        "
        append 20
        at 600
        fetch 2 at 15
        append 30
        at 1200
        fetch 2 at 20
        append 40
        at 1600
        tick
        ",
        &["watermark 15", "watermark 20"],
    );
}

#[test]
fn rejected_expansion_is_dropped_and_unknown_one_is_retried() {
    check(
        "1,2",
        1,
        "fetch 3 at 10\n rejected\n fetch 3 at 10\n unknown\n tick\n tick",
        &["propose 1,2,3 on 0", "propose 1,2,3 on 0", "propose 1,2,3 on 0"],
    );
}

#[test]
fn high_watermark_waits_for_pending_expansion() {
    check(
        "1",
        1,
        "
        fetch 2 at 10
        unknown
        append 20
        at 5000
        metadata 1 epoch 1
        ",
        &["propose 1,2 on 0", "watermark 20"],
    );
}

#[test]
fn metadata_resolves_pending_isr_change() {
    check(
        "1,2",
        1,
        "fetch 3 at 10\n metadata 1,2,3 epoch 1\n committed 1,2,3 epoch 1\n fetch 3 at 10",
        &["propose 1,2,3 on 0"],
    );
}

#[test]
fn follower_below_epoch_start_does_not_join_isr() {
    // Its log may still contain uncommitted records of the previous leader.
    check("1,2", 1, "fetch 3 at 9\n fetch 3 at 10", &["propose 1,2,3 on 0"]);
}

#[test]
fn acks_all_checks_min_isr_before_and_after_append() {
    let script = Script::new("1,2", 2).run("append 20");
    assert_eq!(script.leader.ack_state(Offset::new(20)), AckState::Waiting);
    let script = script.run("fetch 2 at 20");
    assert_eq!(script.leader.ack_state(Offset::new(20)), AckState::Done);
    let script = script.run("metadata 1 epoch 1");
    assert_eq!(script.leader.ack_state(Offset::new(20)), AckState::NotEnoughReplicas);
    assert!(script.leader.check_min_isr().is_err());
}

#[test]
fn replicas_change_within_a_partition_epoch_but_isr_members_stay() {
    check("1,2", 1, "replicas 1,2,4\n fetch 3 at 10\n fetch 4 at 10", &["propose 1,2,4 on 0"]);
    check("1,2", 1, "replicas 1\n append 20\n fetch 2 at 15", &["watermark 15"]);
}

#[test]
fn fetch_from_non_replica_is_ignored() {
    check("1,2", 1, "append 20\n fetch 9 at 20", &[]);
}

#[test]
fn low_watermark_is_lowest_log_start_of_live_replicas() {
    let assignment = assignment("1,2,3", 0);
    let options = LeaderOptions { lag_max: Duration::from_secs(30), min_isr: 1, waits_for_sync: false };
    let (end, high_watermark) = (Offset::new(20), Offset::new(10));
    let mut leader = Leader::new(NodeId::new(1), Millis::new(0), &assignment, end, high_watermark, options);
    let low = |leader: &Leader, dead: i32| leader.low_watermark(Offset::new(9), |it| it.get() != dead);
    assert_eq!(low(&leader, 0), None, "no follower has reported yet");
    assert!(leader.update_follower_log_start(NodeId::new(2), Offset::new(4)));
    assert!(!leader.update_follower_log_start(NodeId::new(2), Offset::new(4)), "the offset is unchanged");
    assert!(!leader.update_follower_log_start(NodeId::new(7), Offset::new(4)), "not a replica");
    assert_eq!((low(&leader, 0), low(&leader, 3)), (None, Some(Offset::new(4))));
    assert!(leader.update_follower_log_start(NodeId::new(3), Offset::new(12)));
    assert_eq!((low(&leader, 0), low(&leader, 2)), (Some(Offset::new(4)), Some(Offset::new(9))));
}

#[test]
fn high_watermark_waits_for_leader_fsync_when_configured() {
    let options = LeaderOptions { lag_max: LAG_MAX, min_isr: 1, waits_for_sync: true };
    let (now, start) = (Millis::new(0), Offset::new(10));
    let mut leader = Leader::new(NodeId::new(1), now, &assignment("1", 0), start, start, options);
    let mut effects = Vec::new();
    leader.step(now, LeaderInput::Appended { end: Offset::new(15) }, &mut effects);
    assert_eq!((leader.high_watermark(), leader.ack_state(Offset::new(15))), (start, AckState::Waiting));
    leader.step(now, LeaderInput::Synced { end: Offset::new(12) }, &mut effects);
    assert_eq!(leader.high_watermark(), Offset::new(12));
    leader.step(now, LeaderInput::Synced { end: Offset::new(15) }, &mut effects);
    assert_eq!(leader.ack_state(Offset::new(15)), AckState::Done);
}

#[test]
fn late_result_with_another_leaders_isr_is_ignored() {
    let options = LeaderOptions { lag_max: LAG_MAX, min_isr: 1, waits_for_sync: false };
    let (now, start) = (Millis::new(0), Offset::new(10));
    let mut leader = Leader::new(NodeId::new(1), now, &assignment("1,2", 0), start, start, options);
    let late = AlterPartitionResult::Committed { isr: nodes("2"), partition_epoch: PartitionEpoch::new(5) };
    leader.step(now, LeaderInput::AlterPartitionCompleted(late), &mut Vec::new());
    assert_eq!(leader.isr().collect::<Vec<_>>(), nodes("1,2"));
    assert_eq!(leader.partition_epoch(), PartitionEpoch::new(0));
}
