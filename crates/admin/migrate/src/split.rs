//! Splits a combined node into a broker and a controller process with the same node ID, and merges them again.
//!
//! Kafka's and Kastle's voters cannot form one quorum, so the controller stays with Kafka while the broker runs
//! Kastle. The voter keeps its log, its vote and its directory ID, so the quorum sees only a restart.
//!
//! ```text
//! METADATA-DIR/__cluster_metadata.controller/   the controller's directory, with the voter's log
//! METADATA-DIR/__cluster_metadata-0/            the broker's copy of the log
//! ```
//!
//! The copy has an invalid `quorum-state`, on which a combined Kafka or Kastle process fails before it can vote.

use std::io;
use std::path::{Path, PathBuf};

use disk::{Disk, read_file, write_atomically};
use log::dirs::identity::META_PROPERTIES;

use crate::node::KafkaNode;
use crate::rewrite::{self, PropertyChange};

pub(crate) const CONTROLLER_DIR: &str = "__cluster_metadata.controller";
const METADATA_LOG: &str = "__cluster_metadata-0";
const VOTE_FILE: &str = "quorum-state";
const NO_VOTE: &str = "NotAVoter: this node is split for a live migration; run `kastle migrate status`\n";
/// The files beside the log that a controller reads.
const COPIED: [&str; 2] = [META_PROPERTIES, "bootstrap.checkpoint"];
/// Both are small, unless a cluster was formatted with many SCRAM users.
const COPIED_BYTES_MAX: u64 = 64 << 20;

/// Returns the directory of the controller process of a node with this metadata log directory.
pub fn controller_dir(metadata_dir: &Path) -> PathBuf {
    metadata_dir.join(CONTROLLER_DIR)
}

/// Returns the path of Kafka's file for the controller process: `NAME.controller.properties`. `file` is the
/// node's file for Kafka or for Kastle.
pub fn controller_file(file: &Path) -> PathBuf {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let stem = name.strip_suffix(".kastle.properties").or(name.strip_suffix(".properties")).unwrap_or(&name);
    file.with_file_name(format!("{stem}.controller.properties"))
}

/// Whether the node with this metadata log directory is split.
pub fn is_split(disk: &dyn Disk, metadata_dir: &Path) -> bool {
    disk.exists(&controller_dir(metadata_dir)).unwrap_or(false)
}

/// Whether `node` is the controller process of a split node.
pub fn is_split_controller(node: &KafkaNode) -> bool {
    node.metadata_dir.ends_with(CONTROLLER_DIR)
}

/// Splits the stopped `node`. Idempotent, also while its controller process already runs.
pub(crate) fn split(disk: &dyn Disk, node: &KafkaNode) -> io::Result<()> {
    let (outer, inner) = (&node.metadata_dir, controller_dir(&node.metadata_dir));
    move_voter(disk, outer, &inner)?;
    let heading = format!(
        "Written by `kastle migrate join` from {}.\nIt runs only the controller of that node, with Kafka.",
        node.file.display()
    );
    let absolute = std::path::absolute(&inner)?;
    let text = rewrite::rewrite(&node.bytes, &heading, &controller_changes(node, &absolute));
    let file = controller_file(&node.file);
    rewrite::write(disk, &node.file, &file, &text)
}

fn move_voter(disk: &dyn Disk, outer: &Path, inner: &Path) -> io::Result<()> {
    let log = outer.join(METADATA_LOG);
    if is_copy(disk, &log)? {
        return Ok(());
    }
    if !disk.exists(&inner.join(METADATA_LOG))? {
        disk.create_dir_all(inner)?;
        for name in COPIED {
            if disk.exists(&outer.join(name))? {
                write_atomically(
                    disk,
                    &inner.join(name),
                    &read_file(disk, &outer.join(name), COPIED_BYTES_MAX)?,
                )?;
            }
        }
        disk.sync_dir(outer)?;
        disk.rename(&log, &inner.join(METADATA_LOG))?;
        disk.sync_dir(inner)?;
    }
    disk.create_dir_all(&log)?;
    disk.sync_dir(outer)?;
    write_atomically(disk, &log.join(VOTE_FILE), NO_VOTE.as_bytes())
}

/// Returns the voter's log to the node with the configuration `file`, and deletes the controller's directory. Both
/// processes must be stopped. Idempotent.
pub fn merge(disk: &dyn Disk, metadata_dir: &Path, file: &Path) -> io::Result<()> {
    let inner = controller_dir(metadata_dir);
    return_voter(disk, metadata_dir, &inner)?;
    let kafka_file = controller_file(file);
    for file in [kafka_file.with_extension("kastle.properties"), kafka_file] {
        // A node's user often cannot write to the directory of its configuration, and the files are harmless.
        drop(disk.remove_file(&file));
    }
    Ok(())
}

