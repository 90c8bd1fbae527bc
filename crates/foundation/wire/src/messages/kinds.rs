//! The key of every API, and enums over all requests and all responses.
//!
//! Covers every API that has a schema, whether Kastle serves it or not.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::types::*;
use crate::codec::Body;

/// The request of one API, with the type of its response.
pub trait ApiRequest: Into<RequestKind> {
    /// The response of the same API.
    type Response;

    /// Returns `None` for the response of another API.
    fn response(response: ResponseKind) -> Option<Self::Response>;
}

/// Implements `Clone` by hand. A derived one is inlined, so every crate that clones a message would compile it again.
macro_rules! impl_clone {
    ($kind:ident $($name:ident)*) => {
        impl Clone for $kind {
            fn clone(&self) -> Self {
                match self {
                    $(Self::$name(body) => Self::$name(body.clone()),)*
                }
            }
        }
    };
}

macro_rules! apis {
    ($($key:literal $name:ident($request:ident, $response:ident) $versions:expr, $flexible_from:expr;)*) => {
        /// An API of the Kafka protocol.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(i16)]
        pub enum ApiKey {
            $($name = $key,)*
        }

        impl ApiKey {
            /// All APIs, in key order.
            pub fn iter() -> impl Iterator<Item = Self> {
                [$(Self::$name),*].into_iter()
            }

            /// The versions that can be encoded and decoded.
            pub const fn versions(self) -> RangeInclusive<i16> {
                match self {
                    $(Self::$name => $versions,)*
                }
            }

            /// The first version with compact lengths and tagged fields (KIP-482), if there is one.
            pub const fn flexible_from(self) -> Option<i16> {
                match self {
                    $(Self::$name => $flexible_from,)*
                }
            }

            /// Whether `version` has compact lengths and tagged fields.
            pub fn is_flexible(self, version: i16) -> bool {
                self.flexible_from().is_some_and(|from| version >= from)
            }
        }

        impl TryFrom<i16> for ApiKey {
            type Error = ();

            fn try_from(key: i16) -> Result<Self, ()> {
                match key {
                    $($key => Ok(Self::$name),)*
                    _ => Err(()),
                }
            }
        }

        /// A request of any API.
        #[derive(Debug, PartialEq)]
        #[allow(clippy::large_enum_variant, reason = "callers box it")]
        pub enum RequestKind {
            $($name($request),)*
        }

        impl_clone!(RequestKind $($name)*);

        impl RequestKind {
            /// Decodes a body that passed [`crate::bounds::check`]. The result is boxed because it is moved often and
            /// is as large as the largest request.
            pub fn decode(api: ApiKey, bytes: &mut Bytes, version: i16) -> Result<Box<Self>, String> {
                match api {
                    $(ApiKey::$name => Body::decode_body(bytes, version).map(|body| Box::new(Self::$name(body))),)*
                }
            }

            /// Appends the body.
            pub fn encode(&self, out: &mut Vec<u8>, version: i16) -> Result<(), String> {
                match self {
                    $(Self::$name(body) => Body::encode_body(body, out, version),)*
                }
            }

            /// The API of the request.
            pub const fn api(&self) -> ApiKey {
                match self {
                    $(Self::$name(_) => ApiKey::$name,)*
                }
            }
        }

        /// A response of any API.
        #[derive(Debug, PartialEq)]
        #[allow(clippy::large_enum_variant, reason = "callers box it")]
        pub enum ResponseKind {
            $($name($response),)*
        }

        impl_clone!(ResponseKind $($name)*);

        impl ResponseKind {
            /// Decodes a body that passed [`crate::bounds::check_response`].
            pub fn decode(api: ApiKey, bytes: &mut Bytes, version: i16) -> Result<Self, String> {
                match api {
                    $(ApiKey::$name => Body::decode_body(bytes, version).map(Self::$name),)*
                }
            }

            /// Appends the body.
            pub fn encode(&self, out: &mut Vec<u8>, version: i16) -> Result<(), String> {
                match self {
                    $(Self::$name(body) => Body::encode_body(body, out, version),)*
                }
            }

            /// The API of the response. Log this rather than the response: `Debug` links formatting code for every
            /// message.
            pub const fn api(&self) -> ApiKey {
                match self {
                    $(Self::$name(_) => ApiKey::$name,)*
                }
            }
        }

        $(
            impl From<$request> for RequestKind {
                fn from(body: $request) -> Self {
                    Self::$name(body)
                }
            }

            impl ApiRequest for $request {
                type Response = $response;

                fn response(response: ResponseKind) -> Option<$response> {
                    if let ResponseKind::$name(body) = response { Some(body) } else { None }
                }
            }

            impl From<$response> for ResponseKind {
                fn from(body: $response) -> Self {
                    Self::$name(body)
                }
            }
        )*
    };
}

include!("../generated/apis.rs");

#[cfg(test)]
mod tests {
    use super::ApiKey;

    #[test]
    fn keys_and_flexible_versions_agree_with_the_library() {
        for library in kafka_protocol::messages::ApiKey::iter() {
            let api = ApiKey::try_from(library as i16).expect("every API of the library has a schema");
            assert_eq!(format!("{api:?}"), format!("{library:?}"));
            for version in api.versions() {
                assert_eq!(api.is_flexible(version), library.request_header_version(version) == 2, "{api:?}");
            }
        }
    }
}
