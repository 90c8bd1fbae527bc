//! The text format of the manifest, readable by operators and by the next leader.
//!
//! ```text
//! remote log 1
//! start 2871301846
//! start 120
//! epoch 0 0
//! epoch 3 4711
//! segment 0 4711 1048576 1204 1700000000000 2 1700000000321
//!         | |    |       |    |             | +- attempt  \ of the upload
//!         | |    |       |    |             +- epoch      /
//!         | |    |       |    +- largest timestamp
//!         | |    |       +- size of the index
//!         | |    +- size of the batches
//!         +-+- base offset, and exclusive end offset
//! apart 9000 9200 52428 90 1700000000000 2 1700000009999
//! crc32c 1c291ca3
//! ```
//!
//! An `apart` line is a diverged or trashed segment. The checksum covers all lines before its own.
//!
//! The last `start` line has the log start offset. One before it has the [`ObjectOwner`]: it is the only kind of line that
//! earlier releases accept and do not use.
//!
//! Earlier releases reject any other line, and may lead during a rolling upgrade. So the trash notes are a second
//! object, which they ignore:
//!
//! ```text
//! remote trash 1
//! entry 0 120 records-deleted 1700000020000 0 3      offsets, cause, time, purge stamp, leader epoch
//! detail DeleteRecords up to offset 120
//! principal User:alice
//! epoch 0 0
//! segment 0 100 52428 90 1700000000000 2 1700000000111
//! crc32c 5d0e7a41
//! ```

use std::collections::BTreeSet;
use std::fmt::{Arguments, Write};
use std::ops::Range;

use model::{LeaderEpoch, Offset, Timestamp, TrashCause};
use removal::Detail;

use crate::manifest::{Manifest, RemoteEpochs, RemoteSegment, RemoteTrashEntry, TrashNote};
use crate::names::{ObjectOwner, SegmentId, parse_number};

const FIRST_LINE: &str = "remote log 1";
const TRASH_FIRST_LINE: &str = "remote trash 1";
const CHECKSUM: &str = "crc32c ";

/// An error in decoding a manifest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The text is truncated or corrupt.
    #[error("its checksum does not match")]
    Checksum,
    /// A later version of Kastle wrote the manifest.
    #[error("it begins with '{0}', expected '{1}': a later version of Kastle wrote it")]
    Version(String, &'static str),
    /// The manifest was copied from another folder.
    #[error("it is the manifest of another partition; move it out of the folder")]
    Owner,
    /// A line is malformed, or contradicts earlier lines.
    #[error("line {line} is invalid: '{text}'")]
    Line {
        /// The line number, from 1.
        line: usize,
        /// The content of the line.
        text: String,
    },
}

impl Manifest {
    /// Encodes the manifest of `owner` as text, without its trash notes.
    pub fn encode_for(&self, owner: ObjectOwner) -> String {
        self.encode_after(format!("{FIRST_LINE}\nstart {}\n", owner.0))
    }

    /// Encodes the manifest without an owner, as earlier releases do.
    pub fn encode(&self) -> String {
        self.encode_after(format!("{FIRST_LINE}\n"))
    }

    fn encode_after(&self, mut text: String) -> String {
        write_line(&mut text, format_args!("start {}", self.start));
        write_epochs(&mut text, &self.epochs);
        self.segments.iter().for_each(|segment| write_segment(&mut text, "segment", segment));
        self.apart().for_each(|segment| write_segment(&mut text, "apart", segment));
        with_checksum(text)
    }

    /// Encodes the trash notes, if there are entries.
    pub fn encode_trash(&self) -> Option<String> {
        let mut text = format!("{TRASH_FIRST_LINE}\n");
        for RemoteTrashEntry { note, offsets: Range { start, end }, segments, epochs } in &self.trash {
            let TrashNote { cause, detail, principal, time, purge_stamp, epoch } = note;
            let (cause, detail) = cause.to_stored(&detail.encode());
            write_line(&mut text, format_args!("entry {start} {end} {cause} {time} {purge_stamp} {epoch}"));
            for (kind, value) in [("detail", &detail), ("principal", principal)] {
                write_line(&mut text, format_args!("{kind} {}", value.replace(char::is_control, " ")));
            }
            write_epochs(&mut text, epochs);
            segments.iter().for_each(|segment| write_segment(&mut text, "segment", segment));
        }
        (!self.trash.is_empty()).then(|| with_checksum(text))
    }

    /// Decodes and validates a manifest. Trashed segments count as diverged until [`Manifest::attach_trash`].
    pub fn decode(bytes: &[u8]) -> Result<Self, ManifestError> {
        let mut manifest = Self::default();
        parse(bytes, FIRST_LINE, |text| manifest.parse_line(text))?;
        Ok(manifest)
    }

