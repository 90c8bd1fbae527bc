//! Verifies the batches of an entry, so that a restore can choose an intact copy.
//!
//! Invariant: if recovery would truncate a deleted topic's log at a batch, the verification reads that batch.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

use disk::{Disk, OpenMode};
use model::{LeaderEpoch, Offset, TrashCause};
use records::batch::{BatchHeader, BatchRef};

use super::{Entry, Trash};
use crate::dirs::log_dir;
use crate::partition_metadata;
use crate::segment::{BatchCursor, LOG_SUFFIX, SEGMENT_SUFFIXES, ScanError, file_name};

/// The bytes that one call of [`Trash::verify_next`] reads, roughly.
const STEP_BYTES: u32 = 4 << 20;
/// Each batch takes a read, which may be slow.
const STEP_BATCHES: usize = 256;
/// The least that [`Trash::is_corrupt`] reads. The broker applies no metadata meanwhile.
const LATE_TAIL_BYTES: u64 = 16 << 20;

/// The verification of one entry. It keeps no file open between its steps.
#[derive(Clone)]
pub struct Verification {
    entry: Entry,
    live: Option<PathBuf>,
    tail_bytes: u64,
    /// The segments to read, once they are listed.
    segments: Option<VecDeque<UnreadSegment>>,
    progress: ReadProgress,
    /// Whether it has started again after a failure.
    is_repeated: bool,
}

/// A summary of the batches that were read.
#[derive(Clone, Default)]
struct ReadProgress {
    /// Their highest leader epoch.
    epoch: LeaderEpoch,
    /// The size of those with records of the entry.
    bytes: u64,
}

/// The rest of a segment.
#[derive(Clone)]
struct UnreadSegment {
    path: PathBuf,
    position: u32,
    len: u32,
    /// The offset after the last batch that was read.
    next: Offset,
    /// The offset that no batch may exceed, if it is known.
    limit: Option<Offset>,
}

impl Verification {
    /// Prepares to read the last segments of `entry`, at least `tail_bytes`. `live` is the directory of the log from which
    /// it was removed, if that still exists.
    pub fn new(entry: Entry, live: Option<PathBuf>, tail_bytes: u64) -> Self {
        Self {
            entry,
            live,
            tail_bytes,
            segments: None,
            progress: ReadProgress::default(),
            is_repeated: false,
        }
    }

    /// Returns an estimate of the bytes to read, which is 0 only at the end.
    pub fn remaining_bytes(&self) -> u64 {
        match &self.segments {
            Some(segments) => segments.iter().map(|it| u64::from(it.len - it.position)).sum(),
            None => self.entry.bytes.min(self.tail_bytes).max(1),
        }
    }

    /// Returns the size of the entry's batches that were read.
    pub fn verified_bytes(&self) -> u64 {
        self.progress.bytes
    }

    fn list_segments(&self, trash: &Trash) -> io::Result<VecDeque<UnreadSegment>> {
        let (entry, disk) = (&self.entry, trash.disk());
        let is_whole = entry.reason.cause == TrashCause::TopicDeleted;
        if is_whole {
            check_other_files(disk, &entry.path)?;
        }
        let recovery_point = if is_whole { entry.recovery_point } else { entry.end };
        let (source, related) = ((entry, self.live.as_deref()), trash.related_entries(entry));
        let all = trash.segments_from(source, &related, entry.start.min(recovery_point))?;
        let (mut segments, mut bytes) = (VecDeque::new(), 0);
        for (&base, dir) in all.range(..entry.end).rev() {
            let path = dir.join(file_name(base, LOG_SUFFIX));
            let len = u32::try_from(disk.file_len(&path)?).map_err(io::Error::other)?;
            // Another directory may have segments from before or after a compaction.
            let following = all.range(base.next()..).next().filter(|(_, other)| *other == dir);
            let limit = following.map(|(base, _)| *base).or(is_whole.then_some(entry.end));
            if len > 0 {
                segments.push_front(UnreadSegment { path, position: 0, len, next: base, limit });
            }
            bytes += u64::from(len);
            if bytes >= self.tail_bytes && base <= recovery_point {
                break;
            }
        }
        Ok(segments)
    }

    fn step(&mut self, trash: &Trash) -> io::Result<()> {
        let Some(segments) = &mut self.segments else {
            self.segments = Some(self.list_segments(trash)?);
            return Ok(());
        };
        let Some(segment) = segments.front_mut() else { return Ok(()) };
        if segment.read(trash.disk(), &self.entry, &mut self.progress)? {
            segments.pop_front();
        }
        Ok(())
    }
}

