//! Compares the consumer lag series with the true lag, on `/metrics` and under the Prometheus rules.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use kastle_cluster::{Cluster, ClusterSpec};
use needs::wait::{eventually, require, unmet};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use super::prometheus::{INSTALL_HINT, deployed, queries};
use super::{TIMEOUT, WAIT, get, http_address, run};

const RECORDS: i64 = 10;
/// The record at each offset is this much newer than the previous one.
const STEP_SECONDS: i64 = 100_000;
/// The rule for the lag of releases whose nodes do not report it.
const EARLIER_RULES: &str = "
groups:
  - name: kastle-lag
    rules:
      - record: kafka_consumergroup_lag
        expr: |
          clamp_min(
            max by (topic, partition) (kafka_log_log_logendoffset)
              - on (topic, partition) group_right ()
            max by (consumergroup, topic, partition) (kafka_consumergroup_current_offset),
          0)
";

fn now_seconds() -> Result<f64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64())
}

/// Returns the values of a metric on these nodes, by labels. A series that two nodes report has two values.
fn series(addresses: &[String], name: &str) -> Result<BTreeMap<String, Vec<f64>>> {
    let mut found: BTreeMap<String, Vec<f64>> = BTreeMap::new();
    for address in addresses {
        let (_, body) = get(address, "/metrics")?;
        for (labels, value) in
            body.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('{')?.split_once("} "))
        {
            found.entry(labels.to_owned()).or_default().push(value.parse()?);
        }
    }
    Ok(found)
}

fn labels(group: &str, partition: i32) -> String {
    format!(r#"consumergroup="{group}",topic="orders",partition="{partition}""#)
}

/// Commits `offsets`, and waits until each lag is reported exactly once, in records and in seconds.
fn check_lag(cluster: &Cluster, offsets: [i64; 3], first_timestamp: i64) -> Result<()> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("group.id", "readers")
        .create()?;
    let mut list = TopicPartitionList::new();
    (0..).zip(offsets).try_for_each(|(partition, offset)| {
        list.add_partition_offset("orders", partition, Offset::Offset(offset))
    })?;
    eventually(WAIT, || {
        consumer.commit(&list, CommitMode::Sync).map_err(|error| unmet(format!("committed: {error}")))
    })?;
    let addresses = cluster.brokers().iter().map(http_address).collect::<Result<Vec<_>>>()?;
    let expected = (0..)
        .zip(offsets)
        .map(|(partition, offset)| (labels("readers", partition), vec![(RECORDS - offset).max(0) as f64]));
    let expected: BTreeMap<_, _> = expected.collect();
    eventually(WAIT, || {
        let records = series(&addresses, "kafka_consumergroup_lag")?;
        let (before, seconds, after) =
            (now_seconds()?, series(&addresses, "kafka_consumergroup_lag_seconds")?, now_seconds()?);
        let is_true = (0..).zip(offsets).all(|(partition, offset)| {
            let written = (first_timestamp + offset * STEP_SECONDS) as f64;
            let range = if offset < RECORDS { before - written - 0.001..=after - written } else { 0.0..=0.0 };
            matches!(seconds.get(&labels("readers", partition)).map(Vec::as_slice), Some([age]) if range.contains(age))
        });
        require(records == expected && is_true, format!("the true lag: {records:?} {seconds:?}"))
    })
}

