//! Adding, draining and removing brokers with the commands of `docs/operations/brokers.md`, including their error cases.

use anyhow::Result;
use kastle_kafka_tests::Kafka;
use needs::wait::{Wait, eventually, require};

use crate::shell::DocShell;

const PAGE: &str = include_str!("../../../docs/operations/brokers.md");
const REASSIGN: &str = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand";

/// Starts the page's first node and writes the config files of the others.
fn one_node() -> Result<DocShell> {
    let mut shell = DocShell::new()?;
    shell.configure(PAGE, 2)?;
    shell.format(1, "--standalone")?;
    Ok(shell)
}

/// Starts two nodes. The first has both partitions of `t`, each larger than one fetch; the second has none.
fn unbalanced_cluster() -> Result<DocShell> {
    let mut shell = one_node()?;
    shell.run_command("kastle topics create t --partitions 2")?;
    shell.run_command("seq -f '%01000g:' 6000 | kastle produce t --key-separator :")?;
    shell.format(2, "")?;
    await_output(&mut shell, "kastle brokers list | grep -c active", "2")?;
    Ok(shell)
}

fn await_output(shell: &mut DocShell, command: &str, part: &str) -> Result<()> {
    eventually(Wait::secs(120).every_ms(100).fail_fast(), || {
        let output = shell.run_command(command)?;
        require(output.contains(part), format!("`{command}` prints '{part}':\n{output}"))
    })
}

#[track_caller]
fn check_fails(shell: &mut DocShell, command: &str, part: &str) {
    let error = shell.run_command(command).expect_err(command).to_string();
    assert!(error.contains(part), "{command}: {error}");
}

#[test]
fn documented_commands_grow_and_shrink_a_cluster_without_data_loss() -> Result<()> {
    let mut shell = one_node()?;
    shell.check(PAGE)?;
    assert_eq!(shell.run_command("kastle consume orders --from-beginning --exit-at-end | wc -l")?, "60000\n");
    assert_eq!(shell.run_command("kastle brokers balance")?, "no reassignments are needed\n");
    Ok(())
}

#[test]
fn the_balancers_page_shows_the_actual_output() -> Result<()> {
    let mut shell = one_node()?;
    shell.check(include_str!("../../../docs/operations/balancer.md"))?;
    assert_eq!(shell.run_command("kastle consume orders --from-beginning --exit-at-end | wc -l")?, "60000\n");
    check_fails(
        &mut shell,
        "kastle configs set --broker 1 balancer.mode=off",
        "can be set only for all brokers",
    );
    shell.run_command(
        "kastle balancer mode recommend && kastle topics create more --replica-assignment 1,1,1",
    )?;
    await_output(&mut shell, "kastle doctor || true", "note: the balancer has a plan: 2 replica moves")
}

#[test]
fn canceling_reassignments_aborts_the_plan() -> Result<()> {
    let mut shell = unbalanced_cluster()?;
    shell.run_command("kastle brokers throttle 1kB")?;
    shell.run_command(
        "touch told; (kastle brokers drain 1 --execute --at-once 1; echo status $?) > told 2>&1 &",
    )?;
    await_output(&mut shell, "kastle brokers moves --json", r#""from":[1],"partition":0,"replicas":[2]"#)?;
    check_fails(&mut shell, "kastle brokers balance", "t-0 is being reassigned");
    await_output(&mut shell, "cat told", "0 of 2 partitions, ")?;
    assert_eq!(shell.run_command("kastle brokers moves --cancel")?, "cancelled t-0\n");
    await_output(&mut shell, "cat told", "status 1")?;
    await_output(&mut shell, "cat told", "another client canceled or changed the reassignment of t-0")?;
    assert_eq!(shell.run_command("kastle brokers moves")?, "no reassignments in progress\n");
    await_output(
        &mut shell,
        "kastle brokers list --json",
        r#""node":1,"rack":null,"replicas":2,"state":"cordoned""#,
    )
}

#[test]
fn dead_broker_is_drained_from_other_replicas_and_removed_once_empty() -> Result<()> {
    let mut shell = unbalanced_cluster()?;
    check_fails(&mut shell, "kastle brokers remove 2", "it is running; stop it first");
    shell.run_command("kastle topics replicate t -r 2 --execute && kastle topics create alone -p 2 -r 1")?;
    check_fails(&mut shell, "kastle brokers drain 2 --execute", "too few brokers accept replicas for t-");
    shell.format(3, "")?;
    shell.run_command("kill -9 %2")?;
    await_output(&mut shell, "kastle brokers list --json", r#""replicas":3,"state":"down""#)?;
    check_fails(&mut shell, "kastle brokers balance", "broker 2 has replicas and is down");
    check_fails(&mut shell, "kastle brokers drain 2 --execute", "cannot be reassigned without a leader");
    check_fails(&mut shell, "kastle brokers remove 2", "it still has replicas");
    shell.run_command("kastle topics delete alone")?;
    await_output(&mut shell, "kastle brokers list --json", r#""replicas":0,"state":"down""#)?;
    shell.run_command("kastle brokers remove 2 && kastle cluster check")?;
    check_fails(&mut shell, "kastle brokers remove 2", "it is not registered");
    assert_eq!(shell.run_command("kastle consume t --from-beginning --exit-at-end | wc -l")?, "6000\n");
    Ok(())
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_reassign_partitions_executes_a_generated_plan() -> Result<()> {
    let kafka = Kafka::find()?;
    let mut shell = unbalanced_cluster()?;
    shell.run_command("kastle brokers balance --json > plan.json")?;
    let (address, plan) = (shell.address("19092"), shell.config(1).with_file_name("plan.json"));
    let execute =
        ["--bootstrap-server", &address, "--execute", "--reassignment-json-file", &plan.to_string_lossy()];
    kafka.check(REASSIGN, &execute, &["Successfully started partition reassignment for t-"])?;
    await_output(&mut shell, "kastle brokers moves", "no reassignments in progress")?;
    await_output(&mut shell, "kastle brokers balance", "no reassignments are needed")
}
