//! Tests for the plans, on three brokers with topic `t`.

mod space;

use metadata::{Image, MetadataDelta};
use model::{Offset, Uuid};
use private_rpc::diagnosis::{OffsetGap, RestorePlan, TrashEntry, TrashListing, TrashQuery};
use record_schemas::metadata::{
    DeletedConfig, MetadataRecord, PartitionRecord, RemoveTopicRecord, TopicDeletion, TopicRecord,
};

use crate::{RestoreError, plan_copy, plan_records, plan_topic};

/// Creates `t` with the ISR 1, 2 and the leader 2, once for each ID. Each but a live last one is deleted.
fn image(ids: &[u128], is_live: bool) -> Image {
    let mut image = Image::default();
    for &id in ids {
        let topic_id = Uuid::from_u128(id);
        let (replicas, isr) = (vec![1, 2, 3], vec![1, 2]);
        let partition =
            PartitionRecord { topic_id, partition_id: 0, replicas, isr, leader: 2, ..Default::default() };
        let mut records: Vec<MetadataRecord> =
            vec![TopicRecord { name: "t".to_owned(), topic_id, origin: None }.into(), partition.into()];
        if !is_live || Some(&id) != ids.last() {
            records.push(RemoveTopicRecord { topic_id, deletion: Some(TopicDeletion::default()) }.into());
        }
        records
            .iter()
            .for_each(|it| image.replay(Offset::ZERO, it, &mut MetadataDelta::default()).expect("valid"));
    }
    image
}

/// Parses entries given as `BROKER CAUSE START END EPOCH`, with the optional words `contiguous`, `active`, `remote`, `gap`,
/// `open`, `short` and `other`.
fn listing(entries: &str, unreachable: &[i32]) -> TrashListing {
    let entry = |(position, line): (usize, &str)| {
        let words: Vec<&str> = line.split_whitespace().collect();
        TrashEntry {
            id: format!("e{position}"),
            broker_id: words[0].parse().expect("a number"),
            topic: "t".to_owned(),
            topic_id: Uuid::from_u128(if words.contains(&"other") { 8 } else { 7 }),
            cause: words[1].to_owned(),
            start_offset: words[2].parse().expect("a number"),
            end_offset: words[3].parse().expect("a number"),
            segment_end_offset: words[3].parse().expect("a number"),
            path: "cluster/t-id/0".to_owned(),
            leader_epoch: words[4].parse().expect("a number"),
            time: i64::try_from(position).expect("a few entries"),
            is_contiguous: words.contains(&"contiguous"),
            is_cause_active: words.contains(&"active"),
            is_remote: words.contains(&"remote"),
            has_gap: words.contains(&"gap"),
            has_open_transactions: words.contains(&"open"),
            lacks_records: words.contains(&"short"),
            ..TrashEntry::default()
        }
    };
    let entries = entries.split(';').filter(|it| !it.is_empty()).enumerate().map(entry).collect();
    TrashListing { entries, unreachable: unreachable.to_vec(), ..TrashListing::default() }
}

fn query() -> TrashQuery {
    TrashQuery { topic: "t".to_owned(), ..TrashQuery::default() }
}

fn describe(plan: Result<RestorePlan, RestoreError>) -> String {
    let plan = match plan {
        Ok(plan) => plan,
        Err(error) => return format!("{error:?}").split('(').next().unwrap_or_default().to_owned(),
    };
    let [it] = &plan.partitions[..] else { panic!("{plan:?}") };
    format!(
        "{} {:?} {}{}..{}{}",
        plan.target,
        it.holders,
        if it.remote_start_offset < 0 {
            String::new()
        } else {
            format!("remote {}, local ", it.remote_start_offset)
        },
        if it.start_offset == i64::MAX { "unchanged".to_owned() } else { it.start_offset.to_string() },
        it.end_offset,
        "!".repeat(plan.warnings.len())
    )
}

