//! Scripted tests of [`SharePartition`]: one step per line, with the expected result after `->`.

mod random;

use std::fmt::Write;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use model::{Millis, Offset};

use super::{
    AcknowledgeType, Acknowledgement, AcquireRequest, FetchedBatches, PersistedBatch, SharePartition,
    SharePartitionLimits, StateUpdate,
};
use crate::in_flight::{DeliveryState, InFlightState, RecordState};

const LIMITS: SharePartitionLimits =
    SharePartitionLimits { records_max: 20, delivery_count_limit: 5, has_dlq: false };
/// The acquisition lock duration.
const LOCK: Duration = Duration::from_secs(30);

struct Fixture {
    partition: SharePartition,
    now: Millis,
    /// The record batches of the log.
    log: Vec<Range<Offset>>,
    limits: SharePartitionLimits,
}

fn range(text: &str) -> Range<Offset> {
    let (start, end) = text.split_once('-').expect("two offsets");
    let offset = |text: &str| Offset::new(text.parse().expect("an offset"));
    offset(start)..offset(end)
}

fn ranges(text: &str) -> Vec<Range<Offset>> {
    text.split_whitespace().map(range).collect()
}

fn ack_type(text: &str) -> AcknowledgeType {
    let words = ["gap", "accept", "release", "reject", "renew"];
    let number = words.iter().position(|word| *word == text).expect("a known acknowledgement type");
    AcknowledgeType::from_wire(number as i8).expect("a known acknowledgement type")
}

fn format_state(in_flight: &InFlightState) -> String {
    let state = match &in_flight.state {
        RecordState::Available => "free".to_owned(),
        RecordState::Acquired(lock) => lock.member_id.to_string(),
        RecordState::AckPending(..) => "pending".to_owned(),
        RecordState::AckPersisting(..) => "persisting".to_owned(),
        RecordState::DlqPending(_) => "dlq".to_owned(),
        RecordState::DlqWriting(_) => "dlq-writing".to_owned(),
        RecordState::Acknowledged => "acked".to_owned(),
        RecordState::Archived => "archived".to_owned(),
    };
    format!("{state}x{}", in_flight.delivery_count)
}

fn format_update(update: &StateUpdate) -> String {
    let mut text = format!("from {}", update.start);
    if update.delivery_complete_count > 0 {
        write!(text, ", {} complete", update.delivery_complete_count).expect("a string");
    }
    for PersistedBatch { range, delivery_state, delivery_count } in &update.batches {
        let delivery_state = match delivery_state {
            DeliveryState::Available => "free",
            DeliveryState::Acknowledged => "acked",
            DeliveryState::Archiving(_) => "dlq",
            DeliveryState::Archived => "archived",
        };
        write!(text, ", {}-{}:{delivery_state}x{delivery_count}", range.start, range.end).expect("a string");
    }
    text
}

impl Fixture {
    fn new(log: &str) -> Self {
        let log = ranges(log);
        let partition = SharePartition::load(Offset::ZERO, &[], Offset::ZERO..Offset::new(1_000));
        Self {
            partition: partition.expect("an empty state is valid"),
            now: Millis::new(0),
            log,
            limits: LIMITS,
        }
    }

    /// Reads from the next fetch offset to the end of the log.
    fn read(&mut self) -> Option<FetchedBatches> {
        let from = self.partition.next_fetch_offset(&self.limits)?;
        let batches: Vec<_> = self.log.iter().filter(|batch| batch.end > from).cloned().collect();
        let end = batches.last().map_or(from, |batch| batch.end);
        Some(FetchedBatches { range: from..end, batches })
    }

    fn request(&self, member_id: &str, records_max: i64, is_strict: bool) -> AcquireRequest {
        AcquireRequest {
            member_id: Arc::from(member_id),
            lock_expires_at: self.now.after(LOCK),
            records_max,
            is_strict,
            batch_size: 5,
        }
    }

