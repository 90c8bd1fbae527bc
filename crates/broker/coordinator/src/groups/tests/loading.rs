//! Loading a shard from records of another coordinator, including Kafka's and malformed ones.

use model::Offset;
use record_schemas::DecodeError;
use record_schemas::offsets::*;
use wire::messages::text;

use crate::groups::group::{Group, GroupKind};
use crate::groups::record::{ConsumerGroupRecord, GroupRecord, GroupReplayError};
use crate::groups::settings::GroupSettings;
use crate::groups::shard::GroupShard;
use crate::groups::testing::{GroupHarness, check};

#[test]
fn stable_group_survives_a_reload() {
    check(
        "
        join a v3
        join b v3
        pass 6000
        > a join a.1 gen=1 range leader=a.1 [a.1 b.2]
        > b join b.2 gen=1 range leader=a.1
        sync a a.1=x b.2=y
        > a sync NONE x
        sync b
        > b sync NONE y
        reload
        describe
        > - describe NONE Stable,consumer,range a.1=x b.2=y
        beat a
        > a beat NONE
        join b
        > b join b.2 gen=1 range leader=a.1
        sync b
        > b sync NONE y
        pass 9999
        beat a
        > a beat NONE
        pass 1
        beat a
        > a beat REBALANCE_IN_PROGRESS
        ",
    );
}

#[test]
fn rebalance_in_progress_is_lost_on_reload() {
    check(
        "
        join a v3
        pass 3000
        > a join a.1 gen=1 range leader=a.1 [a.1]
        reload
        sync a
        > a sync UNKNOWN_MEMBER_ID
        join a
        > a join UNKNOWN_MEMBER_ID a.1
        join a v3
        pass 3000
        > a join a.4 gen=1 range leader=a.4 [a.4]
        ",
    );
}

fn shard() -> GroupShard {
    GroupShard::new(GroupSettings::default(), Offset::new(1000))
}

/// Replays one invalid record and returns its error.
fn replay_error(key: &[u8], value: Option<&[u8]>) -> GroupReplayError {
    let mut shard = shard();
    let error = shard.replay(key, value, Offset::new(7)).expect_err("the record is invalid");
    shard.on_loaded(GroupHarness::new(GroupSettings::default()).now());
    assert_eq!((shard.groups().count(), shard.hard().offsets().len()), (0, 0));
    error
}

#[test]
fn unknown_and_truncated_records_are_reported() {
    assert_eq!(replay_error(&[0, 99, 1], None), GroupReplayError::UnknownType { offset: 7, kind: 99 });
    let key = Key::GroupMetadata { group: "g".to_owned() }.to_bytes().expect("short");
    let error = replay_error(&key, Some(&[0, 9, 0]));
    assert!(error.to_string().contains("unsupported GroupMetadataValue version 9"), "{error}");
    let value = value(3, &GroupMetadataValue { protocol_type: "consumer".to_owned(), ..Default::default() });
    let value = value.expect("short");
    for end in 0..value.len() {
        assert!(matches!(
            replay_error(&key, Some(&value[..end])),
            GroupReplayError::Unreadable { offset: 7, .. }
        ));
    }
    let truncated = replay_error(&key[..2], None);
    assert!(matches!(truncated, GroupReplayError::Unreadable { cause: DecodeError::Record { .. }, .. }));
    assert!(matches!(replay_error(&[], None), GroupReplayError::Unreadable { .. }));
}

/// Returns a shard that has loaded these records.
fn loaded(entries: &[GroupRecord]) -> GroupShard {
    let mut shard = shard();
    for (at, entry) in entries.iter().enumerate() {
        let record = entry.to_record().expect("the record is small");
        let at = Offset::new(i64::try_from(at).expect("few"));
        shard.replay(&record.key, record.value.as_deref(), at).expect("the record is valid");
    }
    shard.on_loaded(GroupHarness::new(GroupSettings::default()).now());
    shard
}

fn member(id: &str) -> MemberMetadata {
    MemberMetadata { member_id: id.to_owned(), session_timeout: 10_000, ..Default::default() }
}

fn classic(value: GroupMetadataValue) -> GroupRecord {
    GroupRecord::Classic("g".into(), Some(value))
}

#[test]
fn inconsistent_group_record_is_repaired() {
    let members = vec![member("b"), member("a"), member("b")];
    let shard = loaded(&[classic(GroupMetadataValue {
        protocol_type: "consumer".to_owned(),
        generation: i32::MAX,
        leader: Some("nobody".to_owned()),
        members,
        ..Default::default()
    })]);
    let (_, group) = shard.groups().next().expect("the group exists");
    let Group::Classic(group) = group else { panic!("not a classic group") };
    group.check_members();
    assert_eq!((group.members().len(), group.leader()), (2, Some(&text("a"))));
    assert_eq!(group.phase_since(), None);
}

#[test]
fn version_0_record_gets_default_values() {
    let mut value = GroupMetadataValue { protocol_type: "consumer".to_owned(), ..Default::default() };
    value.members.push(member("a"));
    let mut shard = shard();
    let key = Key::GroupMetadata { group: "g".to_owned() }.to_bytes().expect("short");
    let old = record_schemas::offsets::value(0, &value).expect("version 0 omits newer fields");
    shard.replay(&key, Some(&old), Offset::ZERO).expect("the record is valid");
    shard.on_loaded(GroupHarness::new(GroupSettings::default()).now());
    let (_, Group::Classic(group)) = shard.groups().next().expect("the group exists") else {
        panic!("classic")
    };
    let member = group.members().next().expect("the group has a member");
    assert_eq!((member.rebalance_timeout_ms, group.phase_since()), (10_000, None));
}

