//! Consumer groups: joining, changing subscriptions, reconciliation and leaving.
//!
//! The scripts without failures, offsets and malformed requests were also run against the group coordinator
//! class of Kafka 4.3.1. It produced the same responses and records, except that it resolves regular
//! expressions in the background and does not repeat unconfirmed assignments.

use model::Bounded;

use crate::groups::settings::{ConsumerSettings, GroupSettings};
use crate::groups::testing::{GroupHarness, check_with};

/// Returns settings without an assignment interval, so that every change is assigned immediately.
pub(super) fn settings() -> GroupSettings {
    let consumer =
        ConsumerSettings { assignment_interval: Bounded::from_secs(0, 0, 15), ..ConsumerSettings::default() };
    GroupSettings { consumer, ..GroupSettings::default() }
}

#[track_caller]
fn check(script: &str) {
    check_with(settings(), script);
}

#[test]
fn first_member_gets_all_partitions_and_records_are_in_kafka_order() {
    check(
        "
        topics t:2 u:1
        hb a topics=t,u
        > a hb NONE a epoch=2 [t0,t1,u0]
        log
        > member a t,u/
        > epoch 2
        > part a [t0,t1,u0]
        > target 2
        > current a 0<2 Stable [t0,t1,u0] -[]
        hb a
        > a hb NONE a epoch=2 [t0,t1,u0]
        log
        describe-consumer
        > - group NONE Stable 2/2 uniform a@2 consumer [t0,t1,u0]->[t0,t1,u0]
        list
        > - list g:consumer,Stable,consumer
        ",
    );
}

#[test]
fn partition_is_reassigned_after_its_revocation_is_confirmed() {
    check(
        "
        topics t:4
        hb a
        > a hb NONE a epoch=2 [t0,t1,t2,t3]
        hb b
        > b hb NONE b epoch=3 []
        log
        > member a t/
        > epoch 2
        > part a [t0,t1,t2,t3]
        > target 2
        > current a 0<2 Stable [t0,t1,t2,t3] -[]
        > member b t/
        > epoch 3
        > part a [t0,t1]
        > part b [t2,t3]
        > target 3
        > current b 0<3 UnreleasedPartitions [] -[]
        hb a own
        > a hb NONE a epoch=2 [t0,t1]
        hb b own
        > b hb NONE b epoch=3
        describe-consumer
        > - group NONE Reconciling 3/3 uniform a@2 consumer [t0,t1,t2,t3]->[t0,t1] b@3 consumer []->[t2,t3]
        hb a own
        > a hb NONE a epoch=3
        hb b own
        > b hb NONE b epoch=3 [t2,t3]
        log
        > current a 2<2 UnrevokedPartitions [t0,t1] -[t2,t3]
        > current b 3<3 UnreleasedPartitions [] -[]
        > current a 2<3 Stable [t0,t1] -[]
        > current b 3<3 Stable [t2,t3] -[]
        describe-consumer
        > - group NONE Stable 3/3 uniform a@3 consumer [t0,t1]->[t0,t1] b@3 consumer [t2,t3]->[t2,t3]
        ",
    );
}

#[test]
fn leaving_releases_partitions() {
    check(
        "
        topics t:2
        hb a
        > a hb NONE a epoch=2 [t0,t1]
        hb b
        > b hb NONE b epoch=3 []
        log
        > member a t/
        > epoch 2
        > part a [t0,t1]
        > target 2
        > current a 0<2 Stable [t0,t1] -[]
        > member b t/
        > epoch 3
        > part a [t0]
        > part b [t1]
        > target 3
        > current b 0<3 UnreleasedPartitions [] -[]
        hb a leave
        > a hb NONE a epoch=-1
        log
        > current a -
        > part a -
        > member a -
        > epoch 4
        hb b own
        > b hb NONE b epoch=4 [t0,t1]
        hb b leave
        > b hb NONE b epoch=-1
        describe-consumer
        > - group NONE Empty 5/5 uniform
        delete
        > - delete NONE
        describe-consumer
        > - group GROUP_ID_NOT_FOUND Group g not found.
        ",
    );
}

