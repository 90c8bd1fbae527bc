//! Stages the segments that replace damaged ones, from intact local batches and fetched ranges, without the log's lock.
//!
//! A staged segment must have the digest of the one that it replaces, which proves it exact. There are four exceptions:
//! - An unverified segment has no digest. Its fetched batches must be contiguous, and agree with the leader epoch cache.
//! - Replicas compact differently, so the compacted part may have to be replaced as a whole.
//! - An accepted loss leaves a gap.
//! - If damage remains, the fetched batches must also have the size of the damaged ones. The last repair checks the digest.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{DiskFile, OpenMode};
use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use records::batch::{
    BatchError, BatchHeader, BatchRef, Batches, EndMarker, HEADER_BYTES, write_empty_batch,
};

use crate::damage::Damage;
use crate::error::LogError;
use crate::options::LogConfig;
use crate::segment::{LogSegment, SegmentId, file_name};
use crate::summary::SummaryCheck;
use crate::verifier::SegmentView;
use crate::verifier::reader::BlockReader;

/// The suffix of a staged segment. Kafka ignores such a file.
pub(crate) const STAGED_SUFFIX: &str = ".repaired";
/// The size from which staged batches are written.
const WRITE_BYTES: usize = 256 << 10;

/// The part of a log that a repair fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairScope {
    /// The damaged ranges of one segment.
    Ranges,
    /// One whole segment.
    Segment,
    /// All that this log or the peer has compacted. It must come from one intact peer whose log does not change meanwhile.
    Compacted {
        /// The peer's `Log::compacted_end`.
        peer_end: Offset,
        /// The peer's `Log::tombstone_end`.
        tombstone_end: Offset,
    },
    /// Like `Ranges`, and allows [`Repair::skip`] and [`Repair::adopt_loss`]. Nothing proves the fetched batches, so
    /// their source must be verified, and must have removed no tombstone or marker among them.
    AcceptLoss,
}

/// The result of one step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairStep {
    /// The step copied this many local bytes.
    Progress(u64),
    /// The caller must [supply](Repair::supply) the start of this range.
    Fetch(Range<Offset>),
    /// The segments are ready for `Log::finish_repair`.
    Done,
}

/// The reason a repair failed.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The segment must be verified again.
    #[error("the log or its damage changed during the repair")]
    Stale,
    /// The copy is not known to have the batches that this log had.
    #[error("the fetched batches differ from those that the log had")]
    Differs,
    /// A transaction without a marker would get the outcome of its producer's next one.
    #[error(
        "the lost range has too few offsets for the markers of the transactions that may have ended in it"
    )]
    TooManyTransactions,
    /// A fetched batch is corrupt.
    #[error(transparent)]
    Invalid(#[from] BatchError),
    /// An error from the log.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// A source of staged batches.
pub(crate) enum RepairPart {
    /// Bytes of the last replaced segment.
    Local(Range<u32>),
    Fetched(Range<Offset>),
    /// Bytes of that segment that stay damaged.
    Damaged(Range<u32>),
}

/// A transaction marker that must be written again if its range is lost.
pub(crate) struct LostMarker {
    /// The offsets that it may have had.
    pub offsets: Range<Offset>,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub marker: EndMarker,
}

/// A repair in progress. Dropping it removes the staged files.
pub struct Repair {
    pub(crate) scope: RepairScope,
    /// The last replaced segment.
    pub(crate) view: SegmentView,
    /// All replaced segments.
    pub(crate) sources: Vec<SegmentId>,
    pub(crate) size_bytes: u64,
    pub(crate) parts: VecDeque<RepairPart>,
    pub(crate) markers: Vec<LostMarker>,
    /// The aborted and open transactions of the segment, if all outcomes are known. Only for an accepted loss.
    pub(crate) uncommitted: Option<Vec<(ProducerId, Range<Offset>)>>,
    pub(crate) staged: Vec<LogSegment>,
    pub(crate) lost: Vec<Range<Offset>>,
    /// Whether a staged batch contradicts the leader epoch cache.
    pub(crate) changes_epochs: bool,
    /// Whether the staged segments lack batches below the log start offset.
    pub(crate) omits_deleted: bool,
    pub(crate) is_done: bool,
    /// Covers the last staged segment.
    pub(crate) check: SummaryCheck,
    /// The damage that remains.
    pub(crate) kept: Vec<Damage>,
    config: LogConfig,
    reader: Option<BlockReader>,
    file: Option<Arc<dyn DiskFile>>,
    unwritten: Vec<u8>,
}

/// Batches for the repair of another replica, which are read without the log's lock.
pub struct RepairRead {
    pub(crate) path: PathBuf,
    pub(crate) offsets: Range<Offset>,
    /// The file and the bytes in it, unless the range has no batch.
    pub(crate) batches: Option<(Arc<dyn DiskFile>, Range<u64>)>,
}

pub(crate) fn staged_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(file_name(base, STAGED_SUFFIX))
}

