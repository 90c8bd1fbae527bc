//! Compares a log with a model during random transactions, cleaner passes, deletions to the trash and restores.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use disk::MemDisk;
use fastrand::Rng;
use model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicName, TopicPartition, TrashCause, Uuid};
use records::batch::{BatchRef, EndMarker};
use records::codec::Codec;

use super::{DIR, LIMITS, RULES, new_log, options, write_segment};
use crate::cleaner::{CleanerError, CleanerStep};
use crate::partition::{Log, RecoveryParams};
use crate::testing::erase;
use crate::trash::{Disposal, Entry, LogTrash, NewLog, Reason, Trash, TrashContext};

const SEEDS: u64 = 40;
const STEPS: i64 = 120;
const PRODUCERS: usize = 3;

struct Scenario {
    rng: Rng,
    disk: MemDisk,
    log: Log,
    trash: Arc<Trash>,
    /// The offsets and keys of each producer's open transaction.
    open: [Vec<(Offset, u8)>; PRODUCERS],
    /// The key of each committed record.
    committed: BTreeMap<Offset, u8>,
}

fn partition(topic: &str) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).expect("a valid name"), partition: PartitionIndex::new(0) }
}

fn open_trash(disk: &MemDisk, seed: u64) -> Arc<Trash> {
    let context =
        TrashContext::new(Arc::new(disk.clone()), vec!["/data".into()], || Timestamp::new(1_000), seed);
    context.update(Duration::from_secs(86_400), 0);
    Trash::open(context, Path::new("/data"), Uuid::from_u128(5))
}

/// Returns the offsets of the records that a `read_committed` consumer gets.
fn read_committed(log: &mut Log) -> BTreeSet<Offset> {
    let (start, stable) = (log.start_offset(), log.last_stable_offset(log.end_offset()));
    let mut upcoming = log.aborted_between(start, stable).expect("no fault");
    let (mut next, mut aborting, mut served) = (start, BTreeSet::new(), BTreeSet::new());
    while let Some(slice) = log.read(next, 1, stable, true).expect("in range") {
        let bytes = slice.read().expect("no fault");
        let batch = BatchRef::parse(&bytes).expect("one batch");
        next = batch.header.next_offset();
        aborting.extend(upcoming.iter().filter(|it| it.first_offset < next).map(|it| it.producer.get()));
        upcoming.retain(|it| it.first_offset >= next);
        if batch.header.count == 0 {
            continue;
        }
        if EndMarker::read(&batch).is_some_and(|it| !it.commit) {
            aborting.remove(&batch.header.producer_id);
        } else if !batch.header.is_control() && !aborting.contains(&batch.header.producer_id) {
            let records = batch.records(1 << 20).expect("valid records");
            served.extend(records.iter().map(|it| it.expect("complete").offset).filter(|it| *it >= start));
        }
    }
    served
}

impl Scenario {
    fn new(seed: u64) -> Self {
        let disk = MemDisk::new();
        let (mut log, trash) = (new_log(&disk), open_trash(&disk, seed));
        log.set_trash(LogTrash::new(trash.clone(), partition("t")));
        Self {
            rng: Rng::with_seed(seed),
            disk,
            log,
            trash,
            open: Default::default(),
            committed: BTreeMap::new(),
        }
    }

    fn produce(&mut self, producer: usize) {
        let (offset, first, second) = (self.log.end_offset(), self.rng.u8(0..12), self.rng.u8(0..12));
        write_segment(&mut self.log, &format!("{producer}@{offset}t: {first}=x {second}=x"), Codec::None);
        self.open[producer].extend([(offset, first), (offset.next(), second)]);
    }

    fn end_transaction(&mut self, producer: usize) {
        let (records, commit) = (std::mem::take(&mut self.open[producer]), self.rng.bool());
        let marker = if commit { "commit" } else { "abort" };
        write_segment(&mut self.log, &format!("{marker}{producer}"), Codec::None);
        self.committed.extend(records.into_iter().filter(|_| commit));
    }

    fn delete(&mut self) {
        let start = self.log.start_offset().plus(self.rng.i64(1..12)).min(self.log.end_offset());
        let disposal = Disposal::Trash(Reason::new(TrashCause::RecordsDeleted, ""));
        self.log.delete_segments_below(start, &disposal).expect("no fault");
    }

    /// Runs a pass, which may have a deletion between two of its steps or before a swap.
    fn clean(&mut self, now: Timestamp) {
        self.log.flush().expect("no fault");
        let stable = self.log.last_stable_offset(self.log.end_offset());
        let range = self.log.cleanable(&RULES, None, stable, now).expect("no fault");
        let mut pass = self.log.begin_cleaning(&range, &RULES, LIMITS, now).expect("no fault");
        let deletion = self.rng.u32(0..60);
        for index in 0.. {
            let step = pass.step();
            if index == deletion {
                self.delete();
            }
            match step {
                Ok(CleanerStep::Progress(_)) => {}
                Ok(CleanerStep::Swap(cleaned)) => {
                    if !self.log.begin_swap(&cleaned, &erase()).expect("no fault") {
                        return cleaned.discard();
                    }
                    let synced = cleaned.sync_dir();
                    assert!(self.log.finish_swap(*cleaned, synced).expect("no fault"));
                }
                Ok(CleanerStep::Done(_)) => return assert!(self.log.end_cleaning(&pass)),
                Err(CleanerError::SegmentDeleted(_)) => {
                    pass.abort();
                    let files = self.log.disk.list(&self.log.dir).expect("no fault");
                    return assert!(files.iter().all(|it| !it.name.contains(".cleaned")), "{files:?}");
                }
                Err(error) => panic!("{error}"),
            }
        }
    }