#[test]
fn session_and_revocation_timeouts_fence_members() {
    check(
        "
        topics t:2
        hb a rebalance=20000
        > a hb NONE a epoch=2 [t0,t1]
        pass 44999
        hb a
        > a hb NONE a epoch=2 [t0,t1]
        pass 45000
        hb a
        > a hb UNKNOWN_MEMBER_ID
        hb a rebalance=20000
        > a hb NONE a epoch=4 [t0,t1]
        hb b
        > b hb NONE b epoch=5 []
        hb a
        > a hb NONE a epoch=4 [t0]
        pass 19999
        hb a own=t0,t1
        > a hb NONE a epoch=4 [t0]
        pass 1
        hb a
        > a hb UNKNOWN_MEMBER_ID
        hb b own
        > b hb NONE b epoch=6 [t0,t1]
        ",
    );
}

#[test]
fn wrong_epoch_is_fenced_unless_a_response_was_lost() {
    check(
        "
        topics t:2
        hb a
        > a hb NONE a epoch=2 [t0,t1]
        hb a epoch=3
        > a hb FENCED_MEMBER_EPOCH
        hb a
        > a hb NONE a epoch=2 [t0,t1]
        topics t:2 u:1
        hb a topics=t,u own
        > a hb NONE a epoch=3 [t0,t1,u0]
        hb a epoch=2 own=t0
        > a hb NONE a epoch=3 [t0,t1,u0]
        hb a epoch=2
        > a hb FENCED_MEMBER_EPOCH
        hb a
        > a hb NONE a epoch=4 [t0,t1]
        hb a epoch=3 own=t0,t9
        > a hb FENCED_MEMBER_EPOCH
        ",
    );
}

#[test]
fn topic_changes_trigger_a_new_assignment() {
    check(
        "
        topics t:1
        hb a topics=t,u
        > a hb NONE a epoch=2 [t0]
        topics t:1 u:1
        hb a own
        > a hb NONE a epoch=3 [t0,u0]
        topics t:2 u:1
        hb a own
        > a hb NONE a epoch=4 [t0,t1,u0]
        topics t:2
        hb a own
        > a hb NONE a epoch=4 [t0,t1]
        hb a own
        > a hb NONE a epoch=5
        topics t:2@x
        hb a own
        > a hb NONE a epoch=6
        topics t:2@x
        hb a own
        > a hb NONE a epoch=6
        ",
    );
}

#[test]
fn members_select_the_assignor() {
    check(
        "
        topics t:2 u:2
        hb a topics=t,u assignor=range
        > a hb NONE a epoch=2 [t0,t1,u0,u1]
        hb b topics=t,u
        > b hb NONE b epoch=3 []
        describe-consumer
        > - group NONE Reconciling 3/3 range a@2 consumer [t0,t1,u0,u1]->[t0,u0] b@3 consumer []->[t1,u1]
        hb a assignor=best
        > a hb UNSUPPORTED_ASSIGNOR
        ",
    );
}

#[test]
fn null_partitions_in_a_join_count_as_none() {
    check(
        "
        topics t:2
        hb a null
        > a hb NONE a epoch=2 [t0,t1]
        hb b null
        > b hb NONE b epoch=3 []
        hb a
        > a hb NONE a epoch=2 [t0]
        hb a epoch=0 null
        > a hb NONE a epoch=3 [t0]
        ",
    );
}

#[test]
fn invalid_requests_are_rejected() {
    check(
        "
        topics t:1
        hb a id= epoch=1
        > a hb INVALID_REQUEST
        hb a rebalance=-1
        > a hb INVALID_REQUEST
        hb a own=t0
        > a hb INVALID_REQUEST
        hb a instance=
        > a hb INVALID_REQUEST
        hb a rack=
        > a hb INVALID_REQUEST
        hb a epoch=-3
        > a hb INVALID_REQUEST
        hb a away
        > a hb INVALID_REQUEST
        hb a epoch=1
        > a hb GROUP_ID_NOT_FOUND
        hb a leave
        > a hb GROUP_ID_NOT_FOUND
        hb a v0
        > a hb NONE AAAAAAAAAAAAAAAAAAAACg epoch=2 [t0]
        ",
    );
}

#[test]
fn consumer_protocol_can_be_disabled_by_feature_or_config() {
    let check_off = |mut harness: GroupHarness| {
        for line in ["hb a", "describe-consumer"] {
            harness.run(line);
        }
        let actual: Vec<&str> =
            harness.transcript.iter().filter(|line| line.starts_with('>')).map(String::as_str).collect();
        let reason = "The new consumer group protocol is not enabled.";
        assert_eq!(
            actual,
            ["> a hb UNSUPPORTED_VERSION", &format!("> - group UNSUPPORTED_VERSION {reason}")]
        );
    };
    let mut old = GroupHarness::new(settings());
    old.topics.is_old = true;
    old.change_topics(&[]);
    check_off(old);
    let mut off = settings();
    off.consumer.is_enabled = false;
    check_off(GroupHarness::new(off));
}

