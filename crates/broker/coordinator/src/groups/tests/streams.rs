//! Streams groups: assignment and reconciliation of active and standby tasks.
//!
//! Responses and the order of records match Kafka 4.4.0 in the cases that were compared. Its assignments are
//! equally balanced, but may give different tasks to each member.

use std::time::Duration;

use model::Bounded;
use wire::messages::ResponseKind;

use crate::groups::settings::{GroupSettings, StreamsSettings};
use crate::groups::testing::{GroupHarness, check, check_with};

/// Returns settings without assignment delays, with this number of standby replicas.
fn without_delays(standby_replicas: u32) -> GroupSettings {
    let streams = StreamsSettings {
        initial_rebalance_delay: Duration::ZERO,
        assignment_interval: Bounded::from_secs(0, 0, 15),
        standby_replicas: Bounded { default: standby_replicas, min: 0, max: 2 },
        ..StreamsSettings::default()
    };
    GroupSettings { streams, ..GroupSettings::default() }
}

#[test]
fn first_assignment_waits_for_the_initial_delay() {
    check(
        "
        topics t:4
        stream a
        > a stream NONE epoch=1 [] delayed
        stream b
        > b stream NONE epoch=1 [] delayed
        describe-streams
        > - group NONE Assigning 1/3 a@1 []->[] b@1 []->[]
        pass 3000
        log
        > member a a
        > topology 1
        > epoch 2 valid=1
        > current a 0<1 Stable [] -[]
        > member b b
        > epoch 3 valid=1
        > current b 0<1 Stable [] -[]
        > part a [s0,s2]
        > part b [s1,s3]
        > target 3
        stream a
        > a stream NONE epoch=3 [s0,s2]
        stream b
        > b stream NONE epoch=3 [s1,s3]
        stream a own
        > a stream NONE epoch=3
        describe-streams
        > - group NONE Stable 3/3 a@3 [s0,s2]->[s0,s2] b@3 [s1,s3]->[s1,s3]
        list
        > - list g:streams,Stable,streams
        log
        > current a 1<3 Stable [s0,s2] -[]
        > current b 1<3 Stable [s1,s3] -[]
        ",
    );
}

#[test]
fn task_is_revoked_before_it_is_reassigned() {
    check_with(
        without_delays(0),
        "
        topics t:2
        stream a
        > a stream NONE epoch=2 [s0,s1]
        stream b
        > b stream NONE epoch=3 []
        stream a
        > a stream NONE epoch=2 [s0]
        stream b
        > b stream NONE epoch=3
        stream a own=s0
        > a stream NONE epoch=3
        stream b
        > b stream NONE epoch=3 [s1]
        stream a
        > a stream NONE epoch=3
        stream a epoch=2 own=s0
        > a stream NONE epoch=3 [s0]
        describe-streams
        > - group NONE Stable 3/3 a@3 [s0]->[s0] b@3 [s1]->[s1]
        stream b leave
        > b stream NONE epoch=-1
        stream a
        > a stream NONE epoch=4 [s0,s1]
        stream a leave
        > a stream NONE epoch=-1
        log
        > member a a
        > topology 1
        > epoch 2 valid=1
        > part a [s0,s1]
        > target 2
        > current a 0<2 Stable [s0,s1] -[]
        > member b b
        > epoch 3 valid=1
        > part a [s0]
        > part b [s1]
        > target 3
        > current b 0<3 UnreleasedTasks [] -[]
        > current a 2<2 UnrevokedTasks [s0] -[s1]
        > current b 3<3 UnreleasedTasks [] -[]
        > current a 2<3 Stable [s0] -[]
        > current b 3<3 Stable [s1] -[]
        > current b -
        > part b -
        > member b -
        > epoch 4 valid=1
        > part a [s0,s1]
        > target 4
        > current a 3<4 Stable [s0,s1] -[]
        > current a -
        > part a -
        > member a -
        > epoch 5 valid=1
        > target 5
        describe-streams
        > - group NONE Empty 5/5
        list
        > - list g:streams,Empty,streams
        delete
        > - delete NONE
        log
        > target -
        > epoch -
        > topology -
        ",
    );
}

