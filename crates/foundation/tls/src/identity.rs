//! A private key with its certificate chain, and the choice among several in one key store.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};

use crate::chain::{self, Usage};
use crate::pss::{self, PssKey};
use crate::{algorithms, names, signatures, suites};

/// A private key and its certificate chain, which starts with the key's own certificate.
pub(crate) struct Identity {
    key: Arc<dyn SigningKey>,
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

impl Identity {
    /// Finds the key's certificate among `certificates`, which may be in any order, and appends its issuers.
    pub(crate) fn new(
        key: PrivateKeyDer<'static>,
        certificates: &[CertificateDer<'static>],
    ) -> Result<Self, String> {
        let key = suites::provider().key_provider.load_private_key(pss::as_rsa_key(&key).unwrap_or(key));
        let key = key.map_err(|_| unusable_key(certificates))?;
        let public_key = key.public_key().ok_or("its private key has no public key")?;
        let (_, bits) = signatures::key_parts(&public_key).ok_or("its public key is malformed")?;
        let own = certificates.iter().find_map(|certificate| {
            let parsed = chain::parse(certificate).ok()?;
            let (key_type, found) = signatures::key_parts(parsed.tbs_certificate.subject_pki.raw)?;
            (found == bits).then_some((certificate, key_type))
        });
        let (own, key_type) = own.ok_or("its private key does not belong to any of its certificates")?;
        let key =
            if pss::is_pss(key_type) { Arc::new(PssKey::new(key.clone(), key_type)) } else { key.clone() };
        Ok(Self { key, chain: with_issuers(own, certificates) })
    }

    /// Orders the identities of one key store: first those meant for `usage`, and CA keys last.
    pub(crate) fn rank(&self, usage: Usage) -> impl Ord + use<> {
        chain::parse(&self.chain[0]).map_or((true, true), |it| (!chain::allows(&it, usage), it.is_ca()))
    }

    /// Whether the key is of the type RSASSA-PSS.
    pub(crate) fn is_pss(&self) -> bool {
        self.key.choose_scheme(&pss::schemes().collect::<Vec<_>>()).is_some()
    }

    /// Returns a resolver that always presents this identity.
    pub(crate) fn resolver(self) -> Arc<SingleCertAndKey> {
        Arc::new(CertifiedKey::new(self.chain, self.key).into())
    }

    /// Describes a signature that other Kastle nodes reject, although Java clients may accept it.
    pub(crate) fn weak_signature(&self) -> Option<String> {
        self.chain.iter().find_map(|certificate| {
            let parsed = chain::parse(certificate).ok().filter(|it| it.subject() != it.issuer())?;
            let problem = algorithms::signature_problem(&parsed)?;
            Some(format!("the certificate {} {problem}", names::subject(certificate)?))
        })
    }
}

/// The identities that a client can present, in order of preference.
#[derive(Debug)]
pub(crate) struct ClientIdentities(Vec<Arc<CertifiedKey>>);

impl ClientIdentities {
    pub(crate) fn new(mut identities: Vec<Identity>) -> Self {
        identities.sort_by_cached_key(|identity| identity.rank(Usage::Client));
        Self(identities.into_iter().map(|it| Arc::new(CertifiedKey::new(it.chain, it.key))).collect())
    }
}

impl ResolvesClientCert for ClientIdentities {
    /// Prefers a chain with an issuer that the server names, as Java does. Otherwise the server decides on the first.
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_named = |it: &CertificateDer<'_>| {
            chain::parse(it).is_ok_and(|it| issuers.contains(&it.issuer().as_raw()))
        };
        let usable = || self.0.iter().filter(|it| it.key.choose_scheme(schemes).is_some());
        usable().find(|it| it.cert.iter().any(is_named)).or_else(|| usable().next()).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

/// Builds the chain from `own` towards its root. Certificates that are not part of it are dropped.
fn with_issuers(
    own: &CertificateDer<'static>,
    certificates: &[CertificateDer<'static>],
) -> Vec<CertificateDer<'static>> {
    let algorithms = suites::provider().signature_verification_algorithms.all;
    let mut ordered = vec![own];
    let mut index = 0;
    while let Some(&current) = ordered.get(index) {
        index += 1;
        let Ok(parsed) = chain::parse(current) else { continue };
        let named: Vec<_> = certificates.iter().filter(|it| chain::is_named_as_issuer(it, &parsed)).collect();
        let verified: Vec<_> =
            named.iter().copied().filter(|it| chain::has_signed(it, current, algorithms)).collect();
        // A cross-signed CA has several certificates. If the signature algorithm is unsupported, the name must do.
        for issuer in if verified.is_empty() { named } else { verified } {
            if !ordered.contains(&issuer) {
                ordered.push(issuer);
            }
        }
    }
    ordered.into_iter().cloned().collect()
}

/// Explains a private key that cannot be loaded by the key type of its certificate, so nothing secret is described.
fn unusable_key(certificates: &[CertificateDer<'_>]) -> String {
    let problem = certificates.iter().find_map(|it| algorithms::key_problem(&chain::parse(it).ok()?));
    problem.map_or_else(
        || "its private key is malformed or of an unsupported type".to_owned(),
        |problem| format!("its certificate {problem}"),
    )
}