#[test]
fn group_size_is_limited() {
    let mut settings = settings();
    settings.consumer.members_max = 1;
    check_with(
        settings,
        "
        topics t:1
        hb a
        > a hb NONE a epoch=2 [t0]
        hb b
        > b hb GROUP_MAX_SIZE_REACHED
        hb a epoch=0
        > a hb NONE a epoch=2 [t0]
        ",
    );
}

#[test]
fn static_member_keeps_its_assignment_under_a_new_id() {
    check(
        "
        topics t:2
        hb a instance=i
        > a hb NONE a epoch=2 [t0,t1]
        hb b instance=i
        > b hb UNRELEASED_INSTANCE_ID
        hb a instance=j away
        > a hb UNKNOWN_MEMBER_ID
        hb a epoch=2 instance=i away
        > a hb NONE a epoch=-2
        log
        > member a t/
        > epoch 2
        > part a [t0,t1]
        > target 2
        > current a 0<2 Stable [t0,t1] -[]
        > current a 0<-2 Stable [t0,t1] -[]
        hb b instance=i
        > b hb NONE b epoch=2 [t0,t1]
        log
        > current a -
        > part a -
        > member a -
        > member b t/
        > part b [t0,t1]
        > current b 0<0 Stable [t0,t1] -[]
        > member b t/
        > current b 0<2 Stable [t0,t1] -[]
        hb a epoch=2 instance=i
        > a hb FENCED_INSTANCE_ID
        hb b instance=i leave
        > b hb NONE b epoch=-1
        ",
    );
}

#[test]
fn static_member_that_does_not_return_in_time_is_removed() {
    check(
        "
        topics t:1
        hb a instance=i
        > a hb NONE a epoch=2 [t0]
        hb a instance=i away
        > a hb NONE a epoch=-2
        pass 44999
        describe-consumer
        > - group NONE Reconciling 2/2 uniform a@-2 consumer [t0]->[t0]
        pass 1
        describe-consumer
        > - group NONE Empty 3/3 uniform
        ",
    );
}

