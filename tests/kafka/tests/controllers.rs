//! Adding, replacing and removing controllers, with the commands of `docs/operations/controllers.md` and with Kafka's
//! tools.

use std::fs;

use anyhow::{Context, Result};
use kastle_kafka_tests::Kafka;

use crate::shell::{CONTROLLERS, DocShell};

const QUORUM: &str = "org.apache.kafka.tools.MetadataQuorumCommand";
const FEATURES: &str = "org.apache.kafka.tools.FeatureCommand";

#[test]
fn documented_commands_add_replace_and_remove_controllers() -> Result<()> {
    DocShell::new()?.check(CONTROLLERS)
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_metadata_quorum_adds_and_removes_controllers_through_either_listener() -> Result<()> {
    let kafka = Kafka::find()?;
    let mut shell = DocShell::new()?;
    shell.format(1, "--standalone")?;
    shell.format(2, "--no-initial-controllers")?;
    let (brokers, controllers) = (shell.address("19092"), shell.address("19093"));
    let config = shell.config(2).display().to_string();
    let add = ["--bootstrap-server", &brokers, "--command-config", &config, "add-controller"];
    let added = kafka.check(QUORUM, &add, &["Added controller 2 with directory id "])?;
    let directory = added.split("directory id ").nth(1).and_then(|rest| rest.split(' ').next());
    let directory = directory.context("no directory id in the output")?;
    let status = ["--bootstrap-controller", &controllers, "describe", "--status"];
    kafka.check(
        QUORUM,
        &status,
        &[&format!("\"directoryId\": \"{directory}\""), "CurrentObservers:       []"],
    )?;
    kafka.check(
        QUORUM,
        &["--bootstrap-server", &brokers, "describe", "--replication"],
        &["Leader", "Follower"],
    )?;
    let remove = ["--bootstrap-controller", &controllers, "remove-controller", "--controller-id", "2"];
    let remove = [&remove[..], &["--controller-directory-id", directory]].concat();
    kafka.check(QUORUM, &remove, &["Removed KRaft controller 2 with directory id"])?;
    Ok(())
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn replaced_disk_and_changed_address_are_described_by_both_tools() -> Result<()> {
    let mut shell = DocShell::new()?;
    shell.format(1, "--standalone")?;
    for node in [2, 3] {
        shell.format(node, "--no-initial-controllers")?;
        shell.run_command(&format!("kastle quorum add {node}"))?;
    }
    shell.run_command("kill -9 %3")?;
    shell.run_command("rm -r data3")?;
    shell.format(3, "--no-initial-controllers")?;
    let problems = shell.run_command("kastle cluster check").expect_err("a voter is lost").to_string();
    assert!(problems.contains("run `kastle quorum replace 3`"), "{problems}");
    let status = ["--bootstrap-server", &shell.address("19092"), "describe", "--status"];
    Kafka::find()?.check(QUORUM, &status, &["LeaderId:"])?;
    shell.run_command("kastle quorum replace 3")?;
    shell.run_command("kill %2")?;
    let listener = format!("CONTROLLER://{}", shell.address("29093"));
    let moved = format!("CONTROLLER://localhost:{}", cluster::free_port()?);
    fs::write(shell.config(2), fs::read_to_string(shell.config(2))?.replace(&listener, &moved))?;
    // This returns once the node is ready.
    shell.run_command("kastle start node2.properties &")?;
    let described = shell.run_command("kastle quorum describe")?;
    assert!(!described.contains("observer") && !described.contains("disk lost"), "{described}");
    Ok(())
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_features_upgrades_a_static_quorum_to_dynamic_voters() -> Result<()> {
    let kafka = Kafka::find()?;
    let mut shell = DocShell::new()?;
    // The bootstrap servers are replaced, not overridden, because a duplicate key is rejected.
    let voters = format!("controller.quorum.voters=1@{}", shell.address("19093"));
    let text = fs::read_to_string(shell.config(1))?;
    let other_lines = text.lines().filter(|line| !line.starts_with("controller.quorum.bootstrap"));
    fs::write(shell.config(1), other_lines.chain([voters.as_str()]).collect::<Vec<_>>().join("\n"))?;
    shell.format(1, "")?;
    shell.format(2, "--no-initial-controllers")?;
    let error = shell.run_command("kastle quorum add 2").expect_err("voters are static").to_string();
    assert!(error.contains("kastle features upgrade --feature kraft.version=1"), "{error}");
    let brokers = shell.address("19092");
    let upgrade = ["--bootstrap-server", &brokers, "upgrade", "--feature", "kraft.version=1"];
    kafka.check(FEATURES, &upgrade, &["kraft.version was upgraded to 1."])?;
    let described =
        kafka.check(FEATURES, &["--bootstrap-server", &brokers, "describe"], &["kraft.version"])?;
    let line = described
        .lines()
        .find(|line| line.contains("kraft.version"))
        .context("kraft.version is not listed")?;
    assert!(line.contains("FinalizedVersionLevel: 1"), "{line}");
    assert_eq!(shell.run_command("kastle quorum add 2")?, "added controller 2; voters: 1,2\n");
    Ok(())
}
