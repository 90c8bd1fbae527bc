//! Request and response headers.
//!
//! The header version follows from the API key and version in the first four bytes: 2 (with tagged fields) for flexible
//! requests, otherwise 1. A response header is one version lower. ApiVersions responses always use version 0, because
//! the client does not yet know what the broker supports (KIP-511).
//!
//! Decoding is bounded, and also succeeds for an unknown API or version, so that the error can name it.

use bytes::{Buf, Bytes};

use crate::messages::{ApiKey, StrBytes};

/// The maximum number of tagged fields in a header, as in Kafka 4.4.
const TAGGED_FIELDS_MAX: u32 = 10_000;

/// The header of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// The numeric API key, which may be unknown.
    pub api_key: i16,
    /// The version of the body.
    pub api_version: i16,
    /// The response repeats this ID.
    pub correlation_id: i32,
    /// The `client.id` of the sender, as a slice of the frame.
    pub client_id: Option<StrBytes>,
}

/// An invalid header.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// The frame ends inside the header.
    #[error("the frame ends inside the header, at {field}")]
    Truncated {
        /// The missing field.
        field: &'static str,
    },
    /// The length of the client ID is below -1.
    #[error("the client ID has the invalid length {0}")]
    ClientIdLength(i16),
    /// The client ID is not UTF-8.
    #[error("the client ID is not UTF-8")]
    ClientIdText,
    /// The header has too many tagged fields.
    #[error("the header has {0} tagged fields, but the limit is {TAGGED_FIELDS_MAX}")]
    TaggedFields(u32),
    /// A varint is longer than five bytes.
    #[error("a varint in the header is longer than five bytes")]
    Varint,
}

/// The header version of a request. It is 1 for an unknown API, which includes the quorum's RPCs.
pub fn request_header_version(api_key: i16, api_version: i16) -> i16 {
    match ApiKey::try_from(api_key) {
        // The only request that predates the client ID.
        Ok(ApiKey::ControlledShutdown) if api_version == 0 => 0,
        Ok(api) if api.is_flexible(api_version) => 2,
        _ => 1,
    }
}

/// The header version of a response.
pub fn response_header_version(api_key: i16, api_version: i16) -> i16 {
    match ApiKey::try_from(api_key) {
        Ok(ApiKey::ApiVersions) | Err(()) => 0,
        Ok(api) => api.is_flexible(api_version).into(),
    }
}

impl RequestHeader {
    /// Decodes the header and advances `frame` to the body.
    pub fn decode(frame: &mut Bytes) -> Result<Self, HeaderError> {
        let truncated = |field| move |_| HeaderError::Truncated { field };
        let api_key = frame.try_get_i16().map_err(truncated("api_key"))?;
        let api_version = frame.try_get_i16().map_err(truncated("api_version"))?;
        let correlation_id = frame.try_get_i32().map_err(truncated("correlation_id"))?;
        let header_version = request_header_version(api_key, api_version);
        let client_id = if header_version >= 1 { client_id(frame)? } else { None };
        if header_version >= 2 {
            skip_tagged_fields(frame)?;
        }
        Ok(Self { api_key, api_version, correlation_id, client_id })
    }

    /// Appends the header, in the header version that its API and version require.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.api_key.to_be_bytes());
        out.extend_from_slice(&self.api_version.to_be_bytes());
        out.extend_from_slice(&self.correlation_id.to_be_bytes());
        let header_version = request_header_version(self.api_key, self.api_version);
        match &self.client_id {
            _ if header_version == 0 => {}
            Some(id) => {
                // The length has 15 bits, so a longer ID is truncated.
                let bytes = &id.as_bytes()[..id.len().min(i16::MAX as usize)];
                out.extend_from_slice(&(bytes.len() as i16).to_be_bytes());
                out.extend_from_slice(bytes);
            }
            None => out.extend_from_slice(&(-1i16).to_be_bytes()),
        }
        if header_version >= 2 {
            out.push(0);
        }
    }
}

/// Appends a response header.
pub fn encode_response(correlation_id: i32, api_key: i16, api_version: i16, out: &mut Vec<u8>) {
    out.extend_from_slice(&correlation_id.to_be_bytes());
    if response_header_version(api_key, api_version) >= 1 {
        out.push(0);
    }
}

/// Consumes the correlation ID, with which every version of the response header starts.
pub fn decode_correlation_id(frame: &mut Bytes) -> Result<i32, HeaderError> {
    frame.try_get_i32().map_err(|_| HeaderError::Truncated { field: "correlation_id" })
}

/// Consumes the part of a response header that follows the correlation ID.
pub fn decode_response_rest(frame: &mut Bytes, api_key: i16, api_version: i16) -> Result<(), HeaderError> {
    if response_header_version(api_key, api_version) >= 1 {
        skip_tagged_fields(frame)?;
    }
    Ok(())
}

