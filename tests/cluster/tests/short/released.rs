//! Tests that the data written by each earlier release can be read in full. Each archive was taken after
//! `kill -9`.
//!
//! `released.tar.gz` is format 1, from 0.1: 50 records in the two partitions of `orders`, three in
//! `prices`, which is compacted and uses zstd, and the offsets of the group `billing`.
//!
//! `released-2.tar.gz` is format 2, from 0.2: a dynamic voter; a user with ACLs and a quota; `clicks`, with 400 records
//! from two leader epochs in remote storage and ten local ones; and `jobs`, of whose eight records the share group
//! `workers` has acknowledged five.
//!
//! `released-3.tar.gz` is format 3, from 0.3: a recovered quorum; recorded causes; a CLI profile; and `clicks` as
//! above, in a location with a marker, with half of its remote records from before the recovery.

mod format_4;

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use kastle_cluster::{Node, binary, free_ports, run, verify_logs};
use needs::wait::{Wait, eventually, require};
use tempfile::TempDir;

/// A node that runs on an unpacked archive.
struct RestoredNode {
    node: Node,
    server: String,
    dir: TempDir,
}

impl RestoredNode {
    /// Unpacks `archive` and starts a node on it. `settings` receives the directory and the controller port.
    fn start(archive: &str, settings: impl Fn(&Path, u16) -> String) -> Result<Self> {
        let mut restored = Self::unpack(archive, settings)?;
        restored.node.start()?;
        Ok(restored)
    }

    fn unpack(archive: &str, settings: impl Fn(&Path, u16) -> String) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/short").join(archive);
        let unpacked = Command::new("tar").arg("xzf").arg(&archive).arg("-C").arg(dir.path()).status()?;
        ensure!(unpacked.success(), "tar cannot unpack {}", archive.display());
        let [clients, controllers] = free_ports()?;
        let config = dir.path().join("server.properties");
        fs::write(
            &config,
            format!(
                "process.roles=broker,controller\nnode.id=1\nlog.dirs={}\nhttp.listener=\n\
                 controller.listener.names=CONTROLLER\n\
                 listeners=PLAINTEXT://localhost:{clients},CONTROLLER://localhost:{controllers}\n\
                 listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n{}\n",
                dir.path().join("data").display(),
                settings(dir.path(), controllers)
            ),
        )?;
        let mut node = Node::from_config(1, config, clients);
        node.controller_port = controllers;
        Ok(Self { node, server: format!("localhost:{clients}"), dir })
    }

    /// Rebuilds the quorum of a new copy of `archive` before its first start.
    fn recover(archive: &str, settings: impl Fn(&Path, u16) -> String) -> Result<Self> {
        let mut restored = Self::unpack(archive, settings)?;
        run(&["quorum", "recover", "--yes", "--config", &restored.node.config().display().to_string()])?;
        restored.node.start()?;
        Ok(restored)
    }

    fn run(&self, command: &str) -> Result<String> {
        run(&command.split(' ').chain(["--bootstrap-server", &self.server]).collect::<Vec<_>>())
    }

    /// Returns the rows of the table that `command` prints, with single spaces between the cells.
    fn rows(&self, command: &str) -> Result<Vec<String>> {
        let cells = |row: &str| row.split_whitespace().collect::<Vec<_>>().join(" ");
        Ok(self.run(command)?.lines().skip(1).map(cells).collect())
    }

    fn await_rows(&self, command: &str, expected: &[&str]) -> Result<()> {
        eventually(Wait::secs(60).every_ms(100), || {
            let rows = self.rows(command)?;
            require(rows == expected, format!("{expected:?}, not {rows:?}"))
        })
        .with_context(|| format!("{command}\n{}", self.node.log()))
    }
}

#[test]
fn data_of_the_first_release_is_readable() -> Result<()> {
    check_first(&RestoredNode::start("released.tar.gz", first_settings)?)
}

#[test]
fn data_of_the_second_release_is_readable_and_tiering_continues() -> Result<()> {
    check_second(RestoredNode::start("released-2.tar.gz", second_settings)?)
}

#[test]
fn data_of_the_third_release_is_readable_and_tiering_continues() -> Result<()> {
    let restored = RestoredNode::start("released-3.tar.gz", second_settings)?;
    let history = restored.run("explain partition clicks:0")?;
    ensure!(
        history.contains(
            "2026-12-27T12:20:39.447Z  clicks-0  isr 1 -> none; elr none -> 1\n  cause: broker 1 restarted"
        ),
        "{history}"
    );
    let mut profile = Command::new(binary()?);
    profile.args(["profile", "show"]).env("KASTLE_PROFILES_FILE", restored.dir.path().join("profiles"));
    let profile = String::from_utf8(profile.output()?.stdout)?;
    ensure!(profile.starts_with("profile prod\n") && profile.contains("sasl.username=alice"), "{profile}");
    check_clicks(restored)
}

