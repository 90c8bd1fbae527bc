//! The segment files of the metadata log: `<base offset, 20 digits>.log`.
//!
//! This does not use `log::Log`, because Raft reads by entry, syncs outside the lock, and needs no indexes,
//! producer state or time-based retention. The files still have Kafka's format, and Kafka's tools can read
//! them.
//!
//! A segment is synced before the next one is created, so a torn write can only be in the last segment, and
//! on a voter only after the recovery point. A corrupt or missing batch anywhere else means that the disk
//! lost durable data, and the log must be repaired (`damage`).

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Disk, DiskFile};
use model::{LeaderEpoch, Offset};

use super::batch;
use super::encode::has_wrong_epoch;
use super::extent::{Extent, is_damage};
use super::map::{BatchEntry, BatchMap};
use super::recovery_point::RecoveryPoint;
use super::scan::{ScanEnd, SegmentScan};

/// The size of one read of a verification.
const VERIFY_BYTES: usize = 1 << 20;

/// An error while opening the log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SegmentsError {
    #[error("cannot read {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{path} is damaged at byte {position}: {cause}")]
    Damaged { path: PathBuf, position: u64, cause: String },
    #[error("the log in {dir} ends at offset {end}, but was written up to offset {synced}")]
    Short { dir: PathBuf, end: Offset, synced: Offset },
    #[error("{path} starts at offset {got}, the log before it ends at {expected}: a segment is missing")]
    Gap { path: PathBuf, expected: Offset, got: Offset },
}

/// One file of the log.
struct Segment {
    path: Arc<Path>,
    base_offset: Offset,
    file: Arc<dyn DiskFile>,
    len: u64,
}

/// The segments of the log and the map of their batches.
pub(crate) struct MetadataSegments {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    segment_bytes: u64,
    segments: VecDeque<Segment>,
    pub(crate) map: BatchMap,
    /// Present only on a voter.
    recovery_point: Option<RecoveryPoint>,
    /// The log end offset when the current sync began, lowered by any truncation since.
    syncing_to: Offset,
    /// The file and position of the first loaded batch whose epoch has no leader change.
    misplaced_epoch: Option<(PathBuf, u64)>,
}

