//! A trial migration: a second copy of the cluster, in disposable directories.
//!
//! Each log directory gets a sibling, `NAME.trial`, with the same records; see [`crate::trial_copy`]. Kastle reads,
//! writes, compacts and deletes there, and Kafka's files are unchanged.

use std::path::{Path, PathBuf};
use std::{fs, io};

use config::Properties;
use disk::{Disk, RealDisk};
use log::dirs::identity::LOCK;
use node_setup::format::random_id;

use crate::migration::{OfflineMigrationError, io as at, read_nodes, remove};
use crate::node::KafkaNode;
use crate::rewrite::{self, PropertyChange, rewrite};
use crate::trial_copy::{SHARED_SEGMENTS, copy_log_dir};

/// The suffix of trial directories.
const SUFFIX: &str = ".trial";

/// Creates the trial directories and a configuration file for each node, replacing any earlier trial. Returns
/// the files, which are migrated like any others.
pub fn prepare_trial(
    files: &[PathBuf],
    progress: &mut dyn FnMut(String),
) -> Result<Vec<PathBuf>, OfflineMigrationError> {
    let configs = read_configs(files)?;
    let locks = configs.iter().flat_map(KafkaNode::all_dirs).map(|dir| dir.join(LOCK));
    let new_locks: Vec<PathBuf> = locks.filter(|lock| !lock.exists()).collect();
    // Hold the directory locks while copying.
    let nodes = read_nodes(&RealDisk, files, &mut random_id)?;
    let mut copy = || -> Result<Vec<PathBuf>, OfflineMigrationError> {
        for node in &nodes {
            for dir in &node.directories.all {
                let to = trial_dir(&dir.path);
                if to.exists() {
                    remove_trial_dir(&to, &configs).map_err(at(&to))?;
                }
                // A partial copy may have filled the disk.
                let copied = copy_log_dir(&dir.path, &dir.inventory, &to);
                copied.inspect_err(|_| drop(fs::remove_dir_all(&to))).map_err(at(&to))?;
                progress(format!("node {}: created {}", node.directories.node, to.display()));
            }
        }
        nodes.iter().map(|node| write_file(&node.old)).collect()
    };
    let trials = copy();
    new_locks.iter().try_for_each(|lock| remove(&RealDisk, lock))?;
    trials
}

fn read_configs(files: &[PathBuf]) -> Result<Vec<KafkaNode>, OfflineMigrationError> {
    Ok(files.iter().map(|file| KafkaNode::read(&RealDisk, file)).collect::<Result<_, _>>()?)
}

/// Deletes a trial directory, unless no trial created it, the trial is running, or it has files that `nodes` use.
fn remove_trial_dir(dir: &Path, nodes: &[KafkaNode]) -> io::Result<()> {
    let resolved = fs::canonicalize(dir)?;
    for used in nodes.iter().flat_map(KafkaNode::all_dirs) {
        let links = RealDisk.list(&used).unwrap_or_default().into_iter().filter(|entry| entry.is_link);
        let mut paths = links.map(|entry| used.join(entry.name)).chain([used.clone()]);
        if let Some(path) =
            paths.find(|path| fs::canonicalize(path).is_ok_and(|it| it.starts_with(&resolved)))
        {
            let message = format!(
                "it is not a trial directory, because it holds Kafka's {}; rename it",
                path.display()
            );
            return Err(io::Error::other(message));
        }
    }
    if !dir.join(SHARED_SEGMENTS).try_exists()? && fs::read_dir(dir)?.next().is_some() {
        let message =
            format!("it is not a trial directory, because it has no {SHARED_SEGMENTS}; move it elsewhere");
        return Err(io::Error::other(message));
    }
    let _lock = RealDisk.lock(&dir.join(LOCK)).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => io::Error::other("the trial is running; stop its nodes first"),
        _ => error,
    })?;
    fs::remove_dir_all(dir)
}

