//! Committing, fetching, deleting and expiring offsets.

use std::sync::Arc;

use crate::groups::cluster::OffsetExpirationGate;
use crate::groups::settings::GroupSettings;
use crate::groups::testing::{GroupHarness, check, check_with};

/// A group with one member in generation 1 that subscribes to `t`.
const ONE: &str = "
    join a v3
    pass 3000
    > a join a.1 gen=1 range leader=a.1 [a.1]
";

fn after_one(script: &str) {
    check(&format!("{ONE}{script}"));
}

#[test]
fn standalone_consumer_commits_without_joining() {
    check(
        "
        commit - t-0=5'note' u-3=7
        > - commit t-0=NONE u-3=NONE
        fetch t-0
        > - fetch NONE t-0=5'note'
        fetch t-1
        > - fetch NONE t-1=-1
        fetch all
        > - fetch NONE t-0=5'note' u-3=7
        fetch t-0 v7
        > - fetch NONE t-0=5
        list
        > - list g:,Empty,classic
        reload
        fetch all
        > - fetch NONE t-0=5'note' u-3=7
        list
        > - list g:,Empty,classic
        group h
        fetch all
        > - fetch NONE
        ",
    );
}

#[test]
fn commit_is_rejected_until_the_leader_has_synced() {
    after_one(
        "
        commit a t-0=1
        > a commit t-0=REBALANCE_IN_PROGRESS
        sync a a.1=x
        > a sync NONE x
        commit a t-0=1
        > a commit t-0=NONE
        join b v3
        commit a t-0=2
        > a commit t-0=NONE
        fetch t-0
        > - fetch NONE t-0=2
        ",
    );
}

#[test]
fn commit_extends_the_session() {
    after_one(
        "
        sync a a.1=x
        > a sync NONE x
        pass 9999
        commit a t-0=1
        > a commit t-0=NONE
        pass 9999
        beat a
        > a beat NONE
        ",
    );
}

#[test]
fn requests_for_an_unknown_group_fail() {
    check(
        "
        commit a gen=3 t-0=1
        > a commit t-0=GROUP_ID_NOT_FOUND
        commit a gen=3 t-0=1 v8
        > a commit t-0=ILLEGAL_GENERATION
        delete-offset t-0
        > - delete-offset GROUP_ID_NOT_FOUND
        delete
        > - delete GROUP_ID_NOT_FOUND
        ",
    );
}

#[test]
fn metadata_length_is_counted_in_utf16_units() {
    let settings = GroupSettings { offset_metadata_max: 3, ..GroupSettings::default() };
    check_with(
        settings,
        "
        commit - t-0=1'äöü' t-1=1'abcd' t-2=1'ab'
        > - commit t-0=NONE t-1=OFFSET_METADATA_TOO_LARGE t-2=NONE
        fetch all
        > - fetch NONE t-0=1'äöü' t-2=1'ab'
        ",
    );
}

#[test]
fn offsets_of_a_subscribed_topic_cannot_be_deleted() {
    after_one(
        "
        sync a
        > a sync NONE
        commit a t-0=1 u-0=2
        > a commit t-0=NONE u-0=NONE
        delete-offset t-0
        > - delete-offset NONE GROUP_SUBSCRIBED_TO_TOPIC
        delete-offset u-0
        > - delete-offset NONE NONE
        delete-offset u-7
        > - delete-offset NONE NONE
        fetch all
        > - fetch NONE t-0=1
        delete
        > - delete NON_EMPTY_GROUP
        leave a
        > a leave NONE NONE
        delete-offset t-0
        > - delete-offset NONE NONE
        delete
        > - delete NONE
        list
        > - list
        reload
        list
        > - list
        ",
    );
}

#[test]
fn offsets_of_a_non_consumer_group_with_members_cannot_be_deleted() {
    check(
        "
        join a v3 type=connect
        pass 3000
        > a join a.1 gen=1 range leader=a.1 [a.1]
        delete-offset t-0
        > - delete-offset NON_EMPTY_GROUP
        ",
    );
}

#[test]
fn deleting_a_group_deletes_its_offsets() {
    check(
        "
        commit - t-0=5 u-3=7
        > - commit t-0=NONE u-3=NONE
        delete
        > - delete NONE
        fetch all
        > - fetch NONE
        delete
        > - delete GROUP_ID_NOT_FOUND
        ",
    );
}

#[test]
fn groups_are_listed_by_state_and_type() {
    after_one(
        "
        list state=completingrebalance
        > - list g:consumer,CompletingRebalance,classic
        list state=Stable
        > - list
        list type=classic
        > - list g:consumer,CompletingRebalance,classic
        list type=consumer
        > - list
        ",
    );
}

/// The default retention of 7 days and check interval of 10 minutes, in milliseconds.
const RETENTION: u64 = 7 * 24 * 3600 * 1000;
const CHECK_INTERVAL: u64 = 600_000;

