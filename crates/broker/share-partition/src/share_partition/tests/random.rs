//! Randomized test of consumers, leader changes and coordinator failures in any order.
//!
//! A model tracks for each record which member holds it and whether its acknowledgement was confirmed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use model::{Millis, Offset};

use super::super::{
    AcknowledgeType, Acknowledgement, AcquireRequest, FetchedBatches, PersistedBatch, SharePartition,
    SharePartitionLimits, ShareWriteId, StateUpdate,
};
use crate::in_flight::DeliveryState;

/// The number of independent runs.
const SEEDS: u64 = 60;
const STEPS: usize = 400;
const RECORDS: i64 = 300;
const LIMITS: SharePartitionLimits =
    SharePartitionLimits { records_max: 40, delivery_count_limit: 1_000, has_dlq: true };

/// A model of the share coordinator: the last state written for each record.
#[derive(Default)]
struct Coordinator {
    start: i64,
    records: BTreeMap<i64, (DeliveryState, i16)>,
}

impl Coordinator {
    fn apply(&mut self, update: &StateUpdate) {
        self.start = update.start.get();
        self.records = self.records.split_off(&self.start);
        for PersistedBatch { range, delivery_state, delivery_count } in &update.batches {
            let items = range.start.get()..range.end.get();
            self.records.extend(items.map(|offset| (offset, (*delivery_state, *delivery_count))));
        }
    }

    fn batches(&self) -> Vec<PersistedBatch> {
        let items = self.records.iter().map(|(&offset, &(delivery_state, delivery_count))| PersistedBatch {
            range: Offset::new(offset)..Offset::new(offset + 1),
            delivery_state,
            delivery_count,
        });
        items.collect()
    }
}