    fn acquire(&mut self, member_id: &str, records_max: i64, is_strict: bool) -> String {
        let Some(read) = self.read() else { return "full".to_owned() };
        let request = self.request(member_id, records_max, is_strict);
        let acquired = self.partition.acquire(&request, &read, &self.limits);
        let parts =
            acquired.iter().map(|it| format!("{}-{}x{}", it.range.start, it.range.end, it.delivery_count));
        parts.collect::<Vec<_>>().join(" ")
    }

    fn acknowledge(&mut self, member_id: &str, acks: &str) -> String {
        let acks = acks.split(',').map(|part| {
            let (word, offsets) = part.trim().split_once(' ').expect("a type and offsets");
            Acknowledgement { range: range(offsets), ack_type: ack_type(word) }
        });
        let (acks, renewed) = (acks.collect::<Vec<_>>(), self.now.after(LOCK));
        match self.partition.acknowledge(self.now, member_id, &acks, renewed, &self.limits) {
            Ok(write_id) => if write_id.is_some() { "pending" } else { "ok" }.to_owned(),
            Err(error) => error.to_string(),
        }
    }

    fn step(&mut self, step: &str) -> String {
        let words: Vec<&str> = step.splitn(3, ' ').collect();
        match words[..] {
            ["later", seconds] => {
                self.now = self.now.after(Duration::from_secs(seconds.parse().expect("seconds")));
                self.partition.expire(self.now, &self.limits).to_string()
            }
            ["update"] => self.partition.start_persist().as_ref().map_or("none".to_owned(), format_update),
            [word @ ("persisted" | "failed")] => {
                self.partition.complete_persist(self.now, word == "persisted", &self.limits);
                String::new()
            }
            ["log", batches] | ["log", batches, ""] => {
                self.log = ranges(batches);
                String::new()
            }
            ["log", "starts", at] => {
                self.partition.update_log_start(Offset::new(at.parse().expect("an offset")));
                String::new()
            }
            ["log", first, rest] => {
                self.log = ranges(&format!("{first} {rest}"));
                String::new()
            }
            ["enable-dlq"] => {
                self.limits.has_dlq = true;
                String::new()
            }
            ["dlq"] => {
                let parts = self.partition.start_dlq_write().into_iter();
                let parts = parts.map(|it| {
                    let cause = if it.cause == crate::DlqCause::Rejected { "rejected" } else { "limit" };
                    format!("{}-{}x{} {cause}", it.range.start, it.range.end, it.delivery_count)
                });
                parts.collect::<Vec<_>>().join(", ")
            }
            ["dlq-written"] => {
                self.partition.complete_dlq_write();
                String::new()
            }
            ["runs"] => {
                let parts = self.partition.runs.iter();
                let parts =
                    parts.map(|(range, it)| format!("{}-{}:{}", range.start, range.end, format_state(it)));
                parts.collect::<Vec<_>>().join(" ")
            }
            ["enough", "for", count] => {
                let request = self.request("a", count.parse().expect("a count"), false);
                let read = self.read().expect("the in-flight limit is not reached");
                self.partition.is_satisfied_by(&request, &read, &self.limits).to_string()
            }
            [member_id, "leaves"] => self.partition.release(member_id, &self.limits).is_some().to_string(),
            ["settled"] => self.partition.is_settled().to_string(),
            [member_id, "acquires", count] => self.acquire(member_id, count.parse().expect("a count"), false),
            [member_id, "acquires-strict", count] => {
                self.acquire(member_id, count.parse().expect("a count"), true)
            }
            [member_id, "acks", acks] => self.acknowledge(member_id, acks),
            _ => panic!("unknown step: {step}"),
        }
    }
}

fn check(log: &str, steps: &str) {
    let mut fixture = Fixture::new(log);
    for line in steps.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (step, expected) = line.split_once(" ->").unwrap_or((line, ""));
        assert_eq!(fixture.step(step), expected.trim(), "{step}");
        fixture.partition.check_invariants();
    }
}

