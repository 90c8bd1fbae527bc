//! Tests of the remote trash, its restore and its text format.

use std::time::Duration;

use model::{AgreedTime, LeaderEpoch, MetadataStatus, Offset, Timestamp, TrashCause};

use super::{ENTRIES_MAX, RemoteRestore, Removal, TrashExpiry};
use crate::listing::tests::listing;
use crate::manifest::tests::{erase, format_segments, manifest};
use crate::manifest::{Manifest, RemoteEpochs, TrashNote};
use crate::plan::RemoteRetention;

const EXPIRY: TrashExpiry = TrashExpiry {
    held_below: Offset::ZERO,
    copying_below: Offset::ZERO,
    now: Timestamp::new(1_000),
    retention: Duration::from_millis(500),
    purge: 0,
    metadata: MetadataStatus::Current,
    topic: Some(RemoteRetention { age: None, bytes: None }),
    topic_time: AgreedTime::exact(Timestamp::new(1_000)),
};

/// A deletion at time 1,000 in `epoch`, after the purge of time 7.
fn trash(epoch: i32) -> Removal {
    Removal::Trash(TrashNote {
        cause: TrashCause::RecordsDeleted,
        detail: removal::Detail::new("two\nlines, crc32c 0"),
        principal: "User:CN=a b".to_owned(),
        time: Timestamp::new(1_000),
        purge_stamp: 7,
        epoch: LeaderEpoch::new(epoch),
    })
}

/// Offsets 0 to 30 in epochs 0, 2 and 3, after a deletion in epoch 3 up to each of `starts`.
fn deleted(starts: &[i64]) -> Manifest {
    let mut manifest = manifest("0..10 10..20 20..30", &[(0, 0), (2, 15), (3, 25)]);
    starts.iter().for_each(|&start| manifest.advance_start(Offset::new(start), &trash(3)));
    manifest
}

fn upload(target: &mut Manifest, range: &str) {
    let mut segment = manifest(range, &[]).segments()[0];
    segment.id.attempt += 1;
    target.add(segment, &RemoteEpochs::new([(LeaderEpoch::new(3), segment.base())]));
}

fn show(manifest: &Manifest) -> String {
    let entries = (0..manifest.trash().len()).map(|index| manifest.stored_offsets(index));
    let entries: String = entries.map(|it| format!(", trash {}..{}", it.start, it.end)).collect();
    format!("from {}: {}{entries}", manifest.start(), format_segments(manifest.segments()))
}

/// Restores from `start` in epoch 4. The local log starts at `local`, and at `planned` according to the plan.
fn restore(manifest: &mut Manifest, start: i64, planned: i64, local: i64) -> String {
    let restore = RemoteRestore {
        epoch: LeaderEpoch::new(4),
        start: Some(Offset::new(start)),
        local: Offset::new(planned),
    };
    let before = manifest.clone();
    match manifest.restore(&restore, Offset::new(local)) {
        Ok(_) => show(manifest),
        Err(offset) => {
            assert_eq!(*manifest, before);
            format!("lacks {offset}")
        }
    }
}

#[test]
fn trashed_segments_are_not_obsolete_until_they_expire_or_are_purged() {
    let names = listing("0-1-7.segment 10-1-7.segment 20-1-7.segment");
    let obsolete = |expiry: TrashExpiry| {
        let mut manifest = deleted(&[25]);
        let is_due = manifest.has_expired(&expiry);
        manifest.expire(&expiry);
        (is_due, names.obsolete_segments(&manifest, |_| false).len())
    };
    assert_eq!(obsolete(TrashExpiry { now: Timestamp::new(1_500), purge: 7, ..EXPIRY }), (false, 0));
    assert_eq!(obsolete(TrashExpiry { now: Timestamp::new(1_501), ..EXPIRY }), (true, 2));
    let held = TrashExpiry { now: Timestamp::new(1_501), held_below: Offset::new(100), ..EXPIRY };
    assert_eq!(obsolete(held), (false, 0));
    assert_eq!(obsolete(TrashExpiry { purge: 8, ..held }), (true, 2));
    assert_eq!(obsolete(TrashExpiry { purge: 8, ..EXPIRY }), (true, 2));
    assert_eq!(obsolete(TrashExpiry { retention: Duration::ZERO, ..EXPIRY }), (true, 2));
}

