//! Connections that act as a user: authorization, quotas, limits and the audit log.

use auth::{Operation, ResourceType};
use model::ErrorCode;
use private_rpc::operations::{CheckSender, SecretText};
use serde_json::{Value, json};
use wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::messages::create_acls_request::AclCreation;
use wire::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, CreateDelegationTokenRequest, DescribeClusterRequest,
    MetadataRequest, ProduceRequest, ResponseKind, SaslHandshakeRequest, text,
};

use super::{BROWSER, OPEN_INTER_BROKER, audit_lines, connect, log_in, settle};
use crate::security::{SECURED, client, create};
use crate::support::{Client, Cluster, run};

/// The tag of the requests between nodes. Other releases depend on it, and on the JSON below.
const TAG: i32 = 0x4b55;

async fn impersonate(client: &Client, user: Option<&str>) -> Value {
    let user = user.map(|name| json!({ "name": name }));
    send(client, json!({ "impersonate": { "user": user, "address": BROWSER } })).await
}

async fn send(client: &Client, field: Value) -> Value {
    let request = DescribeClusterRequest::default().with_unknown_tagged_field(TAG, field.to_string().into());
    let ResponseKind::DescribeCluster(response) = client.send(0, request).await else {
        panic!("unexpected response type")
    };
    serde_json::from_slice(&response.unknown_tagged_fields[&TAG]).expect("JSON")
}

fn assert_rejected(response: &Value, reason: &str) {
    assert!(response["rejected"].as_str().is_some_and(|it| it.contains(reason)), "{response}");
}

/// Allows an operation to `User:alice` at `host`.
async fn allow(admin: &Client, (kind, name): (ResourceType, &str), operation: Operation, host: &str) {
    let acl = AclCreation::default()
        .with_resource_type(kind as i8)
        .with_resource_name(text(name))
        .with_resource_pattern_type(3)
        .with_principal(text("User:alice"))
        .with_host(text(host))
        .with_operation(operation as i8)
        .with_permission_type(3);
    let response = admin.send(3, CreateAclsRequest::default().with_creations(vec![acl])).await;
    assert!(
        matches!(&response, ResponseKind::CreateAcls(it) if it.results[0].error_code == 0),
        "{response:?}"
    );
}

#[test]
fn host_acls_and_the_audit_log_see_the_user_and_the_browser() {
    let dir = tempfile::tempdir().expect("a directory");
    run(async {
        let extra = format!("{SECURED}audit.log.file={}/{{id}}\n", dir.path().display());
        // Node 3 is not a controller, so it forwards changes.
        let cluster = Cluster::start_configured(1, 3, extra.leak()).await;
        let admin = client(&cluster, "admin", "adm1n").await;
        allow(&admin, (ResourceType::Topic, "near"), Operation::Create, &BROWSER.to_string()).await;
        allow(&admin, (ResourceType::Topic, "far"), Operation::Create, "192.0.2.8").await;
        settle().await;
        let access = cluster.node(2).user_access();
        let alice = log_in(&access, "alice", "al1ce").await.expect("a valid password");
        let connection = connect(&access, Some(&alice), ("n3", 9092)).await.expect("a connection");
        assert_eq!(create(&connection, "near").await, ErrorCode::None);
        assert_eq!(create(&connection, "far").await, ErrorCode::TopicAuthorizationFailed);
        let unknown = connect(&access, Some(&alice), ("client", 9092)).await.err().expect("not a node");
        assert!(unknown.contains("no node has registered"), "{unknown}");
        cluster.stop_all().await;
    });
    let lines = audit_lines(&dir.path().join("3"), &["who", "from", "resource", "outcome", "via"]);
    assert_eq!(lines.len(), 2, "{lines:?}");
    for (line, change) in lines.iter().zip(["Topic:near done", "Topic:far TOPIC_AUTHORIZATION_FAILED"]) {
        assert!(line.starts_with(&format!("User:alice {BROWSER} {change} User:node at ")), "{line}");
    }
}

#[test]
fn only_a_node_may_impersonate_and_only_once() {
    run(async {
        let extra = format!("{SECURED}connections.max.reauth.ms=600000\n");
        let cluster = Cluster::start_configured(1, 1, extra.leak()).await;
        let alice = client(&cluster, "alice", "al1ce").await;
        assert_rejected(&impersonate(&alice, Some("admin")).await, "User:alice lacks ClusterAction");
        assert_eq!(create(&alice, "t").await, ErrorCode::TopicAuthorizationFailed);

        let node = client(&cluster, "node", "n0de").await;
        assert_rejected(&impersonate(&node, None).await, "has not logged in");
        let access = cluster.node(1).user_access();
        let alice = log_in(&access, "alice", "al1ce").await.expect("a valid password");
        let node = connect(&access, Some(&alice), ("n1", 9092)).await.expect("a connection");
        assert_rejected(&impersonate(&node, Some("admin")).await, "already acts as a user");
        let handshake = node.send(1, SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))).await;
        let illegal = ErrorCode::IllegalSaslState.code();
        assert!(matches!(handshake, ResponseKind::SaslHandshake(it) if it.error_code == illegal));
        assert_eq!(create(&node, "t").await, ErrorCode::TopicAuthorizationFailed);
        let token = node.send(2, CreateDelegationTokenRequest::default().with_max_lifetime_ms(-1)).await;
        let not_allowed = ErrorCode::DelegationTokenRequestNotAllowed.code();
        assert!(matches!(token, ResponseKind::CreateDelegationToken(it) if it.error_code == not_allowed));
        cluster.stop_all().await;
    });
}