#[test]
fn standbys_are_assigned_to_other_processes() {
    check_with(
        without_delays(1),
        "
        topics t:2 c:2
        stream a reads=s:t,+c
        > a stream NONE epoch=2 [s0,s1]
        stream b reads=s:t,+c
        > b stream NONE epoch=3 [] +[s0]
        stream a own
        > a stream NONE epoch=2 [s0] +[s1]
        stream a own=s0
        > a stream NONE epoch=3 [s0] +[s1]
        stream b own
        > b stream NONE epoch=3 [s1] +[s0]
        stream a own
        > a stream NONE epoch=3
        stream b own
        > b stream NONE epoch=3
        describe-streams
        > - group NONE Stable 3/3 a@3 [s0] +[s1]->[s0] +[s1] b@3 [s1] +[s0]->[s1] +[s0]
        stream b leave
        > b stream NONE epoch=-1
        stream a own
        > a stream NONE epoch=4 [s0,s1]
        stream a own
        > a stream NONE epoch=4
        describe-streams
        > - group NONE Stable 4/4 a@4 [s0,s1]->[s0,s1]
        ",
    );
}

#[test]
fn missing_topics_are_reported_and_block_the_assignment() {
    check_with(
        without_delays(0),
        "
        topics u:1
        stream a reads=0:t,>r/1:<r,+c
        > a stream NONE epoch=2 [] sources
        describe-streams
        > - group NONE NotReady 2/2 a@2 []->[]
        topics u:1 t:2
        stream a
        > a stream NONE epoch=3 internal
        topics u:1 t:2 r:2 c:2
        stream a
        > a stream NONE epoch=4 [00,01,10,11]
        describe-streams
        > - group NONE Stable 4/4 a@4 [00,01,10,11]->[00,01,10,11]
        topics u:1 t:2 r:3 c:2
        stream a
        > a stream NONE epoch=4 [] partitions
        log
        > member a a
        > topology 1
        > epoch 2 valid=-1
        > part a []
        > target 2
        > current a 0<2 Stable [] -[]
        > epoch 3 valid=-1
        > target 3
        > current a 2<3 Stable [] -[]
        > epoch 4 valid=1
        > part a [00,01,10,11]
        > target 4
        > current a 3<4 Stable [00,01,10,11] -[]
        > epoch 5 valid=-1
        > part a []
        > target 5
        > current a 4<4 UnrevokedTasks [] -[00,01,10,11]
        ",
    );
}

#[test]
fn wrong_epochs_and_unknown_members_or_tasks_are_rejected() {
    check_with(
        without_delays(0),
        "
        topics t:1
        stream a
        > a stream NONE epoch=2 [s0]
        stream a epoch=9
        > a stream FENCED_MEMBER_EPOCH The streams group member has a greater member epoch (9) than the one known by the group coordinator (2). The member must abandon all its partitions and rejoin.
        stream a
        > a stream NONE epoch=2 [s0]
        stream a epoch=1 own=
        > a stream FENCED_MEMBER_EPOCH The streams group member has a smaller member epoch (1) than the one known by the group coordinator (2). The member must abandon all its partitions and rejoin.
        stream a epoch=1 own=s0
        > a stream FENCED_MEMBER_EPOCH The streams group member has a smaller member epoch (1) than the one known by the group coordinator (2). The member must abandon all its partitions and rejoin.
        stream a epoch=1
        > a stream FENCED_MEMBER_EPOCH The streams group member has a smaller member epoch (1) than the one known by the group coordinator (2). The member must abandon all its partitions and rejoin.
        stream b epoch=3
        > b stream UNKNOWN_MEMBER_ID Member b is not a member of group g.
        stream c id=a epoch=2 own=s7
        > c stream INVALID_REQUEST Task 7 for subtopology s is invalid. Number of tasks for this subtopology: 1
        stream c id=a epoch=2 own=x0
        > c stream INVALID_REQUEST Subtopology x does not exist in the topology.
        group h
        stream a epoch=3
        > a stream GROUP_ID_NOT_FOUND Streams group h not found.
        stream a leave
        > a stream GROUP_ID_NOT_FOUND Group h not found.
        ",
    );
}

