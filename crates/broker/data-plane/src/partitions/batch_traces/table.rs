//! The table of traced batches and pending events. Both are bounded, and the caller supplies the time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use model::Offset;
use tokio::time::Instant;

use crate::partitions::batch_traces::{
    AppendTiming, BatchTrace, BatchTraceEvent, FetchRecipient, Key, TraceStage,
};

/// Time after its append during which reads of a batch are traced.
const TRACE_DURATION: Duration = Duration::from_secs(30);
/// Maximum number of traced batches: about 3 MB.
const TRACED_MAX: usize = 10_000;
/// Maximum number of pending events: about 2 MB.
const EVENTS_MAX: usize = 10_000;

/// A batch's partition, and the offset after its last record.
type BatchKey = (Key, Offset);

#[derive(Default)]
pub(super) struct TraceTable {
    traced: BTreeMap<BatchKey, TracedBatch>,
    /// The batches that are not committed yet.
    uncommitted: BTreeSet<BatchKey>,
    /// All batches, oldest first.
    by_age: VecDeque<BatchKey>,
    events: Vec<BatchTraceEvent>,
    dropped: u64,
}

struct TracedBatch {
    trace: Arc<BatchTrace>,
    timing: AppendTiming,
}

/// Returns the keys of the batches whose end offset is in `(offsets.start, offsets.end]`.
fn within(key: Key, offsets: Range<Offset>) -> RangeInclusive<BatchKey> {
    let first = offsets.start.next();
    (key, first)..=(key, offsets.end.max(first))
}

impl TraceTable {
    /// Starts tracing an appended batch.
    pub(super) fn begin(&mut self, key: Key, trace: Arc<BatchTrace>, timing: AppendTiming) {
        self.expire(timing.appended);
        if self.by_age.len() >= TRACED_MAX {
            self.dropped += 1;
            return;
        }
        let batch_key = (key, trace.offsets.end);
        // An earlier batch with this key has been truncated from the log.
        self.remove(batch_key);
        self.traced.insert(batch_key, TracedBatch { trace, timing });
        self.uncommitted.insert(batch_key);
        self.by_age.push_back(batch_key);
    }

    /// Records that the batches below `high_watermark` were committed at `now`.
    pub(super) fn commit(&mut self, key: Key, high_watermark: Offset, now: Instant) {
        if high_watermark == Offset::ZERO {
            return;
        }
        while let Some(batch_key) =
            self.uncommitted.range(within(key, Offset::ZERO..high_watermark)).next().copied()
        {
            self.uncommitted.remove(&batch_key);
            let Some(TracedBatch { trace, timing }) = self.traced.get_mut(&batch_key) else { continue };
            timing.committed = Some(now);
            let event = BatchTraceEvent { trace: trace.clone(), stage: TraceStage::Appended(*timing) };
            self.push_event(event);
        }
    }

    /// Records that the offsets `sent` were returned to a reader.
    pub(super) fn send(
        &mut self,
        key: Key,
        sent: Range<Offset>,
        (requested_at, at): (Instant, Instant),
        to: &FetchRecipient,
    ) {
        self.expire(at);
        let traced = self.traced.range(within(key, sent)).map(|(_, traced)| traced);
        let events = traced.map(|TracedBatch { trace, timing }| {
            // For a long-polling fetch, the span starts when the batch becomes readable.
            let ready = match to {
                FetchRecipient::Follower(_) => timing.appended,
                FetchRecipient::Consumer(_) => timing.committed.unwrap_or(timing.appended),
            };
            let stage =
                TraceStage::Sent { requested_at: requested_at.max(ready).min(at), at, to: to.clone() };
            BatchTraceEvent { trace: trace.clone(), stage }
        });
        let events: Vec<BatchTraceEvent> = events.collect();
        events.into_iter().for_each(|event| self.push_event(event));
    }

    /// Whether the partition has a traced batch.
    pub(super) fn has_partition(&self, key: Key) -> bool {
        let next = self.traced.range((key, Offset::ZERO)..).next();
        next.is_some_and(|((next_key, _), _)| *next_key == key)
    }

    /// Takes the events recorded since the last call.
    pub(super) fn take_events(&mut self, now: Instant) -> Vec<BatchTraceEvent> {
        self.expire(now);
        std::mem::take(&mut self.events)
    }

    pub(super) fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Removes the batches that are older than `TRACE_DURATION`.
    fn expire(&mut self, now: Instant) {
        while let Some(batch_key) = self.by_age.front().copied() {
            let is_young =
                |it: &TracedBatch| now.saturating_duration_since(it.timing.appended) < TRACE_DURATION;
            if self.traced.get(&batch_key).is_some_and(is_young) {
                return;
            }
            self.by_age.pop_front();
            self.remove(batch_key);
        }
    }

    /// Stops tracing a batch. An uncommitted batch still gets its append event.
    fn remove(&mut self, batch_key: BatchKey) {
        let removed = self.traced.remove(&batch_key);
        if let Some(TracedBatch { trace, timing }) = removed.filter(|_| self.uncommitted.remove(&batch_key)) {
            self.push_event(BatchTraceEvent { trace, stage: TraceStage::Appended(timing) });
        }
    }

