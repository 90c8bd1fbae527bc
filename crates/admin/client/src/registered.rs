//! Lists the registered brokers together with the principal's permissions on the cluster, in one request.

use wire::messages::DescribeClusterRequest;
use wire::messages::describe_cluster_response::DescribeClusterBroker;

use crate::address::Address;
use crate::cluster_client::{ClusterClient, Destination};
use crate::error::Result;

/// The registered brokers, and the principal's permissions on the cluster.
pub struct Registered {
    pub brokers: Vec<DescribeClusterBroker>,
    operations: i32,
}

impl Registered {
    /// Lists the brokers, also the fenced ones unless the cluster's release cannot.
    pub async fn fetch(client: &mut ClusterClient) -> Result<Self> {
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        let has_fenced = client.version_for(Destination::Any, &request.clone().into()).await? >= 2;
        let response = client.call(Destination::Any, request.with_include_fenced_brokers(has_fenced)).await?;
        Ok(Self { brokers: response.brokers, operations: response.cluster_authorized_operations })
    }

    /// Whether the principal has a permission on the cluster. A page of the console checks this first, because its requests would
    /// add a denial to the audit log on every refresh.
    pub fn allows(&self, operation: auth::Operation) -> bool {
        self.operations & (1 << operation as i32) != 0
    }
}

/// Returns the address of a broker.
pub fn address_of(broker: &DescribeClusterBroker) -> Address {
    (broker.host.to_string(), u16::try_from(broker.port).unwrap_or(0))
}
