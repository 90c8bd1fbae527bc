//! A ZooKeeper cluster whose log directories have a history: symbolic links, lost topic IDs, lost replicas, foreign
//! files and a crash. Each step either keeps every record or refuses.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::binary;
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec};
use needs::wait::eventually;

use super::replicas::await_in_sync;

/// The topics with two replicas. Each has one partition, as does `single` with one replica.
const REPLICATED: [&str; 7] = ["linked", "lost-id", "new-id", "short-id", "missing", "torn", "doomed"];
/// Each topic gets three segments of ten records.
const RECORDS: usize = 30;
const OTHER_ID: &str = "JEXY6aqzQY-32P5TStzaFg";
const UNIQUE_ID: &str = "0123456789abcdef0123456789abcdef";
const TIMEOUT: Duration = Duration::from_secs(120);
const PROPERTIES: &str = "log.dirs={dir}/disks/{id}a,{dir}/disks/{id}b
replica.high.watermark.checkpoint.interval.ms=200
log.cleaner.dedupe.buffer.size=4000000
auto.create.topics.enable=false
";

struct History {
    cluster: KafkaCluster,
    /// On another file system, if the machine has one.
    other_disk: tempfile::TempDir,
}

impl History {
    fn new(kafka: Kafka) -> Result<Self> {
        let other_disk = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?;
        let history =
            Self { cluster: KafkaCluster::prepare(kafka, KafkaSpec::zookeeper(2, PROPERTIES))?, other_disk };
        for dir in ["etc", "disks/real"] {
            fs::create_dir_all(history.path(dir))?;
        }
        symlink("real", history.path("disks/2a"))?;
        for id in [1, 2] {
            fs::rename(history.cluster.file(id), history.path(&format!("etc/{id}")))?;
            symlink(format!("etc/{id}"), history.cluster.file(id))?;
        }
        fs::write(history.path("lines"), "record\n".repeat(RECORDS / 3))?;
        Ok(history)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.dir.join(name)
    }

    /// Returns the directory of a topic's partition on one of `nodes`.
    fn log(&self, nodes: &[i32], topic: &str) -> Result<PathBuf> {
        let names =
            nodes.iter().flat_map(|node| ["a", "b"].map(|disk| format!("disks/{node}{disk}/{topic}-0")));
        names
            .map(|name| self.path(&name))
            .find(|path| path.exists())
            .with_context(|| format!("{topic} has no log"))
    }

    fn produce(&self, topic: &str) -> Result<()> {
        self.cluster.client(&format!("produce {topic} -f {}", self.path("lines").display())).map(drop)
    }

    fn await_count(&self, topic: &str, expected: usize) -> Result<()> {
        eventually(TIMEOUT, || {
            let count = self.cluster.client(&format!("consume {topic} --from-beginning -e"))?.lines().count();
            ensure!(count == expected, "{topic} has {count} records, expected {expected}");
            Ok(())
        })
    }

    /// Runs `kastle migrate`, checks its exit code and that its output has `part`, and returns the output.
    fn migrate(&self, arguments: &str, code: i32, part: &str) -> Result<String> {
        let mut command = Command::new(binary()?);
        command.current_dir(&self.cluster.dir).arg("migrate").args(arguments.split(' '));
        let output = command.args(["--config", "b1.properties", "b2.properties"]).output()?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(
            output.status.code() == Some(code) && text.contains(part),
            "{arguments}: expected '{part}' in:\n{text}"
        );
        Ok(text)
    }

    /// Runs `check` while `path` is moved away.
    fn without<T>(&self, path: &Path, check: impl FnOnce() -> Result<T>) -> Result<T> {
        let aside = if path.starts_with(&self.cluster.dir) {
            self.path("aside")
        } else {
            self.other_disk.path().join("aside")
        };
        fs::rename(path, &aside)?;
        let result = check();
        fs::rename(&aside, path)?;
        result
    }

    /// Writes the topics, and kills both brokers while all replicas are in sync.
    fn fill_and_crash(&mut self) -> Result<()> {
        self.cluster.start_all_kafka()?;
        let configs = "-p 1 --if-not-exists -c segment.ms=1 -c file.delete.delay.ms=0";
        eventually(TIMEOUT, || {
            self.cluster.client(&format!("topics create {} -r 2 {configs}", REPLICATED.join(" ")))
        })?;
        self.cluster.client(&format!("topics create single -r 1 {configs}"))?;
        for topic in REPLICATED.into_iter().chain(["single"]) {
            await_in_sync(&self.cluster.bootstrap(), topic)?;
            (0..3).try_for_each(|_| self.produce(topic))?;
        }
        let replicas = REPLICATED.into_iter().flat_map(|topic| [(&[1][..], topic), (&[2], topic)]);
        for (nodes, topic) in replicas.chain([(&[1, 2][..], "single")]) {
            eventually(TIMEOUT, || {
                let checkpoint = fs::read_to_string(
                    self.log(nodes, topic)?.with_file_name("replication-offset-checkpoint"),
                )?;
                ensure!(
                    checkpoint.contains(&format!("\n{topic} 0 {RECORDS}\n")),
                    "{topic} is not checkpointed"
                );
                Ok(())
            })?;
        }
        self.cluster.kill(1);
        self.cluster.kill(2);
        Ok(())
    }