#[test]
fn static_member_keeps_its_tasks() {
    check_with(
        without_delays(0),
        "
        topics t:1
        stream a instance=i
        > a stream NONE epoch=2 [s0]
        stream b instance=i
        > b stream UNRELEASED_INSTANCE_ID Static member b with instance id i cannot join the group because the instance id is owned by a member.
        stream a instance=i away
        > a stream NONE epoch=-2
        describe-streams
        > - group NONE Reconciling 2/2 a@-2 [s0]->[s0]
        stream b instance=i process=a
        > b stream NONE epoch=2 [s0]
        stream a instance=i epoch=2
        > a stream FENCED_INSTANCE_ID Static member a with instance id i was fenced by member b.
        stream a instance=j epoch=2
        > a stream UNKNOWN_MEMBER_ID Instance id j is unknown.
        describe-streams
        > - group NONE Stable 2/2 b@2 [s0]->[s0]
        log
        > member a a
        > topology 1
        > epoch 2 valid=1
        > part a [s0]
        > target 2
        > current a 0<2 Stable [s0] -[]
        > current a 0<-2 Stable [s0] -[]
        > current a -
        > part a -
        > member a -
        > member b a
        > part b [s0]
        > current b 0<0 Stable [s0] -[]
        > member b a
        > current b 0<2 Stable [s0] -[]
        pass 60000
        describe-streams
        > - group NONE Empty 3/3
        ",
    );
}

#[test]
fn session_and_revocation_timeouts_fence_members() {
    check_with(
        without_delays(0),
        "
        topics t:2
        stream a rebalance=5000
        > a stream NONE epoch=2 [s0,s1]
        stream b
        > b stream NONE epoch=3 []
        stream a
        > a stream NONE epoch=2 [s0]
        pass 5000
        stream b
        > b stream NONE epoch=4 [s0,s1]
        stream a
        > a stream UNKNOWN_MEMBER_ID Member a is not a member of group g.
        stream b
        > b stream NONE epoch=4
        pass 45000
        describe-streams
        > - group NONE Empty 5/5
        ",
    );
}

#[test]
fn commit_in_older_epoch_is_limited_to_owned_tasks() {
    check_with(
        without_delays(0),
        "
        topics t:2 u:1
        stream a
        > a stream NONE epoch=2 [s0,s1]
        commit a t-0=5 t-1=6
        > a commit t-0=NONE t-1=NONE
        stream b
        > b stream NONE epoch=3 []
        stream a own=s0
        > a stream NONE epoch=3 [s0]
        commit a gen=2 t-0=7
        > a commit t-0=NONE
        commit a gen=2 t-1=7
        > a commit t-1=STALE_MEMBER_EPOCH
        commit a gen=2 u-0=7
        > a commit u-0=STALE_MEMBER_EPOCH
        commit a gen=9 t-0=7
        > a commit t-0=STALE_MEMBER_EPOCH
        commit a v8 t-0=7
        > a commit t-0=UNSUPPORTED_VERSION
        commit z gen=2 t-0=7
        > z commit t-0=UNKNOWN_MEMBER_ID
        commit - t-0=7
        > - commit t-0=UNKNOWN_MEMBER_ID
        fetch t-0
        > - fetch NONE t-0=7
        delete-offset t-0
        > - delete-offset NONE GROUP_SUBSCRIBED_TO_TOPIC
        delete-offset u-0
        > - delete-offset NONE NONE
        delete
        > - delete NON_EMPTY_GROUP
        ",
    );
}

#[test]
fn shutdown_request_reaches_all_members() {
    check_with(
        without_delays(0),
        "
        topics t:2
        stream a
        > a stream NONE epoch=2 [s0,s1]
        stream b
        > b stream NONE epoch=3 []
        stream a end
        > a stream NONE epoch=2 [s0] end
        stream b
        > b stream NONE epoch=3 end
        stream a leave
        > a stream NONE epoch=-1
        stream b
        > b stream NONE epoch=4 [s0,s1] end
        stream b leave
        > b stream NONE epoch=-1
        stream b
        > b stream NONE epoch=6 [s0,s1]
        ",
    );
}