    /// Like [`Manifest::decode`], but fails if the manifest names another owner. Also returns whether it names one.
    pub fn decode_for(bytes: &[u8], owner: ObjectOwner) -> Result<(Self, bool), ManifestError> {
        let manifest = Self::decode(bytes)?;
        let mut starts = bytes.split(|it| *it == b'\n').skip(1).map_while(|it| it.strip_prefix(b"start "));
        match (starts.next(), starts.next()) {
            (Some(stored), Some(_)) if stored != owner.0.to_string().as_bytes() => Err(ManifestError::Owner),
            (_, second) => Ok((manifest, second.is_some())),
        }
    }

    /// Decodes trash notes, and applies those that still fit. They may belong to an earlier manifest.
    pub fn attach_trash(&mut self, bytes: &[u8]) -> Result<(), ManifestError> {
        let mut entries = Vec::new();
        parse(bytes, TRASH_FIRST_LINE, |text| parse_trash_line(&mut entries, text))?;
        let mut apart: BTreeSet<_> = self.diverged.iter().map(|it| (it.id, it.end)).collect();
        for mut entry in entries {
            let had_segments = !entry.segments.is_empty();
            match entry.is_diverged() {
                true => entry.segments.retain(|it| apart.contains(&(it.id, it.end))),
                false if entry.offsets.end > self.start => continue,
                false => entry.segments.retain(|it| apart.remove(&(it.id, it.end))),
            }
            if !had_segments || !entry.segments.is_empty() {
                self.trash.push(entry);
            }
        }
        self.diverged.retain(|it| apart.contains(&(it.id, it.end)));
        Ok(())
    }

    /// Applies one line. Returns `None` if it is invalid at this position.
    fn parse_line(&mut self, text: &str) -> Option<()> {
        let (kind, rest) = text.split_once(' ')?;
        match kind {
            "start" => self.start = parse_offset(rest)?,
            "epoch" => parse_epoch(&mut self.epochs, rest)?,
            "segment" => {
                let segment = parse_segment(rest)?;
                let follows =
                    self.end().unwrap_or(Offset::ZERO) <= segment.base() && segment.end > self.start;
                self.segments.push(follows.then_some(segment)?);
            }
            "apart" => self.diverged.push(parse_segment(rest)?),
            _ => return None,
        }
        Some(())
    }
}

fn write_line(text: &mut String, line: Arguments<'_>) {
    writeln!(text, "{line}").expect("writing to a string cannot fail");
}

fn write_epochs(text: &mut String, epochs: &RemoteEpochs) {
    for (epoch, start) in epochs.starts() {
        write_line(text, format_args!("epoch {epoch} {start}"));
    }
}

fn write_segment(text: &mut String, kind: &str, segment: &RemoteSegment) {
    let RemoteSegment { id: SegmentId { base, epoch, attempt }, end, bytes, index_bytes, max_timestamp } =
        segment;
    write_line(
        text,
        format_args!("{kind} {base} {end} {bytes} {index_bytes} {max_timestamp} {epoch} {attempt}"),
    );
}

fn with_checksum(text: String) -> String {
    let crc = crc32c::crc32c(text.as_bytes());
    text + &format!("{CHECKSUM}{crc:08x}\n")
}

/// Validates the checksum and the first line, and passes the others to `apply`.
fn parse(
    bytes: &[u8],
    first_line: &'static str,
    mut apply: impl FnMut(&str) -> Option<()>,
) -> Result<(), ManifestError> {
    let text = std::str::from_utf8(bytes).map_err(|_| ManifestError::Checksum)?;
    let (lines, checksum) = text.rsplit_once(CHECKSUM).ok_or(ManifestError::Checksum)?;
    if checksum != format!("{:08x}\n", crc32c::crc32c(lines.as_bytes())) {
        return Err(ManifestError::Checksum);
    }
    let mut lines = (1..).zip(lines.lines());
    let first = lines.next().map_or("", |(_, text)| text);
    if first != first_line {
        return Err(ManifestError::Version(first.to_owned(), first_line));
    }
    lines.try_for_each(|(line, text)| {
        apply(text).ok_or_else(|| ManifestError::Line { line, text: text.to_owned() })
    })
}

fn parse_trash_line(entries: &mut Vec<RemoteTrashEntry>, text: &str) -> Option<()> {
    let (kind, rest) = text.split_once(' ')?;
    match kind {
        "entry" => entries.push(parse_entry(rest)?),
        "detail" => {
            let note = &mut entries.last_mut()?.note;
            let (cause, detail) = TrashCause::from_stored(note.cause, rest);
            (note.cause, note.detail) = (cause, Detail::decode(detail));
        }
        "principal" => rest.clone_into(&mut entries.last_mut()?.note.principal),
        "epoch" => parse_epoch(&mut entries.last_mut()?.epochs, rest)?,
        "segment" => entries.last_mut()?.segments.push(parse_segment(rest)?),
        _ => return None,
    }
    Some(())
}

fn parse_entry(text: &str) -> Option<RemoteTrashEntry> {
    let parts: Vec<&str> = text.split(' ').collect();
    let [start, end, cause, time, purge_stamp, epoch] = parts[..] else { return None };
    let note = TrashNote {
        cause: TrashCause::from_name(cause)?,
        detail: Detail::default(),
        principal: String::new(),
        time: Timestamp::new(time.parse().ok()?),
        purge_stamp: purge_stamp.parse().ok()?,
        epoch: LeaderEpoch::new(parse_number(epoch).ok()?),
    };
    let offsets = parse_offset(start)?..parse_offset(end)?;
    Some(RemoteTrashEntry { note, offsets, segments: Vec::new(), epochs: RemoteEpochs::default() })
}

