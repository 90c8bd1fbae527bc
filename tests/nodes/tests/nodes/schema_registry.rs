//! The schema registry in a cluster: forwarding, takeover, the protection of its topic, ACLs and validation.

mod topic;
mod validation;

use std::time::Duration;

use auth::Operation;
use model::ErrorCode;
use private_rpc::diagnosis::{RegistryFacts, RegistryRequest};
use private_rpc::operations::{
    CallRegistry, DescribeNode, ForwardRegistryWrite, OperationError, ReadRegistryLog, SecretText, Sender,
};
use serde_json::{Value, json};

use crate::security::{SECURED, allow, client};
use crate::support::records::{create_on, leader};
use crate::support::{Client, Cluster, run};

const ENABLED: &str = "schema.registry.listener=:8081\n";

fn rest(line: &str, body: &Value) -> RegistryRequest {
    let (method, target) = line.split_once(' ').expect("a method and a target");
    let (method, body) = (method.to_owned(), body.to_string().into());
    RegistryRequest { method, target: target.into(), body, ..RegistryRequest::default() }
}

/// Returns the body of the response to a request such as `GET /subjects`.
async fn call(client: &Client, line: &str, body: Value) -> Value {
    let response = client.invoke(CallRegistry { request: rest(line, &body) }).await;
    serde_json::from_slice(&response.expect("the broker serves the registry").body).expect("JSON")
}

async fn get(client: &Client, target: &str) -> Value {
    call(client, &format!("GET {target}"), Value::Null).await
}

/// Returns a schema that is compatible with all others of this function.
fn schema(field: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{{"name":"{field}","type":"int","default":0}}]}}"#)
}

async fn register(client: &Client, subject: &str, field: &str) -> Value {
    call(client, &format!("POST /subjects/{subject}/versions"), json!({ "schema": schema(field) })).await
}

async fn facts(client: &Client) -> RegistryFacts {
    let facts = client.invoke(DescribeNode {}).await.ok();
    facts.and_then(|it| it.registry).expect("a broker has the facts")
}

#[track_caller]
fn assert_error(response: &Value, code: u16, text: &str) {
    let has_text = response["message"].as_str().is_some_and(|it| it.contains(text));
    assert!(response["error_code"] == code && has_text, "{response}");
}

async fn settle() {
    tokio::time::sleep(Duration::from_secs(5)).await;
}

#[test]
fn a_leader_without_the_listener_decides_writes_but_serves_no_client() {
    run(async {
        let mut cluster = Cluster::start(3).await;
        create_on(&cluster.client(1).await, "_schemas", &[2, 3], &[]).await;
        cluster.stop(1).await;
        cluster.extra = ENABLED;
        cluster.boot(1).await;
        cluster.ready(1).await;
        let (enabled, disabled) = (cluster.client(1).await, cluster.client(2).await);
        assert_eq!(register(&enabled, "s", "a").await["id"], 1);
        assert_eq!(get(&enabled, "/subjects").await, json!(["s"]));
        let response = disabled.invoke(CallRegistry { request: rest("GET /subjects", &Value::Null) }).await;
        assert_eq!(response, Err(OperationError::Unsupported));
        cluster.stop_all().await;
    });
}

#[test]
fn without_a_leader_known_schemas_resolve_and_no_other_is_reported_as_missing() {
    run(async {
        let extra = format!("{ENABLED}offsets.topic.replication.factor=1\n").leak();
        let mut cluster = Cluster::start_configured(3, 3, extra).await;
        assert_eq!(register(&cluster.client(1).await, "s", "a").await["id"], 1);
        let leader = leader(&cluster.client(1).await, "_schemas").await.0;
        let other = cluster.client(leader % 3 + 1).await;
        assert_error(&get(&other, "/schemas/ids/2").await, 40403, "not found");
        cluster.stop(leader).await;
        assert_eq!(get(&other, "/schemas/ids/1").await["schema"], schema("a"));
        assert_eq!(get(&other, "/subjects/s/versions/latest").await["id"], 1);
        assert_error(&get(&other, "/schemas/ids/2").await, 50004, "has no leader");
        assert_error(&register(&other, "s", "b").await, 50004, "has no leader");
        assert!(facts(&other).await.error.contains("has no leader"));
        cluster.stop_all().await;
    });
}

#[test]
fn the_leader_authorizes_and_audits_a_forwarded_write_for_its_client() {
    let dir = tempfile::tempdir().expect("a directory");
    run(async {
        let extra = format!("{SECURED}{ENABLED}audit.log.file={}/{{id}}\n", dir.path().display());
        let cluster = Cluster::start_configured(3, 3, extra.leak()).await;
        let (admin, alice) =
            (client(&cluster, "admin", "adm1n").await, client(&cluster, "alice", "al1ce").await);
        create_on(&admin, "_schemas", &[3, 2], &[]).await;
        assert_eq!(register(&admin, "secret-value", "a").await["id"], 1);
        assert_error(&register(&alice, "t-value", "b").await, 40301, "Write on topic 't'");
        allow(&admin, Operation::Write as i8).await;
        settle().await;
        assert_eq!(register(&alice, "t-value", "b").await["id"], 2);
        assert_eq!(register(&alice, "t-value", "b").await["id"], 2);
        assert_eq!(get(&alice, "/subjects").await, json!(["t-value"]));
        assert_eq!(get(&alice, "/schemas/ids/1").await["error_code"], 40301);
        // Only nodes may read the log, and not even a super user may write as another principal.
        let read = alice
            .invoke(ReadRegistryLog { topic_id: model::Uuid::default(), offset: 0, last_epoch: 0 })
            .await;
        let forged = ForwardRegistryWrite {
            sender: Sender { node_id: 2, secret: SecretText::default() },
            user: (&auth::Principal::user("alice")).into(),
            address: "10.0.0.1".to_owned(),
            request: rest("DELETE /subjects/t-value", &Value::Null),
        };
        let codes = [read, admin.invoke(forged).await].map(|it| it.expect_err("it is denied").code());
        assert_eq!(codes, [ErrorCode::ClusterAuthorizationFailed; 2]);
        cluster.stop_all().await;
    });
    let entries = |node: &str| {
        let text = std::fs::read_to_string(dir.path().join(node)).unwrap_or_default();
        let lines = text.lines().filter(|line| line.contains("Schema")).map(|line| {
            let line: Value = serde_json::from_str(line).expect("JSON");
            ["who", "operation", "resource", "outcome", "detail"]
                .map(|name| line[name].as_str().unwrap_or("-"))
                .join(" ")
        });
        lines.collect::<Vec<_>>()
    };
    let changes = [
        "User:admin RegisterSchema Subject:secret-value done version 1, ID 1",
        "User:alice RegisterSchema Subject:t-value denied needs Write on topic 't'",
        "User:alice RegisterSchema Subject:t-value done version 1, ID 2",
    ];
    assert_eq!(entries("3"), changes);
    let denials = [entries("1"), entries("2")].concat();
    let denial = "User:alice ReadSchemas SchemaRegistry denied GET /schemas/ids/1 needs";
    assert!(matches!(&denials[..], [line] if line.starts_with(denial)), "{denials:?}");
}
