//! Share groups: membership, assignment, and the initialization and deletion of share state.
//!
//! Responses and the order of records match Kafka 4.4.0 in the cases that were compared. Its assignments are
//! equally balanced, but may give different partitions to each member.

use model::Bounded;

use crate::groups::settings::{GroupSettings, ShareSettings};
use crate::groups::testing::{check, check_with};

#[test]
fn partitions_are_assigned_once_their_state_is_initialized() {
    check(
        "
        topics t:2 u:1
        share a topics=t
        > a share NONE epoch=2 []
        log
        > member a t
        > epoch 2
        > part a []
        > target 2
        > current a 0<2 []
        > states initializing [t0,t1] initialized [] deleting []
        state-ops
        > init@2 t0,t1
        share a
        > a share NONE epoch=2
        done
        log
        > states initializing [] initialized [t0,t1] deleting []
        share a
        > a share NONE epoch=3 [t0,t1]
        log
        > epoch 3
        > part a [t0,t1]
        > target 3
        > current a 2<3 [t0,t1]
        share a
        > a share NONE epoch=3
        state-ops
        describe-share
        > - group NONE Stable 3/3 simple a@3 [t0,t1]
        list
        > - list g:share,Stable,share
        share-offsets
        > - initialized NONE [t0,t1]
        ",
    );
}

#[test]
fn members_reach_their_targets_without_revocation() {
    check(
        "
        topics t:3
        share a
        > a share NONE epoch=2 []
        done
        share a
        > a share NONE epoch=3 [t0,t1,t2]
        share b
        > b share NONE epoch=3 []
        pass 1000
        share b
        > b share NONE epoch=4 [t2]
        share a
        > a share NONE epoch=4 [t0,t1]
        share b leave
        > b share NONE epoch=-1
        share b leave
        > b share UNKNOWN_MEMBER_ID Member b is not a member of group g.
        pass 1000
        share a
        > a share NONE epoch=5 [t0,t1,t2]
        log
        > member a t
        > epoch 2
        > part a []
        > target 2
        > current a 0<2 []
        > states initializing [t0,t1,t2] initialized [] deleting []
        > states initializing [] initialized [t0,t1,t2] deleting []
        > epoch 3
        > part a [t0,t1,t2]
        > target 3
        > current a 2<3 [t0,t1,t2]
        > member b t
        > epoch 4
        > current b 0<3 []
        > part a [t0,t1]
        > part b [t2]
        > target 4
        > current b 3<4 [t2]
        > current a 3<4 [t0,t1]
        > current b -
        > part b -
        > member b -
        > epoch 5
        > part a [t0,t1,t2]
        > target 5
        > current a 4<5 [t0,t1,t2]
        share a leave
        > a share NONE epoch=-1
        log
        > current a -
        > part a -
        > member a -
        > epoch 6
        > target 6
        describe-share
        > - group NONE Empty 6/6 simple
        ",
    );
}

#[test]
fn unsubscribed_topics_are_removed_immediately() {
    check(
        "
        topics t:1 u:1
        share a
        > a share NONE epoch=2 []
        done
        share a
        > a share NONE epoch=3 [t0]
        share a topics=u,nowhere
        > a share NONE epoch=3 []
        state-ops
        > init@4 u0
        done
        pass 1000
        share a
        > a share NONE epoch=4 [u0]
        ",
    );
}

#[test]
fn members_time_out_and_wrong_epochs_are_fenced() {
    check(
        "
        topics t:1
        share a
        > a share NONE epoch=2 []
        done
        share a
        > a share NONE epoch=3 [t0]
        share a epoch=2
        > a share NONE epoch=3 [t0]
        share a epoch=1
        > a share FENCED_MEMBER_EPOCH The share group member has a smaller member epoch (1) than the one known by the group coordinator (3), and it does not match the previous member epoch (2). The member must abandon all its partitions and rejoin.
        share a epoch=9
        > a share FENCED_MEMBER_EPOCH The share group member has a greater member epoch (9) than the one known by the group coordinator (3). The member must abandon all its partitions and rejoin.
        share a
        > a share NONE epoch=3 [t0]
        pass 44999
        share a
        > a share NONE epoch=3
        pass 45000
        share a
        > a share UNKNOWN_MEMBER_ID Member a is not a member of group g.
        share b epoch=2
        > b share UNKNOWN_MEMBER_ID Member b is not a member of group g.
        ",
    );
}

