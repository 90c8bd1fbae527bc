//! The Kerberos credentials of this process, from a keytab or a ticket cache.

use std::sync::Arc;

use auth::sasl::{SecurityContext, TicketError};
use config_types::{KerberosKeys, KerberosLogin};
use net::TicketProvider;

use crate::gss::{Context, Credentials, Gss, Name, Usage};
use crate::{KerberosError, acceptor};

/// Creates security contexts for outgoing connections.
pub struct Initiator {
    gss: &'static Gss,
    login: Arc<KerberosLogin>,
}

impl Initiator {
    /// Checks that the keytab has keys for the principal. The KDC is contacted only when a connection is
    /// made.
    pub fn open(login: &KerberosLogin) -> Result<Self, KerberosError> {
        let gss = Gss::get()?;
        if let (KerberosKeys::Keytab(keytab), Some(principal)) = (&login.keys, &login.principal) {
            acceptor::keys(gss, keytab.as_deref(), principal)?;
        }
        Ok(Self { gss, login: Arc::new(login.clone()) })
    }
}

impl TicketProvider for Initiator {
    fn begin(&self, host: &str) -> Box<dyn SecurityContext> {
        let server = format!("{}@{host}", self.login.service);
        Box::new(ClientContext { gss: self.gss, login: self.login.clone(), server, state: None })
    }
}

struct ClientContext {
    gss: &'static Gss,
    login: Arc<KerberosLogin>,
    server: String,
    state: Option<ContextState>,
}

struct ContextState {
    context: Context,
    tickets: Credentials,
    server: Name,
}

impl ClientContext {
    fn initialize(&self) -> Result<ContextState, TicketError> {
        let (gss, login) = (self.gss, &self.login);
        let name = login.principal.as_deref().map(|name| gss.principal(name)).transpose()?;
        // Tickets obtained with a keytab are cached in memory, and obtained again after half of their
        // lifetime.
        let own_cache = format!("MEMORY:kastle {}", login.principal.as_deref().unwrap_or_default());
        let store: Vec<(&str, &str)> = match &login.keys {
            KerberosKeys::Keytab(keytab) => {
                let keytab = keytab.as_deref().map(|file| ("client_keytab", file));
                keytab.into_iter().chain([("ccache", own_cache.as_str())]).collect()
            }
            KerberosKeys::Cache(Some(cache)) => vec![("ccache", cache.as_str())],
            KerberosKeys::Cache(None) => Vec::new(),
        };
        let tickets = gss.credentials(name.as_ref(), Usage::Initiate, &store)?;
        Ok(ContextState { context: gss.context(), tickets, server: gss.service(&self.server)? })
    }

    fn state(&mut self) -> Result<&mut ContextState, TicketError> {
        if self.state.is_none() {
            self.state = Some(self.initialize()?);
        }
        Ok(self.state.as_mut().expect("the state was initialized above"))
    }
}

impl SecurityContext for ClientContext {
    fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), TicketError> {
        let state = self.state()?;
        state.context.initiate(&state.tickets, &state.server, token)
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, TicketError> {
        self.state()?.context.wrap(message)
    }

    fn unwrap(&mut self, message: &[u8]) -> Result<Vec<u8>, TicketError> {
        self.state()?.context.unwrap(message)
    }
}
