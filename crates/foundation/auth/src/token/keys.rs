//! An issuer's public keys, parsed from its JWKS (RFC 7517), and signature verification with them.
//!
//! A key set often holds keys for encryption and of unsupported types. They are skipped, and never fail the whole set.

use aws_lc_rs::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde::Deserialize;
use serde_json::Value;

use super::TokenError;
use super::jws::{Jws, decode_base64};

/// Issuers have a handful of keys. A token without a key id costs one verification for each.
const KEYS_MAX: usize = 64;
/// The smallest RSA modulus, 2048 bits (RFC 7518, section 3.3).
const RSA_BYTES_MIN: usize = 256;
/// The first byte of an uncompressed elliptic curve point (SEC 1).
const UNCOMPRESSED_POINT: u8 = 4;

/// The keys that verify tokens.
#[derive(Clone, Debug, Default)]
pub struct Keys(Vec<Key>);

/// Why a key set is unusable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JwksError {
    /// The document has another format.
    #[error(
        "not a JSON Web Key Set; the URL must be the issuer's jwks_uri, not its discovery document or home page"
    )]
    Malformed,
    /// No key can verify a signature.
    #[error(
        "the key set has no signing key of a supported type: RSA of at least 2048 bits, P-256, P-384, P-521 or Ed25519"
    )]
    Empty,
}

#[derive(Clone, Debug)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the key may be used with, if the issuer names one.
    algorithm: Option<Algorithm>,
    material: Material,
}

#[derive(Clone, Debug)]
enum Material {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// A point on a curve. Each curve has one algorithm.
    Curve(Algorithm, Vec<u8>),
}

/// The supported signature algorithms. `none` and the HMAC algorithms are deliberately absent (RFC 8725).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Algorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    Es512,
    Ed25519,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Value>,
}

#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    #[serde(rename = "use")]
    usage: Option<String>,
    alg: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl Keys {
    /// Parses a key set. Symmetric keys are skipped, because anyone who can read them could sign tokens.
    pub fn read(text: &[u8]) -> Result<Self, JwksError> {
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        // The parser's error is dropped: it may quote the document, which may be a token or a private key.
        let set: KeySet = serde_json::from_slice(text).map_err(|_| JwksError::Malformed)?;
        let keys = set.keys.into_iter().filter_map(|key| Key::from_jwk(serde_json::from_value(key).ok()?));
        let keys: Vec<Key> = keys.take(KEYS_MAX).collect();
        if keys.is_empty() { Err(JwksError::Empty) } else { Ok(Self(keys)) }
    }

    /// The key id in the token's header, if the set has no key with that id.
    pub fn missing_key_id(&self, token: &str) -> Option<String> {
        let header = Jws::parse(token)?.header;
        Algorithm::named(&header.alg)?;
        header.kid.filter(|id| !self.0.iter().any(|key| key.id.as_ref() == Some(id)))
    }

    /// Verifies the signature with the key that the header names, or with each key if it names none.
    pub(super) fn verify(&self, token: &Jws<'_>) -> Result<(), TokenError> {
        let header = &token.header;
        let algorithm = Algorithm::named(&header.alg).ok_or(TokenError::Malformed)?;
        let mut error = TokenError::UnknownKey;
        for key in self.0.iter().filter(|key| header.kid.is_none() || key.id == header.kid) {
            match key.verify(algorithm, token.signed.as_bytes(), &token.signature) {
                Some(true) => return Ok(()),
                Some(false) if header.nonce.is_some() => error = TokenError::ForMicrosoftGraph,
                Some(false) => error = TokenError::Signature,
                None => {}
            }
        }
        Err(error)
    }
}

