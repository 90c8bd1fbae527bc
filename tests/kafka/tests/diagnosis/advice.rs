//! The fixes of `kastle doctor`: each test plants a fault, runs the commands that the fix names, and then expects the
//! problem to be gone and the records to be intact.

use std::fs;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster::{Cluster, ClusterSpec, binary};
use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use needs::wait::{block_on, eventually};
use net::{ConnectOptions, Connection, TcpNetwork};
use records::batch::{BatchBuilder, BatchProducer, NewRecord};
use serde_json::Value;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{ProduceRequest, ResponseKind, TransactionalId, text, topic};

use super::{DOCTOR, WAIT, configure, items, kastle, steady_cluster};

const SEGMENT: &str = "00000000000000000000.log";

/// A cluster, with the commands of an operator.
struct Operator {
    cluster: Cluster,
    doctor: String,
}

impl Operator {
    fn start(brokers: i32, spec: ClusterSpec) -> Result<Self> {
        let spec = spec.with("offsets.topic.replication.factor=1");
        let cluster = Cluster::start(ClusterSpec { nodes: brokers, ..spec })?;
        Ok(Self { cluster, doctor: format!("{DOCTOR} --json") })
    }

    fn run(&self, arguments: &str) -> Result<String> {
        Ok(kastle(&self.cluster.bootstrap(), arguments)?.succeeded()?.stdout)
    }

    /// Writes `count` records with distinct keys.
    fn produce(&self, name: &str, count: usize) -> Result<()> {
        let mut command = Command::new(binary()?);
        command.args(["produce", name, "-k", ":", "-b", &self.cluster.bootstrap()]).env("KASTLE_PROFILE", "");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;
        let lines = (0..count).map(|index| format!("{index}:{index:01000}\n")).collect::<Vec<_>>().concat();
        child.stdin.take().context("stdin is piped")?.write_all(lines.as_bytes())?;
        ensure!(child.wait()?.success(), "cannot produce to {name}");
        Ok(())
    }

    fn await_records(&self, name: &str, expected: usize) -> Result<()> {
        eventually(WAIT, || {
            let read =
                self.run(&format!("consume {name} --from-beginning --read-committed --exit-at-end"))?;
            ensure!(read.lines().count() == expected, "{name} has {} records", read.lines().count());
            Ok(())
        })
    }

    fn report(&self) -> Result<Value> {
        kastle(&self.cluster.bootstrap(), &self.doctor)?.json()
    }

    /// Waits for a problem whose message has `part`, and returns its fix.
    fn await_fix(&self, code: &str, part: &str) -> Result<String> {
        eventually(WAIT, || {
            let report = self.report()?;
            let has_part = |it: &Value| it["message"].as_str().is_some_and(|message| message.contains(part));
            let problem = items(&report, "problems").find(|it| it["code"] == code && has_part(it));
            problem
                .and_then(|it| it["fix"].as_str())
                .map(str::to_owned)
                .with_context(|| format!("{report:#}"))
        })
    }

    /// Waits until every check is complete, and only those of the settings and of `codes` find something.
    fn await_only(&self, codes: &[&str]) -> Result<()> {
        eventually(WAIT, || {
            let report = self.report()?;
            let is_expected =
                |it: &Value| it["check"] == "settings" || codes.iter().any(|code| it["code"] == *code);
            ensure!(
                items(&report, "problems").all(is_expected) && report["skipped"][0].is_null(),
                "{report:#}"
            );
            Ok(())
        })
    }

    /// Runs the commands in a fix, in their order.
    fn follow(&self, fix: &str) -> Result<()> {
        let mut followed = 0;
        for command in fix.split('`').skip(1).step_by(2) {
            match command.split_once(' ') {
                Some(("mv", _)) => shell(command)?,
                // Without its arguments, a command is only mentioned.
                Some(("kastle", "log dump")) => continue,
                Some(("kastle", arguments)) => drop(self.run(arguments)?),
                _ => bail!("{command} is not a command"),
            }
            followed += 1;
        }
        ensure!(followed > 0, "the fix has no command: {fix}");
        Ok(())
    }

