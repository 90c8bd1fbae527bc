//! Mutation tests of the simulation itself: each injected bug must be caught within a few seeds.
//!
//! `cargo sim --mutant all --seeds 500` tests all mutants.

use std::time::Duration;

use kastle_sim::campaign::{Campaign, test_mutants};
use kastle_sim::faults::FaultKind;
use kastle_sim::mutant::Mutant;
use kastle_sim::run::RunOptions;

#[track_caller]
fn assert_all_caught(mutants: &[Mutant], campaign: &Campaign) {
    let results = test_mutants(mutants, campaign, |_| ());
    let survivors: Vec<Mutant> =
        results.iter().filter(|it| it.detected_by.is_none()).map(|it| it.mutant).collect();
    assert!(survivors.is_empty(), "survived {} seeds: {survivors:?}", campaign.count);
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn injected_bugs_are_caught() {
    let mutants = [
        Mutant::VoteNotPersisted,
        Mutant::DamagedVoterVotes,
        Mutant::VoterChangeAckedEarly,
        Mutant::StaleLeaderChangesVoters,
        Mutant::RejectingVoterInSync,
        Mutant::AnnouncedAddressIgnored,
        Mutant::HealthyVoterBlamed,
        Mutant::ForeignLeaderFollowed,
        Mutant::LateHeartbeatDropped,
        Mutant::AckedBeforeWatermark,
        Mutant::MinIsrIgnored,
        Mutant::IsrCountedBeforeCommitted,
        Mutant::SequenceUnchecked,
        Mutant::CoalescedOffsetsShared,
        Mutant::MissingLogLeads,
        Mutant::SharedRecordsConfused,
        Mutant::ShareDeliveryUncounted,
        Mutant::ShareAddedPartitionSkipped,
        Mutant::UncopiedDeleted,
        Mutant::DeposedManifestCounts,
        Mutant::DeletionNotStored,
        Mutant::MissingManifestTrusted,
        Mutant::LocationUnchecked,
    ];
    let campaign = Campaign {
        first: 0,
        count: 60,
        options: RunOptions::default(),
        // Most mutants are caught by their first seed, so parallel seeds would be wasted.
        threads: 1,
        stop_at_failure: true,
    };
    assert_all_caught(&mutants, &campaign);
}

/// Few seeds split decisions on their own, so this test selects its fault.
#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn a_registration_before_its_cleanup_is_caught() {
    let options = RunOptions {
        length: Duration::from_secs(20),
        faults: Some(vec![FaultKind::SplitFailover]),
        ..RunOptions::default()
    };
    let campaign = Campaign { first: 0, count: 30, options, threads: 1, stop_at_failure: true };
    let results = test_mutants(&[Mutant::RegisteredBeforeCleanup], &campaign, |_| ());
    assert!(results[0].detected_by.is_some(), "it survived 30 seeds");
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn bugs_of_quorum_recovery_are_caught() {
    let options = RunOptions { length: Duration::from_secs(10), ..RunOptions::default() };
    let campaign = Campaign { first: 0, count: 40, options, threads: 1, stop_at_failure: true };
    let mutants = [Mutant::OldVoterAccepted, Mutant::RecoveryTrustsLeaders, Mutant::RecoveryReusesEpochs];
    assert_all_caught(&mutants, &campaign);
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn bugs_of_the_trash_are_caught() {
    let options = RunOptions { length: Duration::from_secs(10), ..RunOptions::default() };
    let campaign = Campaign { first: 0, count: 60, options, threads: 1, stop_at_failure: true };
    let mutants = [
        Mutant::DeletedTopicBypassesTrash,
        Mutant::ChangedRetentionIsRoutine,
        Mutant::RestorePicksWorstCopy,
        Mutant::RestoreSkipsVerification,
        Mutant::RestoreTrustsSource,
        Mutant::UnrestoredFollowerInSync,
        Mutant::RestoreCommitsTransactions,
        Mutant::RestoreAbortsCommitted,
        Mutant::RestoreDropsOffsets,
        Mutant::MissedPurgeForgotten,
    ];
    assert_all_caught(&mutants, &campaign);
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn bugs_that_need_an_operator_are_caught() {
    let options = RunOptions { length: Duration::from_secs(10), ..RunOptions::default() };
    let campaign = Campaign { first: 0, count: 30, options, threads: 1, stop_at_failure: true };
    let mutants = [
        Mutant::FoundedBesideLogs,
        Mutant::MissingDirServedEmpty,
        Mutant::LeaderlessElrCleared,
        Mutant::UncleanElectsFirstReplica,
        Mutant::RemoteContentAssumed,
        Mutant::RecoveredTieringPurged,
        Mutant::RecoveryElectsCopy,
        Mutant::UncleanElectionForgotten,
        Mutant::UploadsAssumedPresent,
        Mutant::UploadsAssumedIntact,
        Mutant::RejectedBatchOvertaken,
    ];
    assert_all_caught(&mutants, &campaign);
}