impl RepairRead {
    /// Returns verified batches, and the offset up to which they are complete.
    pub fn read(self) -> Result<(Vec<u8>, Offset), LogError> {
        let Some((file, span)) = self.batches else { return Ok((Vec::new(), self.offsets.end)) };
        let mut bytes = vec![0; (span.end - span.start) as usize];
        file.read_at(&mut bytes, span.start).map_err(LogError::io("read", &self.path))?;
        let corrupt = |reason: String| LogError::Corrupt { path: self.path.clone(), reason };
        let mut end = Offset::ZERO;
        for batch in Batches::new(&bytes) {
            let header = batch
                .and_then(|it| it.check_crc().map(|()| it.header))
                .map_err(|it| corrupt(it.to_string()))?;
            if header.base_offset < end || header.next_offset() > self.offsets.end {
                return Err(corrupt(format!("out-of-order batch at offset {}", header.base_offset)));
            }
            end = header.next_offset();
        }
        Ok((bytes, end))
    }
}

impl Repair {
    /// Creates a repair without parts, of the segments from `base` up to that of `view`.
    pub(crate) fn new(scope: RepairScope, base: Offset, view: SegmentView, config: LogConfig) -> Self {
        Self {
            scope,
            check: SummaryCheck::new(base, view.expected),
            view,
            sources: Vec::new(),
            size_bytes: 0,
            parts: VecDeque::new(),
            markers: Vec::new(),
            uncommitted: None,
            kept: Vec::new(),
            staged: vec![LogSegment::new(base, 0)],
            lost: Vec::new(),
            changes_epochs: false,
            omits_deleted: false,
            is_done: false,
            config,
            reader: None,
            file: None,
            unwritten: Vec::new(),
        }
    }

    /// Returns the offsets of the replaced segments.
    pub fn offsets(&self) -> Range<Offset> {
        self.staged[0].base_offset..self.view.offsets.end
    }

    /// Returns an estimate of the disk space that the staged segments need.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Leaves one range damaged, so that the others can be repaired without it. Call it before the first step, in
    /// offset order.
    pub fn keep(&mut self, damage: Damage) -> Result<(), RepairError> {
        assert_eq!(self.scope, RepairScope::Ranges, "a repair keeps damage");
        if self.omits_deleted {
            return Err(RepairError::Differs);
        }
        let part = self
            .parts
            .iter_mut()
            .find(|it| matches!(it, RepairPart::Fetched(offsets) if *offsets == damage.offsets));
        *part.ok_or(RepairError::Stale)? = RepairPart::Damaged(damage.span.clone());
        self.check.expected = None;
        self.kept.push(damage);
        Ok(())
    }

    /// Records a loss that another replica has accepted. That replica supplies the batches that replace the range.
    pub fn adopt_loss(&mut self, offsets: Range<Offset>) {
        assert_eq!(self.scope, RepairScope::AcceptLoss, "a repair adopts a loss");
        self.check.expected = None;
        self.lost.push(offsets);
    }

