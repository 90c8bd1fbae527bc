//! Checks that a node's directories can be written, by this command and by the user that will run Kastle.
//!
//! That user is taken to be the owner of the log directory. Root passes every access check, so for root the mode bits
//! are read instead.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use model::NodeId;
use rustix::fs::{Access, access};
use rustix::io::Errno;

use super::refusal;
use crate::{Finding, KafkaNode};

/// The depth of a log directory: partition directories and their files.
const DEPTH: usize = 2;

/// Reports the first unusable path in each directory. `stores` are files that the node must read.
pub(super) fn check(id: NodeId, old: &KafkaNode, stores: &[PathBuf]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for dir in old.all_dirs() {
        if let Some((path, cause)) = find_unwritable(&dir, DEPTH) {
            let remedy = "correct its owner or mode, or run this command as the user that runs Kafka";
            findings.push(refusal(id, format!("cannot write {}: {cause}", path.display()), remedy));
        }
    }
    let new = old.new_file();
    let parent = new.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if let Err(cause) = access(parent, Access::WRITE_OK) {
        let remedy = "pass a copy of the file in a directory that this user can write";
        findings.push(Finding::blocker(
            format!("node {id}"),
            format!("cannot create {}: {cause}", new.display()),
            remedy,
        ));
    }
    let owner = fs::metadata(&old.metadata_dir).map_or(0, |metadata| metadata.uid());
    let is_private =
        |file: &&PathBuf| fs::metadata(file).is_ok_and(|it| it.uid() != owner && it.mode() & 0o044 == 0);
    for file in stores.iter().filter(|file| owner != 0 && is_private(file)) {
        let description =
            format!("user {owner}, who owns its log directory, may not read {}", file.display());
        findings.push(Finding::warning(
            format!("node {id}"),
            description,
            "let the user that runs Kastle read it",
        ));
    }
    findings
}

fn find_unwritable(path: &Path, depth: usize) -> Option<(PathBuf, Errno)> {
    // A running broker deletes files at any time, and other checks report a missing directory.
    let metadata = fs::metadata(path).ok()?;
    let (needed, bits) = match metadata.is_dir() {
        true => (Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK, 0o700),
        false => (Access::READ_OK | Access::WRITE_OK, 0o600),
    };
    let denies_owner =
        rustix::process::geteuid().is_root() && metadata.uid() != 0 && metadata.mode() & bits != bits;
    match if denies_owner { Err(Errno::ACCESS) } else { access(path, needed) } {
        Ok(()) | Err(Errno::NOENT) => {}
        Err(cause) => return Some((path.to_owned(), cause)),
    }
    let below = depth.checked_sub(1).filter(|_| metadata.is_dir())?;
    let mut entries = fs::read_dir(path).ok()?.flatten();
    entries.find_map(|entry| {
        // Entries such as lost+found belong to others, and the node does not use them.
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_partition = name.rsplit_once('-').is_some_and(|(_, index)| index.parse::<u32>().is_ok());
        let is_used = match depth {
            DEPTH => is_partition || name == log::dirs::identity::LOCK,
            _ => name.ends_with(".log") || name.ends_with("index"),
        };
        if is_used { find_unwritable(&entry.path(), below) } else { None }
    })
}
