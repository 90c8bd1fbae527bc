//! The two CAs of a cluster: one for its nodes and the operator, and one for its users.
//!
//! A CA is renewed with a new key, which the old key certifies. Issued certificates include that cross-certificate,
//! and the bundle has both CAs. A peer with either bundle therefore accepts a certificate of either CA, so nodes and
//! clients can get their new files in any order, and a renewal never needs a running cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use base64::Engine;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use operator_resources::{Certificates, Kastle};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyUsagePurpose,
};
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

use crate::error::Error;
use crate::objects::{Objects, SECRET, name_of, typed};

const DAY: i64 = 24 * 3600;
const CA_VALIDITY: i64 = 3650 * DAY;
/// The time that clients have to load the new bundle before the old CA expires.
const CA_RENEW_BEFORE: i64 = 730 * DAY;
/// Certificates are valid from this long before they are issued, because clocks differ.
const CLOCK_SKEW_MAX: i64 = 3600;
/// The number of earlier CAs that stay trusted. Each adds a certificate to the chain, and verifiers limit its length.
const PREDECESSORS_MAX: usize = 3;

/// The keys of a Secret.
pub(crate) const CERTIFICATE: &str = "tls.crt";
pub(crate) const KEY: &str = "tls.key";
pub(crate) const BUNDLE: &str = "ca.crt";
const CHAIN: &str = "chain.crt";

/// The subjects that a CA certifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Cluster,
    Clients,
}

/// A CA with its key.
#[derive(Clone, PartialEq)]
pub struct Authority {
    own: Certificate,
    key_pem: String,
    /// The cross-certificates, newest first.
    chain: String,
    bundle: String,
    policy: Certificates,
}

/// A certificate chain with its private key.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyPair {
    /// The certificate, followed by the cross-certificates of its CA.
    pub certificate_pem: String,
    /// The key, in PKCS#8.
    pub key_pem: String,
}

/// The fields of a certificate that decide about its renewal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Certificate {
    pub(crate) not_after: i64,
    /// The DNS names and IP addresses.
    pub(crate) names: BTreeSet<String>,
    subject: Vec<u8>,
    issuer: Vec<u8>,
    pem: String,
}

impl Purpose {
    pub(crate) fn secret_name(self, cluster: &str) -> String {
        format!("{cluster}-{}-ca", self.as_str())
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Clients => "clients",
        }
    }
}

impl Authority {
    /// Reads the CA for the users of a cluster.
    pub async fn load_clients(client: &kube::Client, cluster: &Kastle) -> Result<Self, Error> {
        Self::load(client, cluster, Purpose::Clients).await
    }

    /// Returns the certificates to trust.
    pub fn bundle(&self) -> &str {
        &self.bundle
    }

    /// Issues a certificate for client authentication.
    pub fn issue_client(&self, common_name: &str, now: i64) -> Result<KeyPair, Error> {
        self.issue(common_name, &[], now)
    }

    /// Whether the first certificate in `pem` is unreadable, of another CA, or due under the cluster's policy.
    pub fn needs_renewal(&self, pem: &str, now: i64) -> bool {
        let Some(certificate) = certificates(pem).into_iter().next() else { return true };
        let is_due = now >= certificate.not_after - i64::from(self.policy.renew_before_days) * DAY;
        // A certificate never outlives its CA, so a new one may not last any longer.
        let gain = self.expiry(now) - certificate.not_after;
        certificate.issuer != self.own.subject || (is_due && gain >= DAY / 2) || gain < -DAY
    }

    pub(crate) async fn load(
        client: &kube::Client,
        cluster: &Kastle,
        purpose: Purpose,
    ) -> Result<Self, Error> {
        let objects = Objects::new(client, cluster.metadata.namespace.as_deref().unwrap_or_default());
        let name = purpose.secret_name(name_of(&cluster.metadata));
        let secret = objects.get(SECRET, &name).await?;
        let secret = secret.ok_or_else(|| Error::object(SECRET.name, &name, "it does not exist yet"))?;
        Self::from_secret(&typed(SECRET, &secret)?, &cluster.spec.certificates)
    }

    pub(crate) fn from_secret(secret: &Secret, policy: &Certificates) -> Result<Self, Error> {
        let field = |key| text(secret, key).unwrap_or_default().to_owned();
        let own = certificates(&field(CERTIFICATE)).into_iter().next();
        let own = own.filter(|_| rcgen::KeyPair::from_pem(&field(KEY)).is_ok() && !field(BUNDLE).is_empty());
        let own = own.ok_or_else(|| {
            let cause = "it has no valid CA; restore it, or delete it to get a CA that no client trusts yet";
            Error::object(SECRET.name, name_of(&secret.metadata), cause)
        })?;
        Ok(Self {
            own,
            key_pem: field(KEY),
            chain: field(CHAIN),
            bundle: field(BUNDLE),
            policy: policy.clone(),
        })
    }

    pub(crate) fn to_data(&self) -> BTreeMap<String, ByteString> {
        let fields = [
            (CERTIFICATE, &self.own.pem),
            (KEY, &self.key_pem),
            (CHAIN, &self.chain),
            (BUNDLE, &self.bundle),
        ];
        fields
            .into_iter()
            .map(|(key, value)| (key.to_owned(), ByteString(value.clone().into_bytes())))
            .collect()
    }

