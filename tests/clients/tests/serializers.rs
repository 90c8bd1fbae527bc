//! Confluent's serializers for Python, JavaScript and Go, against the schema registry of a secured cluster.
//!
//! Each language has a program in `serializers/`, which answers one JSON request per line. A request has an
//! `operation`, and the `url`, `ca`, `user` and `password` for a new registry client, so no client cache hides a fault.
//!
//! | Operation | Other fields | Result |
//! |---|---|---|
//! | `serialize` | Those of [`order`], and `usesHeader` | A record: `payload` and `header`, in hexadecimal |
//! | `deserialize` | Those of [`order`], and `record` | The value, in JSON |
//!
//! A response has the `result`, or the registry's `errorCode` and `message`.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender};

use anyhow::{Context, Result, ensure};
use cluster::SecureCluster;
use kastle_clients::{Client, confluent_go, confluent_javascript, confluent_python, python};
use serde_json::{Value, json};

const CONFIG: &str = "schema.registry.listener=localhost:{port+3}\n\
    schema.registry.listener.ssl.keystore.location={dir}/node.pem\n\
    default.replication.factor=3\nmin.insync.replicas=2\noffsets.topic.num.partitions=1";
const REGISTRY_PORT_OFFSET: u16 = 3;
const FORMATS: [&str; 3] = ["AVRO", "PROTOBUF", "JSON"];
/// May read and write the topics and subjects that start with `shop`.
const ALLOWED_USER: &str = "sarah";
const DENIED_USER: &str = "dennis";
const PASSWORD: &str = "s3cret:with colon";

#[test]
#[ignore = "needs openssl and Confluent's serializers (see tests/README.md); run with --include-ignored"]
fn confluents_serializers_read_each_others_records_through_a_failover() -> Result<()> {
    let clients =
        [("go", confluent_go()?), ("javascript", confluent_javascript()?), ("python", confluent_python()?)];
    let mut secured = start_cluster()?;
    let programs = clients.iter().map(|(name, client)| Program::start(name, client, &secured));
    let programs = programs.collect::<Result<Vec<_>>>()?;
    let urls: Vec<String> = (secured.nodes.iter())
        .map(|node| format!("https://localhost:{}", node.client_port + REGISTRY_PORT_OFFSET))
        .collect();

    let mut written =
        concurrently(&programs, |index, program| write_first_versions(&programs[0], program, &urls[index]))?;
    round_trip(&secured, &mut written)?;
    check_reads(&programs, &urls, &written)?;
    check_identical_schemas_share_ids(&written)?;
    check_denials(&programs, &urls, &written[0])?;
    check_validation(&secured, &written)?;

    let mut written = write_through_failover(&mut secured, &programs, &urls)?;
    round_trip(&secured, &mut written)?;
    secured.spawn_all()?;
    check_reads(&programs, &urls, &written)
}

fn start_cluster() -> Result<SecureCluster> {
    let secured = SecureCluster::start_with(CONFIG)?;
    let mut create = vec!["topics", "create", "--config", "confluent.value.schema.validation=true"];
    let topics = FORMATS.map(topic).into_iter().chain(
        ["go", "javascript"]
            .into_iter()
            .flat_map(|language| ["AVRO", "JSON"].map(|format| derived_topic(format, language))),
    );
    let topics: Vec<String> = topics.collect();
    create.extend(topics.iter().map(String::as_str));
    secured.admin(&create)?;
    let kastle = Client::find(cluster::binary()?, &["--version"], "build it")?;
    let config = secured.client("admin", "SCRAM-SHA-256", "adm1n")?;
    let server = secured.server(SecureCluster::SASL_SSL);
    for user in [DENIED_USER, ALLOWED_USER] {
        let args = ["users", "set", user, "--command-config", &config, "--bootstrap-server", &server];
        kastle.run(&args, PASSWORD.as_bytes())?;
    }
    let user = format!("User:{ALLOWED_USER}");
    secured.admin(&["acls", "add", &user, "--allow", "Read", "--group", "shop"])?;
    secured.admin(&["acls", "add", &user, "--allow", "Read,Write", "--topic", "shop", "--prefix"])?;
    for node in &secured.nodes {
        let broker = format!("localhost:{}", node.client_port);
        needs::wait::eventually(needs::wait::Wait::secs(60), || {
            needs::wait::require(
                secured.admin_at(&broker, &["acls", "list"])?.contains("Write"),
                "the broker has the ACLs",
            )
        })?;
    }
    Ok(secured)
}

