//! The state that all requests to one node's console share.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use config::{ConsoleConfig, NodeConfig};
use locks::Mutex;
use observability::HttpAcceptor;
use server::Node;

use crate::backend::Backend;
use crate::login::Logins;
use crate::origin::AllowedHosts;
use crate::policy::{CapabilityKeys, Policy};

/// The console of one node. Clones share it.
#[derive(Clone)]
pub(crate) struct Console(Arc<ConsoleState>);

struct ConsoleState {
    /// Private, because handlers must get the cluster's state through the caller's client.
    node: Arc<Node>,
    cluster_id: String,
    version: &'static str,
    is_loopback: bool,
    backend: Backend,
    logins: Logins,
    hosts: AllowedHosts,
    shared: Mutex<BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>>,
}

impl Console {
    pub(crate) fn new(node: &Arc<Node>, listener: &HttpAcceptor, version: &'static str) -> Self {
        let (config, backend) = (node.config(), Backend::new(node));
        let (cluster_id, settings) = (node.cluster().to_string(), &config.console);
        let scope = format!("{cluster_id} {}", config.node_id);
        Self(Arc::new(ConsoleState {
            node: node.clone(),
            cluster_id,
            version,
            is_loopback: listener.address().ip().to_canonical().is_loopback(),
            logins: Logins::new(backend.clone(), &scope, settings.session_timeout),
            hosts: AllowedHosts::new(own_names(config), &settings.allowed_hosts),
            backend,
            shared: Mutex::default(),
        }))
    }

    pub(crate) fn config(&self) -> &NodeConfig {
        self.0.node.config()
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.config().node_id.get()
    }

    pub(crate) fn cluster_id(&self) -> &str {
        &self.0.cluster_id
    }

    pub(crate) fn version(&self) -> &'static str {
        self.0.version
    }

    /// Returns the node's one value of type `T`, such as a cache or a semaphore of some routes.
    pub(crate) fn shared<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut shared = self.0.shared.lock().unwrap_or_else(PoisonError::into_inner);
        let value = shared.entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(T::default()));
        value.clone().downcast().expect("values are stored by their type")
    }

    /// Returns the policy for a request. `seems_local` is false if its headers show a proxy or another machine.
    pub(crate) fn policy(&self, requires_login: bool, seems_local: bool) -> Policy {
        let ConsoleConfig { details, records, changes, .. } = self.config().console;
        Policy {
            keys: CapabilityKeys { details, records, changes },
            requires_login,
            has_monitoring_users: self.config().http.as_ref().is_some_and(|http| !http.users.is_empty()),
            is_local: self.0.is_loopback && seems_local,
        }
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.config().http.as_ref().is_some_and(|http| http.tls.is_some())
    }

    pub(crate) fn backend(&self) -> &Backend {
        &self.0.backend
    }

    pub(crate) fn logins(&self) -> &Logins {
        &self.0.logins
    }

    pub(crate) fn hosts(&self) -> &AllowedHosts {
        &self.0.hosts
    }
}

/// Returns the host names that the configuration gives to this node.
fn own_names(config: &NodeConfig) -> impl Iterator<Item = &str> {
    let listeners = config.listeners.iter().chain(&config.advertised).chain(&config.advertised_controllers);
    let http = config.http.as_ref().and_then(|http| http.address.rsplit_once(':')).map(|(host, _)| host);
    listeners.map(|listener| listener.host.as_str()).chain(http).chain([config.host.as_str()])
}