#[test]
fn a_purge_that_waits_for_a_copy_is_stored_in_the_manifest() {
    let mut manifest = deleted(&[25]);
    let copying = TrashExpiry { purge: 8, copying_below: Offset::new(5), ..EXPIRY };
    assert!(manifest.has_expired(&copying));
    manifest.expire(&copying);
    assert!(!manifest.has_expired(&copying));
    let mut loaded = Manifest::decode(manifest.encode().as_bytes()).expect("valid");
    loaded.attach_trash(manifest.encode_trash().expect("the entry stays").as_bytes()).expect("valid");
    assert!(loaded.has_expired(&EXPIRY));
}

#[test]
fn a_restored_topic_finds_its_diverged_entry_after_tiering_is_disabled() {
    let (mut manifest, time) = (manifest("0..10 10..20", &[(1, 0)]), Timestamp::new(5));
    manifest.diverge_at(Offset::new(10));
    manifest.note_diverged(time, 0, LeaderEpoch::new(2));
    manifest.remove_all(Offset::new(10), &trash(2), &[time]);
    manifest.expire(&TrashExpiry { purge: 8, topic: None, copying_below: Offset::new(20), ..EXPIRY });
    assert!(manifest.segment_to_copy(Offset::new(10), Some(time)).is_some());
}

#[test]
fn an_entry_shows_the_offsets_that_the_remote_storage_has() {
    assert_eq!(show(&deleted(&[5, 15, 40])), "from 40: , trash 0..5, trash 5..15, trash 15..30");
    let mut manifest = deleted(&[15]);
    manifest.advance_start(Offset::new(20), &erase());
    assert_eq!(show(&manifest), "from 20: 20..30, trash 0..10");
}

#[test]
fn a_restore_undoes_deletions_with_their_leader_epochs() {
    for starts in [&[5][..], &[5, 17], &[20, 30]] {
        let mut manifest = deleted(starts);
        restore(&mut manifest, 0, 30, 30);
        assert_eq!(manifest, deleted(&[]), "{starts:?}");
    }
    assert_eq!(restore(&mut deleted(&[5, 17]), 5, 30, 30), "from 5: 0..10 10..20 20..30, trash 0..5");
}

#[test]
fn a_restore_does_not_undo_a_later_deletion() {
    let mut manifest = deleted(&[17]);
    restore(&mut manifest, 0, 30, 30);
    manifest.advance_start(Offset::new(17), &trash(4));
    assert_eq!(restore(&mut manifest, 0, 30, 30), "from 17: 10..20 20..30, trash 0..17");
}

#[test]
fn records_that_were_never_uploaded_must_be_in_the_local_log() {
    assert_eq!(restore(&mut deleted(&[35]), 0, 28, 28), "from 0: 0..10 10..20 20..30");
    assert_eq!(restore(&mut deleted(&[35]), 0, 35, 35), "lacks 30");
    let mut resumed = deleted(&[35]);
    upload(&mut resumed, "35..50");
    assert_eq!(restore(&mut resumed.clone(), 0, 28, 28), "from 0: 0..10 10..20 20..30");
    assert_eq!(restore(&mut resumed.clone(), 0, 28, 35), "lacks 30");
    assert_eq!(restore(&mut resumed, 0, 50, 50), "from 0: 0..10 10..20 20..30 35..50");

    let mut only_local = Manifest::default();
    only_local.advance_start(Offset::new(35), &trash(3));
    upload(&mut only_local, "35..50");
    assert_eq!(restore(&mut only_local, 0, 0, 0), "from 0: ");
}

