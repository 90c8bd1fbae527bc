//! The custom resources of the Kubernetes operator, and the objects that they turn into.
//!
//! [`validate()`] checks a [`Kastle`] beyond the rules that the API server enforces ([`crd`]). [`render`] turns it into
//! Kubernetes objects, which have the [`names`] that users see.

mod cluster;
mod config_keys;
mod config_value;
pub mod crd;
pub mod entity;
pub mod mirror;
pub mod names;
pub mod quantity;
pub mod render;
pub mod storage;
pub mod topic;
pub mod user;
mod validate;

pub use cluster::{
    Authentication, Authorization, BrokerAddress, Certificates, Kastle, KastleSpec, KastleStatus, Listener,
    ListenerStatus, ListenerType, LogLevel, Monitoring, Mount, NodeStatus, OAuth, PodTemplate, Pool, Rack,
    Role, Rollout, SchemaRegistry, Storage, Tenant, TieredStorage,
};
pub use config_keys::{dynamic_config, internal_topics};
pub use config_value::ConfigValue;
pub use validate::{Invalid, InvalidField, validate};
