//! Builds the Produce response from the results of its partitions.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use auth::RequestContext;
use log::AppendError;
use model::{ErrorCode, Offset, Timestamp};
use net::{HandlerResult, Reply};
use records::batch::BatchProducer;
use records::batch::{RecordError, ValidationError};
use tokio::time::Instant;
use wire::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use wire::messages::{ProduceRequest, ProduceResponse, StrBytes, text};

use crate::partitions::partition::LeaderAppendError;
use crate::partitions::plane::PlaneState;
use crate::partitions::schema_validator::SchemaError;
use crate::requests::produce::pending::{PendingAppend, wait};
use crate::requests::produce::{Acks, rejections};
use crate::storage::disk_space::LowDiskSpace;

/// The first version with error messages and record errors.
const MESSAGES_FROM: i16 = 8;
/// The first version with the log start offset.
const LOG_START_FROM: i16 = 5;

/// The reason for rejecting a batch.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProduceError {
    #[error("{}", .0.name())]
    Code(ErrorCode),
    #[error("the producer's previous batch was rejected, and must be sent first")]
    Repeated(ErrorCode),
    #[error(transparent)]
    Append(#[from] LeaderAppendError),
    #[error(transparent)]
    DiskFull(#[from] LowDiskSpace),
    #[error(transparent)]
    Schema(SchemaError),
}

impl From<SchemaError> for ProduceError {
    fn from(error: SchemaError) -> Self {
        match error {
            SchemaError::Batch(error) => error.into(),
            error => Self::Schema(error),
        }
    }
}

impl From<AppendError> for ProduceError {
    fn from(error: AppendError) -> Self {
        LeaderAppendError::Append(error).into()
    }
}

impl From<ValidationError> for ProduceError {
    fn from(error: ValidationError) -> Self {
        AppendError::from(error).into()
    }
}

impl From<ErrorCode> for ProduceError {
    fn from(code: ErrorCode) -> Self {
        Self::Code(code)
    }
}

impl ProduceError {
    pub(super) fn code(&self) -> ErrorCode {
        match self {
            Self::Code(code) | Self::Repeated(code) => *code,
            Self::Append(error) => error.code(),
            // Clients refresh their metadata and retry until their delivery timeout.
            Self::DiskFull(_) => ErrorCode::KafkaStorageError,
            // Every client retries it, and knows that the batch was not appended.
            Self::Schema(SchemaError::Unavailable(_)) => ErrorCode::NotEnoughReplicas,
            Self::Schema(_) => ErrorCode::InvalidRecord,
        }
    }
}

/// The position of a partition in a request and in its response.
#[derive(Clone, Copy)]
pub(super) struct ResultSlot {
    pub(super) topic: usize,
    pub(super) partition: usize,
}

/// The response to one request, while its results are filled in.
pub(super) struct ProduceReply {
    response: ProduceResponse,
    version: i16,
    acks: Acks,
    timeout: Duration,
    /// The appends that must complete before the response is sent, each with its producer's next batch.
    pending: Vec<(ResultSlot, PendingAppend, Option<BatchProducer>)>,
}

impl ProduceReply {
    /// Creates a response in which every partition has failed, until its result is set.
    pub(super) fn new(request: &ProduceRequest, version: i16, acks: Acks, timeout: Duration) -> Self {
        let topics = request.topic_data.iter().map(|topic| {
            let partitions = topic.partition_data.iter().map(|data| {
                let mut response = PartitionProduceResponse::default().with_index(data.index);
                set_code(&mut response, ErrorCode::UnknownServerError);
                response
            });
            TopicProduceResponse::default()
                .with_name(topic.name.clone())
                .with_topic_id(topic.topic_id)
                .with_partition_responses(partitions.collect())
        });
        let response = ProduceResponse::default().with_responses(topics.collect());
        Self { response, version, acks, timeout, pending: Vec::new() }
    }

    /// Whether the client expects a response. If not, an error closes the connection.
    pub(super) fn has_response(&self) -> bool {
        self.acks != Acks::None
    }

    /// Identifies a partition as the request names it, whether or not it exists.
    pub(super) fn partition_hash(&self, slot: ResultSlot) -> u64 {
        let topic = &self.response.responses[slot.topic];
        let partition =
            (topic.name.as_str(), topic.topic_id, topic.partition_responses[slot.partition].index);
        BuildHasherDefault::<DefaultHasher>::new().hash_one(partition)
    }

    /// Records a successful append.
    pub(super) fn set_appended(
        &mut self,
        slot: ResultSlot,
        base: Offset,
        log_append_time: Option<Timestamp>,
        log_start: Offset,
    ) {
        let log_start = if self.version >= LOG_START_FROM { log_start.get() } else { -1 };
        let response = self.partition(slot);
        response.error_code = ErrorCode::None.code();
        response.base_offset = base.get();
        response.log_append_time_ms = log_append_time.map_or(-1, Timestamp::get);
        response.log_start_offset = log_start;
    }

    /// Delays the response until an append is replicated or synced.
    pub(super) fn wait_for(&mut self, slot: ResultSlot, pending: PendingAppend, next: Option<BatchProducer>) {
        self.pending.push((slot, pending, next));
    }

    /// Records an error without details.
    pub(super) fn set_code(&mut self, slot: ResultSlot, code: ErrorCode) {
        set_code(self.partition(slot), code);
    }

    /// Records an error with its details.
    pub(super) fn set_error(&mut self, slot: ResultSlot, error: &ProduceError) {
        self.set_code(slot, error.code());
        if self.version >= MESSAGES_FROM && !matches!(error, ProduceError::Code(_)) {
            let (message, response) = (Some(text(&error.to_string())), self.partition(slot));
            response.record_errors = record_errors(error, message.clone());
            response.error_message = message;
        }
    }

    /// Returns the response, at once or when the pending appends have completed.
    pub(super) fn finish(mut self, plane: &Arc<PlaneState>, ctx: &RequestContext) -> HandlerResult {
        if self.acks == Acks::None {
            // As in Kafka, an error with `acks=0` closes the connection.
            let mut partitions = self.response.responses.iter().flat_map(|topic| &topic.partition_responses);
            return HandlerResult::Now(match partitions.any(|it| it.error_code != ErrorCode::None.code()) {
                true => Reply::Close("a batch with acks=0 was rejected"),
                false => Reply::NoResponse,
            });
        }
        if self.pending.is_empty() {
            return HandlerResult::message(self.response);
        }
        let (plane, peer, deadline) = (plane.clone(), ctx.peer.clone(), Instant::now() + self.timeout);
        HandlerResult::Later(Box::pin(async move {
            for (slot, pending, next) in std::mem::take(&mut self.pending) {
                if let Err(code) = wait(&plane, &pending, self.acks == Acks::All, deadline).await {
                    self.set_error(slot, &code.into());
                    if let Some(next) = next.filter(|_| code == ErrorCode::NotLeaderOrFollower) {
                        rejections::record_deposed(&peer, self.partition_hash(slot), next);
                    }
                }
            }
            Reply::message(self.response)
        }))
    }

    fn partition(&mut self, slot: ResultSlot) -> &mut PartitionProduceResponse {
        &mut self.response.responses[slot.topic].partition_responses[slot.partition]
    }
}

fn set_code(response: &mut PartitionProduceResponse, code: ErrorCode) {
    response.error_code = code.code();
    (response.base_offset, response.log_append_time_ms, response.log_start_offset) = (-1, -1, -1);
}

fn record_errors(error: &ProduceError, message: Option<StrBytes>) -> Vec<BatchIndexAndErrorMessage> {
    let entry = |index, message| {
        BatchIndexAndErrorMessage::default().with_batch_index(index).with_batch_index_error_message(message)
    };
    let indexes = match error {
        ProduceError::Schema(SchemaError::Rejected(records)) => {
            return records.iter().map(|(index, reason)| entry(*index, Some(text(reason)))).collect();
        }
        ProduceError::Append(LeaderAppendError::Append(AppendError::Invalid(invalid))) => match invalid {
            ValidationError::Records { indexes, .. } => indexes.as_slice(),
            ValidationError::Record(RecordError::OffsetDelta { index, .. }) => std::slice::from_ref(index),
            _ => &[],
        },
        _ => &[],
    };
    indexes.iter().map(|&index| entry(index, message.clone())).collect()
}
