//! The permission of every private operation, in each of its encodings.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use auth::{Authorizer, Operation, Principal, Resource, ResourceType};
use private_rpc::call::{Incoming, Outgoing, decode_any_reply};
use private_rpc::diagnosis::{MetadataFile, TrashQuery};
use private_rpc::operations::{
    AnyRequest, CheckCopySpace, CommitPurge, Done, ListMetadataLog, OperationError, OperationKind,
    PurgeTrash, ReadMetadataLog,
};
use wire::api::ListenerKind;
use wire::server::Body;

use super::SINGLE_NODE;
use crate::support::{Client, Cluster, run};

const SAMPLES: &str = include_str!("../../../../../crates/foundation/private-rpc/src/call/samples.txt");
const DIAGNOSIS: &[&str] = &["Describe Cluster", "DescribeConfigs Cluster"];

/// Sets of permissions, each of which is enough.
type Alternatives = &'static [&'static [&'static str]];

enum Grants {
    Only(Vec<&'static str>),
    AllExcept(Vec<&'static str>),
}

struct TestAuthorizer(Mutex<Grants>);

#[test]
fn each_operation_needs_exactly_its_permission() {
    run(async {
        let authorizer = Arc::new(TestAuthorizer(Mutex::new(Grants::AllExcept(Vec::new()))));
        let cluster = Cluster::start_with_authorizer(1, 1, SINGLE_NODE, Some(authorizer.clone())).await;
        let grant = |grants| *authorizer.0.lock().expect("no panic") = grants;
        for port in [9092, 9093] {
            let client = cluster.client_at(1, port).await;
            for request in requests() {
                let alternatives = expected(&request);
                for needed in alternatives {
                    grant(Grants::Only(needed.to_vec()));
                    check(&client, &request, false).await;
                    for missing in *needed {
                        let others = alternatives.iter().filter(|it| *it != needed).map(|it| it[0]);
                        grant(Grants::AllExcept(others.chain([*missing]).collect()));
                        check(&client, &request, true).await;
                    }
                }
            }
        }
        grant(Grants::AllExcept(Vec::new()));
        cluster.stop_all().await;
    });
}

#[test]
fn only_the_active_controller_decides_an_operation() {
    run(async {
        let cluster = Cluster::start(3).await;
        let active = cluster.controller().await;
        let (standby, purge) = (active % 3 + 1, CommitPurge { query: TrashQuery::default() });
        for (node, port, expected) in [
            (standby, 9093, Err(OperationError::NotController)),
            (standby, 9092, Ok(Done {})),
            (active, 9093, Ok(Done {})),
        ] {
            assert_eq!(cluster.client_at(node, port).await.invoke(purge.clone()).await, expected);
        }
        cluster.stop_all().await;
    });
}

fn expected(request: &AnyRequest) -> Alternatives {
    use AnyRequest as R;
    match request {
        R::Identify(_)
        | R::SummarizeCluster(_)
        | R::ReadTopicRates(_)
        | R::ReadGroupLags(_)
        | R::ReadTopicLags(_)
        | R::ReadTopicGroups(_)
        | R::ListTrash(_)
        | R::CallRegistry(_) => &[&[]],
        R::DescribeNode(_) | R::ProbeAddress(_) | R::DescribeReplica(_) => {
            &[DIAGNOSIS, &["ClusterAction Cluster"]]
        }
        R::SearchAuditLog(_) | R::DescribeAuthorizer(_) | R::ValidateRecords(_) => &[DIAGNOSIS],
        R::ListMetadataLog(it) if it.topic.is_empty() => &[DIAGNOSIS],
        R::ReadMetadataLog(it) if it.topic.is_empty() => &[DIAGNOSIS],
        R::ListMetadataLog(_) | R::ReadMetadataLog(_) | R::ReadTopicHistory(_) => &[&["Describe Topic t"]],
        R::ReadLagHistory(_) | R::ReadCommitPositions(_) => &[&["Describe Group g"]],
        R::CheckRestart(_) | R::ReadNodeHistory(_) | R::DescribeBalancer(_) => &[&["Describe Cluster"]],
        R::ReadRecentLog(_) | R::DescribeMirrors(_) => &[&["DescribeConfigs Cluster"]],
        R::VerifyMirror(_) | R::ChangeMirror(_) | R::VerifyReplicas(_) => &[&["Alter Cluster"]],
        R::CheckCopySpace(it) if it.query.topic.is_empty() => &[&["ClusterAction Cluster"]],
        R::RestoreTopic(_)
        | R::RestoreRecords(_)
        | R::PlanTrashCopy(_)
        | R::CopyTrash(_)
        | R::CheckCopySpace(_) => &[&["Read Topic t", "Delete Topic t"]],
        R::PurgeTrash(it) if it.query.topic.is_empty() => &[&["Delete Cluster"]],
        R::PurgeTrash(_) => &[&["Delete Cluster"], &["Delete Topic t"]],
        R::AcceptLoss(_) => &[&["Delete Topic t"]],
        R::CheckSender(_)
        | R::ReadForRepair(_)
        | R::SampleReplica(_)
        | R::AcceptReplicaLoss(_)
        | R::ExchangeClocks(_)
        | R::ListLocalTrash(_)
        | R::ForwardRegistryWrite(_)
        | R::ReadRegistryLog(_)
        | R::ConfirmRegistryEnd(_)
        | R::ReadRegistryEpoch(_)
        | R::CheckRegistryGroup(_)
        | R::ReadMirrorProgress(_)
        | R::ReportLoad(_)
        | R::DescribeRestoredTransactions(_)
        | R::DescribeListeners(_)
        | R::Authenticate(_)
        | R::Impersonate(_)
        | R::CommitRestore(_)
        | R::CommitPurge(_)
        | R::CommitMirrorChange(_)
        | R::SyncMirror(_)
        | R::ReportMirror(_)
        | R::ReserveSchemaIds(_) => &[&["ClusterAction Cluster"]],
    }
}

/// Returns the samples, and those requests without a topic that need another permission.
fn requests() -> Vec<AnyRequest> {
    let mut requests: Vec<AnyRequest> = vec![
        CheckCopySpace { query: TrashQuery::default(), bytes: 1 }.into(),
        ListMetadataLog { topic: String::new() }.into(),
        ReadMetadataLog { topic: String::new(), file: MetadataFile::default(), position: 0 }.into(),
        PurgeTrash { query: TrashQuery::default() }.into(),
    ];
    for hex in SAMPLES.lines().filter_map(|line| line.strip_prefix("standard ")?.split(' ').nth(1)) {
        let bytes =
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex"));
        let frame = wire::server::read(bytes.skip(wire::frame::LENGTH_BYTES).collect(), ListenerKind::Broker);
        let Body::Message(message) = frame.expect("a valid frame").body else { panic!("not a message") };
        requests.push(Incoming::of(&message).expect("an operation").decode().expect("it is valid"));
    }
    assert!(OperationKind::ALL.iter().all(|kind| requests.iter().any(|it| it.kind() == *kind)));
    requests
}

async fn check(client: &Client, request: &AnyRequest, expects_denial: bool) {
    let encodings = [Outgoing::standard(request), Outgoing::new(request.clone())];
    for Outgoing { version, message } in encodings.into_iter().chain(Outgoing::fallback(request.clone())) {
        let result = decode_any_reply(request.kind(), &client.send(version, message).await).result;
        // A handler rejects a sample's sender with the same code.
        let is_denied = result.as_ref().is_err_and(|error| {
            error.code().name().ends_with("AUTHORIZATION_FAILED")
                && !error.to_string().contains("come from a node")
        });
        assert_eq!(is_denied, expects_denial, "{request:?}: {result:?}");
        let is_served = result != Err(OperationError::Unsupported);
        assert_eq!(
            is_served,
            request.kind() != OperationKind::CallRegistry,
            "{request:?}: only the registry is off"
        );
    }
}

impl Authorizer for TestAuthorizer {
    fn permits(&self, _: &Principal, _: IpAddr, operation: Operation, resource: Resource<'_>) -> bool {
        let permission = match resource.kind {
            ResourceType::Cluster => format!("{operation:?} Cluster"),
            kind => format!("{operation:?} {kind:?} {}", resource.name),
        };
        match &*self.0.lock().expect("no panic") {
            Grants::Only(granted) => granted.contains(&permission.as_str()),
            Grants::AllExcept(denied) => !denied.contains(&permission.as_str()),
        }
    }

    fn permits_any(&self, _: &Principal, _: IpAddr, _: Operation, _: ResourceType) -> bool {
        false
    }
}