    /// Creates a CA that continues the trust of `previous`.
    pub(crate) fn create(
        cluster: &str,
        purpose: Purpose,
        previous: Option<&Self>,
        policy: &Certificates,
        now: i64,
    ) -> Result<Self, Error> {
        let key = rcgen::KeyPair::generate()?;
        // Verifiers find an issuer by its name, so each key has its own.
        let suffix = model::hex(&key.public_key_raw()[1..5]);
        let mut parameters =
            parameters(&format!("{cluster} {} CA {suffix}", purpose.as_str()), now, now + CA_VALIDITY);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let own = certificates(&parameters.self_signed(&key)?.pem()).remove(0);
        let (mut bundle, mut chain) = (own.pem.clone(), String::new());
        if let Some(previous) = previous {
            set_validity(&mut parameters, now, previous.own.not_after);
            chain = parameters.signed_by(&key, &previous.issuer()?)?.pem() + &previous.chain;
            bundle += &previous.bundle;
        }
        Ok(Self { own, key_pem: key.serialize_pem(), chain, bundle, policy: policy.clone() }.pruned(now))
    }

    pub(crate) fn is_due(&self, now: i64) -> bool {
        now >= self.own.not_after - CA_RENEW_BEFORE
    }

    /// Removes the predecessors that have expired or exceed the limit.
    pub(crate) fn pruned(self, now: i64) -> Self {
        let valid = |pem: &str, count| -> String {
            certificates(pem)
                .into_iter()
                .filter(|it| it.not_after > now)
                .take(count)
                .map(|it| it.pem)
                .collect()
        };
        Self {
            chain: valid(&self.chain, PREDECESSORS_MAX),
            bundle: valid(&self.bundle, 1 + PREDECESSORS_MAX),
            ..self
        }
    }

    /// Issues a client certificate that is also a server certificate for `names`, if there are any.
    pub(crate) fn issue(&self, common_name: &str, names: &[String], now: i64) -> Result<KeyPair, Error> {
        let key = rcgen::KeyPair::generate()?;
        let mut parameters = parameters(common_name, now, self.expiry(now));
        parameters.subject_alt_names = CertificateParams::new(names)?.subject_alt_names;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        parameters.extended_key_usages.extend(names.first().map(|_| ExtendedKeyUsagePurpose::ServerAuth));
        let certificate_pem = parameters.signed_by(&key, &self.issuer()?)?.pem() + &self.chain;
        Ok(KeyPair { certificate_pem, key_pem: key.serialize_pem() })
    }

    fn expiry(&self, now: i64) -> i64 {
        (now + i64::from(self.policy.validity_days) * DAY).min(self.own.not_after)
    }

    fn issuer(&self) -> Result<Issuer<'static, rcgen::KeyPair>, Error> {
        Ok(Issuer::from_ca_cert_pem(&self.own.pem, rcgen::KeyPair::from_pem(&self.key_pem)?)?)
    }
}

/// Returns a value of a Secret, if it is text.
pub(crate) fn text<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    str::from_utf8(&secret.data.as_ref()?.get(key)?.0).ok().map(|text| text.trim_start_matches('\u{feff}'))
}

/// Parses the certificates in `pem`, and skips everything else.
pub(crate) fn certificates(pem: &str) -> Vec<Certificate> {
    let blocks = Pem::iter_from_buffer(pem.as_bytes()).map_while(Result::ok);
    blocks.filter(|block| block.label == "CERTIFICATE").filter_map(|block| certificate(&block)).collect()
}

/// Returns a name as [`Certificate::names`] has it. An IPv6 address has several spellings.
pub(crate) fn canonical_name(name: &str) -> String {
    name.parse::<IpAddr>().map_or_else(|_| name.to_owned(), |address| address.to_string())
}

fn certificate(block: &Pem) -> Option<Certificate> {
    let parsed = block.parse_x509().ok()?;
    let alternatives = parsed.subject_alternative_name().ok().flatten();
    let names = alternatives.iter().flat_map(|it| &it.value.general_names).filter_map(|name| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            Some(address.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    });
    let line = |bytes: &[u8]| base64::engine::general_purpose::STANDARD.encode(bytes) + "\n";
    let lines: String = block.contents.chunks(48).map(line).collect();
    Some(Certificate {
        not_after: parsed.validity().not_after.timestamp(),
        names: names.collect(),
        subject: parsed.subject().as_raw().to_vec(),
        issuer: parsed.issuer().as_raw().to_vec(),
        pem: format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n"),
    })
}

fn parameters(common_name: &str, now: i64, not_after: i64) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    parameters.use_authority_key_identifier_extension = true;
    set_validity(&mut parameters, now, not_after);
    parameters
}

fn set_validity(parameters: &mut CertificateParams, now: i64, not_after: i64) {
    let time =
        |seconds: i64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds.max(0).cast_unsigned());
    (parameters.not_before, parameters.not_after) = (time(now - CLOCK_SKEW_MAX), time(not_after));
}

#[cfg(test)]
mod tests;