/// Kafka 4.4.0 returns the same ranges for a maximum of 8 records and a batch size of 5.
#[test]
fn record_batches_are_acquired_whole() {
    check(
        "0-10 10-15 15-20",
        "
        a acquires 8 -> 0-10x1
        a acquires 8 -> 10-15x1 15-20x1
        a acquires 8 -> full
        ",
    );
}

#[test]
fn read_satisfies_request_once_it_has_enough_records() {
    check(
        "0-10",
        "
        enough for 10 -> true
        enough for 11 -> false
        b acquires-strict 4 -> 0-4x1
        enough for 6 -> true
        enough for 7 -> false
        ",
    );
}

#[test]
fn strict_record_limit_is_not_exceeded() {
    check(
        "0-10 10-15 15-20",
        "
        a acquires-strict 3 -> 0-3x1
        b acquires-strict 3 -> 3-6x1
        a acquires-strict 8 -> 6-14x1
        a acquires-strict 100 -> 14-20x1
        ",
    );
}

#[test]
fn released_records_are_redelivered_and_accepted_ones_are_not() {
    check(
        "0-10",
        "
        a acquires 10 -> 0-10x1
        a acks accept 0-3, release 3-5, reject 5-6 -> pending
        b acquires 10 ->
        update -> from 0, 4 complete, 0-3:ackedx1, 3-5:freex1, 5-6:archivedx1
        a acks accept 6-7 -> pending
        update -> none
        b acquires 10 ->
        persisted
        runs -> 3-5:freex1 5-6:archivedx1 6-7:pendingx1 7-10:ax1
        b acquires 10 -> 3-5x2
        update -> from 3, 2 complete, 6-7:ackedx1
        persisted
        b acks accept 3-5 -> pending
        a acks accept 7-10 -> pending
        update -> from 3, 7 complete, 3-5:ackedx2, 7-10:ackedx1
        persisted
        runs ->
        a acks accept 0-10 -> ok
        ",
    );
}

#[test]
fn failed_write_rolls_back_acknowledgements() {
    check(
        "0-10",
        "
        a acquires 10 -> 0-10x1
        a acks accept 0-10 -> pending
        update -> from 0, 10 complete, 0-10:ackedx1
        failed
        runs -> 0-10:ax1
        a acks accept 0-5 -> pending
        update -> from 0, 5 complete, 0-5:ackedx1
        later 31 -> true
        failed
        runs -> 0-10:freex1
        ",
    );
}

#[test]
fn only_lock_holder_can_acknowledge_and_only_once() {
    check(
        "0-10 10-20",
        "
        a acquires-strict 5 -> 0-5x1
        b acquires 1 -> 5-10x1
        b acks accept 0-1 -> record 0 is not acquired by this member
        a acks accept 0-6 -> record 5 is not acquired by this member
        a acks accept 0-2, accept 1-3 -> record 1 is not acquired by this member
        a acks accept 9-12 -> record 10 has not been delivered yet
        runs -> 0-5:ax1 5-10:bx1
        a acks accept 0-1 -> pending
        a acks accept 0-1 -> record 0 is not acquired by this member
        ",
    );
}

#[test]
fn lock_expires_unless_renewed() {
    check(
        "0-10",
        "
        a acquires 10 -> 0-10x1
        later 20 -> false
        a acks renew 0-5 -> ok
        later 10 -> true
        runs -> 0-5:ax1 5-10:freex1
        a acks accept 5-6 -> record 5 is not acquired by this member
        update -> from 0, 5-10:freex1
        persisted
        b acquires 10 -> 5-10x2
        later 20 -> true
        runs -> 0-5:freex1 5-10:bx2
        ",
    );
}

