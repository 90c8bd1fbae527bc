//! `kastle doctor` on healthy and faulty clusters, and on those that it can check only in part.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use cluster::{Cluster, Node, binary, certify_for, create_ca, free_port, free_ports};
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec};
use needs::wait::eventually;
use serde_json::Value;

use super::{DOCTOR, WAIT, configure, items, kastle, steady_cluster};

/// A library that sets the wall clock of a process ten minutes ahead.
const FAST_CLOCK: &str = r#"
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += 600;
    return result;
}
"#;

/// Returns each problem as `CODE[NODES]`.
fn problems(report: &Value) -> BTreeSet<String> {
    items(report, "problems")
        .map(|it| format!("{}{}", it["code"].as_str().unwrap_or_default(), it["nodes"]))
        .collect()
}

/// Waits until `doctor` reports exactly these problems, and returns the report.
fn await_problems(bootstrap: &str, options: &str, expected: &[&str]) -> Result<Value> {
    eventually(WAIT, || {
        let output = kastle(bootstrap, &format!("{options} --json"))?;
        let report = output.json()?;
        ensure!(problems(&report) == expected.iter().map(|it| it.to_string()).collect(), "{report:#}");
        assert_eq!(output.status, i32::from(!expected.is_empty()));
        Ok(report)
    })
}

fn await_healthy(bootstrap: &str) -> Result<Value> {
    eventually(WAIT, || {
        let report = kastle(bootstrap, &format!("{DOCTOR} --json"))?.json()?;
        // Replicas may still be catching up, but no delay may look like a wrong clock.
        assert!(items(&report, "problems").all(|problem| problem["check"] != "clocks"), "{report:#}");
        ensure!(report["status"] == "healthy", "{report:#}");
        Ok(report)
    })
}

/// Returns a script that runs `kastle` with a fast clock and a low limit on open files.
fn faulty_machine(dir: &Path) -> Result<PathBuf> {
    fs::write(dir.join("clock.c"), FAST_CLOCK)?;
    let compiled = Command::new("cc")
        .current_dir(dir)
        .args(["-shared", "-fPIC", "-o", "clock.so", "clock.c"])
        .status()?;
    ensure!(compiled.success(), "cannot compile the library");
    let (script, library) = (dir.join("faulty"), dir.join("clock.so"));
    let text = format!(
        "#!/bin/sh\nulimit -n 512\nLD_PRELOAD='{}' exec '{}' \"$@\"\n",
        library.display(),
        binary()?.display()
    );
    // A file that this process has open for writing cannot be executed while another thread forks.
    fs::write(dir.join("faulty.txt"), text)?;
    ensure!(
        Command::new("cp").arg(dir.join("faulty.txt")).arg(&script).status()?.success(),
        "cannot copy the script"
    );
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(script)
}

/// Returns a node's listeners, with these ports for the two that only clients use.
fn listeners(node: &Node, tls: u16, outside: u16) -> String {
    format!(
        "PLAINTEXT://127.0.0.1:{},TLS://127.0.0.1:{tls},OUTSIDE://127.0.0.1:{outside},CONTROLLER://127.0.0.1:{}",
        node.client_port, node.controller_port
    )
}

#[test]
#[ignore = "needs openssl"]
fn doctor_names_each_planted_fault_and_nothing_on_a_healthy_cluster() -> Result<()> {
    let dir = tempfile::tempdir()?;
    create_ca(dir.path())?;
    fs::rename(dir.path().join("node.pem"), dir.path().join("expiring.pem"))?;
    certify_for(dir.path(), 90)?;
    let keystore = |name: &str| dir.path().join(name).display().to_string();
    let mut cluster =
        Cluster::prepare(steady_cluster().with(&format!("ssl.keystore.location={}", keystore("node.pem"))))?;
    let (outside, unused): ([u16; 3], _) = (free_ports()?, free_port()?);
    for (node, outside) in cluster.nodes.iter().zip(outside) {
        configure(node, "listeners", &listeners(node, node.peer_port, outside))?;
        configure(
            node,
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,TLS:SSL,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT",
        )?;
    }
    cluster.format()?;
    cluster.spawn_all()?;
    let bootstrap = cluster.bootstrap();
    kastle(&bootstrap, "topics create orders --partitions 3")?.succeeded()?;
    await_healthy(&bootstrap)?;

    kastle(&bootstrap, "topics create single --replica-assignment 1")?.succeeded()?;
    kastle(&bootstrap, "topics create lossy --config unclean.leader.election.enable=true")?.succeeded()?;
    kastle(&bootstrap, "topics create strict --config min.insync.replicas=3")?.succeeded()?;
    let node = cluster.node(2);
    node.release = Some(faulty_machine(dir.path())?);
    configure(node, "advertised.listeners", &listeners(node, node.peer_port, outside[2]))?;
    configure(node, "message.max.bytes", "5000000")?;
    configure(node, "log.retension.hours", "1")?;
    node.kill()?;
    node.start()?;
    let mut expected = vec![
        "topic-single-replica[]",
        "topic-unclean-election[]",
        "topic-min-isr-high[]",
        "clock-skew[2]",
        "file-limit-low[2]",
        "address-of-another-node[2]",
        "settings-differ[]",
        "config-warning[2]",
    ];
    await_problems(&bootstrap, DOCTOR, &expected)?;

    // Without disk space, node 3 may not return to the ISRs.
    let node = cluster.node(3);
    configure(node, "advertised.listeners", &listeners(node, unused, outside[2]))?;
    configure(node, "ssl.keystore.location", &keystore("expiring.pem"))?;
    configure(node, "log.dir.reserve.bytes", &(1_i64 << 60).to_string())?;
    node.kill()?;
    node.start()?;
    expected.extend(["address-unreachable[3]", "certificate-expiring[3]", "disk-full[3]"]);
    let ignoring = format!("{DOCTOR} --ignore partitions-under-replicated,partitions-under-min-isr");
    await_problems(&bootstrap, &ignoring, &expected)?;
    // A client of the misconfigured listener sees the same problems, also those of the node that it cannot reach.
    await_problems(
        &format!("127.0.0.1:{}", outside[0]),
        &format!("{ignoring},settings-differ"),
        &without(&expected, "settings-differ[]"),
    )?;

    cluster.node(1).kill()?;
    expected.extend(["node-down[1]", "quorum-at-risk[]", "partitions-offline[]"]);
    let report = await_problems(&bootstrap, &ignoring, &expected)?;
    assert!(items(&report, "skipped").any(|it| it["check"] == "disks" && it["nodes"][0] == 1), "{report:#}");
    Ok(())
}