#[test]
fn a_deleted_topic_starts_from_its_best_copy_or_waits_for_it() {
    let check = |entries, unreachable: &[i32], allows_missing, expected| {
        let query = TrashQuery { allows_missing, ..query() };
        assert_eq!(
            describe(plan_topic(&image(&[7], false), &listing(entries, unreachable), &query)),
            expected
        );
    };
    check(
        "1 topic-deleted 0 8 2;2 topic-deleted 0 9 2;3 topic-deleted 0 12 1",
        &[],
        false,
        "t [2, 1, 3] 0..9",
    );
    check("2 topic-deleted 0 9 2;3 topic-deleted 0 5 1", &[1], false, "t [2, 3] 0..9");
    check("1 topic-deleted 9 9 -1;3 topic-deleted 0 5 1", &[], false, "t [1, 3] 9..9");
    check("3 topic-deleted 0 5 1", &[2], false, "t [2] -1..-1!");
    check("3 topic-deleted 0 5 1", &[1, 2], false, "t [1, 2] -1..-1!");
    check("3 topic-deleted 0 5 1", &[2], true, "t [3] 0..5!");
    check("3 topic-deleted 0 5 1", &[], false, "t [3] 0..5!");
    check("3 topic-deleted 0 5 1 open", &[], false, "UnknownOutcome");
    check("3 topic-deleted 0 5 1 open", &[], true, "t [3] 0..5!!");
    check("1 topic-deleted 0 5 1 open", &[2], false, "t [1] 0..5!");
    check("1 topic-deleted 0 5 1 short", &[2], false, "t [2] -1..-1!");
    check("1 topic-deleted 0 5 1 short open", &[], false, "UnknownOutcome");
    check("1 topic-deleted 0 9 1 short;3 topic-deleted 0 2 1", &[], true, "t [1, 3] 0..9!");
    check("", &[3], true, "t [3] -1..-1!");
    check("1 truncated 3 5 1", &[], false, "Missing");
    check("", &[], true, "t [] 0..0!");
}

#[test]
fn a_name_with_several_topics_selects_the_only_one_with_records() {
    let check = |image: &Image, entries, target: &str, expected| {
        let query = TrashQuery { target: target.to_owned(), ..query() };
        assert_eq!(describe(plan_topic(image, &listing(entries, &[]), &query)), expected);
    };
    check(&image(&[7, 8], false), "1 topic-deleted 0 9 0;1 topic-deleted 0 0 -1 other", "", "t [1] 0..9");
    check(&image(&[7, 8], false), "1 topic-deleted 0 9 0;1 topic-deleted 0 1 0 other", "", "SeveralTopics");
    check(&image(&[7, 8], true), "1 topic-deleted 0 9 0", "", "Exists");
    check(&image(&[7, 8], true), "1 topic-deleted 0 9 0", "u", "u [1] 0..9");
    check(&image(&[7], true), "", "", "NoTopic");
    check(&image(&[], true), "1 topic-deleted 0 9 0", "", "OnlyLogs");
}

#[test]
fn records_return_in_place_as_far_as_most_of_the_isr_has_them() {
    let check = |entries, query: TrashQuery, expected| {
        assert_eq!(describe(plan_records(&image(&[7], true), &listing(entries, &[]), &query)), expected);
    };
    let all = "1 followed-leader 0 9 0 contiguous;2 records-deleted 0 4 0 contiguous;2 records-deleted 4 9 0 contiguous";
    check(all, query(), "t [2, 1] 0..9");
    check(
        "3 reassigned 0 9 0;2 expired 0 4 0 remote active;2 records-deleted 4 9 0 contiguous;1 followed-leader 4 9 0 contiguous",
        query(),
        "t [2, 1] 4..9",
    );
    check("3 reassigned 0 9 0", query(), "t-restored [3] 0..9");
    check("3 reassigned 0 9 0 short", query(), "t-restored [3] 0..9!");
    check("3 reassigned 0 9 0 short;2 reassigned 0 8 0", query(), "t-restored [2] 0..8!");
    check(
        "1 followed-leader 0 9 0 contiguous;2 records-deleted 0 9 0 contiguous short",
        query(),
        "t-restored [1] 0..9",
    );
    check(all, TrashQuery { since: 2, ..query() }, "t [2, 1] 4..9");
    check(all, TrashQuery { target: "u".to_owned(), entry_id: "e2".to_owned(), ..query() }, "u [2] 0..9");
    check("1 followed-leader 0 9 0 contiguous;2 records-deleted 4 9 0 contiguous", query(), "t [2, 1] 4..9!");
    check(
        "2 records-deleted 0 2 0;2 records-deleted 4 9 0 contiguous;1 followed-leader 4 9 0 contiguous",
        query(),
        "t [2, 1] 4..9!",
    );
    check("2 records-deleted 4 9 0 contiguous", query(), "t-restored [2] 4..9");
    let undecided = listing("2 records-deleted 4 9 0 contiguous", &[1]);
    assert_eq!(describe(plan_records(&image(&[7], true), &undecided, &query())), "t [2] 4..9!");
    check("3 followed-leader 0 9 0 contiguous", query(), "t-restored [3] 0..9");
    check("3 followed-leader 0 4 0 gap;3 followed-leader 4 9 0 contiguous", query(), "t-restored [3] 4..9!");
    check(
        "2 retention-changed 0 9 0 contiguous active;1 followed-leader 0 9 0 contiguous",
        query(),
        "StillInEffect",
    );
}