/// Returns the existing trial directories of these nodes.
pub fn trial_dirs(files: &[PathBuf]) -> Result<Vec<PathBuf>, OfflineMigrationError> {
    let mut dirs = Vec::new();
    for file in files {
        dirs.extend(existing_trial_dirs(&KafkaNode::read(&RealDisk, file)?));
    }
    Ok(dirs)
}

fn existing_trial_dirs(node: &KafkaNode) -> Vec<PathBuf> {
    node.all_dirs().iter().map(|dir| trial_dir(dir)).filter(|dir| dir.exists()).collect()
}

/// Deletes the trial directories and files of these nodes.
pub fn end_trial(files: &[PathBuf], progress: &mut dyn FnMut(String)) -> Result<(), OfflineMigrationError> {
    let nodes = read_configs(files)?;
    for node in &nodes {
        for dir in existing_trial_dirs(node) {
            remove_trial_dir(&dir, &nodes).map_err(at(&dir))?;
            progress(format!("removed {}", dir.display()));
        }
        let trial = trial_file(node);
        remove(&RealDisk, &trial.with_extension("kastle.properties"))?;
        remove(&RealDisk, &trial.with_extension("kastle.hold"))?;
        remove(&RealDisk, &trial)?;
    }
    Ok(())
}

fn trial_dir(dir: &Path) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_owned();
    name.push(SUFFIX);
    dir.with_file_name(name)
}

fn trial_file(node: &KafkaNode) -> PathBuf {
    let name = node.file.file_name().unwrap_or_default().to_string_lossy();
    let stem = name.strip_suffix(".properties").unwrap_or(&name);
    node.file.with_file_name(format!("{stem}{SUFFIX}.properties"))
}

