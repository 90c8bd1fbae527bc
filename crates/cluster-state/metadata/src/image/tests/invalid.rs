//! Tests for records that replay rejects, and for their error messages.

use super::*;

const IMAGE: &str = "
    topic t
    partition t 0 replicas=1,2,3 dirs=7,8,9
    broker 1 epoch=5
    producer-ids 2000
";

fn check_rejected(script: &str, error: &str) {
    check(IMAGE, script, &format!("error: {error}"));
}

#[test]
fn record_for_an_unknown_resource_is_rejected() {
    let missing = text::topic_id("x");
    check_rejected("change x 0 leader=1", &format!("PartitionChangeRecord: there is no topic {missing}"));
    check_rejected("change t 7 leader=1", "PartitionChangeRecord: there is no partition 7 of topic t");
    check_rejected("partition x 0 replicas=1", &format!("PartitionRecord: there is no topic {missing}"));
    check_rejected("remove x", &format!("RemoveTopicRecord: there is no topic {missing}"));
    check_rejected("clear-elr x", "ClearElrRecord: there is no topic x");
    check_rejected("fence 9", "FenceBrokerRecord: there is no broker 9");
    check_rejected("unregister 9", "UnregisterBrokerRecord: there is no broker 9");
    check_rejected("rebroker 9", "BrokerRegistrationChangeRecord: there is no broker 9");
    check_rejected("acl-gone 4", "RemoveAccessControlEntryRecord: there is no ACL AAAAAAAAAAAAAAAAAAAABA");
}

#[test]
fn topic_name_and_id_must_be_unique_and_valid() {
    let (existing, got) = (text::topic_id("t"), text::topic_id("u"));
    check_rejected("topic t id=u", &format!("TopicRecord: name t belongs to {existing}, not to {got}"));
    check_rejected("topic u id=t", &format!("TopicRecord: id {existing} belongs to t, not to u"));
    check_rejected(
        "topic a/b",
        "TopicRecord: name: expected a valid topic name, got 'a/b' contains one or more characters other \
         than ASCII alphanumerics, '.', '_' and '-'",
    );
}

#[test]
fn record_with_the_wrong_broker_epoch_is_rejected() {
    check_rejected("fence 1 epoch=4", "FenceBrokerRecord: the epoch of broker 1 is 5, but the record has 4");
    check_rejected(
        "unfence 1 epoch=6",
        "UnfenceBrokerRecord: the epoch of broker 1 is 5, but the record has 6",
    );
    check_rejected(
        "unregister 1",
        "UnregisterBrokerRecord: the epoch of broker 1 is 5, but the record has 0",
    );
}

#[test]
fn producer_ids_never_decrease() {
    check_rejected(
        "producer-ids 1999",
        "ProducerIdsRecord: the next producer id is 2000, but the record has 1999",
    );
}

fn check_partition(change: &str, field: &str, rest: &str) {
    let id = text::topic_id("t");
    check_rejected(
        &format!("change t 0 {change}"),
        &format!("PartitionChangeRecord: {field} of partition 0 of topic {id}: expected {rest}"),
    );
}

#[test]
fn inconsistent_partition_is_rejected() {
    check_partition("leader=4", "leader", "among replicas [1, 2, 3], got 4");
    check_partition("leader=-3", "leader", "a node or -1, got -3");
    check_partition("isr=1,4", "isr", "among replicas [1, 2, 3], got [1, 4]");
    check_partition("isr=1,1", "isr", "among replicas [1, 2, 3], got [1, 1]");
    check_partition("replicas=1,2,2", "replicas", "each node once, got [1, 2, 2]");
    check_partition("replicas=2,3,4 isr=2", "leader", "among replicas [2, 3, 4], got 1");
    check_partition("replicas=1,2 isr=1", "directories", "one for each of 2 replicas, got 3");
    check_partition("dirs=7", "directories", "one for each of 3 replicas, got 1");
    check_partition("recovery=2", "leader recovery state", "0 or 1, got 2");
}

#[test]
fn epoch_overflow_is_rejected() {
    let id = text::topic_id("t");
    let last = "partition t 0 replicas=1 epoch=2147483647 state=2147483647\n";
    check_rejected(
        &format!("{last}change t 0 leader=1"),
        &format!(
            "PartitionChangeRecord: leader epoch of partition 0 of topic {id}: expected an epoch below \
             2147483647, got 2147483647"
        ),
    );
    check_rejected(
        &format!("{last}change t 0 isr=1"),
        &format!(
            "PartitionChangeRecord: partition epoch of partition 0 of topic {id}: expected an epoch below \
             2147483647, got 2147483647"
        ),
    );
}

#[test]
fn epoch_overflow_when_clearing_the_elr_is_rejected() {
    let id = text::topic_id("t");
    check_rejected(
        "partition t 0 replicas=1 elr=1 state=2147483647\nclear-elr t",
        &format!(
            "ClearElrRecord: partition epoch of partition 0 of topic {id}: expected an epoch below 2147483647, \
             got 2147483647"
        ),
    );
}

#[test]
fn negative_partition_index_is_rejected() {
    let id = text::topic_id("t");
    check_rejected(
        "partition t -1 replicas=1",
        &format!("PartitionRecord: index of a partition of topic {id}: expected 0 or more, got -1"),
    );
}

#[test]
fn registration_change_with_invalid_flags_is_rejected() {
    check_rejected(
        "rebroker 1 epoch=5 fenced=2",
        "BrokerRegistrationChangeRecord: fenced of broker 1: expected -1, 0 or 1, got 2",
    );
    check_rejected(
        "rebroker 1 epoch=5 shutdown=-1",
        "BrokerRegistrationChangeRecord: in_controlled_shutdown of broker 1: expected 0 or 1, got -1",
    );
}

#[test]
fn unregistering_an_unknown_controller_is_rejected() {
    check_rejected("controller-gone 7", "UnregisterControllerRecord: there is no controller 7");
}

#[test]
fn unknown_metadata_version_is_rejected() {
    check_rejected(
        "level metadata.version 34",
        "FeatureLevelRecord: metadata.version: expected 7 (3.3-IV3) to 33 (4.4-IV2), got 34",
    );
    check_rejected(
        "level metadata.version 0",
        "FeatureLevelRecord: metadata.version: expected 7 (3.3-IV3) to 33 (4.4-IV2), got 0",
    );
}

#[test]
fn nested_or_unmatched_transaction_records_are_rejected() {
    check_rejected(
        "noop\nbegin\nbegin",
        "BeginTransactionRecord: the transaction begun at offset 1 has not ended",
    );
    check_rejected("end", "EndTransactionRecord: no transaction has begun");
    check_rejected("begin\nabort\nabort", "AbortTransactionRecord: no transaction has begun");
    check_rejected("begin\nfence 9\nend", "FenceBrokerRecord: there is no broker 9");
}

#[test]
fn rejected_record_changes_nothing() {
    let before = image_from(IMAGE);
    for script in
        ["change t 0 leader=4 isr=2", "topic t id=u", "fence 1 epoch=4", "partition t 0 replicas=1,1"]
    {
        let mut image = before.clone();
        let mut changes = MetadataDelta::default();
        for record in text::records(script) {
            image.replay(Offset::ZERO, &record, &mut changes).expect_err("an invalid record");
        }
        assert_eq!(image, before);
        assert!(changes.is_empty());
    }
}