#[test]
fn only_an_empty_group_changes_its_type() {
    check_with(
        without_delays(0),
        "
        topics t:1
        commit - t-0=5
        > - commit t-0=NONE
        stream a
        > a stream NONE epoch=2 [s0]
        fetch t-0
        > - fetch NONE t-0=5
        hb b
        > b hb GROUP_ID_NOT_FOUND
        share b
        > b share GROUP_ID_NOT_FOUND Group g is not a share group.
        join b
        > b join INCONSISTENT_GROUP_PROTOCOL
        leave b
        > b leave NONE UNKNOWN_MEMBER_ID
        describe
        > - describe GROUP_ID_NOT_FOUND Group g is not a classic group. Dead,,
        stream a leave
        > a stream NONE epoch=-1
        join b v3
        stream a
        > a stream GROUP_ID_NOT_FOUND Group g is not a streams group.
        group h
        hb b
        > b hb NONE b epoch=2 [t0]
        stream a
        > a stream GROUP_ID_NOT_FOUND Group h is not a streams group.
        describe-streams
        > - group GROUP_ID_NOT_FOUND Group h is not a streams group.
        ",
    );
}

#[test]
fn topology_updates_are_rejected_and_stale_ones_reported() {
    check_with(
        without_delays(0),
        "
        topics t:1 u:1
        stream a
        > a stream NONE epoch=2 [s0]
        stream b reads=s:u
        > b stream INVALID_REQUEST Topology updates are not supported yet.
        stream b reads=s:u stale
        > b stream NONE epoch=3 [] stale
        stream c reads=s:t
        > c stream NONE epoch=4 []
        stream d reads=s:t/s:u
        > d stream STREAMS_INVALID_TOPOLOGY Subtopology s is defined more than once.
        stream d reads=s:t,~t&x
        > d stream INVALID_REQUEST Topology updates are not supported yet.
        ",
    );
}

#[test]
fn reconciliation_continues_after_a_failover() {
    check_with(
        without_delays(0),
        "
        topics t:2
        stream a
        > a stream NONE epoch=2 [s0,s1]
        stream b
        > b stream NONE epoch=3 []
        reload
        describe-streams
        > - group NONE Reconciling 3/3 a@2 [s0,s1]->[s0] b@3 []->[s1]
        stream a own=s0
        > a stream NONE epoch=3 [s0]
        stream b
        > b stream NONE epoch=3 [s1]
        stream b
        > b stream NONE epoch=3
        describe-streams
        > - group NONE Stable 3/3 a@3 [s0]->[s0] b@3 [s1]->[s1]
        pass 46000
        describe-streams
        > - group NONE Empty 5/5
        ",
    );
}

#[test]
fn streams_groups_can_be_disabled() {
    let mut settings = without_delays(0);
    settings.streams.is_enabled = false;
    check_with(
        settings,
        "
        topics t:1
        stream a
        > a stream UNSUPPORTED_VERSION
        describe-streams
        > - group UNSUPPORTED_VERSION
        ",
    );
}

/// Kafka Streams shuts down when source topics are missing for two heartbeat intervals.
#[test]
fn the_heartbeat_interval_is_not_shortened_while_source_topics_are_missing() {
    let mut harness = GroupHarness::new(GroupSettings::default());
    let (usual, short) = (5_000, 1_000);
    for (topics, line, expected) in [
        ("u:1", "stream a reads=s:t,+c", usual),
        ("u:1", "stream b reads=s:t,+c", usual),
        // Only the changelog topic is missing, and the client has no timeout for it.
        ("t:1", "stream a", short),
        ("t:1 c:1", "stream a", short),
        // The source topic is deleted during a rebalance.
        ("c:1", "stream a", usual),
    ] {
        harness.run(&format!("topics {topics}"));
        harness.run(line);
        let Some((_, ResponseKind::StreamsGroupHeartbeat(response))) = harness.responses.last() else {
            panic!("no response to {line}")
        };
        assert_eq!(response.heartbeat_interval_ms, expected, "{line} with {topics}");
    }
}