#[test]
fn other_records_go_to_a_new_topic_unless_the_entries_are_ambiguous() {
    let check = |is_live, entries, expected| {
        assert_eq!(describe(plan_records(&image(&[7], is_live), &listing(entries, &[]), &query())), expected);
    };
    check(true, "1 truncated 5 8 1;2 truncated 5 9 1;3 replaced 0 9 1", "t-restored [2] 5..9");
    check(true, "1 truncated 5 7 1;2 truncated 5 9 2", "t-restored [2] 5..9!");
    check(true, "1 truncated 5 9 1;2 truncated 6 8 3", "t-restored [1] 5..9!");
    check(true, "1 truncated 5 9 1;2 records-deleted 0 3 1 contiguous", "SeveralCauses");
    check(true, "1 stray 0 9 1;2 stray 0 9 1 other", "SeveralTopics");
    check(false, "1 topic-deleted 0 9 1", "WholeTopic");
    check(true, "1 replaced 0 9 1 open", "t-restored [1] 0..9!");
    check(true, "1 stray 0 0 -1", "NoEntry");
}

fn deleted_tiered_topic() -> Image {
    let mut image = image(&[7], false);
    let mut deleted = image.deleted_topics().next().expect("it is deleted").clone();
    deleted
        .configs
        .push(DeletedConfig { name: "remote.storage.enable".to_owned(), value: "true".to_owned() });
    image.replay(Offset::ZERO, &deleted.into(), &mut MetadataDelta::default()).expect("valid");
    image
}

#[test]
fn missing_remote_records_are_given_up_only_on_request() {
    let image = deleted_tiered_topic();
    for remote in [
        "",
        "3 topic-deleted 0 0 -1 remote",
        "3 topic-deleted 0 9 1 remote",
        "3 topic-deleted 0 20 1 remote gap",
    ] {
        let listing = listing(&format!("2 topic-deleted 15 30 1;{remote}"), &[]);
        assert_eq!(describe(plan_topic(&image, &listing, &query())), "RemoteMissing", "{remote}");
        let allowed = plan_topic(&image, &listing, &TrashQuery { allows_missing: true, ..query() });
        assert!(allowed.as_ref().is_ok_and(|it| it.partitions[0].accepts_gap));
        assert_eq!(describe(allowed), "t [2] 15..30!");
    }
    for local in ["2 topic-deleted 0 30 1", "2 topic-deleted 0 30 1;3 topic-deleted 0 0 -1 remote"] {
        assert_eq!(describe(plan_topic(&image, &listing(local, &[]), &query())), "t [2] 0..30");
    }
}

#[test]
fn a_deleted_tiered_topic_never_starts_below_the_end_of_its_remote_records() {
    let image = deleted_tiered_topic();
    let check = |entries, expected| {
        let query = TrashQuery { allows_missing: true, ..query() };
        assert_eq!(describe(plan_topic(&image, &listing(entries, &[]), &query)), expected);
    };
    check("3 topic-deleted 5 20 1 remote;2 topic-deleted 15 30 1", "t [2] remote 5, local 15..30");
    check("3 topic-deleted 5 20 1 remote", "t [1] remote 5, local 20..20!");
    check("3 topic-deleted 5 20 1 remote;3 topic-deleted 0 9 1", "t [1] remote 5, local 20..20!");
    check("3 topic-deleted 5 20 1 remote;2 topic-deleted 0 9 2", "t [2] remote 0, local 0..9");
    check("3 topic-deleted 0 9 1", "RemoteUnreadable");
}

