//! Restores from the trash that meet a second problem.

use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use apply_plan::restore::{InPlaceRestore, RestoreFallback};
use disk::{Disk, MemDisk, OpenMode};
use log::trash::{Disposal, Entry, Reason};
use model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, TrashCause, Uuid};
use net::{Blocking, LatencyModel, WorkLatency};
use private_rpc::diagnosis::TrashQuery;
use record_schemas::metadata::{
    ConfigRecord, ControllerFeature, MetadataRecord, PRIVATE_RECORDS_FEATURE, PartitionChangeRecord,
    PartitionRecord, PartitionRestore, RegisterBrokerRecord, RegisterControllerRecord, RemoveTopicRecord,
    TopicDeletion, TopicOrigin, TopicRecord, TrashPurge,
};

use crate::apply::restore::{in_place, persist_restored};
use crate::faults::FaultKind;
use crate::tests::{Harness, TOPIC, batch, disk, partition, run, topic};
use crate::trash::claims::RestoreClaims;

const TYPO: &str = "retention.ms=7, before: retention.ms=604800000";

/// Returns a follower of broker 2 whose only record is deleted.
async fn follower_with_deleted_record(disk: &MemDisk) -> Harness {
    let mut harness = Harness::open(disk, true).await;
    harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)]).await;
    delete_new_record(&harness, || ());
    harness
}

/// Appends a record to `TOPIC`, runs `prepare`, and deletes the record.
fn delete_new_record(harness: &Harness, prepare: impl FnOnce()) {
    let partition = harness.data.plane.partition((TOPIC, PartitionIndex::new(0))).expect("it exists");
    let mut state = partition.write();
    let (log, now) = (state.log.as_mut().expect("it has a log"), Timestamp::new(1));
    let mut bytes = batch(now, "x");
    bytes[..8].copy_from_slice(&log.end_offset().get().to_be_bytes());
    log.append_as_follower(&bytes, now).expect("no fault");
    prepare();
    let disposal = Disposal::Trash(Reason::new(TrashCause::FollowedLeader, ""));
    log.advance_start_offset(log.end_offset(), &disposal).expect("no fault");
    log.delete_segments_below_start().expect("no fault");
    harness.data.plane.schedule_deletes(&mut state);
}

fn restore(leader: i32) -> MetadataRecord {
    let restore =
        PartitionRestore { leader_epoch: 1, broker_id: -1, remote_start_offset: -1, ..Default::default() };
    PartitionChangeRecord {
        topic_id: TOPIC,
        partition_id: 0,
        leader,
        restore: Some(restore),
        ..Default::default()
    }
    .into()
}

fn start_offset(harness: &Harness) -> Option<i64> {
    let partition = harness.data.plane.partition((TOPIC, PartitionIndex::new(0)))?;
    partition.peek().log.as_ref().map(|log| log.start_offset().get())
}

fn recent_change(harness: &Harness, topic: TopicId) -> Option<String> {
    let plane = &harness.data.plane;
    let settings = plane.partition((topic, PartitionIndex::new(0)))?.peek().settings.clone();
    Some(plane.trash.observe(topic, &settings).retention?.1.detail.to_string())
}

#[test]
fn a_replica_does_not_lead_until_its_restore_succeeds() {
    run(async {
        let disk = disk();
        let mut harness = follower_with_deleted_record(&disk).await;
        disk.exhaust_descriptors_after(Some(0));
        harness.apply_records(vec![restore(1)]).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(harness.roles(), ["t-0 waits"]);
        disk.exhaust_descriptors_after(None);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!((harness.roles(), start_offset(&harness)), (vec!["t-0 leads 1".to_owned()], Some(0)));
        assert!(harness.data.stop().await);
    });
}

