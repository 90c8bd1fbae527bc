//! The directory of one log: its name and its creation.
//!
//! An operator may have moved the directory to another disk and left a symbolic link, which is followed as in
//! Kafka. Renaming it to `-delete` or `-stray` renames only the link. Deleting it deletes the log's files in
//! the target and then the link; the target directory and any other files in it remain.
//!
//! Invariants: a link that does not lead to the log is an error, never an empty log, and a log is never created
//! over existing files, or in the directory of a log whose name differs only in case.

use std::io;
use std::path::{Path, PathBuf};

use disk::Disk;
use disk::descriptors::is_exhausted;
use model::{DirectoryId, METADATA_TOPIC, PartitionIndex, TopicName, TopicPartition};

use crate::dirs::identity::META_PROPERTIES;
use crate::error::LogError;
use crate::segment::{LOG_SUFFIX, parse_name};
use crate::{epochs, partition_metadata, transactions};

/// The marker file in a log whose complete copy in another log directory is about to replace it.
pub const MOVED_AWAY: &str = "moved-away";
/// The file that lists the batches that a log must have.
pub const MANIFEST_FILE: &str = "kastle-manifest";
/// The file that announces the leader epochs and the gaps of unsynced batches.
pub const INTENTS_FILE: &str = "kastle-append-intents";
/// The file in which a log stores the end of its compacted range.
pub(crate) const COMPACTED_END_FILE: &str = "kastle-compacted-end";
/// The file in which a log stores the offset after its last removed tombstone or marker.
pub(crate) const TOMBSTONE_END_FILE: &str = "kastle-tombstone-end";
/// The file in which a log stores the leader epoch of its last restore in place.
pub(crate) const RESTORED_FILE: &str = "kastle-restored";
/// The file with the times at which late records were produced.
pub(crate) const ARRIVALS_FILE: &str = "kastle-arrivals";
/// The file that identifies the last batch that a log deleted.
pub(crate) const LAST_DELETED_BATCH_FILE: &str = "last-deleted-batch";
/// Stores the timestamp of the batch before the log start offset.
pub(crate) const LAST_DELETED_TIMESTAMP_FILE: &str = "last-deleted-timestamp";
/// The file that describes a trash entry.
pub(crate) const TRASH_ENTRY_FILE: &str = "kastle-trash-entry";
/// The topic in the name of a trash directory.
const TRASH_TOPIC: &str = "__kastle_trash";
/// The lowest partition in that name. No real topic has that many.
const TRASH_PARTITION_MIN: u32 = 1 << 30;
/// The topic in the name of the trash directory into which a rollback moves the directories that Kafka would reject.
pub const SET_ASIDE_TOPIC: &str = "__kastle_set_aside";
/// The file name limit of common file systems.
const NAME_BYTES_MAX: usize = 255;
/// The number of digits of the offset that starts the name of a segment or snapshot file.
const OFFSET_DIGITS: usize = 20;
/// The number of hexadecimal digits in the name of a future or deleted log. Kafka truncates only the topic.
const UNIQUE_ID_DIGITS: usize = 32;

/// The meaning of a directory's name in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirName {
    /// `TOPIC-PARTITION`: the log of a replica.
    Current(TopicPartition),
    /// `TOPIC-PARTITION.ID-future`: an unfinished copy from another log directory.
    Future(TopicPartition),
    /// `TOPIC-PARTITION.ID-delete`: a log that is scheduled for deletion.
    Delete,
    /// `TOPIC-PARTITION.ID-stray`: a log that is not assigned to the broker. An operator may choose any ID.
    Stray,
    /// A [trash](crate::trash) directory, which Kafka may have renamed to a stray log.
    Trash,
    /// The metadata log.
    Metadata,
    /// Anything else, such as `lost+found`.
    Other,
}

impl DirName {
    /// Parses a directory name.
    pub fn parse(name: &str) -> Self {
        let is_trash = |it: TopicPartition| match it.topic.as_str() {
            TRASH_TOPIC => it.partition.get().unsigned_abs() >= TRASH_PARTITION_MIN,
            topic => topic == SET_ASIDE_TOPIC,
        };
        match Self::parse_as_log(name) {
            Self::Other => Self::Other,
            _ if partition_of(name).is_some_and(is_trash) => Self::Trash,
            log => log,
        }
    }