/// Writes each format with the ID in the payload and in a header, and with a schema that the serializer derives.
fn write_first_versions(compiler: &Program, program: &Program, url: &str) -> Result<Vec<Written>> {
    let mut written = Vec::new();
    for format in FORMATS {
        let mut request = order(compiler, format, 0)?;
        written.push(program.serialize(url, &request)?);
        request["usesHeader"] = json!(true);
        written.push(program.serialize(url, &request)?);
        // Python derives no schemas.
        if format != "PROTOBUF" && program.language != "python" {
            let (topic, value) = (derived_topic(format, program.language), common_value());
            written
                .push(program.serialize(url, &json!({ "format": format, "topic": topic, "value": value }))?);
        }
    }
    Ok(written)
}

/// Kills the leader of `_schemas` while all programs register new versions of the same subjects.
fn write_through_failover(
    secured: &mut SecureCluster,
    programs: &[Program],
    urls: &[String],
) -> Result<Vec<Written>> {
    let described: Value =
        serde_json::from_str(&secured.admin(&["topics", "describe", "_schemas", "--json"])?)?;
    let leader =
        described[0]["partitions"][0]["leader"].as_u64().context("_schemas has no leader")? as usize - 1;
    let url = |distance: usize| urls[(leader + distance) % urls.len()].clone();
    // Go starts at the leader. The other clients back off for seconds before they try their next URL.
    let urls = [format!("{},{}", url(0), url(1)), url(1), url(2)];
    let (is_killed, (sender, progress)) = (&AtomicBool::new(false), mpsc::channel());
    std::thread::scope(|scope| {
        let writers = scope.spawn(move || {
            concurrently(programs, |index, _| {
                write_new_versions(programs, index, &urls[index], &sender, is_killed)
            })
        });
        let mut active = BTreeSet::new();
        progress.iter().find(|index| active.insert(*index) && active.len() == programs.len());
        let killed = secured.nodes[leader].kill();
        is_killed.store(true, Ordering::Relaxed);
        killed.and(writers.join().expect("a writer does not panic"))
    })
}

/// Registers new versions without a pause, until each format has one that was started after the kill.
fn write_new_versions(
    programs: &[Program],
    index: usize,
    url: &str,
    progress: &Sender<usize>,
    is_killed: &AtomicBool,
) -> Result<Vec<Written>> {
    let (mut written, mut remaining) = (Vec::new(), FORMATS.len());
    while remaining > 0 {
        remaining -= usize::from(is_killed.load(Ordering::Relaxed));
        let revision = 1 + index + written.len() * programs.len();
        let request = order(&programs[0], FORMATS[(index + written.len()) % FORMATS.len()], revision);
        let outcome = request.and_then(|request| programs[index].serialize(url, &request));
        // Also after a failure, because the other writers end only after the kill.
        progress.send(index)?;
        written.push(outcome?);
    }
    Ok(written)
}

/// Replaces each record with the one that a consumer gets from its topic.
fn round_trip(secured: &SecureCluster, written: &mut [Written]) -> Result<()> {
    let records = written.iter().map(|it| merge(&it.record, &json!({ "topic": it.request["topic"] })));
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/serializers/round_trip.py");
    let (server, ca) =
        (secured.server(SecureCluster::SASL_SSL), secured.path("ca.pem").display().to_string());
    let input = records.collect::<Value>().to_string();
    let output = python()?.run(&[script, &server, &ca, ALLOWED_USER, PASSWORD], input.as_bytes())?;
    let consumed: Vec<Value> = serde_json::from_slice(&output)?;
    written.iter_mut().zip(consumed).for_each(|(written, record)| written.record = record);
    Ok(())
}