#[test]
fn the_work_on_a_restored_log_counts_as_progress() {
    run(async {
        let harness = follower_with_deleted_record(&disk()).await;
        let (plane, key) = (&harness.data.plane, (TOPIC, PartitionIndex::new(0)));
        plane.health.applier.take();
        persist_restored(plane, &plane.partitions());
        assert!(plane.health.applier.take());
        let restore = InPlaceRestore {
            key,
            epoch: LeaderEpoch::new(1),
            start: Offset::ZERO,
            fallback: RestoreFallback::Lead,
        };
        assert!(in_place(plane, &plane.options.published.get(), &[restore]).await.is_empty());
        assert!(plane.health.applier.take());
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_follower_whose_entry_is_gone_leaves_the_isr_and_copies_the_log_again() {
    run(async {
        let mut harness = follower_with_deleted_record(&disk()).await;
        assert_eq!(
            harness.data.plane.trash.dirs[0]
                .erase(|_| removal::Proposal::Eviction { is_held: false, shortage_bytes: 1 }.permit())
                .len(),
            1
        );
        harness.apply_records(vec![restore(2)]).await;
        assert_eq!(harness.roles(), ["t-0 waits"]);
        let shrink = PartitionChangeRecord {
            topic_id: TOPIC,
            partition_id: 0,
            isr: Some(vec![2]),
            ..Default::default()
        };
        harness.apply_records(vec![shrink.into()]).await;
        assert_eq!(
            (harness.roles(), start_offset(&harness)),
            (vec!["t-0 follows 2 in 1".to_owned()], Some(0))
        );
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_restored_topic_remembers_the_retention_that_it_had_before_a_change() {
    run(async {
        let mut harness = follower_with_deleted_record(&disk()).await;
        let deletion = Some(TopicDeletion { time: 1_700_000_000_000, ..TopicDeletion::default() });
        harness.apply_records(vec![RemoveTopicRecord { topic_id: TOPIC, deletion }.into()]).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        let (id, name, value) = (Uuid::from_u128(78), "log.retention.ms".to_owned(), Some("7".to_owned()));
        let typo = ConfigRecord { resource_type: 4, resource_name: String::new(), name, value };
        let origin = TopicOrigin {
            topic: "t".to_owned(),
            topic_id: TOPIC,
            is_deleted_topic: true,
            ..Default::default()
        };
        let restored = TopicRecord { name: "t".to_owned(), topic_id: id, origin: Some(origin) };
        harness.apply_records(vec![typo.into(), restored.into(), partition(id, 0, &[1], 1)]).await;
        assert_eq!(recent_change(&harness, id).as_deref(), Some(TYPO));
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_new_replica_knows_the_retention_that_its_topic_had_before_a_change() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[2], 2)]).await;
        let (name, value) = ("retention.ms".to_owned(), Some("7".to_owned()));
        let typo = ConfigRecord { resource_type: 2, resource_name: "t".to_owned(), name, value };
        harness.apply_records(vec![typo.into()]).await;
        harness.apply_records(vec![partition(TOPIC, 0, &[2, 1], 2)]).await;
        assert_eq!(recent_change(&harness, TOPIC).as_deref(), Some(TYPO));
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_low_disk_evicts_entries_only_once_the_metadata_has_claimed_those_of_restored_topics() {
    run(async {
        let disk = disk();
        assert!(follower_with_deleted_record(&disk).await.data.stop().await);
        let capacity = 1 << 20;
        let filler = disk.open(Path::new("/a/filler"), OpenMode::ReadWrite).expect("no fault");
        filler.write_at(&vec![1; capacity * 92 / 100], 0).expect("no fault");
        disk.set_capacity(Some(capacity as u64));
        let mut harness = Harness::open(&disk, true).await;
        let has_entry = |harness: &Harness| harness.data.plane.trash.dirs[0].has(|_| true);
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert!(has_entry(&harness));
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)]).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert!(!has_entry(&harness));
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_restore_without_tiering_cancels_the_deletion_that_enabling_it_would_apply() {
    run(async {
        let mut harness = follower_with_deleted_record(&disk()).await;
        let partition = harness.data.plane.partition((TOPIC, PartitionIndex::new(0))).expect("it exists");
        partition.write().remote.advance_start(Offset::new(1), None);
        harness.apply_records(vec![restore(1)]).await;
        assert_eq!(partition.peek().remote.start(), Offset::ZERO);
        assert!(harness.data.stop().await);
    });
}

/// Returns the records that restore the deleted `TOPIC` on this broker alone.
fn topic_restore() -> Vec<MetadataRecord> {
    new_topic_restore("t", true, PartitionRestore { broker_id: 1, ..Default::default() })
}

fn new_topic_restore(name: &str, is_deleted_topic: bool, restore: PartitionRestore) -> Vec<MetadataRecord> {
    let topic_id = Uuid::from_u128(78);
    let origin =
        TopicOrigin { topic: "t".to_owned(), topic_id: TOPIC, is_deleted_topic, ..Default::default() };
    let restore = Some(PartitionRestore { remote_start_offset: -1, ..restore });
    let replica = PartitionRecord {
        topic_id,
        partition_id: 0,
        replicas: vec![1],
        isr: vec![1],
        leader: 1,
        leader_epoch: 0,
        partition_epoch: 0,
        restore,
        ..Default::default()
    };
    vec![TopicRecord { name: name.to_owned(), topic_id, origin: Some(origin) }.into(), replica.into()]
}

/// Leaves `free` bytes on a disk of 40 MiB, whose reserve is 2 MiB.
fn fill(disk: &MemDisk, free: u64) {
    let capacity = 40 << 20;
    let filler = disk.open(Path::new("/filler"), OpenMode::ReadWrite).expect("no fault");
    filler.truncate(capacity - free - disk.used_bytes()).expect("no fault");
    disk.set_capacity(Some(capacity));
}

async fn retains_entries(harness: &Harness) -> bool {
    tokio::time::sleep(Duration::from_secs(10)).await;
    harness.data.plane.trash.dirs[0].has(|_| true)
}

#[test]
fn a_starting_broker_evicts_a_possibly_restored_entry_only_if_it_cannot_write_metadata() {
    for (free, expected) in [(400_000, true), (20_000, false)] {
        run(async {
            let disk = disk();
            assert!(follower_with_deleted_record(&disk).await.data.stop().await);
            fill(&disk, free);
            assert_eq!(retains_entries(&Harness::open(&disk, true).await).await, expected);
        });
    }
}

#[test]
fn a_full_disk_evicts_no_entry_of_a_restore_that_is_not_applied() {
    for (is_deleted, records, expected) in [
        (false, vec![restore(1)], true),
        (true, topic_restore(), true),
        (false, vec![topic(Uuid::from_u128(79), "u")], false),
    ] {
        run(async {
            let disk = disk();
            let mut harness = follower_with_deleted_record(&disk).await;
            if is_deleted {
                let deletion = Some(TopicDeletion { time: 1_700_000_000_000, ..TopicDeletion::default() });
                harness.apply_records(vec![RemoveTopicRecord { topic_id: TOPIC, deletion }.into()]).await;
            }
            harness.publish(records);
            fill(&disk, 20_000);
            assert_eq!(retains_entries(&harness).await, expected);
        });
    }
}

#[test]
fn a_full_disk_evicts_no_log_that_the_restore_of_its_topic_lacks() {
    run(async {
        let mut harness = follower_with_deleted_record(&disk()).await;
        let deleted = harness.data.plane.trash.dirs[0].entries(|_| true).remove(0);
        let mut entries = vec![deleted];
        entries[0].reason.cause = TrashCause::TopicDeleted;
        harness.apply_records(new_topic_restore("u", true, PartitionRestore::default())).await;
        harness.data.plane.remove_claimed(&mut entries);
        assert_eq!(entries, []);
    });
}

#[test]
fn the_next_listing_continues_an_incomplete_verification() {
    run(async {
        let disk = disk();
        let harness = follower_with_deleted_record(&disk).await;
        let entry = harness.data.plane.trash.dirs[0].entries(|_| true).remove(0);
        let query = TrashQuery { verified_ids: vec![entry.id], ..TrashQuery::default() };
        let list = async || {
            let listed = harness.data.trash_entries(query.clone()).await.entries.remove(0);
            (listed.unverified_bytes > 0, listed.lacks_records)
        };
        for (descriptors, is_incomplete) in [(Some(0), true), (None, false), (Some(0), false)] {
            disk.exhaust_descriptors_after(descriptors);
            assert_eq!(list().await, (is_incomplete, false));
        }
        disk.exhaust_descriptors_after(None);
        disk.flip(&entry.path.join(format!("{:020}.log", 0)), 30, 1).expect("it exists");
        tokio::time::sleep(Duration::from_secs(61)).await;
        assert_eq!(list().await, (false, true));
    });
}

/// Claims every entry, and counts the scans.
struct ClaimAll(Cell<u32>);

impl RestoreClaims for ClaimAll {
    fn may_be_incomplete(&self) -> bool {
        false
    }

    fn remove_claimed(&self, entries: &mut Vec<Entry>) {
        self.0.set(self.0.get() + 1);
        entries.clear();
    }
}

#[test]
fn rejected_appends_scan_claimed_entries_once_per_measurement() {
    run(async {
        let disk = disk();
        let harness = follower_with_deleted_record(&disk).await;
        let (plane, claims) = (&harness.data.plane, ClaimAll(Cell::new(0)));
        let now = plane.options.clock.now();
        fill(&disk, 20_000);
        for _ in 0..2 {
            plane.dirs.measure(0, &plane.trash, &claims, now);
            claims.0.set(0);
            assert!((0..10).all(|_| plane.dirs.check_append(0, &plane.trash, &claims, now).is_err()));
            assert_eq!(claims.0.get(), 1);
        }
    });
}

struct SlowDisk;

impl LatencyModel for SlowDisk {
    fn next_latency(&self) -> WorkLatency {
        WorkLatency { before: Duration::from_millis(100), after: Duration::ZERO }
    }
}

#[test]
fn a_replica_is_reported_as_offline_even_while_it_retries_its_restore() {
    run(async {
        let disk = disk();
        let mut harness = Harness::open_with(&disk, true, Blocking::Timed(Arc::new(SlowDisk))).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)]).await;
        delete_new_record(&harness, || ());
        let deletion = Some(TopicDeletion { time: 1_700_000_000_000, ..TopicDeletion::default() });
        harness.apply_records(vec![RemoveTopicRecord { topic_id: TOPIC, deletion }.into()]).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        disk.exhaust_descriptors_after(Some(0));
        harness.apply_records(topic_restore()).await;
        for _ in 0..500 {
            assert!(harness.data.replica_faults().iter().any(|it| it.kind == FaultKind::Offline));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        disk.exhaust_descriptors_after(None);
        tokio::time::sleep(Duration::from_secs(15)).await;
        assert_eq!(harness.roles(), ["t-0 leads 0"]);
    });
}

#[test]
fn a_restored_leader_without_its_entry_is_reported() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness.apply_records(topic_restore()).await;
        assert!(harness.data.replica_faults().iter().any(|it| it.kind == FaultKind::Superseded));
    });
}

#[test]
fn a_file_that_turns_the_trash_off_erases_no_entry_that_cannot_be_restored_yet() {
    run(async {
        let disk = disk();
        assert!(follower_with_deleted_record(&disk).await.data.stop().await);
        let mut harness = Harness::open_configured(&disk, "log.trash.retention.ms=0\n").await;
        let records = [topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)];
        harness.apply_from_zookeeper(&records, cluster_link::ZooKeeperView::default()).await;
        assert!(retains_entries(&harness).await);
    });
}

