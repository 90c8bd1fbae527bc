//! `kastle quorum recover` with real processes. The procedure in `docs/operations/controllers.md` runs in `controllers`.

use std::fs;

use anyhow::Result;
use needs::wait::{Wait, eventually, require};
use serde_json::{Value, json};

use crate::shell::DocShell;

const RECOVER: &str = "kastle quorum recover --config node1.properties";
const READ: &str = "--from-beginning --exit-at-end";

/// Repeats a command until its output contains `expected`.
fn await_output(shell: &mut DocShell, command: &str, expected: &str) -> Result<()> {
    eventually(Wait::secs(90), || {
        let output = shell.run_command(command).unwrap_or_else(|error| error.to_string());
        require(output.contains(expected), format!("`{command}` prints {expected:?}: {output}"))
    })
}

fn failure(shell: &mut DocShell, command: &str) -> String {
    shell.run_command(command).expect_err(command).to_string()
}

/// Makes node 1 a controller with a static configuration, and nodes 2 and 3 brokers.
fn separate_roles(shell: &DocShell) -> Result<()> {
    for node in 1..=3 {
        let (role, listener) = match node {
            1 => ("controller", format!("CONTROLLER://{}", shell.address("19093"))),
            _ => ("broker", format!("PLAINTEXT://{}", shell.address(&format!("{node}9092")))),
        };
        let text = fs::read_to_string(shell.config(node))?;
        let is_replaced = |line: &&str| {
            ["process.", "listeners", "controller.quorum"].iter().any(|key| line.starts_with(key))
        };
        let kept = text.lines().filter(|line| !is_replaced(line)).collect::<Vec<_>>().join("\n");
        let voters = format!("controller.quorum.voters=1@{}", shell.address("19093"));
        fs::write(
            shell.config(node),
            format!("{kept}\nprocess.roles={role}\nlisteners={listener}\n{voters}\n"),
        )?;
    }
    Ok(())
}

#[test]
fn stale_backup_loses_no_topic_and_no_record() -> Result<()> {
    let mut shell = DocShell::new()?;
    separate_roles(&shell)?;
    (1..=3).try_for_each(|node| shell.format(node, ""))?;
    let brokers = format!("-b {}", shell.address("29092"));
    let write = |topic: &str, value: &str| format!("echo {value} | kastle produce {topic} {brokers}");
    shell
        .run_command(&format!("kastle topics create old --partitions 2 --replication-factor 2 {brokers}"))?;
    shell.run_command("cp -r data1 backup")?;

    // The backup knows neither that broker 3 is behind, nor the new topic.
    shell.run_command("kill %3")?;
    shell.run_command(&format!("kastle topics create new --replication-factor 1 {brokers}"))?;
    await_output(&mut shell, &format!("{} && echo done", write("new", "b")), "done")?;
    for partition in 0..2 {
        await_output(
            &mut shell,
            &format!("{} --partition {partition} && echo done", write("old", "a")),
            "done",
        )?;
    }
    assert!(failure(&mut shell, &format!("{RECOVER} --yes")).contains("is in use"));
    shell.run_command("kill -9 %1")?;
    shell.run_command("kill -9 %2")?;
    shell.run_command(
        "rm -r data1 data2/__cluster_metadata-0 data3/__cluster_metadata-0 && mv backup data1",
    )?;

    shell.run_command("kastle quorum recover --config node2.properties --export node2.export")?;
    let (sources, checksums) = ("node2.export node3.properties", "find data? -type f | sort | xargs cksum");
    let before = shell.run_command(checksums)?;
    assert!(failure(&mut shell, &format!("{RECOVER} node2.export --yes")).contains("`--lost 3`"));
    assert!(failure(&mut shell, &format!("{RECOVER} {sources}")).contains("needs confirmation"));
    let planned: Value =
        serde_json::from_str(&shell.run_command(&format!("{RECOVER} {sources} --dry-run --json"))?)?;
    assert_eq!((&planned["restoredTopics"], &planned["dryRun"]), (&json!(["new"]), &json!(true)));
    assert_eq!(shell.run_command(checksums)?, before);
    shell.run_command(&format!("{RECOVER} {sources} --yes"))?;

    // The broker that is behind starts first.
    for node in [1, 3, 2] {
        shell.run_command(&format!("kastle start node{node}.properties &"))?;
    }
    await_output(&mut shell, &format!("kastle consume old {READ} {brokers}"), "a\na\n")?;
    await_output(&mut shell, &format!("kastle consume new {READ} {brokers}"), "b\n")?;
    await_output(&mut shell, &format!("kastle cluster check {brokers} && echo healthy"), "healthy")
}

