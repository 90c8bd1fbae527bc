//! Reads the plan of the controller's balancer, and sets its mode.

use config::{BALANCER_MODE, BalancerMode};
use private_rpc::diagnosis::BalancerStatus;
use private_rpc::private_tags;
use wire::messages::ListPartitionReassignmentsRequest;

use crate::cluster_client::{ClusterClient, Destination};
use crate::configs::{self, EntityType};
use crate::error::{Error, Resource, Result};

/// Returns the current plan. Needs Describe on the cluster.
pub async fn status(cluster: &mut ClusterClient) -> Result<BalancerStatus> {
    const ACTION: &str = "read the balancer's plan";
    let request = ListPartitionReassignmentsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_timeout_ms(cluster.operation_timeout_ms())
        .with_unknown_tagged_field(private_tags::BALANCER_STATUS, Vec::new().into());
    let to = cluster.controller().await?;
    let response = cluster.call(to, request).await?;
    Resource::Cluster.check(ACTION, response.error_code, response.error_message.as_deref())?;
    let field = response.unknown_tagged_fields.get(&private_tags::BALANCER_STATUS).ok_or_else(|| {
        Error::Rejected(format!(
            "cannot {ACTION}: the active controller has no balancer; it is Kafka's, an earlier release, or uses ZooKeeper"
        ))
    })?;
    BalancerStatus::from_bytes(field).map_err(|_| Error::unexpected_response())
}

/// Sets the cluster-wide `balancer.mode`. Needs AlterConfigs on the cluster.
pub async fn set_mode(cluster: &mut ClusterClient, mode: BalancerMode, is_dry_run: bool) -> Result {
    let (entity, change) =
        ((EntityType::BrokerDefaults, ""), configs::change(BALANCER_MODE, Some(mode.name())));
    configs::alter(cluster, Destination::Any, entity, &[change], is_dry_run, "set the balancer's mode").await
}
