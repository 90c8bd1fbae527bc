//! The file `kastle-manifest`, which lists the batches that a log must have. See [`crate::integrity`].
//!
//! ```text
//! VERSION CRC32C_OF_THE_OTHER_LINES
//! log GENERATION COMPACTED_END
//! owner TOPIC_ID PARTITION
//! start OFFSET CAUSE
//! deleted END
//! unexplained START
//! untiered
//! segment BASE END SIZE MAX_TIMESTAMP DIGEST GAPS_END IS_CLOSED FIRST_CRC
//! snapshot OFFSET CRC
//! damage SEGMENT START END FIRST_BYTE END_BYTE CAUSE UNSTABLE_FROM
//! lost START END
//! suspect START END
//! differs BROKER START END
//! dirty OFFSET
//! aborts
//! unreported
//! replaced START END, followed by lines `staged BASE` and `obsolete BASE`
//! ```

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};

use disk::{Disk, OpenMode, is_full, read_replaceable, write_atomically};
use locks::Mutex;
use model::{NodeId, Offset, PartitionIndex, TrashCause};

use crate::damage::{Damage, DamageCause};
use crate::dirs::log_dir::MANIFEST_FILE;
use crate::partition_metadata::PartitionMetadata;
use crate::summary::{Fields, SegmentSummary};

const VERSION: u32 = 0;
/// Enough for a million segments or logs.
const FILE_BYTES_MAX: u64 = 512 << 20;

/// The contents of a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogManifest {
    /// The partition of the log. The manifest of another one counts as corrupt.
    pub owner: Option<PartitionMetadata>,
    /// The number of withdrawals. A checkpointed prefix of another generation is obsolete.
    pub generation: u32,
    /// The end of the segments that the cleaner has replaced.
    pub compacted_end: Offset,
    /// The log start offset and its cause, unless it advanced routinely.
    pub start: Option<(Offset, TrashCause)>,
    /// The end of the segments that were deleted on purpose. Each deletion updates it first.
    /// After a crash, the checkpoints may start below it.
    pub deleted_end: Option<Offset>,
    /// The start of the offsets before the first segment whose deletion no remaining file shows.
    pub unexplained_start: Option<Offset>,
    /// Whether the topic was not tiered when the log start offset last advanced.
    pub has_untiered_start: bool,
    /// The synced part of each listed segment, by base offset.
    pub segments: BTreeMap<Offset, SegmentSummary>,
    /// The CRC of each producer snapshot that this log has written. Kafka's format does not show where a snapshot belongs.
    pub snapshots: BTreeMap<Offset, u32>,
    /// An open log has the current damage in its segments.
    pub damage: Vec<Damage>,
    /// The ranges whose loss was accepted.
    pub lost: Vec<Range<Offset>>,
    /// The records that a startup found suspect. A leader keeps them, but they displace no others.
    pub suspect: Option<Range<Offset>>,
    /// Another intact replica, and a range in which its records differ.
    pub difference: Option<(NodeId, Range<Offset>)>,
    /// The first dirty offset, if the cleaner checkpoint may have passed records that were not compacted.
    pub dirty_from: Option<Offset>,
    /// Whether the log has had a [checksum file](crate::transactions) of transaction indexes.
    pub has_aborts: bool,
    /// Whether a startup found that records were lost, and the broker has not registered since.
    pub has_unreported_loss: bool,
    pub replacement: Option<Replacement>,
}

/// A repair that is decided, and that recovery completes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replacement {
    /// The segments whose transaction indexes must be rebuilt.
    pub offsets: Range<Offset>,
    /// The base offsets of the new segments.
    pub staged: Vec<Offset>,
    /// The base offsets of the old segments that no new one overwrites.
    pub obsolete: Vec<Offset>,
}

/// The manifest of an open log. It orders the writes, because those of syncs run without the log's lock.
#[derive(Default)]
pub(crate) struct ManifestFile {
    pub contents: LogManifest,
    /// Whether the next sync must write the file.
    pub is_dirty: bool,
    /// An upper bound on the offsets in the file, in pending writes and in checkpoints.
    pub listed_end: Offset,
    /// The listed offsets that the files contradicted at startup.
    pub contradicted: Vec<Range<Offset>>,
    /// Whether another replica may have the missing oldest segments, which were not listed.
    pub is_start_undecided: bool,
    /// Whether nothing shows that they ever existed, because the log starts with messages of format 0 or 1.
    pub is_start_unrecorded: bool,
    /// The start that Kafka or an earlier release has left, until it is compared with the other replicas.
    pub inherited_start: Option<Offset>,
    /// The first segment that was repaired while other damage remained. Its transaction state may include that damage.
    pub unrebuilt_from: Option<Offset>,
    /// Whether the file was older than the checkpoint at startup.
    pub was_rolled_back: bool,
    prepared: u64,
    /// The number of the latest write that has started.
    started: Arc<Mutex<u64>>,
}