    /// Overwrites the end of the first batch of a replica.
    fn corrupt(&self, broker: i32, partition: &str) -> Result<()> {
        let path = self.cluster.data_dir(broker).join(partition).join(SEGMENT);
        let length = u32::from_be_bytes(fs::read(&path)?.get(8..12).context("the log is empty")?.try_into()?);
        Ok(fs::File::options().write(true).open(path)?.write_all_at(b"XXXX", u64::from(length) + 8)?)
    }
}

fn shell(command: &str) -> Result<()> {
    ensure!(Command::new("sh").args(["-c", command]).status()?.success(), "{command} failed");
    Ok(())
}

/// Returns the files below `dir` that have this extension, sorted.
fn find(dir: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        match entry?.path() {
            path if path.is_dir() => found.extend(find(&path, extension)?),
            path => found.extend(path.extension().is_some_and(|it| it == extension).then_some(path)),
        }
    }
    found.sort();
    Ok(found)
}

/// Writes a transactional batch of which no coordinator knows.
fn hang(port: u16, name: &str) -> Result<()> {
    let producer =
        BatchProducer { id: ProducerId::new(1 << 60), epoch: ProducerEpoch::new(0), base_sequence: 0 };
    let (mut builder, mut batch) =
        (BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)).producer(producer, true), Vec::new());
    builder.push(&NewRecord::default());
    builder.finish(&mut batch)?;
    let partition = PartitionProduceData::default().with_records(Some(batch.into()));
    let request = ProduceRequest::default()
        .with_transactional_id(Some(TransactionalId(text("unknown"))))
        .with_acks(-1)
        .with_timeout_ms(60_000)
        .with_topic_data(vec![
            TopicProduceData::default().with_name(topic(name)).with_partition_data(vec![partition]),
        ]);
    block_on(async {
        let connection =
            Connection::connect(&TcpNetwork, "127.0.0.1", port, &ConnectOptions::default()).await?;
        let response = connection.send(11, request, Duration::from_secs(60)).await?;
        let ResponseKind::Produce(response) = response else { bail!("{response:?}") };
        ensure!(response.responses[0].partition_responses[0].error_code == 0, "{response:?}");
        Ok(())
    })
}

#[test]
fn a_hanging_transaction_is_aborted_and_a_running_one_is_no_problem() -> Result<()> {
    use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

    let spec = steady_cluster()
        .with("transaction.partition.verification.enable=false")
        .with("transaction.state.log.num.partitions=1")
        .with("transaction.state.log.replication.factor=1")
        .with("transaction.state.log.min.isr=1");
    let operator = Operator::start(1, spec)?;
    operator.run("topics create orders running")?;
    let mut config = rdkafka::ClientConfig::new();
    config.set("bootstrap.servers", operator.cluster.bootstrap()).set("transactional.id", "running");
    let (producer, timeout): (BaseProducer, _) =
        (config.set("transaction.timeout.ms", "900000").create()?, Duration::from_secs(120));
    producer.init_transactions(timeout)?;
    producer.begin_transaction()?;
    producer.send(BaseRecord::<(), str>::to("running").payload("x")).map_err(|(error, _)| error)?;
    producer.flush(timeout)?;
    operator.produce("orders", 3)?;
    hang(operator.cluster.nodes[0].client_port, "orders")?;
    operator.produce("orders", 4)?;
    operator.follow(&operator.await_fix("transaction-hanging", "orders-0 stop at offset 3")?)?;
    operator.await_only(&[])?;
    operator.await_records("orders", 7)
}

fn tiered_cluster(store: &Path) -> Result<Operator> {
    let spec = steady_cluster()
        .with("remote.log.storage.system.enable=true")
        .with(&format!("remote.log.storage.location={}", store.display()))
        .with("remote.log.manager.task.interval.ms=200")
        .with("log.retention.check.interval.ms=200");
    Operator::start(1, spec)
}

/// Creates the tiered topic `archive`, with ten records that are only in the remote storage.
fn create_archive(operator: &Operator) -> Result<()> {
    operator.run(
        "topics create archive -c remote.storage.enable=true -c local.retention.ms=100 -c retention.ms=-1",
    )?;
    operator.produce("archive", 10)?;
    eventually(WAIT, || {
        let offsets = operator.run("topics offsets archive")?;
        ensure!(offsets.split_whitespace().rev().take(3).all(|it| it == "10"), "{offsets}");
        Ok(())
    })
}

