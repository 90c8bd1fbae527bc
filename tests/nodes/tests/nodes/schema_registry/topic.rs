//! The topic `_schemas`: its takeover, its protection, and the IDs after it was damaged.

use bytes::Bytes;
use model::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::RestoreTopic;
use records::batch::{BatchBuilder, NewRecord};
use serde_json::json;
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{
    CreatePartitionsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest, ResponseKind, text, topic,
};

use super::{ENABLED, assert_error, facts, get, register, schema, settle};
use crate::restored_offsets::{delete, restore};
use crate::support::groups::TestGroup;
use crate::support::records::{configure, create, create_on, delete_records, leader, next_leader, produce};
use crate::support::{Client, Cluster, run};

/// Returns a version of the subject `old`, as Confluent's registry stores it.
fn stored(version: i32, id: i32, field: &str) -> Bytes {
    let key = format!(r#"{{"keytype":"SCHEMA","subject":"old","version":{version},"magic":1}}"#);
    let value =
        json!({"subject": "old", "version": version, "id": id, "schema": schema(field), "deleted": false})
            .to_string();
    let (mut builder, mut bytes) = (BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)), Vec::new());
    let timestamp = Timestamp::new(1_700_000_000_000);
    builder.push(&NewRecord {
        timestamp,
        key: Some(key.as_bytes()),
        value: Some(value.as_bytes()),
        headers: &[],
    });
    builder.finish(&mut bytes).expect("no codec");
    bytes.into()
}

/// Returns the results of deleting the topic, adding a partition, and deleting its cleanup policy. It does that last to first.
async fn damage(client: &Client) -> [ErrorCode; 3] {
    let policy = unset(client, "cleanup.policy").await;
    let grown =
        CreatePartitionsTopic::default().with_name(topic("_schemas")).with_count(2).with_assignments(None);
    let grow = CreatePartitionsRequest::default().with_topics(vec![grown]).with_timeout_ms(5_000);
    let grown = error_code(client.send(3, grow).await);
    let delete =
        DeleteTopicsRequest::default().with_topic_names(vec![topic("_schemas")]).with_timeout_ms(5_000);
    [error_code(client.send(5, delete).await), grown, policy]
}

async fn unset(client: &Client, key: &'static str) -> ErrorCode {
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text("_schemas"))
        .with_configs(vec![AlterableConfig::default().with_name(text(key)).with_config_operation(1)]);
    error_code(client.send(1, IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).await)
}

fn error_code(response: ResponseKind) -> ErrorCode {
    ErrorCode::from_code(match response {
        ResponseKind::DeleteTopics(it) => it.responses[0].error_code,
        ResponseKind::CreatePartitions(it) => it.results[0].error_code,
        ResponseKind::IncrementalAlterConfigs(it) => it.responses[0].error_code,
        other => panic!("{other:?}"),
    })
}

const REJECTED: [ErrorCode; 3] =
    [ErrorCode::PolicyViolation, ErrorCode::PolicyViolation, ErrorCode::InvalidConfig];

#[test]
fn the_registry_is_read_only_beside_the_old_one_and_takes_over_when_that_stops() {
    run(async {
        let cluster = Cluster::start_configured(3, 3, ENABLED).await;
        let (client, mut old) = (cluster.client(1).await, TestGroup::new("schema-registry"));
        old.join(&cluster).await;
        create_on(&client, "_schemas", &[1, 2, 3], &[("cleanup.policy", "compact,delete")]).await;
        assert_eq!(produce(&client, "_schemas", -1, stored(1, 41, "a")).await, Ok(0));
        let other = cluster.client(2).await;
        assert_eq!(get(&other, "/schemas/ids/41").await["schema"], schema("a"));
        assert_eq!(
            register(&other, "old", "a").await["id"],
            41,
            "producers that register their schema keep working"
        );
        assert_error(&register(&other, "old", "b").await, 42205, "a member of group 'schema-registry'");
        settle().await;
        assert!(facts(&other).await.read_only_reason.contains("read-only"));
        assert_eq!(
            produce(&client, "_schemas", -1, stored(2, 42, "c")).await,
            Ok(1),
            "Kastle has appended nothing"
        );
        assert_eq!(old.leave(&cluster).await, ErrorCode::None);
        settle().await;
        assert_eq!(damage(&client).await, REJECTED);
        let registered = register(&other, "old", "b").await;
        assert_eq!([&registered["id"], &registered["version"]], [43, 3]);
        // The old registry returns.
        TestGroup::new("schema-registry").join(&cluster).await;
        assert_eq!(register(&other, "old", "d").await["error_code"], 42205);
        cluster.stop_all().await;
    });
}

#[test]
fn a_deleted_topic_is_not_replaced_while_it_can_be_restored() {
    run(async {
        let cluster = Cluster::start_configured(3, 3, ENABLED).await;
        let client = cluster.client(1).await;
        assert_eq!(register(&client, "s", "a").await["id"], 1);
        assert_eq!(damage(&client).await, REJECTED);
        configure(&client, 2, "_schemas", "deletion.protection.enable", "false").await;
        assert!(facts(&client).await.is_unprotected);
        let unmarked = unset(&client, "deletion.protection.enable").await;
        assert_eq!(unmarked, ErrorCode::InvalidConfig, "the config marks the registry's topic");
        assert_eq!(damage(&client).await, [ErrorCode::None, REJECTED[1], REJECTED[2]]);
        settle().await;
        assert_eq!(get(&client, "/schemas/ids/1").await["schema"], schema("a"));
        assert_error(&register(&client, "s", "b").await, 50001, "kastle topics restore _schemas");
        assert!(facts(&client).await.error.contains("was deleted"));
        assert_eq!(crate::security::create(&client, "_schemas").await, ErrorCode::PolicyViolation);
        let query =
            TrashQuery { topic: "_schemas".to_owned(), target: "other".to_owned(), ..TrashQuery::default() };
        let renamed = client.invoke(RestoreTopic { query }).await;
        assert_eq!(renamed.map_err(|error| error.code()), Err(ErrorCode::PolicyViolation));
        restore(&client, "_schemas", "").await;
        assert_eq!(register(&client, "s", "b").await["id"], 2);
        assert_eq!(get(&client, "/subjects/s/versions").await, json!([1, 2]));
        assert_eq!((damage(&client).await, facts(&client).await.error), (REJECTED, String::new()));
        cluster.stop_all().await;
    });
}

