//! Controllers that come and go: by the commands of `docs/controllers.md`, and by Kafka's own tools.

use std::fs;

use anyhow::{Context, Result};
use kastle_kafka_tests::Kafka;

use crate::shell::{CONTROLLERS, Shell};

const QUORUM: &str = "org.apache.kafka.tools.MetadataQuorumCommand";
const FEATURES: &str = "org.apache.kafka.tools.FeatureCommand";

#[test]
fn the_pages_commands_add_replace_and_remove_controllers() -> Result<()> {
    Shell::new()?.check(CONTROLLERS)
}

#[test]
fn kafkas_tool_adds_and_removes_controllers_from_either_listener() -> Result<()> {
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    let mut shell = Shell::new()?;
    shell.format(1, "--standalone")?;
    shell.format(2, "--no-initial-controllers")?;
    let (brokers, controllers) = (shell.address("19092"), shell.address("19093"));
    let config = shell.config(2).display().to_string();
    let add = ["--bootstrap-server", &brokers, "--command-config", &config, "add-controller"];
    let added = kafka.check(QUORUM, &add, &["Added controller 2 with directory id "])?;
    let directory = added.split("directory id ").nth(1).and_then(|rest| rest.split(' ').next());
    let directory = directory.context("its directory")?;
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
fn kafkas_tool_lets_static_voters_change() -> Result<()> {
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    let mut shell = Shell::new()?;
    // A later line of the same key would be refused.
    let voters = format!("controller.quorum.voters=1@{}", shell.address("19093"));
    let text = fs::read_to_string(shell.config(1))?;
    let kept = text.lines().filter(|line| !line.starts_with("controller.quorum.bootstrap"));
    fs::write(shell.config(1), kept.chain([voters.as_str()]).collect::<Vec<_>>().join("\n"))?;
    shell.format(1, "")?;
    shell.format(2, "--no-initial-controllers")?;
    let refused = shell.carry_out("kastle quorum add 2").expect_err("voters are static").to_string();
    assert!(refused.contains("kafka-features upgrade --feature kraft.version=1"), "{refused}");
    let brokers = shell.address("19092");
    let upgrade = ["--bootstrap-server", &brokers, "upgrade", "--feature", "kraft.version=1"];
    kafka.check(FEATURES, &upgrade, &["kraft.version was upgraded to 1."])?;
    let described =
        kafka.check(FEATURES, &["--bootstrap-server", &brokers, "describe"], &["kraft.version"])?;
    let line = described.lines().find(|line| line.contains("kraft.version")).context("it is shown")?;
    assert!(line.contains("FinalizedVersionLevel: 1"), "{line}");
    assert_eq!(shell.carry_out("kastle quorum add 2")?, "controller 2 votes; voters: 1,2\n");
    Ok(())
}
