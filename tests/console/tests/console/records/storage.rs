//! Tests of compacted and tiered topics and of a stopped broker, which need a cluster of their own.

use std::fs;

use anyhow::{Result, ensure};
use kastle_console_tests::{Mode, TIMEOUT, TestCluster};
use needs::wait::eventually;
use rdkafka::producer::{BaseRecord, Producer};
use serde_json::json;

use super::support::{Topic, send, texts};

#[test]
fn compacted_tiered_and_partly_unavailable_topics_are_readable() -> Result<()> {
    let remote = tempfile::tempdir()?;
    let location = format!("remote.log.storage.location={}", remote.path().display());
    let settings = [
        "remote.log.storage.system.enable=true",
        &location,
        "remote.log.manager.task.interval.ms=200",
        "log.retention.check.interval.ms=200",
        "log.cleaner.backoff.ms=200",
    ];
    let cluster = TestCluster::start(Mode::Open, 3, &settings)?;
    check_compacted(&cluster)?;
    check_tiered(&cluster)?;
    check_stopped_broker(cluster)
}

fn check_compacted(cluster: &TestCluster) -> Result<()> {
    let configs =
        ["cleanup.policy=compact", "internal.segment.bytes=40000", "min.cleanable.dirty.ratio=0.01"];
    let topic = create(cluster, "compacted", &configs)?;
    let producer = topic.producer(&[("batch.size", "30000")])?;
    for at in 0..20_000 {
        let key = if at % 5_000 == 0 { at.to_string() } else { "updated".to_owned() };
        send(&producer, BaseRecord::to(&topic.name).key(&key).payload(&at.to_string()))?;
    }
    // Each of these starts a segment, so that all earlier records can be compacted.
    for key in ["a", "b"] {
        send(&producer, BaseRecord::to(&topic.name).key(&key.repeat(39_000)).payload(key))?;
    }
    producer.flush(TIMEOUT)?;
    let expected = ["b", "a", "19999", "15000", "10000", "5000", "0"];
    eventually(TIMEOUT, || {
        ensure!(texts(&topic.page("limit=7")?.records) == expected, "the topic is not compacted yet");
        Ok(())
    })?;
    assert_eq!(texts(&topic.read_all("limit=2")?), expected);
    assert_eq!(texts(&topic.read_all("offset=1&limit=2")?), ["5000", "10000", "15000", "19999", "a", "b"]);
    assert!(topic.get("records/one", "partition=0&offset=1")?.text.contains("compaction has removed it"));
    let keyless = topic.post("records/produce", json!({ "value": null }))?;
    assert!(keyless.status == 400 && keyless.text.contains("key"), "{keyless:?}");
    Ok(())
}

fn check_tiered(cluster: &TestCluster) -> Result<()> {
    let configs = ["remote.storage.enable=true", "internal.segment.bytes=4000", "local.retention.ms=1"];
    let topic = create(cluster, "tiered", &configs)?;
    let producer = topic.producer(&[("batch.size", "3000")])?;
    let values: Vec<String> = (0..150).map(|at| format!("{at:0100}")).collect();
    values
        .iter()
        .try_for_each(|value| send(&producer, BaseRecord::to(&topic.name).key("k").payload(value)))?;
    producer.flush(TIMEOUT)?;
    eventually(TIMEOUT, || {
        let files = fs::read_dir(cluster.dir().join("data1/tiered-0"))?.flatten();
        let names: Vec<String> = files.map(|file| file.file_name().to_string_lossy().into_owned()).collect();
        ensure!(!names.contains(&format!("{:020}.log", 0)), "the first segment is still local");
        Ok(())
    })?;
    assert!(texts(&topic.read_all("")?).iter().eq(values.iter().rev()));
    assert_eq!(texts(&topic.read_all("from=oldest")?), values);
    Ok(())
}

fn check_stopped_broker(mut cluster: TestCluster) -> Result<()> {
    let single = Topic::create(&cluster, "single", &["--replica-assignment", "1,3"])?;
    single.write(0, ["available"])?;
    single.write(1, ["unavailable"])?;
    let mut stream = Topic::create(&cluster, "replicated", &["--replica-assignment", "3:1:2"])?.follow("")?;
    let api = single.api;
    cluster.nodes[2].stop()?;

    let single = Topic { cluster: &cluster, api, name: "single".into() };
    eventually(TIMEOUT, || {
        let page = single.request("")?;
        ensure!(texts(&page.records) == ["available"] && page.end["errors"][0]["partitions"] == json!([1]));
        ensure!(page.end["reason"] == "errors" && page.end["complete"] == false, "{}", page.end);
        Ok(())
    })?;
    let replicated = Topic { name: "replicated".into(), ..single };
    replicated
        .post("records/produce", json!({ "value": { "text": "new leader" }, "request_id": "1" }))?
        .ok()?;
    assert_eq!(stream.until("new leader")?, (vec!["new leader".to_owned()], 0));
    Ok(())
}

/// Creates a topic with one partition on node 1.
fn create<'a>(cluster: &'a TestCluster, name: &str, configs: &[&str]) -> Result<Topic<'a>> {
    let flags = configs.iter().flat_map(|config| ["-c", config]).chain(["--replica-assignment", "1"]);
    Topic::create(cluster, name, &flags.collect::<Vec<_>>())
}