#[test]
fn standalone_offsets_expire_with_their_group() {
    check(&format!(
        "
        commit - t-0=5
        > - commit t-0=NONE
        pass {}
        commit - t-1=6
        > - commit t-1=NONE
        pass {}
        fetch all
        > - fetch NONE t-1=6
        pass {RETENTION}
        fetch all
        > - fetch NONE
        list
        > - list
        ",
        RETENTION / 2,
        RETENTION / 2 + CHECK_INTERVAL
    ));
}

#[test]
fn offsets_expire_after_the_group_was_empty_for_the_retention() {
    after_one(&format!(
        "
        sync a
        > a sync NONE
        commit a t-0=1
        > a commit t-0=NONE
        pass 5000
        leave a
        > a leave NONE NONE
        pass {}
        fetch t-0
        > - fetch NONE t-0=1
        reload
        pass {CHECK_INTERVAL}
        pass 10000
        fetch t-0
        > - fetch NONE t-0=-1
        list
        > - list
        ",
        RETENTION - CHECK_INTERVAL
    ));
}

#[test]
fn offsets_of_unsubscribed_topics_expire_in_an_active_group() {
    check(&format!(
        "
        join a v3 session=1800000
        pass 3000
        > a join a.1 gen=1 range leader=a.1 [a.1]
        sync a
        > a sync NONE
        commit a t-0=1 u-0=2
        > a commit t-0=NONE u-0=NONE
        {}
        fetch all
        > - fetch NONE t-0=1
        ",
        "pass 1700000\nbeat a\n> a beat NONE\n".repeat(RETENTION as usize / 1_700_000 + 2)
    ));
}

#[test]
fn client_can_set_the_retention() {
    check(&format!(
        "
        commit - t-0=5 retention=1000 v4
        > - commit t-0=NONE
        commit - t-1=5
        > - commit t-1=NONE
        pass {CHECK_INTERVAL}
        fetch all
        > - fetch NONE t-1=5
        "
    ));
}

#[test]
fn recreated_topic_has_no_offsets() {
    check(
        "
        commit - t-0=5 t-1=6 u-0=7
        > - commit t-0=NONE t-1=NONE u-0=NONE
        remake t
        fetch t-0
        > - fetch NONE t-0=-1
        fetch t-0 v7
        > - fetch NONE t-0=-1
        fetch all
        > - fetch NONE u-0=7
        commit - t-0=1
        > - commit t-0=NONE
        forget t
        fetch all
        > - fetch NONE t-0=1 u-0=7
        ",
    );
}

#[test]
fn missed_topic_deletion_is_applied_after_loading() {
    check(
        "
        commit - t-0=5 u-0=7
        > - commit t-0=NONE u-0=NONE
        remake t
        reload
        log
        > offset t-0 5
        > offset u-0 7
        pass 1
        log
        > offset t-0 -
        fetch all
        > - fetch NONE u-0=7
        ",
    );
}

#[test]
fn commit_for_a_deleted_topic_is_rejected() {
    check(
        "
        commit - t-0=5
        > - commit t-0=NONE
        topics u:1
        forget t
        commit - t-0=6 u-0=7
        > - commit t-0=UNKNOWN_TOPIC_OR_PARTITION u-0=NONE
        topics t:1 u:1
        fetch all
        > - fetch NONE u-0=7
        ",
    );
}

#[test]
fn offsets_of_a_deleted_topic_are_deleted() {
    check(
        "
        commit - t-0=5 u-0=6
        > - commit t-0=NONE u-0=NONE
        group h
        commit - t-9=5
        > - commit t-9=NONE
        forget t
        fetch all
        > - fetch NONE
        group g
        fetch all
        > - fetch NONE u-0=6
        ",
    );
}

#[test]
fn offsets_use_an_old_record_version_without_group_version() {
    let check = |is_old, version: u8| {
        let mut harness = GroupHarness::new(GroupSettings::default());
        harness.topics.is_old = is_old;
        for line in ["topics t:1", "commit - t-0=5"] {
            harness.run(line);
        }
        let record = harness.log.records.last().expect("the commit was appended");
        assert_eq!(record.value.as_deref().expect("an offset")[..2], [0, version], "{is_old}");
        harness.run("reload");
        harness.run("fetch all");
        assert_eq!(harness.transcript.last().expect("a response"), "> - fetch NONE t-0=5");
    };
    check(true, 3);
    check(false, 4);
}

#[test]
fn offsets_expire_only_when_the_gate_permits_it() {
    #[derive(Debug)]
    struct Fixed(bool);
    impl OffsetExpirationGate for Fixed {
        fn may_expire(&self) -> bool {
            self.0
        }
    }
    let mut harness = GroupHarness::new(GroupSettings::default());
    harness.run("commit - t-0=5");
    for (may_expire, expected) in [(false, "> - fetch NONE t-0=5"), (true, "> - fetch NONE")] {
        harness.shard = harness.shard.with_expiration_gate(Arc::new(Fixed(may_expire)));
        harness.run(&format!("pass {}", RETENTION + CHECK_INTERVAL));
        harness.run("fetch all");
        assert_eq!(harness.transcript.last().map(String::as_str), Some(expected));
    }
}