#[test]
fn checking_a_secret_needs_cluster_action() {
    run(async {
        let cluster = Cluster::start_configured(1, 1, SECURED).await;
        for (user, password, expected) in
            [("alice", "al1ce", Err(ErrorCode::ClusterAuthorizationFailed)), ("node", "n0de", Ok(false))]
        {
            let request = CheckSender { secret: SecretText::default() };
            let result = client(&cluster, user, password).await.invoke(request).await;
            assert_eq!(result.map_err(|error| error.code()), expected);
        }
        cluster.stop_all().await;
    });
}

#[test]
fn cluster_action_does_not_make_a_client_a_node() {
    run(async {
        let cluster = Cluster::start_configured(1, 2, SECURED).await;
        let admin = client(&cluster, "admin", "adm1n").await;
        allow(&admin, (ResourceType::Cluster, "kafka-cluster"), Operation::ClusterAction, "*").await;
        settle().await;
        // Node 1 has now confirmed a secret of node 2.
        let access = cluster.node(2).user_access();
        let identity = log_in(&access, "admin", "adm1n").await.expect("a valid password");
        connect(&access, Some(&identity), ("n1", 9092)).await.expect("a connection");

        let tool = client(&cluster, "alice", "al1ce").await;
        let named =
            [1, 2, 9, -1].map(|id| ["", "00"].map(|secret| json!({ "node_id": id, "secret": secret })));
        for sender in named.as_flattened().iter().chain([&Value::Null]) {
            let handover = json!({ "user": { "name": "admin" }, "address": BROWSER, "sender": sender });
            let login = json!({ "mechanism": "PLAIN", "user": "admin", "secret": "adm1n", "sender": sender });
            for request in [json!({ "impersonate": handover }), json!({ "authenticate": login })] {
                for client in [&tool, &admin] {
                    assert_rejected(&send(client, request.clone()).await, "does not come from a node");
                }
            }
        }
        assert_eq!(create(&tool, "t").await, ErrorCode::TopicAuthorizationFailed);
        cluster.stop_all().await;
    });
}

#[test]
fn a_restarted_node_is_confirmed_again_and_a_node_without_a_console_accepts_no_user() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 2, SECURED).await;
        for (restarted, settings, rejection) in [
            (None, "", None),
            (Some(2), "", None),
            (Some(1), "console.enable=false\n", Some("its console.enable is false")),
        ] {
            if let Some(id) = restarted {
                cluster.stop(id).await;
                cluster.extra = format!("{SECURED}{settings}").leak();
                cluster.boot(id).await;
                cluster.ready(id).await;
            }
            settle().await;
            let access = cluster.node(2).user_access();
            let alice = log_in(&access, "alice", "al1ce").await.expect("a valid password");
            for port in [9092, 9093] {
                let error = connect(&access, Some(&alice), ("n1", port)).await.err();
                let expected = rejection.map(|it| format!("cannot use node 1 in the console: {it}"));
                assert_eq!(error, expected, "port {port} after a restart of {restarted:?}");
            }
        }
        cluster.stop_all().await;
    });
}

#[test]
fn a_user_on_the_inter_broker_listener_has_the_quotas_and_limits_of_a_client() {
    run(async {
        let extra = format!("{OPEN_INTER_BROKER}max.connections.per.ip.overrides={BROWSER}:1\n");
        let cluster = Cluster::start_configured(1, 1, extra.leak()).await;
        let admin = client(&cluster, "admin", "adm1n").await;
        assert_rejected(&impersonate(&admin, Some("alice")).await, "not the inter-broker listener");
        let entity =
            EntityData::default().with_entity_type(text("user")).with_entity_name(Some(text("alice")));
        let quota = OpData::default().with_key(text("producer_byte_rate")).with_value(1.0);
        let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![quota]);
        admin.send(1, AlterClientQuotasRequest::default().with_entries(vec![entry])).await;
        settle().await;
        let access = cluster.node(1).user_access();
        let alice = log_in(&access, "alice", "al1ce").await.expect("a valid password");
        let first = connect(&access, Some(&alice), ("n1", 9094)).await.expect("a connection");
        let second = connect(&access, Some(&alice), ("n1", 9094)).await.err().expect("one connection only");
        assert!(second.contains("max.connections.per.ip (1)"), "{second}");
        drop(first);
        settle().await;
        let third = connect(&access, Some(&alice), ("n1", 9094)).await.expect("the first one is closed");
        let response = third.send(9, ProduceRequest::default().with_acks(1)).await;
        assert!(matches!(&response, ResponseKind::Produce(it) if it.throttle_time_ms > 0), "{response:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn a_broker_reaches_itself_despite_an_unreachable_advertised_address() {
    run(async {
        let cluster =
            Cluster::start_configured(1, 1, "advertised.listeners=PLAINTEXT://client:19092\n").await;
        let connection = connect(&cluster.node(1).user_access(), None, ("client", 19_092)).await;
        connection.expect("the bound address works").send(12, MetadataRequest::default()).await;
        cluster.stop_all().await;
    });
}

#[test]
fn describe_cluster_version_0_on_a_controller_listener_is_an_invalid_request() {
    run(async {
        let cluster = Cluster::start(1).await;
        for (port, code, brokers) in [(9092, ErrorCode::None, 1), (9093, ErrorCode::InvalidRequest, 0)] {
            let response = cluster.client_at(1, port).await.send(0, DescribeClusterRequest::default()).await;
            let ResponseKind::DescribeCluster(response) = response else {
                panic!("unexpected response type")
            };
            assert_eq!((ErrorCode::from_code(response.error_code), response.brokers.len()), (code, brokers));
        }
        cluster.stop_all().await;
    });
}
