//! The client side of a connection: encodes request frames and decodes response frames.
//!
//! A peer is untrusted, so responses pass the same bounds check as requests. The connections themselves are in `net`.

use bytes::Bytes;

use crate::api::ApiKey;
use crate::bounds::{self, BoundsError};
use crate::frame::OpenFrame;
use crate::header::{self, HeaderError, RequestHeader};
use crate::messages::{RequestKind, ResponseKind, StrBytes};
use crate::response::EncodeError;

/// An invalid response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResponseError {
    /// The header is invalid.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The body failed the bounds check.
    #[error("{api:?} response of version {version}: {source}")]
    Bounds {
        /// The API.
        api: ApiKey,
        /// The version.
        version: i16,
        /// The violated bound.
        source: BoundsError,
    },
    /// The body passed the bounds check, but cannot be decoded.
    #[error("{api:?} response of version {version}: {reason}")]
    Malformed {
        /// The API.
        api: ApiKey,
        /// The version.
        version: i16,
        /// The decoder's error.
        reason: String,
    },
}

/// Appends the frame of a request. On error, `out` is unchanged.
pub fn encode_request(
    correlation_id: i32,
    client_id: Option<&StrBytes>,
    api: ApiKey,
    version: i16,
    request: &RequestKind,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let frame = OpenFrame::begin(out);
    let header = RequestHeader {
        api_key: api as i16,
        api_version: version,
        correlation_id,
        client_id: client_id.cloned(),
    };
    header.encode(out);
    if let Err(reason) = request.encode(out, version) {
        frame.abandon(out);
        return Err(EncodeError::Message { api, version, reason });
    }
    frame.end(out, 0).map(drop).ok_or(EncodeError::TooLong { api, version })
}

/// Decodes a response. `frame` starts after the length prefix.
pub fn decode_response(
    api: ApiKey,
    version: i16,
    mut frame: Bytes,
) -> Result<(i32, ResponseKind), ResponseError> {
    let correlation_id = header::decode_correlation_id(&mut frame)?;
    let body = decode_response_body(api, version, frame)?;
    Ok((correlation_id, body))
}

/// Decodes a response. `frame` starts after the correlation ID.
pub fn decode_response_body(
    api: ApiKey,
    version: i16,
    mut frame: Bytes,
) -> Result<ResponseKind, ResponseError> {
    header::decode_response_rest(&mut frame, api as i16, version)?;
    let version = body_version(api, version, &frame);
    bounds::check_response(api, version, &frame).map_err(|source| ResponseError::Bounds {
        api,
        version,
        source,
    })?;
    ResponseKind::decode(api, &mut frame, version).map_err(|reason| ResponseError::Malformed {
        api,
        version,
        reason,
    })
}

/// The version of a response body. A broker that does not support the requested version of ApiVersions responds in
/// version 0, starting with UNSUPPORTED_VERSION.
fn body_version(api: ApiKey, requested: i16, body: &[u8]) -> i16 {
    let unsupported = model::ErrorCode::UnsupportedVersion.code().to_be_bytes();
    if api == ApiKey::ApiVersions && body.starts_with(&unsupported) { 0 } else { requested }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::{ResponseError, decode_response, encode_request};
    use crate::api::ApiKey;
    use crate::bounds::BoundsError;
    use crate::header::RequestHeader;
    use crate::messages::{MetadataRequest, RequestKind, text};
    use crate::{frame, request};

    #[test]
    fn the_server_decodes_what_the_client_encodes() {
        let message: RequestKind = MetadataRequest::default().with_topics(Some(Vec::new())).into();
        for version in 0..=13 {
            let mut out = Vec::new();
            encode_request(7, Some(&text("me")), ApiKey::Metadata, version, &message, &mut out)
                .expect("the message fits every version");
            let length = out.first_chunk().map(|&length| frame::length(length, 1 << 20));
            assert_eq!(length, Some(Ok(out.len() - frame::LENGTH_BYTES)));
            let mut frame = Bytes::from(out).slice(frame::LENGTH_BYTES..);
            let header = RequestHeader::decode(&mut frame).expect("a header");
            assert_eq!((header.correlation_id, header.client_id.as_deref()), (7, Some("me")));
            let read = request::decode(&header, frame).expect("a request");
            assert_eq!(request::api_of(&read), Some(ApiKey::Metadata));
        }
    }

    #[test]
    fn responses_pass_the_bounds_check_too() {
        // Correlation id, throttle time, then more brokers than there are bytes.
        let frame = Bytes::from_static(&[0, 0, 0, 1, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff]);
        let result = decode_response(ApiKey::Metadata, 3, frame);
        let is_rejected = matches!(
            &result,
            Err(ResponseError::Bounds { source: BoundsError::Elements { field: "brokers", .. }, .. })
        );
        assert!(is_rejected, "{result:?}");
    }
}
