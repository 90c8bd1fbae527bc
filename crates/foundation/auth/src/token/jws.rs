//! Splits a signed JWT into its parts (RFC 7515, compact serialization).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

/// A token whose signature has not been verified.
pub(super) struct Jws<'a> {
    pub(super) header: Header,
    /// The encoded header and payload, which the signature covers.
    pub(super) signed: &'a str,
    pub(super) signature: Vec<u8>,
    payload: &'a str,
}

/// The header parameters in use. Those that point to keys (`jku`, `jwk`, `x5u`, `x5c`) are never followed.
#[derive(Deserialize)]
pub(super) struct Header {
    pub(super) alg: String,
    pub(super) kid: Option<String>,
    /// Present in Entra ID's tokens for Microsoft Graph, whose signature only Microsoft can verify.
    pub(super) nonce: Option<IgnoredAny>,
    /// Extensions that the verifier must understand. None is supported.
    crit: Option<IgnoredAny>,
}

impl<'a> Jws<'a> {
    pub(super) fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, payload) = signed.split_once('.')?;
        let header: Header = serde_json::from_slice(&decode_base64(header)?).ok()?;
        let signature = decode_base64(signature)?;
        (header.crit.is_none() && !payload.contains('.')).then_some(Self {
            header,
            signed,
            signature,
            payload,
        })
    }

    pub(super) fn claims(&self) -> Option<Map<String, Value>> {
        serde_json::from_slice(&decode_base64(self.payload)?).ok()
    }
}

/// Decodes Base64 in either alphabet, with or without padding. The RFCs require unpadded Base64url, but Kafka accepts
/// all four forms, and some issuers rely on that.
pub(super) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=').replace('+', "-").replace('/', "_")).ok()
}
