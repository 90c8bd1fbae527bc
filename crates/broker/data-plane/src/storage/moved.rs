//! The on-disk state of a move between log directories, and its recovery at startup.
//!
//! The old log gets a `moved-away` marker before its copy is renamed, so startup can tell which of two logs
//! is current.

use std::io;
use std::path::Path;

use disk::Disk;
use log::dirs::log_dir::MOVED_AWAY;
use log::trash::{Disposal, Reason, Trash};
use log::{ClosedLog, Log, LogEnd};
use model::{Offset, TopicPartition, TrashCause};
use removal::Proposal;

/// The suffix of a future log's directory.
pub const FUTURE_SUFFIX: &str = "-future";

/// Marks a log as about to be replaced by its copy.
pub fn mark(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk::write_atomically(disk, &dir.join(MOVED_AWAY), b"")
}

/// Returns the one of two directories of a partition that was replaced by the other, if exactly one is marked.
pub fn replaced<'a>(disk: &dyn Disk, one: &'a Path, other: &'a Path) -> io::Result<Option<&'a Path>> {
    let was_moved = |dir: &Path| disk.exists(&dir.join(MOVED_AWAY));
    Ok(match (was_moved(one)?, was_moved(other)?) {
        (true, false) => Some(one),
        (false, true) => Some(other),
        _ => None,
    })
}

/// Returns the disposal of a log that its copy has replaced. The copy has every batch of this very log, so neither
/// compaction nor the other replicas matter.
pub fn disposal_of_replaced(is_empty: bool) -> Disposal {
    Proposal::Moved { is_empty, is_compacted: false, is_under_replicated: false }.disposal()
}

/// Returns the disposal of a log whose copy has replaced it, but cannot be opened or lacks records.
pub fn disposal_after_failed_swap() -> Disposal {
    Disposal::Trash(Reason::new(TrashCause::Stray, "its copy in another log directory is unusable"))
}

/// Whether `current` has the offsets of the other log of its move, in `dir`. It may be damaged, or restored from a backup.
pub fn is_redundant(disk: &dyn Disk, dir: &Path, current: &Log) -> bool {
    !current.is_damaged()
        && !current.lacks_oldest_segments()
        && LogEnd::read(disk, dir, Offset::new(i64::MAX)).is_ok_and(|end| end.offset <= current.end_offset())
}

/// Moves a future log whose original is unavailable or incomplete to the trash, because it may be the only copy.
pub fn retain_future(
    disk: &dyn Disk,
    trash: &Trash,
    partition: &TopicPartition,
    dir: &Path,
) -> io::Result<()> {
    let reason =
        Reason::new(TrashCause::Stray, "it is a partial copy of a log that is unavailable or incomplete");
    let is_empty = disk.list(dir).is_ok_and(|files| files.is_empty());
    match (Proposal::Other { is_empty, reason: &reason }).disposal() {
        Disposal::Erase(_) => trash.remove_obsolete(dir),
        disposal @ Disposal::Trash(_) => {
            trash.dispose_log(partition, ClosedLog::Dir(dir.to_owned()), &disposal).map(drop)
        }
    }
}

/// Removes the marker from a log whose copy never replaced it.
pub fn unmark(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let marker = dir.join(MOVED_AWAY);
    // A link whose target is inaccessible is reported when its log is opened.
    if disk.resolve(dir).is_ok() && disk.exists(&marker)? { disk.remove_file(&marker) } else { Ok(()) }
}