impl MetadataSegments {
    /// Opens an observer's log in `dir` and validates every batch. Corruption in the last segment is truncated as a
    /// torn write, unless it is below `synced`.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        segment_bytes: u64,
        synced: Offset,
    ) -> Result<Self, SegmentsError> {
        let log = Self::open_with(disk, dir, segment_bytes, None, synced)?;
        log.check_leader_changes()?;
        Ok(log)
    }

    /// Opens a voter's log. Only a torn tail is truncated; everything that was once durable must be intact.
    pub(crate) fn open_for_voter(
        disk: Arc<dyn Disk>,
        dir: &Path,
        segment_bytes: u64,
    ) -> Result<Self, SegmentsError> {
        let point = RecoveryPoint::open(disk.as_ref(), dir)
            .map_err(|source| SegmentsError::Io { path: dir.to_owned(), source })?;
        let synced = point.offset();
        Self::open_with(disk, dir, segment_bytes, Some(point), synced)
    }

    fn open_with(
        disk: Arc<dyn Disk>,
        dir: &Path,
        segment_bytes: u64,
        recovery_point: Option<RecoveryPoint>,
        torn_from: Offset,
    ) -> Result<Self, SegmentsError> {
        let io = |source| SegmentsError::Io { path: dir.to_owned(), source };
        let bases = list(disk.as_ref(), dir)?;
        let start = bases.first().copied().unwrap_or(Offset::ZERO);
        let mut log = Self {
            disk,
            dir: dir.to_owned(),
            segment_bytes,
            segments: VecDeque::new(),
            map: BatchMap::starting_at(0, start),
            recovery_point,
            syncing_to: start,
            misplaced_epoch: None,
        };
        for (position, &base) in bases.iter().enumerate() {
            log.load(base, (position + 1 == bases.len()).then_some(torn_from))?;
        }
        let (end, synced) = (log.map.end_offset(), log.synced());
        if end < synced {
            return Err(SegmentsError::Short { dir: dir.to_owned(), end, synced });
        }
        if log.segments.is_empty() {
            log.create_segment(start).map_err(io)?;
        }
        log.check_invariants();
        log.sync_recovered().map_err(io)?;
        Ok(log)
    }

    /// Rejects a last batch whose epoch is above that of the vote. A voter persists an epoch before it
    /// accepts a batch of it, and the batch checksum does not cover the epoch.
    pub(crate) fn check_epoch(&self, seen: LeaderEpoch) -> Result<(), SegmentsError> {
        match self.map.last().filter(|last| last.epoch > seen) {
            None => Ok(()),
            Some(last) => Err(SegmentsError::Damaged {
                path: segment_path(
                    &self.dir,
                    self.segments.back().expect("a segment contains the batch").base_offset,
                ),
                position: u64::from(last.position),
                cause: format!("a batch of epoch {}, but this voter has seen none above {seen}", last.epoch),
            }),
        }
    }

    /// Rejects an epoch that begins with records, or with the leader change of another epoch.
    /// That reveals a flipped epoch that is still in order.
    pub(super) fn check_leader_changes(&self) -> Result<(), SegmentsError> {
        let Some((path, position)) = self.misplaced_epoch.clone() else { return Ok(()) };
        Err(SegmentsError::Damaged {
            path,
            position,
            cause: "an epoch begins without a leader change".to_owned(),
        })
    }

    /// Syncs the recovered files and their directory. A killed process may have left unsynced data, and Raft
    /// treats all of it as durable from now on.
    fn sync_recovered(&mut self) -> io::Result<()> {
        self.begin_sync();
        self.segments.back().expect("there is always a segment").file.sync()?;
        self.disk.sync_dir(&self.dir)?;
        self.end_sync()
    }

    /// Returns the recovery point.
    fn synced(&self) -> Offset {
        self.recovery_point.as_ref().map_or(Offset::ZERO, RecoveryPoint::offset)
    }

    /// Records the start of a sync of everything written so far.
    pub(crate) fn begin_sync(&mut self) {
        self.syncing_to = self.map.end_offset();
    }

    /// Records a successful sync: everything written before it began, and not truncated since, is durable.
    pub(crate) fn end_sync(&mut self) -> io::Result<()> {
        self.check_invariants();
        match &mut self.recovery_point {
            Some(point) => point.advance(self.syncing_to),
            None => Ok(()),
        }
    }

    /// Lowers the recovery point before the log is truncated at `offset`.
    fn lower_recovery_point(&mut self, offset: Offset) -> io::Result<()> {
        self.syncing_to = self.syncing_to.min(offset);
        match &mut self.recovery_point {
            Some(point) => point.lower(offset),
            None => Ok(()),
        }
    }

    /// Reads one segment's headers into the map. It may have a torn write at or above `torn_from`.
    fn load(&mut self, base: Offset, torn_from: Option<Offset>) -> Result<(), SegmentsError> {
        let path = segment_path(&self.dir, base);
        let io = |source| SegmentsError::Io { path: path.clone(), source };
        let expected = self.map.end_offset();
        if base != expected {
            return Err(SegmentsError::Gap { path, expected, got: base });
        }
        let file = self.disk.open_private(&path).map_err(io)?;
        let mut scan = SegmentScan::new(file.as_ref(), expected, self.map.last().map(|slot| slot.epoch));
        loop {
            let (header, position) = match scan.next_header() {
                Ok(Some(found)) => found,
                Ok(None) => break,
                Err(error) if is_damage(&error) => {
                    return Err(SegmentsError::Damaged {
                        path,
                        position: scan.position(),
                        cause: error.to_string(),
                    });
                }
                Err(error) => return Err(io(error)),
            };
            let is_misplaced = if header.is_control {
                has_wrong_epoch(scan.bytes_of(&header, position), header.epoch)
            } else {
                self.map.last().is_some_and(|last| last.epoch != header.epoch)
            };
            if is_misplaced {
                self.misplaced_epoch.get_or_insert_with(|| (path.clone(), position));
            }
            let position = u32::try_from(position).map_err(|_| io(io::ErrorKind::FileTooLarge.into()))?;
            let slot = BatchEntry { base_offset: header.base_offset, epoch: header.epoch, position };
            self.map.push(slot, header.records);
        }
        let mut len = scan.position();
        match scan.end() {
            ScanEnd::Clean => {}
            ScanEnd::Bad(cause) if torn_from.is_some_and(|from| self.map.end_offset() >= from) => {
                let end = self.map.end_offset();
                tracing::warn!(path = %path.display(), position = len, %end, cause,
                    "truncating a torn write at the end of the metadata log");
                file.truncate(len).and_then(|()| file.sync()).map_err(io)?;
            }
            ScanEnd::Bad(cause) => {
                return Err(SegmentsError::Damaged { path, position: len, cause });
            }
        }
        len = len.min(file.len().map_err(io)?);
        self.segments.push_back(Segment { path: path.into(), base_offset: base, file, len });
        Ok(())
    }

    /// Appends one whole batch. Returns the dirty file, which the caller must sync.
    pub(crate) fn append(
        &mut self,
        bytes: &[u8],
        header: &batch::MetadataBatchHeader,
    ) -> io::Result<Arc<dyn DiskFile>> {
        assert_eq!(header.base_offset, self.map.end_offset(), "a batch must be written at the log end");
        if let Some(last) = self.map.last().filter(|last| header.epoch < last.epoch) {
            // No checksum covers the epoch, and the log could not be opened with this batch.
            return Err(io::Error::other(format!(
                "the batch at offset {} has epoch {}, but the log ends in epoch {}; the leader's log may be corrupt",
                header.base_offset, header.epoch, last.epoch
            )));
        }
        if self.segments.back().is_some_and(|last| last.len + bytes.len() as u64 > self.segment_bytes) {
            self.roll()?;
        }
        let last = self.segments.back().expect("there is always a segment");
        let position = u32::try_from(last.len).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
        last.file.write_at(bytes, last.len)?;
        let file = last.file.clone();
        let slot = BatchEntry { base_offset: header.base_offset, epoch: header.epoch, position };
        self.map.push(slot, header.records);
        self.segments.back_mut().expect("written to").len += bytes.len() as u64;
        self.check_invariants();
        Ok(file)
    }

    /// Starts a new segment, unless the last one is empty.
    pub(super) fn roll(&mut self) -> io::Result<()> {
        let last = self.segments.back().expect("there is always a segment");
        if last.len == 0 {
            return Ok(());
        }
        last.file.sync()?;
        self.create_segment(self.map.end_offset())
    }

    fn create_segment(&mut self, base_offset: Offset) -> io::Result<()> {
        let path = segment_path(&self.dir, base_offset);
        let file = self.disk.open_private(&path)?;
        // A leftover file with the same name was never part of the log, so discard its content.
        file.truncate(0)?;
        file.sync()?;
        self.disk.sync_dir(&self.dir)?;
        self.segments.push_back(Segment { path: path.into(), base_offset, file, len: 0 });
        Ok(())
    }

    /// Locates batches `from..to`: as many as are in one file and within `bytes_max`, but at least one.
    pub(crate) fn extent(&self, from: u64, to: u64, bytes_max: usize) -> Option<(Extent, u64)> {
        let first = self.map.get(from)?;
        let at = self.segments.partition_point(|segment| segment.base_offset <= first.base_offset) - 1;
        let segment = &self.segments[at];
        let file_end = self.segments.get(at + 1).map(|next| next.base_offset);
        let start = u64::from(first.position);
        let mut end = start;
        let mut next = from;
        while next < to {
            let Some(slot) = self.map.get(next) else { break };
            if file_end.is_some_and(|file_end| slot.base_offset >= file_end) {
                break;
            }
            let slot_end = match self.map.get(next + 1) {
                Some(after) if file_end.is_none_or(|file_end| after.base_offset < file_end) => {
                    u64::from(after.position)
                }
                _ => segment.len,
            };
            if next > from && slot_end - start > bytes_max as u64 {
                break;
            }
            end = slot_end;
            next += 1;
        }
        let len = usize::try_from(end - start).ok()?;
        let batches = (from..next).filter_map(|index| self.map.get(index)).collect();
        let (file, path) = (segment.file.clone(), segment.path.clone());
        Some((Extent { file, path, position: start, len, batches }, next))
    }

    /// Locates all batches, for a verification.
    pub(crate) fn extents(&self) -> Vec<Extent> {
        let (mut extents, mut next) = (Vec::new(), self.map.first_index());
        while let Some((extent, after)) = self.extent(next, self.map.next_index(), VERIFY_BYTES) {
            extents.push(extent);
            next = after;
        }
        extents
    }

    /// Durably removes batch `index` and all later ones. The next write goes to the same position, and a
    /// crash must not leave it followed by a removed batch.
    pub(crate) fn truncate_from(&mut self, index: u64) -> io::Result<()> {
        let Some(slot) = self.map.get(index) else { return Ok(()) };
        self.lower_recovery_point(slot.base_offset)?;
        assert!(self.synced() <= slot.base_offset, "the metadata log is truncated below its recovery point");
        while self.segments.back().is_some_and(|last| last.base_offset > slot.base_offset) {
            let last = self.segments.pop_back().expect("just seen");
            self.disk.remove_file(&segment_path(&self.dir, last.base_offset))?;
            self.disk.sync_dir(&self.dir)?;
        }
        let last = self.segments.back_mut().expect("a segment contains the batch");
        let len = u64::from(slot.position);
        last.file.truncate(len)?;
        last.file.sync()?;
        last.len = len;
        self.map.truncate_from(index);
        self.check_invariants();
        Ok(())
    }

    /// Deletes the segments that hold nothing at or above `offset`; the last one stays.
    pub(crate) fn delete_before(&mut self, offset: Offset) -> io::Result<()> {
        while self.segments.get(1).is_some_and(|second| second.base_offset <= offset) {
            let first = self.segments.pop_front().expect("there are two");
            // An observer continues after a full disk, so the map must follow before anything can fail.
            self.map.remove_before(self.segments[0].base_offset);
            match self.disk.remove_file(&first.path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed?,
            }
            // A power loss must not restore only an earlier segment, because the gap would look like damage.
            self.disk.sync_dir(&self.dir)?;
        }
        self.check_invariants();
        Ok(())
    }

    /// Deletes all segments and restarts the log with batch `index` at `offset`, after a snapshot. After
    /// an error the log may have no segment, and must be reopened.
    pub(crate) fn reset_to(&mut self, index: u64, offset: Offset) -> io::Result<()> {
        self.lower_recovery_point(Offset::ZERO)?;
        // Delete from the end, so that a crash leaves no gap.
        while let Some(last) = self.segments.pop_back() {
            self.disk.remove_file(&segment_path(&self.dir, last.base_offset))?;
        }
        self.disk.sync_dir(&self.dir)?;
        self.map = BatchMap::starting_at(index, offset);
        self.create_segment(offset)?;
        self.check_invariants();
        Ok(())
    }

    /// Asserts the invariants that hold between calls, in constant time.
    fn check_invariants(&self) {
        let (dir, end) = (self.dir.display(), self.map.end_offset());
        let last = self.segments.back().expect("there is always a segment");
        assert_eq!(
            self.segments[0].base_offset,
            self.map.start_offset(),
            "{dir}: the log start offset is not that of the first segment"
        );
        assert!(last.base_offset <= end, "{dir}: the last segment starts above the log end offset");
        assert!(self.synced() <= end, "{dir}: the recovery point is above the log end offset");
        assert!(self.syncing_to <= end, "{dir}: a sync covers offsets above the log end offset");
    }
}

fn segment_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{:020}.log", base.get()))
}

/// Base offsets of the segments in `dir`, ascending.
fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<Offset>, SegmentsError> {
    let entries = disk.list(dir).map_err(|source| SegmentsError::Io { path: dir.to_owned(), source })?;
    let mut bases: Vec<Offset> = entries.iter().filter_map(|entry| parse_name(&entry.name)).collect();
    bases.sort_unstable();
    Ok(bases)
}

/// The base offset of the segment with that file name.
pub(crate) fn parse_name(name: &str) -> Option<Offset> {
    let digits = name.strip_suffix(".log")?;
    if digits.len() != 20 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok().map(Offset::new)
}
