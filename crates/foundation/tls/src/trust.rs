//! Verification of server and client certificates against a truststore, with the same results as Java.
//!
//! A certificate that is itself in the truststore needs no issuer. Any other chain is validated by webpki and, if webpki
//! rejects it for a reason other than revocation, by [`chain`].

use std::fmt;
use std::sync::Arc;

use config_types::TlsConfig;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, ProtocolVersion,
    RootCertStore, SignatureScheme,
};
use webpki::{Cert, EndEntityCert, KeyUsage, VerifiedPath};

use crate::chain::{self, Usage};
use crate::revocation::RevocationList;
use crate::signatures::{self, Signer};
use crate::{TlsError, algorithms, hosts, names, pss, revocation, stores};

/// The error for a revoked certificate.
pub(crate) const REVOKED: Error = Error::InvalidCertificate(CertificateError::Revoked);

/// Size of the accepted issuer names in a certificate request. Java rejects handshake messages above 32 KiB.
const ISSUER_HINT_BYTES_MAX: usize = 30_000;

/// A set of trusted certificates.
#[derive(Clone, Debug)]
pub struct Trust {
    trusted: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    /// Revocation lists for client certificates.
    revoked: Vec<RevocationList>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// Trusts these certificates, and those issued by the CAs among them.
    pub fn new(trusted: Vec<CertificateDer<'static>>, provider: &CryptoProvider) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().filter(|it| chain::may_sign(it)).cloned());
        let algorithms = provider.signature_verification_algorithms;
        Self { trusted, roots: Arc::new(roots), revoked: Vec::new(), algorithms }
    }

    /// Trusts the CAs of the operating system.
    pub(crate) fn from_system(provider: &CryptoProvider) -> Self {
        Self::new(rustls_native_certs::load_native_certs().certs, provider)
    }

    /// Returns a verifier for servers. With `checks_host`, it also verifies the host name.
    pub fn server_verifier(self, checks_host: bool) -> Arc<dyn ServerCertVerifier> {
        Arc::new(ServerVerifier { trust: self, checks_host })
    }

    /// Returns a verifier for clients. With `is_mandatory`, every client must present a certificate.
    pub(crate) fn client_verifier(self, is_mandatory: bool) -> Arc<dyn ClientCertVerifier> {
        Arc::new(ClientVerifier { issuer_hints: self.issuer_hints(), trust: self, is_mandatory })
    }

    /// Java and Go clients present only a certificate whose issuer the server names, or any if it names none.
    fn issuer_hints(&self) -> Vec<DistinguishedName> {
        let mut names = Vec::new();
        for certificate in &self.trusted {
            let Ok(parsed) = chain::parse(certificate) else { continue };
            names.push(parsed.subject().as_raw().to_vec());
            if !parsed.is_ca() {
                names.push(parsed.issuer().as_raw().to_vec());
            }
        }
        names.sort();
        names.dedup();
        if names.iter().map(|name| name.len() + 2).sum::<usize>() > ISSUER_HINT_BYTES_MAX {
            return Vec::new();
        }
        names.into_iter().map(DistinguishedName::from).collect()
    }

    fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        usage: Usage,
    ) -> Result<(), CertificateError> {
        let is_trusted_itself = self.trusted.iter().any(|trusted| trusted == end_entity);
        if !is_trusted_itself || usage == Usage::Client && !self.revoked.is_empty() {
            match self.verify_chain(end_entity, intermediates, now, usage) {
                // A certificate in the truststore needs no valid chain, but its issuer can still revoke it.
                Err(CertificateError::Revoked) => return Err(CertificateError::Revoked),
                Err(error) if !is_trusted_itself => {
                    return Err(self.algorithm_problem(end_entity, intermediates).unwrap_or(error));
                }
                _ => {}
            }
        }
        check_key(end_entity)
    }

    fn verify_chain(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        usage: Usage,
    ) -> Result<(), CertificateError> {
        // webpki's own revocation check picks a list by issuer name, and fails if another CA of that name signed it.
        let check_revoked = |path: &VerifiedPath<'_>| match usage == Usage::Client && self.is_revoked(path) {
            true => Err(webpki::Error::CertRevoked),
            false => Ok(()),
        };
        let purpose = if usage == Usage::Server { KeyUsage::server_auth() } else { KeyUsage::client_auth() };
        let (algorithms, roots) = (self.algorithms.all, &self.roots.roots);
        let result = EndEntityCert::try_from(end_entity).and_then(|it| {
            it.verify_for_usage(algorithms, roots, intermediates, now, purpose, None, Some(&check_revoked))
                .map(drop)
        });
        let error = match result {
            Ok(()) => return Ok(()),
            Err(webpki::Error::CertRevoked) => return Err(CertificateError::Revoked),
            Err(error) => error,
        };
        let trusted = chain::Trusted { certificates: &self.trusted, revoked: &self.revoked };
        let result = chain::verify(end_entity, intermediates, trusted, now, usage, algorithms);
        result.map_err(|other| most_specific(error, other, usage))
    }

    /// Whether a certificate on the path was revoked by its issuer.
    fn is_revoked(&self, path: &VerifiedPath<'_>) -> bool {
        if self.revoked.is_empty() {
            return false;
        }
        let intermediates = || path.intermediate_certificates();
        let root = (path.anchor().subject.as_ref(), webpki::spki_for_anchor(path.anchor()));
        let issuers = intermediates().map(|it| (it.subject(), it.subject_public_key_info())).chain([root]);
        let issued = std::iter::once::<&Cert<'_>>(path.end_entity()).chain(intermediates());
        issued.zip(issuers).any(|(issued, (name, key))| {
            let signer = Signer { name, key: &key };
            self.revoked.iter().any(|list| list.has_revoked(issued.serial(), &signer, self.algorithms.all))
        })
    }

    /// Names the weak or unsupported algorithm on a rejected path, if there is one.
    fn algorithm_problem(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Option<CertificateError> {
        let mut current = end_entity;
        for _ in 0..chain::CANDIDATES_MAX {
            let parsed = chain::parse(current).ok()?;
            if let Some(problem) = algorithms::key_problem(&parsed).or(algorithms::signature_problem(&parsed))
            {
                return Some(explained(current, &problem));
            }
            let is_issuer =
                |it: &&CertificateDer<'_>| *it != current && chain::is_named_as_issuer(it, &parsed);
            // The signature on a trusted certificate is never checked.
            if let Some(root) = self.trusted.iter().find(is_issuer) {
                return check_key(root).err();
            }
            current = intermediates.iter().take(chain::CANDIDATES_MAX).find(is_issuer)?;
        }
        None
    }

    fn schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes().into_iter().chain(pss::schemes()).collect()
    }
}