/// Checks that the two other languages read each value, each from a broker that did not register its schema.
fn check_reads(programs: &[Program], urls: &[String], written: &[Written]) -> Result<()> {
    let read_all = |index: usize, program: &Program| {
        for it in written.iter().filter(|it| it.language != program.language) {
            let others: Vec<&String> = urls.iter().filter(|url| !it.url.ends_with(*url)).collect();
            let writer =
                programs.iter().position(|writer| writer.language == it.language).context("a writer")?;
            let url = others[usize::from(index == (writer + 1) % programs.len())];
            let value = program.result(&merge(&it.deserialize_request(), &json!({ "url": url })))?;
            ensure!(value == it.request["value"], "{} read {value} from {it:?}", program.language);
        }
        Ok(Vec::<()>::new())
    };
    concurrently(programs, read_all).map(drop)
}

/// Checks that the programs got one ID and one GUID for the schema that they registered concurrently. Protobuf is left
/// out, because each language spells the same file differently.
fn check_identical_schemas_share_ids(written: &[Written]) -> Result<()> {
    for format in ["AVRO", "JSON"] {
        let records = written.iter().filter(|it| it.request["topic"] == topic(format)).map(|it| &it.record);
        let identifiers = records.map(|record| match record["header"].as_str() {
            Some("") => record["payload"].as_str()?.get(..10),
            header => header,
        });
        let identifiers: BTreeSet<_> = identifiers.collect();
        ensure!(identifiers.len() == 2, "{format} has the IDs and GUIDs {identifiers:?}");
    }
    Ok(())
}

fn check_denials(programs: &[Program], urls: &[String], written: &Written) -> Result<()> {
    let logins = [(json!({ "user": DENIED_USER }), 40301), (json!({ "password": "wrong" }), 401)];
    for (program, url) in programs.iter().zip(urls) {
        for (credentials, code) in &logins {
            for request in [written.request.clone(), written.deserialize_request()] {
                let response = program.call(&merge(&merge(&request, credentials), &json!({ "url": url })))?;
                ensure!(
                    response["errorCode"] == *code,
                    "{} with {credentials}: {response}",
                    program.language
                );
            }
        }
    }
    Ok(())
}

/// Checks that a topic rejects the ID and the GUID of another subject.
fn check_validation(secured: &SecureCluster, written: &[Written]) -> Result<()> {
    for it in &written[..2] {
        let request = merge(&it.request, &json!({ "topic": topic("JSON") }));
        let error = round_trip(secured, &mut [Written { request, ..it.clone() }]).err();
        let error = error.with_context(|| format!("another topic accepted {it:?}"))?.to_string();
        ensure!(error.contains("INVALID_RECORD"), "{error}");
    }
    Ok(())
}

