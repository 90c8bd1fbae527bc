//! Validates the keystores and truststores that a config change names, so that an unusable one fails the
//! request and the old one stays in use.

use config::{DynamicConfigs, ListenerSecurity, NodeConfig, Overrides, TlsConfig};
use model::ErrorCode;

use super::ConfigRejection;

/// A change of one listener's TLS settings.
pub(super) struct TlsStoreChange {
    listener: String,
    before: Option<TlsConfig>,
    after: TlsConfig,
    between_nodes: bool,
}

impl TlsStoreChange {
    /// Returns the TLS changes that result from a change of this node's configs.
    pub(super) fn all(
        config: &NodeConfig,
        before: DynamicConfigs<'_>,
        after: DynamicConfigs<'_>,
    ) -> Vec<Self> {
        if ssl_configs(before.broker).eq(ssl_configs(after.broker)) {
            return Vec::new();
        }
        let (before, after) = (config.with_dynamic_configs(before).0, config.with_dynamic_configs(after).0);
        let is_between_nodes = |listener: &String| {
            *listener == after.inter_broker_listener || after.controller_listener_names.contains(listener)
        };
        let change = |(listener, protection): (&String, &ListenerSecurity)| {
            let after = protection.tls.clone()?;
            let before =
                before.security.listeners.get(listener).and_then(|protection| protection.tls.clone());
            let has_changed = before.as_ref() != Some(&after);
            let between_nodes = is_between_nodes(listener);
            has_changed.then(|| Self { listener: listener.clone(), before, after, between_nodes })
        };
        after.security.listeners.iter().filter_map(change).collect()
    }

    /// Loads the new stores, and returns the error if they cannot be used.
    pub(super) fn validate(&self) -> Option<ConfigRejection> {
        let result = tls::validate_change(self.before.as_ref(), &self.after, self.between_nodes);
        let error = result.err()?;
        Some((ErrorCode::InvalidRequest, format!("listener {}: {error}", self.listener)))
    }
}

fn ssl_configs(set: &Overrides) -> impl Iterator<Item = (&String, &String)> {
    set.iter().filter(|(key, _)| key.starts_with("ssl.") || key.contains(".ssl."))
}
