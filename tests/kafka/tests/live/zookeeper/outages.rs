//! Commands and nodes that meet a broker which is still shutting down or registered, or a ZooKeeper that is down.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use ::cluster::{Node, binary, run};
use anyhow::{Context, Result, ensure};
use kastle_kafka_tests::{KafkaCluster, KafkaSpec};
use needs::wait::{eventually, require};
use zookeeper::{CreateMode, ZkOp};

use super::cluster::{WAIT, with_zookeeper};

#[test]
#[ignore = "needs a JDK and Kafka's jars (see tests/README.md); run with --include-ignored"]
fn commands_wait_for_a_stopping_broker_and_a_node_waits_for_zookeeper() -> Result<()> {
    super::with_each_release(|kafka, dir| {
        let properties = "zookeeper.session.timeout.ms=6000\nzookeeper.connection.timeout.ms=180000\nlog.dirs={dir}/data\n";
        let spec = KafkaSpec { dir: Some(dir.to_owned()), ..KafkaSpec::zookeeper(1, properties) };
        let mut cluster = KafkaCluster::prepare(kafka, spec)?;
        cluster.start_all_kafka()?;
        let (file, broker) = (cluster.file(1), cluster.machine(1).kafka.as_ref().context("Kafka runs")?);
        run_waiting(&file, &["join", "--yes"], "to exit", || broker.signal("TERM"))?;

        cluster.kill_zookeeper();
        let mut node = cluster.machine(1).node("kastle.properties");
        let await_line =
            |node: &Node, line: &str| eventually(WAIT, || require(node.log().contains(line), line));
        node.spawn()?;
        await_line(&node, "cannot connect to ZooKeeper; retrying")?;
        node.stop()?;
        ensure!(node.log().contains("stopped while it waited for ZooKeeper"), "{}", node.log());
        node.spawn()?;
        cluster.start_zookeeper()?;
        node.await_serving()?;
        cluster.kill_zookeeper();
        await_line(&node, "lost the connection to ZooKeeper")?;
        await_line(&node, "registration may have expired")?;
        cluster.start_zookeeper()?;
        await_line(&node, "reconnected to ZooKeeper")?;
        run_waiting(&file, &["leave"], "to exit", || node.stop().map(drop))?;
        migrate_offline_after_a_kill(&file, &cluster.connect)
    })
}

/// Leaves `/controller` behind as a killed broker does, but for as long as the test needs it.
fn migrate_offline_after_a_kill(file: &Path, connect: &str) -> Result<()> {
    let write =
        |operation| with_zookeeper(connect, async |client| Ok(client.multi(&[operation]).await.map(drop)?));
    let (path, data) = ("/controller".to_owned(), br#"{"version":1,"brokerid":1}"#.to_vec());
    write(ZkOp::Create { path: path.clone(), data, mode: CreateMode::Persistent })?;
    for mode in ["--dry-run", "--yes"] {
        let outcome =
            run(&["migrate", mode, "--shutdown-timeout=0", &format!("--config={}", file.display())]);
        ensure!(outcome.as_ref().is_err_and(|it| it.to_string().contains("session expires")), "{outcome:?}");
        ensure!(
            !file.with_extension("kastle.properties").exists(),
            "the node was converted without the fence"
        );
    }
    run_waiting(file, &["--yes"], "sessions to expire", || write(ZkOp::Delete { path, version: None }))
}

/// Runs a step, calls `unblock` once the step has printed `message`, and checks that it then succeeds.
fn run_waiting(
    file: &Path,
    step: &[&str],
    message: &str,
    unblock: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let path = file.with_extension("output");
    let (output, mut command) = (File::create(&path)?, Command::new(binary()?));
    command.arg("migrate").args(step).args(["--shutdown-timeout=3m", "--config"]).arg(file);
    let mut process = command.stdout(output.try_clone()?).stderr(output).spawn()?;
    eventually(WAIT, || require(fs::read_to_string(&path)?.contains(message), message))?;
    unblock()?;
    ensure!(process.wait()?.success(), "{}", fs::read_to_string(&path)?);
    Ok(())
}
