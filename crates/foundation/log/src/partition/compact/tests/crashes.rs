//! Randomized compaction tests with restarts and a power loss at every disk operation. A consumer must always
//! see the last written value of each key.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use disk::{Crash, Disk, MemDisk, PowerLossModel};
use fastrand::Rng;
use model::{Offset, Timestamp};
use records::batch::Batches;
use records::codec::Codec;

use super::{DIR, LIMITS, clean_from, encode, new_log, options};
use crate::cleaner::CleanerLimits;
use crate::partition::{Log, RecoveryParams};

/// The key and value written at each offset.
type Journal = BTreeMap<i64, (String, Option<String>)>;

const KEYS: u8 = 12;

/// Appends random segments, some of them with producers and transactions, and syncs them.
fn grow(log: &mut Log, journal: &mut Journal, rng: &mut Rng, sequences: &mut [i32; 3]) {
    for _ in 0..rng.usize(2..5) {
        for _ in 0..rng.usize(1..6) {
            let count = rng.usize(1..5);
            let (offset, mut text) = (log.end_offset().get(), String::new());
            let producer = rng.usize(0..4);
            if let Some(sequence) = sequences.get_mut(producer) {
                text = format!("{producer}@{sequence}: ");
                *sequence += count as i32;
            }
            for index in 0..count {
                let key = format!("k{}", rng.u8(0..KEYS));
                let value = (rng.u8(0..5) > 0).then(|| format!("v{}", offset + index as i64));
                text += &value.as_ref().map_or(format!("{key} "), |value| format!("{key}={value} "));
                journal.insert(offset + index as i64, (key, value));
            }
            let codec = *rng.choice(&[Codec::None, Codec::Lz4, Codec::Zstd]).expect("some");
            let bytes = encode(text.trim(), log.end_offset(), codec);
            log.append_as_follower(&bytes, Timestamp::new(offset)).expect("no fault");
        }
        log.roll(log.end_offset()).expect("no fault");
    }
    log.flush().expect("no fault");
}

/// Asserts that every record in the log matches the journal, and that the latest value of each key is
/// present.
fn assert_readable(log: &mut Log, journal: &Journal, context: &str) {
    let (mut next, mut last) = (log.start_offset(), BTreeMap::new());
    while let Some(slice) = log.read(next, 400, log.end_offset(), true).expect("in range") {
        let bytes = slice.read().expect("no fault");
        for batch in Batches::new(&bytes) {
            let batch = batch.expect("complete");
            batch.check_crc().expect("a valid CRC");
            for record in batch.records(1 << 20).expect("readable").iter() {
                let record = record.expect("complete");
                assert!(record.offset >= next, "{context}: offsets increase");
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                let (key, value) = (record.key.map(text).expect("a key"), record.value.map(text));
                let written = journal.get(&record.offset.get()).expect("was written");
                assert_eq!((&key, &value), (&written.0, &written.1), "{context}: at {}", record.offset);
                last.insert(key, value);
            }
            next = batch.header.next_offset();
        }
    }
    let mut model: BTreeMap<String, Option<String>> = journal.values().cloned().collect();
    // A tombstone may have been removed, together with all records of its key.
    model.retain(|_, value| value.is_some());
    last.retain(|_, value| value.is_some());
    assert_eq!(last, model, "{context}");
}

fn open(disk: &MemDisk, recovery_point: Offset) -> Log {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let params = RecoveryParams { recovery_point, ..RecoveryParams::default() };
    let (log, report) = Log::open(shared, PathBuf::from(DIR), options(), params).expect("opens");
    assert_eq!(report, None, "recovery truncates nothing");
    log
}

/// Returns the id, epoch and last sequence of each producer.
fn states(log: &Log) -> Vec<(i64, i16, i32)> {
    let all = log.producers().states();
    all.map(|state| (state.id.get(), state.epoch.get(), state.last_sequence)).collect()
}

fn limits(rng: &mut Rng) -> CleanerLimits {
    CleanerLimits { map_bytes: 24 * rng.usize(2..40), step_bytes: rng.usize(1..400), ..LIMITS }
}

