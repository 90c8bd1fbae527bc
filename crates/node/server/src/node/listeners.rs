//! Applies dynamic changes of `listeners`: opens added client listeners, closes removed ones with their
//! connections, and keeps all others.
//!
//! A broker advertises its endpoints only when it registers. A bound address can therefore change behind an
//! unchanged `advertised.listeners`, but a listener with a new name handles requests without being
//! advertised.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{DynamicConfigs, Listener, Overrides};
use net::Network;
use tokio_util::sync::CancellationToken;
use wire::api::ListenerKind;

use crate::context::NodeContext;
use crate::node::security::{self, DynamicSecurity};
use crate::node::setup;
use crate::server::{BoundListener, OpenListener, SocketServer};

/// The open client listeners.
pub(super) struct DynamicListeners {
    server: SocketServer,
    context: Arc<NodeContext>,
    network: Arc<dyn Network>,
    /// The open listeners by name, each with its configuration.
    open: BTreeMap<String, (Listener, OpenListener)>,
}

impl DynamicListeners {
    /// Starts serving clients on the `bound` listeners.
    pub(super) fn start(
        server: SocketServer,
        context: Arc<NodeContext>,
        network: Arc<dyn Network>,
        bound: Vec<BoundListener>,
    ) -> Self {
        let mut dynamic = Self { server, context, network, open: BTreeMap::new() };
        let listeners = dynamic.context.config.listeners.clone();
        for bound in bound {
            let listener = listeners.iter().find(|listener| listener.name == bound.spec.name);
            dynamic.serve(listener.expect("only configured listeners are bound"), bound);
        }
        dynamic
    }

    fn serve(&mut self, listener: &Listener, bound: BoundListener) {
        let open = self.server.serve(bound, self.context.clone());
        self.open.insert(listener.name.clone(), (listener.clone(), open));
    }

    /// Applies dynamic config changes until the node stops.
    pub(super) async fn follow(mut self, security: &DynamicSecurity, stop: CancellationToken) {
        let mut published = self.context.published.clone();
        let mut applied = Overrides::new();
        loop {
            let configs = security::listener_configs(&published.get().image, self.context.node);
            if configs != applied {
                self.reconfigure(&configs, security).await;
                applied = configs;
            }
            let changed = tokio::select! {
                changed = published.changed() => changed,
                () = stop.cancelled() => None,
            };
            if changed.is_none() {
                return;
            }
        }
    }

    async fn reconfigure(&mut self, configs: &Overrides, security: &DynamicSecurity) {
        let changes = DynamicConfigs { cluster: &Overrides::new(), broker: configs };
        // `DynamicSecurity` logs the problems of the same configs.
        let (config, _) = self.context.config.with_dynamic_configs(changes);
        let desired =
            config.listeners.iter().filter(|it| setup::listener_kind(&config, it) == ListenerKind::Broker);
        let desired: BTreeMap<_, _> = desired.map(|listener| (listener.name.as_str(), listener)).collect();
        // Close removed listeners first, because a new one may use the same port.
        for (name, (listener, open)) in std::mem::take(&mut self.open) {
            if desired.get(name.as_str()).is_some_and(|desired| **desired == listener) {
                self.open.insert(name, (listener, open));
                continue;
            }
            open.close().await;
            tracing::info!(listener = name, address = listener.address(), "closed a listener");
        }
        for (name, listener) in desired {
            if self.open.contains_key(name) {
                continue;
            }
            match setup::open(&config, &self.network, listener).await {
                Ok(bound) => {
                    tracing::info!(listener = name, address = %bound.local_addr, "opened a listener");
                    self.server.register(&bound);
                    security.reapply().await;
                    self.serve(listener, bound);
                }
                Err(error) => tracing::error!(%error, "cannot open a dynamically configured listener"),
            }
        }
    }
}
