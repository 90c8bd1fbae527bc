//! Brings the segments of entries back: as the log of a new topic, or in front of the log that they were removed from.
//!
//! A deleted topic's entry becomes the log. Any other entry stays in the trash until it expires, and the new log gets
//! hard links. The log is completed in the trash and renamed last, so a restore that a crash interrupts starts again.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use disk::OpenMode;
use model::{LeaderEpoch, Offset, TopicId, TopicPartition, TrashCause};

use super::remove::{self, Clearance};
use super::segments::link_segment;
use super::{Entry, LogTrash, MutexGuard, Trash, temporary};
use crate::dirs::log_dir::{self, TRASH_ENTRY_FILE};
use crate::error::LogError;
use crate::log_end::LogEnd;
use crate::options::LogConfig;
use crate::segment::{BatchCursor, LOG_SUFFIX, SNAPSHOT_SUFFIX, file_name, parse_name};

/// The log that an entry is restored as.
pub struct NewLog<'a> {
    /// The new partition.
    pub partition: &'a TopicPartition,
    /// The ID of its topic.
    pub topic_id: TopicId,
    /// Its config.
    pub config: LogConfig,
    /// Whether it continues a deleted topic.
    pub continues_topic: bool,
    /// The log start offset, if it is that of an earlier entry.
    pub start: Offset,
    /// The partition's first leader epoch, if this replica leads in it. It then ends the open transactions of a copy.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Returns the bytes that can be written before entries are evicted.
    pub free_bytes: &'a dyn Fn() -> u64,
}

impl Trash {
    /// Returns the lowest offset to which entries extend a log backwards that starts at `start`, in a segment at `base`.
    pub fn contiguous_start(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        base: Offset,
        start: Offset,
    ) -> Offset {
        let entries = self.start_entries(partition, Some(topic_id), None);
        let lowest = chain_start(&entries, start);
        let segments = self.segments_before(&entries, lowest, base).unwrap_or_default();
        lowest.max(segments.first().map_or(base, |(base, _)| *base)).min(start)
    }

    /// Drops the records that the log has again from the entries that advanced its start offset.
    pub fn forget_restored(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        restored: Range<Offset>,
    ) -> io::Result<()> {
        let Range { start, end } = restored;
        for entry in self
            .start_entries(partition, Some(topic_id), None)
            .into_iter()
            .filter(|it| start < it.end && it.end <= end)
        {
            let Some(entry) = self.lock().remove(&entry.key()) else { continue };
            if entry.start >= start {
                self.erase_taken(entry);
                continue;
            }
            let entry = Entry { end: start, uncommitted: None, outcomes: BTreeMap::new(), ..entry };
            self.insert(entry.clone());
            entry.write(self.disk(), &entry.path)?;
        }
        Ok(())
    }

    /// Prepares the files of the new log that `entry` is restored as, and passes their directory to `complete`, which
    /// renames it. `live` is the directory of the log from which the entry was removed, if that still exists.
    pub(crate) fn restore_with<T>(
        &self,
        (entry, live): (&Entry, Option<&Path>),
        new: &NewLog<'_>,
        complete: impl FnOnce(&Entry, &Path, &Path) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let failed = |source| LogError::io("restore", &entry.path)(source);
        let (disk, path) = (self.disk(), self.log_dir.join(new.partition.to_string()));
        if disk.exists(&path).map_err(failed)? {
            log_dir::check_case(disk, &path)?;
            return Err(LogError::Exists(path));
        }
        if !new.continues_topic {
            let dir = temporary(&self.home.join(format!("{:032x}", self.context.random())));
            let restored = self.link_records(entry, live, new, &dir).map_err(failed);
            let restored = restored.and_then(|()| complete(entry, &dir, &path));
            return restored.inspect_err(|_| drop(remove::entry(disk, &dir, &[])));
        }
        let entry = self.lock().remove(&entry.key()).ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
        let restored = complete(&entry, &entry.path, &path).inspect_err(|_| self.insert(entry.clone()))?;
        // The file names another directory now, so it has no effect if it stays.
        _ = remove::leftover(disk, &path.join(TRASH_ENTRY_FILE), &Clearance(()));
        for earlier in self.entries_of(&entry.partition, entry.topic_id) {
            let Some(earlier) = self.lock().remove(&earlier.key()) else { continue };
            let renamed =
                Entry { partition: new.partition.clone(), topic_id: Some(new.topic_id), ..earlier.clone() };
            self.insert(if renamed.write(disk, &renamed.path).is_ok() { renamed } else { earlier });
        }
        Ok(restored)
    }