    /// Moves a log to `target`, and leaves a chain of a relative and an absolute link.
    fn relocate(&self, node: i32, topic: &str, target: &Path) -> Result<()> {
        let (log, hop) = (self.log(&[node], topic)?, format!("{topic}{node}.link"));
        ensure!(Command::new("mv").arg(&log).arg(target).status()?.success(), "cannot move {topic}");
        symlink(target, self.path("disks").join(&hop))?;
        Ok(symlink(format!("../{hop}"), log)?)
    }

    fn add_history(&self) -> Result<()> {
        self.relocate(1, "linked", &self.other_disk.path().join("linked"))?;
        self.relocate(2, "linked", &self.path("disks/linked"))?;
        self.relocate(1, "doomed", &self.path("disks/doomed"))?;
        let first = segment(&self.log(&[2], "linked")?, 0);
        fs::rename(&first, self.path("disks/archived"))?;
        symlink(self.path("disks/archived"), first)?;
        let assignment = r#"{"version":1,"partitions":{"0":[1,2]}}"#;
        let set = ["-server", &self.cluster.connect, "set", "/brokers/topics/lost-id", assignment];
        ensure!(
            self.cluster.kafka.tool("org.apache.zookeeper.ZooKeeperMain", &set)?.ok,
            "cannot set the znode"
        );
        fs::write(self.log(&[1], "short-id")?.join("partition.metadata"), "version: 0\ntopic_id: AB")?;
        fs::write(self.log(&[2], "short-id")?.join("partition.metadata"), "")?;
        fs::remove_dir_all(self.log(&[1], "missing")?)?;
        for name in [
            "lost+found".to_owned(),
            "notes.to-delete".to_owned(),
            format!("old-0.{UNIQUE_ID}-delete"),
            format!("torn-0.{UNIQUE_ID}-future"),
        ] {
            let dir = self.path("disks/1b").join(name);
            fs::create_dir(&dir)?;
            fs::write(segment(&dir, 0), "old bytes")?;
        }
        fs::write(self.path("disks/2a/recovery-point-offset-checkpoint"), "")?;
        fs::write(self.path("disks/2b/log-start-offset-checkpoint"), [0; 20])?;
        [1, 2].into_iter().try_for_each(|node| append(&segment(&self.log(&[node], "torn")?, 20), "torn"))
    }

    fn check_refusals(&self) -> Result<()> {
        let refuse = |part: &str| self.migrate("--yes", 1, part);
        let target = self.other_disk.path().join("linked");
        self.without(&target, || {
            refuse("symbolic link that does not lead to the log")?;
            self.migrate("--trial", 1, "symbolic link that does not lead to the log")?;
            fs::create_dir(&target)?;
            refuse("its target has no segment")
        })?;
        self.without(&self.path("disks/archived"), || refuse("00.log is a symbolic link"))?;
        self.without(&self.path("disks/real"), || refuse("that the disk is mounted"))?;
        let single = self.log(&[1, 2], "single")?;
        self.without(&single, || {
            refuse("single-0 (no log directory has it, but Kafka checkpointed offset 30)")?;
            fs::create_dir(&single)?;
            refuse("single-0 has no segment")
        })?;
        self.without(&self.log(&[2], "missing")?, || refuse("no other in-sync replica"))?;
        // The logs no longer have the ID of the znode, as after a controller has assigned a new one.
        for node in [1, 2] {
            fs::write(
                self.log(&[node], "new-id")?.join("partition.metadata"),
                format!("version: 0\ntopic_id: {OTHER_ID}"),
            )?;
        }
        for line in refuse("KAFKA-14190")?.lines() {
            if let Some(command) =
                line.split_once("records with: ").and_then(|(_, rest)| rest.split(';').next())
            {
                ensure!(Command::new("sh").args(["-c", command]).status()?.success(), "{command}");
            }
        }
        Ok(())
    }

    /// Returns the mode, owner, modification time and hash of each of Kafka's files.
    fn kafka_files(&self) -> Result<BTreeMap<PathBuf, String>> {
        let (mut files, mut dirs) =
            (BTreeMap::new(), vec![self.path("disks"), self.other_disk.path().to_owned()]);
        while let Some(dir) = dirs.pop() {
            for entry in fs::read_dir(dir)? {
                let (path, mut hash) = (entry?.path(), DefaultHasher::new());
                let stat = fs::symlink_metadata(&path)?;
                if stat.is_file() {
                    fs::read(&path)?.hash(&mut hash);
                    files.insert(
                        path,
                        format!(
                            "{:o} {} {:?} {:x}",
                            stat.mode(),
                            stat.uid(),
                            stat.modified()?,
                            hash.finish()
                        ),
                    );
                } else if stat.is_dir() && path.extension().is_none_or(|extension| extension != "trial") {
                    dirs.push(path);
                }
            }
        }
        Ok(files)
    }

