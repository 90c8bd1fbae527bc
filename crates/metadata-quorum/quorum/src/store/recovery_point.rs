//! `recovery-point`: the offset below which the log is known to have been durable.
//!
//! An unreadable batch is either a torn write from a power loss, which was never acknowledged, or corruption
//! of data that this voter did acknowledge. The two look alike, but truncating the latter could lose
//! committed entries, so corruption below the recovery point is damage.
//!
//! ```text
//! 1\n                       version
//! 00000000000000000042\n    everything before this offset was synced
//! 8a9136aa\n                CRC-32C of the lines above
//! ```
//!
//! The point may lag, so it is advanced after each log sync with a write that is not synced; a torn,
//! unreadable or missing file means 0. It must never be ahead, so it is durably lowered before the log is truncated.
//! Observers do not write it, because they can fetch lost data again.

use std::io;
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, DiskFile, OpenMode};
use model::Offset;

use super::extent::is_damage;

pub(crate) const FILE: &str = "recovery-point";
const VERSION: &str = "1";
/// The file has a fixed size, so a write changes only digits.
const FILE_BYTES: usize = 32;

/// The recovery point and its file.
pub(super) struct RecoveryPoint {
    file: Arc<dyn DiskFile>,
    offset: Offset,
}

impl RecoveryPoint {
    /// Opens or creates the file in `dir`.
    pub(super) fn open(disk: &dyn Disk, dir: &Path) -> io::Result<Self> {
        let file = disk.open(&dir.join(FILE), OpenMode::ReadWrite)?;
        let mut bytes = [0; FILE_BYTES];
        let count = match file.read_at(&mut bytes, 0) {
            Err(error) if is_damage(&error) => {
                tracing::warn!(dir = %dir.display(), %error, "cannot read the recovery point file; replacing it; check the disk");
                disk.remove_file(&dir.join(FILE))?;
                return Ok(Self {
                    file: disk.open(&dir.join(FILE), OpenMode::ReadWrite)?,
                    offset: Offset::ZERO,
                });
            }
            read => read?,
        };
        let offset = parse(&bytes[..count]);
        if offset.is_none() && count > 0 {
            tracing::warn!(dir = %dir.display(),
                "the recovery point file is corrupt; this start cannot distinguish corruption at the log \
                 end from a torn write");
        }
        Ok(Self { file, offset: offset.unwrap_or(Offset::ZERO) })
    }

    /// Returns the offset below which the log was durable.
    pub(super) fn offset(&self) -> Offset {
        self.offset
    }

    /// Records that everything below `offset` is durable.
    pub(super) fn advance(&mut self, offset: Offset) -> io::Result<()> {
        if offset <= self.offset {
            return Ok(());
        }
        self.file.write_at(encode(offset).as_bytes(), 0)?;
        self.offset = offset;
        Ok(())
    }

    /// Durably lowers the recovery point to `offset`.
    pub(super) fn lower(&mut self, offset: Offset) -> io::Result<()> {
        if self.offset <= offset {
            return Ok(());
        }
        self.file.write_at(encode(offset).as_bytes(), 0)?;
        self.file.sync()?;
        self.offset = offset;
        Ok(())
    }
}

fn encode(offset: Offset) -> String {
    let lines = format!("{VERSION}\n{:020}\n", offset.get());
    format!("{lines}{:08x}\n", crc32c::crc32c(lines.as_bytes()))
}

fn parse(bytes: &[u8]) -> Option<Offset> {
    let text_read = std::str::from_utf8(bytes).ok()?;
    let mut lines = text_read.lines();
    lines.next().filter(|version| *version == VERSION)?;
    let offset = lines.next()?.parse().ok().filter(|offset| *offset >= 0).map(Offset::new)?;
    // Comparing the whole text also verifies the checksum.
    (text_read == encode(offset)).then_some(offset)
}

#[cfg(test)]
mod tests {
    use model::Offset;

    use super::{FILE_BYTES, encode, parse};

    #[test]
    fn round_trips_and_rejects_any_truncation_or_bit_flip() {
        for number in [0, 1, 42, i64::MAX] {
            let written = encode(Offset::new(number)).into_bytes();
            assert_eq!(written.len(), FILE_BYTES);
            assert_eq!(parse(&written), Some(Offset::new(number)));
            for at in 0..FILE_BYTES {
                assert_eq!(parse(&written[..at]), None, "{number} truncated at {at}");
                let mut changed = written.clone();
                changed[at] ^= 1;
                assert_eq!(parse(&changed), None, "{number} changed at {at}");
            }
        }
    }
}