    fn parse_as_log(name: &str) -> Self {
        if let Some(partition) = parse_partition(name) {
            let is_metadata = partition.topic.as_str() == METADATA_TOPIC;
            return if is_metadata { Self::Metadata } else { Self::Current(partition) };
        }
        let renamed = name
            .rsplit_once('.')
            .and_then(|(log, tail)| Some((parse_partition(log)?, tail.rsplit_once('-')?)));
        let is_unique_id =
            |id: &str| id.len() == UNIQUE_ID_DIGITS && id.bytes().all(|it| it.is_ascii_hexdigit());
        match renamed {
            Some((_, (id, "delete"))) if is_unique_id(id) => Self::Delete,
            Some((_, (_, "stray"))) => Self::Stray,
            Some((partition, (id, "future"))) if is_unique_id(id) => Self::Future(partition),
            _ => Self::Other,
        }
    }
}

/// Returns the partition in the name of a log, which may have suffixes after a dot.
pub fn partition_of(name: &str) -> Option<TopicPartition> {
    let stems = name.rmatch_indices('.').map(|(at, _)| &name[..at]);
    std::iter::once(name).chain(stems).find_map(parse_partition)
}

/// Returns `TOPIC-PARTITION.ID` with `suffix`, as Kafka names a log that is out of service. A long topic is truncated.
pub(crate) fn unique_name(partition: &TopicPartition, id: u128, suffix: &str) -> String {
    let (topic, tail) = (partition.topic.as_str(), format!("-{}.{id:032x}{suffix}", partition.partition));
    format!("{}{tail}", &topic[..topic.len().min(NAME_BYTES_MAX - tail.len())])
}

/// Returns the name of the trash directory in the log directory with this ID. Kafka rejects the same name in two.
pub(crate) fn trash_name(id: DirectoryId) -> String {
    format!("{TRASH_TOPIC}-{}", TRASH_PARTITION_MIN | crc32c::crc32c(id.to_string().as_bytes()) >> 2)
}

fn parse_partition(name: &str) -> Option<TopicPartition> {
    let (topic, partition) = name.rsplit_once('-')?;
    let is_number = partition.bytes().all(|byte| byte.is_ascii_digit());
    let partition = PartitionIndex::new(partition.parse().ok().filter(|_| is_number)?);
    Some(TopicPartition { topic: TopicName::new(topic).ok()?, partition })
}

/// Whether the formatted `log_dir` is on a case-insensitive file system, which is the default on macOS.
pub fn ignores_case(disk: &dyn Disk, log_dir: &Path) -> bool {
    disk.exists(&log_dir.join(META_PROPERTIES.to_ascii_uppercase())).unwrap_or(false)
}

/// Checks that `dir` does not lead to a directory whose name differs in case. That one may be empty and still in use.
pub fn check_case(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    let (Some(parent), Some(name)) = (dir.parent(), dir.file_name()) else { return Ok(()) };
    let mut entries = disk.list(parent).map_err(LogError::io("list", parent))?;
    entries.retain(|entry| name.eq_ignore_ascii_case(&entry.name));
    match &entries[..] {
        // A dangling link does not count as existing.
        [other]
            if *name != *other.name && (ignores_case(disk, parent) || disk.exists(dir).unwrap_or(true)) =>
        {
            Err(LogError::CaseCollision { path: dir.to_owned(), existing: other.name.clone() })
        }
        _ => Ok(()),
    }
}

/// Creates the directory of a new log. An existing directory must be empty.
pub(crate) fn create(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    let exists = disk.exists(dir).map_err(LogError::io("create", dir))?;
    if exists {
        check_case(disk, dir)?;
    }
    if exists && !disk.list(dir).map_err(LogError::io("list", dir))?.is_empty() {
        return Err(LogError::Exists(dir.to_owned()));
    }
    disk.create_dir_all(dir).map_err(|source| match source.kind() {
        // A dangling link.
        io::ErrorKind::AlreadyExists => {
            check_case(disk, dir).err().unwrap_or_else(|| LogError::Exists(dir.to_owned()))
        }
        _ => LogError::io("create", dir)(source),
    })
}