#[test]
fn delivery_counts_when_the_session_ends() {
    check(
        "0-10",
        "
        a acquires 10 -> 0-10x1
        a acks accept 0-5 -> pending
        a leaves -> true
        a leaves -> false
        runs -> 0-5:pendingx1 5-10:freex1
        update -> from 0, 5 complete, 0-5:ackedx1, 5-10:freex1
        b acquires 10 -> 5-10x2
        ",
    );
}

#[test]
fn a_record_that_crashes_its_consumer_is_archived_without_its_neighbors() {
    check(
        "0-4",
        "
        enable-dlq
        a acquires 4 -> 0-4x1
        a leaves -> true
        a acquires 4 -> 0-4x2
        a leaves -> true
        a acquires 4 -> 0-4x3
        a leaves -> true
        a acquires 4 -> 0-2x4
        a leaves -> true
        a acquires 4 -> 0-1x5
        a acks accept 0-1 -> pending
        a acquires 4 -> 1-2x5
        a leaves -> true
        update -> from 0, 1 complete, 0-1:ackedx5, 1-2:dlqx5, 2-4:freex3
        persisted
        dlq -> 1-2x5 limit
        a acquires 4 -> 2-3x4
        ",
    );
}

#[test]
fn a_delivery_count_is_written_again_after_a_failed_write() {
    check(
        "0-10",
        "
        a acquires 10 -> 0-10x1
        a leaves -> true
        update -> from 0, 0-10:freex1
        failed
        settled -> false
        update -> none
        later 1 -> true
        update -> from 0, 0-10:freex1
        persisted
        settled -> true
        later 1 -> false
        ",
    );
}

/// After half of the allowed deliveries the groups get smaller. The last attempt delivers each record alone.
#[test]
fn failing_record_is_isolated_and_archived() {
    check(
        "0-8",
        "
        a acquires 8 -> 0-8x1
        later 30 -> true
        a acquires 8 -> 0-8x2
        later 30 -> true
        a acquires 8 -> 0-8x3
        later 30 -> true
        a acquires 8 -> 0-4x4
        b acquires 8 -> 4-6x4
        a acks accept 0-4 -> pending
        b acks accept 4-6 -> pending
        a acquires 8 -> 6-7x4
        a acquires 8 -> 7-8x4
        a acks release 6-7 -> pending
        update -> from 0, 6 complete, 0-4:ackedx4, 4-6:ackedx4, 6-7:freex4, 7-8:freex3
        persisted
        a acquires 8 -> 6-7x5
        a acks release 6-7 -> pending
        update -> from 6, 1 complete, 6-7:archivedx5
        persisted
        later 30 -> true
        b acquires 8 -> 7-8x5
        later 30 -> true
        runs ->
        update -> from 8
        ",
    );
}

#[test]
fn in_flight_limit_is_enforced() {
    check(
        "0-15 15-30 30-40",
        "
        a acquires 1 -> 0-15x1
        b acquires 1 -> 15-30x1
        a acquires 1 -> full
        a acks release 3-4 -> pending
        update -> from 0, 3-4:freex1
        persisted
        b acquires 100 -> 3-4x2
        a acks accept 0-3 -> pending
        b acks accept 3-4 -> pending
        a acks accept 4-15 -> pending
        update -> from 0, 15 complete, 0-3:ackedx1, 3-4:ackedx2, 4-15:ackedx1
        persisted
        b acquires 1 -> 30-40x1
        ",
    );
}

#[test]
fn offset_gaps_do_not_block_start_offset() {
    check(
        "0-5 5-10 10-15",
        "
        a acquires 15 -> 0-5x1 5-10x1 10-15x1
        a acks release 0-15 -> pending
        update -> from 0, 0-15:freex1
        persisted
        log 7-9 12-15 20-25
        a acquires-strict 3 -> 7-9x2 12-13x2
        runs -> 7-9:ax2 9-12:archivedx1 12-13:ax2 13-15:freex1
        b acquires 9 -> 13-15x2 20-25x1
        runs -> 7-9:ax2 9-12:archivedx1 12-13:ax2 13-15:bx2 15-20:archivedx0 20-25:bx1
        ",
    );
}