#[test]
fn a_tiered_topic_whose_configs_a_recovery_lost_is_a_problem_until_they_are_set() -> Result<()> {
    let store = tempfile::tempdir()?;
    let mut operator = tiered_cluster(store.path())?;
    let (log, backup) =
        (operator.cluster.data_dir(1).join("__cluster_metadata-0"), store.path().join("backup"));
    ensure!(Command::new("cp").arg("-a").args([&log, &backup]).status()?.success());
    create_archive(&operator)?;
    let node = operator.cluster.node(1);
    node.stop()?;
    fs::remove_dir_all(&log)?;
    fs::rename(&backup, &log)?;
    cluster::run(&["quorum", "recover", "--yes", "--config", &node.config().to_string_lossy()])?;
    node.start()?;

    operator.follow(&operator.await_fix("tiering-config-lost", "archive-0")?)?;
    operator.await_only(&[])?;
    operator.await_records("archive", 10)
}

#[test]
fn a_remote_segment_is_a_problem_until_it_is_restored() -> Result<()> {
    let store = tempfile::tempdir()?;
    let operator = tiered_cluster(store.path())?;
    create_archive(&operator)?;
    let segment = find(store.path(), "segment")?.remove(0);
    let intact = fs::read(&segment)?;
    assert!(cluster::run(&["log", "dump", &segment.to_string_lossy()])?.contains("batch 0.."));

    fs::remove_file(&segment)?;
    let fix = operator.await_fix("remote-segment-unreadable", "archive-0")?;
    let skipped = fix.replace("GROUP", "readers");
    operator.follow(&skipped)?;
    fs::write(&segment, &intact)?;
    operator.await_only(&[])?;

    // Only a consumer's download finds a corrupt chunk.
    fs::write(&segment, [&intact[..100], b"XXXX", &intact[104..]].concat())?;
    eventually(WAIT, || {
        kastle(&operator.cluster.bootstrap(), "consume archive --from-beginning --timeout 500ms")?;
        ensure!(
            operator.report()?.to_string().contains("does not match its checksum"),
            "no download has failed"
        );
        Ok(())
    })?;
    fs::write(&segment, &intact)?;
    operator.await_only(&[])?;
    operator.await_records("archive", 10)
}

#[test]
fn a_corrupt_replica_is_repaired_and_a_renamed_log_is_archived() -> Result<()> {
    let mut operator = Operator::start(3, steady_cluster())?;
    operator.run("topics create orders --replica-assignment 1:2:3")?;
    operator.produce("orders", 10)?;
    let dir = operator.cluster.data_dir(1).join("orders-0");
    let intact = fs::read(dir.join(SEGMENT))?;
    operator.corrupt(1, "orders-0")?;
    operator.await_only(&[])?;
    assert_eq!(fs::read(dir.join(SEGMENT))?, intact);

    operator.cluster.node(1).stop()?;
    fs::rename(&dir, dir.with_extension("1-stray"))?;
    operator.cluster.spawn_all()?;
    operator.await_only(&["stray-logs"])?;
    operator.run("leaders elect orders")?;
    operator.await_records("orders", 10)?;

    operator.follow(
        &operator
            .await_fix("stray-logs", "orders-0")?
            .replace("stray` restores", "stray --dry-run` restores"),
    )?;

    // An earlier release left this file.
    operator.cluster.node(2).stop()?;
    let data = operator.cluster.data_dir(2);
    fs::copy(
        data.join("orders-0").join(SEGMENT),
        data.join(format!("orders-0.{SEGMENT}.truncated-1.set-aside")),
    )?;
    operator.cluster.spawn_all()?;
    operator.follow(&operator.await_fix("records-set-aside", "orders-0")?)?;
    operator.await_records("orders-restored", 10)?;

    let archive = tempfile::tempdir()?;
    let listing: Value = serde_json::from_str(&operator.run("trash list --entries --json")?)?;
    for path in items(&listing, "entries").filter_map(|it| it["path"].as_str()) {
        shell(&format!("mv '{path}' '{}'", archive.path().display()))?;
    }
    operator.await_only(&[])
}