#[test]
fn remote_segments_return_in_place_with_the_local_records_that_were_never_uploaded() {
    let check = |entries: &str, query, expected| {
        assert_eq!(describe(plan_records(&image(&[7], true), &listing(entries, &[]), &query)), expected);
    };
    let whole = "2 records-deleted 0 30 1 remote contiguous";
    check(whole, query(), "t [2, 1] remote 0, local unchanged..30");
    let copied = format!("{whole};1 followed-leader 20 30 1 contiguous");
    check(&copied, query(), "t [2, 1] remote 0, local unchanged..30");
    check(whole, TrashQuery { target: "u".to_owned(), ..query() }, "u [2] remote 0, local 30..30!");
    check("2 truncated 0 30 1 remote", query(), "t-restored [2] remote 0, local 30..30!");
    check("2 retention-changed 0 30 1 remote contiguous active", query(), "StillInEffect");

    let parts = "2 records-deleted 0 20 1 remote gap;1 followed-leader 15 30 1 contiguous;2 records-deleted 15 30 1 contiguous";
    check(parts, query(), "t [2, 1] remote 0, local 15..30");
    check(parts, TrashQuery { entry_id: "e0".to_owned(), ..query() }, "t [2, 1] remote 0, local 15..30");
    check("2 records-deleted 0 20 1 remote gap", query(), "t-restored [2] remote 0, local 20..20!");
    let late = "2 records-deleted 0 20 1 remote gap contiguous;2 records-deleted 15 30 1";
    check(late, query(), "t [2, 1] remote 0, local unchanged..20!");
    check(late, TrashQuery { target: "u".to_owned(), ..query() }, "u [2] remote 0, local 15..30!");
}

#[test]
fn a_restore_names_the_partitions_with_further_unconfirmed_records() {
    for (partition, end, is_named) in [(0, 5, false), (0, 9, true), (1, 5, true)] {
        let mut listing = listing(
            &format!(
                "2 records-deleted 0 5 1 contiguous;1 unconfirmed 0 {end} 1;1 followed-leader 0 5 1 contiguous"
            ),
            &[],
        );
        listing.entries[1].partition = partition;
        for target in ["", "u"] {
            let query = TrashQuery { target: target.to_owned(), ..query() };
            let plan = plan_records(&image(&[7], true), &listing, &query).expect("a plan");
            assert_eq!(plan.warnings.iter().any(|it| it.contains("--cause unconfirmed")), is_named);
        }
    }
}

#[test]
fn a_restore_names_a_compaction_entry_with_the_same_offsets() {
    for (start, target, is_named) in [(4, "", true), (4, "u", true), (5, "", false)] {
        let query = TrashQuery { cause: "records-deleted".to_owned(), target: target.to_owned(), ..query() };
        let entries = format!(
            "2 records-deleted 0 5 1 contiguous;2 compaction-changed {start} 9 1;1 followed-leader 0 5 1 contiguous"
        );
        let plan = plan_records(&image(&[7], true), &listing(&entries, &[]), &query).expect("a plan");
        assert_eq!(plan.warnings.iter().any(|it| it.contains("--cause compaction-changed")), is_named);
    }
}

#[test]
fn a_new_topic_names_each_range_that_it_lacks_once() {
    let entries = "2 records-deleted 0 9 1;1 followed-leader 20 25 1;2 records-deleted 20 25 1";
    let plan = plan_records(&image(&[7], true), &listing(entries, &[]), &query()).expect("a plan");
    assert!(plan.warnings.iter().any(|it| it.ends_with(": e2 (partition 0, offsets 20 to 24).")), "{plan:?}");
}

#[test]
fn a_restore_in_place_names_and_counts_each_gap() {
    let remote =
        "2 records-deleted 0 20 1 remote gap contiguous;2 records-deleted 30 40 1 remote gap contiguous";
    for (local, named, count) in [
        ("", "0 (offsets 5 to 7, offsets 20 to 29, offsets 40 to 49)", 13),
        (
            "2 records-deleted 15 50 1 contiguous;1 followed-leader 15 50 1 contiguous",
            "0 (offsets 5 to 7)",
            3,
        ),
    ] {
        let mut listing = listing(&format!("{remote};{local}"), &[]);
        for (index, start, end) in [(0, 5, 8), (0, 20, 30), (1, 40, 50)] {
            listing.entries[index].gaps.push(OffsetGap { start, end });
        }
        let plan = plan_records(&image(&[7], true), &listing, &query()).expect("a plan");
        assert!(plan.warnings.iter().any(|it| it.contains(named)), "{plan:?}");
        assert_eq!(plan.partitions[0].skipped_offsets, count);
    }
}

