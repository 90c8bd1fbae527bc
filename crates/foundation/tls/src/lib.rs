//! TLS for connections: key stores, certificate verification and principal names.
//!
//! A [`Server`] secures incoming connections and derives the principal from the client certificate. A [`Client`] is a
//! network whose outgoing connections use TLS. Both accept the key stores and certificates that Java accepts, except for
//! weak algorithms; `docs/reference/tls-keys.md` lists the exceptions.

mod algorithms;
mod chain;
mod changes;
mod client;
mod connector;
mod deferred;
mod der;
mod diagnosis;
mod endpoint;
mod hosts;
mod identity;
mod names;
mod oids;
mod pss;
mod reload;
mod revocation;
mod rules;
mod server;
mod signatures;
mod store_error;
mod stores;
mod stream;
mod suites;
mod token_provider;
mod token_validator;
mod trust;

use kerberos::KerberosError;

pub use changes::validate_change;
pub use client::{Client, client_config};
pub use connector::{SecuredNetwork, secure_network};
pub use endpoint::Endpoint;
pub use server::{AcceptedTls, PeerCertificates, Server, is_authentication_failure};
pub use store_error::StoreError;
pub use stores::certificates;
pub use suites::provider;
pub use token_validator::TokenValidator;
pub use trust::Trust;

/// A TLS configuration that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// Certificates or keys cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// No supported protocol, cipher suite or key is configured.
    #[error("{0}")]
    InvalidSetting(String),
    /// `ssl.principal.mapping.rules` cannot be read.
    #[error("ssl.principal.mapping.rules: {0}")]
    Rules(String),
    /// The new stores would lock out existing clients or nodes.
    #[error("{0}")]
    Change(String),
    /// Kerberos is unavailable.
    #[error(transparent)]
    Kerberos(#[from] KerberosError),
    /// The TLS library rejected the configuration.
    #[error("the certificate cannot be used: {0}")]
    Unusable(#[from] rustls::Error),
}
