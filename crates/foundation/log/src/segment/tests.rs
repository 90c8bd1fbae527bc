//! Tests for the estimate of whether a lookup needs disk access.

use std::io;
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::Arc;

use disk::{DiskFile, MemDisk};
use model::Offset;

use super::LogSegment;
use crate::index::OffsetEntry;

const BATCH_BYTES: u32 = 1 << 20;

/// A file of which only this many leading bytes are in the page cache.
struct PartlyCached(u64);

impl DiskFile for PartlyCached {
    fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        panic!("the estimate must not read")
    }
    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
    fn truncate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
    fn len(&self) -> io::Result<u64> {
        Ok(100 * u64::from(BATCH_BYTES))
    }
    fn is_cached(&self, position: u64, len: usize) -> bool {
        position + len as u64 <= self.0
    }
    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}

/// Returns a segment in which this process wrote 100 batches. The first 50 are still cached.
fn partly_cached() -> LogSegment {
    let mut segment = LogSegment::new(Offset::ZERO, 0);
    segment.size = 100 * BATCH_BYTES;
    (1..100).for_each(|offset| segment.offsets.push(OffsetEntry { offset, position: offset * BATCH_BYTES }));
    segment.file.get(None, || Ok(Arc::new(PartlyCached(50 * u64::from(BATCH_BYTES))))).expect("no fault");
    segment
}

fn is_cached(segment: &mut LogSegment, offset: i64, batches: usize) -> bool {
    segment.is_cached(&MemDisk::new(), Path::new("/"), Offset::new(offset), batches * BATCH_BYTES as usize)
}

#[test]
fn a_read_is_cold_if_any_part_needs_the_disk() {
    assert!(is_cached(&mut partly_cached(), 10, 20));
    assert!(!is_cached(&mut partly_cached(), 60, 20), "the start is cold");
    assert!(!is_cached(&mut partly_cached(), 40, 20), "the end is cold");
    assert!(!is_cached(&mut partly_cached(), 40, 200), "the middle is cold");
    assert!(is_cached(&mut partly_cached(), 93, 200), "the last writes are not probed");
}

#[test]
fn a_read_stays_cold_if_an_earlier_miss_may_have_loaded_it() {
    let mut segment = partly_cached();
    assert!(!is_cached(&mut segment, 10, 50));
    assert!(!is_cached(&mut segment, 20, 1));
    assert!(is_cached(&mut segment, 95, 1));
}

#[test]
fn a_cold_reader_stays_cold_in_the_data_that_its_readahead_may_have_loaded() {
    let mut segment = partly_cached();
    assert!(!is_cached(&mut segment, 10, 50));
    segment.close_file();
    segment.file.get(None, || Ok(Arc::new(PartlyCached(u64::MAX)))).expect("no fault");
    let is_cold: Vec<bool> = (11..100).map(|offset| !is_cached(&mut segment, offset, 1)).collect();
    assert_eq!(is_cold, Vec::from_iter((11..100).map(|offset| offset < 92)));
}

#[test]
fn a_checked_read_is_cold_again_after_it_has_left_the_cache() {
    let mut segment = partly_cached();
    assert!(!is_cached(&mut segment, 60, 1));
    segment.loaded.mark_checked(0..100 * BATCH_BYTES, segment.loaded.misses());
    assert!(is_cached(&mut segment, 10, 20));
    assert!(!is_cached(&mut segment, 10, 50) && !is_cached(&mut segment, 20, 1));
}
