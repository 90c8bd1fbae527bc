//! Tests of the API: the trash, and the estimates and the protection that precede a deletion.

use std::fs;

use anyhow::{Context, Result};
use kastle_console_tests::{Api, Mode, RESTRICTED, TIMEOUT, TestCluster, open, secured};
use needs::wait::eventually;
use serde_json::{Value, json};

use crate::topics::{check, create, expect, produce};

/// Creates a topic with two partitions and `records`, deletes it, and returns its id.
fn create_and_delete(cluster: &TestCluster, name: &str, records: usize) -> Result<String> {
    let id = create(
        cluster,
        &json!({"name": name, "partitions": 2, "configs": {"retention.ms": "30d"}}),
        records,
    )?;
    cluster.api()?.send("DELETE", &format!("topic?name={name}&id={id}"), None)?.ok()?;
    let listed =
        json!({"/items/0/is_deleted_topic": true, "/items/0/records": records, "/items/0/entries": 6});
    expect(&cluster.api()?, &format!("trash?topic={name}&topic_id={id}"), &listed)?;
    Ok(id)
}

fn restore(api: &Api, selection: &Value) -> Result<Value> {
    api.post("trash/restore", selection)
}

#[test]
fn a_deleted_topic_is_one_row_and_returns_under_either_name() -> Result<()> {
    let (api, name) = (open().api()?, "trash-twice");
    let (first, second) = (create_and_delete(open(), name, 3)?, create_and_delete(open(), name, 5)?);
    let rows = json!({"/total": 2, "/items/0/topic_id": second, "/items/0/partitions": 2, "/notices": []});
    expect(&api, "trash?search=TRASH-TWICE&sort=records&order=desc", &rows)?;
    let entries =
        json!({"/total": 6, "/items/0/partition": 0, "/items/0/end_offset": "3", "/items/1/partition": 1});
    expect(&api, &format!("trash/entries?topic={name}&topic_id={first}&offset=2&limit=2"), &entries)?;

    let preview = format!("trash/restore?topic={name}&cause=topic-deleted&topic_id={first}");
    expect(&api, &preview, &json!({"/target": name, "/records": 3, "/is_deleted_topic": true}))?;
    check(&api, &format!("GET topic?name={name}"), Value::Null, (404, "see the trash"))?;
    restore(&api, &json!({"topic": name, "cause": "topic-deleted", "topic_id": second}))?;
    expect(&api, &format!("topic?name={name}"), &json!({"/records": 5, "/retention_ms": "2592000000"}))?;
    check(&api, &format!("GET {preview}"), Value::Null, (409, "Choose another name"))?;
    restore(
        &api,
        &json!({"topic": name, "cause": "topic-deleted", "topic_id": first, "target": "trash-older"}),
    )?;
    expect(&api, "topic?name=trash-older", &json!({"/records": 3})).map(drop)
}

#[test]
fn purged_records_are_estimated_and_return_in_place() -> Result<()> {
    let (api, name) = (open().api()?, "trash-records");
    let id = create(open(), &json!({"name": name}), 4)?;
    let estimate = json!({"/removal/records": 4, "/removal/trash_retention_ms": 86_400_000});
    let plan = expect(&api, &format!("topic/purge?name={name}"), &estimate)?;
    assert!(plan["removal"]["size_bytes"].as_u64() > Some(0), "{plan}");
    let request = json!({"id": id, "before_offsets": plan["before_offsets"]});
    let time = api.post(&format!("topic/purge?name={name}"), &request)?["time"].take();
    produce(open(), name, 2)?;
    let row = json!({"/total": 1, "/items/0/cause": "records-deleted", "/items/0/records": 4, "/items/0/entries": 3});
    expect(&api, &format!("trash?topic={name}&since={time}"), &row)?;
    let restored = restore(&api, &json!({"topic": name, "cause": "records-deleted", "since": time}))?;
    assert!(restored["is_in_place"] == true && restored["records"] == 4, "{restored}");
    expect(&api, &format!("topic?name={name}"), &json!({"/records": 6, "/id": id})).map(drop)
}

