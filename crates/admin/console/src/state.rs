//! The state that all requests to one node's console share.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::Arc;

use config::{ConsoleConfig, NodeConfig};
use locks::Mutex;
use observability::HttpAcceptor;
use server::Node;

use crate::backend::Backend;
use crate::login::Logins;
use crate::origin::AllowedHosts;
use crate::policy::{CapabilityKeys, Policy};
use crate::schema_registry::SchemaRegistry;
use crate::sync::lock;

/// The console of one node. Clones share it.
pub(crate) type Console = Arc<ConsoleState>;

pub(crate) struct ConsoleState {
    /// Private, because handlers must get the cluster's state through the caller's client.
    node: Arc<Node>,
    is_loopback: bool,
    pub(crate) cluster_id: String,
    pub(crate) version: &'static str,
    pub(crate) backend: Backend,
    pub(crate) logins: Logins,
    pub(crate) hosts: AllowedHosts,
    pub(crate) schema_registry: Option<SchemaRegistry>,
    shared: Mutex<BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>>,
}

impl ConsoleState {
    pub(crate) fn new(node: &Arc<Node>, listener: &HttpAcceptor, version: &'static str) -> Console {
        let (config, access) = (node.config(), Arc::new(node.user_access()));
        let (cluster_id, settings) = (node.cluster().to_string(), &config.console);
        let scope = format!("{cluster_id} {}", config.node_id);
        Arc::new(Self {
            node: node.clone(),
            cluster_id,
            version,
            is_loopback: listener.address().ip().to_canonical().is_loopback(),
            logins: Logins::new(access.clone(), &scope, settings.session_timeout),
            hosts: AllowedHosts::new(own_names(config), &settings.allowed_hosts),
            backend: Backend::new(access),
            schema_registry: settings.schema_registry.clone().map(SchemaRegistry::new),
            shared: Mutex::default(),
        })
    }

    pub(crate) fn config(&self) -> &NodeConfig {
        self.node.config()
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.config().node_id.get()
    }

    /// Whether the built-in registry can have any schema.
    pub(crate) fn has_schemas_topic(&self) -> bool {
        self.node.metadata().image.topic(model::SCHEMAS_TOPIC).is_some()
    }

    /// Returns the node's one value of type `T`, such as a cache or a semaphore of some routes.
    pub(crate) fn shared<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut shared = lock(&self.shared);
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
            is_local: self.is_loopback && seems_local,
        }
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.config().http.as_ref().is_some_and(|http| http.tls.is_some())
    }
}

/// Returns the host names that the configuration gives to this node.
fn own_names(config: &NodeConfig) -> impl Iterator<Item = &str> {
    let listeners = config.listeners.iter().chain(&config.advertised).chain(&config.advertised_controllers);
    let http = config.http.as_ref().and_then(|http| http.address.rsplit_once(':')).map(|(host, _)| host);
    listeners.map(|listener| listener.host.as_str()).chain(http).chain([config.host.as_str()])
}
