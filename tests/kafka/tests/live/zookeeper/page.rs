//! Runs the commands of `docs/migration/zookeeper.md`, and compares their output with the page.

use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use kastle_kafka_tests::page::section_steps;

use super::cluster::LiveMigration;

const PAGE: &str = include_str!("../../../../../docs/migration/zookeeper.md");

/// Runs the commands under `heading` on the machine of broker `id`.
pub fn run(cluster: &mut LiveMigration, heading: &str, id: i32) -> Result<()> {
    let steps = section_steps(section(heading)?);
    ensure!(!steps.is_empty(), "the section {heading} has no commands");
    let name = format!("b{id}.");
    for step in steps {
        match step.command.as_str() {
            "kafka-server-stop.sh" | "systemctl stop kastle" => cluster.stop(id)?,
            "kafka-server-start.sh -daemon server.properties" => cluster.start_kafka([id])?,
            "kastle start server.kastle.properties" => cluster.start_kastle([id])?,
            command => {
                let arguments = command.strip_prefix("kastle ").context("an unknown command")?;
                let mut shell = Command::new("sh");
                shell
                    .current_dir(&cluster.dir)
                    .env("KAFKA_OPTS", cluster.java_flag.as_deref().unwrap_or_default());
                shell.arg("-c").arg(format!("exec \"$0\" {} 2>&1", arguments.replace("server.", &name)));
                let output = shell.arg(::cluster::binary()?).output()?;
                let text = String::from_utf8_lossy(&output.stdout).replace(&name, "server.");
                ensure!(output.status.success(), "{command} on broker {id}: {text}");
                if let Some(actual) = step.difference(&text) {
                    bail!("the output on broker {id} differs from docs/migration/zookeeper.md:\n{actual}");
                }
            }
        }
    }
    Ok(())
}

/// Returns the text under `heading`.
pub fn section(heading: &str) -> Result<&'static str> {
    let section =
        PAGE.split("\n#").find(|section| section.trim_start_matches(['#', ' ']).starts_with(heading));
    section.with_context(|| format!("the page has no section {heading}"))
}
