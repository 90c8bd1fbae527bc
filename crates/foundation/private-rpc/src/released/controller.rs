//! Converts the controller's operations to and from the fields of DeleteTopics and ListPartitionReassignments.
//!
//! The first result of DeleteTopics is that of the change, and each further one is a topic that a sync skipped. There is
//! none if the controller is not active, and a released broker retries only then. Version 0.4 also returns none for a
//! denied or oversized change, and earlier ones ignore the field.

use model::ErrorCode;
use wire::messages::delete_topics_response::DeletableTopicResult;
use wire::messages::{
    DeleteTopicsRequest, DeleteTopicsResponse, ListPartitionReassignmentsResponse, RequestKind, ResponseKind,
    text,
};

use super::messages::{
    MirrorChange, TrashChange, mirror_action, mirror_operation, named, read_request, read_response, to_bytes,
};
use super::tags;
use crate::carrier;
use crate::diagnosis::MirrorRequest;
use crate::operations::{
    AnyRequest, AnyResponse, CommitMirrorChange, CommitPurge, CommitRestore, Done, OperationError,
    OperationKind, OperationResult, ReportMirror, ReserveSchemaIds, SyncMirror,
};

/// The first version whose results may lack a name.
const DELETE_TOPICS_VERSION: i16 = 6;
const SYNC_MIRROR: i8 = 49;
const REPORT_MIRROR: i8 = 50;

/// Returns the DeleteTopics request with its version, if the operation has one.
pub(crate) fn encode_fallback(request: AnyRequest) -> Option<(i16, RequestKind)> {
    let trash = |restore, purge| (tags::TRASH_CHANGE, to_bytes(&TrashChange { restore, purge }));
    let mirror = |change: MirrorChange| (tags::MIRROR_CHANGE, to_bytes(&change));
    let change = |operation, request| MirrorChange { operation, request, ..MirrorChange::default() };
    let (tag, field) = match request {
        AnyRequest::CommitRestore(it) => trash(Some(it.plan), None),
        AnyRequest::CommitPurge(it) => trash(None, Some(it.query)),
        AnyRequest::CommitMirrorChange(CommitMirrorChange { action, request, source_cluster_id }) => {
            mirror(MirrorChange { source_cluster_id, ..change(mirror_operation(action), request) })
        }
        AnyRequest::SyncMirror(SyncMirror { name, takes_over, topics, acls }) => {
            let sync = change(SYNC_MIRROR, MirrorRequest { takes_over, ..named(name) });
            mirror(MirrorChange { topics, has_acls: acls.is_some(), acls: acls.unwrap_or_default(), ..sync })
        }
        AnyRequest::ReportMirror(ReportMirror { name, reports }) => {
            mirror(MirrorChange { reports, ..change(REPORT_MIRROR, named(name)) })
        }
        AnyRequest::ReserveSchemaIds(it) => (tags::SCHEMA_ID_RESERVATION, to_bytes(&it.reservation)),
        _ => return None,
    };
    let request = DeleteTopicsRequest::default().with_unknown_tagged_field(tag, field.into());
    Some((DELETE_TOPICS_VERSION, request.into()))
}

pub(super) fn decode_trash_change(field: &[u8]) -> OperationResult<AnyRequest> {
    match read_request(field)? {
        TrashChange { purge: Some(query), .. } => Ok(CommitPurge { query }.into()),
        TrashChange { restore: Some(plan), .. } => Ok(CommitRestore { plan }.into()),
        _ => Err(OperationError::invalid_request("The request has neither a restore nor a purge.")),
    }
}

pub(super) fn decode_mirror_change(field: &[u8]) -> OperationResult<AnyRequest> {
    let MirrorChange { operation, request, source_cluster_id, topics, has_acls, acls, reports } =
        read_request(field)?;
    Ok(match operation {
        SYNC_MIRROR => {
            let MirrorRequest { name, takes_over, .. } = request;
            SyncMirror { name, takes_over, topics, acls: has_acls.then_some(acls) }.into()
        }
        REPORT_MIRROR => ReportMirror { name: request.name, reports }.into(),
        other => CommitMirrorChange { action: mirror_action(other)?, request, source_cluster_id }.into(),
    })
}

pub(super) fn decode_reservation(field: &[u8]) -> OperationResult<AnyRequest> {
    Ok(ReserveSchemaIds { reservation: read_request(field)? }.into())
}

pub(super) fn encode_results(result: OperationResult<AnyResponse>) -> ResponseKind {
    let one = |code: ErrorCode, message: Option<&str>| {
        let result = DeletableTopicResult::default().with_name(None);
        result.with_error_code(code.code()).with_error_message(message.map(text))
    };
    let results = match result {
        // Brokers read only the message of a skipped topic.
        Ok(AnyResponse::SyncMirror(skipped)) => {
            let skipped = skipped.iter().map(|reason| one(ErrorCode::InvalidRequest, Some(reason)));
            [one(ErrorCode::None, None)].into_iter().chain(skipped).collect()
        }
        Ok(_) => vec![one(ErrorCode::None, None)],
        Err(OperationError::NotController) => Vec::new(),
        Err(error) => vec![one(error.code(), Some(&error.to_string()))],
    };
    DeleteTopicsResponse::default().with_responses(results).into()
}

pub(super) fn decode_results(
    kind: OperationKind,
    response: &DeleteTopicsResponse,
) -> OperationResult<AnyResponse> {
    let message = |it: &DeletableTopicResult| it.error_message.as_deref().unwrap_or_default().to_owned();
    let (first, skipped) = response.responses.split_first().ok_or(OperationError::Unsupported)?;
    OperationError::check(first.error_code, &message(first))?;
    match kind {
        OperationKind::CommitRestore => Ok(AnyResponse::CommitRestore(Done {})),
        OperationKind::CommitPurge => Ok(AnyResponse::CommitPurge(Done {})),
        OperationKind::CommitMirrorChange => Ok(AnyResponse::CommitMirrorChange(Done {})),
        OperationKind::SyncMirror => Ok(AnyResponse::SyncMirror(skipped.iter().map(message).collect())),
        OperationKind::ReportMirror => Ok(AnyResponse::ReportMirror(Done {})),
        OperationKind::ReserveSchemaIds => Ok(AnyResponse::ReserveSchemaIds(Done {})),
        _ => Err(OperationError::Unsupported),
    }
}

pub(super) fn encode_status(result: OperationResult<AnyResponse>) -> ResponseKind {
    match result {
        Ok(AnyResponse::DescribeBalancer(status)) => {
            carrier::controller_response(tags::BALANCER_STATUS, to_bytes(&status))
        }
        Ok(_) => unreachable!("a response belongs to the operation of its request"),
        Err(error) => ListPartitionReassignmentsResponse::default()
            .with_error_code(error.code().code())
            .with_error_message(Some(text(&error.to_string())))
            .into(),
    }
}

pub(super) fn decode_status(response: &ListPartitionReassignmentsResponse) -> OperationResult<AnyResponse> {
    OperationError::check(response.error_code, response.error_message.as_deref().unwrap_or_default())?;
    let field =
        response.unknown_tagged_fields.get(&tags::BALANCER_STATUS).ok_or(OperationError::Unsupported)?;
    read_response(field).map(AnyResponse::DescribeBalancer)
}