#[test]
fn without_an_agreement_a_file_turns_the_trash_off_only_if_no_other_broker_has_one() {
    for (registered_ms, has_controller, expected) in
        [([0, -1], false, true), ([0, 0], true, false), ([-1, -1], false, true), ([-1, -1], true, true)]
    {
        run(async {
            let disk = disk();
            assert!(follower_with_deleted_record(&disk).await.data.stop().await);
            let mut harness = Harness::open_configured(&disk, "log.trash.retention.ms=0\n").await;
            let mut records = vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)];
            if has_controller {
                let feature =
                    ControllerFeature { name: PRIVATE_RECORDS_FEATURE.to_owned(), ..Default::default() };
                records
                    .push(RegisterControllerRecord { features: vec![feature], ..Default::default() }.into());
            }
            for (broker_id, trash_retention_ms) in (1..).zip(registered_ms) {
                records.push(
                    RegisterBrokerRecord { broker_id, trash_retention_ms, ..Default::default() }.into(),
                );
            }
            harness.apply_records(records).await;
            assert_eq!(retains_entries(&harness).await, expected, "{registered_ms:?}");
        });
    }
}

#[test]
fn a_purge_erases_no_entry_of_a_restore_that_is_not_applied() {
    for (records, expected) in [(vec![restore(1)], true), (vec![topic(Uuid::from_u128(79), "u")], false)] {
        run(async {
            let mut harness = follower_with_deleted_record(&disk()).await;
            let purge =
                TrashPurge { time: 1_700_000_000_000, topic: String::new(), topic_id: TOPIC, is_done: false };
            harness.apply_records(vec![purge.into()]).await;
            harness.publish(records);
            assert_eq!(retains_entries(&harness).await, expected);
        });
    }
}

