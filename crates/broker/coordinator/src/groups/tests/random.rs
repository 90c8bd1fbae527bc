//! Randomized test of classic groups, with failed appends and failovers.
//!
//! After each step, the log must replay to the current state ([`GroupHarness::check`]). The responses must show that
//! no committed offset goes back, that all assignments of a generation come from one leader, and that every
//! request completes.

use std::collections::BTreeMap;

use fastrand::Rng;
use proptest::prelude::*;
use wire::messages::ResponseKind;

use crate::groups::settings::GroupSettings;
use crate::groups::testing::{GroupHarness, label};

const CLIENTS: [&str; 5] = ["a", "b", "c", "d", "e"];

/// The next request of a well-behaved client.
#[derive(Clone, Copy, Default, PartialEq)]
enum NextRequest {
    #[default]
    Join,
    Sync,
    Heartbeat,
}

/// Checks the responses that clients receive.
struct ResponseChecker {
    checked: usize,
    next_requests: BTreeMap<String, NextRequest>,
    /// The leader that computed each generation's assignment.
    leaders: BTreeMap<i32, String>,
    next_offset: i64,
    acknowledged: i64,
    joins: usize,
    assignments: usize,
}

/// Returns the next command: usually the client's expected request, sometimes a random action.
fn step(harness: &mut GroupHarness, checker: &mut ResponseChecker, rng: &mut Rng) -> String {
    let client = CLIENTS[rng.usize(..CLIENTS.len())];
    let is_pending = harness.waiting.values().any(|(name, ..)| name == client);
    match rng.u8(..40) {
        0..20 if is_pending => format!("pass {}", rng.u16(1..2000)),
        0..20 => match checker.next_requests.get(client).copied().unwrap_or_default() {
            NextRequest::Join => join(client, rng),
            NextRequest::Sync => sync(client, harness),
            NextRequest::Heartbeat => format!("beat {client}{}", instance(client)),
        },
        20 | 21 => join(client, rng),
        22 => sync(client, harness),
        23 => format!("leave {client}"),
        24..28 => {
            checker.next_offset += 1;
            format!("commit {client}{} t-0={}", instance(client), checker.next_offset)
        }
        28 | 29 => "fetch t-0".to_owned(),
        30 => "fetch stable t-0".to_owned(),
        31..33 => format!("pass {}", [1, 500, 3000, 12_000][rng.usize(..4)]),
        33 => format!("fail {}", ["unavailable", "deposed", "large"][rng.usize(..3)]),
        34 => "hold".to_owned(),
        35..38 => "release".to_owned(),
        _ if rng.u8(..3) == 0 => ["reload", "depose"][rng.usize(..2)].to_owned(),
        _ => format!("beat {client}{}", instance(client)),
    }
}

/// Client `e` is a static member.
fn instance(client: &str) -> &'static str {
    if client == "e" { " instance=i" } else { "" }
}

fn join(client: &str, rng: &mut Rng) -> String {
    let protocols = ["range", "range,sticky", "sticky,range"][rng.usize(..3)];
    let version = [3, 4, 8, 9][rng.usize(..4)];
    let rebalance = [5000, 60_000][rng.usize(..2)];
    format!("join {client} v{version} protocols={protocols} rebalance={rebalance}{}", instance(client))
}

/// Returns a SyncGroup whose assignments name their generation and the member that computed them.
fn sync(client: &str, harness: &GroupHarness) -> String {
    let own = harness.clients.get(client).cloned().unwrap_or_default();
    let existing = harness
        .clients
        .values()
        .map(|client_state| label(&client_state.member))
        .filter(|id| id.contains('.'));
    let assignment = |id| format!(" {id}={}/{}", own.generation, label(&own.member));
    format!("sync {client}{}{}", instance(client), existing.map(assignment).collect::<String>())
}