    /// Copies about `bytes_max` bytes of local batches, unless fetched ones come next.
    pub fn step(&mut self, bytes_max: usize) -> Result<RepairStep, RepairError> {
        match self.parts.front() {
            Some(RepairPart::Fetched(offsets)) => Ok(RepairStep::Fetch(offsets.clone())),
            Some(RepairPart::Local(span)) => self.copy(span.clone(), bytes_max).map(RepairStep::Progress),
            Some(RepairPart::Damaged(span)) => self.copy_damaged(span.clone()).map(RepairStep::Progress),
            None if self.is_done => Ok(RepairStep::Done),
            None if !self.kept.is_empty() && self.check.actual.size != self.view.size => {
                Err(RepairError::Differs)
            }
            None if !self.check.has_passed() && !model::is_planted!(RepairDigestUnchecked) => {
                Err(RepairError::Differs)
            }
            None => {
                self.close_segment(self.view.offsets.end)?;
                self.view.disk.sync_dir(&self.view.dir).map_err(LogError::io("sync", &self.view.dir))?;
                self.is_done = true;
                Ok(RepairStep::Done)
            }
        }
    }

    /// Adds the batches of the requested range that are below `end`. Ignores others, and a partial one at the end.
    pub fn supply(&mut self, batches: &[u8], mut end: Offset) -> Result<(), RepairError> {
        let needed = self.needed();
        let mut next = needed.start;
        for batch in Batches::new(batches) {
            let batch = match batch {
                Err(BatchError::Partial { .. }) => {
                    end = next;
                    break;
                }
                batch => batch?,
            };
            let header = batch.header;
            if header.last_offset() < needed.start {
                continue;
            }
            let first = batch.first_offset();
            if first >= needed.end {
                break;
            }
            batch.check_crc()?;
            let epoch_at = |offset| self.view.epochs.epoch_for_offset(offset);
            let epochs = epoch_at(header.last_offset()).zip(epoch_at(needed.end));
            let is_plausible = first <= next
                && header.count > header.last_offset_delta
                && epochs.is_none_or(|(low, high)| (low..=high).contains(&header.leader_epoch));
            next = header.next_offset();
            if header.base_offset < self.check.actual.end
                || next > needed.end
                || !(is_plausible || self.may_have_gaps(next))
            {
                return Err(RepairError::Differs);
            }
            if self.scope == RepairScope::AcceptLoss && header.is_transactional() && !header.is_control() {
                self.expect_marker(&header);
            }
            self.append(&batch)?;
        }
        let end = end.clamp(next, needed.end);
        if next < end && !self.may_have_gaps(end) {
            return Err(RepairError::Differs);
        }
        self.advance(end..needed.end);
        Ok(())
    }

    /// Accepts the loss of the requested offsets below `end`. They end in a batch without data, so that consumers and
    /// followers advance over them.
    pub fn skip(&mut self, end: Offset) -> Result<(), RepairError> {
        assert_eq!(self.scope, RepairScope::AcceptLoss, "a repair skips records");
        let needed = self.needed();
        let lost = needed.start..end.min(needed.end);
        if lost.is_empty() {
            return Ok(());
        }
        // A segment without data must not delay retention, and one with data keeps its age.
        let is_all = self.check.actual.size == 0 && lost.end == self.view.offsets.end;
        let time = Timestamp::new(if is_all { 0 } else { -1 });
        let epochs = &self.view.epochs;
        let mut batches = BTreeMap::new();
        self.markers.retain(|it| it.offsets.end > lost.start);
        // Markers with a known offset choose first.
        self.markers.sort_by_key(|it| it.offsets.end.since(it.offsets.start));
        for it in self.markers.extract_if(.., |it| it.offsets.start < lost.end) {
            let mut offsets =
                (it.offsets.start.max(lost.start).get()..it.offsets.end.min(lost.end).get()).map(Offset::new);
            let offset =
                offsets.find(|it| !batches.contains_key(it)).ok_or(RepairError::TooManyTransactions)?;
            let epoch = epochs.epoch_for_offset(offset).unwrap_or_default();
            batches.insert(offset, it.marker.to_batch(it.producer, it.epoch, time, (offset, epoch)));
        }
        // A new replica learns the start of an epoch from its first batch. Formats 0 and 1 have no epochs.
        for offset in epochs.starts().filter(|it| lost.contains(it)).chain([lost.end.plus(-1)]) {
            if let Some(epoch) = epochs.epoch_for_offset(offset) {
                batches.entry(offset).or_insert_with(|| empty_batch(offset, epoch, time));
            }
        }
        self.check.expected = None;
        for bytes in batches.values() {
            self.append(&BatchRef::parse(bytes)?)?;
        }
        self.advance(lost.end..needed.end);
        self.lost.push(lost);
        Ok(())
    }