/// A pending write, which has no effect after a later one.
pub(crate) struct ManifestWrite {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    text: String,
    number: u64,
    started: Arc<Mutex<u64>>,
}

impl LogManifest {
    /// Reads the manifest in `dir`. Returns `None` if it is unusable.
    pub fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Self>> {
        let mut manifest = Self::default();
        let text = read_checksummed(disk, &dir.join(MANIFEST_FILE))?;
        let parsed =
            text.and_then(|it| it.lines().try_for_each(|line| manifest.parse_line(Fields::of(line))));
        Ok(parsed.map(|()| manifest))
    }

    /// Returns the offset after the listed and the damaged batches.
    pub fn end(&self) -> Offset {
        let listed = self.segments.values().next_back().map(|it| it.end);
        listed.max(self.damage.last().map(|it| it.offsets.end)).unwrap_or_default()
    }

    /// Removes the segments with these base offsets.
    pub fn remove(&mut self, bases: &Range<Offset>) {
        self.segments.retain(|base, _| !bases.contains(base));
        self.damage.retain(|it| !bases.contains(&it.segment));
    }

    fn parse_line(&mut self, mut fields: Fields<'_>) -> Option<()> {
        match fields.word()? {
            "log" => (self.generation, self.compacted_end) = (fields.parse()?, fields.offset()?),
            "owner" => {
                let (topic_id, partition) = (fields.parse()?, PartitionIndex::from_wire(fields.parse()?));
                self.owner = Some(PartitionMetadata { topic_id, partition });
            }
            "start" => self.start = fields.offset().zip(TrashCause::from_name(fields.word()?)),
            "deleted" => self.deleted_end = fields.offset(),
            "unexplained" => self.unexplained_start = fields.offset(),
            "untiered" => self.has_untiered_start = true,
            "segment" => {
                let summary = SegmentSummary::parse(&mut fields)?;
                self.segments.insert(summary.base, summary);
            }
            "snapshot" => self.snapshots.extend([(fields.offset()?, fields.parse()?)]),
            "damage" => self.damage.push(Damage {
                segment: fields.offset()?,
                offsets: fields.offset()?..fields.offset()?,
                span: fields.parse()?..fields.parse()?,
                cause: DamageCause::from_name(fields.word()?)?,
                unstable_from: fields.offset(),
            }),
            "lost" => self.lost.push(fields.offset()?..fields.offset()?),
            "suspect" => self.suspect = Some(fields.offset()?..fields.offset()?),
            "differs" => {
                self.difference =
                    Some((NodeId::from_wire(fields.parse()?)?, fields.offset()?..fields.offset()?))
            }
            "dirty" => self.dirty_from = fields.offset(),
            "aborts" => self.has_aborts = true,
            "unreported" => self.has_unreported_loss = true,
            "replaced" => {
                self.replacement.get_or_insert_default().offsets = fields.offset()?..fields.offset()?
            }
            "staged" => self.replacement.as_mut()?.staged.push(fields.offset()?),
            "obsolete" => self.replacement.as_mut()?.obsolete.push(fields.offset()?),
            _ => return None,
        }
        Some(())
    }

