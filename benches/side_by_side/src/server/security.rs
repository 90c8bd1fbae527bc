//! The additions of a secure cluster: listeners with TLS and SASL, an authorizer and the audit log.
//!
//! The plaintext listener stays. Its clients are `User:ANONYMOUS`, and ACLs apply to them as to any other
//! principal.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use auth::sasl::{self, ClientCredentials};
use model::Mechanism;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use wire::messages::{ResponseKind, SaslAuthenticateRequest, SaslHandshakeRequest, text};

use crate::load::raw::RawConnection;
use crate::load::stream::{LoadStream, dial};

/// The SCRAM user of the load.
pub const USER: &str = "alice";
/// The password of every user.
pub const PASSWORD: &str = "alice-secret";
const HANDSHAKE: i16 = 1;
const AUTHENTICATE: i16 = 2;
/// The host name in the nodes' certificate.
const HOST: &str = "localhost";

/// The nodes' certificate, and a client configuration that trusts it.
pub struct BenchSecurity {
    keystore: PathBuf,
    clients: Arc<ClientConfig>,
}

/// The listeners of a secure cluster for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientListener {
    /// Neither TLS nor SASL. Other clusters have only this one.
    Plaintext,
    /// TLS without SASL.
    Tls,
    /// SASL/SCRAM without TLS.
    Sasl,
    /// SASL/SCRAM with TLS.
    SaslTls,
}

impl ClientListener {
    /// The listeners that only a secure cluster has.
    pub const SECURE: [Self; 3] = [Self::Tls, Self::Sasl, Self::SaslTls];

    /// Returns its name in `listeners`, which is also its security protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Tls => "SSL",
            Self::Sasl => "SASL_PLAINTEXT",
            Self::SaslTls => "SASL_SSL",
        }
    }
}

impl BenchSecurity {
    /// Creates a CA and a certificate, and writes the keystore to `dir`.
    pub fn new(dir: &Path) -> Result<Self> {
        let mut ca = CertificateParams::new(Vec::new())?;
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca_key = KeyPair::generate()?;
        let root = ca.self_signed(&ca_key)?;
        let key = KeyPair::generate()?;
        let issuer = Issuer::new(ca, ca_key);
        let certificate = CertificateParams::new(vec![HOST.to_owned()])?.signed_by(&key, &issuer)?;
        let keystore = dir.join("node.pem");
        fs::write(&keystore, key.serialize_pem() + &certificate.pem() + &root.pem())?;
        let mut trusted = RootCertStore::empty();
        trusted.add(root.der().clone())?;
        let clients =
            ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
        let mut clients = clients.with_root_certificates(trusted).with_no_client_auth();
        // Force a full handshake on every connection.
        clients.resumption = Resumption::disabled();
        Ok(Self { keystore, clients: Arc::new(clients) })
    }

    /// Returns the security settings of a node, except for `listeners`.
    pub fn properties(&self, node_id: i32) -> [String; 8] {
        const JAAS: &str = "scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;";
        [
            "ssl.keystore.type=PEM".to_owned(),
            format!("ssl.keystore.location={}", self.keystore.display()),
            "sasl.enabled.mechanisms=SCRAM-SHA-256".to_owned(),
            format!("listener.name.sasl_plaintext.{JAAS}"),
            format!("listener.name.sasl_ssl.{JAAS}"),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            "allow.everyone.if.no.acl.found=true".to_owned(),
            // Kafka ignores this, and has its authorizer log instead.
            format!(
                "audit.log.file={}",
                self.keystore.with_file_name(format!("audit{node_id}.log")).display()
            ),
        ]
    }

    /// Connects, and completes the handshake and the authentication, so that they are not part of a run.
    pub fn dial(&self, port: u16, listener: ClientListener) -> Result<LoadStream> {
        let mut socket = dial(port)?;
        let stream = if matches!(listener, ClientListener::Tls | ClientListener::SaslTls) {
            let mut connection = ClientConnection::new(self.clients.clone(), ServerName::try_from(HOST)?)?;
            connection.complete_io(&mut socket)?;
            LoadStream::Tls(Box::new(StreamOwned::new(connection, socket)))
        } else {
            LoadStream::Plain(socket)
        };
        if matches!(listener, ClientListener::Sasl | ClientListener::SaslTls) {
            authenticate(stream)
        } else {
            Ok(stream)
        }
    }
}

fn authenticate(stream: LoadStream) -> Result<LoadStream> {
    let mechanism = Mechanism::ScramSha256;
    let credentials = ClientCredentials {
        mechanism,
        user: USER.to_owned(),
        password: PASSWORD.to_owned(),
        by_token: false,
    };
    let mut exchange = sasl::Client::new(&credentials, format!("nonce{}", fastrand::u64(..)));
    let mut client = RawConnection::from_stream(stream);
    client.call(HANDSHAKE, SaslHandshakeRequest::default().with_mechanism(text(mechanism.name())))?;
    let mut challenge = Vec::new();
    while let Some(message) = exchange.step(&challenge)? {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let ResponseKind::SaslAuthenticate(response) = client.call(AUTHENTICATE, request)? else {
            bail!("unexpected response to SaslAuthenticate");
        };
        ensure!(response.error_code == 0, "authentication failed: {:?}", response.error_message);
        challenge = response.auth_bytes.to_vec();
    }
    Ok(client.into_stream())
}

/// Returns the same cryptography provider as Kastle uses.
#[allow(deprecated)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}
