//! Decides whether users must log in, and with which credentials.
//!
//! They must if any broker listener of the cluster requires SASL or a client certificate. Registrations show SASL, but
//! neither its mechanisms nor `ssl.client.auth`. If its own listeners do not decide the question, a node therefore
//! queries the brokers that have secured listeners. While the result is unknown, all access is denied.

use std::collections::BTreeMap;
use std::time::Duration;

use auth::sasl::Scram;
use config::Protocol;
use futures_util::future::join_all;
use metadata::{BrokerRegistration, Image};
use model::{Mechanism, NodeId};
use private_rpc::operations::{DescribeListeners, ListenerAuthentication};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::UserAccess;
use super::peers::SettingsVersion;
use crate::console_peers::{MISSING_SETTINGS, TIMEOUT};

/// The time for which a broker's response is used. The broker may apply a dynamic config after this node has seen it.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// The time before a broker is queried again if its listeners are unknown.
const RETRY_BACKOFF: Duration = Duration::from_secs(2);

/// Whether users must log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginPolicy {
    /// No listener requires authentication, and users are anonymous.
    NotRequired,
    /// Users must log in with one of these methods.
    Required(LoginMethods),
    /// All access is denied, for this reason.
    Unavailable(String),
}

/// The credentials with which users can log in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoginMethods {
    /// A user name and password, for PLAIN or SCRAM.
    pub password: bool,
    /// The id and HMAC of a delegation token.
    pub delegation_token: bool,
    /// An OAuth token.
    pub oauth_bearer: bool,
    /// A client certificate on an HTTPS `http.listener`.
    pub certificate: bool,
}

/// The last responses of other brokers. The lock is held during a refresh, so that requests share its result.
#[derive(Default)]
pub(super) struct RemoteListeners(Mutex<BTreeMap<NodeId, BrokerListeners>>);

struct BrokerListeners {
    version: SettingsVersion,
    refresh_at: Instant,
    listeners: Result<Vec<ListenerAuthentication>, String>,
}

/// The listeners whose authentication this node knows.
#[derive(Default)]
pub(super) struct KnownListeners {
    /// Each with its broker. The node's own come first.
    listeners: Vec<(NodeId, ListenerAuthentication)>,
    /// The reason why the listeners of some broker are missing.
    failure: Option<String>,
}

impl KnownListeners {
    /// Returns the brokers that accept `mechanism`.
    pub(super) fn accepting(&self, mechanism: Mechanism) -> impl Iterator<Item = NodeId> {
        self.listeners.iter().filter(move |(_, it)| it.accepts(mechanism)).map(|(broker, _)| *broker)
    }

    pub(super) fn accepts(&self, mechanism: Mechanism) -> bool {
        self.accepting(mechanism).next().is_some()
    }
}

impl UserAccess {
    /// Returns the current policy. Responses of other brokers are cached.
    pub async fn login_policy(&self) -> LoginPolicy {
        let (known, versioned) = (self.known_listeners().await, self.context.published.get());
        let (methods, brokers) = (self.methods(&known), || versioned.image.brokers());
        let unavailable = |reason: &str| LoginPolicy::Unavailable(reason.to_owned());
        if brokers().next().is_none() {
            return unavailable(
                "no broker is registered yet, or this node has not loaded the cluster's metadata",
            );
        }
        if brokers().all(|broker| self.endpoint(broker).is_none()) {
            return unavailable(MISSING_SETTINGS);
        }
        if methods != LoginMethods::default() {
            return LoginPolicy::Required(methods);
        }
        if let Some((_, listener)) = known.listeners.iter().find(|(_, listener)| listener.is_required()) {
            return LoginPolicy::Unavailable(unsupported(listener));
        }
        // A listener has the same settings on all brokers, unless a broker reports otherwise.
        let is_known = |name: &str| known.listeners.iter().any(|(_, listener)| listener.name == name);
        let mut endpoints = brokers().flat_map(|broker| &broker.listeners);
        let may_require = endpoints.any(|endpoint| match endpoint.security_protocol {
            protocol if protocol == Protocol::Plaintext as i16 => false,
            protocol if protocol == Protocol::Ssl as i16 => !is_known(&endpoint.name),
            _ => true,
        });
        // The registration may be from before a restart with another config.
        let is_starting = self.own.describe(&self.context.config.console).is_empty()
            && self.context.config.requires_authentication();
        match may_require || is_starting {
            true => LoginPolicy::Unavailable(format!(
                "cannot find out how the cluster authenticates clients: {}",
                known.failure.as_deref().unwrap_or("this broker does not serve clients yet")
            )),
            false => LoginPolicy::NotRequired,
        }
    }

