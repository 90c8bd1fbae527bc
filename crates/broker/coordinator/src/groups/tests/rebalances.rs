//! Classic groups with dynamic members: joins, rebalances, timeouts and leaves.

use std::time::Duration;

use crate::groups::settings::GroupSettings;
use crate::groups::testing::{GroupHarness, check, check_with};

/// A group with two members in generation 1. `a` is the leader.
const TWO: &str = "
    join a v3
    join b v3
    pass 3000
    > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
    > b join b.2 gen=1 range leader=a.1
    sync b
    sync a a.1=x b.2=y
    > a sync NONE x
    > b sync NONE y
";

fn after_two(script: &str) {
    check(&format!("{TWO}{script}"));
}

#[test]
fn new_member_gets_its_id_and_waits_for_the_initial_delay() {
    check(
        "
        join a
        > a join MEMBER_ID_REQUIRED a.1
        join a
        pass 2999
        pass 1
        > a join a.1 gen=1 range leader=a.1 [a.1]
        sync a a.1=x
        > a sync NONE x
        describe
        > - describe NONE Stable,consumer,range a.1=x
        ",
    );
}

#[test]
fn member_id_is_not_required_before_version_4() {
    check("join a v3\npass 3000\n> a join a.1 gen=1 range leader=a.1 [a.1]");
}

#[test]
fn pending_member_id_expires() {
    check(
        "
        join a
        > a join MEMBER_ID_REQUIRED a.1
        pass 10000
        join a
        > a join UNKNOWN_MEMBER_ID a.1
        ",
    );
}

#[test]
fn pending_member_ids_are_limited() {
    let mut harness = GroupHarness::new(GroupSettings::default());
    let request = || {
        let request = wire::messages::JoinGroupRequest::default();
        let protocol = wire::messages::join_group_request::JoinGroupRequestProtocol::default();
        let group = wire::messages::GroupId(wire::messages::text("g"));
        request
            .with_group_id(group)
            .with_session_timeout_ms(10_000)
            .with_protocol_type(wire::messages::text("consumer"))
            .with_protocols(vec![protocol])
    };
    for _ in 0..crate::groups::classic::PENDING_MEMBERS_MAX {
        harness.send("a", 9, request().into());
    }
    assert!(harness.transcript.last().is_some_and(|line| line.contains("MEMBER_ID_REQUIRED")));
    harness.send("b", 9, request().into());
    assert_eq!(harness.transcript.last().map(String::as_str), Some("> b join REBALANCE_IN_PROGRESS"));
    harness.pass(10_000);
    harness.send("b", 9, request().into());
    assert!(harness.transcript.last().is_some_and(|line| line.contains("b join MEMBER_ID_REQUIRED")));
}

#[test]
fn initial_delay_is_extended_up_to_the_rebalance_timeout() {
    check(
        "
        join a v3 rebalance=5000
        pass 2000
        join b v3 rebalance=5000
        pass 1400
        join c v3 rebalance=5000
        pass 1400
        join d v3 rebalance=5000
        pass 199
        pass 1
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2 c.3 d.4]
        > b join b.2 gen=1 range leader=a.1
        > c join c.3 gen=1 range leader=a.1
        > d join d.4 gen=1 range leader=a.1
        ",
    );
}

#[test]
fn members_that_join_together_wait_for_one_initial_delay() {
    check(
        "
        join a v3
        pass 1500
        join b v3
        pass 1499
        pass 1
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=1 range leader=a.1
        ",
    );
}

#[test]
fn late_join_extends_the_initial_delay_by_half() {
    check(
        "
        join a v3
        pass 2900
        join b v3
        pass 1499
        pass 1
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=1 range leader=a.1
        ",
    );
}

#[test]
fn joins_and_leaves_start_new_generations() {
    after_two(
        "
        join c v3
        beat a
        > a beat REBALANCE_IN_PROGRESS
        join a
        beat b
        > b beat REBALANCE_IN_PROGRESS
        join b
        > a join a.1 gen=2 range leader=a.1 [a.1 b.2 c.5]
        > b join b.2 gen=2 range leader=a.1
        > c join c.5 gen=2 range leader=a.1
        beat c
        > c beat NONE
        sync c
        sync a a.1=x b.2=y c.5=z
        > a sync NONE x
        > c sync NONE z
        sync b
        > b sync NONE y
        leave a
        > a leave NONE NONE
        join b
        join c
        > b join b.2 gen=3 range leader=b.2 [b.2 c.5]
        > c join c.5 gen=3 range leader=b.2
        ",
    );
}