    fn encode(&self) -> String {
        let mut text = format!("log {} {}\n", self.generation, self.compacted_end);
        if let Some(PartitionMetadata { topic_id, partition }) = self.owner {
            text.extend([format!("owner {topic_id} {}\n", partition.map_or(-1, PartitionIndex::get))]);
        }
        text.extend(self.start.map(|(offset, cause)| format!("start {offset} {}\n", cause.name())));
        text.extend(self.deleted_end.map(|it| format!("deleted {it}\n")));
        text.extend(self.unexplained_start.map(|it| format!("unexplained {it}\n")));
        text.extend(self.has_untiered_start.then_some("untiered\n"));
        text.extend(self.segments.values().map(|it| format!("segment {it}\n")));
        text.extend(self.snapshots.iter().map(|(offset, crc)| format!("snapshot {offset} {crc}\n")));
        text.extend(self.damage.iter().map(|Damage { offsets, segment, cause, span, unstable_from }| {
            let (Range { start, end }, unstable) = (offsets, unstable_from.map_or(-1, Offset::get));
            format!("damage {segment} {start} {end} {} {} {cause} {unstable}\n", span.start, span.end)
        }));
        text.extend(self.lost.iter().map(|it| format!("lost {} {}\n", it.start, it.end)));
        text.extend(
            self.difference.iter().map(|(peer, it)| format!("differs {peer} {} {}\n", it.start, it.end)),
        );
        text.extend(self.suspect.iter().map(|it| format!("suspect {} {}\n", it.start, it.end)));
        text.extend(self.dirty_from.map(|it| format!("dirty {it}\n")));
        text.extend(self.has_aborts.then_some("aborts\n"));
        text.extend(self.has_unreported_loss.then_some("unreported\n"));
        if let Some(Replacement { offsets, staged, obsolete }) = &self.replacement {
            text.extend([format!("replaced {} {}\n", offsets.start, offsets.end)]);
            text.extend(staged.iter().map(|it| format!("staged {it}\n")));
            text.extend(obsolete.iter().map(|it| format!("obsolete {it}\n")));
        }
        with_checksum(&text)
    }
}

impl ManifestFile {
    /// Lists synced batches in memory.
    pub fn list(&mut self, summary: SegmentSummary) {
        if summary.size > 0
            && self
                .contents
                .segments
                .get(&summary.base)
                .is_none_or(|it| it.size < summary.size || summary.is_closed)
        {
            self.contents.segments.insert(summary.base, summary);
            self.listed_end = self.listed_end.max(summary.end);
        }
    }

    /// Prepares to write `manifest` to the log in `dir`.
    pub fn prepare(&mut self, disk: Arc<dyn Disk>, dir: &Path, manifest: &LogManifest) -> ManifestWrite {
        self.prepared += 1;
        self.listed_end = self.listed_end.max(manifest.end());
        let (path, text) = (dir.join(MANIFEST_FILE), manifest.encode());
        ManifestWrite { disk, path, text, number: self.prepared, started: self.started.clone() }
    }
}

impl Drop for ManifestFile {
    /// Cancels the pending writes, because another log may get the directory's name.
    fn drop(&mut self) {
        if self.prepared > 0 {
            *self.started.lock().unwrap_or_else(PoisonError::into_inner) = u64::MAX;
        }
    }
}

impl ManifestWrite {
    /// Replaces the file atomically and durably.
    pub fn write(&self) -> io::Result<()> {
        let mut started = self.started.lock().unwrap_or_else(PoisonError::into_inner);
        if *started > self.number {
            return Ok(());
        }
        *started = self.number;
        write_atomically(self.disk.as_ref(), &self.path, self.text.as_bytes())
    }

    /// Overwrites the file after [`Self::write`] has found the disk full. If that fails too, the file is left empty, and the
    /// log is unverified after a crash.
    pub fn overwrite(&self) -> io::Result<()> {
        let file = match self.disk.open(&self.path, OpenMode::ReadWrite) {
            Err(error) if is_full(&error) && !self.disk.exists(&self.path)? => return Ok(()),
            opened => opened?,
        };
        let len = match file.write_at(self.text.as_bytes(), 0) {
            Err(error) if is_full(&error) => 0,
            written => written.map(|()| self.text.len())?,
        };
        file.truncate(len as u64)?;
        file.sync()?;
        self.path.parent().map_or(Ok(()), |dir| self.disk.sync_dir(dir))
    }
}

/// Prepends the line with the version and the checksum.
pub(crate) fn with_checksum(text: &str) -> String {
    format!("{VERSION} {:08x}\n{text}", crc32c::crc32c(text.as_bytes()))
}

/// Returns the text that was passed to [`with_checksum`], or `None` if the file is missing, unreadable or corrupt.
pub(crate) fn read_checksummed(disk: &dyn Disk, path: &Path) -> io::Result<Option<String>> {
    let bytes = read_replaceable(disk, path, FILE_BYTES_MAX)?.unwrap_or_default();
    let whole = String::from_utf8_lossy(&bytes);
    Ok(whole.split_once('\n').map(|(_, text)| text.to_owned()).filter(|text| with_checksum(text) == whole))
}