    /// Returns this node's listeners, and those of other brokers unless its own offer a SASL login.
    pub(super) async fn known_listeners(&self) -> KnownListeners {
        let own = self
            .own
            .describe(&self.context.config.console)
            .into_iter()
            .map(|listener| (self.context.node, listener));
        let mut known = KnownListeners { listeners: own.collect(), failure: None };
        let methods = self.methods(&known);
        if !methods.password && !methods.oauth_bearer {
            Box::pin(self.add_remote(&self.context.published.get().image, &mut known)).await;
        }
        known
    }

    async fn add_remote(&self, image: &Image, known: &mut KnownListeners) {
        let has_security = |broker: &&BrokerRegistration| {
            broker.listeners.iter().any(|endpoint| endpoint.security_protocol != Protocol::Plaintext as i16)
        };
        let brokers = image.brokers().filter(|broker| broker.id != self.context.node);
        let brokers: Vec<&BrokerRegistration> = brokers.filter(has_security).collect();
        let mut cached = self.remote.0.lock().await;
        cached.retain(|id, entry| {
            brokers.iter().any(|it| it.id == *id && SettingsVersion::of(image, it) == entry.version)
        });
        let mut queries = Vec::new();
        for &broker in &brokers {
            if cached.get(&broker.id).is_none_or(|entry| entry.refresh_at <= Instant::now()) {
                queries.push(async move { (broker, self.describe_listeners(broker).await) });
            }
        }
        for (broker, listeners) in join_all(queries).await {
            let previous = cached.remove(&broker.id).and_then(|entry| entry.listeners.ok());
            let listeners = listeners.or_else(|cause| previous.ok_or(cause));
            let refresh_at =
                Instant::now() + if listeners.is_ok() { REFRESH_INTERVAL } else { RETRY_BACKOFF };
            let version = SettingsVersion::of(image, broker);
            cached.insert(broker.id, BrokerListeners { version, refresh_at, listeners });
        }
        for (&id, entry) in cached.iter() {
            match &entry.listeners {
                Ok(listeners) => known.listeners.extend(listeners.iter().map(|it| (id, it.clone()))),
                Err(cause) => known.failure = Some(format!("cannot query broker {id}: {cause}")),
            }
        }
    }

    async fn describe_listeners(
        &self,
        broker: &BrokerRegistration,
    ) -> Result<Vec<ListenerAuthentication>, String> {
        if broker.fenced {
            return Err("it is fenced".to_owned());
        }
        self.query(broker, DescribeListeners {}, TIMEOUT).await
    }

    fn methods(&self, known: &KnownListeners) -> LoginMethods {
        let has_scram = Scram::ALL.iter().any(|scram| known.accepts(scram.mechanism()));
        let mut own = known.listeners.iter().filter(|(broker, _)| *broker == self.context.node);
        LoginMethods {
            password: has_scram || known.accepts(Mechanism::Plain),
            delegation_token: has_scram && self.context.token_secret.is_some(),
            oauth_bearer: known.accepts(Mechanism::OAuthBearer),
            certificate: own.any(|(_, it)| it.requires_certificate && it.mechanisms.is_empty())
                && self.requests_certificates,
        }
    }
}

/// Explains why the console cannot authenticate users as `listener` does.
fn unsupported(listener: &ListenerAuthentication) -> String {
    let (name, mechanisms) = (&listener.name, listener.mechanisms.join(" or "));
    let advice = "enable SCRAM, PLAIN or OAUTHBEARER on a listener";
    match (listener.requires_certificate, mechanisms.is_empty()) {
        (true, true) => format!(
            "listener {name} requires a client certificate; open the console of a broker that has this listener \
             and http.listener.ssl.keystore.location, or {advice}"
        ),
        (true, false) => format!(
            "listener {name} requires both a client certificate and {mechanisms}, which the console does not \
             support; {advice} that requires no certificate"
        ),
        (false, _) => {
            format!("listener {name} requires {mechanisms}, which the console does not support; {advice}")
        }
    }
}
