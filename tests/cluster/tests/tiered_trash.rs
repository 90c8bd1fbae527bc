//! Undoes deletions of tiered records, with real processes and a directory as the remote storage.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use kastle_cluster::{Cluster, ClusterSpec, run};
use needs::wait::{Wait, eventually};
use tempfile::TempDir;

/// Three nodes with the tiered topic `t`, whose one partition has the number of each offset as its value.
struct Site {
    cluster: Cluster,
    dir: TempDir,
}

impl Site {
    /// Starts with the offsets below 200 only in the remote storage, and those up to 300 only on the brokers.
    fn start() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        fs::create_dir(dir.path().join("tier"))?;
        let spec = ClusterSpec::new(3)
            .with("remote.log.storage.system.enable=true")
            .with(&format!("remote.log.storage.location={}", dir.path().join("tier").display()))
            .with("remote.log.manager.task.interval.ms=200")
            .with("log.retention.check.interval.ms=200")
            .with("log.initial.task.delay.ms=0");
        let site = Self { cluster: Cluster::start(spec)?, dir };
        site.run("topics create t --partitions 1 --config remote.storage.enable=true")?;
        for range in [0..100, 100..200] {
            site.produce("t", range.clone())?;
            site.offload("t", 0, range.end)?;
        }
        site.produce("t", 200..300)?;
        Ok(site)
    }

    fn run(&self, command: &str) -> Result<String> {
        run(&command.split(' ').chain(["--bootstrap-server", &self.cluster.bootstrap()]).collect::<Vec<_>>())
    }

    fn produce(&self, topic: &str, offsets: Range<i64>) -> Result<()> {
        let file = self.dir.path().join("input");
        fs::write(&file, numbers(offsets))?;
        self.run(&format!("produce {topic} --file {}", file.display())).map(drop)
    }

    /// Moves all records to the remote storage.
    fn offload(&self, topic: &str, start: i64, end: i64) -> Result<()> {
        self.run(&format!("topics alter {topic} --set local.retention.ms=1 --yes"))?;
        self.await_offsets(topic, [start, end, end, end])?;
        self.run(&format!("topics alter {topic} --unset local.retention.ms --yes")).map(drop)
    }

    /// Waits for the log start offset, the local one, the end of the remote log, and the log end offset.
    fn await_offsets(&self, topic: &str, expected: [i64; 4]) -> Result<()> {
        self.await_that(|| {
            let table = self.run(&format!("topics offsets {topic}"))?;
            let row = table.lines().nth(1).context("no partition")?;
            let offsets =
                row.split_whitespace().skip(1).map(str::parse::<i64>).collect::<Result<Vec<_>, _>>()?;
            ensure!(offsets == expected, "{topic} has {offsets:?}, not {expected:?}");
            Ok(())
        })
    }

    /// Waits until the topic has a leader, and checks that it serves exactly `offsets`.
    fn check(&self, topic: &str, offsets: Range<i64>) -> Result<()> {
        self.await_that(|| {
            let table = self.run(&format!("topics offsets {topic}"))?;
            let row: Vec<_> = table.lines().nth(1).context("no partition")?.split_whitespace().collect();
            ensure!(
                row[1].parse() == Ok(offsets.start) && row[row.len() - 1].parse() == Ok(offsets.end),
                "{table}"
            );
            Ok(())
        })?;
        assert_eq!(self.run(&format!("consume {topic} --from-beginning --exit-at-end"))?, numbers(offsets));
        Ok(())
    }

    /// Waits until the trash lists remote segments with `cause`, and all replicas are in the ISR.
    fn await_entry(&self, cause: &str) -> Result<()> {
        self.await_that(|| {
            let entries = self.run(&format!("trash list t --entries --cause {cause}"))?;
            ensure!(entries.contains("remote:"), "{entries}");
            self.run("cluster check").map(drop)
        })
    }

    /// Adds the nodes' logs to a timeout.
    fn await_that(&self, condition: impl Fn() -> Result<()>) -> Result<()> {
        let logs = || self.cluster.nodes.iter().map(|it| it.log()).collect::<String>();
        eventually(Wait::secs(90), condition).with_context(logs)
    }

    fn kill_all(&mut self) -> Result<()> {
        self.cluster.nodes.iter_mut().try_for_each(|node| node.kill())?;
        self.cluster.spawn_all()
    }

    fn segments(&self) -> usize {
        let files = files(&self.dir.path().join("tier"));
        files.iter().filter(|path| path.extension().is_some_and(|it| it == "segment")).count()
    }

    fn await_segments(&self, expected: usize) -> Result<()> {
        self.await_that(|| {
            ensure!(self.segments() == expected, "{} segments, not {expected}", self.segments());
            Ok(())
        })
    }

    fn set_trash_retention(&self, millis: u64) -> Result<()> {
        self.run(&format!("configs set --broker-defaults log.trash.retention.ms={millis} --yes")).map(drop)
    }
}

