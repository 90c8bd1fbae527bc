//! Truncates each file of a log and flips its bits at many positions. The log must either open or report the
//! corrupt file, and a consumer must never accept a wrong record.
//!
//! For the exhaustive version, run `KASTLE_FLIPS=10000 cargo test --release -p kastle-log corrupt`.

use std::collections::BTreeMap;
use std::ops::Range;

use disk::{Corruption, read_file};

use super::*;
use crate::producers::{AppendOrigin, TransactionEnd, TxnVerification};

const SEGMENT_BYTES: u32 = 1_200;

/// The values that a `read_committed` consumer accepts, by offset.
type ConsumedValues = BTreeMap<i64, Vec<u8>>;

/// Writes a log with two interleaved transactional producers, some aborts, plain records and several leader
/// epochs.
fn write_log() -> MemDisk {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, SEGMENT_BYTES);
    let mut sequences = [0; 2];
    for step in 0..60_i32 {
        let (epoch, producer) = (LeaderEpoch::new(step / 13), step % 2);
        let (id, now) = (ProducerId::new(7 + i64::from(producer)), Timestamp::new(i64::from(step)));
        if step % 7 > 4 {
            let commit = step % 4 > 1;
            let end = TransactionEnd {
                producer: id,
                epoch: ProducerEpoch::new(0),
                commit,
                coordinator_epoch: 1,
                version: 1,
                attempt: None,
            };
            log.append_marker(&end, epoch, now).expect("no fault");
        } else if step % 5 == 0 {
            append(&mut log, 2, epoch.get()).expect("no fault");
        } else {
            let sequence = &mut sequences[usize::from(producer == 1)];
            let batch_producer = BatchProducer { id, epoch: ProducerEpoch::new(0), base_sequence: *sequence };
            *sequence += 2;
            let bytes = transactional(log.end_offset().get(), batch_producer);
            let origin = AppendOrigin::Client(TxnVerification::Disabled);
            log.append_from(origin, &bytes, epoch, now, &RULES).expect("no fault");
        }
    }
    log.close().expect("no fault");
    assert!(log.segment_count() > 3);
    disk
}

fn transactional(first: i64, producer: BatchProducer) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)).producer(producer, true);
    for number in first..first + 2 {
        let (timestamp, value) = (Timestamp::new(number), number.to_string());
        builder.push(&NewRecord { timestamp, value: Some(value.as_bytes()), ..NewRecord::default() });
    }
    let mut bytes = Vec::new();
    builder.finish(&mut bytes).expect("no codec");
    bytes
}

/// Reads like a `read_committed` consumer, which stops at a CRC mismatch.
fn consume(log: &mut Log) -> Result<ConsumedValues, LogError> {
    let mut values = ConsumedValues::new();
    let end = log.end_offset();
    let (mut next, stable) = (log.start_offset(), log.last_stable_offset(end));
    while let Some((slice, aborted)) = log.read_committed(next, 300, stable, true)? {
        let bytes = slice.read().expect("no fault");
        let before = next;
        for batch in Batches::new(&bytes).map_while(Result::ok) {
            if batch.check_crc().is_err() {
                return Ok(values);
            }
            let header = batch.header;
            next = header.next_offset();
            let is_aborted = aborted.iter().any(|it| {
                let range = it.first_offset..it.last_offset;
                it.producer.get() == header.producer_id && range.contains(&header.base_offset)
            });
            if header.is_control() || (header.is_transactional() && is_aborted) {
                continue;
            }
            for record in batch.records(1 << 20).expect("no codec").iter() {
                let record = record.expect("the CRC is valid");
                values.insert(record.offset.get(), record.value.expect("a value").to_vec());
            }
        }
        if next <= before {
            break;
        }
    }
    Ok(values)
}

/// Opens a log with one corrupt file. Describes the failure if the log loses records, serves wrong ones, or
/// returns an error that does not name the file.
fn find_failure(
    disk: MemDisk,
    path: &Path,
    params: RecoveryParams,
    all: &ConsumedValues,
    keeps_all: bool,
) -> Option<String> {
    let opened = Log::open(Arc::new(disk), DIR.into(), options(SEGMENT_BYTES), params);
    let seen = opened.and_then(|(mut log, _)| {
        let seen = consume(&mut log)?;
        append(&mut log, 2, 99).expect("the log accepts appends");
        log.close()?;
        Ok(seen)
    });
    let name = path.file_name().and_then(|name| name.to_str()).expect("a UTF-8 name");
    match seen {
        Err(error) => (keeps_all || !error.to_string().contains(name)).then(|| error.to_string()),
        Ok(seen) => {
            let wrong = seen.iter().find(|(offset, value)| all.get(offset) != Some(value));
            let missing = all.keys().find(|offset| keeps_all && !seen.contains_key(offset));
            (wrong.is_some() || missing.is_some()).then(|| format!("wrong {wrong:?}, missing {missing:?}"))
        }
    }
}

