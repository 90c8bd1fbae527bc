//! TLS for incoming connections.

use std::io;
use std::sync::Arc;

use auth::Principal;
use config_types::{ClientAuth, TlsConfig};
use net::Stream;
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoClientAuth;
use rustls::server::danger::ClientCertVerifier;
use tokio_rustls::TlsAcceptor;

use crate::deferred::DeferredVerifier;
use crate::reload::Reloadable;
use crate::rules::Rules;
use crate::stream::{JoinedHalves, SecureStream};
use crate::trust::REVOKED;
use crate::{TlsError, chain, names, stores, suites, trust};

/// The TLS acceptor of a listener.
pub struct Server {
    context: Reloadable<ServerContext>,
    rules: Rules,
    /// Whether `ssl.crl.location` is set.
    checks_revocation: bool,
    /// Whether the handshake leaves the validation of client certificates to the caller.
    defers_validation: bool,
}

/// The state built from the key store, truststore and CRLs.
pub(crate) struct ServerContext {
    config: Arc<ServerConfig>,
    verifier: Arc<dyn ClientCertVerifier>,
    /// The earliest expiry time in the server's certificate chain.
    expiry: Option<i64>,
    client_auth: ClientAuth,
}

/// A client's certificate chain, kept to detect its revocation while the client is connected.
#[derive(Clone)]
pub struct PeerCertificates {
    chain: Vec<CertificateDer<'static>>,
    verified_with: Arc<ServerContext>,
}

impl PeerCertificates {
    /// Returns the client's own certificate, in DER.
    pub fn leaf(&self) -> &[u8] {
        self.chain.first().map_or(&[], |it| it.as_ref())
    }
}

/// A connection after its handshake.
pub struct AcceptedTls {
    /// The connection.
    pub stream: Box<dyn Stream>,
    /// The principal of the client certificate, if the client presented one.
    pub user: Option<Principal>,
    /// The client's certificate chain, if it is not validated yet or must be rechecked against later CRLs.
    pub peer_certificates: Option<PeerCertificates>,
}

impl Server {
    /// Loads the stores and principal mapping rules of `config`.
    pub fn open(config: &TlsConfig) -> Result<Self, TlsError> {
        let rules = Rules::read(&config.principal_rules).map_err(TlsError::Rules)?;
        Ok(Self {
            context: Reloadable::new(config, build_context)?,
            rules,
            checks_revocation: config.crl.is_some(),
            defers_validation: false,
        })
    }

    /// Like [`Self::open`], but the handshake only verifies that a client has the key of its certificate, if it presents
    /// one. Connections have no principal until a listener accepts their chain in [`Self::authenticate`].
    pub fn open_deferring_validation(config: &TlsConfig) -> Result<Self, TlsError> {
        Ok(Self {
            context: Reloadable::new(config, |config| build(config, DeferredVerifier::wrap))?,
            rules: Rules::read("").map_err(TlsError::Rules)?,
            checks_revocation: false,
            defers_validation: true,
        })
    }

    /// Returns the current `ssl.client.auth`.
    pub fn client_auth(&self) -> ClientAuth {
        self.context.get().client_auth
    }

    /// Validates a chain from another server's handshake as this server's handshake would, and returns its principal.
    pub fn authenticate(&self, certificates: &PeerCertificates) -> io::Result<Principal> {
        let context = self.context.get();
        let chain = certificates.chain.split_first().filter(|_| context.client_auth != ClientAuth::None);
        let (end_entity, intermediates) =
            chain.ok_or_else(|| io::Error::other("the listener accepts no client certificates"))?;
        let verified = context.verifier.verify_client_cert(end_entity, intermediates, UnixTime::now());
        verified.map_err(io::Error::other)?;
        self.user(end_entity)
    }

    /// Switches to the stores of `to` for new connections, and returns whether the settings differ. On an
    /// error the old stores stay in use.
    pub fn change(&self, to: &TlsConfig) -> Result<bool, TlsError> {
        self.context.change(to)
    }

