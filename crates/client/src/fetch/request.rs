//! Builds a consumer's Fetch request, without a fetch session, and reads its response.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::fetch_response::PartitionData;
use wire::messages::{BrokerId, FetchRequest, FetchResponse, WireUuid, topic};

use crate::offsets::NamedPartition;

/// The size limit of a response, apart from a first batch that exceeds it.
pub const RESPONSE_BYTES: i32 = 8 << 20;
/// The first Fetch version in which a leader detects a diverging position.
const FIRST_LAST_EPOCH_VERSION: i16 = 12;
/// The first Fetch version that identifies topics by id.
pub const FIRST_TOPIC_ID_VERSION: i16 = 13;

/// One partition of a request.
pub struct PartitionRequest<'a> {
    /// The name and the id.
    pub topic: (&'a str, WireUuid),
    pub partition: i32,
    pub offset: i64,
    /// The leader epoch of the record before `offset`, or -1.
    pub last_epoch: i32,
    pub max_bytes: i32,
}

/// Builds a request that keeps the order of `partitions`. The leader waits up to `wait` for the first record.
pub fn build(
    version: i16,
    partitions: &[PartitionRequest<'_>],
    wait: Duration,
    is_read_committed: bool,
) -> FetchRequest {
    let topics = partitions.chunk_by(|one, next| one.topic.0 == next.topic.0).map(|chunk| {
        let partitions = chunk.iter().map(|it| {
            FetchPartition::default()
                .with_partition(it.partition)
                .with_current_leader_epoch(-1)
                .with_fetch_offset(it.offset)
                .with_last_fetched_epoch(if version >= FIRST_LAST_EPOCH_VERSION { it.last_epoch } else { -1 })
                .with_partition_max_bytes(it.max_bytes)
        });
        let (fetched, (name, id)) =
            (FetchTopic::default().with_partitions(partitions.collect()), chunk[0].topic);
        if version >= FIRST_TOPIC_ID_VERSION {
            fetched.with_topic_id(id)
        } else {
            fetched.with_topic(topic(name))
        }
    });
    FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(wait.as_millis() as i32)
        .with_min_bytes(1)
        .with_max_bytes(RESPONSE_BYTES)
        .with_isolation_level(i8::from(is_read_committed))
        .with_session_epoch(-1)
        .with_topics(topics.collect())
}

/// The partitions of a response, which identifies their topics either by id or by name.
#[derive(Default)]
pub struct Responses(BTreeMap<(WireUuid, String, i32), PartitionData>);

impl Responses {
    pub fn new(response: FetchResponse) -> Self {
        let partitions = response.responses.into_iter().flat_map(|it| {
            it.partitions
                .into_iter()
                .map(move |data| ((it.topic_id, it.topic.to_string(), data.partition_index), data))
        });
        Self(partitions.collect())
    }

    pub fn take(&mut self, id: &NamedPartition, topic_id: WireUuid) -> Option<PartitionData> {
        let by_id = self.0.remove(&(topic_id, String::new(), id.partition));
        by_id.or_else(|| self.0.remove(&(WireUuid::nil(), id.topic.clone(), id.partition)))
    }
}

#[cfg(test)]
mod tests {
    use wire::messages::fetch_response::FetchableTopicResponse;

    use super::{FetchResponse, NamedPartition, PartitionData, Responses, WireUuid, topic};

    #[test]
    fn a_partition_is_found_by_the_id_or_the_name_of_its_own_topic() {
        let (id, other_id) = (WireUuid::from_u128(7), WireUuid::from_u128(8));
        let base = FetchableTopicResponse::default().with_partitions(vec![PartitionData::default()]);
        for found in [base.clone().with_topic_id(id), base.with_topic(topic("t"))] {
            let mut responses = Responses::new(FetchResponse::default().with_responses(vec![found]));
            assert!(responses.take(&NamedPartition::new("u", 0), other_id).is_none());
            assert!(responses.take(&NamedPartition::new("t", 1), id).is_none());
            assert!(responses.take(&NamedPartition::new("t", 0), id).is_some());
        }
    }
}
