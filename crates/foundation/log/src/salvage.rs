//! Finds batches in files that may be damaged.

use std::io;
use std::path::Path;

use disk::{Disk, DiskFile, OpenMode};
use model::Offset;
use records::batch::{BatchHeader, BatchRef, HEADER_BYTES};

const WINDOW_BYTES: usize = 1 << 20;
/// A larger size in a header is taken for a coincidence.
const BATCH_BYTES_MAX: usize = 256 << 20;

/// Returns the base offset of the batch at the start of a file, if there is one.
pub(crate) fn first_offset(disk: &dyn Disk, path: &Path) -> io::Result<Option<Offset>> {
    let mut header = [0; HEADER_BYTES];
    let read = disk.open(path, OpenMode::Read)?.read_at(&mut header, 0)?;
    Ok(BatchHeader::parse(&header[..read]).ok().and_then(|it| Offset::from_wire(it.base_offset.get())))
}

/// Returns the position of the first batch from `position` on that has a valid CRC, and can follow offset `end` in one
/// segment.
pub(crate) fn find_intact_batch(file: &dyn DiskFile, position: u64, end: Offset) -> io::Result<Option<u64>> {
    let (len, mut window) = (file.len()?, vec![0; WINDOW_BYTES + HEADER_BYTES]);
    let can_follow = |offset: i64| (0..=i64::from(i32::MAX)).contains(&offset.wrapping_sub(end.get()));
    for start in (position..len).step_by(WINDOW_BYTES) {
        let read = file.read_at(&mut window, start)?;
        for at in 0..read.min(WINDOW_BYTES) {
            let (bytes, at) = (&window[at..read], start + at as u64);
            if !bytes.first_chunk().is_some_and(|offset| can_follow(i64::from_be_bytes(*offset))) {
                continue;
            }
            let Ok(header) = BatchHeader::parse(bytes) else { continue };
            if header.size_bytes <= BATCH_BYTES_MAX && at + header.size_bytes as u64 <= len {
                let mut batch = vec![0; header.size_bytes];
                file.read_at(&mut batch, at)?;
                if BatchRef::parse(&batch).is_ok_and(|batch| batch.check_crc().is_ok()) {
                    return Ok(Some(at));
                }
            }
        }
    }
    Ok(None)
}
