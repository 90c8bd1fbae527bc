//! A read-only inventory of a node's log directories.
//!
//! For each partition it has the segments, the log end offset, the last batch and the last leader epoch. For each
//! log directory it also has Kafka's checkpoints, which do not depend on this scan. Segments are not read in
//! full: the offset index locates the end of the last one.
//!
//! Symbolic links are followed. A partition that cannot be read is reported as such, never as empty or absent.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use disk::{Disk, DiskFile, OpenMode, read_file};
use log::checkpoint::{self, CheckpointError, CheckpointOffsets, HIGH_WATERMARK, LOG_START, RECOVERY_POINT};
use log::dirs::log_dir::{self, DirName};
use log::{LogError, partition_metadata};
use model::{Offset, TopicId, TopicPartition};
use records::batch::{BatchHeader, HEADER_BYTES};

/// The name of the file with a node's baseline, which is next to its journal.
pub const INVENTORY_FILE: &str = "kastle-migration.inventory";
/// The size of an offset index entry.
const INDEX_ENTRY_BYTES: u64 = 8;
/// The start of the batch's position within an entry.
const INDEX_POSITION_AT: u64 = 4;
/// One line per epoch; enough for over a million epochs.
const EPOCHS_BYTES_MAX: u64 = 64 << 20;
/// The number of digits in a segment's name.
const OFFSET_DIGITS: usize = 20;

/// The last batch of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastBatch {
    /// The base offset of its segment.
    pub segment: Offset,
    /// Its position in that segment.
    pub position: u64,
    /// Its checksum as stored.
    pub crc: u32,
}

/// One partition's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaInventory {
    /// The partition directory.
    pub path: PathBuf,
    /// That path without symbolic links.
    pub resolved: PathBuf,
    /// The topic ID in `partition.metadata`, unless the file is missing, empty or corrupt.
    pub topic_id: Option<TopicId>,
    /// The log end offset.
    pub end: Offset,
    /// The last batch; `None` in a log without one.
    pub last: Option<LastBatch>,
    /// The last leader epoch and its start offset.
    pub epoch: Option<(i32, i64)>,
    /// The size of each segment, by base offset.
    pub segments: BTreeMap<Offset, u64>,
    /// The first segment that this user cannot write.
    pub read_only: Option<PathBuf>,
}

/// The kind of a directory that is not an active partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Leftover {
    /// A deleted partition that has not been removed yet.
    Delete,
    /// A future replica that is being moved from another log directory.
    Future,
    /// A stray partition.
    Stray,
    /// Any other directory.
    Other,
}

/// The entries of one partition in the checkpoints of a log directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checkpointed {
    /// The high watermark: the records below it were committed.
    pub high_watermark: Option<Offset>,
    /// The recovery point: the records below it were synced.
    pub recovery_point: Option<Offset>,
    /// The log start offset.
    pub start: Option<Offset>,
}

/// The content of a log directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// Whether Kafka shut down cleanly.
    pub is_clean: bool,
    /// The partitions.
    pub replicas: BTreeMap<TopicPartition, ReplicaInventory>,
    /// The partitions that cannot be read, each with the path and the cause.
    pub unreadable: BTreeMap<TopicPartition, String>,
    /// All other subdirectories.
    pub leftovers: Vec<(PathBuf, Leftover)>,
    /// The checkpoint entries. They may include partitions that have left the directory.
    pub checkpointed: BTreeMap<TopicPartition, Checkpointed>,
    /// The checkpoint files that are missing, empty or corrupt.
    pub unusable_checkpoints: Vec<&'static str>,
}

/// Takes the inventory of the log directory `dir`.
pub fn scan_log_dir(disk: &dyn Disk, dir: &Path) -> io::Result<Inventory> {
    let mut inventory =
        Inventory { is_clean: disk.exists(&dir.join(".kafka_cleanshutdown"))?, ..Inventory::default() };
    inventory.read_checkpoints(disk, dir)?;
    for entry in disk.list(dir)?.into_iter().filter(|entry| entry.is_dir || entry.is_link) {
        let path = dir.join(&entry.name);
        match DirName::parse(&entry.name) {
            DirName::Current(partition) => inventory.add_replica(disk, partition, &path, entry.is_link)?,
            DirName::Delete => inventory.leftovers.push((path, Leftover::Delete)),
            DirName::Future(_) => inventory.leftovers.push((path, Leftover::Future)),
            DirName::Stray => inventory.leftovers.push((path, Leftover::Stray)),
            DirName::Other if entry.is_dir => inventory.leftovers.push((path, Leftover::Other)),
            DirName::Trash | DirName::Metadata | DirName::Other => {}
        }
    }
    Ok(inventory)
}

