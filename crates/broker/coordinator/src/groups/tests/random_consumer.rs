//! Randomized test of a group with members of both protocols, with failed appends and failovers.
//!
//! After each step, the log must replay to the current state and no partition may have two owners
//! ([`GroupHarness::check`]). In the end, well-behaved members must converge: the group is stable and every
//! subscribed partition has one owner.

use std::collections::BTreeSet;

use fastrand::Rng;
use proptest::prelude::*;
use wire::messages::ResponseKind;

use crate::groups::group::Group;
use crate::groups::settings::GroupSettings;
use crate::groups::testing::{GroupHarness, START_TIME};

const CONSUMERS: [&str; 4] = ["a", "b", "c", "d"];
const CLASSIC: [&str; 2] = ["y", "z"];
const TOPICS: [&str; 6] =
    ["topics t:4 u:2", "topics t:4", "topics t:5 u:2 v:1", "topics u:1", "topics t:2@x u:2", "topics"];

/// Returns the next command: usually a normal request, sometimes a random action.
fn step(harness: &GroupHarness, rng: &mut Rng) -> String {
    let consumer = CONSUMERS[rng.usize(..CONSUMERS.len())];
    let classic = CLASSIC[rng.usize(..CLASSIC.len())];
    match rng.u8(..48) {
        0..18 => format!("hb {consumer} own{}", instance(consumer)),
        18..21 => format!("hb {consumer} {}{}", subscription(rng), instance(consumer)),
        21 => format!("hb {consumer} epoch=0{}", instance(consumer)),
        22 => format!("hb {consumer} leave{}", instance(consumer)),
        23 => "hb d away instance=i".to_owned(),
        24 => format!("hb {consumer} epoch={}", rng.i32(0..9)),
        25..31 => classic_step(harness, classic),
        31 => format!("join {classic} v3"),
        32 => format!("sync {classic}"),
        33 => format!("leave {classic}"),
        34 => format!("commit {consumer} t-0={}", rng.u16(..)),
        35..39 => TOPICS[rng.usize(..TOPICS.len())].to_owned(),
        39..42 => format!("pass {}", [1, 500, 3000, 12_000, 46_000][rng.usize(..5)]),
        42 => format!("fail {}", ["unavailable", "deposed", "large"][rng.usize(..3)]),
        43 => "hold".to_owned(),
        44..47 => "release".to_owned(),
        _ => ["reload", "depose"][rng.usize(..2)].to_owned(),
    }
}

/// Client `d` is a static member.
fn instance(client: &str) -> &'static str {
    if client == "d" { " instance=i" } else { "" }
}

fn subscription(rng: &mut Rng) -> &'static str {
    ["topics=t own", "topics=t,u own", "regex=[tu] topics= own", "regex= topics=u own", "assignor=range"]
        [rng.usize(..5)]
}

/// Returns a classic client's next request, based on its last response.
fn classic_step(harness: &GroupHarness, client: &str) -> String {
    let last = harness.responses.iter().rev().find(|(name, response)| {
        let classic = matches!(
            response,
            ResponseKind::JoinGroup(_) | ResponseKind::SyncGroup(_) | ResponseKind::Heartbeat(_)
        );
        name == client && classic
    });
    let rejoin = |code: i16| match code {
        // After REBALANCE_IN_PROGRESS (27), rejoin with the owned partitions. Otherwise join as a new member.
        27 => format!("join {client} v3 own"),
        _ => format!("join {client} v3 id="),
    };
    match last.map(|(_, response)| response) {
        Some(ResponseKind::JoinGroup(response)) if response.error_code == 0 => format!("sync {client}"),
        Some(ResponseKind::SyncGroup(response)) if response.error_code == 0 => format!("beat {client}"),
        Some(ResponseKind::Heartbeat(response)) if response.error_code == 0 => format!("beat {client}"),
        Some(ResponseKind::JoinGroup(response)) => rejoin(response.error_code),
        Some(ResponseKind::SyncGroup(response)) => rejoin(response.error_code),
        Some(ResponseKind::Heartbeat(response)) => rejoin(response.error_code),
        _ => rejoin(0),
    }
}

/// Runs well-behaved clients until the group converges.
fn converge(harness: &mut GroupHarness) {
    harness.log.failing = None;
    for line in ["release", "pass 400000", TOPICS[0]] {
        harness.run(line);
    }
    for _ in 0..40 {
        for client in ["a", "b", "d"] {
            harness.run(&format!("hb {client} own{}", instance(client)));
        }
        for client in CLASSIC {
            if !harness.waiting.values().any(|(name, ..)| name == client) {
                let line = classic_step(harness, client);
                harness.run(&line);
            }
        }
        harness.run("pass 1100");
    }
}

/// Runs one seed and returns the number of heartbeat responses with an assignment.
fn run_seed(seed: u64, steps: usize) -> usize {
    let mut rng = Rng::with_seed(seed);
    let mut harness = GroupHarness::new(GroupSettings::default());
    harness.run(TOPICS[0]);
    for _ in 0..steps {
        let is_pending = |client: &str| harness.waiting.values().any(|(name, ..)| name == client);
        let line = step(&harness, &mut rng);
        if !line.split(' ').nth(1).is_some_and(is_pending) {
            harness.run(&line);
        }
    }
    converge(&mut harness);
    let transcript = || harness.transcript[harness.transcript.len().saturating_sub(80)..].join("\n");
    let (_, group) = harness.shard.groups().next().expect("the group exists");
    let Group::Consumer(live) = group else { panic!("not a consumer group\n{}", transcript()) };
    let group = live.group();
    assert_eq!(group.state(), "Stable", "at {}\n{}", harness.clock - START_TIME, transcript());
    let mut owned = BTreeSet::new();
    for (id, _) in group.members() {
        owned.extend(group.current(id).owned_partitions());
    }
    let subscribed = group.topics();
    let all: usize = [("t", 4), ("u", 2)]
        .iter()
        .filter(|(name, _)| subscribed.contains(name))
        .map(|(_, count)| count)
        .sum();
    assert_eq!(owned.len(), all, "{}", transcript());
    let has_assignment = |(_, response): &&(String, ResponseKind)| matches!(response, ResponseKind::ConsumerGroupHeartbeat(actual) if actual.assignment.is_some());
    harness.responses.iter().filter(has_assignment).count()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, ..ProptestConfig::default() })]

    #[test]
    fn partitions_have_one_owner_and_the_group_converges(seed in any::<u64>()) {
        run_seed(seed, 120);
    }
}

#[test]
fn random_runs_make_progress() {
    let assignments: usize = (0..6).map(|seed| run_seed(seed, 150)).sum();
    assert!(assignments > 100, "{assignments}");
}