    /// Links the segments with the records from the start of `new` to the end of `entry` into the new directory `to`.
    fn link_records(
        &self,
        entry: &Entry,
        live: Option<&Path>,
        new: &NewLog<'_>,
        to: &Path,
    ) -> io::Result<()> {
        let disk = self.disk();
        self.create_home()?;
        disk.create_dir_all(to)?;
        // The log is listed first, because it may move this segment to the trash at any time.
        let shared = self.live_segments(entry, live)?.pop_first().filter(|(base, _)| *base < entry.end);
        let mut segments = self.segments_of(&self.related_entries(entry))?;
        segments.split_off(&entry.end.max(entry.start.next()));
        let first =
            segments.range(..=new.start.min(entry.start)).next_back().map_or(Offset::ZERO, |(base, _)| *base);
        let mut segments = segments.split_off(&first);
        segments.retain(|base, _| shared.is_none_or(|(shared, _)| shared != *base));
        let end =
            segments.last_key_value().map(|(base, dir)| LogEnd::of_segment(disk, dir, *base)).transpose()?;
        // A segment that its log may append to again, or whose end the restore changes, needs disk space of its own.
        let copied = match shared {
            Some((base, live)) if end.is_none_or(|end| end <= base) => Some((base, live.to_owned())),
            _ if entry.reason.cause == TrashCause::TopicDeleted => segments.pop_last(),
            _ if entry.is_part() && end != Some(entry.end) => segments.pop_last(),
            _ => None,
        };
        segments.iter().try_for_each(|(base, dir)| link_segment(disk, dir, *base, to))?;
        if let Some((base, dir)) = copied {
            self.copy_batches(&dir, base..entry.end, new, to)?;
        }
        disk.sync_dir(to)
    }

