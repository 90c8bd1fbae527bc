//! Failed appends, commit timeouts and failovers. Nothing that can still be lost is acknowledged.

use crate::groups::settings::GroupSettings;
use crate::groups::testing::{GroupHarness, check};

#[test]
fn failed_append_rolls_back_the_commit() {
    check(
        "
        commit - t-0=1
        > - commit t-0=NONE
        fail unavailable
        commit - t-0=2
        > - commit t-0=COORDINATOR_NOT_AVAILABLE
        fetch t-0
        > - fetch NONE t-0=1
        fetch stable t-0
        > - fetch NONE t-0=1
        fail deposed
        commit - t-0=2
        > - commit t-0=NOT_COORDINATOR
        fail large
        commit - t-0=2
        > - commit t-0=UNKNOWN_SERVER_ERROR
        ",
    );
}

#[test]
fn offset_is_returned_only_after_it_is_committed() {
    check(
        "
        commit - t-0=1
        > - commit t-0=NONE
        hold
        commit - t-0=2
        fetch t-0
        > - fetch NONE t-0=1
        fetch stable t-0
        release
        > - commit t-0=NONE
        > - fetch NONE t-0=2
        fetch t-0
        > - fetch NONE t-0=2
        ",
    );
}

/// The old coordinator may have returned that offset. A member that started below it would commit a lower
/// one.
#[test]
fn new_coordinator_returns_no_offset_older_than_its_log() {
    check(
        "
        commit - t-0=1
        > - commit t-0=NONE
        hold
        commit - t-0=2
        reload
        > - commit t-0=NOT_COORDINATOR
        fetch t-0
        release
        > - fetch NONE t-0=2
        hold
        commit - t-0=3
        fetch t-0
        > - fetch NONE t-0=2
        release
        > - commit t-0=NONE
        ",
    );
}

#[test]
fn commit_that_times_out_may_still_take_effect() {
    check(
        "
        hold
        commit - t-0=1
        pass 4999
        pass 1
        > - commit t-0=COORDINATOR_NOT_AVAILABLE
        release
        fetch t-0
        > - fetch NONE t-0=1
        ",
    );
}

#[test]
fn failover_fails_pending_requests_and_drops_uncommitted_state() {
    check(
        "
        join a v3
        join b v3
        pass 6000
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=1 range leader=a.1
        sync b
        hold
        sync a a.1=x b.2=y
        group h
        commit - t-0=1
        join c v3
        group g
        join d v3
        group i
        join e v3
        depose
        > a sync NOT_COORDINATOR
        > b sync NOT_COORDINATOR
        > - commit t-0=NOT_COORDINATOR
        > d join NOT_COORDINATOR d.7
        > c join NOT_COORDINATOR c.6
        > e join NOT_COORDINATOR e.8
        list
        > - list g:,Empty,classic
        ",
    );
}

#[test]
fn assignment_can_be_resent_after_a_failed_append() {
    check(
        "
        join a v3
        join b v3
        pass 6000
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=1 range leader=a.1
        sync b
        fail unavailable
        sync a a.1=x b.2=y
        > a sync COORDINATOR_NOT_AVAILABLE
        describe
        > - describe NONE CompletingRebalance,consumer, a.1= b.2=
        sync a a.1=x b.2=y
        > a sync NONE x
        > b sync NONE y
        ",
    );
}

#[test]
fn assignment_is_returned_only_after_it_is_committed() {
    check(
        "
        join a v3
        join b v3
        pass 6000
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=1 range leader=a.1
        hold
        sync a a.1=x b.2=y
        sync b
        beat b
        > b beat NONE
        release
        > a sync NONE x
        > b sync NONE y
        ",
    );
}

#[test]
fn failed_first_join_leaves_no_group() {
    check(
        "
        fail unavailable
        join a v3
        > a join COORDINATOR_NOT_AVAILABLE
        list
        > - list
        fail unavailable
        join a
        > a join COORDINATOR_NOT_AVAILABLE a.3
        list
        > - list
        ",
    );
}

#[test]
fn member_stays_if_its_leave_cannot_be_appended() {
    check(
        "
        join a v3
        pass 3000
        > a join a.1 gen=1 range leader=a.1 [a.1]
        sync a
        > a sync NONE
        fail unavailable
        leave a
        > a leave COORDINATOR_NOT_AVAILABLE
        beat a
        > a beat NONE
        leave a v2
        > a leave NONE
        ",
    );
}

#[test]
fn timer_is_retried_one_second_after_a_failed_append() {
    check(
        "
        join a v3
        pass 3000
        > a join a.1 gen=1 range leader=a.1 [a.1]
        sync a
        > a sync NONE
        fail unavailable
        pass 10000
        list
        > - list g:consumer,Stable,classic
        pass 999
        list
        > - list g:consumer,Stable,classic
        pass 1
        list
        > - list g:consumer,Empty,classic
        ",
    );
}

#[test]
fn static_member_is_not_fenced_if_its_replacement_fails() {
    check(
        "
        join a instance=i
        pass 3000
        > a join i.1 gen=1 range leader=i.1 [i.1]
        sync a
        > a sync NONE
        fail unavailable
        join b instance=i
        > b join COORDINATOR_NOT_AVAILABLE i.3
        beat a instance=i
        > a beat NONE
        ",
    );
}

#[test]
fn replication_may_lag_by_any_number_of_commits() {
    let mut harness = GroupHarness::new(GroupSettings::default());
    harness.run("hold");
    for offset in 0..1100 {
        harness.transcript.clear();
        harness.run(&format!("commit - t-0={offset}"));
    }
    assert_eq!(harness.waiting.len(), 1100);
    harness.log.high_watermark = 1050;
    harness.run("list");
    harness.run("fetch t-0");
    assert_eq!(harness.transcript.last().map(String::as_str), Some("> - fetch NONE t-0=998"));
    harness.run("release");
    harness.run("fetch t-0");
    assert_eq!(harness.transcript.last().map(String::as_str), Some("> - fetch NONE t-0=1099"));
    assert!(harness.waiting.is_empty());
}
