//! Tests for the disk space of a restore.

use metadata::MetadataDelta;
use model::{NodeId, Offset, Uuid};
use record_schemas::metadata::{PartitionRecord, RegisterBrokerRecord};

use super::{image, listing, query};
use crate::{has_last_copies, plan_records, plan_topic, replicated_bytes};

#[test]
fn a_follower_needs_space_for_the_partitions_whose_source_it_is_too() {
    let mut image = image(&[7], true);
    let (topic_id, replicas) = (Uuid::from_u128(7), vec![2, 3]);
    let second =
        PartitionRecord { topic_id, partition_id: 1, isr: replicas.clone(), replicas, ..Default::default() };
    image.replay(Offset::ZERO, &second.into(), &mut MetadataDelta::default()).expect("valid");
    let mut listing = listing("1 records-deleted 0 5 0; 2 records-deleted 0 5 0", &[]);
    listing.entries[0].verified_bytes = 100;
    (listing.entries[1].partition, listing.entries[1].bytes) = (1, 20);
    let plan = plan_records(&image, &listing, &query()).expect("a plan");
    let sizes = replicated_bytes(&image, &listing, &plan);
    assert_eq!(
        Vec::from_iter(sizes.iter().map(|(broker, bytes)| (broker.get(), *bytes))),
        [(2, 120), (3, 120)]
    );
}

#[test]
fn a_replica_needs_space_for_the_records_that_its_own_copy_lacks() {
    let (whole, start) = ("topic-deleted 0 5 0", "records-deleted 0 5 0 contiguous");
    for (entry, third, expected) in [
        (whole, "", Some(50)),
        (whole, "3 topic-deleted 0 5 0", None),
        (whole, "3 topic-deleted 0 3 0", Some(20)),
        (whole, "3 topic-deleted 0 5 0 short", Some(50)),
        (whole, "3 topic-deleted 2 5 0", Some(50)),
        (start, "", Some(50)),
    ] {
        let image = image(&[7], entry == start);
        let mut listing = listing(&format!("1 {entry};2 {entry};{third}"), &[]);
        listing.entries.iter_mut().for_each(|it| it.bytes = 10 * it.end_offset);
        let planner = if entry == start { plan_records } else { plan_topic };
        let plan = planner(&image, &listing, &query()).expect("a plan");
        let sizes = Vec::from_iter(
            replicated_bytes(&image, &listing, &plan).into_iter().map(|(it, bytes)| (it.get(), bytes)),
        );
        assert_eq!(sizes, Vec::from_iter(expected.map(|it| (3, it))), "{entry}, {third}");
    }
}

#[test]
fn an_entry_is_the_last_copy_unless_the_restore_or_other_brokers_keep_its_records() {
    let image = image(&[7], false);
    let plan = plan_topic(&image, &listing("1 topic-deleted 0 5 0", &[]), &query()).expect("a plan");
    for (entries, expected) in [
        ("3 topic-deleted 0 3 0", false),
        ("3 truncated 0 3 0", true),
        ("3 compaction-changed 0 5 0 other; 1 compaction-changed 0 5 0 other", true),
        ("3 reassigned 0 5 0 other", false),
        ("3 topic-deleted 0 5 0 other", true),
        ("3 topic-deleted 0 5 0 other; 1 topic-deleted 0 5 0 other", false),
        ("3 topic-deleted 0 5 0 other; 2 topic-deleted 0 5 0 other", true),
        ("3 topic-deleted 0 5 0 other; 1 topic-deleted 0 4 0 other", true),
        ("3 topic-deleted 0 5 0 other; 1 topic-deleted 0 5 0 other short", true),
        ("3 truncated 0 5 0 other; 1 topic-deleted 0 5 1 other", true),
        (
            "3 records-deleted 0 5 0 other; 1 followed-leader 0 2 0 other; 1 followed-leader 2 5 0 other",
            false,
        ),
    ] {
        assert_eq!(
            has_last_copies(&image, &listing(entries, &[]), &plan, |it| it.get() > 1),
            expected,
            "{entries}"
        );
    }
}

#[test]
fn any_broker_may_need_the_space_of_an_unregistered_replica() {
    let (mut image, mut listing) = (image(&[7], false), listing("1 topic-deleted 0 5 0", &[]));
    listing.entries[0].bytes = 50;
    let plan = plan_topic(&image, &listing, &query()).expect("a plan");
    for (broker_id, expected) in [(4, Some(50)), (1, Some(50)), (2, Some(50)), (3, None)] {
        let record = RegisterBrokerRecord { broker_id, ..Default::default() };
        image.replay(Offset::ZERO, &record.into(), &mut MetadataDelta::default()).expect("valid");
        assert_eq!(replicated_bytes(&image, &listing, &plan).remove(&NodeId::new(4)), expected);
    }
}