#[test]
fn the_coordinator_reports_the_lag_on_every_broker_and_omits_it_while_a_leader_is_unresponsive() -> Result<()>
{
    let mut cluster = Cluster::start(
        ClusterSpec::new(3).with("offsets.topic.num.partitions=1").with("log.retention.ms=-1"),
    )?;
    let server = cluster.bootstrap();
    // Each node gets the only replica of one partition.
    run(&["topics", "create", "orders", "-p", "3", "-r", "1", "-b", &server])?;
    let first_timestamp = now_seconds()? as i64 - RECORDS * STEP_SECONDS;
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", &server).set("enable.idempotence", "true").create()?;
    // The batches exceed the first size limit of a fetch, and are sent from their files.
    let payload = "x".repeat(5_000);
    for (offset, partition) in
        (0..RECORDS).flat_map(|offset| (0..3).map(move |partition| (offset, partition)))
    {
        let record = BaseRecord::<str, str>::to("orders").partition(partition).payload(&payload);
        producer
            .send(record.timestamp((first_timestamp + offset * STEP_SECONDS) * 1_000))
            .map_err(|(error, _)| error)?;
    }
    producer.flush(TIMEOUT)?;
    check_lag(&cluster, [RECORDS, 9, RECORDS + 5], first_timestamp)?;
    check_lag(&cluster, [0, 3, 7], first_timestamp)?;

    let mut addresses = cluster.brokers().iter().map(http_address).collect::<Result<Vec<_>>>()?;
    let is_coordinator = |address: &String| {
        series(std::slice::from_ref(address), "kafka_consumergroup_current_offset")
            .is_ok_and(|it| !it.is_empty())
    };
    let paused = addresses
        .iter()
        .position(|address| !is_coordinator(address))
        .context("all nodes coordinate the group")?;
    addresses.remove(paused);
    cluster.node(paused as i32 + 1).pause()?;
    for name in ["kafka_consumergroup_lag", "kafka_consumergroup_lag_seconds"] {
        eventually(WAIT, || {
            let found = series(&addresses, name)?;
            ensure!(
                found.values().flatten().all(|lag| *lag > 0.0),
                "an unknown lag is reported as 0: {found:?}"
            );
            require(found.len() == 2, format!("the lag of two partitions: {found:?}"))
        })?;
    }
    cluster.node(paused as i32 + 1).resume()?;
    check_lag(&cluster, [1, 3, 7], first_timestamp)
}

#[test]
#[ignore = "needs Prometheus (apt-get install prometheus); run with --include-ignored"]
fn the_rules_and_the_dashboard_count_each_lag_once() -> Result<()> {
    needs::program(Path::new("promtool"), &["--version"], INSTALL_HINT)?;
    let is_total = |query: &String| query.starts_with("sum by") && query.contains("kafka_consumergroup_lag{");
    let panel = queries()?.into_iter().find(is_total).context("the dashboard has no total lag")?;
    // The node of group `new` reports its lag of 3. The node of `old` is of an earlier release.
    let input = [
        ("kafka_log_log_logendoffset", "", 10),
        ("kafka_cluster_partition_laststableoffsetlag", "", 1),
        ("kafka_consumergroup_current_offset", r#"consumergroup="new","#, 7),
        ("kafka_consumergroup_lag", r#"consumergroup="new","#, 3),
        ("kafka_consumergroup_lag_seconds", r#"consumergroup="new","#, 42),
        ("kafka_consumergroup_current_offset", r#"consumergroup="old","#, 5),
    ];
    let input = input.map(|(name, group, value)| {
        let series = format!(r#"{name}{{{group}topic="t",partition="0",job="kastle",instance="a"}}"#);
        serde_json::json!({"series": series, "values": format!("{value}+0x5")})
    });
    let total = (format!("sum({panel})"), 8);
    let current = [
        total.clone(),
        ("sum(kafka_consumergroup_lag)".to_owned(), 8),
        ("sum(kastle_consumergroup_lag_committed)".to_owned(), 6),
        ("sum(kastle_consumergroup_lag_seconds)".to_owned(), 42 + 5 * 600),
    ];
    for (rules, checks) in
        [(deployed("kastle.rules.yml")?, &current[..]), (EARLIER_RULES.to_owned(), &[total][..])]
    {
        let checks = checks.iter().map(|(query, value)| {
            serde_json::json!({"expr": format!("round({query})"), "eval_time": "4m", "exp_samples": [{"labels": "{}", "value": value}]})
        });
        let test = serde_json::json!({"interval": "1m", "input_series": input, "promql_expr_test": checks.collect::<Vec<_>>()});
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("rules.yml"), rules)?;
        fs::write(
            dir.path().join("test.yml"),
            serde_json::json!({"rule_files": ["rules.yml"], "tests": [test]}).to_string(),
        )?;
        let output =
            Command::new("promtool").args(["test", "rules", "test.yml"]).current_dir(&dir).output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
        );
    }
    Ok(())
}