#[test]
fn consumer_group_is_loaded_and_deleted_by_its_records() {
    let entry = |entry| GroupRecord::Consumer("g".into(), entry);
    let metadata = ConsumerGroupMemberMetadataValue {
        subscribed_topic_names: vec!["t".to_owned()],
        ..Default::default()
    };
    let mut entries = vec![
        entry(ConsumerGroupRecord::Member("m".to_owned(), Some(metadata))),
        entry(ConsumerGroupRecord::Group(Some(ConsumerGroupMetadataValue {
            epoch: 3,
            ..Default::default()
        }))),
    ];
    let shard = loaded(&entries);
    let (_, group) = shard.groups().next().expect("the group exists");
    assert_eq!((group.kind(), group.state()), (GroupKind::Consumer, "Assigning"));
    assert!(group.is_subscribed_to("t") && !group.is_subscribed_to("u"));
    entries.push(entry(ConsumerGroupRecord::Member("m".to_owned(), None)));
    entries.push(entry(ConsumerGroupRecord::Group(None)));
    assert_eq!(loaded(&entries).groups().count(), 0);
}

#[test]
fn group_above_max_size_rebalances_after_loading() {
    let settings = GroupSettings { members_max: 1, ..GroupSettings::default() };
    let mut shard = GroupShard::new(settings, Offset::new(1000));
    let members = vec![member("a"), member("b")];
    let value = GroupMetadataValue { protocol_type: "consumer".to_owned(), members, ..Default::default() };
    let record = classic(value).to_record().expect("the record is small");
    shard.replay(&record.key, record.value.as_deref(), Offset::ZERO).expect("the record is valid");
    shard.on_loaded(GroupHarness::new(GroupSettings::default()).now());
    assert_eq!(shard.groups().next().expect("the group exists").1.state(), "PreparingRebalance");
}

/// Returns the keys and values of records that Kafka wrote.
fn kafka_records() -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    let lines = include_str!("kafka_4_3.txt").lines().filter(|line| !line.starts_with('#'));
    let byte = |pair: &[u8]| {
        let digits = std::str::from_utf8(pair).expect("ASCII");
        u8::from_str_radix(digits, 16).expect("two hex digits")
    };
    let bytes = |text: &str| text.as_bytes().chunks(2).map(byte).collect::<Vec<u8>>();
    let record = |line: &str| {
        let (key, value) = line.split_once(' ').expect("a key and a value");
        (bytes(key), (value != "-").then(|| bytes(value)))
    };
    lines.map(record).collect()
}

#[test]
fn kafka_records_round_trip() {
    let records = kafka_records();
    assert!(records.len() > 20);
    for (key, value) in records {
        let entry = GroupRecord::decode(
            &key,
            value.as_deref(),
            0,
            &crate::groups::offsets::CommittedOffsets::default(),
        )
        .expect("Kafka's records are valid");
        let record = entry.to_record().expect("a decoded record can be encoded");
        assert_eq!((record.key, record.value), (key, value), "{entry:?}");
    }
}

#[test]
fn groups_written_by_kafka_are_loaded() {
    let mut shard = shard();
    for (at, (key, value)) in kafka_records().iter().enumerate() {
        let at = Offset::new(i64::try_from(at).expect("few"));
        shard.replay(key, value.as_deref(), at).expect("Kafka's records are valid");
    }
    shard.on_loaded(GroupHarness::new(GroupSettings::default()).now());
    let actual: Vec<String> = shard
        .groups()
        .map(|(id, group)| {
            let members = match group {
                Group::Classic(group) => {
                    group.check_members();
                    let member = |member: &std::sync::Arc<crate::groups::classic::ClassicMember>| {
                        String::from_utf8_lossy(&member.assignment).into_owned()
                    };
                    group.members().map(member).collect::<Vec<_>>().join(",")
                }
                Group::Consumer(group) => {
                    if group.group().is_subscribed_to("u") { "t,u" } else { "t" }.to_owned()
                }
                Group::Share(group) => group.group().topics().collect::<Vec<_>>().join(","),
                Group::Streams(_) => unreachable!("the fixture has no streams group"),
            };
            let offsets = shard.committed_offsets().of_group(id).count();
            let (kind, state) = (group.kind().name(), group.state());
            format!("{id} {kind} {state} [{members}] {offsets}")
        })
        .collect();
    let expected = [
        "a_follower_restarts_without_a_rebalance-g classic Stable [x,y] 0",
        "a_leader_that_restarts_may_skip_the_assignment_or_must_not_notice-g classic Stable [x,y] 0",
        "before_version_4_no_id_is_asked_for-g classic Empty [] 0",
        "members_commit_in_their_generation_but_not_before_the_leader_has_spoken-g classic Empty [] 1",
        "members_that_come_and_go_make_new_generations-g classic Stable [x,y,z] 0",
        "modern consumer Stable [t,u] 20",
        "protocols_must_fit-g classic Empty [] 0",
        "protocols_must_fit-h classic Empty [] 0",
    ];
    assert_eq!(actual, expected);
}