#[test]
fn a_new_topic_copies_only_the_remote_records_that_precede_its_local_log() {
    let check = |entries, expected| {
        let query = TrashQuery { target: "u".to_owned(), ..query() };
        assert_eq!(describe(plan_records(&image(&[7], true), &listing(entries, &[]), &query)), expected);
    };
    check("2 records-deleted 0 9 1 remote;2 records-deleted 9 20 1 remote", "u [2] remote 0, local 20..20!");
    check("2 records-deleted 0 20 1 remote;1 followed-leader 0 30 1", "u [1] 0..30");
    check("2 records-deleted 0 20 1 remote;1 followed-leader 25 30 1", "u [2] remote 0, local 20..20!!");
    check("2 truncated 0 20 1 remote;1 truncated 15 30 1", "u [2] remote 0, local 20..20!!");
}

#[test]
fn a_copy_that_lost_power_does_not_replace_an_intact_one_on_a_broker_that_is_down() {
    let mut image = image(&[7], false);
    let mut deleted = image.deleted_topic(Uuid::from_u128(7)).expect("it is deleted").clone();
    deleted.partitions[0].unflushed.push(1);
    image.replay(Offset::ZERO, &deleted.into(), &mut MetadataDelta::default()).expect("valid");
    let plan =
        |unreachable: &[i32]| plan_topic(&image, &listing("1 topic-deleted 0 5 1", unreachable), &query());
    assert_eq!(describe(plan(&[2])), "t [2] -1..-1!");
    assert!(plan(&[]).expect("a plan").partitions[0].is_incomplete);
}

#[test]
fn an_intact_copy_is_preferred_to_a_damaged_one() {
    for (entries, expected) in [
        ("1 topic-deleted 0 9 1 short;2 topic-deleted 0 8 1", "t [2, 1] 0..8"),
        ("1 topic-deleted 0 9 1 short;3 topic-deleted 0 9 1", "t [3, 1] 0..9!"),
        ("1 topic-deleted 0 9 1 short;3 topic-deleted 0 2 1", "Damaged"),
    ] {
        assert_eq!(describe(plan_topic(&image(&[7], false), &listing(entries, &[]), &query())), expected);
    }
    let query = TrashQuery { target: "u".to_owned(), ..query() };
    for entries in [
        "1 truncated 0 9 1;2 truncated 0 9 1 short",
        "1 records-deleted 0 9 1 contiguous;2 records-deleted 0 9 1",
    ] {
        assert_eq!(describe(plan_records(&image(&[7], true), &listing(entries, &[]), &query)), "u [1] 0..9");
    }
}

#[test]
fn a_copy_is_never_in_place_accepts_brokers_of_kafka_and_rejects_remote_entries() {
    let plan = |entries| {
        let listing = TrashListing { outdated: vec![3], ..listing(entries, &[]) };
        describe(plan_copy(&image(&[7], true), &listing, &query()))
    };
    assert_eq!(plan("2 records-deleted 0 5 1 contiguous"), "t-restored [2] 0..5!!!");
    assert_eq!(plan("2 records-deleted 0 5 1 remote"), "RemoteCopy");
}

#[test]
fn the_largest_entry_of_a_compaction_is_restored_and_any_different_one_is_named() {
    for (end, bytes, expected) in [
        (5, 90, "t-restored [2] 0..5"),
        (5, 10, "t-restored [1] 0..5!"),
        (9, 10, "t-restored [1] 0..5!"),
        (9, 99, "t-restored [2] 0..9!"),
    ] {
        let mut listing = listing(&format!("1 compaction-changed 0 5 0;2 compaction-changed 0 {end} 0"), &[]);
        (listing.entries[0].bytes, listing.entries[1].bytes) = (90, bytes);
        assert_eq!(describe(plan_records(&image(&[7], true), &listing, &query())), expected);
    }
}

