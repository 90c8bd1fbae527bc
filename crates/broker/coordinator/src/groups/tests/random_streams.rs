//! Randomized test of a streams group, with failed appends, failovers and topic changes.
//!
//! After each step, the log must replay to the current state and no task may be active twice
//! ([`GroupHarness::check`]). In the end, well-behaved members must converge: the group is stable, and every task is
//! active once and has its standby.

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use model::Bounded;
use proptest::prelude::*;
use wire::messages::ResponseKind;

use crate::groups::group::Group;
use crate::groups::settings::{GroupSettings, StreamsSettings};
use crate::groups::streams::TaskRole;
use crate::groups::testing::{GroupHarness, START_TIME};

/// The first two members are in the same process.
const MEMBERS: [(&str, &str); 5] = [
    ("a", "process=p"),
    ("b", "process=p"),
    ("c", "process=q"),
    ("d", "process=r instance=i"),
    ("e", "process=s"),
];
const TOPOLOGY: &str = "reads=s:t,>r,+c/u:<r,+k";
const TOPICS: [&str; 5] = [
    "topics t:4 r:4 c:4 k:4",
    "topics t:4 r:4 c:4",
    "topics r:4 c:4 k:4",
    "topics t:5 r:5 c:5 k:5",
    "topics t:3 r:4 c:4 k:4",
];
const TASKS: usize = 8;

fn heartbeat((member, identity): (&str, &str), rest: &str) -> String {
    format!("stream {member} {identity} {TOPOLOGY} {rest}")
}

/// Returns the next command: usually a normal heartbeat, sometimes a random action.
fn step(rng: &mut Rng) -> String {
    let member = MEMBERS[rng.usize(..MEMBERS.len())];
    match rng.u8(..40) {
        0..22 => heartbeat(member, "own"),
        22 => heartbeat(member, "epoch=0"),
        23 => heartbeat(member, "leave"),
        24 => heartbeat(MEMBERS[3], "away"),
        25 => heartbeat(member, &format!("epoch={}", rng.i32(0..9))),
        26 => format!("commit {} gen={} t-0={}", member.0, rng.i32(0..9), rng.u16(..)),
        27..31 => TOPICS[rng.usize(..TOPICS.len())].to_owned(),
        31..34 => format!("pass {}", [1, 500, 3000, 12_000, 46_000][rng.usize(..5)]),
        34 => format!("fail {}", ["unavailable", "deposed", "large"][rng.usize(..3)]),
        35 => "hold".to_owned(),
        36..39 => "release".to_owned(),
        _ => ["reload", "depose"][rng.usize(..2)].to_owned(),
    }
}

/// Runs well-behaved members until the group converges.
fn converge(harness: &mut GroupHarness) {
    harness.log.failing = None;
    for line in ["release", "pass 400000", TOPICS[0]] {
        harness.run(line);
    }
    for _ in 0..40 {
        for member in MEMBERS {
            harness.run(&heartbeat(member, "own"));
        }
        harness.run("pass 1100");
    }
}

fn settings() -> GroupSettings {
    let streams = StreamsSettings {
        initial_rebalance_delay: Duration::from_secs(1),
        standby_replicas: Bounded { default: 1, min: 0, max: 2 },
        ..StreamsSettings::default()
    };
    GroupSettings { streams, ..GroupSettings::default() }
}

/// Runs one seed and returns the number of heartbeat responses with tasks.
fn run_seed(seed: u64, steps: usize) -> usize {
    let mut rng = Rng::with_seed(seed);
    let mut harness = GroupHarness::new(settings());
    harness.run(TOPICS[0]);
    for _ in 0..steps {
        let line = step(&mut rng);
        let is_pending = |client: &str| harness.waiting.values().any(|(name, ..)| name == client);
        if !line.split(' ').nth(1).is_some_and(is_pending) {
            harness.run(&line);
        }
    }
    converge(&mut harness);
    let transcript = || harness.transcript[harness.transcript.len().saturating_sub(80)..].join("\n");
    let (_, group) = harness.shard.groups().next().expect("the group exists");
    let Group::Streams(live) = group else { panic!("not a streams group\n{}", transcript()) };
    let group = live.group();
    assert_eq!(group.state(), "Stable", "at {}\n{}", harness.clock - START_TIME, transcript());
    let mut held: BTreeMap<TaskRole, usize> = BTreeMap::new();
    for (id, _) in group.members() {
        group.current(id).held().for_each(|(role, _)| *held.entry(role).or_default() += 1);
    }
    let expected = BTreeMap::from([(TaskRole::Active, TASKS), (TaskRole::Standby, TASKS)]);
    assert_eq!(held, expected, "{}", transcript());
    let has_tasks = |(_, response): &&(String, ResponseKind)| matches!(response, ResponseKind::StreamsGroupHeartbeat(actual) if actual.active_tasks.is_some());
    harness.responses.iter().filter(has_tasks).count()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, ..ProptestConfig::default() })]

    #[test]
    fn tasks_are_active_once_and_the_group_converges(seed in any::<u64>()) {
        run_seed(seed, 120);
    }
}

#[test]
fn random_runs_make_progress() {
    let assignments: usize = (0..6).map(|seed| run_seed(seed, 150)).sum();
    assert!(assignments > 100, "{assignments}");
}