#[test]
fn regex_subscriptions_are_resolved_by_the_coordinator() {
    check(
        "
        topics t:1 u:1 v:1
        hb a regex=[tu]
        > a hb NONE a epoch=2 [t0,u0]
        log
        > member a /[tu]
        > regex [tu] t,u
        > epoch 2
        > part a [t0,u0]
        > target 2
        > current a 0<2 Stable [t0,u0] -[]
        hb a regex=(
        > a hb INVALID_REGULAR_EXPRESSION
        hb a regex=t own
        > a hb NONE a epoch=2 [t0]
        log
        > member a /t
        > regex [tu] -
        > regex t t
        > epoch 3
        > part a [t0]
        > target 3
        > current a 2<2 UnrevokedPartitions [t0] -[u0]
        hb a own
        > a hb NONE a epoch=3
        hb a regex= topics=v own
        > a hb NONE a epoch=3 []
        hb a own
        > a hb NONE a epoch=4 [v0]
        hb a leave
        > a hb NONE a epoch=-1
        ",
    );
}

#[test]
fn regex_matches_new_topics_after_the_refresh_interval() {
    check(
        "
        topics ta:1
        hb a regex=t.*
        > a hb NONE a epoch=2 [ta0]
        topics ta:1 tb:1
        hb a
        > a hb NONE a epoch=2 [ta0]
        pass 10001
        hb a
        > a hb NONE a epoch=3 [ta0,tb0]
        hb b regex=t.*
        > b hb NONE b epoch=4 []
        reload
        hb a own
        > a hb NONE a epoch=3 [ta0]
        describe-consumer
        > - group NONE Reconciling 4/4 uniform a@3 consumer [ta0,tb0]->[ta0] b@4 consumer []->[tb0]
        ",
    );
}

#[test]
fn changes_within_the_interval_share_one_assignment() {
    check_with(
        GroupSettings::default(),
        "
        topics t:3
        hb a
        > a hb NONE a epoch=2 [t0,t1,t2]
        hb b
        > b hb NONE b epoch=2 []
        hb c
        > c hb NONE c epoch=2 []
        describe-consumer
        > - group NONE Assigning 2/4 uniform a@2 consumer [t0,t1,t2]->[t0,t1,t2] b@2 consumer []->[] c@2 consumer []->[]
        pass 1000
        hb a own
        > a hb NONE a epoch=2 [t0]
        describe-consumer
        > - group NONE Reconciling 4/4 uniform a@2 consumer [t0,t1,t2]->[t0] b@2 consumer []->[t1] c@2 consumer []->[t2]
        ",
    );
}

/// `removeMembersFromConsumerGroup` sends LeaveGroup for every group type.
#[test]
fn admin_client_removes_members() {
    check(
        "
        topics t:1
        hb a
        > a hb NONE a epoch=2 [t0]
        hb b instance=i
        > b hb NONE b epoch=3 []
        leave b instance=j
        > b leave NONE UNKNOWN_MEMBER_ID
        leave - id=c
        > - leave NONE UNKNOWN_MEMBER_ID
        leave - id=a reason=old
        > - leave NONE NONE
        leave - instance=i
        > - leave NONE NONE
        list
        > - list g:consumer,Empty,consumer
        hb a epoch=2
        > a hb UNKNOWN_MEMBER_ID
        ",
    );
}

#[test]
fn commit_in_older_epoch_is_limited_to_partitions_owned_since_then() {
    check(
        "
        topics t:2 u:1
        hb a topics=t
        > a hb NONE a epoch=2 [t0,t1]
        commit a t-0=5
        > a commit t-0=NONE
        commit a gen=3 t-0=6
        > a commit t-0=STALE_MEMBER_EPOCH
        commit a v8 t-0=6
        > a commit t-0=UNSUPPORTED_VERSION
        commit b gen=2 t-0=6
        > b commit t-0=UNKNOWN_MEMBER_ID
        commit - t-0=6
        > - commit t-0=UNKNOWN_MEMBER_ID
        hb a topics=t,u own
        > a hb NONE a epoch=3 [t0,t1,u0]
        commit a gen=2 t-0=7 u-0=7 u-9=7
        > a commit t-0=STALE_MEMBER_EPOCH u-0=STALE_MEMBER_EPOCH u-9=STALE_MEMBER_EPOCH
        fetch t-0
        > - fetch NONE t-0=5
        commit a gen=2 t-0=7
        > a commit t-0=NONE
        fetch t-0
        > - fetch NONE t-0=7
        delete-offset t-0
        > - delete-offset NONE GROUP_SUBSCRIBED_TO_TOPIC
        hb a leave
        > a hb NONE a epoch=-1
        commit - t-0=9
        > - commit t-0=NONE
        ",
    );
}

#[test]
fn failover_restarts_all_timers() {
    check(
        "
        topics t:2
        hb a rebalance=20000
        > a hb NONE a epoch=2 [t0,t1]
        hb b
        > b hb NONE b epoch=3 []
        hb a
        > a hb NONE a epoch=2 [t0]
        pass 19000
        reload
        pass 19999
        hb a own=t0,t1
        > a hb NONE a epoch=2 [t0]
        pass 1
        hb a
        > a hb UNKNOWN_MEMBER_ID
        pass 24999
        hb b
        > b hb NONE b epoch=4 [t0,t1]
        ",
    );
}

/// A client that times out never receives the response, so its next heartbeat must get the assignment again.
#[test]
fn assignment_is_repeated_until_confirmed() {
    check(
        "
        topics t:2
        hb a
        > a hb NONE a epoch=2 [t0,t1]
        hb a own=t0,t1
        > a hb NONE a epoch=2
        hb b
        > b hb NONE b epoch=3 []
        hb a
        > a hb NONE a epoch=2 [t0]
        hb a
        > a hb NONE a epoch=2 [t0]
        hb a own=t0
        > a hb NONE a epoch=3
        hb b
        > b hb NONE b epoch=3 [t1]
        hb b
        > b hb NONE b epoch=3 [t1]
        hb b own=t1
        > b hb NONE b epoch=3
        hb b
        > b hb NONE b epoch=3
        ",
    );
}

#[test]
fn failed_append_rolls_back_the_heartbeat() {
    check(
        "
        topics t:2
        fail unavailable
        hb a
        > a hb COORDINATOR_NOT_AVAILABLE
        list
        > - list
        hb a
        > a hb NONE a epoch=2 [t0,t1]
        fail deposed
        hb a leave
        > a hb NOT_COORDINATOR
        hb a
        > a hb NONE a epoch=2 [t0,t1]
        ",
    );
}