#[test]
fn brokers_that_return_with_less_than_their_copies_do_not_lead() -> Result<()> {
    let mut shell = DocShell::new()?;
    shell.format(1, "--standalone")?;
    (2..=3).try_for_each(|node| shell.format(node, "--no-initial-controllers"))?;
    shell.run_command("kastle topics create orders --replica-assignment 3:2:1")?;
    shell.run_command(
        "echo a | kastle produce orders && cp -r data3 old3 && echo b | kastle produce orders",
    )?;
    (1..=3).try_for_each(|job| shell.run_command(&format!("kill -9 %{job}")).map(drop))?;
    shell.run_command(&format!("mv data2 copy2 && mv data3 copy3 && {RECOVER} copy2 copy3 --yes"))?;

    // Node 1 starts without its broker role, so that the others register first.
    let combined = fs::read_to_string(shell.config(1))?;
    let listener = format!("PLAINTEXT://{},", shell.address("19092"));
    fs::write(shell.config(1), combined.replace("broker,controller", "controller").replace(&listener, ""))?;
    shell.run_command("kastle start node1.properties &")?;
    shell.run_command("mv old3 data3")?;
    shell.run_command("kastle start node3.properties &")?;
    shell.format(2, "--no-initial-controllers")?;
    shell.run_command("kill %4")?;
    fs::write(shell.config(1), combined)?;
    shell.run_command("kastle start node1.properties &")?;
    await_output(&mut shell, &format!("kastle consume orders {READ}"), "a\nb\n")
}

#[test]
fn voter_changes_are_rejected_while_the_quorum_is_static() -> Result<()> {
    let mut shell = DocShell::new()?;
    separate_roles(&shell)?;
    (1..=2).try_for_each(|node| shell.format(node, ""))?;
    for change in ["remove 1 --yes", "remove 7", "add 1", "add 2 --dry-run", "replace 1 --yes"] {
        let command = format!("kastle quorum {change} -b {}", shell.address("29092"));
        let message = failure(&mut shell, &command);
        assert!(message.contains("are static") && message.contains("kraft.version=1"), "{message}");
    }
    Ok(())
}

#[test]
fn running_controllers_prevent_a_recovery_and_old_voters_rejoin_after_one() -> Result<()> {
    let mut shell = DocShell::new()?;
    shell.format(1, "--standalone")?;
    for node in [2, 3] {
        shell.format(node, "--no-initial-controllers")?;
        shell.run_command(&format!("kastle quorum add {node}"))?;
    }
    shell.run_command("kastle topics create orders --replication-factor 3")?;
    shell.run_command("echo a | kastle produce orders")?;
    shell.run_command("kill -9 %1")?;
    assert!(failure(&mut shell, &format!("{RECOVER} --lost 2,3 --yes")).contains("are running at"));

    // This record is acknowledged while node 1 is down. The operator then declares its replicas lost, by mistake.
    let second = format!("-b {}", shell.address("29092"));
    await_output(
        &mut shell,
        &format!("echo only-on-lost | kastle produce orders {second} && echo done"),
        "done",
    )?;
    shell.run_command("kill -9 %2")?;
    shell.run_command("kill -9 %3")?;
    shell.run_command(&format!("{RECOVER} --lost 2,3 --yes"))?;
    for node in 1..=3 {
        shell.run_command(&format!("kastle start node{node}.properties &"))?;
    }
    assert!(shell.run_command("kastle quorum add 2")?.ends_with("voters: 1,2\n"));
    await_output(&mut shell, "kastle cluster check && echo healthy", "healthy")?;
    await_output(&mut shell, "grep -rl only-on-lost data2/__kastle_trash-*", ".log\n")?;
    shell.run_command("test -d data3/__cluster_metadata.before-recovery.1")?;
    Ok(())
}