#[test]
fn failed_initialization_is_retried_in_a_later_epoch() {
    check(
        "
        topics t:1
        share a
        > a share NONE epoch=2 []
        state-ops
        > init@2 t0
        done COORDINATOR_NOT_AVAILABLE
        share a
        > a share NONE epoch=2
        state-ops
        pass 1000
        share a
        > a share NONE epoch=3
        state-ops
        > init@3 t0
        reload
        share a
        > a share NONE epoch=4
        state-ops
        > init@4 t0
        done
        share a
        > a share NONE epoch=5 [t0]
        ",
    );
}

#[test]
fn state_op_waits_until_its_record_is_committed() {
    check(
        "
        topics t:1
        hold
        share a
        state-ops
        release
        > a share NONE epoch=2 []
        state-ops
        > init@2 t0
        fail unavailable
        done
        pass 1000
        share a
        > a share NONE epoch=3 [t0]
        ",
    );
}

#[test]
fn added_partitions_are_assigned_and_deleted_topics_removed() {
    check(
        "
        topics t:1 u:1
        share a topics=t,u
        > a share NONE epoch=2 []
        done
        share a
        > a share NONE epoch=3 [t0,u0]
        topics t:2
        forget u
        pass 1000
        share a
        > a share NONE epoch=4 [t0]
        state-ops
        > init@4 t1=0
        done
        pass 1000
        share a
        > a share NONE epoch=5 [t0,t1]
        share-offsets
        > - initialized NONE [t0,t1]
        topics u:1
        reload
        pass 0
        share-offsets
        > - initialized NONE []
        ",
    );
}

#[test]
fn an_added_partition_starts_at_zero_also_after_a_failure_a_failover_or_a_time_without_members() {
    check(
        "
        topics t:1
        share a
        > a share NONE epoch=2 []
        topics t:2
        share a
        > a share NONE epoch=3
        state-ops
        > init@2 t0
        > init@3 t1=0
        done
        share a leave
        > a share NONE epoch=-1
        topics t:4
        share a
        > a share NONE epoch=5 [t0,t1]
        state-ops
        > init@5 t2=0,t3=0
        done partly
        reload
        share a
        > a share NONE epoch=5
        state-ops
        > init@6 t3=0
        ",
    );
}

#[test]
fn a_partly_failed_first_initialization_does_not_replay_a_partition() {
    check(
        "
        topics t:2
        share a
        > a share NONE epoch=2 []
        done partly
        reload
        share a
        > a share NONE epoch=3
        state-ops
        > init@3 t0,t1
        ",
    );
}

