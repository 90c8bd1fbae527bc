//! The authorizer interface, and the implementation for nodes without authorization.

use core::net::IpAddr;

use crate::operation::{Operation, Resource, ResourceType};
use crate::principal::Principal;

/// Decides whether a principal may perform an operation.
pub trait Authorizer: Send + Sync {
    /// Whether every operation is allowed, so that callers can skip the checks.
    fn is_open(&self) -> bool {
        false
    }

    /// Whether the principal at this address may perform the operation on the resource.
    fn permits(
        &self,
        principal: &Principal,
        address: IpAddr,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool;

    /// Whether the principal at this address may perform the operation on at least one resource of this type.
    fn permits_any(
        &self,
        principal: &Principal,
        address: IpAddr,
        operation: Operation,
        kind: ResourceType,
    ) -> bool;

    /// Reports a denied operation, with the API key of its request, for the audit log.
    fn on_denied(
        &self,
        _principal: &Principal,
        _address: IpAddr,
        _api: i16,
        _operation: Operation,
        _resource: Resource<'_>,
    ) {
    }
}

/// Allows every operation. Used when no authorizer is configured.
#[derive(Clone, Copy, Debug, Default)]
pub struct Unrestricted;

impl Authorizer for Unrestricted {
    fn is_open(&self) -> bool {
        true
    }

    fn permits(&self, _: &Principal, _: IpAddr, _: Operation, _: Resource<'_>) -> bool {
        true
    }

    fn permits_any(&self, _: &Principal, _: IpAddr, _: Operation, _: ResourceType) -> bool {
        true
    }
}
