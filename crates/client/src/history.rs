//! Reads a node's copy of the metadata log page by page, and searches a broker's audit log.
//!
//! [`diagnosis::replay::Replay`] turns the pages into events.

use std::time::Duration;

use diagnosis::history::ReadPlan;
use futures_util::future::join_all;
use private_rpc::diagnosis::{AuditPage, AuditQuery, MetadataFile, MetadataListing, MetadataPage};
use private_rpc::operations::{
    ListMetadataLog, OperationError, PrivateOperation, ReadMetadataLog, SearchAuditLog,
};

use crate::cluster_client::{ClusterClient, within};
use crate::error::{Resource, Result};

/// The time for which a node may be unresponsive before another one is used.
const NODE_TIMEOUT: Duration = Duration::from_secs(15);
/// The wait for the other brokers' logs, when the bootstrap server's would do.
const ALTERNATIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// One node's copy of the metadata log, filtered by the principal's ACLs.
pub struct NodeLog {
    client: ClusterClient,
    topic: String,
    pub node_id: i32,
    pub listing: MetadataListing,
}

impl NodeLog {
    /// Opens the bootstrap server's log, or another broker's if that reaches further back. Returns `None` if all of
    /// them run Kafka or an earlier release.
    pub async fn longest(cluster: &mut ClusterClient, topic: Option<&str>) -> Result<Option<Self>> {
        let bootstrap = cluster.find_responsive(NODE_TIMEOUT).await?;
        let mut best = within(NODE_TIMEOUT, Self::open(cluster.for_node(bootstrap.clone()), topic)).await?;
        if best.as_ref().is_none_or(|log| log.start_offset() > 0) {
            let timeout = if best.is_some() { ALTERNATIVE_TIMEOUT } else { NODE_TIMEOUT };
            // A controller listener does not list the brokers.
            let metadata = within(timeout, cluster.for_node(bootstrap).metadata(Some(&[]), false)).await;
            let others = metadata.iter().flat_map(|metadata| &metadata.brokers).map(|broker| {
                let client =
                    cluster.for_node((broker.host.to_string(), u16::try_from(broker.port).unwrap_or(0)));
                within(timeout, Self::open(client, topic))
            });
            for other in join_all(others).await.into_iter().flatten().flatten() {
                let is_better = |best: &Self| {
                    other.start_offset() < best.start_offset()
                        && other.listing.end_offset >= best.listing.end_offset
                };
                if best.as_ref().is_none_or(is_better) {
                    best = Some(other);
                }
            }
        }
        Ok(best)
    }

    /// Lists the files of the node that `client` reaches. With `topic`, the log has only the partitions of that topic,
    /// and Describe on it is enough. Returns `None` if the node runs Kafka or an earlier release.
    pub async fn open(mut client: ClusterClient, topic: Option<&str>) -> Result<Option<Self>> {
        let topic = topic.unwrap_or_default().to_owned();
        let listed = send(&mut client, ListMetadataLog { topic: topic.clone() }).await?;
        Ok(listed.map(|(node_id, listing)| Self { client, topic, node_id, listing }))
    }

    /// Reads one page. Returns `None` if another node responded, as after a reconnect through a load balancer:
    /// positions differ between nodes.
    pub async fn read(&mut self, file: &MetadataFile, position: i64) -> Result<Option<MetadataPage>> {
        let request = ReadMetadataLog { topic: self.topic.clone(), file: file.clone(), position };
        let Some((node_id, page)) = send(&mut self.client, request).await? else { return Ok(None) };
        Ok((node_id == self.node_id && (page.is_last || page.next_position > position)).then_some(page))
    }

    fn start_offset(&self) -> i64 {
        ReadPlan::new(&self.listing).start_offset
    }
}

/// Searches the audit log of the broker that `client` reaches. Returns `None` if it runs Kafka or an earlier release.
pub async fn search_audit_log(client: &mut ClusterClient, query: &AuditQuery) -> Result<Option<AuditPage>> {
    let result = client.invoke(SearchAuditLog { query: query.clone() }).await?.result;
    Resource::Cluster.if_supported("read the audit log", result)
}

/// Returns the node's ID with its response. A node that gives a reason for having no log returns an error.
async fn send<O: PrivateOperation>(
    client: &mut ClusterClient,
    request: O,
) -> Result<Option<(i32, O::Response)>> {
    let reply = client.invoke(request).await?;
    match reply.result {
        Ok(response) => Ok(reply.responder.map(|it| (it.node_id, response))),
        Err(OperationError::Unsupported) => Ok(None),
        Err(error) => {
            Err(Resource::Cluster.error("read the metadata log", error.code(), Some(&error.to_string())))
        }
    }
}
