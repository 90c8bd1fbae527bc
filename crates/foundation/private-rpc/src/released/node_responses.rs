//! Converts the replies of nodes and brokers to and from `DiagnosisResponse`.
//!
//! A response with neither an error nor the operation's body stands for [`OperationError::Unsupported`].

use model::ErrorCode;

use super::messages::{DiagnosisResponse, SenderCheck, read_response, to_bytes};
use crate::diagnosis::{MirrorResponse, MirrorStatus, RegistryResponse};
use crate::operations::{
    AnyResponse, Done, OperationError, OperationKind, OperationReply, OperationResult, RegistryEpoch,
    Responder,
};

/// The status of a group with members.
const HAS_MEMBERS: i16 = 409;
/// The note that version 0.4 has in place of `has_hidden_topics`.
const HIDDEN_TOPICS: &str = "some topics are hidden, because you lack Describe on them";

pub(super) fn encode(responder: Option<Responder>, result: OperationResult<AnyResponse>) -> Vec<u8> {
    let mut out = DiagnosisResponse::default();
    if let Some(Responder { node_id, listener, time }) = responder {
        out = DiagnosisResponse { node_id, listener, time, ..out };
    }
    match result {
        Ok(response) => set_body(&mut out, response),
        Err(OperationError::Unsupported) => {}
        Err(error) => (out.error_code, out.error_message) = (error.code().code(), error.to_string()),
    }
    to_bytes(&out)
}

pub(super) fn decode(kind: OperationKind, field: &[u8]) -> OperationReply<AnyResponse> {
    let response: DiagnosisResponse = match read_response(field) {
        Ok(response) => response,
        Err(error) => return Err(error).into(),
    };
    let responder =
        Responder { node_id: response.node_id, listener: response.listener.clone(), time: response.time };
    let result = match OperationError::check(response.error_code, &response.error_message) {
        Ok(()) => body(kind, response).ok_or(OperationError::Unsupported),
        // Version 0.3 denies an operation that it does not know, and the registry's own denials are in its body.
        Err(error)
            if kind == OperationKind::CallRegistry
                && error.code() == ErrorCode::ClusterAuthorizationFailed =>
        {
            Err(OperationError::Unsupported)
        }
        Err(error) => Err(error),
    };
    OperationReply { cluster_id: String::new(), responder: Some(responder), result }
}

fn set_body(out: &mut DiagnosisResponse, response: AnyResponse) {
    use AnyResponse as R;
    match response {
        R::CheckSender(is_own) => out.sender = Some(SenderCheck { is_own }),
        R::DescribeNode(it) => out.facts = Some(it),
        R::ProbeAddress(it) => out.probe = Some(it),
        R::ListMetadataLog(it) => out.listing = Some(it),
        R::ReadMetadataLog(it) => out.page = Some(it),
        R::SummarizeCluster(it) => out.summary = Some(it),
        R::SearchAuditLog(it) => out.audit = Some(it),
        R::DescribeAuthorizer(it) => out.authorizer = Some(it),
        R::ReadRecentLog(it) => out.log = Some(it),
        R::CheckRestart(it) => out.restart = Some(it),
        R::ReadNodeHistory(it)
        | R::ReadTopicRates(it)
        | R::ReadTopicHistory(it)
        | R::ReadGroupLags(it)
        | R::ReadTopicLags(it)
        | R::ReadTopicGroups(it)
        | R::ReadLagHistory(it)
        | R::ReadCommitPositions(it) => out.statistics = Some(it),
        R::ListTrash(it) | R::PurgeTrash(it) => out.trash = Some(it),
        R::ListLocalTrash(listing) => out.trash = Some(listing),
        R::RestoreTopic(it) | R::RestoreRecords(it) => out.restore = Some(it),
        R::CallRegistry(it)
        | R::ForwardRegistryWrite(it)
        | R::ReadRegistryLog(it)
        | R::ConfirmRegistryEnd(it) => out.registry = Some(it),
        R::ReadRegistryEpoch(RegistryEpoch { topic_id, leader_epoch }) => {
            out.registry = Some(RegistryResponse { topic_id, leader_epoch, ..RegistryResponse::default() });
        }
        R::CheckRegistryGroup(has_members) => {
            let status = if has_members { HAS_MEMBERS } else { 0 };
            out.registry = Some(RegistryResponse { status, ..RegistryResponse::default() });
        }
        R::DescribeMirrors(mirrors) => {
            let mirrors = mirrors.into_iter().map(with_hidden_note).collect();
            out.mirror = Some(MirrorResponse { mirrors, ..MirrorResponse::default() });
        }
        R::VerifyMirror(verification) => {
            out.mirror = Some(MirrorResponse { verification, ..MirrorResponse::default() });
        }
        R::ChangeMirror(it) => out.mirror = Some(it),
        R::ReportLoad(it) => out.load = Some(it),
        // The others have no body, or do not exist in this encoding.
        _ => {}
    }
}