#[test]
fn random_logs_keep_their_latest_values_across_passes() {
    for seed in 0..60 {
        let mut rng = Rng::with_seed(seed);
        let (disk, mut journal, mut from, mut now) = (MemDisk::new(), Journal::new(), 0, 0);
        let mut log = new_log(&disk);
        let mut sequences = [0; 3];
        for round in 0..8 {
            grow(&mut log, &mut journal, &mut rng, &mut sequences);
            now += rng.i64(0..2_000);
            let (end, limits) = (log.end_offset(), limits(&mut rng));
            let stable = Offset::new(rng.i64(from.max(end.get() / 2)..=end.get()));
            from = clean_from(&mut log, from, stable, now, limits).expect("no fault").first_dirty.get();
            assert_eq!(log.end_offset(), end);
            assert_readable(&mut log, &journal, &format!("seed {seed} round {round}"));
            if rng.bool() {
                let states = states(&log);
                log = open(&disk, if rng.bool() { Offset::ZERO } else { log.recovery_point() });
                assert_eq!(log.end_offset(), end);
                assert_eq!(self::states(&log), states, "seed {seed}");
                assert_readable(&mut log, &journal, &format!("seed {seed} round {round} opened"));
            }
        }
        let (records, size) = (journal.len() as u64, log.size_bytes());
        assert!(
            size < records * 70,
            "seed {seed}: {size} bytes for {records} records; the log was not compacted"
        );
    }
}

/// Lets a random subset of unsynced writes, and a random prefix of directory changes, survive.
struct RandomPowerLoss(Rng);

impl PowerLossModel for RandomPowerLoss {
    fn surviving_bytes(&mut self, len: usize, _later: usize) -> usize {
        if self.0.bool() { len } else { self.0.usize(0..=len) }
    }

    fn resize_survives(&mut self) -> bool {
        self.0.bool()
    }

    fn surviving_dir_changes(&mut self, changes: usize) -> usize {
        self.0.usize(0..=changes)
    }
}

/// Builds a partly cleaned log and interrupts a pass after `steps` disk mutations. Returns whether the pass
/// finished first.
fn interrupt_pass_after(steps: u64, seed: u64, power_loss_seed: Option<u64>) -> bool {
    let mut rng = Rng::with_seed(seed);
    let (disk, mut journal, mut sequences) = (MemDisk::new(), Journal::new(), [0; 3]);
    let mut log = new_log(&disk);
    grow(&mut log, &mut journal, &mut rng, &mut sequences);
    let end = log.end_offset();
    clean_from(&mut log, 0, end, 10, LIMITS).expect("no fault");
    grow(&mut log, &mut journal, &mut rng, &mut sequences);
    log.config.segment_bytes = 600;
    let (end, context) =
        (log.end_offset(), format!("seed {seed} stopped after {steps}, survival {power_loss_seed:?}"));
    disk.stop_after(steps);
    let is_done = clean_from(&mut log, 0, end, 5_000, LIMITS).is_ok();
    match power_loss_seed {
        None => disk.crash(Crash::Power),
        Some(seed) => drop(disk.lose_power(&mut RandomPowerLoss(Rng::with_seed(seed)))),
    }
    for recovery_point in [Offset::ZERO, end] {
        let mut log = open(&disk, recovery_point);
        assert_eq!(log.end_offset(), end, "{context}");
        assert_readable(&mut log, &journal, &context);
        let states = log.producers().states().count();
        assert_eq!(states, sequences.iter().filter(|sequence| **sequence > 0).count(), "{context}");
    }
    let mut log = open(&disk, end);
    clean_from(&mut log, 0, end, 6_000, LIMITS).expect("the disk works again");
    assert_readable(&mut log, &journal, &context);
    is_done
}

#[test]
fn power_loss_at_any_step_preserves_the_latest_values() {
    for seed in 0..4 {
        let mut steps = 0;
        while !interrupt_pass_after(steps, seed, None) {
            for power_loss_seed in 0..6 {
                interrupt_pass_after(steps, seed, Some(power_loss_seed));
            }
            steps += 1;
        }
        assert!(steps > 20, "the pass took only {steps} steps");
    }
}

#[test]
fn pass_without_file_descriptors_leaves_the_log_usable() {
    for calls in 0.. {
        let (disk, mut journal, mut rng) = (MemDisk::new(), Journal::new(), Rng::with_seed(1));
        let mut log = new_log(&disk);
        grow(&mut log, &mut journal, &mut rng, &mut [0; 3]);
        let end = log.end_offset();
        disk.exhaust_descriptors_after(Some(calls));
        let result = clean_from(&mut log, 0, end, 0, LIMITS);
        disk.exhaust_descriptors_after(None);
        assert!(!log.is_poisoned(), "after {calls} calls");
        assert_readable(&mut log, &journal, "after the pass");
        let Err(error) = result else { return assert!(calls > 0) };
        assert!(error.is_exhausted(), "{error}");
        clean_from(&mut log, 0, end, 0, LIMITS).expect("descriptors are available again");
        assert_readable(&mut log, &journal, "after the retry");
    }
}