#[test]
fn member_that_times_out_during_a_rebalance_is_removed() {
    after_two(
        "
        join a
        beat b
        > b beat REBALANCE_IN_PROGRESS
        pass 9000
        beat b
        > b beat REBALANCE_IN_PROGRESS
        pass 9999
        pass 1
        > a join a.1 gen=2 range leader=a.1 [a.1]
        beat b
        > b beat UNKNOWN_MEMBER_ID
        ",
    );
}

#[test]
fn member_that_does_not_rejoin_is_removed_after_the_rebalance_timeout() {
    check(
        "
        join a v3 rebalance=5000
        join b v3 rebalance=5000
        pass 5000
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=1 range leader=a.1
        sync a a.1=x
        > a sync NONE x
        sync b
        > b sync NONE
        join a rebalance=5000
        pass 4999
        beat b
        > b beat REBALANCE_IN_PROGRESS
        pass 1
        > a join a.1 gen=2 range leader=a.1 [a.1]
        ",
    );
}

#[test]
fn sessions_time_out_and_empty_group_keeps_its_generation() {
    after_two(
        "
        pass 9999
        beat a
        > a beat NONE
        pass 1
        beat a
        > a beat REBALANCE_IN_PROGRESS
        pass 10000
        describe
        > - describe NONE Empty,consumer,
        list
        > - list g:consumer,Empty,classic
        join a
        > a join UNKNOWN_MEMBER_ID a.1
        join a v3
        pass 3000
        > a join a.10 gen=3 range leader=a.10 [a.10]
        ",
    );
}

#[test]
fn members_that_do_not_sync_are_removed() {
    check(
        "
        join a v3 rebalance=5000
        join b v3 rebalance=5000
        pass 3000
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=1 range leader=a.1
        sync b
        pass 4000
        beat a
        > a beat NONE
        pass 1000
        > b sync REBALANCE_IN_PROGRESS
        beat a
        > a beat UNKNOWN_MEMBER_ID
        join b
        > b join b.2 gen=2 range leader=b.2 [b.2]
        ",
    );
}

#[test]
fn join_fails_pending_syncs() {
    check(
        "
        join a v3
        join b v3
        pass 6000
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=1 range leader=a.1
        sync b
        join c v3
        > b sync REBALANCE_IN_PROGRESS
        sync a a.1=x
        > a sync REBALANCE_IN_PROGRESS
        join a
        join b
        > a join a.1 gen=2 range leader=a.1 [a.1 b.2 c.4]
        > b join b.2 gen=2 range leader=a.1
        > c join c.4 gen=2 range leader=a.1
        ",
    );
}

#[test]
fn unchanged_rejoin_rebalances_only_for_the_leader() {
    after_two(
        "
        join b
        > b join b.2 gen=1 range leader=a.1
        beat a
        > a beat NONE
        join b topics=t,u
        beat a
        > a beat REBALANCE_IN_PROGRESS
        join a
        > a join a.1 gen=2 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=2 range leader=a.1
        join a
        > a join a.1 gen=2 range leader=a.1 [a.1 b.2]
        sync a a.1=x b.2=y
        > a sync NONE x
        join a
        beat b
        > b beat REBALANCE_IN_PROGRESS
        ",
    );
}

#[test]
fn stale_generations_and_unknown_members_are_rejected() {
    after_two(
        "
        beat a gen=0
        > a beat ILLEGAL_GENERATION
        beat c id=made-up
        > c beat UNKNOWN_MEMBER_ID
        join c id=made-up
        > c join UNKNOWN_MEMBER_ID made-up
        sync b gen=2
        > b sync ILLEGAL_GENERATION
        sync b protocol=sticky
        > b sync INCONSISTENT_GROUP_PROTOCOL
        sync b protocol=-
        > b sync INCONSISTENT_GROUP_PROTOCOL
        sync b protocol=- v4
        > b sync NONE y
        sync b protocol=range
        > b sync NONE y
        leave c id=made-up
        > c leave NONE UNKNOWN_MEMBER_ID
        leave c id=made-up v2
        > c leave UNKNOWN_MEMBER_ID
        commit a gen=7 t-0=1
        > a commit t-0=ILLEGAL_GENERATION
        commit c id=made-up gen=1 t-0=1
        > c commit t-0=UNKNOWN_MEMBER_ID
        commit - t-0=1
        > - commit t-0=UNKNOWN_MEMBER_ID
        fetch t-0
        > - fetch NONE t-0=-1
        ",
    );
}

