//! Reads the built-in schema registry through the console, and decodes records with it, as two users.

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use kastle_console_tests::{ADMIN, Api, RESTRICTED, TIMEOUT, secured};
use needs::wait::eventually;
use serde_json::{Value, json};

use crate::raw::request;

/// The restricted user may read this topic and its subjects.
const TOPIC: &str = "public-subjects";

/// Sends a request for a subject to the registry, as the super user.
fn send(method: &str, subject: &str, route: &str, body: &Value) -> Result<Value> {
    let credentials = BASE64_STANDARD.encode(format!("{}:{}", ADMIN.name, ADMIN.password));
    let headers = ["Content-Type: application/json", &format!("Authorization: Basic {credentials}")];
    let line = format!("{method} /subjects/{}{route}", Api::encode(subject));
    eventually(TIMEOUT, || {
        let response = request(&secured().registry_address(3), &line, &headers, &body.to_string())?;
        ensure!(response.status == 200, "{line}: {}", response.text());
        Ok(response.json())
    })
}

/// Registers an Avro record with one field. A `reference` is the subject that defines the type `Name`.
fn register(subject: &str, record: &str, field: &str, reference: Option<&str>) -> Result<Value> {
    let field = json!({ "name": field, "type": if reference.is_some() { "Name" } else { "string" } });
    let references = reference.map(|it| json!([{ "name": "Name", "subject": it, "version": 1 }]));
    let schema = json!({ "type": "record", "name": record, "fields": [field] }).to_string();
    send("POST", subject, "/versions", &json!({ "schema": schema, "references": references }))
}

fn column(rows: &Value, pointer: &str) -> Value {
    rows.as_array().into_iter().flatten().map(|row| row.pointer(pointer).cloned()).collect()
}

#[test]
fn each_user_sees_and_decodes_with_only_the_schemas_that_the_acls_allow() -> Result<()> {
    // Several contexts have the ID 2, and only the topic's subject selects the right one.
    let (names, values) = (":.shop:../a%2F:<b>", &format!(":.shop:{TOPIC}-value"));
    let secret = register("..", "Secret", "password", None)?;
    register(names, "Name", "first", None)?;
    let order = register(values, "Order", "buyer", Some("../a%2F:<b>"))?;
    register(":.audit:subjects-deleted", "Old", "old", None)?;
    send("DELETE", ":.audit:subjects-deleted", "", &Value::Null)?;
    register(":.audit:subjects-unrelated", "Other", "other", None)?;
    register(":.audit:subjects-copy", "Copy", "copy", Some(names))?;

    let (admin, reader) = (secured().api_as(3, ADMIN)?, secured().api_as(3, RESTRICTED)?);
    let listed = |api: &Api, query: &str| {
        api.get(&format!("subjects?{query}")).map(|it| column(&it["items"], "/name"))
    };
    let subject = |api: &Api, name: &str, query: &str| {
        api.send("GET", &format!("subject?name={}&{query}", Api::encode(name)), None)
    };
    eventually(TIMEOUT, || {
        let found = listed(&admin, "context=.audit")?;
        ensure!(found == json!([":.audit:subjects-copy", ":.audit:subjects-unrelated"]), "{found}");
        Ok(())
    })?;
    let page = admin.get("subjects?search=AUDIT:subjects&deleted=true&order=desc&offset=1&limit=1")?;
    let row = &page["items"][0];
    assert_eq!(
        json!([page["total"], row["is_deleted"], row["type"], row["version"]]),
        json!([3, true, "AVRO", 1])
    );
    assert_eq!(listed(&admin, &format!("topic={TOPIC}"))?, json!([values]));
    assert_eq!(listed(&admin, "topic=public")?, json!([]));
    assert_eq!(listed(&reader, "context=shop")?, json!([values]));
    assert!(!reader.get("subjects?deleted=true")?.to_string().contains("audit"));

    assert_eq!(subject(&admin, "..", "")?.ok()?["selected"]["id"], secret["id"]);
    let shown = subject(&admin, names, "")?.ok()?;
    assert_eq!(column(&shown["referrers"]["items"], "/subject"), json!([":.audit:subjects-copy", values]));
    assert_eq!(json!([shown["compatibility"], shown["mode"]]), json!(["BACKWARD", "READWRITE"]));
    let shown = subject(&reader, values, "")?.ok()?;
    assert_eq!(json!([shown["selected"]["references"][0]["subject"], shown["mode"]]), json!([names, null]));
    assert_eq!(subject(&reader, names, "version=1")?.ok()?["versions"], Value::Null);
    assert_eq!(subject(&reader, "..", "version=1")?.error(), (403, "FORBIDDEN".to_owned()));
    assert_eq!(subject(&admin, values, "version=2")?.error(), (404, "NOT_FOUND".to_owned()));

    // Each payload is the string "hi". The last value names a schema that does not exist.
    let id = |schema: &Value| format!("00{:08x}", schema["id"].as_i64().unwrap_or_default());
    let guid = |schema: &Value| format!("01{}", schema["guid"].as_str().unwrap_or_default().replace('-', ""));
    let header = |key: &str, hex: String| json!([{ "key": key, "valueHex": hex }]);
    let records = [
        json!({ "valueHex": id(&order) + "046869" }),
        json!({ "valueHex": "046869", "headers": header("__value_schema_id", id(&order)) }),
        json!({ "valueHex": "046869", "headers": header("__value_schema_id", guid(&secret)) }),
        json!({ "keyHex": "046869", "valueHex": "007fffffff", "headers": header("__key_schema_id", guid(&order)) }),
    ];
    eventually(TIMEOUT, || secured().kastle(&["topics", "create", TOPIC, "-p", "1", "--if-not-exists"]))?;
    let lines = records.map(|record| format!("{record}\n")).concat();
    secured().kastle_with_input(&["produce", TOPIC, "--format", "json"], lines.as_bytes())?;
    let read = |api: &Api, query: &str| -> Result<Value> {
        let lines = api.send("GET", &format!("records?topic={TOPIC}&from=oldest&{query}"), None)?.lines()?;
        Ok(lines.into_iter().filter(|line| line["type"] == "record").collect())
    };
    let (buyer, password) = (r#"{"buyer":{"first":"hi"}}"#, r#"{"password":"hi"}"#);
    // The administrator reads first, so a cache that users share would have the secret schema.
    for (api, third, matches) in [(&admin, password, json!(["2"])), (&reader, "046869", json!([]))] {
        eventually(TIMEOUT, || {
            let shown = read(api, "")?;
            ensure!(column(&shown, "/value/text") == json!([buyer, buyer, third, "007fffffff"]), "{shown}");
            ensure!(
                shown[3]["key"]["text"] == buyer && shown[3]["key"]["schema_guid"] == order["guid"],
                "{shown}"
            );
            let error = shown[3]["value"]["error"].as_str().context("no error")?;
            ensure!(error.ends_with("Schema 2147483647 not found"), "{error}");
            ensure!(column(&read(api, "search=password")?, "/offset") == matches);
            let export =
                json!({ "topic": TOPIC, "format": "csv", "records": [{ "partition": 0, "offset": 2 }] });
            let csv = api.send("POST", "records/export", Some(&export))?.text;
            ensure!(csv.contains(&third.replace('"', "\"\"")), "{csv}");
            Ok(())
        })?;
    }
    Ok(())
}
