//! Cordons a broker by cordoning all its log directories (KIP-1066), so that it gets no new replicas.

use std::path::Path;

use model::NodeId;

use crate::cluster_client::{ClusterClient, Destination};
use crate::configs::{self, EntityType};
use crate::error::{Error, Result};
use crate::retry::PropagationWait;

const KEY: &str = "cordoned.log.dirs";
const ALL: &str = "*";

/// The cordoned log directories of a broker.
pub(crate) struct CordonedDirs(String);

impl CordonedDirs {
    pub(crate) fn contains(&self, dir: &str) -> bool {
        self.0.split(',').map(str::trim).any(|it| it == ALL || Path::new(it) == Path::new(dir))
    }
}

pub(crate) async fn read(cluster: &mut ClusterClient, node: NodeId) -> Result<CordonedDirs> {
    configs::broker_value(cluster, node, KEY).await.map(CordonedDirs)
}

/// Cordons or uncordons a broker, which may be down or removed.
pub async fn set(cluster: &mut ClusterClient, node: NodeId, is_cordoned: bool) -> Result {
    // A running broker validates its own change. Kastle forwards one for another broker, and Kafka does not.
    let is_running = cluster.unfenced_brokers().await?.contains(&node);
    let to = if is_running { Destination::Node(node.get()) } else { Destination::Any };
    let edits = [configs::change(KEY, is_cordoned.then_some(ALL))];
    configs::alter(cluster, to, (EntityType::Broker, &node.to_string()), &edits, false, action(is_cordoned))
        .await
}

/// Cordons or uncordons a running broker, and waits until it has applied the change.
pub async fn set_and_wait(cluster: &mut ClusterClient, node: NodeId, is_cordoned: bool) -> Result {
    set(cluster, node, is_cordoned).await?;
    let propagation = PropagationWait::start();
    while (read(cluster, node).await?.0 == ALL) != is_cordoned {
        if !propagation.next_poll().await {
            return Err(Error::Rejected(format!(
                "cannot {} {node}: the broker did not apply the change; check its log, and {KEY} in its server.properties",
                action(is_cordoned)
            )));
        }
    }
    Ok(())
}

fn action(is_cordoned: bool) -> &'static str {
    if is_cordoned { "cordon broker" } else { "uncordon broker" }
}

#[cfg(test)]
mod tests {
    use super::CordonedDirs;

    #[test]
    fn a_directory_is_cordoned_by_a_wildcard_or_by_any_spelling_of_its_path() {
        let lists = ["*", "/b, *", "/b, /a/", "", "/a/b,/ab"];
        assert_eq!(
            lists.map(|list| CordonedDirs(list.to_owned()).contains("/a")),
            [true, true, true, false, false]
        );
    }
}