#[test]
fn incompatible_protocols_are_rejected() {
    after_two(
        "
        join c v3 type=connect
        > c join INCONSISTENT_GROUP_PROTOCOL
        join c v3 protocols=sticky
        > c join INCONSISTENT_GROUP_PROTOCOL
        group h
        join c v3 protocols=
        > c join INCONSISTENT_GROUP_PROTOCOL
        join c v3 type=
        > c join INCONSISTENT_GROUP_PROTOCOL
        describe
        > - describe GROUP_ID_NOT_FOUND Group h not found. Dead,,
        describe v5
        > - describe NONE Dead,,
        ",
    );
}

#[test]
fn invalid_session_timeouts_and_group_ids_are_rejected() {
    check(
        "
        join a session=5999
        > a join INVALID_SESSION_TIMEOUT
        join a session=1800001
        > a join INVALID_SESSION_TIMEOUT
        join a session=-1
        > a join INVALID_SESSION_TIMEOUT
        beat a
        > a beat UNKNOWN_MEMBER_ID
        sync a
        > a sync UNKNOWN_MEMBER_ID
        leave a
        > a leave NONE UNKNOWN_MEMBER_ID
        ",
    );
    let mut harness = GroupHarness::new(GroupSettings::default());
    harness.group = String::new();
    for command in ["join a", "sync a", "beat a", "leave a", "delete-offset t-0"] {
        harness.run(command);
        let actual = harness.transcript.last().expect("a response");
        assert!(actual.contains("INVALID_GROUP_ID"), "{actual}");
    }
}

#[test]
fn full_group_rejects_new_members() {
    let settings = GroupSettings { members_max: 2, ..GroupSettings::default() };
    check_with(
        settings,
        &format!(
            "{TWO}
            join c v3
            > c join GROUP_MAX_SIZE_REACHED
            join a
            join c v3
            join d v3
            > d join GROUP_MAX_SIZE_REACHED
            join b
            > a join a.1 gen=2 range leader=a.1 [a.1 c.7]
            > c join c.7 gen=2 range leader=a.1
            > b join GROUP_MAX_SIZE_REACHED
            "
        ),
    );
}

#[test]
fn repeated_request_completes_the_earlier_one() {
    check(
        "
        join a v3
        join b v3
        pass 6000
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=1 range leader=a.1
        sync b
        sync b
        > b sync REBALANCE_IN_PROGRESS
        join a topics=u
        > b sync REBALANCE_IN_PROGRESS
        join a topics=u
        > a join REBALANCE_IN_PROGRESS a.1
        ",
    );
}

#[test]
fn first_join_times_out_after_five_minutes() {
    let rebalance_max = "join a v3 rebalance=900000\njoin b v3 rebalance=900000";
    check_with(
        GroupSettings { initial_rebalance_delay: Duration::from_secs(400), ..GroupSettings::default() },
        &format!(
            "{rebalance_max}
            pass 299999
            pass 1
            > a join UNKNOWN_MEMBER_ID
            > b join UNKNOWN_MEMBER_ID
            "
        ),
    );
}

#[test]
fn rebalancing_group_is_described_with_previous_assignments() {
    check(
        "
        join a v3
        pass 3000
        > a join a.1 gen=1 range leader=a.1 [a.1]
        sync a a.1=x
        > a sync NONE x
        join b v3
        describe
        > - describe NONE PreparingRebalance,consumer, a.1=x b.3=
        join a v3
        > a join a.1 gen=2 range leader=a.1 [a.1 b.3]
        > b join b.3 gen=2 range leader=a.1
        describe
        > - describe NONE CompletingRebalance,consumer, a.1=x b.3=
        ",
    );
}
