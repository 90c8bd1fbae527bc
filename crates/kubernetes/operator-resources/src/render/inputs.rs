//! The inputs of rendering: the resource, and the facts that the operator has decided or observed.

use k8s_openapi::api::core::v1::Service;
use model::{DirectoryId, NodeId};

use crate::cluster::{Kastle, KastleSpec, Pool};
use crate::names;

/// A cluster.
#[derive(Clone, Copy, Debug)]
pub struct Cluster<'a> {
    /// The resource.
    pub kastle: &'a Kastle,
    /// The Kafka cluster ID.
    pub cluster_id: &'a str,
    /// The nodes' image.
    pub image: &'a str,
    /// The controllers that nodes contact to find the quorum.
    pub controllers: &'a [NodeId],
    /// The voters that found the quorum. It must be empty once the quorum exists, so that a controller with a new
    /// volume joins it as an observer.
    pub initial_voters: &'a [(NodeId, DirectoryId)],
    /// The cluster's Services as the API server has them, with their node ports and load balancers.
    pub services: &'a [Service],
}

/// A node.
#[derive(Clone, Debug)]
pub struct Node<'a> {
    /// The node ID.
    pub id: NodeId,
    /// The node's pool.
    pub pool: &'a Pool,
    /// The node's rack.
    pub rack: RackState,
    /// The `status.hostIP` of its pod.
    pub host_ip: Option<String>,
}

/// The rack of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RackState {
    /// The pod has never been scheduled.
    Pending,
    /// The label of the pod's Kubernetes node, if it has one.
    Known(Option<String>),
}

impl<'a> Cluster<'a> {
    pub(super) fn spec(&self) -> &'a KastleSpec {
        &self.kastle.spec
    }

    pub(super) fn name(&self) -> &'a str {
        name_of(self.kastle)
    }

    pub(super) fn host(&self, id: NodeId) -> String {
        names::host(self.name(), namespace_of(self.kastle), id)
    }

    /// Returns `controller.quorum.bootstrap.servers`.
    pub(super) fn controller_addresses(&self) -> String {
        let address = |id: &NodeId| format!("{}:{}", self.host(*id), names::CONTROLLER_PORT);
        self.controllers.iter().map(address).collect::<Vec<_>>().join(",")
    }
}

pub(super) fn name_of(kastle: &Kastle) -> &str {
    kastle.metadata.name.as_deref().unwrap_or_default()
}

pub(super) fn namespace_of(kastle: &Kastle) -> &str {
    kastle.metadata.namespace.as_deref().unwrap_or("default")
}
