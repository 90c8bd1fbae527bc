//! Builds a Produce request for one topic, and reads its response.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::ErrorCode;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{ProduceRequest, ProduceResponse, WireUuid, topic};

use crate::error::Error;

/// The first Produce version that identifies topics by id.
const FIRST_TOPIC_ID_VERSION: i16 = 13;

/// The acknowledgements that a leader waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// The leader sends no response.
    None = 0,
    /// The leader has appended the batch.
    Leader = 1,
    /// All in-sync replicas have the batch.
    All = -1,
}

/// The error code of a batch, and the explanation.
pub type BatchError = (ErrorCode, Option<String>);

/// Builds a request with one batch per partition. `timeout_ms` limits the leader's wait for replication.
pub fn build(
    version: i16,
    (name, id): (&str, WireUuid),
    batches: impl IntoIterator<Item = (i32, Bytes)>,
    acks: Acks,
    timeout_ms: i32,
) -> ProduceRequest {
    let data = batches
        .into_iter()
        .map(|(index, batch)| PartitionProduceData::default().with_index(index).with_records(Some(batch)));
    let data = TopicProduceData::default().with_partition_data(data.collect());
    let data =
        if version >= FIRST_TOPIC_ID_VERSION { data.with_topic_id(id) } else { data.with_name(topic(name)) };
    ProduceRequest::default().with_acks(acks as i16).with_timeout_ms(timeout_ms).with_topic_data(vec![data])
}

/// Returns the result of each partition. An acknowledged batch has its offset, which a duplicate may lack.
pub fn results(response: &ProduceResponse) -> BTreeMap<i32, Result<Option<i64>, BatchError>> {
    let partitions = response.responses.iter().flat_map(|it| &it.partition_responses);
    let results = partitions.map(|it| match ErrorCode::from_code(it.error_code) {
        // A duplicate means that an earlier attempt succeeded and its response was lost.
        ErrorCode::None | ErrorCode::DuplicateSequenceNumber => {
            (it.index, Ok((it.base_offset >= 0).then_some(it.base_offset)))
        }
        code => {
            let of_record = it.record_errors.iter().find_map(|it| it.batch_index_error_message.as_ref());
            (it.index, Err((code, of_record.or(it.error_message.as_ref()).map(ToString::to_string))))
        }
    });
    results.collect()
}

/// Returns the retriable error of a batch whose request got no response.
pub fn network_error(error: Error) -> BatchError {
    (ErrorCode::NetworkException, Some(error.to_string()))
}

#[cfg(test)]
mod tests {
    use model::ErrorCode;
    use wire::messages::produce_response::{
        BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
    };
    use wire::messages::{ProduceResponse, text};

    #[test]
    fn a_duplicate_is_acknowledged_and_a_rejection_has_the_most_specific_message() {
        let result = |index, code: ErrorCode, offset| {
            let result = PartitionProduceResponse::default().with_index(index).with_error_code(code.code());
            result.with_base_offset(offset).with_error_message(Some(text("of the batch")))
        };
        let of_record =
            BatchIndexAndErrorMessage::default().with_batch_index_error_message(Some(text("of a record")));
        let topic = TopicProduceResponse::default().with_partition_responses(vec![
            result(0, ErrorCode::None, 0),
            result(1, ErrorCode::DuplicateSequenceNumber, -1),
            result(2, ErrorCode::OutOfOrderSequenceNumber, -1),
            result(3, ErrorCode::InvalidRecord, -1).with_record_errors(vec![of_record]),
        ]);
        let results = super::results(&ProduceResponse::default().with_responses(vec![topic]));
        assert_eq!((&results[&0], &results[&1]), (&Ok(Some(0)), &Ok(None)));
        assert_eq!(results[&2], Err((ErrorCode::OutOfOrderSequenceNumber, Some("of the batch".to_owned()))));
        assert_eq!(results[&3], Err((ErrorCode::InvalidRecord, Some("of a record".to_owned()))));
    }
}
