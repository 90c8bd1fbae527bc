//! Conversion of a sampled batch's trace events into OTLP spans.
//!
//! ```text
//!   send (the producer's own span, if the batch has a `traceparent` header)
//!   └─ produce orders          from the request to its response
//!      ├─ append orders
//!      ├─ replicate orders     one for each follower
//!      ├─ commit orders        until all replicas in the ISR have the batch
//!      └─ fetch orders         one for each consumer
//! ```

use std::time::{SystemTime, UNIX_EPOCH};

use prost::Message;
use server::{AppendTiming, BatchTrace, BatchTraceEvent, FetchRecipient, TraceStage};
use tokio::time::Instant;

use crate::otlp::{ERROR, INTERNAL, KeyValue, SERVER, Span, SpanStatus};

/// The current time on both clocks. Spans are measured with the monotonic clock and reported in wall-clock
/// time.
#[derive(Clone, Copy)]
pub(super) struct ClockReading {
    pub(super) instant: Instant,
    pub(super) wall: SystemTime,
}

impl ClockReading {
    /// Converts `at` to nanoseconds since the Unix epoch.
    fn nanos(&self, at: Instant) -> u64 {
        let wall = self.wall.duration_since(UNIX_EPOCH).unwrap_or_default();
        let ago = self.instant.saturating_duration_since(at);
        u64::try_from(wall.saturating_sub(ago).as_nanos()).unwrap_or(u64::MAX)
    }
}

/// Returns the encoded spans of an event.
pub(super) fn encode_spans(event: &BatchTraceEvent, now: ClockReading) -> impl Iterator<Item = Vec<u8>> {
    spans(event, now).into_iter().map(|span| span.encode_to_vec())
}

fn spans(BatchTraceEvent { trace: journey, stage }: &BatchTraceEvent, now: ClockReading) -> Vec<Span> {
    let child_span = |operation: &str, kind, (start_time, end_time), attributes| Span {
        trace: journey.trace_id.to_be_bytes().to_vec(),
        id: fastrand::u64(1..).to_be_bytes().to_vec(),
        parent: journey.span_id.to_be_bytes().to_vec(),
        name: format!("{operation} {}", journey.partition.topic),
        kind,
        begun: now.nanos(start_time),
        ended: now.nanos(end_time),
        attributes,
        status: None,
    };
    match stage {
        TraceStage::Appended(written) => {
            let AppendTiming { requested_at: asked, appending, appended, committed, acks_all } = *written;
            let responded_at = committed.filter(|_| acks_all).unwrap_or(appended);
            let root = Span {
                id: journey.span_id.to_be_bytes().to_vec(),
                parent: journey.parent.map(|span| span.to_be_bytes().to_vec()).unwrap_or_default(),
                status: committed.is_none().then(not_committed),
                ..child_span("produce", SERVER, (asked, responded_at), batch_attributes(journey))
            };
            let append = child_span("append", INTERNAL, (appending, appended), Vec::new());
            let commit = committed.map(|at| child_span("commit", INTERNAL, (appended, at), Vec::new()));
            [root, append].into_iter().chain(commit).collect()
        }
        TraceStage::Sent { requested_at: asked, at, to: FetchRecipient::Follower(node) } => {
            let node = KeyValue::int("kastle.follower", node.get().into());
            vec![child_span("replicate", SERVER, (*asked, *at), vec![node])]
        }
        TraceStage::Sent { requested_at: asked, at, to: FetchRecipient::Consumer(client) } => {
            let client = client.iter().map(|client| KeyValue::text("messaging.client.id", client));
            vec![child_span("fetch", SERVER, (*asked, *at), client.collect())]
        }
    }
}

fn not_committed() -> SpanStatus {
    let message = "the batch was not committed while it was traced, or the partition's leader changed";
    SpanStatus { message: message.to_owned(), code: ERROR }
}

/// Returns the attributes that identify the batch, following OpenTelemetry's semantic conventions for
/// messaging.
fn batch_attributes(journey: &BatchTrace) -> Vec<KeyValue> {
    let count = journey.offsets.end.since(journey.offsets.start);
    let partition = journey.partition.partition.to_string();
    let mut attributes = vec![
        KeyValue::text("messaging.system", "kafka"),
        KeyValue::text("messaging.destination.name", journey.partition.topic.as_str()),
        KeyValue::text("messaging.destination.partition.id", partition),
        KeyValue::int("messaging.kafka.offset", journey.offsets.start.get()),
        KeyValue::int("messaging.batch.message_count", count),
    ];
    attributes.extend(journey.client.iter().map(|client| KeyValue::text("messaging.client.id", client)));
    attributes
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::{Duration, UNIX_EPOCH};

    use model::{NodeId, Offset, PartitionIndex, TopicName, TopicPartition};
    use server::{AppendTiming, BatchTrace, BatchTraceEvent, FetchRecipient, TraceStage};
    use tokio::time::Instant;

    use super::{ClockReading, spans};

    /// Checks the name, parent, times in milliseconds and error status of each span of a stage.
    fn check(stage: impl Fn(&dyn Fn(u64) -> Instant) -> TraceStage, expected: &[&str]) {
        let start_time = Instant::now();
        let at = |millis| start_time + Duration::from_millis(millis);
        let partition = TopicPartition {
            topic: TopicName::new("orders").expect("a valid name"),
            partition: PartitionIndex::new(3),
        };
        let journey = BatchTrace {
            trace_id: 0xa,
            span_id: 0xb,
            parent: Some(0xc),
            partition,
            offsets: Offset::new(5)..Offset::new(9),
            client: None,
        };
        let event = BatchTraceEvent { trace: Arc::new(journey), stage: stage(&at) };
        let now = ClockReading { instant: at(1_000), wall: UNIX_EPOCH + Duration::from_millis(1_000) };
        let rendered: Vec<String> = spans(&event, now)
            .into_iter()
            .map(|span| {
                assert_eq!((span.trace.len(), span.trace[15], span.id.len()), (16, 0xa, 8));
                let failed = if span.status.is_some() { " failed" } else { "" };
                format!(
                    "{} of {:x} {}-{}{failed}",
                    span.name,
                    span.parent[7],
                    span.begun / 1_000_000,
                    span.ended / 1_000_000
                )
            })
            .collect();
        assert_eq!(rendered, expected);
    }

    #[test]
    fn each_stage_of_a_batch_becomes_a_span() {
        let written = |at: &dyn Fn(u64) -> Instant, committed: Option<u64>, acks_all| {
            let (asked, appending, appended) = (at(10), at(11), at(12));
            TraceStage::Appended(AppendTiming {
                requested_at: asked,
                appending,
                appended,
                committed: committed.map(at),
                acks_all,
            })
        };
        check(
            |at| written(at, Some(20), true),
            &["produce orders of c 10-20", "append orders of b 11-12", "commit orders of b 12-20"],
        );
        check(
            |at| written(at, Some(20), false),
            &["produce orders of c 10-12", "append orders of b 11-12", "commit orders of b 12-20"],
        );
        check(
            |at| written(at, None, true),
            &["produce orders of c 10-12 failed", "append orders of b 11-12"],
        );
        let sent =
            |at: &dyn Fn(u64) -> Instant, to| TraceStage::Sent { requested_at: at(12), at: at(13), to };
        check(|at| sent(at, FetchRecipient::Follower(NodeId::new(2))), &["replicate orders of b 12-13"]);
        check(|at| sent(at, FetchRecipient::Consumer(Some("c".to_owned()))), &["fetch orders of b 12-13"]);
    }
}