    fn push_event(&mut self, event: BatchTraceEvent) {
        if self.events.len() < EVENTS_MAX {
            self.events.push(event);
        } else {
            self.dropped += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use model::{NodeId, Offset, PartitionIndex, TopicId, TopicName, TopicPartition, Uuid};
    use tokio::time::Instant;

    use super::{EVENTS_MAX, TRACED_MAX, TraceTable};
    use crate::partitions::batch_traces::{AppendTiming, BatchTrace, FetchRecipient, Key, TraceStage};

    fn key(partition: i32) -> Key {
        (TopicId::from(Uuid::from_bytes([7; 16])), PartitionIndex::new(partition))
    }

    /// Checks the events for `steps`, each `MS ACTION NUMBERS`: `append FIRST END`, `commit END`,
    /// `copy FROM END` by a follower, `read FROM END` by a consumer that has waited since time 0, and `look`,
    /// which only collects events.
    fn check(steps: &str, expected: &[&str]) {
        let start = Instant::now();
        let mut table = TraceTable::default();
        let mut events = Vec::new();
        let millis = |at: Instant| at.duration_since(start).as_millis();
        for step in steps.split(';') {
            let words: Vec<&str> = step.split_whitespace().collect();
            let number = |at: usize| words[at].parse::<u64>().expect("a number");
            let offset = |at: usize| Offset::new(i64::try_from(number(at)).expect("an offset"));
            let now = start + Duration::from_millis(number(0));
            match words[1] {
                "append" => {
                    let topic = TopicName::new("orders").expect("a valid name");
                    let trace = BatchTrace {
                        trace_id: 1,
                        span_id: 1,
                        parent: None,
                        partition: TopicPartition { topic, partition: PartitionIndex::new(0) },
                        offsets: offset(2)..offset(3),
                        client: None,
                    };
                    let timing = AppendTiming {
                        requested_at: now,
                        appending: now,
                        appended: now,
                        committed: None,
                        acks_all: true,
                    };
                    table.begin(key(0), Arc::new(trace), timing);
                }
                "commit" => table.commit(key(0), offset(2), now),
                "copy" => {
                    let to = FetchRecipient::Follower(NodeId::new(2));
                    table.send(key(0), offset(2)..offset(3), (start, now), &to);
                }
                "read" => {
                    table.send(key(0), offset(2)..offset(3), (start, now), &FetchRecipient::Consumer(None));
                }
                _ => {}
            }
            // Other partitions produce no events.
            table.commit(key(1), Offset::new(100), now);
            assert!(!table.has_partition(key(1)));
            events.extend(table.take_events(now).into_iter().map(|event| {
                let end = event.trace.offsets.end;
                match event.stage {
                    TraceStage::Appended(timing) => {
                        format!(
                            "{end} written {} {:?}",
                            millis(timing.appended),
                            timing.committed.map(millis)
                        )
                    }
                    TraceStage::Sent { requested_at, at, to: FetchRecipient::Follower(_) } => {
                        format!("{end} copied {}-{}", millis(requested_at), millis(at))
                    }
                    TraceStage::Sent { requested_at, at, .. } => {
                        format!("{end} read {}-{}", millis(requested_at), millis(at))
                    }
                }
            }));
        }
        assert_eq!(events, expected, "{steps}");
    }

    #[test]
    fn a_batch_is_traced_from_its_append_to_its_last_reader() {
        check(
            "10 append 0 5; 11 copy 0 5; 12 commit 5; 15 read 0 5; 90 read 5 9; 900 read 3 9; 950 commit 5",
            &["5 copied 10-11", "5 written 10 Some(12)", "5 read 12-15", "5 read 12-900"],
        );
        // A read of earlier or later offsets, or of part of the batch, produces no event.
        check("10 append 5 9; 11 commit 5; 12 read 0 5; 13 read 9 12; 14 copy 0 8", &[]);
        check(
            "10 append 0 5; 20 append 5 6; 30 commit 6; 31 read 0 6",
            &["5 written 10 Some(30)", "6 written 20 Some(30)", "5 read 30-31", "6 read 30-31"],
        );
    }

    #[test]
    fn tracing_of_a_batch_expires() {
        check(
            "10 append 0 5; 20 commit 5; 30009 read 0 5; 30010 read 0 5",
            &["5 written 10 Some(20)", "5 read 20-30009"],
        );
        check("10 append 0 5; 30009 look; 30010 look; 30020 commit 5", &["5 written 10 None"]);
    }

    #[test]
    fn dropped_batches_and_events_are_counted() {
        let (now, mut table) = (Instant::now(), TraceTable::default());
        let topic = TopicName::new("orders").expect("a valid name");
        let timing = AppendTiming {
            requested_at: now,
            appending: now,
            appended: now,
            committed: None,
            acks_all: true,
        };
        for at in 0..=TRACED_MAX as i64 {
            let partition = TopicPartition { topic: topic.clone(), partition: PartitionIndex::new(0) };
            let offsets = Offset::new(at)..Offset::new(at + 1);
            let trace =
                BatchTrace { trace_id: 1, span_id: 1, parent: None, partition, offsets, client: None };
            table.begin(key(0), Arc::new(trace), timing);
        }
        assert_eq!((table.traced.len(), table.dropped()), (TRACED_MAX, 1));
        table.commit(key(0), Offset::new(i64::MAX), now);
        table.send(key(0), Offset::ZERO..Offset::new(2), (now, now), &FetchRecipient::Consumer(None));
        assert_eq!((table.take_events(now).len(), table.dropped()), (EVENTS_MAX, 3));
    }
}
