//! Tests that the metrics which librdkafka pushes (KIP-714) reach the collector.

use anyhow::{Result, ensure};
use client::Destination;
use client::configs::{self, EntityType};
use kastle_cluster::{Cluster, ClusterSpec, Collector, free_port};
use needs::wait::{Wait, block_on, eventually, unmet};
use rdkafka::config::ClientConfig;
use rdkafka::producer::BaseProducer;
use serde_json::Value;

use super::{TIMEOUT, run, send, until_sum};

/// Creates a client metrics subscription.
fn subscribe(cluster: &Cluster, configs: &[(&str, &str)]) -> Result<()> {
    let edits: Vec<_> = configs.iter().map(|(key, value)| configs::change(key, Some(value))).collect();
    let (mut client, shops) = (cluster.client()?, (EntityType::ClientMetrics, "shops"));
    Ok(block_on(configs::alter(&mut client, Destination::Any, shops, &edits, false, "create"))?)
}

/// Returns the value of a resource attribute.
fn attribute<'a>(resource: &'a Value, key: &str) -> Option<&'a str> {
    let mut attributes = resource["attributes"].as_array()?.iter();
    attributes.find(|attribute| attribute["key"] == key)?["value"]["stringValue"].as_str()
}

/// Waits for the first exported resource that belongs to a client, and returns it with its metrics.
fn await_client_metrics(collector: &Collector) -> Result<Value> {
    eventually(Wait::from(TIMEOUT).every_ms(0).fail_fast(), || {
        let request = collector.next()?;
        ensure!(request["unknown_bytes"] == 0, "{request}");
        let sources = request["request"]["resourceMetrics"].as_array().into_iter().flatten();
        let exported =
            sources.into_iter().find(|source| attribute(&source["resource"], "client_id").is_some());
        exported.cloned().ok_or_else(|| unmet("client metrics are exported"))
    })
}

#[test]
#[ignore = "needs opentelemetry-proto (pip install opentelemetry-proto); run with --include-ignored"]
fn metrics_pushed_by_librdkafka_reach_the_collector() -> Result<()> {
    let python = Collector::find()?;
    let port = free_port()?;
    let collector = Collector::start(&python, port, None)?;
    let cluster =
        Cluster::start(ClusterSpec::new(1).with(&format!("otlp.endpoint=http://127.0.0.1:{port}")))?;
    subscribe(&cluster, &[("metrics", "*"), ("interval.ms", "500"), ("match", "client_id=shop.*")])?;
    let server = cluster.bootstrap();
    run(&["topics", "create", "orders", "--bootstrap-server", &server])?;
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", &server).set("client.id", "shop-1").create()?;
    send(&producer, "orders", "a record", 10)?;
    let exported = await_client_metrics(&collector)?;
    for (key, value) in [
        ("service.name", "shop-1"),
        ("client_id", "shop-1"),
        ("client_software_name", "librdkafka"),
        ("client_source_address", "127.0.0.1"),
        ("principal", "User:ANONYMOUS"),
        ("broker_id", "1"),
    ] {
        assert_eq!(attribute(&exported["resource"], key), Some(value), "{exported}");
    }
    assert!(exported["scopeMetrics"].to_string().contains("org.apache.kafka.producer."), "{exported}");
    until_sum(&cluster, "kafka_server_client_metrics_instance_count", 1)
}
