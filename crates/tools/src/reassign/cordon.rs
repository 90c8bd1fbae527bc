//! Cordons a broker by cordoning all its log directories (KIP-1066), so that it gets no new replicas.

use std::path::Path;

use model::NodeId;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

use crate::failure::{CommandResult, Failure};
use client::configs::{self, EntityType};
use client::{ClusterClient, Destination, PropagationWait};

const KEY: &str = "cordoned.log.dirs";
const ALL: &str = "*";

/// Whether all of a broker's `dirs` are cordoned.
pub async fn is_cordoned(
    cluster: &mut ClusterClient,
    node: NodeId,
    dirs: &[DescribeLogDirsResult],
) -> CommandResult<bool> {
    let cordoned = configs::broker_value(cluster, node, KEY).await?;
    let is_listed = |dir: &DescribeLogDirsResult| {
        cordoned.split(',').any(|name| Path::new(name.trim()) == Path::new(dir.log_dir.as_str()))
    };
    Ok(cordoned == ALL || dirs.iter().all(is_listed))
}

/// Cordons a running broker.
pub async fn cordon(cluster: &mut ClusterClient, node: NodeId) -> CommandResult {
    change(cluster, node, Some(ALL), "cordon broker").await
}

/// Uncordons a running broker.
pub async fn uncordon(cluster: &mut ClusterClient, node: NodeId) -> CommandResult {
    change(cluster, node, None, "uncordon broker").await
}

/// Deletes the cordon of a removed broker, so that a future broker with its id does not inherit it.
pub async fn clear(cluster: &mut ClusterClient, node: NodeId) -> CommandResult {
    let (name, changes) = (node.to_string(), [configs::change(KEY, None)]);
    Ok(configs::alter(
        cluster,
        Destination::Any,
        (EntityType::Broker, &name),
        &changes,
        false,
        "uncordon broker",
    )
    .await?)
}

async fn change(
    cluster: &mut ClusterClient,
    node: NodeId,
    value: Option<&str>,
    action: &str,
) -> CommandResult {
    let changes = [configs::change(KEY, value)];
    configs::alter(
        cluster,
        Destination::Node(node.get()),
        (EntityType::Broker, &node.to_string()),
        &changes,
        false,
        action,
    )
    .await?;
    let propagation = PropagationWait::start();
    while (configs::broker_value(cluster, node, KEY).await? == ALL) != value.is_some() {
        if !propagation.next_poll().await {
            return Err(Failure::rejected(format!(
                "cannot {action} {node}: the broker did not apply the change; check its log, and {KEY} in its \
                 server.properties"
            )));
        }
    }
    Ok(())
}
