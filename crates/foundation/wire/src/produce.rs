//! Fast paths for ordinary Produce requests and responses.
//!
//! The general codec walks a request twice, and encodes a response field by field. For a small request that costs
//! more than validating and appending its batch. These functions handle only the usual shape, and leave everything
//! else, including every error, to the general codec.
//!
//! Invariant: whenever a fast path has a result, the general codec has the same one.

use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::messages::produce_request::{PartitionProduceData, TopicProduceData};
use crate::messages::produce_response::PartitionProduceResponse;
use crate::messages::{ProduceRequest, ProduceResponse, StrBytes, WireUuid};

/// The versions whose layout is known here. A newer one takes the general path.
const VERSIONS: RangeInclusive<i16> = 3..=13;
const LOG_START_FROM: i16 = 5;
const MESSAGES_FROM: i16 = 8;
const FLEXIBLE_FROM: i16 = 9;
const TOPIC_IDS_FROM: i16 = 13;
/// The most topics and partitions in a request together. Their memory stays within the allowance that any request
/// has, so the request needs no memory check.
const ELEMENTS_MAX: usize = 4_096;
/// The largest encoded result of a partition without an error.
const PARTITION_BYTES_MAX: usize = 36;

/// Decodes a valid request without tagged fields. Returns `None` for any other.
pub(crate) fn decode_request(body: &Bytes, version: i16) -> Option<ProduceRequest> {
    let is_flexible = VERSIONS.contains(&version).then_some(version >= FLEXIBLE_FROM)?;
    let mut reader = RequestReader { body, rest: body, is_flexible, elements_left: ELEMENTS_MAX };
    let mut request = ProduceRequest::default();
    request.transactional_id = reader.nullable_text()?.map(Into::into);
    request.acks = i16::from_be_bytes(reader.fixed()?);
    request.timeout_ms = i32::from_be_bytes(reader.fixed()?);
    let topics = reader.count()?;
    request.topic_data.reserve_exact(topics);
    for _ in 0..topics {
        let mut topic = TopicProduceData::default();
        if version >= TOPIC_IDS_FROM {
            topic.topic_id = WireUuid::from_bytes(reader.fixed()?);
        } else {
            topic.name = reader.nullable_text()??.into();
        }
        let partitions = reader.count()?;
        topic.partition_data.reserve_exact(partitions);
        for _ in 0..partitions {
            let mut partition = PartitionProduceData::default();
            partition.index = i32::from_be_bytes(reader.fixed()?);
            let len = reader.length::<4>()??;
            partition.records = Some(reader.slice(len)?);
            reader.no_tags()?;
            topic.partition_data.push(partition);
        }
        reader.no_tags()?;
        request.topic_data.push(topic);
    }
    reader.no_tags()?;
    Some(request)
}

/// Appends a response without error details and tagged fields. Returns `false`, and appends nothing, for any other.
pub(crate) fn encode_response(response: &ProduceResponse, version: i16, out: &mut Vec<u8>) -> bool {
    if !VERSIONS.contains(&version) || !is_plain(response) {
        return false;
    }
    let mut writer = ResponseWriter { out, is_flexible: version >= FLEXIBLE_FROM };
    writer.length::<4>(response.responses.len());
    for topic in &response.responses {
        if version >= TOPIC_IDS_FROM {
            writer.put(topic.topic_id.as_bytes());
        } else {
            writer.length::<2>(topic.name.len());
            writer.put(topic.name.as_bytes());
        }
        writer.length::<4>(topic.partition_responses.len());
        writer.out.reserve(topic.partition_responses.len() * PARTITION_BYTES_MAX);
        topic.partition_responses.iter().for_each(|partition| writer.partition(partition, version));
        writer.no_tags();
    }
    writer.put(&response.throttle_time_ms.to_be_bytes());
    writer.no_tags();
    true
}