    fn reopen(&mut self) {
        let clean_shutdown = self.rng.bool();
        self.log.flush().expect("no fault");
        if clean_shutdown {
            self.log.close().expect("no fault");
        }
        let (start_offset, recovery_point) = (self.log.start_offset(), self.log.recovery_point());
        let params = RecoveryParams { clean_shutdown, recovery_point, start_offset, ..Default::default() };
        self.trash = open_trash(&self.disk, self.rng.u64(..));
        let trash = LogTrash::new(self.trash.clone(), partition("t"));
        let opened = Log::open_with(Arc::new(self.disk.clone()), DIR.into(), options(), params, trash);
        self.log = opened.expect("no fault").0;
    }

    fn choose_entry(&mut self) -> Option<Entry> {
        self.rng.choice(self.trash.entries(|_| true))
    }

    fn restore_in_place(&mut self, start: Offset) {
        let restored = start..self.log.start_offset();
        self.log.restore_start(start).expect("no fault");
        assert_eq!(self.log.start_offset(), start);
        let topic_id = self.log.topic_id.expect("it has one");
        self.trash.forget_restored(&partition("t"), topic_id, restored).expect("no fault");
    }

    fn restore_copy(&mut self, topic: &str) {
        let Some(mut entry) = self.choose_entry() else { return };
        self.log.update_outcomes(&mut entry);
        let new = NewLog {
            free_bytes: &|| u64::MAX,
            partition: &partition(topic),
            topic_id: Uuid::from_u128(2_000),
            config: options(),
            continues_topic: false,
            start: if self.rng.bool() { Offset::ZERO } else { entry.start },
            leader_epoch: Some(LeaderEpoch::new(9)),
        };
        let (mut copy, _) = self.trash.restore(&entry, Some(Path::new(DIR)), &new).expect("no fault");
        let end = copy.end_offset();
        assert!(end >= entry.end, "a copy that ends at {end} is reported as incomplete: {entry:?}");
        let last = copy.batch_at(end.plus(-1)).expect("no fault").expect("a fetch can reach the end");
        // Only a batch that starts before the log, and so has one record in it, cannot be extended.
        assert!(last.count > 0 || read_committed(&mut copy).len() <= 1, "it ends with an empty batch");
        assert!(copy.active_segment().base_offset >= entry.end, "the copy appends to a linked segment");
        check(&mut copy, &self.committed, entry.end);
    }

    fn step(&mut self, step: i64) {
        // The size decides which segments a pass merges.
        self.log.config.segment_bytes = self.rng.u32(200..800);
        let producer = self.rng.usize(0..PRODUCERS);
        match self.rng.u8(0..24) {
            0..6 => self.end_transaction(producer),
            6 if self.log.active_segment().size > 0 => {
                self.log.roll(self.log.end_offset()).expect("no fault")
            }
            7..10 => self.clean(Timestamp::new(step * 500)),
            10..12 => self.delete(),
            12 => self.reopen(),
            13 => self.restore_copy(&format!("copy{step}")),
            14 => {
                // Another replica's entry may start within one of these.
                let start = self.rng.i64(0..=self.log.start_offset().get());
                self.restore_in_place(Offset::new(start));
            }
            _ => self.produce(producer),
        }
    }
}

/// Asserts that `log` serves only committed records, and the last one of each key if that is stable and below `end`.
fn check(log: &mut Log, committed: &BTreeMap<Offset, u8>, end: Offset) {
    assert_eq!(crate::partition::tests::integrity::verify(log), [], "it is no damage");
    let served = read_committed(log);
    assert_eq!(served.iter().find(|it| !committed.contains_key(*it)), None, "it is not committed");
    let readable = log.start_offset()..log.last_stable_offset(log.end_offset()).min(end);
    let latest: BTreeMap<u8, Offset> = committed.iter().map(|(offset, key)| (*key, *offset)).collect();
    assert_eq!(
        latest.into_values().find(|it| readable.contains(it) && !served.contains(it)),
        None,
        "it is missing"
    );
}

#[test]
fn random_transactions_keep_their_outcome_across_passes_deletions_and_restores() {
    for seed in 0..SEEDS {
        eprintln!("seed {seed}");
        let mut scenario = Scenario::new(seed);
        // The first append persists the topic ID.
        scenario.produce(0);
        for step in 0..STEPS {
            scenario.step(step);
            let end = scenario.log.end_offset();
            check(&mut scenario.log, &scenario.committed, end);
        }
        scenario.restore_in_place(Offset::ZERO);
        for producer in 0..PRODUCERS {
            if !scenario.open[producer].is_empty() {
                scenario.end_transaction(producer);
            }
        }
        let end = scenario.log.end_offset();
        assert_eq!(scenario.log.last_stable_offset(end), end);
        check(&mut scenario.log, &scenario.committed, end);
    }
}