/// Checks that the symbolic link `dir` leads to a log. The mount point of a disk that is not mounted is an empty
/// directory, so a log that `had_records` must have a segment.
pub fn check_link(disk: &dyn Disk, dir: &Path, had_records: bool) -> Result<(), LogError> {
    let broken = |reason: String| LogError::BrokenLink { path: dir.to_owned(), reason };
    let entries = disk.list(dir).map_err(|error| match is_exhausted(&error) {
        true => LogError::io("list", dir)(error),
        false => broken(error.to_string()),
    })?;
    if had_records && !entries.iter().any(|entry| parse_name(&entry.name, LOG_SUFFIX).is_some()) {
        return Err(broken("its target has no segment, but the log had records".to_owned()));
    }
    Ok(())
}

/// Checks that each of the log's files in `dir` that is a symbolic link has an accessible target.
pub fn check_linked_files(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    let entries = disk.list(dir).map_err(LogError::io("list", dir))?;
    for entry in entries.iter().filter(|entry| entry.is_link && is_log_file(&entry.name)) {
        let path = dir.join(&entry.name);
        disk.resolve(&path).map_err(|error| LogError::BrokenLink { path, reason: error.to_string() })?;
    }
    Ok(())
}

/// Returns the target of `path`, if it is a symbolic link with an accessible target.
pub(crate) fn link_target(disk: &dyn Disk, path: &Path) -> Option<PathBuf> {
    let own = disk.resolve(path.parent()?).ok()?.join(path.file_name()?);
    disk.resolve(path).ok().filter(|target| *target != own)
}

/// Whether `target` holds a log that must stay. Also true if a log directory cannot be listed.
pub(crate) fn is_in_use(disk: &dyn Disk, target: &Path, log_dirs: &[PathBuf]) -> bool {
    let stays =
        |name: &str| matches!(DirName::parse(name), DirName::Current(_) | DirName::Stray | DirName::Metadata);
    log_dirs.iter().any(|dir| {
        let Ok(entries) = disk.list(dir) else { return true };
        let mut staying = entries.iter().filter(|entry| stays(&entry.name));
        staying.any(|entry| disk.resolve(&dir.join(&entry.name)).is_ok_and(|it| it == target))
    })
}

/// Whether `dir` has other data and no file of a log, as a nested log directory or a remote storage location does. It is
/// then no log, whatever its name. A directory that is empty or unreadable may be one.
pub fn is_foreign(disk: &dyn Disk, dir: &Path) -> bool {
    let mut entries = disk.list(dir).unwrap_or_default();
    // Release 0.4 wrote the file of a trash entry into foreign directories too.
    entries.retain(|it| !it.name.starts_with('.') && it.name != "lost+found" && it.name != TRASH_ENTRY_FILE);
    !entries.is_empty() && !entries.iter().any(|it| is_log_file(&it.name))
}

