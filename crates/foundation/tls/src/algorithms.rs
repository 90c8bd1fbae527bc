//! Names of weak and unsupported algorithms, for error messages.
//!
//! Nothing here decides whether a certificate is accepted. These functions explain a rejection afterwards.

use x509_parser::prelude::X509Certificate;

use crate::der::{INTEGER, Reader};
use crate::oids::{RSA, RSA_PSS};
use crate::signatures;

const EC: &str = "1.2.840.10045.2.1";
/// P-256, P-384 and P-521.
const CURVES: [&str; 3] = ["1.2.840.10045.3.1.7", "1.3.132.0.34", "1.3.132.0.35"];

const UNSUPPORTED_KEYS: [(&str, &str); 8] = [
    ("1.2.840.10040.4.1", "DSA"),
    ("1.3.101.113", "Ed448"),
    ("1.3.132.0.10", "EC secp256k1"),
    ("1.2.840.10045.3.1.1", "EC P-192"),
    ("1.3.132.0.33", "EC P-224"),
    ("1.3.36.3.3.2.8.1.1.7", "EC brainpoolP256r1"),
    ("1.3.36.3.3.2.8.1.1.11", "EC brainpoolP384r1"),
    ("1.3.36.3.3.2.8.1.1.13", "EC brainpoolP512r1"),
];

const UNSUPPORTED_SIGNATURES: [(&str, &str); 10] = [
    ("1.2.840.113549.1.1.2", "MD2 (MD2withRSA)"),
    ("1.2.840.113549.1.1.4", "MD5 (MD5withRSA)"),
    ("1.2.840.113549.1.1.5", "SHA-1 (SHA1withRSA)"),
    ("1.3.14.3.2.29", "SHA-1 (SHA1withRSA)"),
    ("1.2.840.10045.4.1", "SHA-1 (SHA1withECDSA)"),
    ("1.2.840.10040.4.3", "SHA-1 (SHA1withDSA)"),
    ("1.2.840.113549.1.1.14", "SHA-224 (SHA224withRSA)"),
    ("1.2.840.10045.4.3.1", "SHA-224 (SHA224withECDSA)"),
    ("2.16.840.1.101.3.4.3.2", "DSA (SHA256withDSA)"),
    ("1.3.101.113", "Ed448"),
];

/// Describes the key of a certificate if it is weak or unsupported.
pub(crate) fn key_problem(certificate: &X509Certificate<'_>) -> Option<String> {
    let (key_type, key) = signatures::key_parts(certificate.public_key().raw)?;
    let mut key_type = Reader(key_type);
    let name = match key_type.oid()?.as_str() {
        RSA | RSA_PSS => format!("RSA {}", modulus_bits(key).filter(|bits| !(2048..=8192).contains(bits))?),
        EC => match key_type.oid() {
            None => "EC with explicit curve parameters".to_owned(),
            Some(curve) if CURVES.contains(&curve.as_str()) => return None,
            Some(curve) => find(&UNSUPPORTED_KEYS, &curve).map_or(format!("EC {curve}"), str::to_owned),
        },
        other => find(&UNSUPPORTED_KEYS, other)?.to_owned(),
    };
    Some(format!(
        "has a key of the type {name}, which is not supported; use RSA with 2048 to 8192 bits, EC with the named \
         curve P-256, P-384 or P-521, or Ed25519"
    ))
}

/// Describes the signature on a certificate if it is weak or unsupported.
pub(crate) fn signature_problem(certificate: &X509Certificate<'_>) -> Option<String> {
    let name = find(&UNSUPPORTED_SIGNATURES, &certificate.signature_algorithm.algorithm.to_id_string())?;
    Some(format!("is signed with {name}, which is not supported; reissue it with SHA-256 or stronger"))
}

fn find(table: &[(&str, &'static str)], oid: &str) -> Option<&'static str> {
    table.iter().find(|(known, _)| *known == oid).map(|(_, name)| *name)
}

fn modulus_bits(key: &[u8]) -> Option<usize> {
    let modulus = Reader(key).sequence()?.read(INTEGER)?;
    let start = modulus.iter().position(|byte| *byte != 0)?;
    Some((modulus.len() - start) * 8 - modulus[start].leading_zeros() as usize)
}