fn return_voter(disk: &dyn Disk, outer: &Path, inner: &Path) -> io::Result<()> {
    let (log, voter_log) = (outer.join(METADATA_LOG), inner.join(METADATA_LOG));
    if disk.exists(&voter_log)? {
        if disk.exists(&log.join(VOTE_FILE))? && !is_copy(disk, &log)? {
            let cause = format!(
                "{} is a voter's log too; move the one that is not in use to another place",
                log.display()
            );
            return Err(io::Error::other(cause));
        }
        if disk.exists(&log)? {
            disk.remove_dir_all(&log)?;
        }
        disk.rename(&voter_log, &log)?;
        disk.sync_dir(outer)?;
    }
    if disk.exists(inner)? {
        disk.remove_dir_all(inner)?;
    }
    disk.sync_dir(outer)
}

/// Whether the metadata log in `log` is the copy of a split node's broker.
fn is_copy(disk: &dyn Disk, log: &Path) -> io::Result<bool> {
    let vote = log.join(VOTE_FILE);
    Ok(disk.exists(&vote)? && read_file(disk, &vote, COPIED_BYTES_MAX)? == NO_VOTE.as_bytes())
}

/// Returns the changes that leave only the controller of a combined node, with its log in `dir`.
fn controller_changes(node: &KafkaNode, dir: &Path) -> Vec<PropertyChange> {
    const ONLY: &str = "the broker runs in another process";
    const OWN: &str = "two processes cannot lock one directory";
    let names = node.list("controller.listener.names");
    let is_controller_listener = |listener: &String| {
        let name = listener.split("://").next().unwrap_or_default();
        names.iter().any(|controller| controller.eq_ignore_ascii_case(name))
    };
    let dir = dir.display().to_string();
    let mut changes = vec![
        PropertyChange::set("process.roles", "controller", ONLY),
        PropertyChange::set("log.dirs", &dir, OWN),
        PropertyChange::set("metadata.log.dir", &dir, OWN),
        PropertyChange::remove("log.dir", OWN),
        PropertyChange::remove("cordoned.log.dirs", ONLY),
    ];
    for key in ["listeners", "advertised.listeners", "early.start.listeners"] {
        let kept: Vec<String> = node.list(key).into_iter().filter(is_controller_listener).collect();
        changes.push(match kept.is_empty() {
            true => PropertyChange::remove(key, ONLY),
            false => PropertyChange::set(key, kept.join(","), ONLY),
        });
    }
    changes
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use disk::{Disk, MemDisk, read_file, write_atomically};

    use super::{is_split, merge, split};
    use crate::node::KafkaNode;

    const VOTE: &str = "/d/__cluster_metadata-0/quorum-state";

    fn combined() -> (MemDisk, KafkaNode) {
        let disk = MemDisk::new();
        for dir in ["/d/__cluster_metadata-0", "/e"] {
            disk.create_dir_all(Path::new(dir)).expect("memory");
        }
        for (path, text) in [("/d/meta.properties", "meta"), (VOTE, "the vote")] {
            write_atomically(&disk, Path::new(path), text.as_bytes()).expect("memory");
        }
        let text = "process.roles=broker,controller\nnode.id=1\nlog.dir=/d\ncontroller.listener.names=c\n\
                    listeners=A://:1, C://:2\nadvertised.listeners=A://h:1\n";
        (disk, KafkaNode::from_bytes(Path::new("/e/s.properties"), text.into()).expect("a valid file"))
    }

    fn text(disk: &MemDisk, path: &str) -> String {
        String::from_utf8(read_file(disk, Path::new(path), 1 << 20).expect("the file exists")).expect("text")
    }

    #[test]
    fn the_voter_moves_to_its_own_directory_and_back() {
        let (disk, node) = combined();
        for _ in 0..2 {
            split(&disk, &node).expect("memory");
            assert_eq!(
                text(&disk, "/d/__cluster_metadata.controller/__cluster_metadata-0/quorum-state"),
                "the vote"
            );
            assert_eq!(text(&disk, "/d/__cluster_metadata.controller/meta.properties"), "meta");
            assert!(text(&disk, VOTE).starts_with("NotAVoter"));
        }
        let controller =
            KafkaNode::read(&disk, Path::new("/e/s.controller.properties")).expect("a valid file");
        assert_eq!((controller.is_broker, controller.is_controller), (false, true));
        assert_eq!(controller.all_dirs(), [Path::new("/d/__cluster_metadata.controller")]);
        assert_eq!(
            (controller.value("listeners"), controller.value("advertised.listeners")),
            (Some("C://:2"), None)
        );
        for _ in 0..2 {
            merge(&disk, Path::new("/d"), Path::new("/e/s.kastle.properties")).expect("memory");
            assert_eq!((text(&disk, VOTE).as_str(), is_split(&disk, Path::new("/d"))), ("the vote", false));
        }
        assert_eq!(disk.list(Path::new("/e")).expect("memory").len(), 0);
    }

    #[test]
    fn a_merge_never_replaces_a_voters_log() {
        let (disk, _) = combined();
        disk.create_dir_all(Path::new("/d/__cluster_metadata.controller/__cluster_metadata-0"))
            .expect("memory");
        let error =
            merge(&disk, Path::new("/d"), Path::new("/e/s.properties")).expect_err("there are two logs");
        assert!(error.to_string().contains("is a voter's log too"), "{error}");
        assert_eq!(text(&disk, VOTE), "the vote");
    }
}
