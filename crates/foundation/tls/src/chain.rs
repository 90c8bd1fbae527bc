//! Validation of certificate chains that Java accepts and webpki rejects.
//!
//! These include version 1 certificates and CA certificates used by a server or client, both of which Kafka's
//! documentation had operators create. Others are critical certificate policies, `anyExtendedKeyUsage`,
//! RSASSA-PSS, and issuer names in another string type than the CA's subject. webpki validates all other
//! chains.
//!
//! The checks follow RFC 5280. An unknown critical extension rejects the chain. Name constraints are not implemented
//! here, so an intermediate CA that has them is never used.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use x509_parser::oid_registry::{OID_X509_EXT_EXTENDED_KEY_USAGE, OID_X509_EXT_KEY_USAGE};
use x509_parser::prelude::{ASN1Time, FromDer, ParsedExtension, X509Certificate, X509Version};

use crate::der::{Reader, SEQUENCE};
use crate::names;
use crate::revocation::RevocationList;
use crate::signatures::{self, Signer};

/// Intermediate certificates on one path.
const INTERMEDIATES_MAX: usize = 5;
/// Certificates from the peer that are considered as issuers; bounds the number of signature checks.
pub(crate) const CANDIDATES_MAX: usize = 16;

/// The role in which a certificate is presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usage {
    Server,
    Client,
}

/// The trusted certificates and the revocation lists.
#[derive(Clone, Copy)]
pub(crate) struct Trusted<'a> {
    pub(crate) certificates: &'a [CertificateDer<'static>],
    pub(crate) revoked: &'a [RevocationList],
}

/// Whether a trusted certificate may issue others. As in Java, version 3 requires the CA flag.
///
/// webpki accepts none of these as the certificate of a server or client.
pub(crate) fn may_sign(certificate: &[u8]) -> bool {
    parse(certificate).is_ok_and(|it| it.version() != X509Version::V3 || it.is_ca())
}

/// Whether the extended key usage, if there is one, includes `usage`.
pub(crate) fn allows(certificate: &X509Certificate<'_>, usage: Usage) -> bool {
    let Ok(extension) = certificate.extended_key_usage() else { return false };
    extension
        .map(|it| it.value)
        .is_none_or(|it| it.any || if usage == Usage::Server { it.server_auth } else { it.client_auth })
}

/// Searches for a valid path from the peer's certificate to a trusted CA.
pub(crate) fn verify(
    end_entity: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    trusted: Trusted<'_>,
    now: UnixTime,
    usage: Usage,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> Result<(), CertificateError> {
    // Like Java, ignore the constraints of a trusted CA if only this module can check the certificate.
    let ignores_root_constraints = may_sign(end_entity);
    let is_unconstrained = |issuer: &&CertificateDer<'_>| {
        parse(issuer).is_ok_and(|it| matches!(it.name_constraints(), Ok(None)) && allows(&it, usage))
    };
    let mut current = end_entity;
    for depth in 0..=INTERMEDIATES_MAX {
        let parsed = parse(current)?;
        check(&parsed, depth, now, usage)?;
        let is_issuer = |issuer: &&CertificateDer<'_>| {
            is_named_as_issuer(issuer, &parsed) && has_signed(issuer, current, algorithms)
        };
        let mut roots = trusted.certificates.iter().filter(is_issuer);
        let root = roots.find(|it| may_sign(it) && (ignores_root_constraints || is_unconstrained(it)));
        let mut others =
            intermediates.iter().take(CANDIDATES_MAX).filter(|it| *it != current).filter(is_unconstrained);
        let issuer = root.or_else(|| others.find(is_issuer)).ok_or(CertificateError::UnknownIssuer)?;
        if trusted.revoked.iter().any(|list| has_revoked(issuer, &parsed, list, algorithms)) {
            return Err(CertificateError::Revoked);
        }
        if root.is_some() {
            return Ok(());
        }
        current = issuer;
    }
    Err(CertificateError::UnknownIssuer)
}

pub(crate) fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    X509Certificate::from_der(certificate)
        .map(|(_, parsed)| parsed)
        .map_err(|_| CertificateError::BadEncoding)
}

/// Returns the earliest expiry time of these certificates, in seconds since 1970.
pub(crate) fn earliest_expiry(chain: &[CertificateDer<'_>]) -> Option<i64> {
    chain.iter().filter_map(|it| Some(parse(it).ok()?.validity().not_after.timestamp())).min()
}

/// Whether the subject of `issuer` is the issuer name of `certificate`.
pub(crate) fn is_named_as_issuer(issuer: &[u8], certificate: &X509Certificate<'_>) -> bool {
    parse(issuer).is_ok_and(|issuer| names::are_equal(issuer.subject(), certificate.issuer()))
}

/// Whether the key of `issuer` signed `certificate`.
pub(crate) fn has_signed(
    issuer: &[u8],
    certificate: &[u8],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    parse(issuer).is_ok_and(|issuer| signatures::has_signed(issuer.public_key().raw, certificate, algorithms))
}

/// Checks the validity period and extensions of one certificate. The end entity has depth 0.
fn check(
    certificate: &X509Certificate<'_>,
    depth: usize,
    now: UnixTime,
    usage: Usage,
) -> Result<(), CertificateError> {
    let now = i64::try_from(now.as_secs()).ok().and_then(|now| ASN1Time::from_timestamp(now).ok());
    let now = now.ok_or(CertificateError::BadEncoding)?;
    if now < certificate.validity().not_before {
        return Err(CertificateError::NotValidYet);
    }
    if now > certificate.validity().not_after {
        return Err(CertificateError::Expired);
    }
    let mut may_issue = false;
    for extension in certificate.extensions() {
        let is_usage = [OID_X509_EXT_KEY_USAGE, OID_X509_EXT_EXTENDED_KEY_USAGE].contains(&extension.oid);
        match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(it) => {
                may_issue = it.ca && it.path_len_constraint.is_none_or(|length| depth <= length as usize + 1);
            }
            ParsedExtension::KeyUsage(it) if depth > 0 && !it.key_cert_sign() => {
                return Err(CertificateError::InvalidPurpose);
            }
            ParsedExtension::KeyUsage(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::SubjectAlternativeName(_) => {}
            _ if is_usage => return Err(CertificateError::BadEncoding),
            _ if extension.critical => return Err(CertificateError::UnhandledCriticalExtension),
            _ => {}
        }
    }
    let is_permitted = if depth == 0 { allows(certificate, usage) } else { may_issue };
    if is_permitted { Ok(()) } else { Err(CertificateError::InvalidPurpose) }
}

/// Whether `list` was signed by `issuer` and contains `certificate`.
fn has_revoked(
    issuer: &[u8],
    certificate: &X509Certificate<'_>,
    list: &RevocationList,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    let Ok(issuer) = parse(issuer) else { return false };
    let mut names = [issuer.subject(), certificate.issuer()].into_iter();
    names.any(|name| {
        Reader(name.as_raw()).read(SEQUENCE).is_some_and(|name| {
            let signer = Signer { name, key: issuer.public_key().raw };
            list.has_revoked(certificate.raw_serial(), &signer, algorithms)
        })
    })
}