fn numbers(offsets: Range<i64>) -> String {
    offsets.map(|offset| format!("{offset}\n")).collect()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn a_deleted_tiered_topic_returns_each_time_until_it_is_purged() -> Result<()> {
    let mut site = Site::start()?;
    site.run("topics delete t --yes")?;
    site.kill_all()?;
    site.await_entry("topic-deleted")?;
    site.run("topics restore t")?;
    site.check("t", 0..300)?;
    site.offload("t", 0, 300)?;
    site.produce("t", 300..400)?;

    site.run("topics delete t --yes")?;
    site.run("topics create t --partitions 1 --config remote.storage.enable=true")?;
    site.cluster.node(3).stop()?;
    site.run("topics restore t --as u")?;
    site.check("u", 0..400)?;
    // This covers the two deleted topics whose folder `u` uses.
    site.run("trash purge --all --yes")?;
    site.kill_all()?;
    site.offload("u", 0, 400)?;
    site.check("u", 0..400)?;

    site.run("topics delete u --purge --yes")?;
    site.await_segments(0)
}

#[test]
fn remote_records_return_although_no_broker_has_the_local_log() -> Result<()> {
    let mut site = Site::start()?;
    site.run("topics delete t --yes")?;
    site.await_entry("topic-deleted")?;
    for id in 1..=3 {
        site.cluster.node(id).stop()?;
        let mut dirs = fs::read_dir(site.cluster.data_dir(id))?.flatten();
        let trash = dirs.find(|it| it.file_name().to_string_lossy().starts_with("__kastle_trash-"));
        fs::remove_dir_all(trash.context("no trash")?.path())?;
    }
    site.cluster.spawn_all()?;
    ensure!(site.run("topics restore t").is_err_and(|error| error.to_string().contains("--allow-missing")));
    site.run("topics restore t --allow-missing")?;
    site.check("t", 0..200)?;
    site.produce("t", 200..250)?;
    site.kill_all()?;
    site.offload("t", 0, 250)?;
    site.check("t", 0..250)?;

    site.run("topics delete t --yes")?;
    site.set_trash_retention(1_000)?;
    site.await_segments(0)
}

#[test]
fn a_retention_typo_on_a_tiered_topic_is_undone() -> Result<()> {
    let mut site = Site::start()?;
    site.run("topics alter t --set retention.ms=7 --yes")?;
    site.check("t", 300..300)?;
    site.kill_all()?;
    site.produce("t", 300..400)?;
    site.check("t", 400..400)?;
    site.await_entry("retention-changed")?;
    ensure!(site.run("trash restore t").is_err(), "the typo is still in effect");
    site.run("topics alter t --unset retention.ms")?;
    site.run("trash restore t")?;
    site.check("t", 0..400)?;
    site.kill_all()?;
    site.check("t", 0..400)
}

#[test]
fn a_wrong_delete_records_on_a_tiered_topic_is_undone_once() -> Result<()> {
    let mut site = Site::start()?;
    site.run("records delete t --all --yes")?;
    site.produce("t", 300..400)?;
    site.kill_all()?;
    site.check("t", 300..400)?;
    site.await_entry("records-deleted")?;
    site.run("trash restore t")?;
    site.check("t", 0..400)?;
    for id in 1..=3 {
        site.await_that(|| site.run("cluster check").map(drop))?;
        site.cluster.node(id).stop()?;
        site.check("t", 0..400)?;
        site.cluster.node(id).start()?;
    }
    site.offload("t", 0, 400)?;
    site.check("t", 0..400)?;

    let segments = site.segments();
    site.run("records delete t --before-offset 150 --yes")?;
    site.kill_all()?;
    site.check("t", 150..400)?;
    assert_eq!(site.segments(), segments);
    site.run("trash purge t --yes")?;
    site.await_segments(segments - 1)?;
    site.run("records delete t --all --yes")?;
    site.set_trash_retention(1_000)?;
    site.await_segments(0)
}

#[test]
fn records_that_were_never_uploaded_return_in_a_new_topic_after_local_retention() -> Result<()> {
    let mut site = Site::start()?;
    site.run("records delete t --all --yes")?;
    site.produce("t", 300..400)?;
    site.offload("t", 300, 400)?;
    site.await_entry("records-deleted")?;
    site.run("trash restore t")?;
    site.kill_all()?;
    site.await_offsets("t", [0, 400, 400, 400])?;
    assert_eq!(site.run("consume t --from-beginning --exit-at-end")?, numbers(0..200) + &numbers(300..400));
    site.run("trash restore t --as u")?;
    site.check("u", 200..300)
}

#[test]
fn remote_records_return_after_tiering_was_disabled() -> Result<()> {
    let mut site = Site::start()?;
    site.run(
        "topics alter t --set remote.log.delete.on.disable=true --set remote.storage.enable=false --yes",
    )?;
    site.await_entry("tiering-disabled")?;
    site.kill_all()?;
    site.check("t", 200..300)?;
    site.run("topics alter t --set remote.storage.enable=true")?;
    site.await_entry("tiering-disabled")?;
    site.run("trash restore t")?;
    site.check("t", 0..300)
}
