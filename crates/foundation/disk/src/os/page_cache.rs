//! Checks whether a file range is in Linux's page cache, and loads it.
//!
//! The cost of reading from disk, and of sending what was read, is mostly per page. The kernel serves a readahead
//! hint with single pages, but a fault in a mapping that is marked for huge pages with 2 MiB at once, which takes
//! a tenth of the CPU time. Large ranges are therefore loaded through such a mapping. Where the kernel lacks that
//! feature, the hint does the work.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ptr;

use rustix::fs::{Advice, fadvise};
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use rustix::mm::{self, MapFlags, ProtFlags};

/// The distance between samples when checking whether a range is in the page cache.
const SAMPLE_STEP: usize = 256 << 10;
/// The size of each readahead hint. For a larger range, the kernel reads one disk request's worth and ignores
/// the rest.
const HINT_STEP: usize = 256 << 10;
/// The size of the hinted readahead, as a multiple of the requested length. A sequential reader waits for the disk
/// once per this many reads.
const READAHEAD_FACTOR: usize = 8;
/// The only page size with which blocks are used. With 64 KiB pages, one fault could read a gigabyte.
const PAGE_BYTES: usize = 4 << 10;
/// The size of a huge page with such pages.
const BLOCK_BYTES: usize = 2 << 20;
/// Shorter ranges are not worth the reading of whole blocks.
const BLOCKWISE_BYTES_MIN: usize = 512 << 10;

/// Whether the range is in the page cache, estimated from a few samples.
pub(super) fn contains(file: &File, position: u64, len: usize) -> bool {
    // Only EAGAIN means "not cached". Other errors are no reason to take the slow path.
    samples(position, len).all(|position| sample(file, position, ReadWriteFlags::NOWAIT) != Err(Errno::AGAIN))
}

/// Blocks until the range is in the page cache, and starts readahead for the following bytes. Errors are ignored.
pub(super) fn load(file: &File, position: u64, len: usize) {
    let uses_blocks = len >= BLOCKWISE_BYTES_MIN && rustix::param::page_size() == PAGE_BYTES;
    if uses_blocks && load_blocks(file, position, len).is_ok() && contains(file, position, len) {
        // The kernel is already reading the next block.
        return;
    }
    let end = position + (READAHEAD_FACTOR * len) as u64;
    for position in (position..end).step_by(HINT_STEP) {
        // Only a hint. The samples below wait for the data in any case.
        let len = NonZeroU64::new((end - position).min(HINT_STEP as u64));
        let _ = fadvise(file, position, len, Advice::WillNeed);
    }
    for position in samples(position, len) {
        let _ = sample(file, position, ReadWriteFlags::empty());
    }
}

/// Loads the blocks that overlap the range. The file's last block is left out if it is incomplete, so that no
/// append modifies a huge page.
fn load_blocks(file: &File, position: u64, len: usize) -> io::Result<()> {
    let block = BLOCK_BYTES as u64;
    let end = (position + len as u64).div_ceil(block).min(file.metadata()?.len() / block);
    Ok((position / block..end).try_for_each(|number| load_block(file, number * block))?)
}

/// Loads the block at `position` into one huge page, unless it is cached.
fn load_block(file: &File, position: u64) -> Result<(), Errno> {
    // SAFETY: the mapping is new and is removed before returning. It is never dereferenced, so a concurrent
    // truncation or a read error fails `madvise` instead of raising SIGBUS.
    #[expect(unsafe_code, reason = "memory mappings have no safe interface")]
    unsafe {
        let block =
            mm::mmap(ptr::null_mut(), BLOCK_BYTES, ProtFlags::READ, MapFlags::SHARED, file, position)?;
        // The last page, because an earlier, smaller readahead may have loaded the first.
        let last = block.byte_add(BLOCK_BYTES - PAGE_BYTES);
        let loaded = mm::madvise(block, BLOCK_BYTES, mm::Advice::LinuxHugepage)
            .and_then(|()| mm::madvise(last, PAGE_BYTES, mm::Advice::LinuxPopulateRead));
        mm::munmap(block, BLOCK_BYTES).and(loaded)
    }
}

/// Reads and discards the byte at `position`.
fn sample(file: &File, position: u64, flags: ReadWriteFlags) -> Result<usize, Errno> {
    preadv2(file, &mut [IoSliceMut::new(&mut [0])], position, flags)
}

/// Returns the sample positions for a range: at regular intervals, and its last byte.
fn samples(position: u64, len: usize) -> impl Iterator<Item = u64> {
    let last = position + len.saturating_sub(1) as u64;
    (position..last).step_by(SAMPLE_STEP).chain([last])
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::fs::FileExt;

    use rustix::fs::{Advice, fadvise};

    use super::{BLOCK_BYTES, contains, load, load_block, samples};

    #[test]
    fn samples_cover_the_whole_range() {
        let at = |at, len| samples(at, len).collect::<Vec<_>>();
        assert_eq!(at(10, 0), [10]);
        assert_eq!(at(10, 1), [10]);
        assert_eq!(at(10, 100), [10, 109]);
        assert_eq!(at(0, 600 << 10), [0, 256 << 10, 512 << 10, (600 << 10) - 1]);
    }

    #[test]
    fn loaded_range_is_cached() {
        let mut file = tempfile::tempfile().expect("a temporary file");
        let bytes: Vec<u8> = (0..5_000_000u32).map(|position| position.to_le_bytes()[1]).collect();
        file.write_all(&bytes).and_then(|()| file.sync_all()).expect("enough disk space");
        // A short range, whole blocks, the incomplete last block, and a range past the end of the file.
        for (position, len) in [(70, 100), (1_000, 3 << 20), (4_000_000, 1_000_000), (6 << 20, 1 << 20)] {
            fadvise(&file, 0, None, Advice::DontNeed).expect("a regular file");
            load(&file, position, len);
            assert!(contains(&file, position, len), "{len} bytes at {position}");
        }
        let mut read = vec![0; bytes.len()];
        file.read_exact_at(&mut read, 0).expect("no fault");
        assert!(read == bytes);
    }

    #[test]
    fn loading_a_block_that_was_truncated_fails_without_a_signal() {
        let file = tempfile::tempfile().expect("a temporary file");
        file.write_all_at(b"a", 0).expect("enough disk space");
        assert!(load_block(&file, BLOCK_BYTES as u64).is_err());
    }
}