#[test]
fn a_copy_of_a_deleted_topic_uses_the_most_recent_replica_and_names_a_longer_one() {
    for (entries, expected) in [
        ("1 topic-deleted 0 9 2;2 topic-deleted 0 12 1", "t-restored [1] 0..9!!"),
        ("1 topic-deleted 5 9 1;2 topic-deleted 0 7 1", "t-restored [1] 5..9!!"),
        ("1 topic-deleted 5 9 1;2 stray 0 7 1", "t-restored [1] 5..9!!"),
        ("1 topic-deleted 0 9 1;2 stray 0 9 1", "t-restored [1] 0..9!"),
        ("1 topic-deleted 9 9 -1;2 topic-deleted 0 7 1", "t-restored [2] 0..7!!"),
        ("1 topic-deleted 0 7 1 short", "t-restored [1] 0..7!!"),
    ] {
        assert_eq!(describe(plan_copy(&Image::default(), &listing(entries, &[]), &query())), expected);
    }
}

#[test]
fn a_copy_names_missing_partitions_and_replicas() {
    // The first entry is of partition 1.
    let warnings = |entries, unreachable: &[i32], allows_missing| {
        let mut listing = listing(entries, unreachable);
        listing.entries[0].partition = 1;
        let query = TrashQuery { allows_missing, ..query() };
        plan_copy(&Image::default(), &listing, &query).map(|it| it.warnings.concat())
    };
    assert_eq!(
        warnings("1 topic-deleted 0 9 1", &[], false),
        Err(RestoreError::Missing("t".into(), "0".into()))
    );
    for (entries, allows_missing) in [("1 topic-deleted 0 9 1", true), ("1 records-deleted 0 9 1", false)] {
        assert!(warnings(entries, &[], allows_missing).expect("a plan").contains("empty in the copy: 0."));
    }
    let complete = warnings("1 topic-deleted 0 9 1;1 topic-deleted 0 0 -1", &[], false);
    assert!(!complete.expect("a plan").contains("empty in the copy"));
    let reduced = warnings("1 topic-deleted 0 9 1;1 topic-deleted 0 9 1", &[2, 3], false);
    assert!(reduced.expect("a plan").contains("replication factor is 1 instead of"));
}

#[test]
fn a_copy_of_a_deleted_topic_includes_its_strays() {
    let mut listing = listing("1 topic-deleted 0 9 1;2 stray 0 5 1", &[]);
    listing.entries[1].partition = 1;
    for (cause, ends) in [("", [9, 5]), ("topic-deleted", [9, 5]), ("stray", [0, 5])] {
        let query = TrashQuery { cause: cause.to_owned(), ..query() };
        let plan = plan_copy(&Image::default(), &listing, &query).expect("a plan");
        assert_eq!(Vec::from_iter(plan.partitions.iter().map(|it| it.end_offset)), ends);
        assert!(plan.warnings.concat().contains("may lack the last records: 1."), "{plan:?}");
    }
}

#[test]
fn absent_brokers_and_an_unknown_partition_count_are_reported() {
    // Another topic is assigned to brokers that are not registered.
    let (image, listing) = (image(&[8], true), listing("4 topic-deleted 0 9 1", &[]));
    let copied = plan_copy(&image, &listing, &query()).expect("a plan").warnings.concat();
    assert!(copied.contains("may have more records: 1, 2, 3."), "{copied}");
    let restored = plan_records(&image, &listing, &query()).expect("a plan").warnings.concat();
    for warnings in [copied, restored] {
        assert!(warnings.contains("records of 1 of its partitions"), "{warnings}");
    }
}

#[test]
fn a_new_topic_from_a_contiguous_entry_has_a_warning_if_transactions_are_used() {
    let (mut image, query) = (image(&[7], true), TrashQuery { target: "u".to_owned(), ..query() });
    let listing = listing("1 records-deleted 0 5 1 contiguous", &[]);
    assert_eq!(describe(plan_records(&image, &listing, &query)), "u [1] 0..5");
    let name = model::TRANSACTIONS_TOPIC.to_owned();
    let record: MetadataRecord = TopicRecord { name, topic_id: Uuid::from_u128(9), origin: None }.into();
    image.replay(Offset::ZERO, &record, &mut MetadataDelta::default()).expect("valid");
    assert_eq!(describe(plan_records(&image, &listing, &query)), "u [1] 0..5!");
}