fn is_plain(response: &ProduceResponse) -> bool {
    let is_plain_partition = |it: &PartitionProduceResponse| {
        let leader = &it.current_leader;
        it.record_errors.is_empty()
            && it.error_message.is_none()
            && (leader.leader_id.0, leader.leader_epoch) == (-1, -1)
            && leader.unknown_tagged_fields.is_empty()
            && it.unknown_tagged_fields.is_empty()
    };
    response.node_endpoints.is_empty()
        && response.unknown_tagged_fields.is_empty()
        && response.responses.iter().all(|topic| {
            topic.name.len() <= i16::MAX as usize
                && topic.unknown_tagged_fields.is_empty()
                && topic.partition_responses.iter().all(is_plain_partition)
        })
}

/// Reads fields. Each method returns `None` if the request is invalid or unusual.
struct RequestReader<'a> {
    body: &'a Bytes,
    rest: &'a [u8],
    is_flexible: bool,
    elements_left: usize,
}

impl RequestReader<'_> {
    fn fixed<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*bytes)
    }

    /// Reads a length, which has `N` bytes unless the version is flexible. The inner `None` is null.
    fn length<const N: usize>(&mut self) -> Option<Option<usize>> {
        let length = match N {
            _ if self.is_flexible => self.varint()? - 1,
            2 => i16::from_be_bytes(self.fixed()?).into(),
            _ => i32::from_be_bytes(self.fixed()?),
        };
        (length >= -1).then(|| usize::try_from(length).ok())
    }

    /// Reads an unsigned varint of at most four bytes.
    fn varint(&mut self) -> Option<i32> {
        let mut value = 0;
        for shift in [0, 7, 14, 21] {
            let [byte] = self.fixed()?;
            value |= i32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn count(&mut self) -> Option<usize> {
        let count = self.length::<4>()?.filter(|&count| count <= self.rest.len())?;
        self.elements_left = self.elements_left.checked_sub(count)?;
        Some(count)
    }

    fn slice(&mut self, len: usize) -> Option<Bytes> {
        let start = self.body.len() - self.rest.len();
        self.rest = self.rest.get(len..)?;
        Some(self.body.slice(start..start + len))
    }

    fn nullable_text(&mut self) -> Option<Option<StrBytes>> {
        match self.length::<2>()? {
            None => Some(None),
            Some(len) if len > i16::MAX as usize => None,
            Some(len) => StrBytes::from_utf8(self.slice(len)?).ok().map(Some),
        }
    }

    fn no_tags(&mut self) -> Option<()> {
        (!self.is_flexible || self.fixed()? == [0]).then_some(())
    }
}

struct ResponseWriter<'a> {
    out: &'a mut Vec<u8>,
    is_flexible: bool,
}

impl ResponseWriter<'_> {
    fn partition(&mut self, partition: &PartitionProduceResponse, version: i16) {
        self.put(&partition.index.to_be_bytes());
        self.put(&partition.error_code.to_be_bytes());
        self.put(&partition.base_offset.to_be_bytes());
        self.put(&partition.log_append_time_ms.to_be_bytes());
        if version >= LOG_START_FROM {
            self.put(&partition.log_start_offset.to_be_bytes());
        }
        // No record errors, a null message and, if flexible, no tagged fields.
        if self.is_flexible {
            self.put(&[1, 0, 0]);
        } else if version >= MESSAGES_FROM {
            self.put(&[0, 0, 0, 0, 0xff, 0xff]);
        }
    }

    #[inline(always)]
    fn put(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Writes a length, which has `N` bytes unless the version is flexible.
    fn length<const N: usize>(&mut self, length: usize) {
        if !self.is_flexible {
            return self.put(&length.to_be_bytes()[size_of::<usize>() - N..]);
        }
        let mut rest = length + 1;
        while rest >= 0x80 {
            self.out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.out.push(rest as u8);
    }

    fn no_tags(&mut self) {
        if self.is_flexible {
            self.out.push(0);
        }
    }
}

#[cfg(test)]
mod tests;
