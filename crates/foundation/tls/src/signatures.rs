//! Verification of the signatures on certificates, revocation lists and handshakes.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::SignatureVerificationAlgorithm;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, ProtocolVersion, SignatureScheme,
};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::der::{Reader, SEQUENCE};
use crate::pss;

/// An ASN.1 NULL.
const NULL: &[u8] = &[0x05, 0x00];

/// The issuer of certificates and revocation lists.
pub(crate) struct Signer<'a> {
    /// The content of its subject.
    pub(crate) name: &'a [u8],
    /// Its `SubjectPublicKeyInfo`.
    pub(crate) key: &'a [u8],
}

/// Whether a certificate or revocation list has a valid signature by the `SubjectPublicKeyInfo` in `key`.
pub(crate) fn has_signed(
    key: &[u8],
    signed: &[u8],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    let Some((message, algorithm, signature)) = signed_parts(signed) else { return false };
    let Some((key_type, key)) = key_parts(key) else { return false };
    if let Some(parameters) = pss::Parameters::from_algorithm(algorithm) {
        return pss::is_rsa(key_type) && parameters.verify(key, message, signature);
    }
    // Older versions of `keytool` add a NULL parameter to ECDSA signature algorithms.
    let spellings = [algorithm, algorithm.strip_suffix(NULL).unwrap_or(algorithm)];
    algorithms
        .iter()
        .filter(|it| spellings.contains(&it.signature_alg_id().as_ref()))
        .filter(|it| it.public_key_alg_id().as_ref() == key_type)
        .any(|it| it.verify_signature(key, message, signature).is_ok())
}

/// Verifies that the peer signed the handshake with the key of its certificate.
///
/// The equivalent functions of rustls reject every certificate that webpki cannot parse, such as those of version 1.
pub(crate) fn verify_handshake(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
    version: ProtocolVersion,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    use SignatureScheme::{RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512};
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let (key_type, key) = key_parts(parsed.public_key().raw).ok_or(CertificateError::BadEncoding)?;
    let is_valid = if let Some(parameters) = pss::Parameters::from_scheme(signed.scheme) {
        pss::is_pss(key_type) && parameters.verify(key, message, signed.signature())
    } else {
        // TLS 1.3 forbids PKCS#1 signatures and binds each scheme to one curve, which is listed first.
        let is_tls13 = version == ProtocolVersion::TLSv1_3;
        let is_pkcs1 = matches!(signed.scheme, RSA_PKCS1_SHA256 | RSA_PKCS1_SHA384 | RSA_PKCS1_SHA512);
        let known = algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let known = known.filter(|_| !(is_tls13 && is_pkcs1));
        let (_, known) = known.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        known
            .iter()
            .take(if is_tls13 { 1 } else { usize::MAX })
            .filter(|it| it.public_key_alg_id().as_ref() == key_type)
            .any(|it| it.verify_signature(key, message, signed.signature()).is_ok())
    };
    if is_valid {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// Splits a `SubjectPublicKeyInfo` into the content of its algorithm identifier and the key.
pub(crate) fn key_parts(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut key = Reader(key).sequence()?;
    Some((key.read(SEQUENCE)?, key.bits()?))
}

/// Splits a certificate or revocation list into the signed bytes, the content of the algorithm and the signature.
pub(crate) fn signed_parts(signed: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let mut signed = Reader(signed).sequence()?;
    Some((signed.read_whole(SEQUENCE)?, signed.read(SEQUENCE)?, signed.bits()?))
}
