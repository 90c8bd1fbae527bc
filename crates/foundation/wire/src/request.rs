//! Decoding of request bodies.
//!
//! The order matters: first check that the API and version are served, then validate the bounds, and only then decode,
//! because kafka-protocol trusts its input.

use bytes::Bytes;

use crate::api::{Api, ApiKey, ListenerKind, ZOOKEEPER_APIS, name};
use crate::bounds::{self, BoundsError};
use crate::header::RequestHeader;
use crate::messages::RequestKind;
use crate::produce;

/// An invalid request, after which the connection is closed. Only an ApiVersions request in a version that is too new
/// gets a response ([`crate::response::unsupported_api_versions`]).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// This kind of listener does not serve the API.
    #[error("{} is not served on a {listener:?} listener", name(*.api_key))]
    UnknownApi {
        /// The API key.
        api_key: i16,
        /// The listener that received the request.
        listener: ListenerKind,
    },
    /// The API is served, but not in this version.
    #[error("{} is served in versions {min} to {max}, not {version}", name(*.api_key))]
    UnsupportedVersion {
        /// The API key.
        api_key: i16,
        /// The requested version.
        version: i16,
        /// The lowest served version.
        min: i16,
        /// The highest served version.
        max: i16,
    },
    /// The body failed the bounds check.
    #[error("{} version {version}: {source}", name(*.api_key))]
    Bounds {
        /// The API key.
        api_key: i16,
        /// The version.
        version: i16,
        /// The violated bound.
        source: BoundsError,
    },
    /// The body passed the bounds check, but cannot be decoded.
    #[error("{} version {version}: {reason}", name(*.api_key))]
    Malformed {
        /// The API key.
        api_key: i16,
        /// The version.
        version: i16,
        /// The decoder's error.
        reason: String,
    },
}

/// Checks that the listener serves the API and version of a request, and returns the API.
pub fn admit(header: &RequestHeader, listener: ListenerKind) -> Result<&'static Api, RequestError> {
    let (api_key, version) = (header.api_key, header.api_version);
    let api = Api::of_number(api_key)
        .filter(|api| api.listeners.include(listener))
        .ok_or(RequestError::UnknownApi { api_key, listener })?;
    if !api.serves(version) {
        return Err(RequestError::UnsupportedVersion { api_key, version, min: api.min, max: api.max });
    }
    Ok(api)
}

/// Decodes a request whose header passed [`admit`]. Strings and bytes in the result are slices of `body`.
pub fn decode(header: &RequestHeader, mut body: Bytes) -> Result<Box<RequestKind>, RequestError> {
    let (api_key, version) = (header.api_key, header.api_version);
    let api = Api::of_number(api_key)
        .ok_or(RequestError::UnknownApi { api_key, listener: ListenerKind::Broker })?;
    if !api.serves(version) {
        return Err(RequestError::UnsupportedVersion { api_key, version, min: api.min, max: api.max });
    }
    if api.key == ApiKey::Produce
        && let Some(request) = produce::decode_request(&body, version)
    {
        return Ok(Box::new(request.into()));
    }
    bounds::check(api.key, version, &body).map_err(|source| RequestError::Bounds {
        api_key,
        version,
        source,
    })?;
    RequestKind::decode(api.key, &mut body, version).map_err(|reason| RequestError::Malformed {
        api_key,
        version,
        reason,
    })
}

/// Decodes a request of [`ZOOKEEPER_APIS`]. Returns `None` for any other API or version.
pub fn decode_zookeeper(
    header: &RequestHeader,
    body: &Bytes,
) -> Option<Result<Box<RequestKind>, RequestError>> {
    let (api_key, version) = (header.api_key, header.api_version);
    ZOOKEEPER_APIS.iter().find(|api| api.key == api_key && (api.min..=api.max).contains(&version))?;
    let api = ApiKey::try_from(api_key).ok()?;
    let checked = bounds::check_control(api, version, body);
    Some(checked.map_err(|source| RequestError::Bounds { api_key, version, source }).and_then(|_| {
        let decoded = RequestKind::decode(api, &mut body.clone(), version);
        decoded.map_err(|reason| RequestError::Malformed { api_key, version, reason })
    }))
}

/// The API of a request, if Kastle serves it, always or on ZooKeeper.
pub fn api_of(request: &RequestKind) -> Option<ApiKey> {
    Some(request.api())
        .filter(|key| Api::of(*key).is_some() || ZOOKEEPER_APIS.iter().any(|api| api.key == *key as i16))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::{RequestError, admit, decode};
    use crate::api::{ApiKey, ListenerKind, quorum};
    use crate::bounds::BoundsError;
    use crate::header::RequestHeader;
    use crate::messages::RequestKind;

    fn header(api_key: i16, api_version: i16) -> RequestHeader {
        RequestHeader { api_key, api_version, correlation_id: 1, client_id: None }
    }

    #[test]
    fn only_apis_and_versions_that_the_listener_serves_are_admitted() {
        let check = |api_key: i16, version: i16, listener: ListenerKind, error: Option<RequestError>| {
            assert_eq!(admit(&header(api_key, version), listener).err(), error, "{api_key} {version}");
        };
        let unknown = |api_key, listener| Some(RequestError::UnknownApi { api_key, listener });
        use ListenerKind::{Broker, Controller};
        let (produce, envelope) = (ApiKey::Produce as i16, ApiKey::Envelope as i16);
        check(produce, 13, Broker, None);
        check(produce, 13, Controller, unknown(produce, Controller));
        check(envelope, 0, Controller, None);
        check(envelope, 0, Broker, unknown(envelope, Broker));
        check(-1, 0, Broker, unknown(-1, Broker));
        check(quorum::VOTE, 0, Controller, unknown(quorum::VOTE, Controller));
        let old = RequestError::UnsupportedVersion { api_key: produce, version: 2, min: 3, max: 13 };
        check(produce, 2, Broker, Some(old));
    }

    #[test]
    fn bounds_are_checked_before_decoding() {
        let metadata = header(ApiKey::Metadata as i16, 1);
        let body = Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff]);
        let error = decode(&metadata, body).expect_err("the topic count exceeds the body");
        assert!(matches!(error, RequestError::Bounds { source: BoundsError::Elements { .. }, .. }));
        assert_eq!(
            error.to_string(),
            "Metadata version 1: topics declares 2147483647 elements, but 0 bytes remain and the limit is 1000000"
        );
        let decoded = decode(&metadata, Bytes::from_static(&[0xff; 4]));
        let decoded = decoded.map(|request| *request);
        assert!(matches!(decoded, Ok(RequestKind::Metadata(request)) if request.topics.is_none()));
    }
}