#[test]
fn an_entry_for_which_the_disk_has_no_space_is_reported_as_evicted() {
    run(async {
        let disk = disk();
        let mut harness = Harness::open(&disk, true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)]).await;
        delete_new_record(&harness, || fill(&disk, 250));
        disk.set_capacity(None);
        assert!(!retains_entries(&harness).await);
        assert!(harness.data.replica_faults().iter().any(|it| it.kind == FaultKind::TrashEvicted));
    });
}

#[test]
fn a_locked_partition_neither_delays_eviction_nor_claims_entries() {
    run(async {
        let disk = disk();
        let mut harness = follower_with_deleted_record(&disk).await;
        harness.apply_records(vec![restore(2)]).await;
        delete_new_record(&harness, || ());
        let plane = &harness.data.plane;
        let partition = plane.partition((TOPIC, PartitionIndex::new(0))).expect("it exists");
        let mut entries = plane.trash.dirs[0].entries(|_| true);
        std::thread::scope(|scope| {
            let (_state, (sender, receiver)) = (partition.peek(), std::sync::mpsc::channel());
            scope.spawn(move || {
                plane.remove_claimed(&mut entries);
                _ = sender.send(entries.len());
            });
            assert_eq!(receiver.recv_timeout(Duration::from_secs(30)), Ok(1));
        });
    });
}

