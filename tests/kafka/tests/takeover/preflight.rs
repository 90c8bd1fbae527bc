//! The preflight check beside a running Kafka, and the behavior that a cluster with a history keeps after the migration.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use cluster::{Node, binary, free_port, run};
use kastle_kafka_tests::{Kafka, Quorum};
use needs::wait::block_on;
use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, ConfigSource, ResourceSpecifier};
use rdkafka::client::DefaultClientContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{FutureProducer, FutureRecord};

use super::separate_roles::prepare;

const HOUR: Duration = Duration::from_secs(3600);
const TIMEOUT: Duration = Duration::from_secs(120);
const DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const DEAD: [&str; 3] = ["--dead-brokers", "8", "--accept-data-loss"];

/// Runs `kastle migrate`, and checks its exit status and that it prints all of `expected`.
pub(super) fn migrate(arguments: &[&str], files: &[&Path], status: i32, expected: &[&str]) -> Result<String> {
    let mut command = Command::new(binary()?);
    let output = command
        .arg("migrate")
        .args(arguments)
        .arg("--config")
        .args(files)
        .env_remove("KAFKA_OPTS")
        .output()?;
    let text = String::from_utf8(output.stdout)? + &String::from_utf8(output.stderr)?;
    let missing: Vec<_> = expected.iter().filter(|part| !text.contains(**part)).collect();
    let found = output.status.code();
    ensure!(
        found == Some(status) && missing.is_empty(),
        "{arguments:?}: {found:?}, missing {missing:?} in:\n{text}"
    );
    Ok(text)
}

/// Writes a copy of `file` with more `lines`.
fn with_lines(file: &Path, lines: &str) -> Result<PathBuf> {
    let copy = file.with_extension("copy");
    fs::write(&copy, fs::read_to_string(file)? + lines)?;
    Ok(copy)
}

/// Returns whether the broker accepts a record whose timestamp is `ahead` of now.
fn accepts(server: &str, topic: &str, ahead: Duration) -> Result<bool> {
    let timestamp = (SystemTime::now() + ahead).duration_since(SystemTime::UNIX_EPOCH)?.as_millis();
    let record = FutureRecord::<str, str>::to(topic).payload("x").timestamp(timestamp.try_into()?);
    block_on(async {
        let producer: FutureProducer = ClientConfig::new().set("bootstrap.servers", server).create()?;
        match producer.send(record, TIMEOUT).await {
            Ok(_) => Ok(true),
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::InvalidTimestamp), _)) => Ok(false),
            Err((error, _)) => Err(error.into()),
        }
    })
}

/// Reads a topic's own configs, and sends them back with one more, as tools that use the legacy AlterConfigs do. Returns
/// the configs.
fn resend_configs(server: &str, topic: &str) -> Result<String> {
    block_on(async {
        let admin: AdminClient<DefaultClientContext> =
            ClientConfig::new().set("bootstrap.servers", server).create()?;
        let (resource, options) =
            (ResourceSpecifier::Topic(topic), AdminOptions::new().request_timeout(Some(TIMEOUT)));
        let described =
            admin.describe_configs([&resource], &options).await?.pop().context("one resource")??;
        let own = described.entries.iter().filter(|entry| entry.source == ConfigSource::DynamicTopic);
        let own: Vec<_> =
            own.filter_map(|entry| Some((entry.name.as_str(), entry.value.as_deref()?))).collect();
        let change =
            own.iter().fold(AlterConfig::new(resource), |change, (name, value)| change.set(name, value));
        let result = admin.alter_configs([&change.set("retention.ms", "86400000")], &options).await?;
        ensure!(result.iter().all(Result::is_ok), "{result:?}");
        Ok(own.iter().map(|(name, value)| format!("{name}={value} ")).collect())
    })
}

