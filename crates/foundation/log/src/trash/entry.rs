//! A trash entry, and the text file in its directory that describes it.
//!
//! The file names its directory. It is therefore ignored in a log that an operator has renamed into service and back.
//! It has its fields twice, each time with a checksum, because the segments do not show which records were deleted.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use disk::{Disk, OpenMode, read_file, write_atomically};
use model::{
    LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, TopicId, TopicName, TopicPartition,
    TrashCause, escape_controls,
};
use removal::{Detail, Reason, RetentionLimits};

use crate::dirs::log_dir::TRASH_ENTRY_FILE;

/// The disk space that the directory and the file of an entry take, roughly.
pub(super) const OVERHEAD_BYTES: u64 = 8 << 10;
const FILE_BYTES_MAX: u64 = 16 << 20;
/// Ends the fields, so that a torn file is recognized.
const LAST_LINE: &str = "complete\n";
/// Follows them once all segments are durable.
const SYNCED_LINE: &str = "synced\n";
const UNKNOWN: &str = "unknown";

/// The deleted records of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Identifies the entry in the cluster.
    pub id: String,
    /// Its directory.
    pub path: PathBuf,
    /// The partition.
    pub partition: TopicPartition,
    /// The topic's ID, if the log had one.
    pub topic_id: Option<TopicId>,
    /// The reason.
    pub reason: Reason,
    /// The time of the last deletion that it covers.
    pub time: Timestamp,
    /// The time of the first one. Release 0.4 does not store it.
    pub(super) created: Timestamp,
    /// Only a purge with a later time erases the entry. This is the time of the last purge that the broker knew, so
    /// that the clocks of the broker and the controller need not agree.
    pub purge_stamp: i64,
    /// Whether it neither expires nor is evicted.
    pub is_held: bool,
    /// Whether its last [`Verification`](super::Verification) in this process has failed, if there was one.
    pub is_corrupt: Option<bool>,
    /// The ID of the log's last entry, once the log has restarted or left this directory. The records then cannot return
    /// in place, since the next log lacks their open transactions and may have other segments or another history.
    pub last_of_log: Option<String>,
    /// The offset below which a later command would have deleted its records, if that command has no entry.
    pub(super) deleted_end: Offset,
    /// The offset of the first record. The first segment may start below it.
    pub start: Offset,
    /// The offset after the last record. If the entry advanced the log start offset, the last records may be in a
    /// segment that a later entry or the log has.
    pub end: Offset,
    /// The leader epoch of the last record.
    pub epoch: Option<LeaderEpoch>,
    /// The size of its segments.
    pub bytes: u64,
    /// The size of its transaction indexes, if it is a whole log or advanced the log start offset. Release 0.4 does not
    /// store it.
    pub(crate) txn_index_bytes: u64,
    /// Its segments, by the base offset of the next one in the log. Empty unless it advanced the log start offset. Release
    /// 0.4 does not store them.
    pub(super) segment_ends: BTreeMap<Offset, SegmentFacts>,
    /// The high watermark of a whole log.
    pub high_watermark: Offset,
    /// Whether a whole log had open transactions.
    pub has_open_transactions: bool,
    /// The offset from which a restore validates the batches, and rebuilds indexes and leader epochs.
    pub(crate) recovery_point: Offset,
    /// Whether all segments are durable.
    pub(super) is_synced: bool,
    /// The producers with an aborted or open transaction across `end`, if the log continued there. Any other
    /// transaction across it is committed.
    pub(crate) uncommitted: Option<Vec<ProducerId>>,
    /// Whether those transactions have committed, as far as the log has seen them end. Release 0.4 does not store this.
    pub(crate) outcomes: BTreeMap<ProducerId, bool>,
}

/// The facts on which the eviction of one segment depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentFacts {
    pub bytes: u64,
    /// Its largest timestamp, if that was loaded.
    pub newest: Option<Timestamp>,
}

impl Entry {
    pub(super) fn new(id: String, path: PathBuf, partition: TopicPartition, reason: Reason) -> Self {
        Self {
            id,
            path,
            partition,
            topic_id: None,
            reason,
            time: Timestamp::new(0),
            created: Timestamp::new(0),
            purge_stamp: 0,
            is_held: true,
            is_corrupt: None,
            last_of_log: None,
            deleted_end: Offset::ZERO,
            start: Offset::ZERO,
            end: Offset::ZERO,
            epoch: None,
            bytes: 0,
            txn_index_bytes: 0,
            segment_ends: BTreeMap::new(),
            high_watermark: Offset::ZERO,
            has_open_transactions: false,
            recovery_point: Offset::ZERO,
            is_synced: true,
            uncommitted: None,
            outcomes: BTreeMap::new(),
        }
    }