    /// Runs a trial whose recovery truncates a segment that it shares with Kafka.
    fn check_trial(&mut self) -> Result<()> {
        let shared = segment(&self.log(&[1], "torn")?, 0);
        let original = fs::read(&shared)?;
        append(&shared, "corrupt")?;
        let before = self.kafka_files()?;
        self.migrate("--trial", 0, "The trial is ready")?;
        ensure!(fs::metadata(&shared)?.nlink() == 2, "the segment is not shared");
        for disk in ["1a", "1b"] {
            fs::write(self.path(&format!("disks/{disk}.trial/recovery-point-offset-checkpoint")), "0\n0\n")?;
        }
        self.cluster.start_kastle_with([1, 2], "trial.kastle.properties")?;
        ensure!(fs::metadata(&shared)?.nlink() == 1, "recovery did not change the segment");
        self.produce("linked")?;
        self.await_count("linked", RECORDS + 10)?;
        self.cluster.client("topics delete doomed")?;
        self.migrate("end-trial --shutdown-timeout 0", 1, "the trial is running")?;
        self.cluster.stop_all()?;
        self.migrate("end-trial", 0, "removed")?;
        assert_eq!(self.kafka_files()?, before);
        Ok(fs::write(&shared, original)?)
    }

    fn check_kastle(&mut self) -> Result<()> {
        self.cluster.start_kastle([1, 2])?;
        for topic in REPLICATED.into_iter().chain(["single"]) {
            self.await_count(topic, RECORDS)?;
        }
        await_in_sync(&self.cluster.bootstrap(), "missing")?;
        self.produce("linked")?;
        self.cluster.client("topics delete doomed --purge")?;
        eventually(TIMEOUT, || {
            ensure!(
                fs::read_dir(self.path("disks/doomed"))?.next().is_none(),
                "the linked log is not deleted"
            );
            Ok(())
        })?;
        let output = self.migrate("verify", 0, "/00000000000000000030.log.damaged (4 bytes, truncated)")?;
        ensure!(!output.contains("warning ") && !output.contains("only its files"), "{output}");
        self.cluster.stop_all()?;
        self.without(&segment(&self.log(&[1, 2], "single")?, 10), || {
            self.migrate("verify", 1, "10.log is missing")
        })?;
        // The node starts while a disk is not mounted, and leaves that partition to the other replica.
        let [target, aside] = ["linked", "aside"].map(|name| self.other_disk.path().join(name));
        fs::rename(&target, &aside)?;
        fs::create_dir(&target)?;
        self.cluster.start_kastle([1, 2])?;
        self.await_count("single", RECORDS)?;
        self.migrate("verify", 1, "does not lead to the log")?;
        let log = self.cluster.node(1).log();
        ensure!(log.contains("does not lead to the log"), "{log}");
        self.cluster.stop_all()?;
        Ok(fs::rename(aside, target)?)
    }
}

fn segment(log: &Path, base: i64) -> PathBuf {
    log.join(format!("{base:020}.log"))
}

fn append(file: &Path, text: &str) -> Result<()> {
    Ok(std::io::Write::write_all(&mut fs::File::options().append(true).open(file)?, text.as_bytes())?)
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn cluster_with_a_history_keeps_its_records_or_is_refused() -> Result<()> {
    let mut history = History::new(Kafka::find_3()?)?;
    history.fill_and_crash()?;
    history.add_history()?;
    // An import is refused until the sessions of the killed brokers have expired.
    eventually(TIMEOUT, || history.migrate("import --dry-run --to unused", 0, ""))?;
    let id_file = history.log(&[1], "lost-id")?.join("partition.metadata");
    let id = fs::read_to_string(&id_file)?;
    history.check_refusals()?;
    history.check_trial()?;
    history.migrate("--yes", 0, "missing-0 (no log directory has it")?;
    history.check_kastle()?;
    assert_eq!(fs::read_to_string(&id_file)?, id);

    // Kafka does not start with foreign directories. Removing them also shows that Kastle left them alone.
    for name in ["lost+found", "notes.to-delete"] {
        fs::remove_dir_all(history.path("disks/1b").join(name))?;
    }
    history.migrate("rollback", 0, "Rolled back")?;
    history.cluster.start_all_kafka()?;
    history.await_count("linked", RECORDS + 10)?;
    ["lost-id", "new-id", "short-id", "missing", "torn", "single"]
        .iter()
        .try_for_each(|topic| history.await_count(topic, RECORDS))
}
