//! Stalled uploads of tiered topics, in tagged fields of DescribeLogDirs.
//!
//! Kafka has no API for them. A broker adds the field only to the response to a request that has the tag, so Kafka's
//! clients never see it, and brokers that do not know the tag ignore it.

use bytes::Bytes;

use crate::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

model::private_tags! {
    /// Stalled uploads of tiered topics.
    UPLOAD_STALLS: i32 = 9998 in ["DescribeLogDirsRequest", "DescribeLogDirsResponse"];
}

/// Marks `request` as a request for stalled uploads.
pub fn request(mut request: DescribeLogDirsRequest) -> DescribeLogDirsRequest {
    request.unknown_tagged_fields.insert(UPLOAD_STALLS, Bytes::new());
    request
}

/// Whether `request` is a request for stalled uploads.
pub fn are_requested(request: &DescribeLogDirsRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&UPLOAD_STALLS)
}

/// Adds `problems` to `response`, one per line.
pub fn with(mut response: DescribeLogDirsResponse, problems: &[String]) -> DescribeLogDirsResponse {
    let lines: Vec<String> = problems.iter().map(|problem| problem.replace(char::is_control, " ")).collect();
    response.unknown_tagged_fields.insert(UPLOAD_STALLS, lines.join("\n").into());
    response
}

/// The problems that `response` reports.
pub fn of(response: &DescribeLogDirsResponse) -> Vec<String> {
    let Some(field) = response.unknown_tagged_fields.get(&UPLOAD_STALLS) else {
        return Vec::new();
    };
    String::from_utf8_lossy(field).lines().map(str::to_owned).collect()
}