/// Loads `ssl.truststore.*`, or the CAs of the operating system if it is not set.
pub(crate) fn read(config: &TlsConfig, provider: &CryptoProvider) -> Result<Trust, TlsError> {
    let revoked = config.crl.as_deref().map(revocation::read).transpose()?.unwrap_or_default();
    let trust = match &config.truststore {
        Some(store) => Trust::new(stores::trusted(store)?, provider),
        None => Trust::from_system(provider),
    };
    Ok(Trust { revoked, ..trust })
}

/// Rejects a weak or unsupported key by name, rather than later as an invalid signature.
fn check_key(certificate: &[u8]) -> Result<(), CertificateError> {
    let problem = algorithms::key_problem(&chain::parse(certificate)?);
    problem.map_or(Ok(()), |problem| Err(explained(certificate, &problem)))
}

/// Chooses between the errors of webpki and of [`chain`].
fn most_specific(
    webpki_error: webpki::Error,
    chain_error: CertificateError,
    usage: Usage,
) -> CertificateError {
    match (webpki_error, chain_error) {
        (_, CertificateError::Revoked) => CertificateError::Revoked,
        (webpki::Error::CertExpired { time, not_after }, _) => {
            CertificateError::ExpiredContext { time, not_after }
        }
        (webpki::Error::CertNotValidYet { time, not_before }, _) => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        (
            webpki::Error::RequiredEkuNotFoundContext(_),
            CertificateError::InvalidPurpose | CertificateError::UnknownIssuer,
        ) => {
            let required = if usage == Usage::Server { "serverAuth" } else { "clientAuth" };
            other(format!("the extended key usage of the certificate or its CA does not include {required}"))
        }
        (webpki::Error::NameConstraintViolation, _) => {
            other("the certificate violates the name constraints of its CA".to_owned())
        }
        (_, error) => error,
    }
}

fn explained(certificate: &[u8], problem: &str) -> CertificateError {
    other(format!("the certificate {} {problem}", names::subject(certificate).unwrap_or_default()))
}

fn other(message: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Rejection(message))))
}

/// A reason for which rustls has no error variant.
#[derive(thiserror::Error)]
#[error("{0}")]
struct Rejection(String);

/// rustls displays a custom certificate error through `Debug`.
impl fmt::Debug for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Debug)]
struct ServerVerifier {
    trust: Trust,
    checks_host: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify(end_entity, intermediates, now, Usage::Server)?;
        if self.checks_host {
            hosts::verify(end_entity, intermediates, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify_handshake(
            message,
            certificate,
            signed,
            ProtocolVersion::TLSv1_2,
            &self.trust.algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify_handshake(
            message,
            certificate,
            signed,
            ProtocolVersion::TLSv1_3,
            &self.trust.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.schemes()
    }
}

#[derive(Debug)]
struct ClientVerifier {
    trust: Trust,
    issuer_hints: Vec<DistinguishedName>,
    is_mandatory: bool,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuer_hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(end_entity, intermediates, now, Usage::Client)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify_handshake(
            message,
            certificate,
            signed,
            ProtocolVersion::TLSv1_2,
            &self.trust.algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify_handshake(
            message,
            certificate,
            signed,
            ProtocolVersion::TLSv1_3,
            &self.trust.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.schemes()
    }
}