struct World {
    rng: fastrand::Rng,
    partition: SharePartition,
    coordinator: Coordinator,
    now: Millis,
    batches: Vec<Range<Offset>>,
    /// The lock holder and expiration time of each acquired record.
    held: BTreeMap<i64, (usize, Millis)>,
    /// Accepted or rejected records, with the ID of the update that persists them.
    accepted: Vec<(ShareWriteId, i64)>,
    /// Records whose acknowledgement is persisted, and whether the consumer received the confirmation.
    done: BTreeMap<i64, bool>,
    write_in_flight: Option<StateUpdate>,
    /// The rejected records.
    rejected: BTreeSet<i64>,
    /// The records written to the DLQ.
    dlq: BTreeSet<i64>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut batches, mut at) = (Vec::new(), 0);
        while at < RECORDS {
            // Leave gaps, as compaction does.
            let first = at + if rng.u8(..5) == 0 { rng.i64(1..4) } else { 0 };
            at = first + rng.i64(1..12);
            batches.push(Offset::new(first)..Offset::new(at));
        }
        let coordinator = Coordinator::default();
        let partition = load(&coordinator, &batches);
        let (held, accepted, done) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
        let now = Millis::new(0);
        let (rejected, dlq) = (BTreeSet::new(), BTreeSet::new());
        let write_in_flight = None;
        Self {
            rng,
            partition,
            coordinator,
            now,
            batches,
            held,
            accepted,
            done,
            write_in_flight,
            rejected,
            dlq,
        }
    }

    fn acquire(&mut self, member: usize) {
        let Some(from) = self.partition.next_fetch_offset(&LIMITS) else { return };
        let batches: Vec<_> = self.batches.iter().filter(|batch| batch.end > from).take(4).cloned().collect();
        let Some(end) = batches.last().map(|batch| batch.end) else { return };
        let until = self.now.after(Duration::from_secs(self.rng.u64(5..30)));
        let request = AcquireRequest {
            member_id: name(member),
            lock_expires_at: until,
            records_max: self.rng.i64(1..20),
            is_strict: self.rng.bool(),
            batch_size: 5,
        };
        for acquired in
            self.partition.acquire(&request, &FetchedBatches { range: from..end, batches }, &LIMITS)
        {
            for offset in acquired.range.start.get()..acquired.range.end.get() {
                assert!(
                    self.done.get(&offset) != Some(&true),
                    "record {offset} was redelivered after it was accepted"
                );
                let before = self.held.insert(offset, (member, until));
                assert!(
                    before.is_none_or(|(_, until)| until <= self.now),
                    "record {offset} is held by two members"
                );
            }
        }
    }

    fn acknowledge(&mut self, member: usize) {
        let own: Vec<i64> = self
            .held
            .iter()
            .filter(|(_, (member_id, _))| *member_id == member)
            .map(|(&offset, _)| offset)
            .collect();
        let chosen: Vec<i64> = own.into_iter().filter(|_| self.rng.u8(..3) > 0).collect();
        let ack_types = [
            AcknowledgeType::Accept,
            AcknowledgeType::Accept,
            AcknowledgeType::Release,
            AcknowledgeType::Renew,
            AcknowledgeType::Reject,
        ];
        let acks = chosen.iter().map(|&offset| Acknowledgement {
            range: Offset::new(offset)..Offset::new(offset + 1),
            ack_type: ack_types[self.rng.usize(..ack_types.len())],
        });
        let acks: Vec<Acknowledgement> = acks.collect();
        let until = self.now.after(Duration::from_secs(30));
        let result = self.partition.acknowledge(self.now, &name(member), &acks, until, &LIMITS);
        let Ok(write_id) = result else {
            let late = chosen.iter().any(|offset| self.held[offset].1 <= self.now);
            assert!(late, "an acknowledgement by the lock holder was rejected: {result:?}");
            self.held.retain(|offset, _| !chosen.contains(offset));
            return;
        };
        for Acknowledgement { range, ack_type } in acks {
            let offset = range.start.get();
            match ack_type {
                AcknowledgeType::Renew => drop(self.held.insert(offset, (member, until))),
                _ => drop(self.held.remove(&offset)),
            }
            match ack_type {
                AcknowledgeType::Reject => drop(self.rejected.insert(offset)),
                _ => drop(self.rejected.remove(&offset)),
            }
            if matches!(ack_type, AcknowledgeType::Accept | AcknowledgeType::Reject) {
                self.accepted.push((write_id.expect("the acknowledgement must be persisted"), offset));
            }
        }
    }

    /// Starts or completes a write. The write succeeds, fails, or is applied but its response is lost.
    fn persist(&mut self) {
        let Some(update) = self.write_in_flight.take() else {
            self.write_in_flight = self.partition.start_persist();
            return;
        };
        let (is_applied, is_confirmed) = (self.rng.u8(..4) > 0, self.rng.u8(..4) > 0);
        if is_applied {
            self.coordinator.apply(&update);
        }
        self.partition.complete_persist(self.now, is_applied && is_confirmed, &LIMITS);
        let rounds = std::mem::take(&mut self.accepted);
        let (settled, open): (Vec<_>, Vec<_>) =
            rounds.into_iter().partition(|(write_id, _)| *write_id == update.write_id);
        self.accepted = open;
        if is_applied {
            self.done.extend(settled.into_iter().map(|(_, offset)| (offset, is_confirmed)));
        }
    }

    /// Starts or completes a DLQ write.
    fn write_dlq(&mut self) {
        if self.rng.bool() {
            return self.partition.complete_dlq_write();
        }
        let batches = self.partition.start_dlq_write();
        self.dlq.extend(batches.iter().flat_map(|it| it.range.start.get()..it.range.end.get()));
    }

    fn step(&mut self) {
        let member = self.rng.usize(..3);
        match self.rng.u8(..100) {
            0..35 => self.acquire(member),
            35..65 => self.acknowledge(member),
            65..85 => self.persist(),
            85..89 => self.write_dlq(),
            89..94 => {
                self.now = self.now.after(Duration::from_secs(self.rng.u64(..10)));
                self.partition.expire(self.now, &LIMITS);
            }
            94..97 => {
                self.partition.release(&name(member), &LIMITS);
                self.held.retain(|_, (member_id, _)| *member_id != member);
            }
            _ => {
                // Fail over to a new leader, which loads the coordinator's state.
                self.partition = load(&self.coordinator, &self.batches);
                (self.write_in_flight, self.accepted) = (None, Vec::new());
                self.held.clear();
            }
        }
    }

    /// Consumes all remaining records with one member.
    fn finish(&mut self) {
        self.now = self.now.after(Duration::from_secs(1_000));
        self.partition.expire(self.now, &LIMITS);
        self.held.clear();
        // The pending acknowledgements are persisted below.
        self.done.extend(self.accepted.drain(..).map(|(_, offset)| (offset, true)));
        let end = self.batches.last().expect("the log is not empty").end;
        for _ in 0..10_000 {
            if self.partition.start() == end {
                break;
            }
            self.acquire(0);
            let held = std::mem::take(&mut self.held);
            let acks = held.keys().map(|&offset| Acknowledgement {
                range: Offset::new(offset)..Offset::new(offset + 1),
                ack_type: AcknowledgeType::Accept,
            });
            let acks: Vec<Acknowledgement> = acks.collect();
            self.partition
                .acknowledge(self.now, &name(0), &acks, self.now, &LIMITS)
                .expect("the member holds the locks");
            self.rejected.retain(|offset| !held.contains_key(offset));
            self.done.extend(held.into_keys().map(|offset| (offset, true)));
            self.write_dlq();
            while let Some(update) = self.write_in_flight.take().or_else(|| self.partition.start_persist()) {
                self.coordinator.apply(&update);
                self.partition.complete_persist(self.now, true, &LIMITS);
            }
        }
        assert_eq!(self.partition.start(), end, "the group did not reach the log end offset");
        let mut records = self.batches.iter().flat_map(|batch| batch.start.get()..batch.end.get());
        assert!(records.all(|offset| self.done.contains_key(&offset)), "a record was skipped");
        let is_missing = |offset: &&i64| self.done[*offset] && !self.dlq.contains(offset);
        let missing = self.rejected.iter().find(is_missing);
        assert_eq!(missing, None, "a rejected record was not written to the DLQ");
    }
}

fn name(member: usize) -> Arc<str> {
    Arc::from(["a", "b", "c"][member])
}

fn load(coordinator: &Coordinator, batches: &[Range<Offset>]) -> SharePartition {
    let log = Offset::ZERO..batches.last().expect("the log is not empty").end;
    SharePartition::load(Offset::new(coordinator.start), &coordinator.batches(), log)
        .expect("the state batches are ordered")
}

#[test]
fn every_record_is_completed_and_never_redelivered_afterwards() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        for _ in 0..STEPS {
            world.step();
        }
        world.finish();
    }
}
