//! Converts the requests for nodes and brokers to and from `DiagnosisRequest`, which has its own operation numbers.

use super::messages::{
    DiagnosisRequest, StatisticsQuery, mirror_action, mirror_operation, named, read_request, to_bytes,
};
use crate::diagnosis::RegistryRequest;
use crate::operations::*;

/// Returns the request if version 0.4 lacks its operation.
pub(super) fn encode(request: AnyRequest) -> Result<Vec<u8>, Box<AnyRequest>> {
    use AnyRequest as R;
    let trash = |operation, query| DiagnosisRequest { trash: Some(query), ..plain(operation) };
    let mirror = |operation, request| DiagnosisRequest { mirror: Some(request), ..plain(operation) };
    let registry = |operation, request| DiagnosisRequest { registry: Some(request), ..plain(operation) };
    let statistics = |operation, query| DiagnosisRequest { statistics: Some(query), ..plain(operation) };
    let names = |names| StatisticsQuery { names, ..StatisticsQuery::default() };
    Ok(to_bytes(&match request {
        R::Identify(_) => plain(0),
        // Version 0.3 serves this to every principal, and ignores the secret.
        R::CheckSender(it) => DiagnosisRequest { sender_secret: Some(it.secret.0), ..plain(0) },
        R::DescribeNode(_) => plain(1),
        R::ProbeAddress(ProbeAddress { node_id, listener, timeout_ms }) => {
            DiagnosisRequest { node_id, listener, timeout_ms, ..plain(2) }
        }
        R::ListMetadataLog(it) => DiagnosisRequest { topic: it.topic, ..plain(3) },
        R::ReadMetadataLog(ReadMetadataLog { topic, file, position }) => {
            DiagnosisRequest { topic, file, position, ..plain(4) }
        }
        R::SummarizeCluster(_) => plain(5),
        R::ReadNodeHistory(ReadNodeHistory { window_ms, step_ms }) => {
            statistics(6, StatisticsQuery { names: Vec::new(), window_ms, step_ms })
        }
        R::ReadTopicRates(it) => statistics(7, names(it.topics)),
        R::ReadTopicHistory(it) => statistics(8, names(vec![it.topic])),
        R::ReadGroupLags(_) => statistics(9, names(Vec::new())),
        R::ReadTopicLags(_) => statistics(10, names(Vec::new())),
        R::ReadTopicGroups(it) => statistics(11, names(it.topics)),
        R::ReadLagHistory(it) => statistics(12, names(vec![it.group])),
        R::ReadCommitPositions(it) => statistics(13, names(vec![it.group])),
        R::SearchAuditLog(it) => DiagnosisRequest { audit: Some(it.query), ..plain(20) },
        R::DescribeAuthorizer(_) => plain(21),
        R::ValidateRecords(it) => DiagnosisRequest { timeout_ms: it.timeout_ms, ..plain(22) },
        R::ReadRecentLog(it) => DiagnosisRequest { node_id: it.node_id, log: Some(it.query), ..plain(23) },
        R::CheckRestart(_) => plain(24),
        R::ListTrash(it) => trash(25, it.query),
        R::ListLocalTrash(it) => trash(26, it.query),
        R::RestoreTopic(it) => trash(27, it.query),
        R::RestoreRecords(it) => trash(28, it.query),
        R::PurgeTrash(it) => trash(29, it.query),
        R::CallRegistry(it) => registry(30, it.request),
        R::ForwardRegistryWrite(ForwardRegistryWrite { sender, user, address, request }) => {
            let principal = serde_json::to_string(&user).expect("strings serialize");
            let request = registry(31, RegistryRequest { principal, address, ..request });
            DiagnosisRequest { node_id: sender.node_id, sender_secret: Some(sender.secret.0), ..request }
        }
        R::ReadRegistryLog(ReadRegistryLog { topic_id, offset, last_epoch }) => {
            registry(32, RegistryRequest { topic_id, offset, last_epoch, ..RegistryRequest::default() })
        }
        R::ConfirmRegistryEnd(_) => registry(33, RegistryRequest::default()),
        R::ReadRegistryEpoch(_) => registry(34, RegistryRequest::default()),
        R::CheckRegistryGroup(it) => {
            registry(35, RegistryRequest { target: it.group.into(), ..RegistryRequest::default() })
        }
        R::DescribeMirrors(it) => mirror(40, named(it.name)),
        R::VerifyMirror(it) => mirror(41, it.request),
        R::ChangeMirror(it) => mirror(mirror_operation(it.action), it.request),
        R::ReportLoad(_) => plain(60),
        later => return Err(later.into()),
    }))
}

