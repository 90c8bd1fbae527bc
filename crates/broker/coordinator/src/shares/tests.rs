//! Scripted tests of the share shard. The expected error codes are those of Kafka 4.4.

use std::time::Duration;

use super::settings::ShareCoordinatorSettings;
use super::testing::{ShareHarness, check, check_with};

fn snapshot_every(updates_per_snapshot: u32) -> ShareCoordinatorSettings {
    ShareCoordinatorSettings { updates_per_snapshot, ..ShareCoordinatorSettings::default() }
}

#[test]
fn state_is_initialized_read_written_summarized_and_deleted() {
    check(
        "
        summary g-0
        > g-0: epoch=0 leader=0 start=-1 done=-1
        init g-0 epoch=1
        > g-0: initialized
        read g-0 leader=3
        > g-0: epoch=1 start=-1
        write g-0 leader=3 epoch=1 start=10 done=2 12-13/2/1
        > g-0: written
        write g-0 leader=3 epoch=1 start=10 done=3 10-10/0/1 14-14/4/5
        > g-0: written
        read g-0 leader=3
        > g-0: epoch=1 start=10 10-10/0/1 12-13/2/1 14-14/4/5
        summary g-0
        > g-0: epoch=1 leader=3 start=10 done=3
        reload
        read g-0 leader=4
        > g-0: epoch=1 start=10 10-10/0/1 12-13/2/1 14-14/4/5
        delete g-0
        > g-0: deleted
        delete g-0
        > g-0: deleted
        read g-0 leader=4
        > g-0: INVALID_REQUEST
        ",
    );
}

#[test]
fn invalid_requests_are_rejected() {
    check(
        "
        read g-0
        > g-0: INVALID_REQUEST
        write g-0
        > g-0: INVALID_REQUEST
        init g-~1
        > g-~1: INVALID_REQUEST
        init g-10 epoch=1
        > g-10: UNKNOWN_TOPIC_OR_PARTITION
        init g-0 epoch=-1
        > g-0: INVALID_REQUEST
        init g-0 epoch=1
        > g-0: initialized
        read g-0 leader=-1
        > g-0: INVALID_REQUEST
        write g-0 epoch=-1
        > g-0: INVALID_REQUEST
        write g-0 epoch=1 9-8/2/1
        > g-0: INVALID_REQUEST
        summary g-10
        > g-10: UNKNOWN_TOPIC_OR_PARTITION
        delete g-10
        > g-10: UNKNOWN_TOPIC_OR_PARTITION
        ",
    );
}

#[test]
fn stale_leader_and_state_epochs_are_fenced() {
    check(
        "
        init g-0 epoch=1 start=0
        > g-0: initialized
        read g-0 leader=3
        > g-0: epoch=1 start=0
        read g-0 leader=5
        > g-0: epoch=1 start=0
        read g-0 leader=3
        > g-0: FENCED_LEADER_EPOCH
        write g-0 leader=3 epoch=1 0-0/2/1
        > g-0: FENCED_LEADER_EPOCH
        init g-0 epoch=2 start=7
        > g-0: initialized
        write g-0 leader=5 epoch=1 0-0/2/1
        > g-0: FENCED_STATE_EPOCH
        init g-0 epoch=1 start=0
        > g-0: FENCED_STATE_EPOCH
        reload
        write g-0 leader=3 epoch=2 0-0/2/1
        > g-0: FENCED_LEADER_EPOCH
        read g-0 leader=5
        > g-0: epoch=2 start=7
        ",
    );
}

#[test]
fn repeated_initialization_keeps_progress() {
    check(
        "
        init g-0 epoch=1
        > g-0: initialized
        write g-0 epoch=1 start=3 4-4/2/1
        > g-0: written
        init g-0 epoch=1
        > g-0: initialized
        read g-0
        > g-0: epoch=1 start=3 4-4/2/1
        init g-0 epoch=1 start=0
        > g-0: initialized
        read g-0
        > g-0: epoch=1 start=0
        ",
    );
}

#[test]
fn responses_wait_for_the_commit() {
    check(
        "
        init g-0 epoch=1 start=0
        > g-0: initialized
        hold
        write g-0 epoch=1 start=0 0-4/2/1
        read g-0
        release
        > g-0: written
        > g-0: epoch=1 start=0 0-4/2/1
        hold
        write g-0 epoch=1 start=0 5-9/2/1
        read g-0
        depose
        > g-0: NOT_COORDINATOR
        > g-0: NOT_COORDINATOR
        release
        read g-0
        > g-0: epoch=1 start=0 0-4/2/1
        hold
        write g-0 epoch=1 start=0 5-9/2/1
        pass 5000
        > g-0: COORDINATOR_NOT_AVAILABLE
        release
        fail unavailable
        write g-0 epoch=1 start=0 6-9/4/1
        > g-0: COORDINATOR_NOT_AVAILABLE
        read g-0
        > g-0: epoch=1 start=0 0-9/2/1
        ",
    );
}

