//! The additions of a secure cluster: a TLS listener, a SASL listener and an authorizer.
//!
//! The plaintext listener stays. Its clients are `User:ANONYMOUS`, and ACLs apply to them as to any other
//! principal.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::load::stream::{LoadStream, dial};

/// The host name in the nodes' certificate.
const HOST: &str = "localhost";

/// The nodes' certificate, and a client configuration that trusts it.
pub struct BenchSecurity {
    keystore: PathBuf,
    clients: Arc<ClientConfig>,
}

/// The ports of a node's additional listeners.
#[derive(Clone, Copy)]
pub struct SecurePorts {
    /// TLS without SASL.
    pub tls: u16,
    /// SASL/SCRAM without TLS.
    pub sasl: u16,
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
    pub fn properties(&self) -> [String; 7] {
        const LOGIN_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
        [
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,TLS:SSL,LOGIN:SASL_PLAINTEXT"
                .to_owned(),
            "ssl.keystore.type=PEM".to_owned(),
            format!("ssl.keystore.location={}", self.keystore.display()),
            "sasl.enabled.mechanisms=SCRAM-SHA-256".to_owned(),
            format!("listener.name.login.scram-sha-256.sasl.jaas.config={LOGIN_MODULE} required;"),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            "allow.everyone.if.no.acl.found=true".to_owned(),
        ]
    }

    /// Opens a TLS connection and completes the handshake, so that it is not part of a throughput run.
    pub fn dial(&self, port: u16) -> Result<LoadStream> {
        let mut connection = ClientConnection::new(self.clients.clone(), ServerName::try_from(HOST)?)?;
        let mut socket = dial(port)?;
        connection.complete_io(&mut socket)?;
        Ok(LoadStream::Tls(Box::new(StreamOwned::new(connection, socket))))
    }
}

/// Returns the same cryptography provider as Kastle uses.
#[allow(deprecated)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}
