//! Applies dynamic TLS and SASL configs to open listeners and to the node's outgoing connections.
//!
//! They take effect for new connections. `handlers/alter_configs` validates a change before it is stored; a stored
//! config that cannot be applied is logged, and the previous settings stay.

use std::sync::Arc;

use config::{DynamicConfigs, NodeConfig, Overrides, SecurityConfig};
use metadata::{ConfigResource, Image};
use model::NodeId;
use tls::Client;
use tokio_util::sync::CancellationToken;

use crate::context::NodeContext;
use crate::server::SocketServer;

/// The TLS clients of the node's outgoing connections.
#[derive(Clone)]
pub(super) struct TlsClients {
    pub(super) to_brokers: Option<Arc<Client>>,
    pub(super) to_controllers: Option<Arc<Client>>,
}

/// Keeps the node's security settings in step with its dynamic configs.
pub(super) struct DynamicSecurity {
    server: SocketServer,
    clients: TlsClients,
    context: Arc<NodeContext>,
    /// The dynamic configs that were applied last.
    applied: tokio::sync::Mutex<Option<Overrides>>,
}

impl DynamicSecurity {
    /// Starts from the settings of the node's file.
    pub(super) fn new(server: SocketServer, clients: TlsClients, context: Arc<NodeContext>) -> Self {
        Self { server, clients, context, applied: Some(Overrides::new()).into() }
    }

    /// Applies each change until the node stops.
    pub(super) async fn follow(self: Arc<Self>, stop: CancellationToken) {
        let mut published = self.context.published.clone();
        loop {
            self.apply().await;
            let changed = tokio::select! {
                changed = published.changed() => changed,
                () = stop.cancelled() => None,
            };
            if changed.is_none() {
                return;
            }
        }
    }

    /// Applies the current dynamic configs.
    pub(super) async fn apply(&self) {
        let mut applied = self.applied.lock().await;
        let configs = listener_configs(&self.context.published.get().image, self.context.node);
        if applied.as_ref() == Some(&configs) {
            return;
        }
        let started = &self.context.config;
        let (config, skipped) =
            started.with_dynamic_configs(DynamicConfigs { cluster: &Overrides::new(), broker: &configs });
        for problem in skipped {
            tracing::error!(%problem, "cannot apply a dynamic config; correct or delete it");
        }
        change_sasl(&self.server, started, &config);
        let (server, clients) = (self.server.clone(), self.clients.clone());
        self.context.blocking.run(move || change_tls(&server, &clients, &config.security)).await;
        *applied = Some(configs);
    }

    /// Applies the configs even if they have not changed. A listener that was still opening may have missed a change.
    pub(super) async fn reapply(&self) {
        *self.applied.lock().await = None;
        self.apply().await;
    }
}

/// Returns the node's dynamic configs about listeners and their security.
pub(crate) fn listener_configs(image: &Image, node: NodeId) -> Overrides {
    let is_relevant = |key: &str| ["listener", "ssl.", "sasl."].iter().any(|prefix| key.starts_with(prefix));
    let configs = image.configs(&ConfigResource::broker(node)).into_iter().flatten();
    configs.filter(|(key, _)| is_relevant(key)).map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn change_sasl(server: &SocketServer, started: &NodeConfig, to: &NodeConfig) {
    // Applying a part of such a change could lock the other nodes out.
    if let Some(reason) = started.unsupported_security_changes(started, to).first() {
        tracing::error!(reason, "cannot apply a dynamic config, so SASL settings are not updated; delete it");
        return;
    }
    for (listener, settings) in server.sasl_settings() {
        let sasl = to.security.listeners.get(&listener).and_then(|protection| protection.sasl.as_ref());
        if sasl.is_some_and(|sasl| settings.replace(sasl)) {
            tracing::info!(listener, "updated the SASL settings");
        }
    }
}

fn change_tls(server: &SocketServer, clients: &TlsClients, to: &SecurityConfig) {
    let log = |scope: &str, changed: Result<bool, tls::TlsError>| match changed {
        Ok(true) => tracing::info!(scope, "updated the TLS settings"),
        Ok(false) => {}
        Err(error) => {
            tracing::error!(scope, %error, "cannot update the TLS settings; the previous ones stay")
        }
    };
    for (listener, tls) in server.tls_servers() {
        if let Some(to) = to.listeners.get(&listener).and_then(|protection| protection.tls.as_ref()) {
            log(&listener, tls.change(to));
        }
    }
    let outgoing = [
        ("connections to brokers", &clients.to_brokers, &to.to_brokers),
        ("connections to controllers", &clients.to_controllers, &to.to_controllers),
    ];
    for (scope, client, to) in outgoing {
        if let (Some(client), Some(to)) = (client, &to.tls) {
            log(scope, client.change(to));
        }
    }
}
