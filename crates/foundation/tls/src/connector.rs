//! Sets up TLS and SASL for this process's outgoing connections.

use std::sync::Arc;

use config_types::ClientSecurity;
use kerberos::Initiator;
use net::{ClientCredentials, Network, SaslNetwork};

use crate::diagnosis::Diagnosed;
use crate::token_provider::OAuthTokenProvider;
use crate::{Client, TlsError};

/// The network for outgoing connections, with their security settings applied.
pub struct SecuredNetwork {
    /// Performs the TLS handshake and SASL authentication on each new connection, as configured.
    pub network: Arc<dyn Network>,
    /// The TLS client, if TLS is enabled.
    pub tls: Option<Arc<Client>>,
}

/// Wraps `network` in the TLS and SASL layers that the client's security settings require.
pub fn secure_network(
    mut network: Arc<dyn Network>,
    security: &ClientSecurity,
) -> Result<SecuredNetwork, TlsError> {
    let plain = network.clone();
    let tls = security.tls.as_ref().map(|tls| Client::open(network.clone(), tls)).transpose()?.map(Arc::new);
    if let Some(tls) = &tls {
        network = Arc::new(Diagnosed(tls.clone()));
    }
    let network = match &security.login {
        None => network,
        Some(config_types::SaslLogin::Password { mechanism, user, password, by_token }) => {
            let (user, password) = (user.clone(), password.reveal().to_owned());
            let login = ClientCredentials { mechanism: *mechanism, user, password, by_token: *by_token };
            Arc::new(SaslNetwork::new(network, login))
        }
        Some(config_types::SaslLogin::Token(source)) => {
            Arc::new(SaslNetwork::with_tokens(network, Arc::new(OAuthTokenProvider::open(plain, source)?)))
        }
        Some(config_types::SaslLogin::Ticket(login)) => {
            Arc::new(SaslNetwork::with_tickets(network, Arc::new(Initiator::open(login)?)))
        }
    };
    Ok(SecuredNetwork { network, tls })
}
