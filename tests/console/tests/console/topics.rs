//! Tests of the API: topics.

use std::fs;

use anyhow::{Context, Result, ensure};
use kastle_console_tests::{Api, Mode, RESTRICTED, TIMEOUT, TestCluster, open, secured};
use needs::wait::eventually;
use serde_json::{Value, json};

/// Creates a topic, produces `records` to its partition 0, and returns its id.
pub fn create(cluster: &TestCluster, request: &Value, records: usize) -> Result<String> {
    let (api, name) = (cluster.api()?, request["name"].as_str().context("no name")?);
    // The controller rejects the replication factor until all brokers have registered.
    eventually(TIMEOUT, || {
        let response = api.send("POST", "topics", Some(request))?;
        ensure!(matches!(response.status, 200 | 409), "{response:?}");
        Ok(())
    })?;
    let id = eventually(TIMEOUT, || api.get(&format!("topic?name={name}")))?["id"]
        .as_str()
        .context("no id")?
        .to_owned();
    if records > 0 {
        produce(cluster, name, records)?;
    }
    Ok(id)
}

pub fn produce(cluster: &TestCluster, name: &str, records: usize) -> Result<()> {
    let input = "key:a record\n".repeat(records);
    let command = ["produce", name, "--partition", "0", "--key-separator", ":"];
    cluster.kastle_with_input(&command, input.as_bytes()).map(drop)
}

/// Waits until the response has the `expected` values at their JSON pointers, and returns it.
pub fn expect(api: &Api, path: &str, expected: &Value) -> Result<Value> {
    eventually(TIMEOUT, || {
        let response = api.get(path)?;
        for (pointer, value) in expected.as_object().context("not an object")? {
            ensure!(
                response.pointer(pointer) == Some(value),
                "{path}: {pointer} is not {value} in {response}"
            );
        }
        Ok(response)
    })
}

/// Sends a request that is safe to repeat until the cluster is available, and returns its status and body.
fn send(api: &Api, request: &str, body: &Value) -> Result<(u16, String)> {
    let (method, path) = request.split_once(' ').context("no method")?;
    eventually(TIMEOUT, || {
        let response = api.send(method, path, Some(body).filter(|body| !body.is_null()))?;
        ensure!(response.status < 500, "{request}: {response:?}");
        Ok((response.status, response.text))
    })
}

/// Requires a response with this status that contains `text`.
pub fn check(api: &Api, request: &str, body: Value, (status, text): (u16, &str)) -> Result<()> {
    let response = send(api, request, &body)?;
    ensure!(response.0 == status && response.1.contains(text), "{request} {body}: {response:?}");
    Ok(())
}

#[test]
fn the_list_is_sorted_over_all_pages() -> Result<()> {
    let (cluster, api) = (open(), open().api()?);
    create(cluster, &json!({"name": "topics-sorted-a", "configs": {"retention.ms": "-1"}}), 1)?;
    create(cluster, &json!({"name": "topics-sorted-b", "partitions": 2, "replication_factor": 1}), 0)?;
    create(cluster, &json!({"name": "topics-sorted-c", "configs": {"retention.ms": "1h"}}), 5)?;
    let reset = [
        "groups",
        "reset-offsets",
        "topics-sorted-group",
        "-t",
        "topics-sorted-c",
        "--to-offset",
        "2",
        "--execute",
    ];
    eventually(TIMEOUT, || cluster.kastle(&reset))?;
    let firsts = [
        ("name&order=desc", "topics-sorted-c"),
        ("size&order=desc", "topics-sorted-c"),
        ("records", "topics-sorted-b"),
        ("partitions&order=desc", "topics-sorted-b"),
        ("replication_factor", "topics-sorted-b"),
        ("retention", "topics-sorted-c"),
        ("retention&order=desc", "topics-sorted-a"),
        ("lag&order=desc", "topics-sorted-c"),
    ];
    for (sort, first) in firsts {
        let path = format!("topics?search=topics-SORTED-&limit=1&sort={sort}");
        expect(&api, &path, &json!({"/total": 3, "/items/0/name": first}))?;
    }
    let row = json!({
        "/items/0/records": 5, "/items/0/retention_ms": "3600000", "/items/0/cleanup_policy": "delete",
        "/items/0/groups": [{"id": "topics-sorted-group", "lag_records": 3}], "/notices": [],
    });
    expect(&api, "topics?search=topics-sorted-&offset=2", &row)?;
    expect(&api, "topics?search=__consumer_offsets&internal=true", &json!({"/items/0/is_internal": true}))?;
    expect(&api, "topics?search=__consumer_offsets", &json!({"/total": 0}))?;
    let last = json!({"/total": 2, "/items/0/partition": 1, "/items/0/end_offset": "0"});
    expect(&api, "topic/partitions?name=topics-sorted-b&order=desc&limit=1", &last)?;
    for request in ["DELETE topic?id=x&", "GET topic/purge?"] {
        check(&api, &format!("{request}name=__consumer_offsets"), Value::Null, (400, "internal topic"))?;
    }
    check(&api, "POST topic/partitions?name=__consumer_offsets", json!({"count": 9}), (400, "internal topic"))
}

