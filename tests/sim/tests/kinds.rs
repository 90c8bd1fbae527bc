//! Tests that every kind of fault has an observable effect.

use std::time::Duration;

use checker::coverage::Event;
use kastle_sim::faults::FaultKind;
use kastle_sim::run::{RunOptions, RunOutcome, run};
use world::disk::DiskCounts;

/// Number of runs in which a kind must show an effect.
const ATTEMPTS: u64 = 6;

fn sum_over_disks(outcome: &RunOutcome, count: impl Fn(&DiskCounts) -> u64) -> u64 {
    outcome.effects.disks.iter().map(count).sum()
}

/// Returns the size of this kind's observed effect.
fn effect(kind: FaultKind, outcome: &RunOutcome) -> u64 {
    let network = &outcome.effects.network;
    match kind {
        FaultKind::KillOne | FaultKind::KillMajority | FaultKind::KillAll => {
            sum_over_disks(outcome, |disk| disk.process_crashes)
        }
        FaultKind::LongOutage => {
            outcome.coverage.get(Event::SnapshotInstalled) + outcome.coverage.get(Event::Fence)
        }
        FaultKind::PowerOne | FaultKind::PowerMany => {
            sum_over_disks(outcome, |disk| disk.lost_bytes + disk.lost_names)
        }
        FaultKind::Pause => outcome.coverage.get(Event::Fence),
        FaultKind::Stall => outcome.effects.stalls,
        FaultKind::PartitionOne
        | FaultKind::PartitionRing
        | FaultKind::PartitionOneWay
        | FaultKind::PartitionClients => network.retransmitted,
        FaultKind::Delay | FaultKind::SlowLinks => network.delayed,
        FaultKind::Loss => network.lost,
        FaultKind::ClockJump | FaultKind::ClockDrift => outcome.effects.clock_error_ms,
        FaultKind::DiskSlow => sum_over_disks(outcome, |disk| disk.slow_operations),
        FaultKind::DiskFull => sum_over_disks(outcome, |disk| disk.rejected_writes + disk.partial_writes),
        FaultKind::DiskReadOnly => sum_over_disks(outcome, |disk| disk.rejected_writes),
        FaultKind::SyncFails => sum_over_disks(outcome, |disk| disk.failed_syncs),
        FaultKind::BitFlip | FaultKind::ReplicaDamaged => sum_over_disks(outcome, |disk| disk.edits),
        FaultKind::MetadataDamaged => sum_over_disks(outcome, |disk| disk.flips),
        FaultKind::DiskLost => sum_over_disks(outcome, |disk| disk.replaced),
        FaultKind::FormattedStandalone => outcome.effects.second_quorums,
        FaultKind::MajorityLost => outcome.effects.recoveries,
        FaultKind::LogsRemoved => sum_over_disks(outcome, |disk| disk.removed),
        FaultKind::SplitFailover => sum_over_disks(outcome, |disk| disk.process_crashes).saturating_sub(1),
        FaultKind::VoterLeaves => outcome.effects.leaves,
        FaultKind::VoterChanges => outcome.effects.voter_changes,
        FaultKind::VoterMoves => outcome.effects.moves,
        FaultKind::StoreOutage => outcome.effects.store.rejected,
        FaultKind::StoreFails => outcome.effects.store.failed_but_applied.min(outcome.effects.store.late),
        FaultKind::StoreLies => outcome.effects.store.lies,
        FaultKind::StoreMisplaced => outcome.effects.store.misplaced,
        FaultKind::RollingRestart => outcome.coverage.get(Event::ControlledShutdown),
    }
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn every_kind_has_an_effect() {
    for kind in FaultKind::ALL {
        let options =
            RunOptions { length: Duration::from_secs(20), faults: Some(vec![kind]), ..RunOptions::default() };
        let has_effect = (0..ATTEMPTS).any(|seed| effect(kind, &run(seed, &options)) > 0);
        assert!(has_effect, "{kind} had no effect in {ATTEMPTS} runs");
    }
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn without_faults_there_are_no_effects() {
    let options =
        RunOptions { length: Duration::from_secs(20), faults: Some(Vec::new()), ..RunOptions::default() };
    let outcome = run(1, &options);
    assert!(outcome.violations.is_empty(), "{:?}", outcome.violations);
    let kinds = [
        FaultKind::KillOne,
        FaultKind::PowerOne,
        FaultKind::Pause,
        FaultKind::PartitionOne,
        FaultKind::Loss,
        FaultKind::ClockJump,
    ];
    let kinds = kinds.into_iter().chain([
        FaultKind::DiskSlow,
        FaultKind::DiskFull,
        FaultKind::SyncFails,
        FaultKind::BitFlip,
    ]);
    for kind in kinds {
        assert_eq!(effect(kind, &outcome), 0, "{kind}");
    }
}
