//! A change of one resource's configs: reads the old values, validates, applies, and waits for the new ones.
//!
//! A broker's configs and log levels are sent to that broker, which validates them against its own files.

use config::alter::AlterError;
use config::{Overrides, Scope};
use wire::messages::describe_configs_response::DescribeConfigsResourceResult;

use crate::cluster_client::{ClusterClient, Destination};
use crate::configs::edit::{DELETE, Edit, change, find_key};
use crate::configs::entity::EntityType;
use crate::configs::requests::{Configs, DescribeOptions, alter, describe};
use crate::error::Result;
use crate::nodes::ClusterNodes;
use crate::retry::PropagationWait;

/// The changes of one resource.
pub struct ResourceChange {
    pub kind: EntityType,
    pub name: String,
    pub edits: Vec<Edit>,
    /// The client for the resource's own node, if it has one that is running.
    node: Option<ClusterClient>,
    before: Configs,
}

impl ResourceChange {
    /// Reads the current configs of a resource. A broker that is not registered is an error unless `force` is set.
    pub async fn read(
        cluster: &mut ClusterClient,
        kind: EntityType,
        name: &str,
        force: bool,
    ) -> Result<Self> {
        let mut change =
            Self { kind, name: name.to_owned(), edits: Vec::new(), node: None, before: Vec::new() };
        if let Some(id) = name.parse().ok().filter(|_| kind.is_per_node()) {
            let nodes = ClusterNodes::fetch(cluster).await?;
            if kind == EntityType::Broker && nodes.get(id).map_or(force, |node| node.is_fenced) {
                return Ok(change);
            }
            change.node = Some(nodes.client(cluster, id)?);
        }
        change.before = change.describe(cluster).await?;
        Ok(change)
    }

    /// Whether the resource is a broker that is not running, and so cannot validate the change.
    pub fn is_broker_down(&self) -> bool {
        self.kind == EntityType::Broker && self.node.is_none()
    }

    /// Whether an edit sets a key that brokers read only at startup. Their error has no code of its own for that.
    pub fn sets_static_key(&self) -> bool {
        let set = self.edits.iter().filter(|it| it.operation != DELETE);
        let set: Overrides = set.map(|it| (it.key.clone(), it.value.clone())).collect();
        self.kind.scope() == Some(Scope::Broker)
            && matches!(config::alter::broker(&set, false), Err(AlterError::NotDynamic(_)))
    }

    pub async fn send(&mut self, cluster: &mut ClusterClient, validate_only: bool) -> Result {
        let (action, client) = (self.action(), self.node.as_mut().unwrap_or(cluster));
        alter(client, Destination::Any, (self.kind, &self.name), &self.edits, validate_only, &action).await
    }

    pub fn before(&self, key: &str) -> Option<&DescribeConfigsResourceResult> {
        self.before.iter().find(|it| it.name.as_str() == key)
    }

    pub fn value_before(&self, key: &str) -> Option<&str> {
        self.before(key)?.value.as_deref()
    }

    /// Returns the edits that remove all configs of the resource.
    pub fn all_deletions(&self) -> Vec<Edit> {
        // The root logger always has a level, and brokers store the binding to their remote storage.
        let kept = ["root", config::alter::LOCATION_ID];
        let own = self
            .before
            .iter()
            .filter(|it| it.config_source == self.kind.own_source() && !kept.contains(&it.name.as_str()));
        own.map(|it| change(&it.name, None)).collect()
    }

    /// Waits briefly until the node shows the change, so that the next request sees it.
    pub async fn await_applied(&mut self, cluster: &mut ClusterClient) {
        if self.kind == EntityType::BrokerLogger || self.is_broker_down() {
            return;
        }
        let propagation = PropagationWait::start();
        while let Ok(after) = self.describe(cluster).await {
            let is_applied = |edit: &Edit| {
                let before = self.value_before(&edit.key);
                let config = after.iter().find(|it| it.name.as_str() == edit.key);
                let own = config.filter(|it| it.config_source == self.kind.own_source());
                match (edit.result(before), own.map(|it| it.value.as_deref())) {
                    (None, own) => own.is_none(),
                    // A node does not list every key, and it normalizes values.
                    (Some(_), None) => find_key(self.kind, &edit.key).is_none_or(|key| key.internal),
                    (Some(expected), Some(value)) => {
                        value.is_none_or(|it| it == expected || Some(it) != before)
                    }
                }
            };
            if self.edits.iter().all(is_applied) || !propagation.next_poll().await {
                return;
            }
        }
    }

    async fn describe(&mut self, cluster: &mut ClusterClient) -> Result<Configs> {
        let (action, client) = (self.action(), self.node.as_mut().unwrap_or(cluster));
        let configs =
            describe(client, Destination::Any, (self.kind, &self.name), DescribeOptions::default()).await;
        configs.map_err(|error| error.with_action(&action))
    }

    fn action(&self) -> String {
        format!("change {}", self.kind.noun())
    }
}

/// Returns the values of `keys` that running brokers have set themselves, and that take precedence over a default.
/// Omits the brokers that cannot be described.
pub async fn broker_overrides(
    cluster: &mut ClusterClient,
    keys: &[&str],
) -> Result<Vec<(i32, DescribeConfigsResourceResult)>> {
    let (nodes, mut overrides) = (ClusterNodes::fetch(cluster).await?, Vec::new());
    let (kind, options) = (EntityType::Broker, DescribeOptions { keys, ..DescribeOptions::default() });
    for id in nodes.running() {
        let configs =
            describe(&mut nodes.client(cluster, id)?, Destination::Any, (kind, &id.to_string()), options)
                .await;
        let own = configs.into_iter().flatten().filter(|it| it.config_source == kind.own_source());
        overrides.extend(own.map(|it| (id, it)));
    }
    Ok(overrides)
}

#[cfg(test)]
mod tests {
    use super::{EntityType, ResourceChange, change};

    #[test]
    fn only_setting_a_static_broker_key_needs_a_restart() {
        let is_static = |kind, key, value| {
            let edits = vec![change(key, value)];
            ResourceChange { kind, name: String::new(), edits, node: None, before: Vec::new() }
                .sets_static_key()
        };
        assert!(is_static(EntityType::Broker, "node.id", Some("3")));
        assert!(is_static(EntityType::BrokerDefaults, "node.id", Some("3")));
        assert!(!is_static(EntityType::Broker, "node.id", None));
        assert!(!is_static(EntityType::Broker, "log.retention.ms", Some("invalid")));
        assert!(!is_static(EntityType::Topic, "node.id", Some("3")));
    }
}