/// As in Kafka 4.4.0, which identifies a topic by its ID.
#[test]
fn a_recreated_topic_starts_at_the_reset_policy() {
    check(
        "
        topics t:1
        share a
        > a share NONE epoch=2 []
        done
        remake t
        share a
        > a share NONE epoch=3
        state-ops
        > init@3 t'0
        done
        share a
        > a share NONE epoch=4 [t'0]
        ",
    );
}

#[test]
fn offsets_of_an_empty_group_are_altered_and_deleted() {
    check(
        "
        topics t:2 u:1
        share a
        > a share NONE epoch=2 []
        done
        alter t-0=5
        > - altered NON_EMPTY_GROUP
        delete-share-offsets t
        > - deleted NON_EMPTY_GROUP
        share a leave
        > a share NONE epoch=-1
        alter t-0=5 t-7=5 nowhere-0=1
        state-ops
        > init@3 t0=5
        done
        > - altered NONE NONE UNKNOWN_TOPIC_OR_PARTITION UNKNOWN_TOPIC_OR_PARTITION
        delete-share-offsets t u nowhere
        state-ops
        > delete t0,t1
        done FENCED_STATE_EPOCH
        > - deleted NONE t=FENCED_STATE_EPOCH u=UNKNOWN_TOPIC_OR_PARTITION nowhere=UNKNOWN_TOPIC_OR_PARTITION
        delete-share-offsets t
        state-ops
        > delete t0,t1
        done
        > - deleted NONE t=NONE
        delete-share-offsets t
        > - deleted NONE t=UNKNOWN_TOPIC_OR_PARTITION
        share-offsets
        > - initialized NONE []
        group h
        delete-share-offsets t
        > - deleted GROUP_ID_NOT_FOUND
        alter t-1=0
        state-ops
        > init@1 t1=0
        done
        > - altered NONE NONE
        describe-share
        > - group NONE Empty 1/1 simple
        ",
    );
}

#[test]
fn group_is_deleted_after_its_share_state() {
    check(
        "
        topics t:1
        share a
        > a share NONE epoch=2 []
        done
        delete
        > - delete NON_EMPTY_GROUP
        share a leave
        > a share NONE epoch=-1
        delete
        state-ops
        > delete t0
        done COORDINATOR_NOT_AVAILABLE
        > - delete COORDINATOR_NOT_AVAILABLE
        delete
        state-ops
        > delete t0
        share b
        > b share NONE epoch=4 []
        done
        > - delete NON_EMPTY_GROUP
        share b
        > b share NONE epoch=4
        state-ops
        > init@4 t0
        done
        share b leave
        > b share NONE epoch=-1
        delete
        done
        > - delete NONE
        describe-share
        > - group GROUP_ID_NOT_FOUND Group g not found.
        delete
        > - delete GROUP_ID_NOT_FOUND
        ",
    );
}

#[test]
fn group_id_belongs_to_one_group_type() {
    check(
        "
        topics t:1
        share a
        > a share NONE epoch=2 []
        hb b
        > b hb GROUP_ID_NOT_FOUND
        join c v3
        > c join INCONSISTENT_GROUP_PROTOCOL
        commit - t-0=5
        > - commit t-0=GROUP_ID_NOT_FOUND
        fetch t-0
        > - fetch NONE t-0=-1
        delete-offset t-0
        > - delete-offset GROUP_ID_NOT_FOUND
        describe
        > - describe GROUP_ID_NOT_FOUND Group g is not a classic group. Dead,,
        describe-consumer
        > - group GROUP_ID_NOT_FOUND Group g is not a consumer group.
        group h
        hb b
        > b hb NONE b epoch=2 [t0]
        share a epoch=0
        > a share GROUP_ID_NOT_FOUND Group h is not a share group.
        share a epoch=3
        > a share GROUP_ID_NOT_FOUND Group h is not a share group.
        describe-share
        > - group GROUP_ID_NOT_FOUND Group h is not a share group.
        alter t-0=1
        > - altered GROUP_ID_NOT_FOUND
        group i
        share a epoch=3
        > a share GROUP_ID_NOT_FOUND Share group i not found.
        share a leave
        > a share GROUP_ID_NOT_FOUND Group i not found.
        ",
    );
}

#[test]
fn full_group_rejects_only_new_members() {
    let share = ShareSettings {
        members_max: 1,
        assignment_interval: Bounded::from_secs(0, 0, 15),
        ..ShareSettings::default()
    };
    check_with(
        GroupSettings { share, ..GroupSettings::default() },
        "
        topics t:1
        share a
        > a share NONE epoch=2 []
        share b
        > b share GROUP_MAX_SIZE_REACHED The share group has reached its maximum capacity of 1 members.
        share a
        > a share NONE epoch=2
        ",
    );
}
