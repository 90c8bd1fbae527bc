//! The files in a node's TLS Secret.
//!
//! A node reloads a keystore only if it is a single file, so the operator copies each `kubernetes.io/tls` Secret into
//! one. Nodes and users have separate CAs: a user's certificate is not accepted on the listeners between nodes.

use crate::cluster::{Authentication, KastleSpec, Listener, SchemaRegistry};

/// The directory at which the Secret is mounted.
pub(super) const TLS_DIR: &str = "/etc/kastle-tls";
pub(super) const NODE_FILE: &str = "node.pem";
pub(super) const CLUSTER_CA_FILE: &str = "ca.crt";
const REGISTRY_FILE: &str = "schema-registry.pem";

/// A key of the Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFile {
    /// The key.
    pub name: String,
    /// The source of its contents.
    pub source: TlsSource,
}

/// The contents of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TlsSource {
    /// The node's key, and its certificate from the cluster CA for server and client authentication.
    Node,
    /// The certificates of the cluster CA.
    ClusterCa,
    /// `tls.key` and `tls.crt` of a Secret.
    Certificate { secret: String },
    /// The certificates of the clients CA, and `ca.crt` of a Secret.
    ClientsCa { extra_secret: Option<String> },
    /// `ca.crt` of a Secret.
    Ca { secret: String },
}

impl TlsFile {
    /// Returns the field to report if its contents come from an invalid Secret of the user.
    pub fn field(&self) -> &'static str {
        if self.name == REGISTRY_FILE { "spec.schemaRegistry" } else { "spec.listeners" }
    }
}

/// Returns the files that the nodes' configuration refers to.
pub fn tls_files(spec: &KastleSpec) -> Vec<TlsFile> {
    let mut files = vec![
        TlsFile { name: NODE_FILE.to_owned(), source: TlsSource::Node },
        TlsFile { name: CLUSTER_CA_FILE.to_owned(), source: TlsSource::ClusterCa },
    ];
    for listener in &spec.listeners {
        files.extend([keystore(listener), truststore(listener), issuer_ca(listener)].into_iter().flatten());
    }
    files.extend(spec.schema_registry.as_ref().and_then(registry_keystore));
    files
}

/// Returns the listener's own keystore, if it has one.
pub(super) fn keystore(listener: &Listener) -> Option<TlsFile> {
    let source = TlsSource::Certificate { secret: listener.certificate_secret.clone()? };
    Some(TlsFile { name: format!("listener-{}.pem", listener.name), source })
}

/// Returns the schema registry's own keystore, if it has one.
pub(super) fn registry_keystore(registry: &SchemaRegistry) -> Option<TlsFile> {
    let source = TlsSource::Certificate { secret: registry.certificate_secret.clone()? };
    Some(TlsFile { name: REGISTRY_FILE.to_owned(), source })
}

/// Returns the CAs of the listener's clients, if it uses mTLS.
pub(super) fn truststore(listener: &Listener) -> Option<TlsFile> {
    (listener.authentication == Authentication::Mtls).then(|| TlsFile {
        name: format!("listener-{}-clients-ca.crt", listener.name),
        source: TlsSource::ClientsCa { extra_secret: listener.client_ca_secret.clone() },
    })
}

/// Returns the CA of the listener's OAuth issuer, if it is not a public one.
pub(super) fn issuer_ca(listener: &Listener) -> Option<TlsFile> {
    let source = TlsSource::Ca { secret: listener.oauth.as_ref()?.ca_secret.clone()? };
    Some(TlsFile { name: format!("listener-{}-issuer-ca.crt", listener.name), source })
}