#[test]
fn a_damaged_entry_is_not_used_unasked_while_another_broker_may_have_its_records() {
    let (one, both) = ("1 truncated 0 9 1 short", "1 truncated 0 9 1 short;2 truncated 0 9 1 short");
    for (entries, unreachable, allows_missing, expected) in [
        (one, vec![], false, "t-restored [1] 0..9!"),
        (one, vec![2], false, "Damaged"),
        (both, vec![], false, "Damaged"),
        (both, vec![], true, "t-restored [2] 0..9!"),
    ] {
        let query = TrashQuery { allows_missing, ..query() };
        assert_eq!(
            describe(plan_records(&image(&[7], true), &listing(entries, &unreachable), &query)),
            expected
        );
    }
    let error = plan_records(&image(&[7], true), &listing("", &[2]), &query()).expect_err("no entry");
    assert!(error.to_string().ends_with("may have more records: 2."), "{error}");
}

#[test]
fn a_verification_does_not_continue_until_its_entries_expire() {
    for (bytes, expires_at, allows_missing, expected) in [
        (0, 9, false, Ok(false)),
        (5, 9, false, Err(RestoreError::AboutToExpire("t".to_owned()))),
        (5, 9, true, Ok(true)),
        (5, -1, false, Err(RestoreError::Unverified(5, 1))),
        (5, 999_000, true, Err(RestoreError::Unverified(5, 1))),
    ] {
        let verification = TrashQuery { verified_ids: vec!["e0".to_owned()], allows_missing, ..query() };
        let mut listing = listing("1 topic-deleted 0 9 1", &[]);
        (listing.entries[0].unverified_bytes, listing.entries[0].expires_at) = (bytes, expires_at);
        let checked = crate::check_verified(&listing, &verification, model::Timestamp::new(0));
        assert_eq!(checked.map(|warning| warning.is_some()), expected);
    }
}

#[test]
fn a_damaged_local_entry_displaces_no_remote_records() {
    for (local, target, expected) in [
        ("1 followed-leader 5 9 0;2 records-deleted 5 9 0 short", "u", "u [1] remote 0, local 5..9!"),
        ("2 records-deleted 0 5 0 short", "u", "u [2] remote 0, local 5..5!"),
        (
            "1 followed-leader 0 5 0 contiguous short;2 records-deleted 0 5 0 contiguous short",
            "",
            "t [2, 1] remote 0, local unchanged..5",
        ),
    ] {
        let listing = listing(&format!("2 records-deleted 0 5 0 remote contiguous;{local}"), &[]);
        let query = TrashQuery { target: target.to_owned(), ..query() };
        assert_eq!(describe(plan_records(&image(&[7], true), &listing, &query)), expected);
    }
}

#[test]
fn the_damaged_copy_of_a_deleted_topic_truncates_no_remote_records() {
    for (local, expected) in
        [("0 5", "t [1] remote 0, local 5..5!"), ("0 9", "Damaged"), ("5 9", "t [2] remote 0, local 5..9!")]
    {
        let listing = listing(&format!("3 topic-deleted 0 5 1 remote;2 topic-deleted {local} 1 short"), &[]);
        assert_eq!(describe(plan_topic(&deleted_tiered_topic(), &listing, &query())), expected);
    }
}

#[test]
fn the_damaged_copy_of_a_deleted_topic_is_not_used_unasked_while_a_lagging_replica_is_down() {
    let plan = plan_topic(&image(&[7], false), &listing("1 topic-deleted 0 9 1 short", &[3]), &query());
    assert_eq!(plan, Err(RestoreError::Damaged("t".to_owned(), "0 (broker 1)".to_owned())));
}

#[test]
fn a_plan_with_other_entries_or_for_a_new_topic_needs_another_verification() {
    let of = |ids: &str, verified_bytes| TrashQuery {
        verified_ids: ids.chars().map(String::from).collect(),
        verified_bytes,
        ..query()
    };
    assert!(crate::is_covered(&of("a", 10), &of("ab", 5)));
    assert!(crate::is_covered(&of("a", i64::MAX), &of("ab", i64::MAX)));
    assert!(crate::is_covered(&of("", i64::MAX), &TrashQuery::default()));
    assert!(!crate::is_covered(&of("ac", 5), &of("ab", 5)));
    assert!(!crate::is_covered(&of("a", i64::MAX), &of("ab", 5)));
}