#[test]
fn a_replica_that_lacks_a_segment_is_repaired() -> Result<()> {
    [0, 1].into_iter().try_for_each(check_removed_segment)
}

fn check_removed_segment(index: usize) -> Result<()> {
    let mut operator = Operator::start(3, steady_cluster())?;
    operator.run("topics create orders --replica-assignment 1:2:3 -c segment.bytes=1048576")?;
    operator.produce("orders", 4_000)?;
    operator.cluster.node(1).stop()?;
    fs::remove_file(&find(&operator.cluster.data_dir(1).join("orders-0"), "log")?[index])?;
    operator.cluster.spawn_all()?;
    operator.await_only(&[])?;
    operator.run("leaders elect orders")?;
    operator.produce("orders", 1)?;
    operator.await_records("orders", 4_001)
}

#[test]
fn an_old_disk_that_hides_a_later_log_is_a_problem() -> Result<()> {
    let (mut operator, disks) = (Operator::start(1, steady_cluster())?, tempfile::tempdir()?);
    let metadata = operator.cluster.data_dir(1);
    configure(operator.cluster.node(1), "metadata.log.dir", &metadata.to_string_lossy())?;
    let mount = |operator: &mut Operator, name: &str| {
        let node = operator.cluster.node(1);
        node.stop()?;
        configure(node, "log.dirs", &disks.path().join(name).to_string_lossy())?;
        format(node.config(), &metadata, "--ignore-formatted")?;
        node.start()
    };
    mount(&mut operator, "old")?;
    operator.run("topics create orders -c unclean.leader.election.enable=true")?;
    operator.produce("orders", 3)?;
    mount(&mut operator, "new")?;
    operator.produce("orders", 5)?;
    mount(&mut operator, "old")?;
    operator.await_fix("log-superseded", "orders-0 on broker 1")?;
    operator.await_records("orders", 3)
}

#[test]
fn records_behind_a_corrupt_batch_are_set_aside_after_a_power_loss() -> Result<()> {
    let mut operator = Operator::start(1, steady_cluster())?;
    operator.run("topics create orders")?;
    operator.produce("orders", 1)?;
    operator.produce("orders", 5)?;
    operator.cluster.node(1).kill()?;
    operator.corrupt(1, "orders-0")?;
    let data = operator.cluster.data_dir(1);
    let segment = fs::read(data.join("orders-0").join(SEGMENT))?;
    let (marker, boot_id) =
        (data.join(".kastle_running"), fs::read_to_string("/proc/sys/kernel/random/boot_id")?);
    fs::write(&marker, fs::read_to_string(&marker)?.replace(boot_id.trim(), "an-earlier-boot"))?;
    operator.cluster.spawn_all()?;
    let fix = operator.await_fix("records-set-aside", "orders-0")?;
    let damaged = &find(&data, "damaged")?[0];
    ensure!([fs::read(damaged)?, fs::read(damaged.with_extension(""))?].concat() == segment);
    operator.follow(&fix)?;
    operator.await_records("orders-restored", 5)
}

#[test]
fn a_backup_that_is_restored_over_later_segments_needs_a_recovery() -> Result<()> {
    let (mut operator, backup) = (Operator::start(1, steady_cluster())?, tempfile::tempdir()?);
    let data = operator.cluster.data_dir(1);
    let copy = |from: &Path, to: &Path| shell(&format!("cp -a '{}/.' '{}'", from.display(), to.display()));
    operator.run("topics create orders -c segment.ms=1")?;
    operator.produce("orders", 1)?;
    operator.cluster.node(1).stop()?;
    copy(&data, backup.path())?;
    operator.cluster.node(1).start()?;
    operator.produce("orders", 1)?;
    let node = operator.cluster.node(1);
    node.stop()?;
    copy(backup.path(), &data)?;
    ensure!(node.start().is_err() && node.log().contains("run `kastle quorum recover`"), "{}", node.log());
    cluster::run(&["quorum", "recover", "--yes", "--config", &node.config().to_string_lossy()])?;
    node.start()?;
    operator.produce("orders", 1)?;
    operator.await_records("orders", 3)
}