/// Whether a log creates a file with this name, which may have a temporary suffix. No other file is erased with a log.
pub(crate) fn is_log_file(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default();
    let fixed = [
        partition_metadata::FILE_NAME,
        epochs::FILE_NAME,
        transactions::CHECKSUMS_FILE,
        MOVED_AWAY,
        COMPACTED_END_FILE,
        MANIFEST_FILE,
        INTENTS_FILE,
        TOMBSTONE_END_FILE,
        RESTORED_FILE,
        ARRIVALS_FILE,
        LAST_DELETED_BATCH_FILE,
        LAST_DELETED_TIMESTAMP_FILE,
        crate::remote_folder::FILE_NAME,
        TRASH_ENTRY_FILE,
    ];
    (stem.len() == OFFSET_DIGITS && stem.bytes().all(|byte| byte.is_ascii_digit()))
        || fixed.iter().any(|it| name.starts_with(*it))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::path::Path;

    use disk::{Disk, RealDisk};

    use super::{DirName, check_link, check_linked_files, create};
    use crate::LogError;
    use crate::trash::remove;

    const ID: &str = "0123456789abcdef0123456789abcdef";
    const SEGMENT: &str = "00000000000000000000.log";

    /// Creates the log directory `data`, and a log with a foreign file in `disk2`.
    fn two_disks() -> tempfile::TempDir {
        let root = tempfile::tempdir().expect("a temporary directory");
        for dir in ["data", "disk2"] {
            fs::create_dir(root.path().join(dir)).expect("a new directory");
        }
        for name in [SEGMENT, "partition.metadata", "notes.txt"] {
            fs::write(root.path().join("disk2").join(name), "x").expect("enough disk space");
        }
        root
    }

    fn names(dir: &Path) -> Vec<String> {
        RealDisk.list(dir).expect("readable").into_iter().map(|entry| entry.name).collect()
    }

    #[test]
    fn only_kafkas_names_are_recognized() {
        let check = |name: &str, expected: &str| {
            let actual = match DirName::parse(name) {
                DirName::Current(partition) => partition.to_string(),
                DirName::Future(partition) => format!("future {partition}"),
                other => format!("{other:?}"),
            };
            assert_eq!(actual, expected, "{name}");
        };
        for name in ["orders-0", "a-b.c-12", "__cluster_metadata_copy-0", "a.b-delete-1"] {
            check(name, name);
        }
        check("__cluster_metadata-0", "Metadata");
        check("a-0.do-not-delete", "Other");
        check("a-0.old-stray", "Stray");
        check(&format!("{}-0.{ID}-delete", "n".repeat(213)), "Delete");
        check("__kastle_trash-1073741824", "Trash");
        check(&format!("__kastle_trash-1073741824.{ID}-delete"), "Trash");
        check("__kastle_trash-1073741824.bak", "Other");
        check(&format!("a.b-0.{ID}-delete"), "Delete");
        check(&format!("a.b-0.{ID}-stray"), "Stray");
        check(&format!("a.b-0.{ID}-future"), "future a.b-0");
        for name in
            ["orders-", "orders-+1", "orders-99999999999", "orders", "lost+found", "old.to-delete", "a-0.bak"]
        {
            check(name, "Other");
        }
    }

    #[test]
    fn log_is_not_created_over_files_or_links() {
        let root = two_disks();
        let data = root.path().join("data");
        symlink("../disk2", data.join("linked-0")).expect("a new link");
        symlink("../nowhere", data.join("dangling-0")).expect("a new link");
        for dir in [root.path().join("disk2"), data.join("linked-0"), data.join("dangling-0")] {
            assert!(matches!(create(&RealDisk, &dir), Err(LogError::Exists(_))), "{}", dir.display());
        }
        for _ in 0..2 {
            create(&RealDisk, &data.join("new-0")).expect("it is missing or empty");
        }
    }

    #[test]
    fn link_without_the_log_is_an_error() {
        let root = two_disks();
        let data = root.path().join("data");
        fs::create_dir(root.path().join("unmounted")).expect("a new directory");
        for (target, name) in
            [("../disk2", "a-0"), ("a-0", "b-0"), ("../x", "c-0"), ("d-0", "d-0"), ("../unmounted", "e-0")]
        {
            symlink(target, data.join(name)).expect("a new link");
        }
        let is_ok = |name: &str| check_link(&RealDisk, &data.join(name), true).is_ok();
        assert_eq!(["a-0", "b-0", "c-0", "d-0", "e-0"].map(is_ok), [true, true, false, false, false]);
        check_link(&RealDisk, &data.join("e-0"), false).expect("a log without records has no segment");
        check_linked_files(&RealDisk, &data.join("a-0")).expect("no file is a link");
        symlink("gone", data.join("a-0/00000000000000000007.log")).expect("a new link");
        assert!(matches!(check_linked_files(&RealDisk, &data.join("a-0")), Err(LogError::BrokenLink { .. })));
    }

    #[test]
    fn deleting_a_linked_log_deletes_only_its_own_files() {
        let root = two_disks();
        let (dirs, disk2) = ([root.path().join("data")], root.path().join("disk2"));
        let (deleted, current) = (dirs[0].join(format!("t-0.{ID}-delete")), dirs[0].join("t-0"));
        let link_and_remove = |target: &Path| {
            symlink(target, &deleted).expect("a new link");
            remove::Retired::for_test(&deleted).remove(&RealDisk, &dirs).expect("no fault");
        };
        symlink(&disk2, &current).expect("a new link");
        link_and_remove(&disk2);
        assert_eq!(names(&disk2).len(), 3, "a current log has the same target");
        fs::remove_file(&current).expect("it exists");
        link_and_remove(Path::new("nowhere"));
        link_and_remove(&disk2);
        assert_eq!((names(&disk2), names(&dirs[0])), (vec!["notes.txt".to_owned()], vec![]));
    }
}
