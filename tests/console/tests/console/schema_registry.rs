//! Shows and searches records that Confluent's serializers wrote. A small server replays the schemas that they registered.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, ensure};
use kastle_console_tests::{Api, Mode, TIMEOUT, TestCluster};
use needs::wait::eventually;
use serde_json::{Value, json};

const SAMPLES: &str = include_str!("../../../../crates/admin/record-formats/src/tests/samples.json");
/// Basic authentication for `reader:a:b`.
const AUTHORIZATION: &str = "authorization: Basic cmVhZGVyOmE6Yg==";

/// Starts the registry under a path prefix. Returns its URL, and the count of its requests.
fn start_registry(responses: Value) -> Result<(String, Arc<AtomicUsize>)> {
    let (listener, requests) = (TcpListener::bind("127.0.0.1:0")?, Arc::new(AtomicUsize::new(0)));
    let (url, count) = (format!("http://{}/registry/", listener.local_addr()?), requests.clone());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            count.fetch_add(1, Ordering::Relaxed);
            let _ = respond(&stream, &responses);
        }
    });
    Ok((url, requests))
}

fn respond(mut stream: &TcpStream, responses: &Value) -> Result<()> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let path = head.first().and_then(|line| line.split([' ', '?']).nth(1)?.strip_prefix("/registry"));
    let body = &responses[path.context("another path")?];
    let status = match (head.iter().any(|line| line == AUTHORIZATION), body) {
        (false, _) => 401,
        (true, Value::Null) => 404,
        (true, _) => 200,
    };
    Ok(write!(stream, "HTTP/1.1 {status} -\r\nConnection: close\r\n\r\n{body}")?)
}

#[test]
fn records_are_decoded_and_searched_with_registered_schemas() -> Result<()> {
    let samples: Value = serde_json::from_str(SAMPLES)?;
    let (url, requests) = start_registry(samples["responses"].clone())?;
    let url = format!("console.schema.registry.url={url}");
    let settings = [url.as_str(), "console.schema.registry.basic.auth.user.info=reader:a:b"];
    let cluster = TestCluster::start(Mode::Open, 1, &settings)?;
    let produce = |topic: &str, lines: String| {
        cluster.kastle(&["topics", "create", topic, "-p", "1"])?;
        cluster.kastle_with_input(&["produce", topic, "--format", "hex"], lines.as_bytes())
    };
    let api = cluster.api()?;
    let values = |query: &str| -> Result<Vec<Value>> {
        let lines = api.send("GET", &format!("/api/v1/records?{query}"), None)?.lines()?;
        ensure!(lines.last().is_some_and(|end| end["complete"] == true), "{lines:?}");
        Ok(lines
            .into_iter()
            .filter(|line| line["type"] == "record")
            .map(|line| line["value"].clone())
            .collect())
    };
    let line = |name| format!("{}\n", samples["values"][name].as_str().unwrap_or_default());
    produce("orders", ["avro", "protobuf", "json"].map(line).concat() + "00000003e7ff\n")?;
    eventually(TIMEOUT, || {
        let shown = values("topic=orders&from=oldest")?;
        let formats = shown.iter().map(|value| value["format"].as_str().unwrap_or_default());
        ensure!(formats.eq(["avro", "protobuf", "json_schema", "binary"]), "{shown:?}");
        let error = shown[3]["error"].as_str().unwrap_or_default();
        ensure!(error.starts_with("cannot load schema 999: the registry responded with 404"), "{error}");
        // The name of this enum symbol is only in the schema.
        let found = values("topic=orders&search=PAID&case_sensitive=true")?;
        ensure!(found == shown[..1], "{found:?}");
        Ok(())
    })?;

    // Binary values that appear to name 20,000 schemas.
    produce("counters", (1_000..21_000).map(|id| format!("00{id:08x}ff\n")).collect())?;
    eventually(TIMEOUT, || values("topic=counters&search=absent"))?;
    let requests = requests.load(Ordering::Relaxed);
    ensure!(requests < 1_000, "the registry got {requests} requests");

    // Keys of Java's LongSerializer appear to name 100 schemas. The newest records are decoded first.
    let record = |n: i64| {
        let value = &samples["values"][if n == 0 { "avro-union" } else { "avro-string" }];
        format!(
            "{}\n",
            json!({ "keyHex": format!("{:016x}", 4_000_000_000_000 + n * 987_654_321), "valueHex": value })
        )
    };
    cluster.kastle(&["topics", "create", "longs", "-p", "1"])?;
    cluster.kastle_with_input(
        &["produce", "longs", "--format", "json"],
        String::from_iter((0..100).map(record)).as_bytes(),
    )?;
    let shown = values("topic=longs&from=newest&limit=200")?;
    ensure!(shown.len() == 100 && shown.iter().all(|value| value["format"] == "avro"), "{shown:?}");
    produce("changes", line("avro-debezium"))?;
    let found = values(&format!("topic=changes&path={}&search=-3&match=exact", Api::encode("after.größe")))?;
    ensure!(found.len() == 1, "{found:?}");

    let (id, payload) = samples["values"]["avro"].as_str().unwrap_or_default().split_at(10);
    let record = json!({ "valueHex": payload, "headers": [{ "key": "__value_schema_id", "valueHex": id }] });
    cluster.kastle_with_input(&["produce", "changes", "--format", "json"], record.to_string().as_bytes())?;
    ensure!(values("topic=changes&search=PAID&case_sensitive=true")?.len() == 1);
    Ok(())
}
