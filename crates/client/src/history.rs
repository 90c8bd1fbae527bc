//! Reads a node's copy of the metadata log page by page, and searches a broker's audit log.
//!
//! [`diagnosis::replay::Replay`] turns the pages into events.

use std::time::Duration;

use diagnosis::history::ReadPlan;
use futures_util::future::join_all;
use private_rpc::diagnosis::{
    AuditPage, AuditQuery, DiagnosisRequest, DiagnosisResponse, MetadataFile, MetadataListing, MetadataPage,
    operation,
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
        let request = DiagnosisRequest { topic: topic.clone(), ..DiagnosisRequest::new(operation::LIST_LOG) };
        let DiagnosisResponse { node_id, listing, .. } = send(&mut client, &request).await?;
        Ok(listing.map(|listing| Self { client, topic, node_id, listing }))
    }

    /// Reads one page. Returns `None` if another node responded, as after a reconnect through a load balancer:
    /// positions differ between nodes.
    pub async fn read(&mut self, file: &MetadataFile, position: i64) -> Result<Option<MetadataPage>> {
        let request = DiagnosisRequest {
            topic: self.topic.clone(),
            file: file.clone(),
            position,
            ..DiagnosisRequest::new(operation::READ_LOG)
        };
        let DiagnosisResponse { node_id, page, .. } = send(&mut self.client, &request).await?;
        Ok(page.filter(|page| node_id == self.node_id && (page.is_last || page.next_position > position)))
    }

    fn start_offset(&self) -> i64 {
        ReadPlan::new(&self.listing).start_offset
    }
}

/// Searches the audit log of the broker that `client` reaches. Returns `None` if it runs Kafka or an earlier release.
pub async fn search_audit_log(client: &mut ClusterClient, query: &AuditQuery) -> Result<Option<AuditPage>> {
    let request =
        DiagnosisRequest { audit: Some(query.clone()), ..DiagnosisRequest::new(operation::READ_AUDIT) };
    Ok(client.diagnose(&request).await?.supported(Resource::Cluster, "read the audit log")?.audit)
}

async fn send(client: &mut ClusterClient, request: &DiagnosisRequest) -> Result<DiagnosisResponse> {
    let response = client.diagnose(request).await?.response.unwrap_or_default();
    Resource::Cluster.check("read the metadata log", response.error_code, Some(&response.error_message))?;
    Ok(response)
}