#[test]
fn each_corrupt_batch_and_a_removed_log_are_problems() -> Result<()> {
    let mut operator = Operator::start(1, steady_cluster())?;
    operator.run("topics create orders")?;
    (0..3).try_for_each(|_| operator.produce("orders", 1))?;
    let dir = operator.cluster.data_dir(1).join("orders-0");
    operator.corrupt(1, "orders-0")?;
    let file = fs::File::options().write(true).open(dir.join(SEGMENT))?;
    file.write_all_at(b"XXXX", file.metadata()?.len() - 10)?;
    operator.await_fix("log-corrupt", "offset 0")?;
    operator.follow(&operator.await_fix("log-corrupt", "offset 2")?)?;
    operator.run("groups reset-offsets readers -t orders --to-latest --execute")?;
    operator.cluster.node(1).stop()?;
    fs::rename(&dir, dir.with_extension("bak"))?;
    operator.cluster.spawn_all()?;
    operator.await_fix("log-superseded", "orders-0")?;
    operator.follow(&operator.await_fix("commit-beyond-end", "offset 3 of orders-0")?)?;
    operator.await_only(&["log-superseded"])
}

/// Formats the directories of `config` for the cluster that `formatted` belongs to.
fn format(config: &Path, formatted: &Path, flag: &str) -> Result<String> {
    let properties = fs::read_to_string(formatted.join("meta.properties"))?;
    let id = properties.lines().find_map(|line| line.strip_prefix("cluster.id=")).context("no cluster ID")?;
    cluster::run(&[
        "storage",
        "format",
        &format!("--cluster-id={id}"),
        "--config",
        &config.to_string_lossy(),
        flag,
    ])
}

#[test]
fn topics_are_recovered_without_any_copy_of_the_metadata() -> Result<()> {
    let (mut operator, empty) = (Operator::start(1, steady_cluster())?, tempfile::tempdir()?);
    operator.run("topics create orders")?;
    operator.produce("orders", 10)?;
    let (data, empty) = (operator.cluster.data_dir(1), empty.path().to_string_lossy());
    let node = operator.cluster.node(1);
    node.stop()?;
    fs::remove_dir_all(data.join("__cluster_metadata-0"))?;
    configure(node, "log.dirs", &empty)?;
    format(node.config(), &data, "--ignore-formatted")?;
    node.start()?;
    node.stop()?;
    configure(node, "log.dirs", &data.to_string_lossy())?;
    cluster::run(&["quorum", "recover", "--yes", "--config", &node.config().to_string_lossy(), &empty])?;
    node.start()?;
    operator.await_records("orders", 10)
}

#[test]
fn a_restored_copy_of_a_running_broker_waits_for_the_other_replicas() -> Result<()> {
    let (mut operator, backups) =
        (Operator::start(2, steady_cluster().with_controllers(1))?, tempfile::tempdir()?);
    let [last, other] = [0, 1].map(|index| operator.cluster.brokers()[index].id);
    operator.run(&format!("topics create orders --replica-assignment {last}:{other}"))?;
    operator.produce("orders", 3)?;
    let (data, backup) = (operator.cluster.data_dir(last), backups.path().join("backup"));
    operator.cluster.node(last).pause()?;
    ensure!(Command::new("cp").arg("-a").args([&data, &backup]).status()?.success());
    operator.cluster.node(last).resume()?;
    operator.produce("orders", 4)?;
    operator.cluster.node(other).stop()?;
    operator.cluster.node(last).stop()?;
    fs::remove_dir_all(&data)?;
    fs::rename(&backup, &data)?;
    operator.cluster.node(last).start()?;
    operator.cluster.node(other).start()?;
    operator.await_records("orders", 7)
}

