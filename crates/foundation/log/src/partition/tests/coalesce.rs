//! Tests that coalesced appends have the same results as appends one by one.

use super::*;
use crate::producers::{AppendOrigin, TransactionEnd, TxnVerification};
use crate::{LogAppendInfo, ValidatedBatch};

const EPOCH: LeaderEpoch = LeaderEpoch::new(3);
const NOW: Timestamp = Timestamp::new(500);
const ORIGIN: AppendOrigin = AppendOrigin::Client(TxnVerification::Disabled);

/// The base offset of a batch and whether it is a duplicate, or its error.
type Outcome = Result<(i64, bool), String>;

/// Appends `batches` with as few writes as possible. Returns their outcomes and the number of calls.
fn append_together(log: &mut Log, batches: &[Vec<u8>], rules: &LeaderAppendRules) -> (Vec<Outcome>, usize) {
    let validate =
        |bytes| ValidatedBatch::validate(ORIGIN, Vec::as_slice(bytes), &rules.batch).expect("valid");
    let batches: Vec<_> = batches.iter().map(validate).collect();
    let (mut outcomes, mut calls) = (Vec::new(), 0);
    while outcomes.len() < batches.len() {
        let rest = &batches[outcomes.len()..];
        calls += 1;
        match log.append_coalesced(rest, EPOCH, NOW, rules) {
            Ok((LogAppendInfo { first_offset, last_offset, is_duplicate, .. }, count)) => {
                let mut base = first_offset.get();
                for batch in &rest[..count] {
                    outcomes.push(Ok((base, is_duplicate)));
                    base += i64::from(batch.header().count);
                }
                assert_eq!(base, last_offset.get() + 1);
            }
            Err(error) => outcomes.push(Err(error.to_string())),
        }
    }
    (outcomes, calls)
}

fn append_one_by_one(log: &mut Log, batches: &[Vec<u8>], rules: &LeaderAppendRules) -> Vec<Outcome> {
    let outcome = |bytes: &Vec<u8>| match log.append_from(ORIGIN, bytes, EPOCH, NOW, rules) {
        Ok(info) => Ok((info.first_offset.get(), info.is_duplicate)),
        Err(error) => Err(error.to_string()),
    };
    batches.iter().map(outcome).collect()
}

fn file_contents(disk: &MemDisk) -> Vec<(String, Vec<u8>)> {
    let read = |name: &str| disk::read_file(disk, &Path::new(DIR).join(name), 1 << 20).expect("no fault");
    disk.list(Path::new(DIR))
        .expect("no fault")
        .into_iter()
        .map(|it| (it.name.clone(), read(&it.name)))
        .collect()
}

fn producer(id: i64, epoch: i16, base_sequence: i32) -> Option<BatchProducer> {
    Some(BatchProducer { id: ProducerId::new(id), epoch: ProducerEpoch::new(epoch), base_sequence })
}

/// Returns mostly consecutive batches of two producers, with retries, gaps, epoch changes and sequence wraps.
/// The second producer is mostly transactional.
fn random_batches(rng: &mut fastrand::Rng) -> Vec<Vec<u8>> {
    let mut producers = [(0, 0), (0, i32::MAX - 10)];
    let (mut batches, mut current) = (Vec::<Vec<u8>>::new(), 0);
    while batches.len() < 80 {
        let count = rng.i32(1..4);
        let (epoch, sequence) = &mut producers[current];
        let (first, id) = (rng.i64(0..1_000), current as i64);
        let is_transactional = current == 1 && rng.u8(..16) > 0;
        let encode = |producer| encode_batch(first, count.into(), producer, is_transactional);
        match rng.u8(..24) {
            0 => batches.push(encode(None)),
            1 => batches.push(encode(producer(id, *epoch, sequence.wrapping_add(1) & i32::MAX))),
            2 => batches.push(encode(producer(id, (*epoch - 1).max(0), *sequence))),
            3 => batches.extend_from_within(batches.len().saturating_sub(rng.usize(1..7))..),
            4 => (*epoch, *sequence) = (*epoch + 1, 0),
            5 => current = 1 - current,
            _ => {
                batches.push(encode(producer(id, *epoch, *sequence)));
                *sequence = sequence.wrapping_add(count) & i32::MAX;
            }
        }
    }
    batches
}

#[test]
fn results_and_files_equal_those_of_separate_appends() {
    let (mut batch_count, mut call_count) = (0, 0);
    for seed in 0..300 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let config =
            LogConfig { index_bytes_max: [72, 1 << 20][rng.usize(..2)], ..options(rng.u32(100..5_000)) };
        let rules = LeaderAppendRules { log_append_time: rng.bool(), ..RULES };
        let disks = [MemDisk::new(), MemDisk::new()];
        let [mut together, mut separate] = disks.each_ref().map(|disk| new_log(disk, 1));
        together.set_config(config.clone());
        separate.set_config(config);
        for batches in random_batches(&mut rng).chunks(rng.usize(2..12)) {
            let (outcomes, calls) = append_together(&mut together, batches, &rules);
            assert_eq!(outcomes, append_one_by_one(&mut separate, batches, &rules), "seed {seed}");
            assert_eq!(together.producers(), separate.producers(), "seed {seed}");
            assert_eq!(
                together.last_stable_offset(Offset::new(i64::MAX)),
                separate.last_stable_offset(Offset::new(i64::MAX))
            );
            let (producer, epoch, commit) =
                (ProducerId::new(1), ProducerEpoch::new(rng.i16(0..3)), rng.bool());
            let end =
                TransactionEnd { producer, epoch, commit, coordinator_epoch: 0, version: 1, attempt: None };
            let [one, other] =
                [&mut together, &mut separate].map(|log| log.append_marker(&end, EPOCH, NOW).ok());
            assert_eq!(one, other, "seed {seed}");
            (batch_count, call_count) = (batch_count + batches.len(), call_count + calls);
        }
        together.close().expect("no fault");
        separate.close().expect("no fault");
        assert!(file_contents(&disks[0]) == file_contents(&disks[1]), "seed {seed}");
    }
    assert!(call_count < batch_count * 9 / 10, "{call_count} calls for {batch_count} batches");
}

#[test]
fn consecutive_batches_of_a_producer_take_one_write() {
    let mut log = new_log(&MemDisk::new(), 1 << 20);
    let batches: Vec<_> =
        (0..5).map(|it| producer_batch(2 * i64::from(it), 2, producer(7, 0, 2 * it))).collect();
    let bases = |is_duplicate| [0, 2, 4, 6, 8].map(|base| Ok((base, is_duplicate))).to_vec();
    assert_eq!(append_together(&mut log, &batches, &RULES), (bases(false), 1));
    assert_eq!(append_together(&mut log, &batches, &RULES), (bases(true), 5));
    assert_contains(&mut log, 0, 10);
}

#[test]
fn a_write_that_fills_the_disk_leaves_no_batch_and_no_producer_state() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 1 << 20);
    let batches: Vec<_> = (0..4).map(|it| producer_batch(it.into(), 1, producer(7, 0, it))).collect();
    append_together(&mut log, &batches[..1], &RULES);
    // Space for one batch and a half.
    disk.set_capacity(Some(disk.used_bytes() + 100));
    let (outcomes, _) = append_together(&mut log, &batches[1..], &RULES);
    assert!(outcomes.iter().all(Result::is_err), "{outcomes:?}");
    assert_contains(&mut log, 0, 1);
    disk.set_capacity(None);
    assert_eq!(append_together(&mut log, &batches[1..], &RULES).0, [1, 2, 3].map(|base| Ok((base, false))));
    assert_contains(&mut log, 0, 4);
}