#[test]
fn no_read_creates_a_topic() -> Result<()> {
    let api = open().api()?;
    for route in ["", "/traffic", "/tiering", "/partitions", "/configs", "/purge", "/deletion"] {
        check(
            &api,
            &format!("GET topic{route}?name=topics-never-created"),
            Value::Null,
            (404, "does not exist"),
        )?;
    }
    check(&api, "GET topic?name=a%2Fb", Value::Null, (400, "invalid"))?;
    // An automatic creation would have been committed before this one.
    create(open(), &json!({"name": "topics-never-created-by-reads"}), 0)?;
    expect(&api, "topics?search=topics-never-created", &json!({"/total": 1})).map(drop)
}

#[test]
fn a_config_change_leaves_the_others_and_needs_confirmation_to_delete_records() -> Result<()> {
    let api = open().api()?;
    create(
        open(),
        &json!({"name": "topics-configured", "configs": {"retention.ms": "30d", "segment.ms": "1h"}}),
        0,
    )?;
    let alter = |body, expected| check(&api, "PATCH topic/configs?name=topics-configured", body, expected);
    alter(json!({"set": {"retention.ms": "1d"}}), (409, "CONFIRMATION_REQUIRED"))?;
    alter(json!({"reset": ["retention.ms"]}), (409, "CONFIRMATION_REQUIRED"))?;
    alter(json!({"reset": ["retention.ms"], "validate_only": true}), (200, r#""after":"604800000""#))?;
    alter(json!({"set": {"retention.ms": "soon"}}), (400, "INVALID_CONFIG"))?;
    alter(json!({"reset": ["retention"]}), (400, "no config retention"))?;
    alter(json!({"set": {"max.message.bytes": "2MiB"}, "reset": ["segment.ms"]}), (200, "2097152"))?;
    let configs = json!({
        "/configs/0/value": "2097152", "/configs/1/value": "2592000000", "/configs/1/source": "topic",
        "/configs/2/name": "cleanup.policy",
    });
    expect(&api, "topic/configs?name=topics-configured", &configs)?;
    alter(json!({"set": {"retention.ms": "1d"}, "confirm": true}), (200, "86400000"))?;
    expect(&api, "topic?name=topics-configured", &json!({"/retention_ms": "86400000"})).map(drop)
}

#[test]
fn a_purge_keeps_the_records_that_were_produced_after_its_plan() -> Result<()> {
    let api = open().api()?;
    let id = create(open(), &json!({"name": "topics-purged", "partitions": 2}), 4)?;
    let plan = expect(
        &api,
        "topic/purge?name=topics-purged",
        &json!({"/records": 4, "/before_offsets": {"0": "4"}}),
    )?;
    expect(&api, "topic/purge?name=topics-purged&partitions=1", &json!({"/before_offsets": {}}))?;
    produce(open(), "topics-purged", 3)?;
    let purge = |offsets, expected| {
        check(
            &api,
            "POST topic/purge?name=topics-purged",
            json!({"id": id, "before_offsets": offsets}),
            expected,
        )
    };
    purge(json!({"0": "-1"}), (400, "negative"))?;
    purge(json!({"0": "7", "2": "0"}), (400, "no partition 2"))?;
    purge(plan["before_offsets"].clone(), (200, r#"{"0":"4"}"#))?;
    expect(&api, "topic?name=topics-purged", &json!({"/records": 3}))?;

    let id = create(
        open(),
        &json!({"name": "topics-purged-compact", "configs": {"cleanup.policy": "compact"}}),
        1,
    )?;
    let request = json!({"id": id, "before_offsets": {"0": "1"}});
    check(&api, "POST topic/purge?name=topics-purged-compact", request, (400, "cleanup.policy"))
}

#[test]
fn a_stale_id_never_changes_a_recreated_topic() -> Result<()> {
    let (api, request) = (open().api()?, json!({"name": "topics-recreated"}));
    let old = create(open(), &request, 0)?;
    let delete = format!("DELETE topic?name=topics-recreated&id={old}");
    eventually(TIMEOUT, || check(&api, &delete, Value::Null, (404, "UNKNOWN_TOPIC")))?;
    let new = create(open(), &request, 1)?;
    let stale = (409, "INCONSISTENT_TOPIC_ID");
    check(&api, &delete, Value::Null, stale)?;
    check(
        &api,
        "POST topic/purge?name=topics-recreated",
        json!({"id": old, "before_offsets": {"0": 1}}),
        stale,
    )?;
    check(&api, "POST topic/partitions?name=topics-recreated", json!({"id": old, "count": 2}), stale)?;
    check(
        &api,
        "PATCH topic/configs?name=topics-recreated",
        json!({"id": old, "reset": ["segment.ms"]}),
        stale,
    )?;
    check(&api, "DELETE topic?name=topics-recreated", Value::Null, (400, "id"))?;
    expect(&api, "topic?name=topics-recreated", &json!({"/id": new, "/records": 1, "/partitions": 1}))
        .map(drop)
}

#[test]
fn a_restricted_user_sees_only_their_topics_and_denials_name_the_permission() -> Result<()> {
    create(secured(), &json!({"name": "private-topics-listed"}), 0)?;
    let id = create(secured(), &json!({"name": "public-topics-listed"}), 2)?;
    let api = secured().api_as(1, RESTRICTED)?;
    let visible = json!({
        "/total": 1, "/items/0/records": 2, "/items/0/size_bytes": null, "/items/0/cleanup_policy": null,
    });
    for sort in ["name", "size", "retention"] {
        expect(&api, &format!("topics?search=-topics-listed&sort={sort}"), &visible)?;
    }
    let audit = fs::read_to_string(secured().dir().join("audit1.log"))?;
    let is_denial = |line: &&str| line.contains("public-topics-listed") && line.contains(RESTRICTED.name);
    assert_eq!(audit.lines().find(is_denial), None, "the list must not fill the audit log");
    let denials = [
        ("GET topic?name=private-topics-listed", Value::Null, "Describe"),
        ("GET topic/configs?name=public-topics-listed", Value::Null, "DescribeConfigs"),
        ("POST topics", json!({"name": "public-denied"}), "Create"),
        ("POST topic/partitions?name=public-topics-listed", json!({"count": 2}), "Alter"),
        (
            "PATCH topic/configs?name=public-topics-listed",
            json!({"set": {"retention.ms": "1"}}),
            "AlterConfigs",
        ),
        (
            "POST topic/purge?name=public-topics-listed",
            json!({"id": id, "before_offsets": {"0": 2}}),
            "Delete",
        ),
        (&format!("DELETE topic?name=public-topics-listed&id={id}"), Value::Null, "Delete"),
    ];
    for (request, body, operation) in denials {
        check(&api, request, body, (403, &format!("User:reader lacks the {operation} permission")))?;
    }
    expect(&api, "topic?name=public-topics-listed", &json!({"/records": 2, "/permissions/delete": false}))
        .map(drop)
}

#[test]
fn a_stopped_broker_leaves_unknown_values_instead_of_zeros() -> Result<()> {
    let mut cluster = TestCluster::start(Mode::Open, 3, &[])?;
    let api = cluster.api()?;
    for (name, assignment) in [("offline", "1,3"), ("degraded", "1:3")] {
        let command = ["topics", "create", name, "--if-not-exists", "--replica-assignment", assignment];
        eventually(TIMEOUT, || cluster.kastle(&command))?;
    }
    produce(&cluster, "offline", 2)?;
    expect(&api, "topic?name=offline", &json!({"/records": 2}))?;
    cluster.nodes[2].stop()?;
    let list = json!({
        "/items/0/name": "offline", "/items/0/offline_partitions": 1, "/items/0/records": null,
        "/items/0/size_bytes": null, "/items/1/under_replicated_partitions": 1, "/items/1/records": 0,
    });
    expect(&api, "topics?sort=health&order=desc", &list)?;
    expect(&api, "topic?name=degraded", &json!({"/under_min_isr_partitions": 1}))?;
    let partitions = json!({"/total": 1, "/items/0/leader": null, "/items/0/offline_replicas": [3]});
    expect(&api, "topic/partitions?name=offline&unhealthy=true", &partitions)?;
    let plan = json!({"/before_offsets": {"0": "2"}, "/notices/0/code": "LEADER_NOT_AVAILABLE"});
    expect(&api, "topic/purge?name=offline", &plan).map(drop)
}
