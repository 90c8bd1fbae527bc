//! Encoding of response frames.
//!
//! Hand-encoded responses (Fetch and the quorum's RPCs) also start here, with [`begin`], so headers are written in one
//! place.

use model::ErrorCode;

use crate::api::{ApiKey, ListenerKind, advertised};
use crate::frame::OpenFrame;
use crate::messages::api_versions_response::ApiVersion;
use crate::messages::{ApiVersionsResponse, ResponseKind};
use crate::{header, produce};

/// A message that cannot be encoded. This indicates a bug in Kastle, not invalid input.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The version cannot represent a value of the message.
    #[error("cannot encode {api:?} in version {version}: {reason}")]
    Message {
        /// The API.
        api: ApiKey,
        /// The requested version.
        version: i16,
        /// The encoder's error.
        reason: String,
    },
    /// The frame exceeds the maximum length.
    #[error("{api:?} version {version} exceeds 2 GiB")]
    TooLong {
        /// The API.
        api: ApiKey,
        /// The requested version.
        version: i16,
    },
}

/// Starts a response frame and writes its header. The caller writes the body and ends the frame.
pub fn begin(correlation_id: i32, api_key: i16, version: i16, out: &mut Vec<u8>) -> OpenFrame {
    let frame = OpenFrame::begin(out);
    header::encode_response(correlation_id, api_key, version, out);
    frame
}

/// Appends the frame of a response. On error, `out` is unchanged.
pub fn encode(
    correlation_id: i32,
    api: ApiKey,
    version: i16,
    response: &ResponseKind,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let frame = begin(correlation_id, api as i16, version, out);
    let is_encoded =
        matches!(response, ResponseKind::Produce(it) if produce::encode_response(it, version, out));
    if !is_encoded && let Err(reason) = response.encode(out, version) {
        frame.abandon(out);
        return Err(EncodeError::Message { api, version, reason });
    }
    frame.end(out, 0).map(drop).ok_or(EncodeError::TooLong { api, version })
}

/// The ApiVersions response of a listener. The caller adds the supported and finalized features.
pub fn api_versions(listener: ListenerKind) -> ApiVersionsResponse {
    let entry = |api: crate::api::Advertised| {
        ApiVersion::default().with_api_key(api.key).with_min_version(api.min).with_max_version(api.max)
    };
    ApiVersionsResponse::default().with_api_keys(advertised(listener).map(entry).collect())
}

/// Appends the response to an ApiVersions request in a version that is too new: a version 0 body with
/// UNSUPPORTED_VERSION and the served versions of ApiVersions, from which the client picks one (KIP-511).
///
/// It must list no other API. franz-go treats a longer list as the final response, never learns the features, and
/// then uses the old transaction protocol.
pub fn unsupported_api_versions(correlation_id: i32, listener: ListenerKind, out: &mut Vec<u8>) {
    let mut response = api_versions(listener).with_error_code(ErrorCode::UnsupportedVersion.code());
    response.api_keys.retain(|api| api.api_key == ApiKey::ApiVersions as i16);
    encode(correlation_id, ApiKey::ApiVersions, 0, &response.into(), out)
        .expect("the response is valid in version 0");
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::ErrorCode;

    use super::{EncodeError, encode, unsupported_api_versions};
    use crate::api::{ApiKey, ListenerKind};
    use crate::client::decode_response;
    use crate::messages::{ElectLeadersResponse, ResponseKind};

    #[test]
    fn a_newer_client_gets_only_the_supported_versions_of_api_versions() {
        let mut frame = Vec::new();
        unsupported_api_versions(9, ListenerKind::Broker, &mut frame);
        // The client expects a newer version, whose response header is the same.
        let (id, response) =
            decode_response(ApiKey::ApiVersions, 4, Bytes::from(frame).slice(4..)).expect("version 0");
        let ResponseKind::ApiVersions(response) = response else { panic!("{response:?}") };
        assert_eq!((id, response.error_code), (9, ErrorCode::UnsupportedVersion.code()));
        let keys: Vec<_> = response.api_keys.iter().map(|api| (api.api_key, api.max_version)).collect();
        assert_eq!(keys, [(ApiKey::ApiVersions as i16, 5)]);
    }

    #[test]
    fn an_encoding_error_leaves_the_buffer_unchanged() {
        let mut out = b"before".to_vec();
        let response = ElectLeadersResponse::default().with_error_code(41).into();
        let result = encode(1, ApiKey::ElectLeaders, 0, &response, &mut out);
        assert!(matches!(result, Err(EncodeError::Message { version: 0, .. })), "{result:?}");
        assert_eq!(out, b"before");
    }
}
