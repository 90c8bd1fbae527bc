//! Tests of the metrics and health checks, and of the rules in `deploy/prometheus` with a real Prometheus.

mod clients;
mod lag;
mod limits;
mod otlp;
mod prometheus;
mod rules;
mod settings;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kastle_cluster::{
    Cluster, ClusterSpec, Disk, Node, SecureCluster, certify_for, free_port, get, http_address, run,
};
use needs::wait::{Wait, eventually, require};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use self::prometheus::{INSTALL_HINT, MOST_ALERTS, Prometheus, deployed, jmx_dashboard_queries, queries};

/// Time limit for elections, scrapes and alerts.
const TIMEOUT: Duration = Duration::from_secs(60);
const WAIT: Wait = Wait::secs(60).fail_fast();

/// Returns the sum of a series over all running brokers.
fn sum(cluster: &Cluster, series: &str) -> Result<i64> {
    let mut sum = 0;
    for node in cluster.brokers().iter().filter(|node| node.pid().is_some()) {
        let (status, body) = get(&http_address(node)?, "/metrics")?;
        ensure!(status == 200, "{body}");
        let values = body.lines().filter_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        sum += values.map(str::parse::<i64>).sum::<Result<i64, _>>()?;
    }
    Ok(sum)
}

fn until_sum(cluster: &Cluster, series: &str, expected: i64) -> Result<()> {
    eventually(WAIT, || {
        let actual = sum(cluster, series)?;
        require(actual == expected, format!("{series} is {expected}, not {actual}"))
    })
}

fn until_above(cluster: &Cluster, series: &str, min: i64) -> Result<()> {
    eventually(WAIT, || {
        let actual = sum(cluster, series)?;
        require(actual > min, format!("{series} is above {min}, not {actual}"))
    })
}

/// Sends the same record `count` times to partition 0.
fn send(producer: &BaseProducer, topic: &str, payload: &str, count: usize) -> Result<()> {
    for number in 0..count {
        let record = BaseRecord::to(topic).partition(0).key("key").payload(payload);
        producer.send(record).map_err(|(error, _)| error).with_context(|| format!("record {number}"))?;
    }
    Ok(producer.flush(TIMEOUT)?)
}

fn commit(bootstrap: &str, group: &str, offset: i64) -> Result<()> {
    let consumer: BaseConsumer =
        ClientConfig::new().set("bootstrap.servers", bootstrap).set("group.id", group).create()?;
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("orders", 0, Offset::Offset(offset))?;
    // A new coordinator must first create and load its partition. librdkafka gives up a commit after 300 ms.
    eventually(WAIT, || {
        let fetched = consumer.committed_offsets(offsets.clone(), TIMEOUT);
        require(fetched.is_ok(), format!("the coordinator serves the group: {fetched:?}"))
    })?;
    Ok(consumer.commit(&offsets, CommitMode::Sync)?)
}

/// Returns a group's consumer lag, computed over the Kafka protocol as lag exporters do.
fn lag(bootstrap: &str, group: &str) -> Result<i64> {
    let consumer: BaseConsumer =
        ClientConfig::new().set("bootstrap.servers", bootstrap).set("group.id", group).create()?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition("orders", 0);
    let committed = consumer.committed_offsets(assignment, TIMEOUT)?.elements()[0].offset();
    let (_, end) = consumer.fetch_watermarks("orders", 0, TIMEOUT)?;
    Ok(end - committed.to_raw().context("the group has no committed offset")?)
}

/// Starts three nodes with a topic whose `min.insync.replicas` is 3.
fn cluster(settings: impl Fn(&Node) -> Result<String>) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(ClusterSpec::new(3).with("min.insync.replicas=3"))?;
    for node in cluster.brokers() {
        let config = fs::read_to_string(node.config())?;
        fs::write(node.config(), format!("{config}\n{}\n", settings(node)?))?;
    }
    cluster.format()?;
    cluster.spawn_all()?;
    let server = cluster.bootstrap();
    run(&["topics", "create", "orders", "--replication-factor", "3", "--bootstrap-server", &server])?;
    Ok(cluster)
}