    /// Returns the largest timestamp of its records. The time of the deletion stands for an unknown one.
    pub fn newest(&self) -> Timestamp {
        self.segment_ends.values().map(|it| it.newest.unwrap_or(self.time)).max().unwrap_or(self.time)
    }

    /// Whether it advanced the log start offset of the log as it is now.
    pub fn precedes_log(&self) -> bool {
        self.reason.cause.advances_start() && self.last_of_log.is_none()
    }

    /// Whether its log continued after it.
    pub(crate) fn is_part(&self) -> bool {
        self.reason.cause.advances_start() || self.reason.cause == TrashCause::CompactionChanged
    }

    /// Whether the transaction of `producer` that is open at `end` has committed, if the entry proves its outcome.
    pub(crate) fn recorded_outcome(&self, producer: ProducerId, end: Offset) -> Option<bool> {
        let is_listed = self.uncommitted.as_ref().filter(|_| end >= self.end)?.contains(&producer);
        if let Some(commit) = self.outcomes.get(&producer) {
            return Some(*commit);
        }
        // A listed transaction was aborted or still open, but compaction stops before an open one.
        (!is_listed || self.reason.cause == TrashCause::CompactionChanged).then_some(!is_listed)
    }

    pub(super) fn key(&self) -> (TopicPartition, String) {
        (self.partition.clone(), self.id.clone())
    }