    /// Fails if writing `bytes` would evict entries. No other restore counts on that space until the guard is dropped.
    pub(crate) fn reserve(&self, bytes: u64, new: &NewLog<'_>) -> io::Result<MutexGuard<'_, ()>> {
        let guard = self.copying.lock().unwrap_or_else(PoisonError::into_inner);
        if bytes > (new.free_bytes)() {
            let message =
                format!("the copy needs {bytes} bytes of free space above log.trash.min.free.bytes");
            return Err(io::Error::new(io::ErrorKind::StorageFull, message));
        }
        Ok(guard)
    }

    /// Copies the batches with `offsets` from the segment in `dir` that starts with them, unless that would evict entries.
    fn copy_batches(
        &self,
        dir: &Path,
        offsets: Range<Offset>,
        new: &NewLog<'_>,
        to: &Path,
    ) -> io::Result<()> {
        let disk = self.disk();
        let [segment, snapshot] =
            [LOG_SUFFIX, SNAPSHOT_SUFFIX].map(|suffix| file_name(offsets.start, suffix));
        let file = disk.open(&dir.join(&segment), OpenMode::Read)?;
        let mut len = file.len()?;
        let mut cursor = BatchCursor::new(file, 0, u32::try_from(len).map_err(io::Error::other)?);
        // After an invalid header, the recovery of the copy finds its end.
        while let Ok(Some(batch)) = cursor.next() {
            if batch.header.next_offset() >= offsets.end {
                len = batch.end().into();
                break;
            }
        }
        let _reserved = self.reserve(len, new)?;
        disk::copy_range(disk, &dir.join(&segment), 0..len, &to.join(&segment))?;
        let from = dir.join(&snapshot);
        if disk.exists(&from)? {
            disk::copy_range(disk, &from, 0..disk.file_len(&from)?, &to.join(&snapshot))?;
        }
        Ok(())
    }

    /// Returns the directory of each segment from the one with `start` on, in the `related` entries of `entry` and in the
    /// log in `live`.
    pub(super) fn segments_from(
        &self,
        (entry, live): (&Entry, Option<&Path>),
        related: &[Entry],
        start: Offset,
    ) -> io::Result<BTreeMap<Offset, PathBuf>> {
        let mut segments = self.segments_of(related)?;
        segments
            .extend(self.live_segments(entry, live)?.into_iter().map(|(base, dir)| (base, dir.to_owned())));
        let first = segments.range(..=start).next_back().map_or(start, |(base, _)| *base);
        Ok(segments.split_off(&first))
    }

    /// Returns the segments of the log in `live`, if it continues `entry`. They take precedence over those in the trash,
    /// which after a restore may have older versions, with aborted records that the log no longer knows.
    fn live_segments<'a>(
        &self,
        entry: &Entry,
        live: Option<&'a Path>,
    ) -> io::Result<BTreeMap<Offset, &'a Path>> {
        let Some(live) = live.filter(|_| entry.precedes_log()) else { return Ok(BTreeMap::new()) };
        let files = self.disk().list(live)?;
        Ok(files.iter().filter_map(|it| parse_name(&it.name, LOG_SUFFIX)).map(|base| (base, live)).collect())
    }

    /// Returns the entries whose segments may form one log with those of `entry`, including itself.
    pub(super) fn related_entries(&self, entry: &Entry) -> Vec<Entry> {
        match entry.reason.cause.advances_start() {
            true => self.start_entries(&entry.partition, entry.topic_id, entry.last_of_log.as_deref()),
            false => vec![entry.clone()],
        }
    }

    pub(super) fn start_entries(
        &self,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        last_of_log: Option<&str>,
    ) -> Vec<Entry> {
        let mut entries = self.entries_of(partition, topic_id);
        entries.retain(|it| it.reason.cause.advances_start() && it.last_of_log.as_deref() == last_of_log);
        // A segment is linked into the last entry that it overlaps, in this order.
        entries.sort_by_key(|it| (it.time, it.end));
        entries
    }

    /// Returns the directory of each segment in `entries`. Of two with the same base offset, the later one is chosen.
    pub(super) fn segments_of(&self, entries: &[Entry]) -> io::Result<BTreeMap<Offset, PathBuf>> {
        let mut segments = BTreeMap::new();
        for entry in entries {
            let files = self.disk().list(&entry.path)?;
            let bases = files.iter().filter_map(|it| parse_name(&it.name, LOG_SUFFIX));
            // A restore has returned the segments after the entry's end to the log, which may have merged them since.
            let is_own = |base: &Offset| *base < entry.end || !entry.reason.cause.advances_start();
            segments.extend(bases.filter(is_own).map(|base| (base, entry.path.clone())));
        }
        Ok(segments)
    }

    /// Returns the segments that lead up to the one at `base` without an overlap or lost records, from the one with
    /// `start` on.
    fn segments_before(
        &self,
        entries: &[Entry],
        start: Offset,
        mut base: Offset,
    ) -> io::Result<Vec<(Offset, PathBuf)>> {
        let mut found = Vec::new();
        if base <= start {
            return Ok(found);
        }
        for (earlier, dir) in self.segments_of(entries)?.into_iter().rev() {
            if earlier >= base {
                continue;
            }
            if base <= start {
                break;
            }
            let end = LogEnd::of_segment(self.disk(), &dir, earlier)?;
            if end > base || self.is_lost(entries, earlier, end..base)? {
                break;
            }
            found.push((earlier, dir));
            base = earlier;
        }
        found.reverse();
        Ok(found)
    }
}

impl LogTrash {
    /// Links the segments below `base` with the records from `start` up to the log's start into its directory `dir`, as
    /// far as the entries are contiguous. Returns their base offsets.
    pub(crate) fn link_start(
        &self,
        (dir, topic_id): (&Path, Option<TopicId>),
        Range { start, end }: Range<Offset>,
        base: Offset,
    ) -> io::Result<Vec<Offset>> {
        let Some((trash, partition)) = &self.0 else { return Ok(Vec::new()) };
        let entries = trash.start_entries(partition, topic_id, None);
        let segments = trash.segments_before(&entries, start.max(chain_start(&entries, end)), base)?;
        // The newest comes first, so that a crash leaves no gap.
        for (base, from) in segments.iter().rev() {
            link_segment(trash.disk(), from, *base, dir)?;
            trash.disk().sync_dir(dir)?;
        }
        Ok(segments.into_iter().map(|(base, _)| base).collect())
    }
}

/// Returns the start of the entries that lead up to `end` without a gap.
pub(super) fn chain_start(entries: &[Entry], mut end: Offset) -> Offset {
    while let Some(earlier) = entries.iter().find(|it| it.start < end && end <= it.end) {
        end = earlier.start;
    }
    end
}