#[test]
fn gaps_are_found_within_and_after_an_entry() {
    assert!(deleted(&[5, 17]).trash_gaps().is_empty());
    let mut manifest = deleted(&[35]);
    upload(&mut manifest, "35..50");
    restore(&mut manifest, 0, 50, 50);
    manifest.advance_start(Offset::new(60), &trash(4));
    let gaps = Vec::from_iter(manifest.trash_gaps().iter().map(|it| (it.start.get(), it.end.get())));
    assert_eq!(gaps, [(30, 35), (50, 60)]);
}

#[test]
fn local_records_return_without_the_remote_ones_before_them() {
    let mut manifest = deleted(&[35]);
    upload(&mut manifest, "35..50");
    manifest.lower_start(Offset::new(33));
    assert_eq!(show(&manifest), "from 33: , trash 0..30");
}

#[test]
fn segments_return_after_tiering_was_disabled_and_enabled_again() {
    let mut manifest = deleted(&[]);
    manifest.remove_all(Offset::new(15), &trash(3), &[]);
    manifest.remove_all(Offset::new(15), &trash(3), &[]);
    assert_eq!((show(&manifest), manifest.ids().len()), ("from 15: , trash 0..15".to_owned(), 3));
    upload(&mut manifest, "15..40");
    assert_eq!(restore(&mut manifest, 0, 40, 40), "from 0: 0..10 10..15 15..40");
}

#[test]
fn trashed_records_whose_offsets_are_used_again_become_diverged() {
    let mut manifest = deleted(&[30]);
    manifest.limit_start(Offset::new(15));
    assert_eq!(format_segments(manifest.diverged()), "10..20 20..30");
    assert_eq!(restore(&mut manifest, 0, 15, 15), "from 0: 0..10 10..15");
}

#[test]
fn diverged_segments_stay_for_both_retention_times_unless_they_are_purged() {
    let remaining = |now, age: Option<u64>, purge| {
        let mut manifest = manifest("0..10@100 10..20@900", &[]);
        manifest.diverge_at(Offset::ZERO);
        (0..2).for_each(|_| manifest.note_diverged(Timestamp::new(1_000), 7, LeaderEpoch::new(3)));
        assert_eq!(show(&manifest), "from 0: , trash 0..20");
        let (now, topic) =
            (Timestamp::new(now), Some(RemoteRetention { age: age.map(Duration::from_millis), bytes: None }));
        manifest.expire(&TrashExpiry { now, purge, topic, topic_time: AgreedTime::exact(now), ..EXPIRY });
        format_segments(manifest.diverged())
    };
    assert_eq!(remaining(1_400, Some(1), 7), "0..10 10..20");
    assert_eq!(remaining(9_000, None, 7), "0..10 10..20");
    assert_eq!(remaining(1_600, Some(1_000), 7), "10..20");
    assert_eq!(remaining(1_000, None, 8), "");
}

#[test]
fn segments_that_a_clock_in_doubt_removed_stay_until_they_expire_by_the_confirmed_time() {
    let Removal::Trash(note) = trash(3) else { panic!("it is a trash entry") };
    let mut manifest = manifest("0..10@100 10..20@300 20..30@900", &[]);
    manifest.advance_start(
        Offset::new(20),
        &Removal::Trash(TrashNote { cause: TrashCause::ClockInDoubt, ..note }),
    );
    let topic = Some(RemoteRetention { age: Some(Duration::from_millis(600)), bytes: None });
    let now = Timestamp::new(5_000);
    let at = |confirmed| TrashExpiry {
        now,
        topic,
        topic_time: AgreedTime { confirmed: Timestamp::new(confirmed), ..AgreedTime::exact(now) },
        ..EXPIRY
    };
    assert_eq!(at(800).expires_at(&manifest.trash()[0]), Some(Timestamp::new(5_100)));
    assert!(!manifest.has_expired(&at(900)));
    assert!(manifest.has_expired(&at(901)));
    assert!(manifest.has_expired(&TrashExpiry { purge: 8, ..at(900) }));
}

#[test]
fn frequent_deletions_make_a_bounded_number_of_entries() {
    let mut manifest = manifest("0..1500 1500..5000", &[(0, 0)]);
    (1..2_000).for_each(|start| manifest.advance_start(Offset::new(start), &trash(3)));
    assert_eq!(manifest.trash().len(), ENTRIES_MAX);
    assert_eq!(restore(&mut manifest, 0, 5_000, 5_000), "from 0: 0..1500 1500..5000");
}

