//! Tests for merging deltas and for comparing two images.

use super::*;

const OLD: &str = "
    level metadata.version 30
    broker 1 epoch=5
    broker 2 epoch=6
    topic a
    partition a 0 replicas=1,2
    partition a 1 replicas=2,1
    topic b
    partition b 0 replicas=1
    config 2/a x=1
    scram 1 ann
    token id User:ann
    quota rate 5 user=ann
    acl 5 User:ann
    producer-ids 1000
";

/// Checks the delta between `OLD` and `OLD` followed by `script`.
fn check_between(script: &str, expected: &str) {
    let old = image_from(OLD);
    let new = image_from(&format!("{OLD}{script}"));
    let changes = MetadataDelta::between(&old, &new);
    new.check(&changes);
    assert_eq!(text::render(&new, &changes), text::lines(expected));
}

/// Checks the merged delta of two scripts.
fn check_merged(first: &str, second: &str, expected: &str) {
    let mut image = image_from(OLD);
    let mut merged = MetadataDelta::default();
    for script in [first, second] {
        let mut changes = MetadataDelta::default();
        for record in text::records(script) {
            image.replay(Offset::ZERO, &record, &mut changes).expect("a valid record");
        }
        image.check(&changes);
        merged.merge(changes);
    }
    image.check(&merged);
    assert_eq!(text::render(&image, &merged), text::lines(expected));
}

#[test]
fn equal_images_have_an_empty_delta() {
    check_between("", "");
    check_between("noop", "");
    check_between("config 2/a x=2\nconfig 2/a x=1", "");
}

#[test]
fn only_changed_partitions_are_listed() {
    check_between("change a 1 isr=2", "a-1 leader=2 epoch=0 state=1 replicas=2,1 isr=2");
    check_between("partition a 2 replicas=1", "a-2 leader=1 epoch=0 state=0 replicas=1 isr=1");
}

#[test]
fn created_and_deleted_topics_are_listed() {
    check_between(
        "topic c
         partition c 0 replicas=2",
        "c new
         c-0 leader=2 epoch=0 state=0 replicas=2 isr=2",
    );
    check_between("remove b", "b gone");
    check_between(
        "remove a",
        "a gone
         config 2/a none",
    );
}

#[test]
fn recreated_topic_is_listed_as_deleted_and_created() {
    check_between(
        "remove b
         topic b id=b2
         partition b2 0 replicas=2",
        "b gone
         b new
         b-0 leader=2 epoch=0 state=0 replicas=2 isr=2",
    );
}

#[test]
fn other_resources_are_listed_when_they_differ() {
    check_between("fence 1 epoch=5", "");
    check_between("unfence 1 epoch=5", "broker 1 epoch=5");
    check_between("unregister 2 epoch=6", "broker 2 gone");
    check_between("controller 7", "controller 7");
    check_between("level group.version 1", "level group.version 1");
    check_between("scram-gone 1 ann\nscram 2 ann", "scram 1 ann 0\nscram 2 ann 4096");
    check_between("token-gone id", "token id none");
    check_between("quota rate 6 user=ann", "quota user=ann rate=6");
    check_between("acl-gone 5", "acl 5 none");
    check_between("producer-ids 2000", "producer-ids 2000");
}

#[test]
fn later_deletion_removes_earlier_changes_of_the_topic() {
    check_merged(
        "topic c
         partition c 0 replicas=1",
        "remove c",
        "c gone",
    );
    check_merged("change a 0 isr=1", "remove a", "a gone\nconfig 2/a none");
}

#[test]
fn later_creation_keeps_the_earlier_deletion() {
    check_merged(
        "remove b",
        "topic b
         partition b 0 replicas=2",
        "b gone
         b new
         b-0 leader=2 epoch=0 state=0 replicas=2 isr=2",
    );
}

#[test]
fn resource_changed_in_both_deltas_is_listed_once() {
    check_merged(
        "change a 0 isr=1
         config 2/a y=1
         unfence 1 epoch=5",
        "change a 0 leader=2
         config 2/a y=
         fence 1 epoch=5",
        "broker 1 epoch=5 fenced
         a-0 leader=2 epoch=1 state=2 replicas=1,2 isr=1
         config 2/a x=1",
    );
}

#[test]
fn empty_script_changes_nothing() {
    check_merged("", "noop", "");
    assert!(MetadataDelta::default().is_empty());
}

#[test]
fn partitions_of_selects_one_topic() {
    let (_, changes) = replay_all(&text::records(OLD));
    let partitions =
        |name| changes.partitions_of(text::topic_id(name)).map(PartitionIndex::get).collect::<Vec<_>>();
    assert_eq!(partitions("a"), [0, 1]);
    assert_eq!(partitions("b"), [0]);
    assert_eq!(partitions("c"), [0; 0]);
}

/// The first record determines how the rest is read, and every record follows those that it depends on.
#[test]
fn snapshot_records_are_in_replay_order() {
    let image = image_from(&format!("level a.version 1\n{OLD}controller 7\nzk 2\nbegin\ntopic z"));
    let kinds: Vec<&str> = image.to_records().iter().map(MetadataRecord::name).collect();
    let expected = "FeatureLevelRecord FeatureLevelRecord ZkMigrationStateRecord RegisterBrokerRecord \
        RegisterBrokerRecord RegisterControllerRecord TopicRecord PartitionRecord PartitionRecord TopicRecord \
        PartitionRecord ConfigRecord ClientQuotaRecord ProducerIdsRecord AccessControlEntryRecord \
        UserScramCredentialRecord DelegationTokenRecord BeginTransactionRecord TopicRecord";
    assert_eq!(kinds.join(" "), expected);
    let first = image.to_records().swap_remove(0);
    assert!(matches!(first, MetadataRecord::FeatureLevel(level) if level.name == "metadata.version"));
}