fn write_file(node: &KafkaNode) -> Result<PathBuf, OfflineMigrationError> {
    let reason = "a disposable copy";
    let dirs: Vec<String> = node.log_dirs.iter().map(|dir| trial_dir(dir).display().to_string()).collect();
    let mut changes = vec![
        PropertyChange::remove("log.dir", reason),
        PropertyChange::set("log.dirs", dirs.join(","), reason),
    ];
    if node.value("metadata.log.dir").is_some() {
        changes.push(PropertyChange::set(
            "metadata.log.dir",
            trial_dir(&node.metadata_dir).display().to_string(),
            reason,
        ));
    }
    let path = trial_file(node);
    let text = rewrite(&node.bytes, "Written by `kastle migrate` for a trial.", &changes);
    rewrite::write(&RealDisk, &node.file, &path, &text).map_err(at(&path))?;
    assert!(Properties::parse("", &text).is_ok(), "a rewritten file is valid");
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, symlink};
    use std::path::Path;

    use disk::RealDisk;

    use super::{end_trial, prepare_trial};
    use crate::changed_trial_segment;
    use crate::node::KafkaNode;

    fn links(path: &Path) -> u64 {
        fs::metadata(path).expect("it is there").nlink()
    }

    #[test]
    fn trial_links_committed_segments_and_is_fully_removed() {
        let temp_dir = tempfile::tempdir().expect("a directory");
        let (dir, file) = (temp_dir.path().join("data"), temp_dir.path().join("s.properties"));
        let log = dir.join("orders-0");
        fs::create_dir_all(&log).expect("a directory");
        fs::write(&file, format!("broker.id=1\nlog.dirs={}\n", dir.display())).expect("a file");
        fs::write(dir.join("meta.properties"), "version=0\nbroker.id=1\ncluster.id=abc\n").expect("a file");
        fs::write(dir.join("replication-offset-checkpoint"), "0\n1\norders 0 25\n").expect("a file");
        for base in [0, 10, 20, 30] {
            fs::write(log.join(format!("{base:020}.log")), b"records").expect("a file");
            fs::write(log.join(format!("{base:020}.index")), b"").expect("a file");
        }
        for _ in 0..2 {
            let trials = prepare_trial(std::slice::from_ref(&file), &mut |_| {}).expect("the disk has space");
            assert_eq!(trials, [temp_dir.path().join("s.trial.properties")]);
            let trial = KafkaNode::read(&RealDisk, &trials[0]).expect("a valid file");
            assert_eq!(trial.log_dirs, [temp_dir.path().join("data.trial")]);
            // The third segment contains the high watermark, and the last may still grow.
            let shared = [0, 10, 20, 30].map(|base| {
                links(&temp_dir.path().join("data.trial/orders-0").join(format!("{base:020}.log"))) == 2
            });
            assert_eq!(shared, [true, true, false, false]);
        }
        end_trial(std::slice::from_ref(&file), &mut |_| {}).expect("it ends");
        let left: Vec<_> =
            fs::read_dir(temp_dir.path()).expect("readable").map(|it| it.expect("one").file_name()).collect();
        assert_eq!(left.len(), 2, "{left:?}");
        assert_eq!(links(&log.join("00000000000000000000.log")), 1);
    }

    #[test]
    fn trial_removes_only_a_directory_that_a_trial_created() {
        let temp_dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| temp_dir.path().join(name);
        let files = [path("s.properties")];
        for dir in ["data", "data.trial/backup"] {
            fs::create_dir_all(path(dir)).expect("a directory");
        }
        fs::write(&files[0], format!("broker.id=1\nlog.dirs={}\n", path("data").display())).expect("a file");
        fs::write(path("data/meta.properties"), "version=0\nbroker.id=1\ncluster.id=abc\n").expect("a file");
        for result in [prepare_trial(&files, &mut |_| {}).map(drop), end_trial(&files, &mut |_| {})] {
            let error = result.expect_err("no trial created it").to_string();
            assert!(error.contains("not a trial directory") && path("data.trial/backup").exists(), "{error}");
        }
        // Release 0.4 writes this file too.
        fs::write(path("data.trial/kastle-trial.shared"), "").expect("a file");
        prepare_trial(&files, &mut |_| {}).expect("it is a trial copy");
        assert!(!path("data.trial/backup").exists());
    }

    #[test]
    fn trial_has_no_link_to_kafkas_files_and_notices_when_kafka_changes_a_shared_one() {
        let temp_dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| temp_dir.path().join(name);
        let segment = |dir: &str, base: i64| path(dir).join(format!("{base:020}.log"));
        let files = [path("s.properties")];
        for dir in ["data/lost+found/deep", "disk2"] {
            fs::create_dir_all(path(dir)).expect("a directory");
        }
        fs::write(&files[0], format!("broker.id=1\nlog.dirs={}\n", path("data").display())).expect("a file");
        fs::write(path("data/meta.properties"), "version=0\nbroker.id=1\ncluster.id=abc\n").expect("a file");
        fs::write(path("data/replication-offset-checkpoint"), "0\n1\nt 0 10\n").expect("a file");
        for file in [path("archived"), segment("disk2", 10)] {
            fs::write(file, "records").expect("a file");
        }
        symlink("../archived", segment("disk2", 0)).expect("a link");
        symlink("../disk2", path("data/t-0")).expect("a link");
        prepare_trial(&files, &mut |_| {}).expect("the disk has space");
        assert!(!path("data/.lock").exists());
        let copies = [path("data.trial/t-0"), segment("data.trial/t-0", 0), segment("data.trial/t-0", 10)];
        assert!(copies.iter().all(|copy| copy.exists() && !copy.is_symlink()));
        let changed = || changed_trial_segment(&path("data.trial")).expect("readable");
        assert_eq!((changed(), links(&path("archived"))), (None, 2));
        fs::write(path("archived"), "rec").expect("a file");
        assert_eq!(changed(), Some(segment("data.trial/t-0", 0)));

        // The operator has moved a partition into the directory.
        fs::remove_file(path("data/t-0"))
            .and_then(|()| symlink("../data.trial/t-0", path("data/t-0")))
            .expect("a link");
        let error = end_trial(&files, &mut |_| {}).expect_err("Kafka uses it").to_string();
        assert!(error.contains("it holds Kafka's") && path("data/t-0").exists(), "{error}");
    }
}