fn parse_epoch(epochs: &mut RemoteEpochs, text: &str) -> Option<()> {
    let (epoch, start) = text.split_once(' ')?;
    let count = epochs.starts().len();
    epochs.push(LeaderEpoch::new(parse_number(epoch).ok()?), parse_offset(start)?);
    (epochs.starts().len() > count).then_some(())
}

fn parse_segment(text: &str) -> Option<RemoteSegment> {
    let parts: Vec<&str> = text.split(' ').collect();
    let [base, end, bytes, index_bytes, max_timestamp, epoch, attempt] = parts[..] else { return None };
    let epoch = LeaderEpoch::new(parse_number(epoch).ok()?);
    let id = SegmentId { base: parse_offset(base)?, epoch, attempt: parse_number(attempt).ok()? };
    let (bytes, index_bytes) = (parse_number(bytes).ok()?, parse_number(index_bytes).ok()?);
    let max_timestamp = Timestamp::new(max_timestamp.parse().ok()?);
    let segment = RemoteSegment { id, end: parse_offset(end)?, bytes, index_bytes, max_timestamp };
    (segment.base() < segment.end).then_some(segment)
}

fn parse_offset(text: &str) -> Option<Offset> {
    parse_number(text).ok().map(Offset::new)
}

#[cfg(test)]
mod tests {
    use model::{Offset, PartitionIndex};

    use super::{Manifest, ManifestError, ObjectOwner};
    use crate::manifest::tests::{erase, manifest};

    fn example() -> Manifest {
        let mut example = manifest("0..10@5 10..20@-1 20..30@7", &[(0, 0), (3, 15)]);
        example.advance_start(Offset::new(4), &erase());
        example.diverge_at(Offset::new(20));
        example
    }

    #[test]
    fn a_manifest_round_trips() {
        let text = example().encode();
        assert!(
            text.starts_with("remote log 1\nstart 4\nepoch 0 0\nepoch 3 15\nsegment 0 10 100 10 5 1 7\n"),
            "{text}"
        );
        assert_eq!(Manifest::decode(text.as_bytes()), Ok(example()));
        assert_eq!(Manifest::decode(Manifest::default().encode().as_bytes()), Ok(Manifest::default()));
    }

    #[test]
    fn any_truncation_or_bit_flip_is_detected() {
        let text = example().encode().into_bytes();
        for end in 0..text.len() {
            assert_eq!(Manifest::decode(&text[..end]), Err(ManifestError::Checksum), "truncated at {end}");
        }
        for at in 0..text.len() {
            for bit in 0..8 {
                let mut changed = text.clone();
                changed[at] ^= 1 << bit;
                assert!(Manifest::decode(&changed).is_err(), "bit {bit} at {at}");
            }
        }
    }

    /// Checks the error for a manifest with these lines and a valid checksum.
    fn check(lines: &str, expected: &str) {
        let text = format!("{lines}crc32c {:08x}\n", crc32c::crc32c(lines.as_bytes()));
        assert_eq!(
            Manifest::decode(text.as_bytes()).expect_err("the manifest is invalid").to_string(),
            expected
        );
    }

    #[test]
    fn an_inconsistent_manifest_is_rejected_with_its_line_number() {
        check(
            "remote log 2\nstart 0\n",
            "it begins with 'remote log 2', expected 'remote log 1': a later version of Kastle wrote it",
        );
        let check_invalid = |line: &str, number| {
            check(
                &format!("remote log 1\nstart 4\nepoch 1 0\nsegment 0 10 1 1 1 1 1\n{line}\n"),
                &format!("line {number} is invalid: '{line}'"),
            )
        };
        for line in
            ["", "x", "start -1", "epoch 1 5", "epoch 2", "segment 9 20 1 1 1 1 1", "segment 10 10 1 1 1 1 1"]
        {
            check_invalid(line, 5);
        }
        check_invalid("apart 1 2 3", 5);
        check("remote log 1\nstart 9\nsegment 0 9 1 1 1 1 1\n", "line 3 is invalid: 'segment 0 9 1 1 1 1 1'");
    }

    #[test]
    fn even_an_empty_manifest_is_rejected_in_another_partition() {
        let [own, other] = [0, 1].map(|it| ObjectOwner::new("t", PartitionIndex::new(it)));
        let empty = Manifest::new(Offset::new(600));
        let text = empty.encode_for(own);
        assert_eq!(Manifest::decode_for(text.as_bytes(), own), Ok((empty.clone(), true)));
        assert_eq!(Manifest::decode_for(text.as_bytes(), other), Err(ManifestError::Owner));
        assert_eq!(Manifest::decode_for(empty.encode().as_bytes(), other), Ok((empty, false)));
    }
}