#[test]
fn snapshot_follows_the_configured_number_of_updates() {
    check_with(
        snapshot_every(2),
        "
        init g-0 epoch=1 start=0
        > g-0: initialized
        write g-0 epoch=1 start=0 0-0/2/1
        > g-0: written
        write g-0 epoch=1 start=0 1-1/2/1
        > g-0: written
        write g-0 epoch=1 start=0 2-2/0/1
        > g-0: written
        write g-0 epoch=1 start=2 2-2/2/2
        > g-0: written
        log
        > 0 g-0 snapshot 0
        > 1 g-0 update 0-0/2/1
        > 2 g-0 update 1-1/2/1
        > 3 g-0 snapshot 1 0-1/2/1 2-2/0/1
        > 4 g-0 update 2-2/2/2
        ",
    );
}

#[test]
fn records_are_pruned_once_their_replacement_is_committed() {
    let settings = ShareCoordinatorSettings {
        updates_per_snapshot: 0,
        snapshot_interval: Duration::from_secs(3600),
        ..ShareCoordinatorSettings::default()
    };
    check_with(
        settings,
        "
        init g-0 epoch=1 start=0
        > g-0: initialized
        init h-0 epoch=1 start=0
        > h-0: initialized
        write g-0 epoch=1 start=1
        > g-0: written
        pass 300000
        > deleted below 1
        hold
        write h-0 epoch=1 start=1
        pass 300000
        > h-0: COORDINATOR_NOT_AVAILABLE
        release
        pass 300000
        > deleted below 2
        log
        > 2 g-0 snapshot 1
        > 3 h-0 snapshot 1
        reload
        read g-0
        > g-0: epoch=1 start=1
        delete g-0
        > g-0: deleted
        delete h-0
        > h-0: deleted
        pass 300000
        > deleted below 6
        reload
        summary g-0
        > g-0: epoch=0 leader=0 start=-1 done=-1
        ",
    );
}

#[test]
fn old_snapshots_are_rewritten_until_all_states_are_idle() {
    check(
        "
        init g-0 epoch=1 start=0
        > g-0: initialized
        init h-0 epoch=1 start=0
        > h-0: initialized
        write h-0 epoch=1 start=0 0-0/2/1
        > h-0: written
        pass 300000
        pass 300000
        > deleted below 3
        log
        > 3 g-0 snapshot 1
        > 4 h-0 snapshot 1 0-0/2/1
        pass 3000000
        log
        > 3 g-0 snapshot 1
        > 4 h-0 snapshot 1 0-0/2/1
        ",
    );
}

#[test]
fn deleting_a_topic_deletes_its_states() {
    check(
        "
        init g-0 epoch=1 start=0
        > g-0: initialized
        init h-3 epoch=1 start=0
        > h-3: initialized
        delete-topic
        log
        > 0 g-0 snapshot 0
        > 1 h-3 snapshot 0
        > 2 g-0 tombstone
        > 3 h-3 tombstone
        ",
    );
}

#[test]
fn missed_topic_deletion_is_applied_after_loading() {
    let mut harness = ShareHarness::new(ShareCoordinatorSettings::default());
    harness.run("init g-0 epoch=1 start=0");
    harness.log.fail("deposed");
    harness.run("delete-topic");
    assert_eq!(harness.shard.states().count(), 1);
    harness.run("reload");
    assert_eq!(harness.shard.states().count(), 0);
}

/// Random failovers, each of which loses the uncommitted records.
#[test]
fn acknowledged_writes_survive_failovers() {
    for seed in 0..200 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut harness = ShareHarness::new(snapshot_every(rng.u32(0..4)));
        harness.run("init g-0 epoch=1 start=0");
        let mut accepted = [false; 40];
        for _ in 0..60 {
            match rng.u8(0..10) {
                0 => harness.run("hold"),
                1 => harness.run("release"),
                2 => harness.run("depose"),
                3 => harness.run("reload"),
                4 => harness.run("pass 200000"),
                _ => {
                    let offset = rng.usize(0..accepted.len());
                    let printed = harness.transcript.len();
                    harness.run(&format!("write g-0 epoch=1 start=0 {offset}-{offset}/2/1"));
                    accepted[offset] |=
                        harness.transcript[printed..].iter().any(|line| line == "> g-0: written");
                }
            }
        }
        harness.run("release");
        harness.run("depose");
        let (_, state) = harness.shard.states().next().expect("the state is initialized");
        for offset in
            (0..).zip(accepted).filter_map(|(offset, accepted): (i64, bool)| accepted.then_some(offset))
        {
            let is_stored = state.batches.iter().any(|batch| batch.first <= offset && offset <= batch.last);
            assert!(is_stored, "seed {seed}: the acknowledgement of record {offset} was lost: {state:?}");
        }
    }
}