impl ResponseChecker {
    fn new() -> Self {
        Self {
            checked: 0,
            next_requests: BTreeMap::new(),
            leaders: BTreeMap::new(),
            next_offset: 0,
            acknowledged: -1,
            joins: 0,
            assignments: 0,
        }
    }

    /// Checks the responses since the last call.
    fn check_responses(&mut self, harness: &GroupHarness, line: &str) {
        for (client, response) in &harness.responses[self.checked..] {
            match response {
                ResponseKind::JoinGroup(r) => {
                    self.joins += usize::from(r.error_code == 0);
                    self.set_next(client, r.error_code, NextRequest::Sync);
                }
                ResponseKind::SyncGroup(r) => {
                    if r.error_code == 0 && !r.assignment.is_empty() {
                        self.check_assignment(client, std::str::from_utf8(&r.assignment).expect("ours"));
                    }
                    self.set_next(client, r.error_code, NextRequest::Heartbeat);
                }
                ResponseKind::Heartbeat(r) if r.error_code != 0 => {
                    self.set_next(client, r.error_code, NextRequest::Join)
                }
                ResponseKind::OffsetCommit(r) => {
                    let code = r.topics[0].partitions[0].error_code;
                    if code == 0 && line.starts_with("commit") {
                        self.acknowledged = self.next_offset;
                    }
                }
                ResponseKind::OffsetFetch(r) if r.groups[0].error_code == 0 => {
                    let actual = r.groups[0].topics[0].partitions[0].committed_offset;
                    let went_back = actual < self.acknowledged && line.starts_with("fetch");
                    assert!(!went_back, "an offset went back\n{}", harness.transcript.join("\n"));
                    // An offset that was fetched once must not go back either.
                    self.acknowledged = self.acknowledged.max(actual);
                }
                _ => {}
            }
        }
        self.checked = harness.responses.len();
    }

    fn set_next(&mut self, client: &str, code: i16, next: NextRequest) {
        self.next_requests.insert(client.to_owned(), if code == 0 { next } else { NextRequest::Join });
    }

    fn check_assignment(&mut self, client: &str, assignment: &str) {
        let (generation, leader) = assignment.split_once('/').expect("a generation and its leader");
        let generation = generation.parse().expect("a generation");
        let existing = self.leaders.entry(generation).or_insert_with(|| leader.to_owned());
        assert_eq!(existing, leader, "{client}: two leaders assigned generation {generation}");
        self.assignments += 1;
    }
}

/// Runs one seed and returns the number of successful joins and assignments.
fn run_seed(seed: u64, steps: usize) -> (usize, usize) {
    let mut rng = Rng::with_seed(seed);
    let mut harness = GroupHarness::new(GroupSettings::default());
    let mut checker = ResponseChecker::new();
    let mut generation = 0;
    for _ in 0..steps {
        let line = step(&mut harness, &mut checker, &mut rng);
        harness.run(&line);
        checker.check_responses(&harness, &line);
        // After a failover, a generation without a delivered assignment may be reused.
        let now = harness.shard.groups().next().map_or(0, |(_, group)| match group {
            crate::groups::group::Group::Classic(group) => group.generation(),
            _ => unreachable!("only classic groups are created"),
        });
        assert!(now >= generation || line == "reload" || line == "depose", "a generation went back");
        generation = now;
    }
    harness.log.failing = None;
    harness.run("release");
    // Longer than the longest timeout, which is that of a first join.
    harness.run("pass 400000");
    let transcript = harness.transcript.join("\n");
    assert!(harness.waiting.is_empty(), "requests never completed: {:?}\n{transcript}", harness.waiting);
    (checker.joins, checker.assignments)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn acknowledged_state_is_never_lost(seed in any::<u64>()) {
        run_seed(seed, 150);
    }
}

#[test]
fn random_runs_make_progress() {
    let (joins, assignments) =
        (0..25).map(|seed| run_seed(seed, 300)).fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1));
    assert!(joins > 300 && assignments > 100, "{joins} joins, {assignments} assignments");
}
