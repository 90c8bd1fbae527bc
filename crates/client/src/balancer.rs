//! Reads the plan of the controller's balancer, and sets its mode.

use config::{BALANCER_MODE, BalancerMode};
use private_rpc::diagnosis::BalancerStatus;
use private_rpc::operations::DescribeBalancer;

use crate::cluster_client::{ClusterClient, Destination};
use crate::configs::{self, EntityType};
use crate::error::{Error, Resource, Result};

/// Returns the current plan. Needs Describe on the cluster.
pub async fn status(cluster: &mut ClusterClient) -> Result<BalancerStatus> {
    const ACTION: &str = "read the balancer's plan";
    let result = cluster.invoke(DescribeBalancer {}).await?.result;
    Resource::Cluster.if_supported(ACTION, result)?.ok_or_else(|| {
        Error::Rejected(format!(
            "cannot {ACTION}: the active controller has no balancer; it is Kafka's, an earlier release, or uses ZooKeeper"
        ))
    })
}

/// Sets the cluster-wide `balancer.mode`. Needs AlterConfigs on the cluster.
pub async fn set_mode(cluster: &mut ClusterClient, mode: BalancerMode, is_dry_run: bool) -> Result {
    let (entity, change) =
        ((EntityType::BrokerDefaults, ""), configs::change(BALANCER_MODE, Some(mode.name())));
    configs::alter(cluster, Destination::Any, entity, &[change], is_dry_run, "set the balancer's mode").await
}