impl UnreadSegment {
    /// Verifies the next batches of `entry`. Returns whether the segment has no more.
    fn read(&mut self, disk: &dyn Disk, entry: &Entry, progress: &mut ReadProgress) -> io::Result<bool> {
        let file = disk.open(&self.path, OpenMode::Read)?;
        let mut cursor = BatchCursor::new(file.clone(), self.position, self.len);
        let (mut bytes, step_end) = (Vec::new(), self.position.saturating_add(STEP_BYTES));
        for _ in 0..STEP_BATCHES {
            if self.position >= step_end || self.next >= entry.end {
                break;
            }
            let Some(batch) = cursor.next().map_err(scan_error)? else { break };
            let header = &batch.header;
            // A corrupt length fails here, before memory is allocated. A torn write may follow the entry's last batch.
            let following = match cursor.peek_header() {
                Ok(following) => Some(following.base_offset),
                Err(_) if batch.end() == self.len || header.next_offset() >= entry.end => None,
                Err(error) => return Err(scan_error(error)),
            };
            if !self.is_in_order(header, following) || !has_valid_epoch(header, progress.epoch, entry) {
                let message = format!("the batch after offset {} has an invalid offset or epoch", self.next);
                return Err(io::Error::other(message));
            }
            bytes.resize(header.size_bytes, 0);
            file.read_at(&mut bytes, batch.position.into())?;
            BatchRef::parse(&bytes).and_then(|it| it.check_crc()).map_err(io::Error::other)?;
            (self.position, self.next) = (batch.end(), header.next_offset());
            progress.epoch = header.leader_epoch.max(progress.epoch);
            if self.next > entry.start {
                progress.bytes += header.size_bytes as u64;
            }
        }
        Ok(self.position == self.len || self.next >= entry.end)
    }

    /// No checksum covers the base offset. But unlike a gap from compaction, a corrupt one causes an overlap.
    fn is_in_order(&self, header: &BatchHeader, following: Option<Offset>) -> bool {
        let following = following.filter(|_| header.base_offset > self.next);
        header.base_offset >= self.next
            && following.into_iter().chain(self.limit).all(|it| header.next_offset() <= it)
    }
}

impl Trash {
    /// Whether `entry` is corrupt. If the plan of its restore has not verified it, as after a restart, this verifies its last
    /// segments, and calls `on_step` meanwhile. Blocks on the file system.
    pub fn is_corrupt(&self, entry: &Entry, live: Option<&Path>, on_step: impl Fn()) -> bool {
        let mut verification = Verification::new(entry.clone(), live.map(Path::to_owned), LATE_TAIL_BYTES);
        while entry.is_corrupt.is_none()
            && verification.remaining_bytes() > 0
            && self.verify_next(&mut verification).is_ok()
        {
            on_step();
        }
        verification.entry.is_corrupt == Some(true)
    }

    /// Runs one step of `verification`, and at its end stores the result in [`Entry::is_corrupt`]. After an error, the step
    /// can be repeated. Blocks on the file system.
    pub fn verify_next(&self, verification: &mut Verification) -> io::Result<()> {
        let is_corrupt = match verification.step(self) {
            Ok(()) if verification.remaining_bytes() > 0 => return Ok(()),
            Ok(()) => Some(false),
            Err(error) if disk::is_temporary(&error) => return Err(error),
            // The log may have removed or compacted its first segment since the last step.
            Err(_) if verification.live.is_some() && !verification.is_repeated => {
                (verification.segments, verification.progress) = (None, ReadProgress::default());
                verification.is_repeated = true;
                return Ok(());
            }
            // The entry was erased, or its log has moved.
            Err(error) if error.kind() == io::ErrorKind::NotFound => verification.entry.is_corrupt,
            Err(error) => {
                tracing::warn!(path = %verification.entry.path.display(), %error, "a trash entry is corrupt; a restore prefers another replica's");
                Some(true)
            }
        };
        (verification.segments, verification.entry.is_corrupt) = (Some(VecDeque::new()), is_corrupt);
        self.lock().entry(verification.entry.key()).and_modify(|it| it.is_corrupt = is_corrupt);
        Ok(())
    }
}

/// No checksum covers the leader epoch either. Old formats have none.
fn has_valid_epoch(header: &BatchHeader, highest: LeaderEpoch, entry: &Entry) -> bool {
    let (epoch, last) = (header.leader_epoch, entry.epoch.filter(|_| header.base_offset < entry.end));
    epoch.get() == -1 || (highest <= epoch && last.is_none_or(|last| epoch <= last))
}

/// Checks the files besides the segments. A log opens if all are readable, and its topic ID is valid.
fn check_other_files(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let files = disk.list(dir)?;
    let is_other =
        |name: &str| log_dir::is_log_file(name) && !SEGMENT_SUFFIXES.iter().any(|it| name.ends_with(it));
    for file in files.iter().filter(|it| !it.is_dir && is_other(&it.name)) {
        disk.open(&dir.join(&file.name), OpenMode::Read)?.read_at(&mut [0], 0)?;
    }
    match partition_metadata::read(disk, dir, &files) {
        Ok(_) => Ok(()),
        Err(crate::LogError::Io { source, .. }) => Err(source),
        Err(error) => Err(io::Error::other(error)),
    }
}

fn scan_error(error: ScanError) -> io::Error {
    match error {
        ScanError::Io(error) => error,
        ScanError::Batch { .. } => io::Error::other(error),
    }
}
