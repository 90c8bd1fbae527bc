//! Traces sampled batches: when they were appended and committed, and to whom they were sent.
//!
//! A batch whose first record has a W3C `traceparent` header follows the producer's sampling decision; others
//! are sampled at random. With tracing disabled, appends and reads only check a flag. With it enabled, memory
//! is bounded and dropped traces are counted. Exporting the events is the caller's job.

mod parent;
mod table;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};

use locks::{Mutex, MutexGuard};
use model::{NodeId, Offset, PartitionIndex, TopicId, TopicPartition};
use tokio::time::Instant;

use crate::partitions::batch_traces::parent::TraceParent;
use crate::partitions::batch_traces::table::TraceTable;

/// Client IDs can be 32 KiB long, and each traced batch and reader holds a copy.
const CLIENT_CHARS_MAX: usize = 100;

/// The topic ID and partition index.
type Key = (TopicId, PartitionIndex);

/// The trace context of a sampled batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchTrace {
    /// The trace ID.
    pub trace_id: u128,
    /// The span ID of the batch.
    pub span_id: u64,
    /// The producer's span ID.
    pub parent: Option<u64>,
    /// The partition.
    pub partition: TopicPartition,
    /// The offsets of the batch.
    pub offsets: Range<Offset>,
    /// The producer's client ID.
    pub client: Option<String>,
}

/// An event in the trace of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchTraceEvent {
    /// The batch.
    pub trace: Arc<BatchTrace>,
    /// The stage that it reached.
    pub stage: TraceStage,
}

/// A stage in the trace of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TraceStage {
    /// The batch was appended and replicated to the ISR.
    Appended(AppendTiming),
    /// The batch was sent in a fetch response.
    Sent {
        /// The start of the reader's wait.
        requested_at: Instant,
        /// The time of the response.
        at: Instant,
        /// The reader.
        to: FetchRecipient,
    },
}

/// The timing of a batch's append and commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendTiming {
    /// The arrival of the request.
    pub requested_at: Instant,
    /// The start of the append.
    pub appending: Instant,
    /// The end of the append.
    pub appended: Instant,
    /// The time of the commit, or `None` if tracing ended before it.
    pub committed: Option<Instant>,
    /// Whether the response waited for the commit.
    pub acks_all: bool,
}

/// The recipient of a fetch response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchRecipient {
    /// A follower.
    Follower(NodeId),
    /// A consumer, with its client ID.
    Consumer(Option<String>),
}

/// Samples batches and records their trace events.
pub struct BatchTracer {
    /// The sampling ratio, from 0 to 1, for batches without a trace context.
    sampling_ratio: f64,
    table: Mutex<TraceTable>,
}

/// Set while a partition may have traced batches.
#[derive(Debug, Default)]
pub struct TraceFlag(AtomicBool);

impl TraceFlag {
    /// Whether the partition may have traced batches.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The trace to which a sampled batch belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sampled {
    trace_id: u128,
    parent: Option<u64>,
}

impl FetchRecipient {
    /// Returns a consumer with the given client ID.
    pub fn consumer(client: Option<&str>) -> Self {
        Self::Consumer(client.map(truncate_client_id))
    }
}

/// Truncates a client ID to `CLIENT_CHARS_MAX` characters.
fn truncate_client_id(client: &str) -> String {
    client.chars().take(CLIENT_CHARS_MAX).collect()
}

impl Sampled {
    /// Creates the trace of an appended batch.
    pub fn into_trace(
        self,
        partition: TopicPartition,
        offsets: Range<Offset>,
        client: Option<&str>,
    ) -> BatchTrace {
        let (span, client) = (fastrand::u64(1..), client.map(truncate_client_id));
        BatchTrace { trace_id: self.trace_id, span_id: span, parent: self.parent, partition, offsets, client }
    }
}

impl BatchTracer {
    /// Creates a tracer with the given sampling ratio. 0 disables tracing.
    pub fn new(sampling_ratio: f64) -> Self {
        Self { sampling_ratio, table: Mutex::default() }
    }

    /// Returns the current time, or `None` if tracing is disabled.
    pub fn now(&self) -> Option<Instant> {
        (self.sampling_ratio > 0.0).then(Instant::now)
    }

    /// Decides whether to trace a produced batch.
    pub fn sample(&self, batch: &[u8]) -> Option<Sampled> {
        match TraceParent::from_batch(batch) {
            Some(TraceParent { trace, span, is_sampled }) => {
                is_sampled.then_some(Sampled { trace_id: trace, parent: Some(span) })
            }
            None => (fastrand::f64() < self.sampling_ratio)
                .then(|| Sampled { trace_id: fastrand::u128(1..), parent: None }),
        }
    }

    /// Starts tracing a batch that was just appended. It may be committed already, so check the high
    /// watermark afterwards.
    pub fn begin(&self, (key, flag): (Key, &TraceFlag), trace: BatchTrace, timing: AppendTiming) {
        let mut table = self.lock();
        table.begin(key, Arc::new(trace), timing);
        flag.0.store(true, Ordering::Relaxed);
    }

    /// Records that a partition's high watermark advanced.
    pub fn record_commit(&self, (key, flag): (Key, &TraceFlag), high_watermark: Offset) {
        let mut table = self.lock();
        table.commit(key, high_watermark, Instant::now());
        flag.0.store(table.has_partition(key), Ordering::Relaxed);
    }

    /// Records that the offsets `sent` were returned to a reader whose fetch arrived at `requested_at`.
    pub fn record_sent(
        &self,
        (key, flag): (Key, &TraceFlag),
        sent: Range<Offset>,
        requested_at: Instant,
        to: &FetchRecipient,
    ) {
        let mut table = self.lock();
        table.send(key, sent, (requested_at, Instant::now()), to);
        flag.0.store(table.has_partition(key), Ordering::Relaxed);
    }

    /// Takes the events recorded since the last call.
    pub fn take_events(&self) -> Vec<BatchTraceEvent> {
        self.lock().take_events(Instant::now())
    }

    /// Returns the number of batches and events dropped at the memory limits.
    pub fn dropped(&self) -> u64 {
        self.lock().dropped()
    }

    fn lock(&self) -> MutexGuard<'_, TraceTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