#[test]
fn data_of_every_release_survives_a_quorum_recovery() -> Result<()> {
    check_first(&RestoredNode::recover("released.tar.gz", first_settings)?)?;
    check_second(RestoredNode::recover("released-2.tar.gz", second_settings)?)?;
    check_clicks(RestoredNode::recover("released-3.tar.gz", second_settings)?)
}

#[test]
fn a_flipped_bit_in_data_of_the_first_release_is_reported() -> Result<()> {
    let mut restored = RestoredNode::start("released.tar.gz", first_settings)?;
    check_first(&restored)?;
    restored.node.stop()?;
    let segment = restored.dir.path().join("data/orders-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment)?;
    bytes[65] ^= 1;
    fs::write(&segment, bytes)?;
    restored.node.start()?;
    let error = verify_logs(&restored.node).expect_err("a batch is corrupt").to_string();
    ensure!(error.contains("reports damage"), "{error}");
    eventually(Wait::secs(10), || {
        require(restored.node.log().contains("a log is damaged"), "the damage is logged")
    })
}

fn first_settings(_: &Path, port: u16) -> String {
    format!("controller.quorum.voters=1@localhost:{port}")
}

fn check_first(restored: &RestoredNode) -> Result<()> {
    let kastle = |command: &str| restored.run(command);
    let read =
        |topic: &str| kastle(&format!("consume {topic} --from-beginning --exit-at-end --format %k=%v\\n"));
    let orders = read("orders")?;
    let mut orders: Vec<&str> = orders.lines().collect();
    orders.sort_unstable();
    let mut expected: Vec<String> = (1..=50).map(|number| format!("k{number}=order {number}")).collect();
    expected.sort_unstable();
    assert_eq!(orders, expected);
    assert_eq!(read("prices")?, "a=1\nb=2\na=3\n");

    let lag = kastle("groups lag billing")?;
    let lag: Vec<Vec<&str>> =
        lag.lines().skip(1).map(|row| row.split_whitespace().take(5).collect()).collect();
    assert_eq!(lag, [["billing", "orders", "0", "5", "30"], ["billing", "orders", "1", "6", "20"]]);
    let configs = kastle("topics describe orders --configs")?;
    ensure!(configs.contains("retention.ms=-1\n"), "{configs}");
    // The quorum can commit new records on top of the old metadata log.
    kastle("topics create later")?;
    verify_logs(&restored.node)
}

fn second_settings(dir: &Path, port: u16) -> String {
    format!(
        "controller.quorum.bootstrap.servers=localhost:{port}\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:ANONYMOUS\nremote.log.storage.system.enable=true\n\
             remote.log.storage.location={}\nremote.log.manager.task.interval.ms=200\n\
             log.retention.check.interval.ms=200",
        dir.join("tier").display()
    )
}

fn check_second(restored: RestoredNode) -> Result<()> {
    assert_eq!(restored.rows("users list")?, ["alice SCRAM-SHA-256,SCRAM-SHA-512"]);
    let acls = ["User:alice allow Read Topic clicks *", "User:alice allow Write Topic clicks *"];
    assert_eq!(restored.rows("acls list")?, acls);
    assert_eq!(restored.rows("quotas list")?, ["alice - - producer_byte_rate 1048576"]);
    let quorum = restored.rows("quorum describe")?;
    ensure!(quorum[1].starts_with("1 esUif4pSS5Sjqe0RaOu6sw leader"), "{quorum:?}");
    restored.await_rows("groups lag workers --no-seconds", &["workers jobs 0 0 8 3 3 - -"])?;
    check_clicks(restored)
}

fn check_clicks(mut restored: RestoredNode) -> Result<()> {
    let clicks: String = (1..=410).map(|number| format!("{number}\n")).collect();
    restored.await_rows("topics offsets clicks", &["0 0 400 400 410"])?;
    assert_eq!(restored.run("consume clicks --from-beginning --exit-at-end")?, clicks);
    verify_logs(&restored.node)?;
    // A manifest written by this release must still list the old segments.
    restored.run("topics alter clicks --set local.retention.ms=1")?;
    restored.await_rows("topics offsets clicks", &["0 0 410 410 410"])?;
    restored.node.kill()?;
    restored.node.start()?;
    restored.await_rows("topics offsets clicks", &["0 0 410 410 410"])?;
    assert_eq!(restored.run("consume clicks --from-beginning --exit-at-end")?, clicks);
    verify_logs(&restored.node)
}
