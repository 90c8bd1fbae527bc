//! Runs the programs and commands of the tutorial, and of the guides that show a client or need only `kastle dev`.

mod terminal;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use kafka_tests::page::{section_steps, steps};

use self::terminal::{Ports, Terminal};

const TUTORIAL: &str = include_str!("../../../docs/start/tutorial.md");
const CLIENTS: &str = include_str!("../../../docs/guides/clients.md");
const CONSUMER_GROUPS: &str = include_str!("../../../docs/guides/consumer-groups.md");
const TRANSACTIONS: &str = include_str!("../../../docs/guides/transactions.md");

#[test]
#[ignore = "needs confluent-kafka (pip install confluent-kafka); run with --include-ignored"]
fn the_tutorial_works_as_written() -> Result<()> {
    kastle_clients::python()?;
    let (dir, ports) = (tempfile::tempdir()?, Ports::allocate()?);
    for (name, text) in files(TUTORIAL) {
        fs::write(dir.path().join(name), text)?;
    }
    let steps = steps(TUTORIAL);
    let (mut first, mut second) = (Terminal::open(dir.path(), &ports)?, Terminal::open(dir.path(), &ports)?);
    first.start_dev(&steps[0])?;
    for step in &steps[1..] {
        second.run(step)?;
        if step.command.contains("node.template") {
            for file in [1, 2, 3].map(|node| dir.path().join(format!("node{node}.properties"))) {
                fs::write(&file, ports.replace(&fs::read_to_string(&file)?))?;
            }
        }
        if step.command.starts_with("kastle start node1") {
            check_console(&ports, "localhost:9644", "/api/v1/records?topic=orders", "lamp")?;
            check_console(&ports, "localhost:29644", "/api/v1/topic?name=orders", "orders")?;
        }
    }
    Ok(())
}

/// Checks that the tutorial links to the console at `address`, and that `path` there returns `expected`.
fn check_console(ports: &Ports, address: &str, path: &str, expected: &str) -> Result<()> {
    ensure!(TUTORIAL.contains(&format!("<http://{address}/>")), "the page has no link to {address}");
    let (status, body) = cluster::get(&ports.replace(address), path)?;
    ensure!(status == 200 && body.contains(expected), "{address}{path}: {status} {body}");
    Ok(())
}

#[test]
#[ignore = "needs a JDK and Kafka's jars (see tests/README.md); run with --include-ignored"]
fn the_java_program_produces_and_consumes() -> Result<()> {
    let dir = tempfile::tempdir()?;
    symlink(needs::jars::KAFKA.find()?, dir.path().join("libs"))?;
    check_page(section("Java")?, dir.path(), str::to_owned)
}

#[test]
#[ignore = "needs confluent-kafka (pip install confluent-kafka); run with --include-ignored"]
fn the_python_program_produces_and_consumes() -> Result<()> {
    kastle_clients::python()?;
    check_page(section("Python")?, tempfile::tempdir()?.path(), str::to_owned)
}

#[test]
#[ignore = "needs Go (see tests/README.md); run with --include-ignored"]
fn the_go_program_produces_and_consumes() -> Result<()> {
    needs::program(Path::new("go"), &["version"], "install Go")?;
    let dir = tempfile::tempdir()?;
    // With the tests' version of franz-go, Go reuses its downloaded and compiled packages.
    for file in ["go.mod", "go.sum"] {
        fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join("go").join(file), dir.path().join(file))?;
    }
    check_page(section("Go")?, dir.path(), str::to_owned)
}

#[test]
#[ignore = "needs kafkajs (see tests/README.md); run with --include-ignored"]
fn the_node_js_program_produces_and_consumes() -> Result<()> {
    kastle_clients::kafkajs()?;
    check_page(section("Node.js")?, tempfile::tempdir()?.path(), str::to_owned)
}

/// Building the program in a package of its own would compile librdkafka again, so it is a binary of this one.
#[test]
fn the_rust_program_produces_and_consumes() -> Result<()> {
    let (_header, source) =
        include_str!("../src/rdkafka_example.rs").split_once("\n\n").context("a header")?;
    assert_eq!(files(section("Rust")?), [("src/main.rs", source)], "the page differs from the binary");
    let dir = tempfile::tempdir()?;
    fs::create_dir(dir.path().join("src"))?;
    symlink(env!("CARGO_BIN_EXE_rdkafka-example"), dir.path().join("orders"))?;
    check_page(section("Rust")?, dir.path(), |command| command.replace("cargo run --quiet --", "./orders"))
}

#[test]
fn the_consumer_group_guide_prints_the_documented_output() -> Result<()> {
    check_page(CONSUMER_GROUPS, tempfile::tempdir()?.path(), |command| format!("{command} 2>&1"))
}

#[test]
#[ignore = "needs confluent-kafka (pip install confluent-kafka); run with --include-ignored"]
fn the_transaction_guide_prints_the_documented_output() -> Result<()> {
    kastle_clients::python()?;
    check_page(TRANSACTIONS, tempfile::tempdir()?.path(), str::to_owned)
}

/// Saves the files of `page` in `dir`, and runs its commands, as changed by `adapt`, against a new node with the
/// topic `orders`.
fn check_page(page: &str, dir: &Path, adapt: fn(&str) -> String) -> Result<()> {
    for (name, text) in files(page) {
        fs::write(dir.join(name), text)?;
    }
    let steps = section_steps(page);
    ensure!(!steps.is_empty(), "the page has no commands");
    let ports = Ports::allocate()?;
    let mut terminal = Terminal::open(dir, &ports)?;
    terminal.start_dev(&section_steps(CLIENTS)[0])?;
    steps.iter().try_for_each(|step| terminal.run_as(step, &adapt(&step.command)))
}

fn section(language: &str) -> Result<&'static str> {
    let mut sections = CLIENTS.split("\n## ");
    sections.find(|it| it.lines().next() == Some(language)).context("the page has no such section")
}

/// Returns the name and the text of each code block that starts with its file name in a comment.
fn files(page: &str) -> Vec<(&str, &str)> {
    let blocks = page.split("```").skip(1).step_by(2);
    let contents = blocks.filter_map(|block| block.split_once('\n')?.1.split_once('\n'));
    contents
        .filter_map(|(first, text)| Some((first.strip_prefix("# ").or(first.strip_prefix("// "))?, text)))
        .collect()
}