fn body(kind: OperationKind, response: DiagnosisResponse) -> Option<AnyResponse> {
    use {AnyResponse as R, OperationKind as K};
    Some(match kind {
        K::Identify => R::Identify(Done {}),
        K::CheckSender => R::CheckSender(response.sender?.is_own),
        K::DescribeNode => R::DescribeNode(response.facts?),
        K::ProbeAddress => R::ProbeAddress(response.probe?),
        K::ListMetadataLog => R::ListMetadataLog(response.listing?),
        K::ReadMetadataLog => R::ReadMetadataLog(response.page?),
        K::SummarizeCluster => R::SummarizeCluster(response.summary?),
        K::SearchAuditLog => R::SearchAuditLog(response.audit?),
        K::DescribeAuthorizer => R::DescribeAuthorizer(response.authorizer?),
        K::ValidateRecords => R::ValidateRecords(Done {}),
        K::ReadRecentLog => R::ReadRecentLog(response.log?),
        K::CheckRestart => R::CheckRestart(response.restart?),
        K::ReadNodeHistory => R::ReadNodeHistory(response.statistics?),
        K::ReadTopicRates => R::ReadTopicRates(response.statistics?),
        K::ReadTopicHistory => R::ReadTopicHistory(response.statistics?),
        K::ReadGroupLags => R::ReadGroupLags(response.statistics?),
        K::ReadTopicLags => R::ReadTopicLags(response.statistics?),
        K::ReadTopicGroups => R::ReadTopicGroups(response.statistics?),
        K::ReadLagHistory => R::ReadLagHistory(response.statistics?),
        K::ReadCommitPositions => R::ReadCommitPositions(response.statistics?),
        K::ListTrash => R::ListTrash(response.trash?),
        K::ListLocalTrash => R::ListLocalTrash(response.trash?),
        K::RestoreTopic => R::RestoreTopic(response.restore?),
        K::RestoreRecords => R::RestoreRecords(response.restore?),
        K::PurgeTrash => R::PurgeTrash(response.trash?),
        K::CallRegistry => R::CallRegistry(response.registry?),
        K::ForwardRegistryWrite => R::ForwardRegistryWrite(response.registry?),
        K::ReadRegistryLog => R::ReadRegistryLog(response.registry?),
        K::ConfirmRegistryEnd => R::ConfirmRegistryEnd(response.registry?),
        K::ReadRegistryEpoch => {
            let RegistryResponse { topic_id, leader_epoch, .. } = response.registry?;
            R::ReadRegistryEpoch(RegistryEpoch { topic_id, leader_epoch })
        }
        K::CheckRegistryGroup => R::CheckRegistryGroup(response.registry?.status == HAS_MEMBERS),
        K::DescribeMirrors => {
            R::DescribeMirrors(response.mirror?.mirrors.into_iter().map(with_hidden_flag).collect())
        }
        K::VerifyMirror => R::VerifyMirror(response.mirror?.verification),
        K::ChangeMirror => R::ChangeMirror(response.mirror?),
        K::ReportLoad => R::ReportLoad(response.load?),
        _ => return None,
    })
}

fn with_hidden_note(mut status: MirrorStatus) -> MirrorStatus {
    if std::mem::take(&mut status.has_hidden_topics) {
        status.notes = vec![HIDDEN_TOPICS.to_owned()];
    }
    status
}

fn with_hidden_flag(status: MirrorStatus) -> MirrorStatus {
    MirrorStatus { has_hidden_topics: status.notes.iter().any(|it| it == HIDDEN_TOPICS), ..status }
}