    /// Notes that the transaction of a fetched batch needs a marker, if a lost range comes before its own.
    fn expect_marker(&mut self, header: &BatchHeader) {
        let (Some(producer), at) = (header.producer(), header.base_offset) else { return };
        let is_listed = self
            .uncommitted
            .iter()
            .flatten()
            .any(|(id, offsets)| *id == producer.id && offsets.contains(&at));
        if !is_listed && !self.markers.iter().any(|it| it.producer == producer.id && it.offsets.contains(&at))
        {
            self.markers.push(LostMarker {
                offsets: at..self.view.offsets.end,
                producer: producer.id,
                epoch: producer.epoch,
                marker: EndMarker { commit: self.uncommitted.is_some(), coordinator_epoch: 0 },
            });
        }
    }

    fn needed(&self) -> Range<Offset> {
        let Some(RepairPart::Fetched(offsets)) = self.parts.front() else {
            panic!("the repair requested no batches")
        };
        offsets.clone()
    }

    fn may_have_gaps(&self, end: Offset) -> bool {
        end <= self.check.covered_end()
            || matches!(self.scope, RepairScope::Compacted { .. } | RepairScope::AcceptLoss)
    }

    fn advance(&mut self, remaining: Range<Offset>) {
        self.parts.pop_front();
        if !remaining.is_empty() {
            self.parts.push_front(RepairPart::Fetched(remaining));
        }
    }