#[test]
fn endpoints_report_replicas_groups_and_why_a_node_is_not_ready() -> Result<()> {
    const UNDER_MIN: &str = "kafka_server_replicamanager_underminisrpartitioncount";
    let mut cluster = cluster(|_| Ok(String::new()))?;
    commit(&cluster.bootstrap(), "readers", 7)?;
    until_sum(
        &cluster,
        r#"kafka_consumergroup_current_offset{consumergroup="readers",topic="orders",partition="0"}"#,
        7,
    )?;
    until_sum(&cluster, r#"kafka_log_log_logendoffset{topic="orders",partition="0"}"#, 0)?;
    until_sum(&cluster, "kafka_controller_kafkacontroller_activecontrollercount", 1)?;
    until_sum(&cluster, "kastle_serving", 3)?;
    until_sum(&cluster, UNDER_MIN, 0)?;
    for node in cluster.brokers() {
        let address = http_address(node)?;
        assert_eq!(get(&address, "/readyz")?, (200, "ready\n".to_owned()));
        // The topic needs all three nodes for `acks=all`.
        let (status, reason) = get(&address, "/readyz?for=restart")?;
        let expected_reason = "fewer in-sync replicas than min.insync.replicas";
        assert!(status == 503 && reason.contains(expected_reason), "{reason}");
        assert_eq!(get(&address, "/livez")?.0, 200);
        assert_eq!(get(&address, "/nowhere")?.0, 404);
    }
    cluster.node(3).kill()?;
    until_above(&cluster, UNDER_MIN, 0)?;
    // Node 3 lags behind everything that is written from here on.
    let server = cluster.bootstrap();
    run(&["topics", "create", "later", "--replication-factor", "2", "--bootstrap-server", &server])?;
    until_above(&cluster, r#"kastle_quorum_lag_records{replica="3"}"#, 0)?;
    let producer = ClientConfig::new().set("bootstrap.servers", &server).set("acks", "1").create()?;
    send(&producer, "orders", "a record", 5)?;
    until_sum(
        &cluster,
        r#"kafka_server_fetcherlagmetrics_consumerlag{topic="orders",partition="0",replica="3"}"#,
        5,
    )?;
    until_above(&cluster, r#"kafka_server_replicafetchermanager_maxlag{clientId="Replica"}"#, 4)?;
    // Each of the two nodes is left alone once, so both the leader's and the follower's case are covered.
    for (killed, survivor) in [(2, 1), (1, 2)] {
        until_sum(&cluster, "kafka_controller_kafkacontroller_activecontrollercount", 1)?;
        cluster.node(killed).kill()?;
        let address = http_address(cluster.node(survivor))?;
        eventually(WAIT, || {
            let (status, reason) = get(&address, "/readyz")?;
            let is_reported = status == 503 && reason.starts_with("the metadata quorum has no known leader");
            require(is_reported, format!("the quorum has no leader: {reason}"))
        })?;
        cluster.node(killed).start()?;
    }
    Ok(())
}

#[test]
fn a_voter_that_the_majority_needs_cannot_be_stopped() -> Result<()> {
    let mut cluster = Cluster::start(ClusterSpec::new(3))?;
    let first = http_address(cluster.node(1))?;
    let can_stop = || {
        let (status, reason) = get(&first, "/readyz?for=restart")?;
        require(status == 200, format!("ready for a restart: {reason}"))
    };
    eventually(WAIT, can_stop)?;
    until_sum(&cluster, "kastle_quorum_spare_voters", 1)?;
    cluster.node(3).kill()?;
    let (status, reason) = get(&first, "/readyz?for=restart")?;
    assert!(status == 503 && reason.contains("the metadata quorum would lose its majority"), "{reason}");
    let down = r#"kastle_quorum_voter_in_sync{replica="3"} 0"#;
    eventually(WAIT, || {
        let mut metrics = String::new();
        for node in [1, 2] {
            metrics += &get(&http_address(cluster.node(node))?, "/metrics")?.1;
        }
        let is_met = metrics.contains(down) && metrics.contains("kastle_quorum_spare_voters 0");
        require(is_met, format!("{down} in {metrics}"))
    })?;
    cluster.node(3).start()?;
    eventually(WAIT, can_stop)
}

/// Returns the value of the first series on any broker that starts with `prefix`.
fn value(cluster: &Cluster, prefix: &str) -> Result<Option<f64>> {
    for node in cluster.brokers() {
        let (_, body) = get(&http_address(node)?, "/metrics")?;
        let text = body.lines().find_map(|text| text.strip_prefix(prefix)?.rsplit(' ').next());
        if let Some(text) = text {
            return Ok(Some(text.parse()?));
        }
    }
    Ok(None)
}

/// Causes errors: produces a record that is too large, and fetches an offset that is out of range.
fn cause_errors(server: &str) -> Result<()> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", server).set("group.id", "lost").set("auto.offset.reset", "error");
    let producer: BaseProducer = config.clone().set("message.max.bytes", "3000000").create()?;
    send(&producer, "orders", &"x".repeat(2_000_000), 1)?;
    let consumer: BaseConsumer = config.create()?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset("orders", 0, Offset::Offset(1_000))?;
    consumer.assign(&assignment)?;
    eventually(WAIT, || require(matches!(consumer.poll(TIMEOUT), Some(Err(_))), "the fetch is rejected"))
}

#[test]
fn log_flushes_and_compaction_are_counted() -> Result<()> {
    const SYNCS: &str = "kastle_log_sync_duration_seconds_count";
    let cluster = Cluster::start(ClusterSpec::new(1).with("log.cleaner.backoff.ms=100"))?;
    let server = cluster.bootstrap();
    // One topic is compacted repeatedly, the other never.
    for (topic, ratio) in [("cleaned", "0.01"), ("dirty", "1")] {
        let ratio = format!("min.cleanable.dirty.ratio={ratio}");
        let configs = ["cleanup.policy=compact", "internal.segment.bytes=2000", "flush.messages=1", &ratio];
        let configs = configs.into_iter().flat_map(|config| ["--config", config]);
        let command = ["topics", "create", topic, "--bootstrap-server", &server];
        run(&command.into_iter().chain(configs).collect::<Vec<_>>())?;
    }
    let metadata = format!("{SYNCS}{{log=\"metadata\"}}");
    assert!(sum(&cluster, &metadata)? >= 2, "each topic creation flushes the metadata log");
    assert_eq!(sum(&cluster, &format!("{SYNCS}{{log=\"partitions\"}}"))?, 0);
    let producer =
        ClientConfig::new().set("bootstrap.servers", &server).set("batch.num.messages", "1").create()?;
    for topic in ["cleaned", "dirty"] {
        send(&producer, topic, &"x".repeat(500), 20)?;
    }
    until_above(&cluster, &format!("{SYNCS}{{log=\"partitions\"}}"), 0)?;
    until_above(&cluster, "kastle_cleaner_pass_duration_seconds_count", 0)?;
    let bytes = |direction: &str| sum(&cluster, &format!("kastle_cleaner_{direction}_bytes_total"));
    eventually(WAIT, || {
        let (read, written) = (bytes("read")?, bytes("written")?);
        require(written != 0 && written < read, format!("the log shrinks: {written} of {read}"))
    })?;
    until_above(&cluster, "kastle_cleaner_dirty_bytes", 5_000)?;
    let above = |line: &str| Ok::<_, anyhow::Error>(value(&cluster, line)? > Some(0.0));
    assert_eq!(value(&cluster, "kafka_log_logcleanermanager_max_dirty_percent")?, Some(100.0));
    assert!(above("kafka_log_logcleaner_max_clean_time_secs")?);
    assert!(above("kafka_log_logcleaner_cleaner_recopy_percent")?);
    assert!(above(r#"kafka_log_logflushstats_logflushrateandtimems{quantile="0.99"}"#)?);
    Ok(())
}

#[test]
fn client_traffic_is_counted_by_topic_and_by_request() -> Result<()> {
    let cluster = cluster(|_| Ok(String::new()))?;
    let server = cluster.bootstrap();
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", &server).set("batch.num.messages", "1").create()?;
    send(&producer, "orders", "a record of some length", 20)?;
    run(&["consume", "orders", "--from-beginning", "--exit-at-end", "--bootstrap-server", &server])?;
    let topic_metric =
        |name: &str, labels: &str| format!("kafka_server_brokertopicmetrics_{name}_total{labels}");
    for labels in ["", "{topic=\"orders\"}"] {
        until_sum(&cluster, &topic_metric("messagesin", labels), 20)?;
        let produced = sum(&cluster, &topic_metric("bytesin", labels))?;
        assert!(produced > 20 * 23, "{produced}");
        // Each record went to two followers and one consumer. Bytes are counted twice if a fetch timed out
        // and was retried.
        for (name, copies) in [("replicationbytesin", 2), ("replicationbytesout", 2), ("bytesout", 1)] {
            let copied = sum(&cluster, &topic_metric(name, labels))?;
            assert!(copied >= produced * copies, "{name}{labels}: {copied} of {produced}");
        }
        for (name, min) in [("totalproducerequests", 1), ("totalfetchrequests", 1)] {
            assert!(sum(&cluster, &topic_metric(name, labels))? >= min, "{name}{labels}");
        }
        for name in ["failedproducerequests", "failedfetchrequests"] {
            assert_eq!(sum(&cluster, &topic_metric(name, labels))?, 0, "{name}{labels}");
        }
    }
    cause_errors(&server)?;
    for labels in ["", "{topic=\"orders\"}"] {
        for name in ["failedproducerequests", "failedfetchrequests"] {
            assert!(sum(&cluster, &topic_metric(name, labels))? >= 1, "{name}{labels}");
        }
    }
    for request in ["Produce", "FetchConsumer", "FetchFollower", "Metadata"] {
        let counted = format!("kafka_network_requestmetrics_requests_total{{request=\"{request}\"");
        assert!(value(&cluster, &counted)? >= Some(1.0), "{request}");
        let median =
            format!("kafka_network_requestmetrics_totaltimems{{request=\"{request}\",quantile=\"0.50\"}}");
        assert!(value(&cluster, &median)? > Some(0.0), "{request}");
    }
    assert!(
        value(&cluster, r#"kastle_request_duration_seconds_bucket{le="+Inf",request="Produce"}"#)?
            >= Some(1.0)
    );
    let failed =
        r#"kafka_network_requestmetrics_errors_total{request="CreateTopics",error="TOPIC_ALREADY_EXISTS"}"#;
    // A node that did not know the topic yet may have tried to create it for the producer.
    let before = sum(&cluster, failed)?;
    run(&["topics", "create", "orders", "--bootstrap-server", &server])
        .expect_err("the topic already exists");
    assert!(sum(&cluster, failed)? > before);
    // At least the two other nodes and the producer are connected.
    assert!(sum(&cluster, r#"kastle_connections{listener="PLAINTEXT"}"#)? > 2);
    Ok(())
}

#[test]
fn open_transactions_show_as_last_stable_offset_lag() -> Result<()> {
    let cluster = cluster(|_| Ok(String::new()))?;
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("transactional.id", "copier")
        .create()?;
    producer.init_transactions(TIMEOUT)?;
    producer.begin_transaction()?;
    producer
        .send(BaseRecord::<str, str>::to("orders").partition(0).payload("a record"))
        .map_err(|(error, _)| error)?;
    producer.flush(TIMEOUT)?;
    let lso_lag = r#"kafka_cluster_partition_laststableoffsetlag{topic="orders",partition="0"}"#;
    until_sum(&cluster, lso_lag, 1)?;
    producer.commit_transaction(TIMEOUT)?;
    until_sum(&cluster, lso_lag, 0)
}

/// Runs `kastle cluster check` and returns whether it succeeded, and its output.
fn cluster_check(cluster: &Cluster) -> Result<(bool, String)> {
    let mut command = Command::new(kastle_cluster::binary()?);
    let output = command.args(["cluster", "check", "--bootstrap-server", &cluster.bootstrap()]).output()?;
    let text = String::from_utf8(output.stdout)? + &String::from_utf8(output.stderr)?;
    Ok((output.status.success(), text))
}

/// Normalizes whitespace and removes the numbers and addresses that vary between runs.
fn normalize(text: &str) -> String {
    let word = |word: &str| match word {
        _ if word.contains(':') && word.chars().any(|it| it.is_ascii_digit()) => "ADDRESS".to_owned(),
        _ => word.chars().filter(|it| !it.is_ascii_digit()).collect(),
    };
    text.split_whitespace().map(word).collect::<Vec<_>>().join(" ")
}

#[test]
fn cluster_check_prints_the_output_shown_in_the_docs() -> Result<()> {
    let doc = monitoring_doc()?;
    let documented = doc.split("$ kastle cluster check\n").nth(1).and_then(|text| text.split("```").next());
    let documented = normalize(documented.context("the docs show no cluster check")?);
    let mut cluster = Cluster::start(ClusterSpec::new(3))?;
    run(&[
        "topics",
        "create",
        "orders",
        "--replication-factor",
        "3",
        "--bootstrap-server",
        &cluster.bootstrap(),
    ])?;
    eventually(WAIT, || {
        let (is_healthy, text) = cluster_check(&cluster)?;
        require(is_healthy, format!("the cluster is healthy: {text}"))
    })?;
    cluster.node(3).kill()?;
    eventually(WAIT, || {
        let (is_healthy, text) = cluster_check(&cluster)?;
        require(!is_healthy && normalize(&text) == documented, format!("the documented output: {text}"))
    })
}

#[test]
#[ignore = "needs Prometheus (apt-get install prometheus); run with --include-ignored"]
fn every_dashboard_query_has_data_and_alerts_fire_and_resolve() -> Result<()> {
    for program in ["prometheus", "promtool"] {
        needs::program(Path::new(program), &["--version"], INSTALL_HINT)?;
    }
    // A restarted node must keep its HTTP port.
    let mut cluster = cluster(|_| Ok(format!("http.listener=127.0.0.1:{}", free_port()?)))?;
    for group in ["readers", r#"of a "strange" name"#] {
        commit(&cluster.bootstrap(), group, 0)?;
    }
    let server = cluster.bootstrap();
    send(&ClientConfig::new().set("bootstrap.servers", &server).create()?, "orders", "a record", 5)?;
    commit(&server, "readers", 3)?;
    let lag = lag(&server, "readers")?;
    assert_eq!(lag, 2);
    // Each node gets the only replica of one partition.
    run(&[
        "topics",
        "create",
        "alone",
        "--partitions",
        "3",
        "--replication-factor",
        "1",
        "--bootstrap-server",
        &server,
    ])?;
    let targets = cluster.brokers().iter().map(http_address).collect::<Result<Vec<_>>>()?;
    let dir = tempfile::tempdir()?;
    let prometheus = Prometheus::start(dir.path(), &targets)?;
    prometheus.until("count(up == 1) == 3", true)?;
    let lag_matches =
        format!(r#"kafka_consumergroup_lag{{consumergroup="readers", topic="orders"}} == {lag}"#);
    prometheus.until(&lag_matches, true)?;
    prometheus.until(MOST_ALERTS, false)?;
    queries()?.iter().chain(&jmx_dashboard_queries()).try_for_each(|query| prometheus.until(query, true))?;
    cluster.node(3).kill()?;
    for alert in [
        "KastleNodeDown",
        "KastleVoterNotInSync",
        "KastleQuorumAtRisk",
        "KafkaOfflinePartitions",
        "KafkaUnderReplicatedPartitions",
        "KafkaUnderMinIsrPartitions",
    ] {
        prometheus.until_alert(alert, true)?;
    }
    cluster.node(2).kill()?;
    prometheus.until_alert("KafkaNoActiveController", true)?;
    // A node that restarts alone cannot become ready without a quorum.
    cluster.node(1).kill()?;
    cluster.node(1).spawn()?;
    prometheus.until_alert("KastleNodeNotServing", true)?;
    cluster.spawn_all()?;
    prometheus.until(MOST_ALERTS, false)?;
    prometheus.until("sum(kafka_server_replicamanager_isrexpands_total) > 0", true)
}

/// Reads `docs/operations/monitoring.md`.
fn monitoring_doc() -> Result<String> {
    Ok(fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations/monitoring.md"))?)
}

/// Returns the docs' scrape configuration for a secured cluster, trusting `ca.pem` in `dir`, plus a second
/// job with a wrong password.
fn secure_scrape_config(dir: &Path) -> Result<String> {
    let doc = monitoring_doc()?;
    let jobs = doc.split("```yaml\nscrape_configs:\n").nth(1).and_then(|text| text.split("```").next());
    let job =
        jobs.context("the docs show no scrape job")?.replace("/etc/prometheus", &dir.display().to_string());
    let wrong_password_job =
        job.replace("job_name: kastle", "job_name: stranger").replace("/password", "/ca.pem");
    fs::write(dir.join("password"), SecureCluster::SCRAPE_PASSWORD)?;
    let deployed = deployed("prometheus.yml")?;
    let head = deployed.split("scrape_configs:").next().context("prometheus.yml is empty")?;
    Ok(format!("{head}scrape_configs:\n{job}{wrong_password_job}"))
}

#[test]
#[ignore = "needs openssl and Prometheus (apt-get install openssl prometheus); run with --include-ignored"]
fn prometheus_authenticates_over_https_and_alerts_until_a_certificate_is_renewed() -> Result<()> {
    needs::program(Path::new("prometheus"), &["--version"], INSTALL_HINT)?;
    let mut cluster = SecureCluster::start()?;
    let (dir, certificates) = (tempfile::tempdir()?, cluster.path(""));
    let target = http_address(&cluster.nodes[0])?.replace("127.0.0.1", "localhost");
    let prometheus = Prometheus::start_with(dir.path(), &secure_scrape_config(&certificates)?, &[target])?;
    prometheus.until(r#"up{job="kastle"} == 1"#, true)?;
    prometheus.until(r#"up{job="stranger"} == 0"#, true)?;
    // The certificate is valid for only a few days.
    prometheus.until_alert("KastleCertificateExpires", true)?;
    prometheus.until(r#"kastle_certificate_expiry_timestamp_seconds{listener="http.listener"}"#, true)?;
    certify_for(&certificates, 99)?;
    prometheus.until_alert("KastleCertificateExpires", false)?;
    // A wrong password arrives every second. The log has the first failure, and a repeat count at shutdown.
    prometheus.until(r#"count_over_time(up{job="stranger"}[1m]) > 3"#, true)?;
    cluster.node(1).stop()?;
    let failure_lines = |text: &str| {
        let lines = text.lines().filter(|line| line.contains("authentication failed on http.listener"));
        let mut lines: Vec<String> = lines.map(normalize).collect();
        lines.sort();
        lines.dedup();
        lines
    };
    assert_eq!(failure_lines(&cluster.nodes[0].log()), failure_lines(&monitoring_doc()?));
    Ok(())
}

/// Returns the log directory on the node's smallest disk, which is the dedicated one.
fn small_disk(node: &Node) -> Result<PathBuf> {
    let (_, body) = get(&http_address(node)?, "/metrics")?;
    let sizes = body.lines().filter_map(|line| {
        let (dir, size) = line.strip_prefix("kastle_log_dir_total_bytes{dir=\"")?.split_once("\"} ")?;
        Some((size.parse::<u64>().ok()?, PathBuf::from(dir)))
    });
    Ok(sizes.min().context("the node reports no log directory")?.1)
}

#[test]
#[ignore = "needs Prometheus and loop mounts (apt-get install prometheus; run as root); run with --include-ignored"]
fn an_alert_fires_when_a_disk_is_filling_up() -> Result<()> {
    needs::program(Path::new("prometheus"), &["--version"], INSTALL_HINT)?;
    Disk::find()?;
    let cluster = Cluster::start(ClusterSpec::new(1).with_disks())?;
    let dir = tempfile::tempdir()?;
    let prometheus = Prometheus::start(dir.path(), &[http_address(&cluster.brokers()[0])?])?;
    let disk = small_disk(&cluster.brokers()[0])?;
    // The node's other directory is on the machine's disk, which other processes may fill.
    let disk_alert = format!("ALERTS{{alertname=\"KastleDiskFillsUp\",dir=\"{}\"}}", disk.display());
    let large = disk.join("large");
    let mut file = fs::File::create(&large)?;
    eventually(WAIT, || {
        file.write_all(&vec![1; 1 << 20])?;
        require(prometheus.has_result(&disk_alert) == Some(true), "the disk alert fires")
    })?;
    fs::remove_file(large)?;
    drop(file);
    prometheus.until(&disk_alert, false)
}
