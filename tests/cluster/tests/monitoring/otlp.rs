//! Tests of the OTLP export, configured as in `docs/operations/monitoring.md` and decoded with the official protobuf
//! definitions.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kastle_cluster::{Cluster, ClusterSpec, Collector, create_ca, free_port};
use needs::wait::{eventually, require};
use rdkafka::config::ClientConfig;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;

use super::{TIMEOUT, WAIT, cluster, get, http_address, run};

const DOC: &str = include_str!("../../../../docs/operations/monitoring.md");

/// Returns the code blocks of one language in a section of the docs.
fn code_blocks(section: &str, kind: &str) -> Result<String> {
    let text = DOC.split(&format!("\n## {section}\n")).nth(1).context("the docs lack the section")?;
    let text = text.split("\n## ").next().unwrap_or_default();
    let begin = format!("```{kind}\n");
    let blocks = text.split(&begin).skip(1).filter_map(|block| block.split("```").next());
    Ok(blocks.collect())
}

/// Formats OTLP attributes as labels of the text format.
fn labels(item: &Value) -> String {
    let pair = |it: &Value| Some(format!("{}={}", it["key"].as_str()?, it["value"]["stringValue"]));
    let pairs = item["attributes"].as_array().into_iter().flatten().filter_map(pair);
    pairs.collect::<Vec<_>>().join(",")
}

/// Returns all series of an export request as the text format names them. A histogram is represented by its
/// count.
fn series(request: &Value) -> BTreeSet<String> {
    let metrics = request["request"]["resourceMetrics"][0]["scopeMetrics"][0]["metrics"].as_array();
    let names = metrics.into_iter().flatten().flat_map(|metric| {
        let name = metric["name"].as_str().unwrap_or_default();
        let (suffix, data) = match (&metric["gauge"], &metric["sum"], &metric["histogram"]) {
            (gauge @ Value::Object(_), ..) => ("", gauge),
            (_, sum @ Value::Object(_), _) => ("_total", sum),
            (.., histogram) => ("_count", histogram),
        };
        let points = data["dataPoints"].as_array().into_iter().flatten();
        points.map(move |point| format!("{name}{suffix}{{{}}}", labels(point)).replace("{}", ""))
    });
    names.collect()
}

/// Like [`series`], for a `/metrics` response.
fn series_of_text(text: &str) -> BTreeSet<String> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let names = lines.filter_map(|line| Some(line.rsplit_once(' ')?.0.to_owned()));
    names.filter(|name| !name.contains("_seconds_bucket{") && !name.contains("_seconds_sum")).collect()
}

#[test]
#[ignore = "needs openssl and opentelemetry-proto (see tests/README.md); run with --include-ignored"]
fn the_collector_receives_the_same_series_as_the_metrics_endpoint() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let python = Collector::find()?;
    create_ca(dir.path())?;
    let port = free_port()?;
    let url = format!("https://localhost:{port}");
    let lines = code_blocks("OpenTelemetry", "properties")?.replace("https://collector:4318", &url);
    let lines = lines.replace("/etc/kastle/ca.pem", &dir.path().join("ca.pem").display().to_string());
    let spec =
        ClusterSpec::new(1).with("offsets.topic.replication.factor=1").with("offsets.topic.num.partitions=1");
    let cluster = Cluster::start(spec.with(&format!("{lines}otlp.metrics.interval.ms=500")))?;
    let server = cluster.bootstrap();
    run(&["topics", "create", "orders", "-b", &server])?;
    run(&[
        "groups",
        "reset-offsets",
        "readers",
        "-t",
        "orders",
        "--to-earliest",
        "--execute",
        "-b",
        &server,
    ])?;
    let node = &cluster.brokers()[0];
    let documented = code_blocks("OpenTelemetry", "text")?.replace("https://collector:4318", &url);
    let documented: Vec<&str> = documented.lines().collect();
    eventually(WAIT, || {
        require(node.log().contains(documented[0]), format!("the documented line: {}", node.log()))
    })?;
    let collector = Collector::start(&python, port, Some(&dir.path().join("node.pem")))?;
    let first = collector.next()?;
    assert_eq!(first["unknown_bytes"], 0, "{first}");
    assert_eq!(first["headers"]["Authorization"], "Bearer TOKEN");
    let resource = labels(&first["request"]["resourceMetrics"][0]["resource"]);
    assert!(
        resource.starts_with(r#"service.name="kastle","#) && resource.contains(r#"zone="a""#),
        "{resource}"
    );
    eventually(WAIT, || {
        let sent = series(&collector.next()?);
        let text = series_of_text(&get(&http_address(node)?, "/metrics")?.1);
        let differ: Vec<&String> = sent.symmetric_difference(&text).collect();
        let lags = sent.iter().filter(|name| name.starts_with("kafka_consumergroup_lag")).count();
        let is_same = sent.len() >= 50 && lags == 2 && differ.is_empty();
        require(is_same, format!("the series of /metrics: {} series, {differ:?}", sent.len()))
    })?;
    // Each line is logged once, however many exports failed.
    let log = node.log();
    for line in documented {
        assert_eq!(log.matches(line).count(), 1, "{line}: {log}");
    }
    Ok(())
}

