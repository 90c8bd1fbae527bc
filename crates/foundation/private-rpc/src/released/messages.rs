//! The messages of `proto/released.schema`, and the numbers that two of them share.

use std::ops::RangeInclusive;

use model::ErrorCode;
use record_schemas::codec::{DecodeError, EncodeError, Form, Message, NullableStruct, Reader, Tags, Wire};

use crate::diagnosis::*;
use crate::operations::{MirrorAction, OperationError, OperationResult};

include!("../generated/released.rs");

/// Lets the external structs be optional bodies.
macro_rules! optional_bodies {
    ($($name:ident)*) => {
        $(impl NullableStruct for $name {
            const IS_TAGGED: bool = true;
        })*
    };
}

optional_bodies! {
    AuditPage AuditQuery AuthorizerFacts ClusterSummary LoadReport LogPage LogQuery MetadataListing
    MetadataPage MirrorRequest MirrorResponse NodeFacts ProbeResult RegistryRequest RegistryResponse
    RestartCheck RestorePlan Statistics TrashListing TrashQuery
}

/// The only version.
const VERSION: i16 = 0;
/// The operation that creates a mirror. The other actions follow it.
const MIRROR_ACTION_FIRST: i8 = 42;

/// Only a string above 32 KiB fails to encode. The result is then empty, which the receiver rejects.
pub(super) fn to_bytes(message: &impl Message) -> Vec<u8> {
    let mut out = Vec::new();
    message.encode(VERSION, &mut out).map(|()| out).unwrap_or_default()
}

pub(super) fn read_request<M: Message>(field: &[u8]) -> OperationResult<M> {
    M::decode(VERSION, field).map_err(OperationError::invalid_request)
}

pub(super) fn read_response<M: Message>(field: &[u8]) -> OperationResult<M> {
    M::decode(VERSION, field).map_err(OperationError::malformed)
}

pub(super) fn mirror_operation(action: MirrorAction) -> i8 {
    MIRROR_ACTION_FIRST + action as i8
}

pub(super) fn mirror_action(operation: i8) -> OperationResult<MirrorAction> {
    let unknown =
        || (ErrorCode::UnsupportedVersion, format!("this release has no operation {operation}")).into();
    MirrorAction::ALL.into_iter().find(|it| mirror_operation(*it) == operation).ok_or_else(unknown)
}

/// Returns a request that has only the mirror's name.
pub(super) fn named(name: String) -> MirrorRequest {
    MirrorRequest { name, ..MirrorRequest::default() }
}