fn client_id(frame: &mut Bytes) -> Result<Option<StrBytes>, HeaderError> {
    let truncated = HeaderError::Truncated { field: "client_id" };
    let length = frame.try_get_i16().map_err(|_| truncated.clone())?;
    if length == -1 {
        return Ok(None);
    }
    let length = usize::try_from(length).map_err(|_| HeaderError::ClientIdLength(length))?;
    if length > frame.len() {
        return Err(truncated);
    }
    let text = StrBytes::from_utf8(frame.split_to(length)).map_err(|_| HeaderError::ClientIdText)?;
    Ok(Some(text))
}

fn skip_tagged_fields(frame: &mut Bytes) -> Result<(), HeaderError> {
    let count = varint(frame)?;
    if count > TAGGED_FIELDS_MAX {
        return Err(HeaderError::TaggedFields(count));
    }
    for _ in 0..count {
        let _tag = varint(frame)?;
        let length = varint(frame)? as usize;
        if length > frame.len() {
            return Err(HeaderError::Truncated { field: "tagged field" });
        }
        frame.advance(length);
    }
    Ok(())
}

fn varint(frame: &mut Bytes) -> Result<u32, HeaderError> {
    let mut value = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = frame.try_get_u8().map_err(|_| HeaderError::Truncated { field: "tagged fields" })?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(HeaderError::Varint)
}

#[cfg(test)]
mod tests {
    use super::{
        HeaderError, RequestHeader, encode_response, request_header_version, response_header_version,
    };
    use crate::api::{ApiKey, quorum};
    use crate::messages::text;
    use bytes::Bytes;

    fn header(api: ApiKey, api_version: i16) -> RequestHeader {
        RequestHeader { api_key: api as i16, api_version, correlation_id: 7, client_id: Some(text("me")) }
    }

    #[test]
    fn headers_round_trip_and_truncated_ones_are_rejected() {
        let unnamed = RequestHeader { client_id: None, ..header(ApiKey::Fetch, 12) };
        let oldest = RequestHeader { client_id: None, ..header(ApiKey::ControlledShutdown, 0) };
        for header in [header(ApiKey::Metadata, 8), header(ApiKey::Metadata, 9), unnamed, oldest] {
            let mut bytes = Vec::new();
            header.encode(&mut bytes);
            for end in 0..bytes.len() {
                assert!(RequestHeader::decode(&mut Bytes::copy_from_slice(&bytes[..end])).is_err());
            }
            bytes.push(0xaa);
            let mut frame = Bytes::from(bytes);
            assert_eq!(RequestHeader::decode(&mut frame), Ok(header));
            assert_eq!(&frame[..], [0xaa], "the body remains");
        }
    }

    #[test]
    fn the_header_of_an_unknown_api_is_decoded() {
        let mut frame = Bytes::from_static(&[0x7f, 0xff, 0, 1, 0, 0, 0, 9, 0xff, 0xff]);
        let header = RequestHeader::decode(&mut frame).expect("the header is complete");
        assert_eq!((header.api_key, header.correlation_id, header.client_id), (0x7fff, 9, None));
    }

    #[test]
    fn invalid_lengths_are_rejected() {
        let check = |tail: &[u8], expected: HeaderError| {
            let mut bytes = vec![0, 3, 0, 12, 0, 0, 0, 9];
            bytes.extend_from_slice(tail);
            assert_eq!(RequestHeader::decode(&mut Bytes::from(bytes)), Err(expected));
        };
        check(&[0xff, 0xfe], HeaderError::ClientIdLength(-2));
        check(&[0x7f, 0xff, b'x'], HeaderError::Truncated { field: "client_id" });
        check(&[0, 1, 0xff], HeaderError::ClientIdText);
        check(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f], HeaderError::TaggedFields(u32::MAX));
        check(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff], HeaderError::Varint);
        check(&[0xff, 0xff, 1, 0, 0xff, 0x7f], HeaderError::Truncated { field: "tagged field" });
    }

    #[test]
    fn header_versions_follow_the_api_and_its_version() {
        assert_eq!(request_header_version(ApiKey::Produce as i16, 8), 1);
        assert_eq!(request_header_version(ApiKey::Produce as i16, 9), 2);
        assert_eq!(request_header_version(ApiKey::SaslHandshake as i16, 1), 1);
        assert_eq!(request_header_version(ApiKey::ApiVersions as i16, 99), 2);
        assert_eq!(request_header_version(quorum::VOTE, 0), 1);
        assert_eq!(request_header_version(ApiKey::ControlledShutdown as i16, 0), 0);
        assert_eq!(request_header_version(ApiKey::ControlledShutdown as i16, 1), 1);
        assert_eq!(response_header_version(ApiKey::Produce as i16, 9), 1);
        assert_eq!(response_header_version(ApiKey::ApiVersions as i16, 4), 0);
        assert_eq!(response_header_version(quorum::VOTE, 0), 0);
    }

    #[test]
    fn the_header_of_a_flexible_response_has_tagged_fields() {
        let mut out = Vec::new();
        encode_response(5, ApiKey::Metadata as i16, 9, &mut out);
        assert_eq!(out, [0, 0, 0, 5, 0]);
        out.clear();
        encode_response(5, ApiKey::ApiVersions as i16, 3, &mut out);
        assert_eq!(out, [0, 0, 0, 5]);
    }
}