    /// Returns the earliest expiry time in the server's certificate chain, in seconds since 1970.
    pub fn expiry(&self) -> Option<i64> {
        self.context.get().expiry
    }

    /// Performs the TLS handshake. The caller must apply a timeout.
    pub async fn accept(&self, stream: Box<dyn Stream>) -> io::Result<AcceptedTls> {
        let (peer, local) = (stream.peer_addr(), stream.local_addr());
        let (read, write) = stream.split()?;
        let context = self.context.get();
        let stream = TlsAcceptor::from(context.config.clone()).accept(JoinedHalves::new(read, write)).await;
        let stream = stream.map_err(suites::explain)?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let validated = chain.first().filter(|_| !self.defers_validation);
        let user = validated.map(|certificate| self.user(certificate)).transpose()?;
        let is_checked_later = (self.checks_revocation || self.defers_validation) && !chain.is_empty();
        let peer_certificates = is_checked_later.then(|| PeerCertificates {
            chain: chain.iter().map(|it| it.clone().into_owned()).collect(),
            verified_with: context,
        });
        let stream = Box::new(SecureStream { stream: stream.into(), peer, local });
        Ok(AcceptedTls { stream, user, peer_certificates })
    }

    /// Whether a previously accepted certificate has been revoked since it was last checked.
    pub fn has_revoked(&self, peer_certificates: &mut PeerCertificates) -> bool {
        let context = self.context.get();
        let Some((end_entity, intermediates)) = peer_certificates
            .chain
            .split_first()
            .filter(|_| !Arc::ptr_eq(&context, &peer_certificates.verified_with))
        else {
            return false;
        };
        let result = context.verifier.verify_client_cert(end_entity, intermediates, UnixTime::now());
        peer_certificates.verified_with = context;
        result.is_err_and(|error| error == REVOKED)
    }

    fn user(&self, certificate: &[u8]) -> io::Result<Principal> {
        let denied = |reason: String| io::Error::new(io::ErrorKind::PermissionDenied, reason);
        let subject =
            names::subject(certificate).ok_or_else(|| denied("the certificate has no subject".to_owned()))?;
        let name = self.rules.apply(&subject).map_err(denied)?;
        Ok(Principal { aliases: self.rules.aliases(certificate, &name), ..Principal::user(&name) })
    }
}

/// Whether a handshake failed because the client certificate was missing or rejected.
pub fn is_authentication_failure(error: &io::Error) -> bool {
    let tls_error = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
    error.kind() == io::ErrorKind::PermissionDenied
        || matches!(
            tls_error,
            Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented)
        )
}

pub(crate) fn build_context(config: &TlsConfig) -> Result<ServerContext, TlsError> {
    build(config, |verifier| verifier)
}

/// `for_handshake` returns the verifier that the handshake uses.
fn build(
    config: &TlsConfig,
    for_handshake: fn(Arc<dyn ClientCertVerifier>) -> Arc<dyn ClientCertVerifier>,
) -> Result<ServerContext, TlsError> {
    let (provider, versions) = suites::allowed(&config.protocols, &config.cipher_suites)?;
    let builder = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&versions)?;
    let verifier: Arc<dyn ClientCertVerifier> = match config.client_auth {
        ClientAuth::None => Arc::new(NoClientAuth),
        client_auth => {
            let trusted = trust::read(config, &provider)?;
            trusted.client_verifier(client_auth == ClientAuth::Required)
        }
    };
    let identity = stores::identity(config)?.ok_or_else(|| {
        TlsError::InvalidSetting(
            "the key store (ssl.keystore.location) has no private key, which a TLS listener requires"
                .to_owned(),
        )
    })?;
    let expiry = chain::earliest_expiry(&identity.chain);
    let builder = builder.with_client_cert_verifier(for_handshake(verifier.clone()));
    let client_auth = config.client_auth;
    let config = builder.with_cert_resolver(identity.resolver());
    Ok(ServerContext { config: Arc::new(config), verifier, expiry, client_auth })
}
