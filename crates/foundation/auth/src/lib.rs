//! Authentication (SASL), authorization (ACLs), client quotas and audit events.
//!
//! A [`RequestContext`] accompanies each request through the data plane and the coordinators, and to the
//! controller if the request is forwarded. Each handler authorizes the request resource by resource, and
//! returns the error code that its API defines for a denial.

pub mod acl;
pub mod audit;
mod authorizer;
pub mod delegation;
mod operation;
mod principal;
pub mod quota;
mod request;
pub mod sasl;
pub mod token;

pub use authorizer::{Authorizer, Unrestricted};
pub use operation::{Operation, Resource, ResourceType};
pub use principal::{InvalidPrincipal, Principal, PrincipalError};
pub use request::{ConnectionInfo, ListenerSpec, Peer, RequestContext};
