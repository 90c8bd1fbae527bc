//! The short campaign: a few hundred seeds, and the regression seeds.
//!
//! `cargo sim --seeds 5000` runs the long campaign.

use std::time::Duration;

use kastle_sim::campaign::{Campaign, CampaignReport, minimums};
use kastle_sim::faults::FaultKind;
use kastle_sim::operator::OperatorAction;
use kastle_sim::run::{RunOptions, run};

/// Regression seeds, each with the bug that it found. They run at full length. A change to the workload
/// changes what a seed does, so each bug also has a test next to the code.
const REGRESSIONS: &[(u64, &str)] = &[
    (3, "records of a topic with flush.messages=1 were read before they were synced"),
    (5, "a broker led based on metadata from before its restart; a follower looped on an empty truncation"),
    (12, "partition.metadata was partially written on a full disk"),
    (10342, "with a slow disk, the quorum requested a due snapshot endlessly"),
    (10765, "records that a follower had truncated came back after a power loss, below its recovery point"),
    (28, "a stopping node was not observed"),
    (979, "a controller that became active twice in an epoch generated the same topic IDs again"),
    (1600, "a batch was committed although the batch that it depended on had been rejected"),
    (93, "a node that stopped before it registered marked its shutdown as clean"),
    (202, "one corrupt log removed a broker from the ELR of its intact partitions too"),
    (144, "a transaction started under a clock that was ahead stayed open until that time"),
    (1982, "a power loss restored truncated records beneath those that replaced them"),
    (96, "compaction treated records as aborted because an earlier transaction of their producer was"),
    (1781, "a kill between a compaction and the first sync lost the older leader epochs"),
    (1786, "a power loss dropped a tombstone that the other replicas had already removed"),
    (2136, "a corrupt partition left the final read no time for the next one"),
    (2666, "a coordinator trusted a corrupt offset and skipped the records after it"),
    (3039, "a leader with a corrupt log kept the final group member from committing the other partitions"),
    (3636, "tombstones were removed while a replica that had lost power was still in the ISR"),
    (4096, "a gap from a power loss in a compacted log was mistaken for a gap from compaction"),
    (4381, "after a failed sync the next one was trusted, and a voter refused to start"),
    (3921, "the checker missed records appended in the step that deleted their topic"),
    (4435, "a late marker committed records that the producer's next transaction was about to abort"),
    (9002, "an offset left from one topic kept the offsets of later topics of that name from being deleted"),
    (30170, "the checker expected a node to recover that had exited because it could not register in time"),
    (454, "a broker waited for a leader of an epoch that was lost with its candidate's disk"),
    (1507, "the last leader was elected with a new, empty disk while another replica had its records"),
    (3593, "a retried marker arrived late and ended the producer's next transaction"),
    (
        3263,
        "replicas that failed before a leader with a new, empty disk were forgotten, and that leader was \
         elected",
    ),
    (
        100148,
        "a controller that was isolated for seconds reported a topic as missing that had been created since",
    ),
    (
        100477,
        "the checker counted the self-vote of a voter that lost its disk before any other node voted for it",
    ),
    (201329, "DeleteRecords was acknowledged without a member of the ELR, which then became the leader"),
];

/// Regression seeds that need tiered topics.
const TIERED_REGRESSIONS: &[(u64, &str)] = &[
    (2002, "readers of a tiered topic skipped records that retention had deleted before they were uploaded"),
    (122, "the checker dated a record before a power loss although it was acknowledged after it"),
    (
        169,
        "the last ISR member returned with an empty disk and led, and the other replicas deleted their \
         records",
    ),
];

/// Regression seeds that need an operator.
const OPERATOR_REGRESSIONS: &[(u64, &str)] = &[
    (
        159,
        "an old voter rejected the recovered quorum, because it did not know that its topics were committed",
    ),
    (8200111, "a reelected leader accepted a new producer's second batch after it had truncated the first"),
];

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn regression_seeds_pass() {
    let tiered = RunOptions { tiered: true, ..RunOptions::default() };
    let all = REGRESSIONS.iter().map(|bug| (bug, RunOptions::default()));
    let operator = RunOptions { operator: true, ..RunOptions::default() };
    let all = all.chain(OPERATOR_REGRESSIONS.iter().map(|bug| (bug, operator.clone())));
    for (&(seed, bug), options) in all.chain(TIERED_REGRESSIONS.iter().map(|bug| (bug, tiered.clone()))) {
        let outcome = run(seed, &options);
        let report = outcome.report.map(|report| report.to_string()).unwrap_or_default();
        assert!(outcome.violations.is_empty(), "seed {seed} once showed that {bug}\n{report}");
    }
}

/// Runs seeds of 20 simulated seconds, all of which must pass.
fn check(first: u64, count: u64, options: RunOptions) -> CampaignReport {
    let campaign = Campaign {
        first,
        count,
        options: RunOptions { length: Duration::from_secs(20), ..options },
        threads: std::thread::available_parallelism().map_or(1, usize::from),
        stop_at_failure: true,
    };
    let report = campaign.run(|_| ());
    if let Some(failure) = report.failures.first() {
        panic!("{}", failure.report.as_ref().map(ToString::to_string).unwrap_or_default());
    }
    report
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn forty_seeds_with_share_groups_pass() {
    check(2_000_000, 40, RunOptions { shares: true, ..RunOptions::default() });
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn twenty_seeds_with_tiered_topics_pass() {
    check(3_000_000, 20, RunOptions { tiered: true, ..RunOptions::default() });
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn twenty_seeds_with_voter_changes_in_an_idle_cluster_pass() {
    let faults = Some(vec![FaultKind::VoterChanges, FaultKind::VoterMoves, FaultKind::KillOne]);
    check(4_000_000, 20, RunOptions { faults, is_idle: true, ..RunOptions::default() });
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn twelve_seeds_with_quorum_recoveries_pass() {
    let faults = Some(vec![FaultKind::MajorityLost]);
    check(5_000_000, 12, RunOptions { faults, ..RunOptions::default() });
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn twelve_seeds_with_damaged_metadata_logs_pass() {
    let faults = Some(vec![FaultKind::MetadataDamaged, FaultKind::KillOne]);
    check(5_500_000, 12, RunOptions { faults, ..RunOptions::default() });
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn twenty_seeds_with_an_operator_pass() {
    check(6_000_000, 20, RunOptions { operator: true, ..RunOptions::default() });
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn forty_seeds_with_the_trash_pass() {
    let actions = Some(OperatorAction::TRASH.to_vec());
    check(7_000_000, 40, RunOptions { operator: true, actions, ..RunOptions::default() });
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn two_hundred_seeds_pass_and_reach_the_minimum_coverage() {
    let report = check(1_000_000, 200, RunOptions::default());
    let coverage = report.coverage.require(&minimums(report.seeds));
    assert!(coverage.is_ok(), "{}\n{}", coverage.unwrap_err().join("\n"), report.coverage);
}
