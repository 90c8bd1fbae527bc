//! RSASSA-PSS keys and signatures (RFC 4055), as far as rustls lacks them.
//!
//! rustls supports PSS signatures by ordinary RSA keys, with a salt as long as the hash. This module adds other salt
//! lengths on certificates, and keys of the type RSASSA-PSS. Those keys use the `rsa_pss_pss_*` signature schemes,
//! which rustls negotiates only in TLS 1.3.

use std::sync::Arc;

use aws_lc_rs::signature::{
    RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RsaParameters,
    RsaPssSaltLength, VerificationAlgorithm,
};
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use crate::der::{EXPLICIT, Reader};
use crate::oids::{RSA, RSA_PSS, SHA256, SHA384, SHA512};

/// The salt length if the parameters omit it.
const SALT_BYTES_DEFAULT: u32 = 20;

struct Hash {
    oid: &'static str,
    verifier: &'static RsaParameters,
    /// `rsa_pss_pss_*`.
    scheme: SignatureScheme,
    /// `rsa_pss_rsae_*`, which produces the same signatures with an ordinary RSA key.
    rsa_scheme: SignatureScheme,
}

static HASHES: [Hash; 3] = [
    Hash {
        oid: SHA256,
        verifier: &RSA_PSS_2048_8192_SHA256,
        scheme: SignatureScheme::Unknown(0x0809),
        rsa_scheme: SignatureScheme::RSA_PSS_SHA256,
    },
    Hash {
        oid: SHA384,
        verifier: &RSA_PSS_2048_8192_SHA384,
        scheme: SignatureScheme::Unknown(0x080a),
        rsa_scheme: SignatureScheme::RSA_PSS_SHA384,
    },
    Hash {
        oid: SHA512,
        verifier: &RSA_PSS_2048_8192_SHA512,
        scheme: SignatureScheme::Unknown(0x080b),
        rsa_scheme: SignatureScheme::RSA_PSS_SHA512,
    },
];

/// The hash and salt length of a PSS signature.
pub(crate) struct Parameters {
    hash: &'static Hash,
    salt: RsaPssSaltLength,
}

impl Parameters {
    /// Parses the content of an algorithm identifier. Returns `None` unless it is PSS with a supported hash.
    pub(crate) fn from_algorithm(algorithm: &[u8]) -> Option<Self> {
        let mut algorithm = Reader(algorithm);
        algorithm.oid().filter(|oid| oid == RSA_PSS)?;
        let mut parameters = algorithm.sequence()?;
        let (hash, _) = parameters.enter(EXPLICIT)?.algorithm()?;
        // The mask generation function must use the same hash; otherwise verification fails.
        parameters.enter(EXPLICIT + 1)?;
        let salt = parameters.enter(EXPLICIT + 2).map_or(Some(SALT_BYTES_DEFAULT), |mut it| it.number())?;
        let hash = HASHES.iter().find(|it| it.oid == hash)?;
        Some(Self { hash, salt: RsaPssSaltLength::Custom(salt.try_into().ok()?) })
    }

    /// Returns the parameters of an `rsa_pss_pss_*` scheme.
    pub(crate) fn from_scheme(scheme: SignatureScheme) -> Option<Self> {
        HASHES.iter().find(|it| it.scheme == scheme).map(|hash| Self { hash, salt: RsaPssSaltLength::Digest })
    }

    /// Verifies a signature with a PKCS#1 public key.
    pub(crate) fn verify(&self, key: &[u8], message: &[u8], signature: &[u8]) -> bool {
        self.hash.verifier.copy_with_pss_salt_length(self.salt).verify_sig(key, message, signature).is_ok()
    }
}

/// Returns the `rsa_pss_pss_*` signature schemes.
pub(crate) fn schemes() -> impl Iterator<Item = SignatureScheme> {
    HASHES.iter().map(|hash| hash.scheme)
}

/// Whether the content of an algorithm identifier denotes an RSASSA-PSS key.
pub(crate) fn is_pss(key_type: &[u8]) -> bool {
    Reader(key_type).oid().is_some_and(|oid| oid == RSA_PSS)
}

/// Whether the content of an algorithm identifier denotes either type of RSA key.
pub(crate) fn is_rsa(key_type: &[u8]) -> bool {
    Reader(key_type).oid().is_some_and(|oid| oid == RSA || oid == RSA_PSS)
}

/// Converts a PKCS#8 key of the type RSASSA-PSS to an ordinary RSA key.
pub(crate) fn as_rsa_key(key: &PrivateKeyDer<'_>) -> Option<PrivateKeyDer<'static>> {
    let mut key = Reader(key.secret_der()).sequence()?;
    key.number()?;
    key.algorithm().filter(|(oid, _)| oid == RSA_PSS)?;
    Some(PrivateKeyDer::Pkcs1(key.octets()?.into()))
}

/// An RSA key that signs for a certificate of the type RSASSA-PSS.
#[derive(Debug)]
pub(crate) struct PssKey {
    rsa: Arc<dyn SigningKey>,
    /// The only scheme that the certificate permits, if it restricts the hash.
    only: Option<SignatureScheme>,
}

impl PssKey {
    /// `key_type` is the content of the algorithm identifier of the certificate's key.
    pub(crate) fn new(rsa: Arc<dyn SigningKey>, key_type: &[u8]) -> Self {
        Self { rsa, only: Parameters::from_algorithm(key_type).map(|it| it.hash.scheme) }
    }
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let mut permitted = HASHES.iter().filter(|it| self.only.is_none_or(|only| only == it.scheme));
        let hash = permitted.find(|it| offered.contains(&it.scheme))?;
        Some(Box::new(PssSigner { rsa: self.rsa.choose_scheme(&[hash.rsa_scheme])?, scheme: hash.scheme }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        None
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct PssSigner {
    rsa: Box<dyn Signer>,
    scheme: SignatureScheme,
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.rsa.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