#[test]
fn a_failed_restore_into_a_new_topic_claims_no_later_records() {
    run(async {
        let disk = disk();
        let mut harness = follower_with_deleted_record(&disk).await;
        let entry_id = harness.data.plane.trash.dirs[0].entries(|_| true).remove(0).id;
        let restore = PartitionRestore { broker_id: 1, entry_id, end_offset: 1, ..Default::default() };
        disk.exhaust_descriptors_after(Some(0));
        harness.apply_records(new_topic_restore("copy", false, restore)).await;
        disk.exhaust_descriptors_after(None);
        delete_new_record(&harness, || ());
        let mut entries = harness.data.plane.trash.dirs[0].entries(|_| true);
        harness.data.plane.remove_needed(&mut entries);
        assert_eq!(entries.iter().map(|it| it.start.get()).collect::<Vec<_>>(), [1]);
    });
}

#[test]
fn a_gap_within_a_copied_segment_is_not_a_missing_segment() {
    for (is_deleted_topic, end_offset) in [(false, 3), (true, 3)] {
        run(async {
            let mut harness = Harness::open(&disk(), true).await;
            let (topic, topic_id) = ("source".to_owned(), Uuid::from_u128(78));
            let origin = Some(TopicOrigin { topic, topic_id, is_deleted_topic, ..Default::default() });
            let restore =
                PartitionRestore { broker_id: 2, remote_start_offset: -1, end_offset, ..Default::default() };
            let follower = PartitionRecord {
                topic_id: TOPIC,
                partition_id: 0,
                replicas: vec![2, 1],
                isr: vec![2],
                leader: 2,
                leader_epoch: 0,
                partition_epoch: 0,
                restore: Some(restore),
                ..Default::default()
            };
            let copy = TopicRecord { name: "t".to_owned(), topic_id: TOPIC, origin };
            harness.apply_records(vec![copy.into(), follower.into()]).await;
            let (partition, now) = (harness.data.plane.partitions().remove(0), Timestamp::new(1));
            for offset in [0_i64, 2] {
                let (mut state, mut bytes) = (partition.write(), batch(now, "x"));
                bytes[..8].copy_from_slice(&offset.to_be_bytes());
                state.log.as_mut().expect("it has a log").append_as_follower(&bytes, now).expect("no fault");
            }
            harness.data.validate_records(Duration::from_secs(5)).await;
            assert!(!crate::faults::may_lack_records(&partition.peek()));
            assert!(harness.data.stop().await);
        });
    }
}