impl Checkpointed {
    /// Returns the highest offset that the log is known to have reached.
    pub fn end(&self) -> Offset {
        self.high_watermark.max(self.recovery_point).unwrap_or_default()
    }
}

impl Inventory {
    /// Returns the checkpoint entries of `partition`.
    pub fn checkpointed(&self, partition: &TopicPartition) -> Checkpointed {
        self.checkpointed.get(partition).copied().unwrap_or_default()
    }

    fn read_checkpoints(&mut self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        for name in [RECOVERY_POINT, HIGH_WATERMARK, LOG_START] {
            let Some(offsets) = read_checkpoint(disk, dir, name)? else {
                self.unusable_checkpoints.push(name);
                continue;
            };
            for (partition, offset) in offsets {
                let entry = self.checkpointed.entry(partition).or_default();
                match name {
                    RECOVERY_POINT => entry.recovery_point = Some(offset),
                    HIGH_WATERMARK => entry.high_watermark = Some(offset),
                    _ => entry.start = Some(offset),
                }
            }
        }
        Ok(())
    }

    fn add_replica(
        &mut self,
        disk: &dyn Disk,
        partition: TopicPartition,
        path: &Path,
        is_link: bool,
    ) -> io::Result<()> {
        let had_records = self.checkpointed(&partition).end() > Offset::ZERO;
        let linked = if is_link { log_dir::check_link(disk, path, had_records) } else { Ok(()) };
        let cause = match linked.and_then(|()| log_dir::check_linked_files(disk, path)) {
            Err(LogError::BrokenLink { path, reason }) => {
                format!("{} is a symbolic link that does not lead to the log: {reason}", path.display())
            }
            _ => match read_replica(disk, path) {
                Ok(replica) => {
                    self.replicas.insert(partition, replica);
                    return Ok(());
                }
                // A running node may delete a partition at any time.
                Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::NotFound) => {
                    format!("{} cannot be read: {error}", path.display())
                }
                Err(error) => {
                    return Err(io::Error::new(error.kind(), format!("{}: {error}", path.display())));
                }
            },
        };
        self.unreadable.insert(partition, cause);
        Ok(())
    }
}

/// Reads a checkpoint. Returns `None` if it is missing or corrupt.
fn read_checkpoint(disk: &dyn Disk, dir: &Path, name: &str) -> io::Result<Option<CheckpointOffsets>> {
    if !disk.exists(&dir.join(name))? {
        return Ok(None);
    }
    match checkpoint::read(disk, dir, name) {
        Ok(offsets) => Ok(Some(offsets)),
        Err(CheckpointError::Io(error)) => Err(io::Error::new(error.kind(), format!("{name}: {error}"))),
        Err(_) => Ok(None),
    }
}

fn read_replica(disk: &dyn Disk, path: &Path) -> io::Result<ReplicaInventory> {
    let names = disk.list(path)?;
    let topic_id = match partition_metadata::read(disk, path, &names) {
        Ok(id) => id.filter(|id| !id.is_zero()),
        Err(LogError::Io { source, .. }) if source.kind() != ErrorKind::InvalidData => return Err(source),
        Err(_) => None,
    };
    let (mut segments, mut read_only) = (BTreeMap::new(), None);
    for base in names.iter().filter(|entry| !entry.is_dir).filter_map(|entry| segment_base(&entry.name)) {
        let file = segment_path(path, base, "log");
        match disk.file_len(&file) {
            // Retention on a running node has just deleted it.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            len => segments.insert(base, len?),
        };
        let is_denied = |error: io::Error| matches!(error.kind(), ErrorKind::PermissionDenied);
        if read_only.is_none() && disk.open(&file, OpenMode::WriteExisting).is_err_and(is_denied) {
            read_only = Some(file);
        }
    }
    // An empty segment starts at the end offset of the previous one.
    let (mut end, mut last) = (segments.keys().next_back().copied().unwrap_or_default(), None);
    for &base in segments.keys().rev().take(2) {
        if let Some((found, batch)) = find_last(disk, path, base)? {
            (end, last) = (end.max(found), Some(batch));
            break;
        }
    }
    let (epoch, resolved) = (epochs(disk, path)?.last().copied(), disk.resolve(path)?);
    Ok(ReplicaInventory { path: path.to_owned(), resolved, topic_id, end, last, epoch, segments, read_only })
}