fn without<'a>(all: &[&'a str], one: &str) -> Vec<&'a str> {
    all.iter().copied().filter(|it| *it != one).collect()
}

#[test]
fn doctor_checks_dedicated_controllers_and_outlasts_frozen_nodes() -> Result<()> {
    let mut spec = steady_cluster().with_controllers(1);
    spec.nodes = 2;
    let spec =
        spec.with("offsets.topic.replication.factor=2").with("transaction.state.log.replication.factor=2");
    let mut cluster = Cluster::start(spec)?;
    let bootstrap = cluster.bootstrap();
    let report = await_healthy(&bootstrap)?;
    assert!(
        items(&report, "nodes")
            .any(|it| it["node"] == 3 && it["broker"] == false && it["release"].is_string())
    );

    // The first bootstrap server accepts connections but never responds.
    let impatient = DOCTOR.replace("60s", "2s");
    cluster.node(1).pause()?;
    cluster.node(3).pause()?;
    await_problems(&bootstrap, &impatient, &["no-active-controller[]", "node-down[1]", "node-down[3]"])?;
    cluster.node(2).pause()?;
    eventually(WAIT, || {
        let output = kastle(&bootstrap, &impatient)?;
        ensure!(output.status == 3 && output.stderr.contains("no response from"), "{}", output.stderr);
        Ok(())
    })
}

#[test]
#[ignore = "needs Java and Kafka"]
fn on_kafka_the_tools_say_what_they_cannot_know() -> Result<()> {
    let properties = "log.dirs={dir}/data\noffsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n";
    let mut cluster = KafkaCluster::prepare(Kafka::find()?, KafkaSpec::combined(properties))?;
    let (data, bootstrap) = (cluster.dir.join("data"), cluster.bootstrap());
    kastle_format(&cluster.file(1))?;
    cluster.start_all_kafka()?;
    kastle(&bootstrap, "topics create orders --config retention.ms=1000")?.succeeded()?;

    let report = await_problems(&bootstrap, &format!("{DOCTOR} --ignore upgrade-not-finalized"), &[])?;
    assert_eq!(report["status"], "incomplete");
    let skipped: BTreeSet<&str> = items(&report, "skipped").filter_map(|it| it["check"].as_str()).collect();
    assert!(
        skipped.is_superset(&["addresses", "certificates", "clocks", "file-limits", "versions"].into()),
        "{report:#}"
    );
    assert_eq!(kastle(&bootstrap, &format!("{DOCTOR} --strict"))?.status, 1);

    let output = kastle(&bootstrap, "metadata history")?;
    assert!(output.status == 1 && output.stderr.contains("--log-dir"), "{}", output.stderr);
    let history =
        kastle(&bootstrap, &format!("metadata history --log-dir {}", data.display()))?.succeeded()?.stdout;
    for event in [
        "quorum  leader none -> 1",
        "broker 1  state fenced -> unfenced",
        "topic orders  retention.ms none -> 1000",
    ] {
        assert!(history.contains(event), "{event}: {history}");
    }
    Ok(())
}

/// Formats Kafka's directory without starting another JVM.
fn kastle_format(config: &Path) -> Result<()> {
    let config = config.display().to_string();
    cluster::run(&["storage", "format", "--cluster-id", "4L6g3nShT-eMCtK--X86sw", "--config", &config])
        .map(drop)
}