#[test]
fn records_below_log_start_are_dropped() {
    check(
        "0-10 10-20",
        "
        a acquires 1 -> 0-10x1
        log starts 5
        runs -> 5-10:ax1
        a acks accept 0-10 -> pending
        update -> from 5, 5 complete, 5-10:ackedx1
        log starts 15
        persisted
        runs ->
        a acquires 9 -> 15-20x1
        ",
    );
}

#[test]
fn new_leader_restores_persisted_state() {
    let batch = |text: &str, delivery_state, delivery_count| PersistedBatch {
        range: range(text),
        delivery_state,
        delivery_count,
    };
    let load = |start, records: &[PersistedBatch]| {
        let log = Offset::new(3)..Offset::new(30);
        let loaded = SharePartition::load(Offset::new(start), records, log)?;
        let parts = loaded
            .runs
            .iter()
            .map(|(range, it)| format!("{}-{}:{}", range.start, range.end, format_state(it)));
        let parts = parts.collect::<Vec<_>>().join(" ");
        Ok::<_, super::InvalidShareState>(format!("{} {parts}", loaded.start()))
    };
    let records = [
        batch("5-10", DeliveryState::Acknowledged, 1),
        batch("12-15", DeliveryState::Available, 3),
        batch("15-16", DeliveryState::Archived, 5),
    ];
    assert_eq!(load(5, &records).as_deref(), Ok("10 10-12:freex0 12-15:freex3 15-16:archivedx5"));
    assert_eq!(load(0, &records[1..]).as_deref(), Ok("3 3-12:freex0 12-15:freex3 15-16:archivedx5"));
    assert_eq!(
        load(40, &[batch("45-50", DeliveryState::Available, 1)]).as_deref(),
        Ok("30 "),
        "the log lost these records"
    );
    assert!(
        load(5, &[batch("5-10", DeliveryState::Available, 1), batch("9-12", DeliveryState::Available, 1)])
            .is_err()
    );
    assert!(load(5, &[batch("5-5", DeliveryState::Available, 1)]).is_err());
}

#[test]
fn rejected_records_go_to_dlq_before_archiving() {
    check(
        "0-6",
        "
        enable-dlq
        a acquires 6 -> 0-6x1
        a acks reject 0-2,gap 2-3,accept 3-4 -> pending
        dlq ->
        update -> from 0, 2 complete, 0-2:dlqx1, 2-3:archivedx1, 3-4:ackedx1
        dlq ->
        persisted
        runs -> 0-2:dlqx1 2-3:archivedx1 3-4:ackedx1 4-6:ax1
        dlq -> 0-2x1 rejected
        dlq ->
        a acks reject 4-5 -> pending
        update -> from 0, 2 complete, 4-5:dlqx1
        persisted
        dlq ->
        dlq-written
        runs -> 4-5:dlqx1 5-6:ax1
        dlq -> 4-5x1 rejected
        update -> from 4
        persisted
        dlq-written
        update -> from 5
        ",
    );
}

#[test]
fn records_at_delivery_limit_go_to_dlq() {
    check(
        "0-1",
        "
        enable-dlq
        a acquires 1 -> 0-1x1
        later 31 -> true
        a acquires 1 -> 0-1x2
        later 31 -> true
        a acquires 1 -> 0-1x3
        later 31 -> true
        a acquires 1 -> 0-1x4
        later 31 -> true
        a acquires 1 -> 0-1x5
        a acks release 0-1 -> pending
        update -> from 0, 0-1:dlqx5
        failed
        runs -> 0-1:ax5
        later 31 -> true
        runs -> 0-1:dlqx5
        dlq -> 0-1x5 limit
        update -> from 0, 0-1:dlqx5
        persisted
        a acquires 1 ->
        dlq-written
        update -> from 1
        ",
    );
}