/// Parses the base offset from the name of a segment's `.log` file.
pub fn segment_base(name: &str) -> Option<Offset> {
    let is_offset =
        |digits: &&str| digits.len() == OFFSET_DIGITS && digits.bytes().all(|it| it.is_ascii_digit());
    Offset::from_wire(name.strip_suffix(".log").filter(is_offset)?.parse().ok()?)
}

/// Returns the path of a segment's file with this extension.
pub fn segment_path(dir: &Path, base: Offset, extension: &str) -> PathBuf {
    dir.join(format!("{:020}.{extension}", base.get()))
}

/// Returns a segment's end offset and last batch.
fn find_last(disk: &dyn Disk, dir: &Path, base: Offset) -> io::Result<Option<(Offset, LastBatch)>> {
    let file = disk.open(&segment_path(dir, base, "log"), OpenMode::Read)?;
    let from = last_indexed_position(disk, &segment_path(dir, base, "index"), file.len()?)?;
    let found = scan_batches(file.as_ref(), base, from)?;
    // If the index entry does not point to a batch, scan from the start.
    if found.is_none() && from > 0 { scan_batches(file.as_ref(), base, 0) } else { Ok(found) }
}

/// Returns the position of the last indexed batch within `log_bytes`, or 0 if there is none. After an unclean
/// shutdown the entries are followed by megabytes of zeros, so this is a binary search.
pub fn last_indexed_position(disk: &dyn Disk, path: &Path, log_bytes: u64) -> io::Result<u64> {
    if !disk.exists(path)? {
        return Ok(0);
    }
    let index = disk.open(path, OpenMode::Read)?;
    let (mut low, mut high, mut found) = (0, index.len()? / INDEX_ENTRY_BYTES, 0);
    while low < high {
        let (middle, mut bytes) = (low.midpoint(high), [0; 4]);
        index.read_at(&mut bytes, middle * INDEX_ENTRY_BYTES + INDEX_POSITION_AT)?;
        match u64::from(u32::from_be_bytes(bytes)) {
            position if (1..log_bytes).contains(&position) => (low, found) = (middle + 1, position),
            _ => high = middle,
        }
    }
    Ok(found)
}

/// Scans to the last whole batch, and returns it with its end offset.
fn scan_batches(file: &dyn DiskFile, base: Offset, from: u64) -> io::Result<Option<(Offset, LastBatch)>> {
    let (len, mut position, mut end, mut last) = (file.len()?, from, base, None);
    while let Some(header) = read_header(file, position)? {
        let next = position + header.size_bytes as u64;
        if header.base_offset < end || next > len {
            break;
        }
        last = Some(LastBatch { segment: base, position, crc: header.crc });
        (end, position) = (header.next_offset(), next);
    }
    Ok(last.map(|last| (end, last)))
}

/// Reads the header of the batch at `position`, in any message format. Returns `None` if there is no batch.
pub fn read_header(file: &dyn DiskFile, position: u64) -> io::Result<Option<BatchHeader>> {
    let mut bytes = [0; HEADER_BYTES];
    let read = file.read_at(&mut bytes, position)?;
    Ok(BatchHeader::parse(&bytes[..read]).ok())
}

/// Reads the log's leader epochs, each with its start offset.
pub fn epochs(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<(i32, i64)>> {
    let path = dir.join(log::epochs::FILE_NAME);
    if !disk.exists(&path)? {
        return Ok(Vec::new());
    }
    let text = String::from_utf8_lossy(&read_file(disk, &path, EPOCHS_BYTES_MAX)?).into_owned();
    let lines = text.lines().skip(2).filter_map(|line| line.split_once(' '));
    Ok(lines.filter_map(|(epoch, start)| Some((epoch.parse().ok()?, start.trim().parse().ok()?))).collect())
}