#[test]
fn a_topic_with_several_partitions_is_rejected_and_can_be_replaced() {
    run(async {
        let cluster = Cluster::start_configured(3, 3, ENABLED).await;
        let client = cluster.client(1).await;
        create(&client, "_schemas", 2, 1, &[]).await;
        assert_error(&register(&client, "s", "a").await, 50001, "has 2 partitions");
        assert_error(&get(&client, "/subjects").await, 50001, "has 2 partitions");
        delete(&client, "_schemas").await;
        settle().await;
        assert_eq!(register(&client, "s", "a").await["id"], 1);
        cluster.stop_all().await;
    });
}

/// Checks the advice for an unusable topic in a REST error and in the facts.
async fn assert_advice(client: &Client, finding: &str, advises_deletion: bool) {
    settle().await;
    for message in [register(client, "s", "a").await.to_string(), facts(client).await.error] {
        assert!(message.contains(finding), "{message}");
        assert_eq!(message.contains("kastle topics delete"), advises_deletion, "{message}");
    }
}

#[test]
fn deleting_an_unusable_topic_is_advised_only_if_all_replicas_are_known_to_be_empty() {
    for has_predecessor in [false, true] {
        run(async move {
            let mut cluster = Cluster::start_configured(1, 3, ENABLED).await;
            let client = cluster.client(1).await;
            if has_predecessor {
                // The member prevents a takeover, after which the controller would reject the second topic.
                TestGroup::new("schema-registry").join(&cluster).await;
                create(&client, "_schemas", 1, 3, &[("cleanup.policy", "compact")]).await;
                delete(&client, "_schemas").await;
            }
            create(&client, "_schemas", if has_predecessor { 1 } else { 2 }, 3, &[]).await;
            assert_advice(&client, "has no records", true).await;
            cluster.stop(3).await;
            assert_advice(&client, "may have records", false).await;
            let producer = cluster.client(leader(&client, "_schemas").await.0).await;
            assert_eq!(produce(&producer, "_schemas", 1, stored(1, 1, "a")).await, Ok(0));
            assert_advice(&client, "has received records", false).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn an_id_that_an_unclean_election_loses_is_reported_and_not_reused() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 3, ENABLED).await;
        let client = cluster.client(1).await;
        create_on(&client, "_schemas", &[2, 3], &[]).await;
        assert_eq!(register(&client, "s", "a").await["id"], 1);
        let before = cluster.disk(3).deep_copy();
        assert_eq!(register(&client, "s", "b").await["id"], 2);
        configure(&client, 2, "_schemas", "unclean.leader.election.enable", "true").await;
        cluster.stop(3).await;
        cluster.stop(2).await;
        cluster.replace_disk(3, before);
        cluster.boot(3).await;
        assert_eq!(next_leader(&client, "_schemas", 2).await, 3);
        settle().await;
        assert_eq!(get(&client, "/schemas/ids/2").await["error_code"], 40403);
        assert!(facts(&client).await.error.contains("has lost acknowledged schemas (1)"));
        // No broker remembers the ID.
        for node in [3, 1] {
            cluster.stop(node).await;
        }
        for node in [1, 3] {
            cluster.boot(node).await;
        }
        cluster.ready(1).await;
        cluster.ready(3).await;
        assert_eq!(register(&cluster.client(1).await, "s", "c").await["id"], 3);
        cluster.stop_all().await;
    });
}

#[test]
fn the_ids_of_a_topic_that_is_gone_are_not_reused_after_a_restart() {
    run(async {
        let extra = format!("{ENABLED}offsets.topic.replication.factor=1\nlog.trash.retention.ms=0\n").leak();
        let mut cluster = Cluster::start_configured(1, 1, extra).await;
        let client = cluster.client(1).await;
        assert_eq!(register(&client, "s", "a").await["id"], 1);
        configure(&client, 2, "_schemas", "deletion.protection.enable", "false").await;
        delete(&client, "_schemas").await;
        cluster.stop(1).await;
        cluster.boot(1).await;
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        assert_eq!(register(&client, "s", "b").await["id"], 2);
        assert_eq!(get(&client, "/schemas/ids/1").await["error_code"], 40403);
        cluster.stop_all().await;
    });
}

#[test]
fn records_that_were_deleted_before_the_takeover_are_reported() {
    run(async {
        let cluster = Cluster::start_configured(3, 3, ENABLED).await;
        let (client, mut old) = (cluster.client(1).await, TestGroup::new("schema-registry"));
        old.join(&cluster).await;
        create_on(&client, "_schemas", &[1, 2, 3], &[]).await;
        for (version, field) in [(1, "a"), (2, "b")] {
            produce(&client, "_schemas", -1, stored(version, version, field)).await.expect("it is writable");
        }
        assert_eq!(delete_records(&client, "_schemas", 1, 5_000).await, "low 1");
        settle().await;
        let findings = get(&client, "/kastle/check").await["findings"].to_string();
        assert!(findings.contains("the first 1 offsets of _schemas were deleted"), "{findings}");
        cluster.stop_all().await;
    });
}