#[test]
fn a_merge_does_not_drop_a_flag() {
    let mut manifest = deleted(&[]);
    let Removal::Trash(mut note) = trash(3) else { panic!("it has a note") };
    let by_file = Some(removal::DetailFlag::ConfigFile);
    for (start, flag) in [(10, by_file), (20, None), (30, None)] {
        (note.cause, note.detail.flag) = (TrashCause::Expired, flag);
        manifest.advance_start(Offset::new(start), &Removal::Trash(note.clone()));
        manifest.merge_last_entry(Duration::from_secs(24));
    }
    assert_eq!(manifest.trash().iter().map(|it| it.note.detail.flag).collect::<Vec<_>>(), [by_file, None]);
}

#[test]
fn a_merge_does_not_make_an_entry_older() {
    let mut manifest = manifest("0..5000", &[(0, 0)]);
    (1..2_000).for_each(|start| manifest.advance_start(Offset::new(start), &trash(3)));
    let note = TrashNote { time: Timestamp::new(1), ..manifest.trash()[0].note.clone() };
    manifest.advance_start(Offset::new(2_000), &Removal::Trash(note));
    assert!(!manifest.has_expired(&EXPIRY));
}

#[test]
fn an_earlier_release_reads_trashed_segments_as_diverged() {
    let mut manifest = deleted(&[5, 22]);
    manifest.diverge_at(Offset::new(25));
    manifest.note_diverged(Timestamp::new(1_000), 7, LeaderEpoch::new(3));
    let notes = manifest.encode_trash().expect("there are entries");
    let mut read = Manifest::decode(manifest.encode().as_bytes()).expect("the format is unchanged");
    assert_eq!(format_segments(read.diverged()), "20..30 0..10 10..20");
    assert!((0..notes.len()).all(|end| read.attach_trash(&notes.as_bytes()[..end]).is_err()));
    read.attach_trash(notes.as_bytes()).expect("the notes are valid");
    manifest.trash.iter_mut().for_each(|entry| {
        entry.note.detail = removal::Detail::decode(&entry.note.detail.encode().replace('\n', " "))
    });
    assert_eq!(read, manifest);
}

#[test]
fn outdated_notes_do_not_apply() {
    let notes = deleted(&[5, 22]).encode_trash().expect("there are entries");
    let attached = |mut manifest: Manifest| {
        manifest.attach_trash(notes.as_bytes()).expect("the notes are valid");
        show(&manifest)
    };
    assert_eq!(attached(deleted(&[])), "from 0: 0..10 10..20 20..30");
    let mut erased = deleted(&[]);
    erased.advance_start(Offset::new(22), &erase());
    assert_eq!(attached(erased), "from 22: 20..30, trash 0..0");
}

#[test]
fn expired_segments_share_one_entry_per_period_and_can_return() {
    let mut manifest = deleted(&[]);
    let Removal::Trash(note) = trash(3) else { panic!("it has a note") };
    for (start, time) in [(10, 1_000), (20, 1_999), (30, 2_000)] {
        let note = TrashNote { cause: TrashCause::Expired, time: Timestamp::new(time), ..note.clone() };
        manifest.advance_start(Offset::new(start), &Removal::Trash(note));
        manifest.merge_last_entry(Duration::from_secs(24));
    }
    let notes = manifest.encode_trash().expect("there are entries");
    assert!(notes.contains("entry 0 20 retention-changed 1999"), "release 0.4 cannot read {notes}");
    let mut read = Manifest::decode(manifest.encode().as_bytes()).expect("it is valid");
    read.attach_trash(notes.as_bytes()).expect("the notes are valid");
    assert_eq!(show(&read), "from 30: , trash 0..20, trash 20..30");
    assert_eq!(read.trash()[0].note.cause, TrashCause::Expired);
    assert_eq!(restore(&mut read, 0, 30, 30), "from 0: 0..10 10..20 20..30");
}