/// Runs `work` for all programs at once, and concatenates the results.
fn concurrently<T: Send>(
    programs: &[Program],
    work: impl Fn(usize, &Program) -> Result<Vec<T>> + Sync,
) -> Result<Vec<T>> {
    std::thread::scope(|scope| {
        let work = &work;
        let threads: Vec<_> = programs
            .iter()
            .enumerate()
            .map(|(index, program)| scope.spawn(move || work(index, program)))
            .collect();
        let results = threads.into_iter().map(|thread| thread.join().expect("a thread does not panic"));
        Ok(results.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
    })
}

fn topic(format: &str) -> String {
    format!("shop.{}", format.to_lowercase())
}

fn derived_topic(format: &str, language: &str) -> String {
    format!("{}.{language}", topic(format))
}

fn common_value() -> Value {
    json!({ "note": "Grüße, 世界", "total": 12.5, "tags": ["gift", "rush"], "customer": { "name": "Ada", "active": true } })
}

/// Returns the `format`, `topic` and `value` of an order, with its `schema` and `reference` or its `descriptors`.
///
/// Each revision has a field of its own, so a wrong Avro schema changes the value. Revisions are compatible in any order.
fn order(compiler: &Program, format: &str, revision: usize) -> Result<Value> {
    let extra = format!("extra{revision}");
    let mut value = merge(&common_value(), &json!({ &extra: format!("revision {revision}") }));
    let with_reference = |schema: Value, name: &str, customer: Value| {
        let subject = format!("{}.customer", topic(format));
        json!({ "schema": schema.to_string(), "reference": { "name": name, "subject": subject, "schema": customer.to_string() } })
    };
    let schema = match format {
        "AVRO" => {
            let order = json!({ "type": "record", "name": "Order", "namespace": "shop", "fields": [
                { "name": "note", "type": { "type": "string" } },
                { "name": "total", "type": "double", "doc": "In €" },
                { "name": "tags", "type": { "type": "array", "items": "string" } },
                { "name": "customer", "type": "shop.people.Customer" },
                { "name": extra, "type": "string", "default": "" },
            ] });
            let customer = json!({ "type": "record", "name": "shop.people.Customer", "fields": [
                { "name": "name", "type": "string" }, { "name": "active", "type": "boolean" },
            ] });
            with_reference(order, "shop.people.Customer", customer)
        }
        "JSON" => {
            let string = json!({ "type": "string" });
            let order = json!({ "title": "Order", "type": "object", "additionalProperties": string, "properties": {
                "note": string, "total": { "type": "number" }, "tags": { "type": "array", "items": string },
                "customer": { "$ref": "customer.json" }, extra: string,
            } });
            let customer = json!({ "type": "object", "properties": { "name": string, "active": { "type": "boolean" } } });
            with_reference(order, "customer.json", customer)
        }
        _ => {
            value["placed"] = json!("2026-01-02T03:04:05Z");
            let order = format!(
                r#"syntax = "proto3"; package shop; import "shop/customer.proto"; import "google/protobuf/timestamp.proto";
                message Refund {{ string reason = 1; }}
                message Order {{
                  string note = 1; double total = 2; repeated string tags = 3; people.Customer customer = 4;
                  google.protobuf.Timestamp placed = 5; map<string, Refund> refunds = 6; optional string {extra} = {};
                }}"#,
                revision + 7
            );
            let customer = r#"syntax = "proto3"; package shop.people; message Customer { string name = 1; bool active = 2; }"#;
            let files = json!({ "shop/order.proto": order, "shop/customer.proto": customer });
            json!({ "descriptors": compiler.result(&json!({ "operation": "compile", "files": files }))? })
        }
    };
    Ok(merge(&schema, &json!({ "format": format, "topic": topic(format), "value": value })))
}

/// Returns an object with the fields of both. Those of `overrides` take precedence.
fn merge(base: &Value, overrides: &Value) -> Value {
    Value::Object(
        [base, overrides]
            .into_iter()
            .filter_map(Value::as_object)
            .flatten()
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
    )
}

/// A serialized record and its origin.
#[derive(Clone, Debug)]
struct Written {
    language: &'static str,
    url: String,
    request: Value,
    record: Value,
}

impl Written {
    fn deserialize_request(&self) -> Value {
        merge(&self.request, &json!({ "operation": "deserialize", "record": self.record, "value": null }))
    }
}

/// A running program. It is killed on drop.
struct Program {
    language: &'static str,
    /// The fields that a request may omit.
    defaults: Value,
    process: Mutex<(Child, BufReader<ChildStdout>)>,
}

impl Program {
    fn start(language: &'static str, client: &Client, secured: &SecureCluster) -> Result<Self> {
        let mut child = client.command(&[]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().context("stdout is not piped")?);
        let defaults = json!({
            "operation": "serialize", "usesHeader": false,
            "ca": secured.path("ca.pem"), "user": ALLOWED_USER, "password": PASSWORD,
        });
        Ok(Self { language, defaults, process: Mutex::new((child, output)) })
    }

    fn serialize(&self, url: &str, request: &Value) -> Result<Written> {
        let record = self.result(&merge(request, &json!({ "url": url })))?;
        ensure!((record["header"] != "") == (request["usesHeader"] == true), "{record} for {request}");
        Ok(Written { language: self.language, url: url.to_owned(), request: request.clone(), record })
    }

    fn result(&self, request: &Value) -> Result<Value> {
        let response = self.call(request)?;
        response
            .get("result")
            .cloned()
            .with_context(|| format!("{}: {response} for {request}", self.language))
    }

    fn call(&self, request: &Value) -> Result<Value> {
        let (child, output) = &mut *self.process.lock().expect("no caller panics");
        let mut line = format!("{}\n", merge(&self.defaults, request));
        child.stdin.as_mut().context("stdin is not piped")?.write_all(line.as_bytes())?;
        line.clear();
        output.read_line(&mut line)?;
        serde_json::from_str(&line).with_context(|| format!("{} has no response to {request}", self.language))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if let Ok((child, _)) = self.process.get_mut() {
            // Errors do not matter once the test is over.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
