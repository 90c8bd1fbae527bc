//! A node's link to its cluster: the published metadata, connections to the controller and to other brokers,
//! and its registration.
//!
//! All request handling builds on this crate. It contains neither the consumers of the metadata nor the
//! controller's logic.

mod controller_handle;
mod controller_link;
mod controller_locator;
pub mod controller_registration;
mod lifecycle;
mod operations;
mod peers;
mod published;
mod versions;
pub mod voting;
mod zookeeper;

pub use controller_handle::{ControllerHandle, NotController, QueuedControllerRequest, controller_queue};
pub use controller_link::{ControllerLink, ControllerLinkError, ControllerLocation};
pub use controller_locator::ControllerLocator;
pub use lifecycle::{
    AdvertisedListener, BrokerDescription, BrokerLifecycle, BrokerState, LifecycleError, LifecycleTimeouts,
    RegistrationReporter, RegistrationState,
};
pub use operations::call_node;
pub use peers::{BrokerConnections, PeerError};
pub use published::{
    MetadataLoader, MetadataReaders, MetadataSubscription, MetadataUpdate, PublishedMetadata, VersionedImage,
};
pub use versions::RequestVersions;
pub use zookeeper::{DeletionCheck, ZooKeeperView};