    /// Durably replaces the file in `dir`, which is the entry's directory or becomes it.
    pub(super) fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        write_atomically(disk, &dir.join(TRASH_ENTRY_FILE), self.to_text().as_bytes())
    }

    /// Like `write`, but leaves the sync to [`Self::mark_synced`].
    pub(super) fn write_unsynced(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let file = disk.open(&dir.join(TRASH_ENTRY_FILE), OpenMode::ReadWrite)?;
        file.truncate(0).and_then(|()| file.write_at(self.to_text().as_bytes(), 0))
    }

    /// Durably records that all segments are synced.
    pub(super) fn mark_synced(&self, disk: &dyn Disk) -> io::Result<()> {
        let file = disk.open(&self.path.join(TRASH_ENTRY_FILE), OpenMode::WriteExisting)?;
        file.write_at(SYNCED_LINE.as_bytes(), file.len()?).and_then(|()| file.sync())
    }

    /// Reads the entry in `dir`. Returns `None` if the file is missing or malformed, or belongs to another directory.
    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Self>> {
        match read_file(disk, &dir.join(TRASH_ENTRY_FILE), FILE_BYTES_MAX) {
            Ok(bytes) => Ok(Self::parse(&String::from_utf8_lossy(&bytes), dir)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn to_text(&self) -> String {
        let list =
            |ids: &Vec<ProducerId>| ids.iter().map(|it| it.get().to_string()).collect::<Vec<_>>().join(",");
        let (cause, detail) = self.reason.cause.to_stored(&self.reason.detail.encode());
        let outcomes = self.outcomes.iter().map(|(id, commit)| format!("{}:{commit}", id.get()));
        let segment_ends = (self.segment_ends.iter())
            .map(|(end, it)| format!("{end}:{}:{}", it.bytes, it.newest.map_or(-1, Timestamp::get)));
        let fields = [
            ("directory", self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()),
            ("id", self.id.clone()),
            ("topic", self.partition.topic.to_string()),
            ("topic_id", self.topic_id.map(|it| it.to_string()).unwrap_or_default()),
            ("partition", self.partition.partition.to_string()),
            ("cause", cause.to_string()),
            ("detail", escape_controls(&detail).to_string()),
            ("principal", escape_controls(&self.reason.principal).to_string()),
            ("kept_by", self.reason.kept_by.map(|it| it.to_string()).unwrap_or_default()),
            ("time", self.time.get().to_string()),
            ("created", self.created.get().to_string()),
            ("purge_stamp", self.purge_stamp.to_string()),
            ("held", self.is_held.to_string()),
            ("last_of_log", self.last_of_log.clone().unwrap_or_default()),
            ("deleted_end", self.deleted_end.to_string()),
            ("start_offset", self.start.to_string()),
            ("end_offset", self.end.to_string()),
            ("leader_epoch", self.epoch.map_or(-1, LeaderEpoch::get).to_string()),
            ("bytes", self.bytes.to_string()),
            ("txn_index_bytes", self.txn_index_bytes.to_string()),
            ("segment_ends", segment_ends.collect::<Vec<_>>().join(",")),
            ("high_watermark", self.high_watermark.to_string()),
            ("open_transactions", self.has_open_transactions.to_string()),
            ("recovery_point", self.recovery_point.to_string()),
            ("uncommitted_producers", self.uncommitted.as_ref().map_or_else(|| UNKNOWN.to_owned(), list)),
            ("outcomes", outcomes.collect::<Vec<_>>().join(",")),
        ];
        let lines: String = fields.into_iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        let crc = crc32c::crc32c(lines.trim_end_matches('\n').as_bytes());
        format!("{lines}crc={crc}\n{LAST_LINE}").repeat(2) + if self.is_synced { SYNCED_LINE } else { "" }
    }

    fn parse(text: &str, dir: &Path) -> Option<Self> {
        let lines = intact_fields(text)?;
        let is_synced = text.contains(&format!("\n{SYNCED_LINE}"));
        let fields: BTreeMap<&str, &str> = lines.lines().filter_map(|line| line.split_once('=')).collect();
        let text = |key: &str| fields.get(key).copied();
        let number = |key: &str| text(key)?.parse::<i64>().ok();
        let offset = |key: &str| Offset::from_wire(number(key)?);
        if dir.file_name()? != text("directory")? {
            return None;
        }
        let ids =
            |list: &str| list.split(',').filter_map(|it| it.parse().ok()).map(ProducerId::new).collect();
        let (cause, detail) =
            TrashCause::from_stored(TrashCause::from_name(text("cause")?)?, text("detail")?);
        let segment_end = |text: &str| -> Option<(Offset, SegmentFacts)> {
            let mut numbers = text.split(':').map_while(|it| it.parse::<i64>().ok());
            let (end, bytes) = (Offset::from_wire(numbers.next()?)?, numbers.next()?.try_into().ok()?);
            let newest = numbers.next().filter(|it| *it >= 0).map(Timestamp::new);
            Some((end, SegmentFacts { bytes, newest }))
        };
        let outcome = |pair: &str| -> Option<(ProducerId, bool)> {
            let (id, commit) = pair.split_once(':')?;
            Some((ProducerId::new(id.parse().ok()?), commit.parse().ok()?))
        };
        Some(Self {
            id: text("id")?.to_owned(),
            path: dir.to_owned(),
            partition: TopicPartition {
                topic: TopicName::new(text("topic")?).ok()?,
                partition: PartitionIndex::from_wire(text("partition")?.parse().ok()?)?,
            },
            topic_id: text("topic_id")?.parse().ok(),
            reason: Reason {
                detail: Detail::decode(detail),
                principal: text("principal")?.to_owned(),
                kept_by: text("kept_by").and_then(RetentionLimits::decode),
                ..Reason::new(cause, "")
            },
            time: Timestamp::new(number("time")?),
            created: Timestamp::new(number("created").or_else(|| number("time"))?),
            purge_stamp: number("purge_stamp")?,
            is_held: text("held")?.parse().ok()?,
            is_corrupt: None,
            last_of_log: Some(text("last_of_log")?.to_owned()).filter(|it| !it.is_empty()),
            deleted_end: offset("deleted_end").unwrap_or_default(),
            start: offset("start_offset")?,
            end: offset("end_offset")?,
            epoch: LeaderEpoch::from_wire(text("leader_epoch")?.parse().ok()?),
            bytes: text("bytes")?.parse().ok()?,
            txn_index_bytes: text("txn_index_bytes").and_then(|it| it.parse().ok()).unwrap_or(0),
            segment_ends: text("segment_ends")
                .unwrap_or_default()
                .split(',')
                .filter_map(segment_end)
                .collect(),
            high_watermark: offset("high_watermark")?,
            has_open_transactions: text("open_transactions")?.parse().ok()?,
            recovery_point: offset("recovery_point")?,
            is_synced,
            uncommitted: Some(text("uncommitted_producers")?).filter(|it| *it != UNKNOWN).map(ids),
            outcomes: text("outcomes").unwrap_or_default().split(',').filter_map(outcome).collect(),
        })
    }
}

/// Returns the first copy of the fields that matches its checksum.
fn intact_fields(text: &str) -> Option<&str> {
    if !text.contains("\ncrc=") {
        // Release 0.4 stores one copy, without a checksum.
        return Some(text.split_once(&format!("\n{LAST_LINE}"))?.0);
    }
    let mut copies = [0].into_iter().chain(text.rfind("directory=")).map(|start| &text[start..]);
    copies.find_map(|copy| {
        let (lines, rest) = copy.split_once("\ncrc=")?;
        (rest.lines().next()?.parse() == Ok(crc32c::crc32c(lines.as_bytes()))).then_some(lines)
    })
}