    fn copy(&mut self, span: Range<u32>, bytes_max: usize) -> Result<u64, RepairError> {
        let path = self.view.path();
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => match self.view.disk.open(&path, OpenMode::Read) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(RepairError::Stale),
                opened => BlockReader::new(opened.map_err(LogError::io("open", &path))?, span.end),
            },
        };
        let mut position = span.start;
        while position < span.end && ((position - span.start) as usize) < bytes_max.max(1) {
            let is_ordered = |it: &BatchRef<'_>| {
                self.check.actual.end <= it.header.base_offset
                    && it.header.next_offset() <= self.view.offsets.end
            };
            let batch = reader.batch(position).filter(is_ordered).ok_or(RepairError::Stale)?;
            self.append(&batch)?;
            position += batch.header.size_bytes as u32;
        }
        self.parts.pop_front();
        if position < span.end {
            self.parts.push_front(RepairPart::Local(position..span.end));
            self.reader = Some(reader);
        }
        Ok(u64::from(position - span.start))
    }

    /// Copies damaged bytes to their old position, where a verification finds the same damage.
    fn copy_damaged(&mut self, span: Range<u32>) -> Result<u64, RepairError> {
        if self.check.actual.size != span.start {
            return Err(RepairError::Differs);
        }
        let len = (span.end - span.start).min(WRITE_BYTES as u32);
        let mut bytes = vec![0; len as usize];
        // Unreadable bytes become zeros. The trash gets the old file.
        let file = self.view.disk.open(&self.view.path(), OpenMode::Read);
        let _ = file.and_then(|it| it.read_at(&mut bytes, span.start.into()));
        self.unwritten.append(&mut bytes);
        self.check.actual.size += len;
        self.staged[0].size += len;
        self.write(|_| Ok(()))?;
        self.parts.pop_front();
        if span.start + len < span.end {
            self.parts.push_front(RepairPart::Damaged(span.start + len..span.end));
        }
        Ok(len.into())
    }

    fn append(&mut self, batch: &BatchRef<'_>) -> Result<(), LogError> {
        let (header, current) = (&batch.header, self.check.actual);
        let is_compacted = matches!(self.scope, RepairScope::Compacted { .. });
        let size_max = if is_compacted { self.config.segment_bytes } else { i32::MAX as u32 };
        let fits_after = |base| header.last_offset().since(base) <= i64::from(i32::MAX);
        if (current.size > 0 && current.size as usize + header.size_bytes > size_max as usize)
            || (is_compacted && !fits_after(current.base))
        {
            let base = if fits_after(current.end) { current.end } else { batch.first_offset() };
            self.close_segment(base)?;
            self.staged.push(LogSegment::new(base, 0));
            self.check = SummaryCheck::new(base, self.check.expected);
        }
        if header.is_control() {
            self.markers.retain(|it| {
                it.producer.get() != header.producer_id || !it.offsets.contains(&header.base_offset)
            });
        }
        let cached = self.view.epochs.epoch_for_offset(header.last_offset());
        self.changes_epochs |= cached.is_some_and(|it| it != header.leader_epoch);
        self.check.push(header);
        let segment = self.staged.last_mut().expect("a repair has a segment");
        segment.on_append(header, header.max_timestamp, self.config.index_interval_bytes);
        self.unwritten.extend_from_slice(batch.bytes());
        if self.unwritten.len() >= WRITE_BYTES { self.write(|_| Ok(())) } else { Ok(()) }
    }

    fn close_segment(&mut self, next: Offset) -> Result<(), LogError> {
        // Retention uses it for records without timestamps.
        let modified = self.view.disk.modified(&self.view.path()).ok();
        self.write(|file| modified.map_or(Ok(()), |it| file.set_modified(it)).and_then(|()| file.sync()))?;
        self.staged.last_mut().expect("a repair has a segment").summary =
            Some(self.check.actual.closed_at(next));
        self.file = None;
        Ok(())
    }

    /// Writes the buffered batches, and passes the file to `then`.
    fn write(&mut self, then: impl FnOnce(&dyn DiskFile) -> io::Result<()>) -> Result<(), LogError> {
        let path = staged_path(&self.view.dir, self.check.actual.base);
        let create =
            || self.view.disk.open(&path, OpenMode::ReadWrite).and_then(|it| it.truncate(0).map(|()| it));
        let file = self.file.take().map_or_else(create, Ok).map_err(LogError::io("create", &path))?;
        let position = u64::from(self.check.actual.size) - self.unwritten.len() as u64;
        file.write_at(&self.unwritten, position)
            .and_then(|()| then(file.as_ref()))
            .map_err(LogError::io("write", &path))?;
        self.unwritten.clear();
        self.file = Some(file);
        Ok(())
    }
}

impl Drop for Repair {
    fn drop(&mut self) {
        for segment in &self.staged {
            // The next startup removes a file that remains.
            let _ = self.view.disk.remove_file(&staged_path(&self.view.dir, segment.base_offset));
        }
    }
}

/// Returns a batch without records that takes one offset.
pub(crate) fn empty_batch(base_offset: Offset, leader_epoch: LeaderEpoch, time: Timestamp) -> Vec<u8> {
    let header = BatchHeader {
        base_offset,
        size_bytes: HEADER_BYTES,
        leader_epoch,
        magic: 2,
        crc: 0,
        attributes: 0,
        last_offset_delta: 0,
        base_timestamp: time,
        max_timestamp: time,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        count: 0,
    };
    let mut bytes = Vec::new();
    write_empty_batch(&header, &mut bytes);
    bytes
}