/// Returns the byte range of the last batch's base offset. The CRC does not cover it, and there is no later
/// batch to compare it with.
fn last_base_offset_range(disk: &MemDisk, path: &Path) -> Range<u64> {
    let bytes = read_file(disk, path, 1 << 20).expect("it exists");
    let sizes = Batches::new(&bytes).map_while(Result::ok).map(|batch| batch.bytes().len() as u64);
    let position = bytes.len() as u64 - sizes.last().unwrap_or(0);
    position..position + 8
}

/// Corrupts the oldest and the newest file with `suffix`. With `keeps_all`, no record may be lost.
fn check(suffix: &str, keeps_all: bool) {
    let intact = write_log();
    let clean = RecoveryParams { clean_shutdown: true, ..RecoveryParams::default() };
    let mut log = reopen(&intact.deep_copy(), SEGMENT_BYTES, clean);
    let (all, recovery_point) = (consume(&mut log).expect("the log is intact"), log.end_offset());
    let files = intact.files().into_iter().filter(|(path, _)| path.to_string_lossy().ends_with(suffix));
    let mut files: Vec<_> = files.collect();
    let newest = files.pop().expect("a match");
    let mut failures = Vec::new();
    for (path, len) in files.into_iter().next().into_iter().chain([newest]) {
        let unprotected = if suffix == ".log" { last_base_offset_range(&intact, &path) } else { 0..0 };
        let corruptions =
            Corruption::all(len).filter(|corruption| !matches!(corruption, Corruption::Flip(position, _) if unprotected.contains(position)));
        for (corruption, is_clean) in
            corruptions.flat_map(|corruption| [(corruption, true), (corruption, false)])
        {
            let disk = intact.deep_copy();
            corruption.apply(&disk, &path);
            let params = RecoveryParams { clean_shutdown: is_clean, recovery_point, ..clean };
            if let Some(failure) = find_failure(disk, &path, params, &all, keeps_all) {
                failures.push(format!(
                    "{} of {len} bytes, {corruption:?}, clean: {is_clean}: {failure}",
                    path.display()
                ));
            }
        }
    }
    assert!(failures.is_empty(), "{} failures:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn corrupt_segment_serves_only_valid_records_or_is_reported() {
    check(".log", false);
}

#[test]
fn corrupt_derived_file_loses_no_records() {
    for suffix in [".index", ".timeindex", ".txnindex", ".snapshot", "leader-epoch-checkpoint"] {
        check(suffix, true);
    }
}

#[test]
fn corrupt_partition_metadata_keeps_the_records_or_is_reported() {
    check("partition.metadata", false);
}

#[test]
fn wrong_checkpoint_offsets_lose_no_records() {
    let disk = write_log();
    let mut intact = reopen(
        &disk.deep_copy(),
        SEGMENT_BYTES,
        RecoveryParams { clean_shutdown: true, ..RecoveryParams::default() },
    );
    let (all, end) = (consume(&mut intact).expect("the log is intact"), intact.end_offset().get());
    for number in [0, 1, 9, end / 2, end - 1, end, end + 1, 10 * end, i64::MAX].map(Offset::new) {
        for is_clean in [true, false] {
            let intact = RecoveryParams {
                clean_shutdown: is_clean,
                recovery_point: Offset::new(end),
                ..RecoveryParams::default()
            };
            let wrong = [
                RecoveryParams { recovery_point: number, ..intact },
                RecoveryParams { first_dirty: number, ..intact },
                RecoveryParams { start_offset: number, verifies_start: true, ..intact },
            ];
            for params in wrong {
                let mut log = reopen(&disk.deep_copy(), SEGMENT_BYTES, params);
                assert_eq!(consume(&mut log).expect("the log is intact"), all, "{params:?}");
                let messages = log.take_repairs();
                assert_eq!(
                    !messages.is_empty(),
                    params.start_offset > Offset::ZERO,
                    "{params:?}: {messages:?}"
                );
            }
        }
    }
}