pub(super) fn decode(field: &[u8]) -> OperationResult<AnyRequest> {
    let request: DiagnosisRequest = read_request(field)?;
    let DiagnosisRequest { node_id, listener, timeout_ms, topic, file, position, .. } = request;
    let StatisticsQuery { names, window_ms, step_ms } = request.statistics.unwrap_or_default();
    let name = names.first().cloned().unwrap_or_default();
    let secret = request.sender_secret.map(SecretText);
    let query = request.trash.unwrap_or_default();
    let registry = request.registry.unwrap_or_default();
    let mirror = request.mirror.unwrap_or_default();
    Ok(match request.operation {
        0 => secret.map_or(Identify {}.into(), |secret| CheckSender { secret }.into()),
        1 => DescribeNode {}.into(),
        2 => ProbeAddress { node_id, listener, timeout_ms }.into(),
        3 => ListMetadataLog { topic }.into(),
        4 => ReadMetadataLog { topic, file, position }.into(),
        5 => SummarizeCluster {}.into(),
        6 => ReadNodeHistory { window_ms, step_ms }.into(),
        7 => ReadTopicRates { topics: names }.into(),
        8 => ReadTopicHistory { topic: name }.into(),
        9 => ReadGroupLags {}.into(),
        10 => ReadTopicLags {}.into(),
        11 => ReadTopicGroups { topics: names }.into(),
        12 => ReadLagHistory { group: name }.into(),
        13 => ReadCommitPositions { group: name }.into(),
        20 => SearchAuditLog { query: request.audit.unwrap_or_default() }.into(),
        21 => DescribeAuthorizer {}.into(),
        22 => ValidateRecords { timeout_ms }.into(),
        23 => ReadRecentLog { node_id, query: request.log.unwrap_or_default() }.into(),
        24 => CheckRestart {}.into(),
        25 => ListTrash { query }.into(),
        26 => ListLocalTrash { query }.into(),
        27 => RestoreTopic { query }.into(),
        28 => RestoreRecords { query }.into(),
        29 => PurgeTrash { query }.into(),
        30 => CallRegistry { request: registry }.into(),
        31 => forwarded_write(Sender { node_id, secret: secret.unwrap_or_default() }, registry)?.into(),
        32 => {
            let RegistryRequest { topic_id, offset, last_epoch, .. } = registry;
            ReadRegistryLog { topic_id, offset, last_epoch }.into()
        }
        33 => ConfirmRegistryEnd {}.into(),
        34 => ReadRegistryEpoch {}.into(),
        35 => CheckRegistryGroup { group: String::from_utf8_lossy(&registry.target).into_owned() }.into(),
        40 => DescribeMirrors { name: mirror.name }.into(),
        41 => VerifyMirror { request: mirror }.into(),
        60 => ReportLoad {}.into(),
        other => ChangeMirror { action: mirror_action(other)?, request: mirror }.into(),
    })
}

fn plain(operation: i8) -> DiagnosisRequest {
    DiagnosisRequest { operation, ..DiagnosisRequest::default() }
}

fn forwarded_write(sender: Sender, mut request: RegistryRequest) -> OperationResult<ForwardRegistryWrite> {
    let principal = std::mem::take(&mut request.principal);
    let user = serde_json::from_str(&principal).map_err(OperationError::invalid_request)?;
    let address = std::mem::take(&mut request.address);
    Ok(ForwardRegistryWrite { sender, user, address, request })
}
