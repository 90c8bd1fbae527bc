//! Copies a log directory for a trial.
//!
//! The copy contains no symbolic link, so nothing in it leads back to Kafka's files. Closed, fully committed
//! segments are hard links where possible, and take no disk space. Kastle copies such a file before it changes
//! it. Kafka does not, so the copy lists them, and a trial refuses to start once Kafka has changed one.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use disk::{Disk, RealDisk, write_atomically};
use log::dirs::identity::LOCK;
use log::dirs::log_dir::DirName;
use model::Offset;

use crate::inventory::{INVENTORY_FILE, Inventory, segment_base};
use crate::journal::JOURNAL;

/// The list of hard links in a trial directory, with the lines `INODE SIZE MTIME PATH`. It also identifies the
/// directory as a trial copy.
pub const SHARED_SEGMENTS: &str = "kastle-trial.shared";
/// Files that are not copied: the lock and the migration's own state.
const EXCLUDED_FILES: [&str; 4] = [LOCK, JOURNAL, INVENTORY_FILE, SHARED_SEGMENTS];

/// A file to copy.
struct SourceFile {
    /// Its path relative to the log directory.
    name: PathBuf,
    /// The metadata of the file, or of its target if it is a symbolic link.
    metadata: Metadata,
    may_share: bool,
}

/// Copies the log directory `from`, whose content is `inventory`, to the new directory `to`.
pub fn copy_log_dir(from: &Path, inventory: &Inventory, to: &Path) -> io::Result<()> {
    if let Some(cause) = inventory.unreadable.values().next() {
        return Err(io::Error::other(cause.clone()));
    }
    fs::create_dir_all(to)?;
    // The next trial must recognize an interrupted copy too.
    fs::write(to.join(SHARED_SEGMENTS), "")?;
    let mut files = list_files(from, Path::new(""), Offset::ZERO)?;
    for entry in RealDisk.list(from)? {
        let committed = match DirName::parse(&entry.name) {
            DirName::Current(partition) if entry.is_dir => inventory.checkpointed(&partition).high_watermark,
            DirName::Metadata => None,
            _ => continue,
        };
        fs::create_dir(to.join(&entry.name))?;
        keep_owner(&fs::metadata(from.join(&entry.name))?, &to.join(&entry.name));
        files.extend(list_files(from, Path::new(&entry.name), committed.unwrap_or_default())?);
    }
    let (mut shared, mut copied) = (String::new(), Vec::new());
    for file in &files {
        // A hard link fails on another file system, and for another user's file.
        let link = || fs::hard_link(fs::canonicalize(from.join(&file.name))?, to.join(&file.name));
        if file.may_share && link().is_ok() {
            shared.push_str(&format!("{} {}\n", fingerprint(&file.metadata), file.name.display()));
        } else {
            copied.push(file);
        }
    }
    let (needed, free) =
        (copied.iter().map(|file| file.metadata.len()).sum::<u64>(), RealDisk.free_bytes(to)?);
    if needed > free {
        let message = format!(
            "the trial must copy {} MiB, but only {} MiB are free; closed segments need no copy if they are on the \
             same file system as the trial directory",
            needed.div_ceil(1 << 20),
            free >> 20
        );
        return Err(io::Error::new(io::ErrorKind::StorageFull, message));
    }
    for file in copied {
        let target = to.join(&file.name);
        fs::copy(from.join(&file.name), &target)?;
        // Retention uses the modification time of a segment without timestamps.
        File::open(&target)?.set_modified(file.metadata.modified()?)?;
        keep_owner(&file.metadata, &target);
    }
    write_atomically(&RealDisk, &to.join(SHARED_SEGMENTS), shared.as_bytes())
}

/// Returns a segment of the log directory `dir` that Kafka has changed since a trial linked it.
pub fn changed_trial_segment(dir: &Path) -> io::Result<Option<PathBuf>> {
    let list = match fs::read_to_string(dir.join(SHARED_SEGMENTS)) {
        // The node reports a directory that it cannot read.
        Err(_) if !dir.join(SHARED_SEGMENTS).exists() => return Ok(None),
        list => list?,
    };
    let changed = |line: &str| {
        let (then, name) = line.rsplit_once(' ')?;
        let now = fingerprint(&fs::metadata(dir.join(name)).ok()?);
        // A file with another inode is the trial's own copy.
        (now != then && now.split(' ').next() == then.split(' ').next()).then(|| dir.join(name))
    };
    Ok(list.lines().find_map(changed))
}

fn fingerprint(metadata: &Metadata) -> String {
    format!("{} {} {}.{}", metadata.ino(), metadata.len(), metadata.mtime(), metadata.mtime_nsec())
}

/// Lists the regular files in `root/dir`. Segments that end at or below `committed` may be shared.
fn list_files(root: &Path, dir: &Path, committed: Offset) -> io::Result<Vec<SourceFile>> {
    let entries = RealDisk.list(&root.join(dir))?;
    let bases = entries.iter().filter_map(|entry| segment_base(&entry.name));
    let shared_end = bases.filter(|base| *base <= committed).max().unwrap_or_default();
    let mut files = Vec::new();
    for entry in entries.iter().filter(|entry| !EXCLUDED_FILES.contains(&entry.name.as_str())) {
        let name = dir.join(&entry.name);
        match fs::metadata(root.join(&name)) {
            Ok(metadata) if metadata.is_file() => {
                let may_share = segment_base(&entry.name).is_some_and(|base| base < shared_end);
                files.push(SourceFile { name, metadata, may_share });
            }
            // The inventory has reported every dangling link that belongs to a log.
            Err(error) if !entry.is_link => return Err(error),
            _ => {}
        }
    }
    Ok(files)
}

/// Gives a copy the owner of its original. Only root can, and any other user owns the copy already.
fn keep_owner(original: &Metadata, copy: &Path) {
    let _ = chown(copy, Some(original.uid()), Some(original.gid()));
}
