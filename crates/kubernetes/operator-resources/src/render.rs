//! Turns a cluster into Kubernetes objects. Every function depends only on its arguments.
//!
//! Each node has its own StatefulSet, so that any node can be removed, and its own Service, whose address outlives the
//! pod. Kubernetes recreates a deleted pod without the operator, but never deletes one to update it.

mod addresses;
mod hash;
mod inputs;
mod meta;
mod monitoring;
mod pod;
mod properties;
mod references;
mod services;
mod tls;
mod workload;

pub use addresses::{certificate_names, listener_status, registry_url};
pub use hash::{config_hash, is_up_to_date};
pub use inputs::{Cluster, Node, RackState};
pub use meta::{metadata, node_metadata, spec_annotations, update_retained};
pub use monitoring::{dashboards, pod_monitor, prometheus_rule};
pub(crate) use properties::{DATA_DIR, node_properties};
pub use references::{Reference, ReferenceKind, references};
pub use services::{bootstrap_services, is_in_use, keep_open_ports, node_services, registry_service};
pub use tls::{TlsFile, TlsSource, tls_files};
pub use workload::{
    disruption_budget, node_config_map, pod, stateful_set, stored_pool, stored_rack, volume_claims,
};

#[cfg(test)]
mod tests;