#[test]
fn the_only_copy_of_a_coordinators_log_is_restored_from_a_backup() -> Result<()> {
    let mut operator = Operator::start(1, steady_cluster())?;
    operator.run("topics create orders")?;
    operator.produce("orders", 10)?;
    for offset in [3, 7] {
        operator.run(&format!("groups reset-offsets readers -t orders --to-offset {offset} --execute"))?;
    }
    operator.cluster.node(1).stop()?;
    let segment = operator.cluster.data_dir(1).join("__consumer_offsets-0").join(SEGMENT);
    let backup = fs::read(&segment)?;
    operator.corrupt(1, "__consumer_offsets-0")?;
    operator.cluster.spawn_all()?;
    for code in ["coordinator-not-loaded", "log-corrupt"] {
        let fix = operator.await_fix(code, "__consumer_offsets-0")?;
        assert!(
            fix.starts_with("keep this log")
                && fix.split('`').skip(1).step_by(2).all(|it| it.ends_with("--dry-run")),
            "{fix}"
        );
    }
    operator.cluster.node(1).stop()?;
    fs::write(&segment, backup)?;
    operator.cluster.spawn_all()?;
    operator.await_only(&[])?;
    assert_eq!(
        operator.run("groups reset-offsets readers --all-topics --to-current --export")?,
        "orders,0,7\n"
    );
    Ok(())
}

#[test]
fn a_reassignment_is_left_alone_and_a_dead_broker_is_removed() -> Result<()> {
    let mut operator =
        Operator::start(3, steady_cluster().with_controllers(1).with("min.insync.replicas=1"))?;
    operator.run("topics create orders --replica-assignment 1:3")?;
    operator.run("topics create moving --replica-assignment 1")?;
    operator.produce("orders", 10)?;
    operator.produce("moving", 4_000)?;
    operator.run("brokers throttle 1kB")?;
    let mut plan = tempfile::NamedTempFile::new()?;
    plan.write_all(br#"{"partitions":[{"topic":"moving","partition":0,"replicas":[3]}]}"#)?;
    operator.run(&format!("reassign execute --no-wait --plan {}", plan.path().display()))?;
    operator.await_only(&["too-few-voters"])?;
    assert!(operator.run("brokers moves")?.contains("moving"));

    operator.cluster.node(3).kill()?;
    operator.follow(&operator.await_fix("reassignment-stalled", "moving-0")?)?;
    operator.run("brokers throttle none")?;
    operator.follow(&operator.await_fix("node-down", "node 3")?)?;
    operator.await_only(&[])?;
    operator.await_records("moving", 4_000)?;
    operator.await_records("orders", 10)
}

#[test]
fn controllers_from_a_backup_get_the_metadata_of_the_brokers() -> Result<()> {
    let mut operator = Operator::start(1, steady_cluster().with_controllers(1))?;
    let (data, backup) = (operator.cluster.data_dir(2), tempfile::tempdir()?);
    let (data, backup) = (data.display(), backup.path().display());
    operator.cluster.node(2).stop()?;
    shell(&format!("cp -a {data} {backup}/data"))?;
    operator.cluster.spawn_all()?;
    operator.run("topics create orders")?;
    operator.produce("orders", 10)?;
    operator.cluster.node(2).kill()?;
    shell(&format!("rm -r {data} && cp -a {backup}/data {data}"))?;
    operator.cluster.node(2).spawn()?;

    // The broker holds DescribeQuorum until the timeout.
    let impatient = operator.doctor.replace("60s", "2s");
    let patient = std::mem::replace(&mut operator.doctor, impatient);
    let fix = operator.await_fix("no-active-controller", "restored from a backup")?;
    operator.doctor = patient;
    let command =
        fix.split('`').find_map(|part| part.strip_prefix("kastle ")).context("the fix has a command")?;
    let [broker, controller] = [1, 2].map(|id| operator.cluster.node(id).config().display().to_string());
    let command = command
        .replace("NODE_2_CONFIG", &controller)
        .replace("OTHER_CONFIGS", &broker)
        .replace("NODE_1_CONFIG", &broker);
    operator.cluster.nodes.iter_mut().try_for_each(|node| node.kill())?;
    cluster::run(&command.split(' ').chain(["--yes"]).collect::<Vec<_>>())?;
    operator.cluster.spawn_all()?;
    operator.await_only(&[])?;
    operator.await_records("orders", 10)
}
