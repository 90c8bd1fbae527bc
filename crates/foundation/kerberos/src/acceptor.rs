//! Verifies the Kerberos tickets of a listener's clients and maps them to user names.

use std::sync::Arc;
use std::time::SystemTime;

use auth::sasl::{AcceptorContext, SecurityContext, Ticket, TicketError};
use config_types::KerberosConfig;
use model::Timestamp;

use crate::KerberosError;
use crate::gss::{Client, Context, Credentials, Gss, Usage};
use crate::names::ShortNamer;

/// Verifies clients' tickets with a keytab.
pub struct Acceptor {
    gss: &'static Gss,
    /// The keys are read from the file on each use, so an updated keytab takes effect at once.
    keys: Arc<Credentials>,
    names: Arc<ShortNamer>,
}

impl Acceptor {
    /// Opens the keytab, which must have keys for the configured principal.
    pub fn open(config: &KerberosConfig) -> Result<Self, KerberosError> {
        let gss = Gss::get()?;
        let names = ShortNamer::read(&config.rules, default_realm(gss)).map_err(KerberosError::Rules)?;
        let keys = keys(gss, config.keytab.as_deref(), &config.principal)?;
        Ok(Self { gss, keys: Arc::new(keys), names: Arc::new(names) })
    }

    /// Creates the server's security context for one client.
    pub fn new_context(&self) -> Box<dyn AcceptorContext> {
        let (keys, names) = (self.keys.clone(), self.names.clone());
        Box::new(ServerContext { context: self.gss.context(), keys, names, client: None })
    }
}

/// Acquires the keys of `principal` from a keytab, or from the default keytab.
pub(crate) fn keys(
    gss: &'static Gss,
    keytab: Option<&str>,
    principal: &str,
) -> Result<Credentials, KerberosError> {
    let store: Vec<_> = keytab.map(|file| ("keytab", file)).into_iter().collect();
    let name = gss.principal(principal);
    let keys = name.and_then(|name| gss.credentials(Some(&name), Usage::Accept, &store));
    keys.map_err(|error| KerberosError::Keytab {
        keytab: keytab.unwrap_or("(system default)").to_owned(),
        principal: principal.to_owned(),
        cause: error.reason,
    })
}

/// Returns the default realm, which is empty on a machine without a Kerberos configuration.
fn default_realm(gss: &'static Gss) -> String {
    let name = gss.principal("somebody").and_then(|name| name.canonicalize()?.text()).unwrap_or_default();
    name.split_once('@').map_or(String::new(), |(_, realm)| realm.to_owned())
}

struct ServerContext {
    context: Context,
    keys: Arc<Credentials>,
    names: Arc<ShortNamer>,
    client: Option<Client>,
}

impl SecurityContext for ServerContext {
    fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), TicketError> {
        let (output, client) = self.context.accept(&self.keys, token)?;
        self.client = client;
        Ok((output, self.client.is_some()))
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, TicketError> {
        self.context.wrap(message)
    }

    fn unwrap(&mut self, message: &[u8]) -> Result<Vec<u8>, TicketError> {
        self.context.unwrap(message)
    }
}

impl AcceptorContext for ServerContext {
    fn ticket(&self) -> Result<Ticket, TicketError> {
        let (name, lifetime) = self.client.as_ref().expect("the context is established");
        let expires = lifetime.and_then(|lifetime| {
            let end = (SystemTime::now() + lifetime).duration_since(SystemTime::UNIX_EPOCH).ok()?;
            i64::try_from(end.as_millis()).ok().map(Timestamp::new)
        });
        let user = self.names.user(&name.text()?).map_err(TicketError::permanent)?;
        Ok(Ticket { user, expires })
    }
}
