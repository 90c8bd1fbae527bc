//! Writes one record with `acks=all` and short retries, for a user who waits for its offset.

use std::time::Duration;

use bytes::Bytes;
use model::{ErrorCode, LeaderEpoch, Offset};
use records::batch::{BatchBuilder, BatchProducer, NewRecord};
use tokio::time::Instant;
use wire::messages::ProduceRequest;

use super::request::{self, Acks, BatchError, network_error};
use crate::RETRY_BACKOFF;
use crate::error::{Error, Result};
use crate::fetch::{TopicError, TopicReader};

/// The time for which the leader may wait for replication.
const ACKS_TIMEOUT_MS: i32 = 12_000;
/// The time for which retriable errors are retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of [`write_record`].
pub enum WriteOutcome {
    /// The record was acknowledged. The offset is `None` if the leader recognized a duplicate and did not return it.
    Written(Option<i64>),
    /// No attempt was acknowledged. The code and the message are those of the last one.
    Failed { code: ErrorCode, message: Option<String>, may_be_written: bool },
}

/// Writes a record. The leader recognizes another call with the same `producer` as a retry.
pub async fn write_record(
    topic: &mut TopicReader,
    partition: i32,
    producer: BatchProducer,
    record: &NewRecord<'_>,
) -> Result<WriteOutcome, TopicError> {
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1)).producer(producer, false);
    builder.push(record);
    let mut batch = Vec::new();
    builder.finish(&mut batch).expect("the batch is not compressed");
    let (batch, deadline) = (Bytes::from(batch), Instant::now() + RETRY_TIMEOUT);
    let mut may_be_written = false;
    loop {
        let (code, message) = match send(topic, partition, batch.clone()).await {
            Ok(Ok(offset)) => return Ok(WriteOutcome::Written(offset)),
            Ok(Err(error)) => error,
            Err(error) if topic.leader(partition).is_none() => {
                (ErrorCode::LeaderNotAvailable, Some(error.to_string()))
            }
            Err(error) => network_error(error),
        };
        // These two are retriable, but would not change soon, and the leader returns them before it appends.
        let is_final =
            !code.is_retriable() || matches!(code, ErrorCode::CorruptMessage | ErrorCode::NotEnoughReplicas);
        may_be_written |= !is_final && code != ErrorCode::LeaderNotAvailable;
        if is_final || Instant::now() >= deadline {
            return Ok(WriteOutcome::Failed { code, message, may_be_written });
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
        topic.refresh().await?;
    }
}

async fn send(topic: &TopicReader, partition: i32, batch: Bytes) -> Result<Result<Option<i64>, BatchError>> {
    let (mut client, to) = topic.client_for(topic.leader(partition).unwrap_or(-1))?;
    let version = client.version_for(to, &ProduceRequest::default().into()).await?;
    let request =
        request::build(version, (&topic.name, topic.id), [(partition, batch)], Acks::All, ACKS_TIMEOUT_MS);
    request::results(&client.call(to, request).await?)
        .remove(&partition)
        .ok_or_else(Error::unexpected_response)
}
