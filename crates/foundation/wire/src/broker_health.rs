//! A broker's health and the end of the committed metadata, in tagged fields of BrokerHeartbeat. Kafka ignores them.

use std::time::Duration;

use bytes::Bytes;
use model::{DirectoryId, Offset, Uuid};

use crate::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

model::private_tags! {
    /// The IDs of the degraded log directories, 16 bytes each.
    DEGRADED_DIRS: i32 = 19300 in ["BrokerHeartbeatRequest"];
    /// The reason, in UTF-8.
    DEGRADED_REASON: i32 = 19301 in ["BrokerHeartbeatRequest"];
    /// Present while the broker asks for its demotion.
    WANTS_DEMOTION: i32 = 19302 in ["BrokerHeartbeatRequest"];
    /// The end offset of the committed metadata, eight bytes.
    COMMITTED_METADATA: i32 = 19303 in ["BrokerHeartbeatResponse"];
    /// Present while the broker is hung.
    IS_HUNG: i32 = 19304 in ["BrokerHeartbeatRequest"];
    /// The write latency of the broker's slowest log directory in milliseconds, four bytes. Absent if it is negligible.
    WRITE_LATENCY: i32 = 19341 in ["BrokerHeartbeatRequest"];
    /// The median of that latency over the other active brokers.
    PEER_WRITE_LATENCY: i32 = 19342 in ["BrokerHeartbeatResponse"];
}

/// Limits a reason, which the controller stores in the metadata.
const REASON_CHARS_MAX: usize = 500;

/// A broker's report of its health. The default is healthy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthReport {
    /// The log directories whose replicas the broker cannot serve properly, sorted.
    pub degraded_dirs: Vec<DirectoryId>,
    /// The reason, for operators.
    pub reason: String,
    /// Whether those replicas should give up their leaderships and leave the ISR now.
    pub wants_demotion: bool,
    /// Whether the broker has made no progress for so long that its followers cannot be expected to catch up.
    pub is_hung: bool,
}

impl HealthReport {
    /// Adds the report to `request`. A healthy broker adds nothing.
    pub fn add_to(&self, mut request: BrokerHeartbeatRequest) -> BrokerHeartbeatRequest {
        if self.degraded_dirs.is_empty() {
            return request;
        }
        let dirs: Vec<u8> = self.degraded_dirs.iter().flat_map(|dir| *dir.as_bytes()).collect();
        request.unknown_tagged_fields.insert(DEGRADED_DIRS, dirs.into());
        request.unknown_tagged_fields.insert(DEGRADED_REASON, self.reason.clone().into());
        if self.wants_demotion {
            request.unknown_tagged_fields.insert(WANTS_DEMOTION, vec![1_u8].into());
        }
        if self.is_hung {
            request.unknown_tagged_fields.insert(IS_HUNG, vec![1_u8].into());
        }
        request
    }

    /// Reads the report in `request`.
    pub fn of(request: &BrokerHeartbeatRequest) -> Self {
        let Some(dirs) = request.unknown_tagged_fields.get(&DEGRADED_DIRS) else { return Self::default() };
        let mut degraded_dirs: Vec<DirectoryId> =
            dirs.chunks(16).filter_map(|id| id.try_into().ok().map(Uuid::from_bytes)).collect();
        degraded_dirs.sort_unstable();
        degraded_dirs.dedup();
        let reason = request.unknown_tagged_fields.get(&DEGRADED_REASON).cloned().unwrap_or_default();
        Self {
            degraded_dirs,
            reason: String::from_utf8_lossy(&reason).chars().take(REASON_CHARS_MAX).collect(),
            wants_demotion: request.unknown_tagged_fields.contains_key(&WANTS_DEMOTION),
            is_hung: request.unknown_tagged_fields.contains_key(&IS_HUNG),
        }
    }
}

/// Adds the end of the committed metadata to `response`.
pub fn with_committed(mut response: BrokerHeartbeatResponse, end: Offset) -> BrokerHeartbeatResponse {
    response.unknown_tagged_fields.insert(COMMITTED_METADATA, end.get().to_be_bytes().to_vec().into());
    response
}

/// Returns the end of the committed metadata. A controller that omits it also ignores a [`HealthReport`].
pub fn committed(response: &BrokerHeartbeatResponse) -> Option<Offset> {
    let field: &[u8] = response.unknown_tagged_fields.get(&COMMITTED_METADATA)?;
    Offset::from_wire(i64::from_be_bytes(field.try_into().ok()?))
}

/// Adds the broker's write latency to `request`.
pub fn with_write_latency(mut request: BrokerHeartbeatRequest, latency: Duration) -> BrokerHeartbeatRequest {
    request.unknown_tagged_fields.extend(encode_latency(latency).map(|field| (WRITE_LATENCY, field)));
    request
}

/// Returns the broker's write latency, or zero.
pub fn write_latency(request: &BrokerHeartbeatRequest) -> Duration {
    decode_latency(request.unknown_tagged_fields.get(&WRITE_LATENCY))
}

/// Adds the write latency of the other brokers to `response`.
pub fn with_peer_write_latency(
    mut response: BrokerHeartbeatResponse,
    latency: Duration,
) -> BrokerHeartbeatResponse {
    response.unknown_tagged_fields.extend(encode_latency(latency).map(|field| (PEER_WRITE_LATENCY, field)));
    response
}

/// Returns the write latency of the other brokers, or zero.
pub fn peer_write_latency(response: &BrokerHeartbeatResponse) -> Duration {
    decode_latency(response.unknown_tagged_fields.get(&PEER_WRITE_LATENCY))
}

fn encode_latency(latency: Duration) -> Option<Bytes> {
    let ms = u32::try_from(latency.as_millis()).unwrap_or(u32::MAX);
    (ms > 0).then(|| Bytes::copy_from_slice(&ms.to_be_bytes()))
}

fn decode_latency(field: Option<&Bytes>) -> Duration {
    let ms = field.and_then(|it| it.first_chunk::<4>()).map_or(0, |it| u32::from_be_bytes(*it));
    Duration::from_millis(u64::from(ms))
}