/// Adds what years leave behind: broker 7 was removed properly, and broker 8 died as the only in-sync replica of `plain`.
/// Kafka's security migration tool leaves an empty `/migration` (KAFKA-19480).
fn add_history(connect: &str, dir: &Path) -> Result<()> {
    let quota = r#"{"version":1,"config":{"producer_byte_rate":"7654321"}}"#;
    let commands = format!(
        r#"create /config/brokers/7 {{"version":1,"config":{{"leader.replication.throttled.rate":"1000000"}}}}
create /brokers/ids/7 {{"version":1,"host":"127.0.0.1","port":{port},"jmx_port":-1,"timestamp":"1"}}
set /brokers/topics/plain {{"version":1,"partitions":{{"0":[8,1001]}}}}
set /brokers/topics/plain/partitions/0/state {{"version":1,"leader":-1,"leader_epoch":9,"controller_epoch":1,"isr":[8]}}
create /migration
create /config/users/<default> {quota}
create /config/users/user%2F1%40prod {quota}
quit
"#,
        port = free_port()?
    );
    fs::write(dir.join("commands"), commands)?;
    let mut shell = Kafka::find_3()?.command("org.apache.zookeeper.ZooKeeperMain", &["-server", connect]);
    let output = shell.stdin(File::open(dir.join("commands"))?).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Checks that each fault is refused while Kafka runs, and that Kafka's own ports are not one.
fn check_refusals(file: &Path, server: &str) -> Result<()> {
    let expected = ["segment.bytes of topic small", DIFFERENCE, "quota.producer.default", "librdkafka 1.8.2"];
    migrate(&["preflight"], &[file], 0, &expected)?;
    let (holder, port) = (TcpListener::bind("127.0.0.1:0")?, free_port()?);
    let faults = format!(
        "listeners=PLAINTEXT://{server},SSL://127.0.0.1:{port}\nssl.keystore.location={}\nhttp.listener={}\n\
         confluent.tier.enable=true\n",
        file.display(),
        holder.local_addr()?
    );
    let expected =
        ["cannot configure TLS for listener SSL", "(http.listener)", "error   confluent.tier.enable"];
    migrate(&["preflight"], &[&with_lines(file, &faults)?], 1, &expected).map(drop)
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn an_old_zookeeper_cluster_keeps_its_behavior() -> Result<()> {
    let (kafka, home, port) = (Kafka::find_2()?, tempfile::tempdir()?, free_port()?);
    let (dir, server) = (home.path(), format!("127.0.0.1:{port}"));
    let (_zookeeper, connect) = Kafka::find_3()?.zookeeper(&dir.join("zoo"))?;
    let file = dir.join("b.properties");
    let lines = format!(
        "zookeeper.connect={connect}\nzookeeper.connection.timeout.ms=90000\nlog.dirs={}/log,\nhost.name=127.0.0.1\n\
         port={port}\nlog.segment.bytes=500000\nquota.producer.default=100000000\nsuper.users=User:ANONYMOUS\n\
         authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer\nlog.cleaner.dedupe.buffer.size=4000000\n",
        dir.display()
    );
    fs::write(&file, lines)?;
    let mut broker = kafka.broker(&file)?;
    let difference = format!("{DIFFERENCE}={}", (3 * HOUR).as_millis());
    for (topic, config) in
        [("plain", "flush.messages=0"), ("small", "segment.bytes=100"), ("dated", &difference)]
    {
        run(&["topics", "create", topic, "-p", "1", "-c", config, "-b", &server])?;
    }
    let check_timestamps = || -> Result<()> {
        ensure!(
            accepts(&server, "plain", 4 * HOUR)? && accepts(&server, "dated", 2 * HOUR)?,
            "a record was rejected"
        );
        ensure!(!accepts(&server, "dated", 4 * HOUR)?, "{DIFFERENCE} has no effect");
        Ok(())
    };
    check_timestamps()?;
    check_refusals(&file, &server)?;
    broker.stop()?;

    add_history(&connect, dir)?;
    migrate(&["--yes"], &[&file], 1, &["--dead-brokers 8"])?;
    migrate(&["--yes", DEAD[0], DEAD[1]], &[&file], 1, &["the only in-sync copy of plain-0"])?;
    let custom = with_lines(&file, "authorizer.class.name=org.example.Authorizer\n")?;
    migrate(&[&["--yes"], &DEAD[..]].concat(), &[&custom], 1, &["Kastle will not start"])?;
    ensure!(!dir.join("log/__cluster_metadata-0").exists(), "a refused migration changed the directory");
    migrate(&[&["--yes"], &DEAD[..]].concat(), &[&file], 0, &["node 1001: migrated", "ZooKeeper: fenced"])?;

    let mut node = Node::from_config(1001, file.with_extension("kastle.properties"), 0);
    node.start()?;
    check_timestamps()?;
    ensure!(accepts(&server, "small", Duration::ZERO)? && accepts(&server, "small", Duration::ZERO)?);
    ensure!(dir.join("log/small-0/00000000000000000001.log").exists(), "segment.bytes has no effect");
    ensure!(resend_configs(&server, "small")?.contains("segment.bytes=100 "));
    let tools = Kafka::find()?;
    let configs = |arguments: &str, expected: &[&str]| {
        let arguments = format!("--bootstrap-server {server} {arguments}");
        tools.check(tools.configs, &arguments.split(' ').collect::<Vec<_>>(), expected)
    };
    configs("--alter --topic dated --add-config retention.ms=86400000", &["Completed"])?;
    configs("--describe --entity-type users", &["default user-principal", "user/1@prod", "7654321"])?;
    node.stop()?;

    migrate(&["rollback"], &[&file], 0, &[])?;
    let _broker = kafka.broker(&file)?;
    check_timestamps()?;
    let restored = resend_configs(&server, "dated")?;
    ensure!(restored.contains(&difference) && !restored.contains("after.max.ms"), "{restored}");
    Ok(())
}

/// Checks a running KRaft cluster, and returns the plan for its files.
fn plan_beside(kafka: Kafka) -> Result<String> {
    let mut cluster = prepare(kafka, Quorum::Static, 1)?;
    let files = [1, 2].map(|id| cluster.file(id));
    let files = files.each_ref().map(PathBuf::as_path);
    let id = run(&["storage", "random-uuid"])?;
    cluster.format(id.trim())?;
    cluster.start_kafka([1, 2])?;
    migrate(&["preflight"], &files, 0, &["2 nodes", "Brokers are running"])?;
    let policy = with_lines(files[0], "create.topic.policy.class.name=org.example.Policy\n")?;
    migrate(&["preflight"], &[&policy, files[1]], 1, &["Kastle will not start"])?;
    // Files that were edited after the start.
    let edited =
        [with_lines(files[0], "delete.topic.enable=false\n")?, with_lines(files[1], "log.retention.ms=5\n")?];
    let expected = ["error   delete.topic.enable of node", "error   log.retention.ms of node"];
    migrate(&["preflight"], &[&edited[0], &edited[1]], 1, &expected)?;
    // A broker's machine has only its own copy of the metadata.
    migrate(&["plan"], &files[1..], 0, &[id.trim()])
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn a_running_kraft_cluster_is_checked_and_only_kafka_3_gets_its_old_defaults() -> Result<()> {
    for (kafka, is_old) in [(Kafka::find_3()?, true), (Kafka::find()?, false)] {
        let plan = plan_beside(kafka)?;
        for part in ["log.message.timestamp.after.max.ms=9223372036854775807", "KIP-896"] {
            ensure!(plan.contains(part) == is_old, "{plan}");
        }
    }
    Ok(())
}