#[test]
fn a_config_change_is_estimated_and_a_protected_topic_stays() -> Result<()> {
    let api = open().api()?;
    let id = create(open(), &json!({"name": "trash-protected"}), 7)?;
    expect(&api, "topic/deletion?name=trash-protected", &json!({"/records": 7, "/is_complete": true}))?;
    let alter = |body, expected| check(&api, "PATCH topic/configs?name=trash-protected", body, expected);
    alter(json!({"set": {"retention.ms": "0"}, "validate_only": true}), (200, r#""removal":{"records":7,"#))?;
    alter(
        json!({"set": {"retention.ms": "1d"}, "validate_only": true}),
        (200, r#""removal":{"records":0,"#),
    )?;
    alter(json!({"set": {"deletion.protection.enable": "true"}}), (200, r#""before":"false""#))?;
    let delete = format!("DELETE topic?name=trash-protected&id={id}");
    check(&api, &delete, Value::Null, (400, "deletion.protection.enable"))?;
    expect(&api, "topic?name=trash-protected", &json!({"/is_protected": true, "/records": 7})).map(drop)
}

#[test]
fn a_purge_erases_only_what_it_names() -> Result<()> {
    let (api, name) = (open().api()?, "trash-erased");
    let (erased, kept) = (create_and_delete(open(), name, 1)?, create_and_delete(open(), name, 2)?);
    let zero = "topic=trash-erased&topic_id=AAAAAAAAAAAAAAAAAAAAAA";
    for query in [
        "",
        "topic=",
        "topic=trash-erased&topic_id=",
        zero,
        "topic=trash-erased&cause=stray",
        "topic=a&all=true",
    ] {
        check(&api, &format!("DELETE trash?{query}"), Value::Null, (400, ""))?;
    }
    check(
        &api,
        &format!("DELETE trash?topic={name}&topic_id={erased}"),
        Value::Null,
        (200, r#""records":1,"#),
    )?;
    expect(&api, &format!("trash?topic={name}"), &json!({"/total": 1, "/items/0/topic_id": kept}))?;
    let selection = json!({"topic": name, "cause": "topic-deleted", "topic_id": erased});
    check(&api, "POST trash/restore", selection, (404, "UNKNOWN_TOPIC_OR_PARTITION"))
}

#[test]
fn the_users_acls_apply_and_a_restore_is_audited() -> Result<()> {
    create_and_delete(secured(), "private-trash-listed", 1)?;
    create_and_delete(secured(), "public-trash-listed", 2)?;
    let api = secured().api_as(1, RESTRICTED)?;
    expect(&api, "trash?search=-trash-listed", &json!({"/total": 1, "/items/0/principal": "User:admin"}))?;
    let selection = json!({"topic": "public-trash-listed", "cause": "topic-deleted"});
    check(&api, "POST trash/restore", selection.clone(), (403, "TOPIC_AUTHORIZATION_FAILED"))?;
    check(&api, "DELETE trash?topic=public-trash-listed", Value::Null, (403, "TOPIC_AUTHORIZATION_FAILED"))?;
    check(&api, "DELETE trash?all=true", Value::Null, (403, "CLUSTER_AUTHORIZATION_FAILED"))?;
    restore(&secured().api()?, &selection)?;
    expect(&api, "topic?name=public-trash-listed", &json!({"/records": 2}))?;
    eventually(TIMEOUT, || {
        // A node creates its audit log with the first line.
        let logs = (1..=3).map(|id| fs::read_to_string(secured().dir().join(format!("audit{id}.log"))));
        let words = ["RestoreTrash", "User:admin", "public-trash-listed"];
        let audit: String = logs.flatten().collect();
        audit
            .lines()
            .find(|line| words.iter().all(|word| line.contains(word)))
            .map(drop)
            .context("not audited")
    })
}

#[test]
fn a_stopped_broker_is_named_and_does_not_prevent_a_restore() -> Result<()> {
    let mut cluster = TestCluster::start(Mode::Open, 3, &[])?;
    create_and_delete(&cluster, "orders", 3)?;
    cluster.nodes[2].stop()?;
    let api = cluster.api()?;
    let listed =
        json!({"/items/0/entries": 4, "/items/0/records": 3, "/notices/0/code": "BROKER_NOT_AVAILABLE"});
    expect(&api, "trash", &listed)?;
    restore(&api, &json!({"topic": "orders", "cause": "topic-deleted"}))?;
    expect(&api, "topic?name=orders", &json!({"/records": 3})).map(drop)
}