#[test]
fn a_topic_is_deleted_before_the_move_of_its_replica_is_counted() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
        let plane = harness.data.plane.clone();
        let replica = plane.partitions().remove(0);
        replica.write().dir = 1;
        harness.apply_records(vec![RemoveTopicRecord { topic_id: TOPIC, deletion: None }.into()]).await;
        plane.moves.finish(replica.key, 1, Some((0, 1)));
        harness.apply_records(vec![topic(Uuid::from_u128(79), "u")]).await;
        assert_eq!(harness.data.applier.lock().await.dir_counts, [0, 0]);
    });
}

#[test]
fn a_retry_finds_the_last_records_of_an_entry_in_a_log_that_awaits_its_removal() {
    run(async {
        let (disk, index) = (disk(), PartitionIndex::new(0));
        let mut harness = Harness::open(&disk, true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)]).await;
        {
            let origin = harness.data.plane.partition((TOPIC, index)).expect("it exists");
            let mut state = origin.write();
            let (log, now) = (state.log.as_mut().expect("it has a log"), Timestamp::new(1));
            log.append_as_follower(&batch(now, "x"), now).expect("no fault");
            let disposal = Disposal::Trash(Reason::new(TrashCause::FollowedLeader, ""));
            log.advance_start_offset(log.end_offset(), &disposal).expect("no fault");
        }
        let entry_id = harness.data.plane.trash.dirs[0].entries(|_| true).remove(0).id;
        let restore = PartitionRestore { broker_id: 1, entry_id, end_offset: 1, ..Default::default() };
        disk.exhaust_descriptors_after(Some(0));
        harness.apply_records(new_topic_restore("u", false, restore)).await;
        disk.exhaust_descriptors_after(None);
        // Removals wait for creations.
        let (other, deletion) = (Uuid::from_u128(99), RemoveTopicRecord { topic_id: TOPIC, deletion: None });
        harness.publish(vec![topic(other, "v"), partition(other, 0, &[1], 1), deletion.into()]);
        harness.step().await;
        assert!(harness.data.applier.lock().await.has_removals());
        tokio::time::sleep(Duration::from_secs(15)).await;
        let restored = harness.data.plane.partitions().into_iter().find(|it| it.name.topic.as_str() == "u");
        let end = restored.expect("it exists").peek().log.as_ref().map(|log| log.end_offset().get());
        assert_eq!(end, Some(1));
    });
}