impl Key {
    fn from_jwk(jwk: Jwk) -> Option<Self> {
        if jwk.usage.as_ref().is_some_and(|usage| usage != "sig") {
            return None;
        }
        let algorithm = match jwk.alg.as_deref() {
            None | Some("") => None,
            Some(name) => Some(Algorithm::named(name)?),
        };
        let material = match (jwk.kty.as_str(), jwk.crv.as_deref()) {
            ("RSA", _) => {
                let n = unsigned(&jwk.n?).filter(|n| n.len() >= RSA_BYTES_MIN)?;
                Material::Rsa(RsaPublicKeyComponents { n, e: unsigned(&jwk.e?)? })
            }
            ("EC", Some("P-256")) => Material::Curve(Algorithm::Es256, point(&jwk, 32)?),
            ("EC", Some("P-384")) => Material::Curve(Algorithm::Es384, point(&jwk, 48)?),
            ("EC", Some("P-521")) => Material::Curve(Algorithm::Es512, point(&jwk, 66)?),
            ("OKP", Some("Ed25519")) => Material::Curve(Algorithm::Ed25519, decode_base64(&jwk.x?)?),
            _ => return None,
        };
        Some(Self { id: jwk.kid, algorithm, material })
    }

    /// Whether the signature is valid; `None` if the key is not for this algorithm.
    fn verify(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> Option<bool> {
        if self.algorithm.is_some_and(|own| own != algorithm) {
            return None;
        }
        let verified = match &self.material {
            Material::Rsa(key) => key.verify(algorithm.rsa()?, message, signature),
            Material::Curve(own, point) if *own == algorithm => {
                UnparsedPublicKey::new(algorithm.curve()?, point).verify(message, signature)
            }
            Material::Curve(..) => return None,
        };
        Some(verified.is_ok())
    }
}

impl Algorithm {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "RS256" => Self::Rs256,
            "RS384" => Self::Rs384,
            "RS512" => Self::Rs512,
            "PS256" => Self::Ps256,
            "PS384" => Self::Ps384,
            "PS512" => Self::Ps512,
            "ES256" => Self::Es256,
            "ES384" => Self::Es384,
            "ES512" => Self::Es512,
            "EdDSA" | "Ed25519" => Self::Ed25519,
            _ => return None,
        })
    }

    fn rsa(self) -> Option<&'static RsaParameters> {
        Some(match self {
            Self::Rs256 => &signature::RSA_PKCS1_2048_8192_SHA256,
            Self::Rs384 => &signature::RSA_PKCS1_2048_8192_SHA384,
            Self::Rs512 => &signature::RSA_PKCS1_2048_8192_SHA512,
            Self::Ps256 => &signature::RSA_PSS_2048_8192_SHA256,
            Self::Ps384 => &signature::RSA_PSS_2048_8192_SHA384,
            Self::Ps512 => &signature::RSA_PSS_2048_8192_SHA512,
            _ => return None,
        })
    }

    fn curve(self) -> Option<&'static dyn VerificationAlgorithm> {
        Some(match self {
            Self::Es256 => &signature::ECDSA_P256_SHA256_FIXED,
            Self::Es384 => &signature::ECDSA_P384_SHA384_FIXED,
            Self::Es512 => &signature::ECDSA_P521_SHA512_FIXED,
            Self::Ed25519 => &signature::ED25519,
            _ => return None,
        })
    }
}

/// Decodes a big-endian number and drops its leading zeros. Java's `BigInteger.toByteArray` adds one as a sign.
fn unsigned(text: &str) -> Option<Vec<u8>> {
    Some(decode_base64(text)?.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// Encodes a key's point with coordinates of `width` bytes. Java issuers may publish them longer or shorter.
fn point(jwk: &Jwk, width: usize) -> Option<Vec<u8>> {
    let mut point = vec![UNCOMPRESSED_POINT];
    for coordinate in [&jwk.x, &jwk.y] {
        let digits = unsigned(coordinate.as_ref()?)?;
        point.extend(std::iter::repeat_n(0, width.checked_sub(digits.len())?));
        point.extend(digits);
    }
    Some(point)
}