/// Returns the spans of one trace in an export request.
fn spans<'a>(request: &'a Value, trace: &'a str) -> impl Iterator<Item = &'a Value> {
    let spans = request["request"]["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array();
    spans.into_iter().flatten().filter(move |span| span["traceId"] == trace)
}

#[test]
#[ignore = "needs opentelemetry-proto (pip install opentelemetry-proto); run with --include-ignored"]
fn the_collector_receives_the_trace_of_a_batch_from_producer_to_consumer() -> Result<()> {
    let python = Collector::find()?;
    let port = free_port()?;
    let collector = Collector::start(&python, port, None)?;
    let lines = code_blocks("Traces", "properties")?;
    let cluster = cluster(|_| Ok(format!("otlp.endpoint=http://127.0.0.1:{port}\n{lines}")))?;
    let (trace, parent) = ([7; 16], [9; 8]);
    let header = format!("00-{}-{}-01", "07".repeat(16), "09".repeat(8));
    let headers = OwnedHeaders::new().insert(Header { key: "traceparent", value: Some(&header) });
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("client.id", "shop")
        .create()?;
    let record = BaseRecord::<str, str>::to("orders").payload("a record").headers(headers);
    producer.send(record).map_err(|(error, _)| error)?;
    producer.flush(TIMEOUT)?;
    run(&[
        "consume",
        "orders",
        "--from-beginning",
        "--exit-at-end",
        "--bootstrap-server",
        &cluster.bootstrap(),
    ])?;
    let (trace, parent) = (STANDARD.encode(trace), STANDARD.encode(parent));
    let documented = documented_spans()?;
    let mut received: Vec<Value> = Vec::new();
    while !documented.iter().all(|name| received.iter().any(|span| span["name"] == name.as_str())) {
        let request = collector.next()?;
        assert_eq!(request["unknown_bytes"], 0, "{request}");
        received.extend(spans(&request, &trace).cloned());
    }
    let root = received
        .iter()
        .find(|span| span["name"] == "produce orders")
        .context("the produce span is missing")?;
    assert_eq!(root["parentSpanId"], parent.as_str());
    assert!(labels(root).contains(r#"messaging.client.id="shop""#), "{root}");
    for span in &received {
        let is_in_trace = span["parentSpanId"] == root["spanId"] || span == root;
        assert!(is_in_trace && documented.iter().any(|name| span["name"] == name.as_str()), "{span}");
    }
    Ok(())
}

/// Returns the span names that the docs list.
fn documented_spans() -> Result<Vec<String>> {
    let text = DOC.split("\n## Traces\n").nth(1).context("the docs lack the section")?;
    let lines = text.split("\n## ").next().unwrap_or_default().lines();
    let names = lines.filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    Ok(names.map(str::to_owned).collect())
}
