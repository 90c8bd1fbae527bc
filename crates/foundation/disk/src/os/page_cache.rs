//! Checks whether a file range is in Linux's page cache, and loads it.
//!
//! The cost of reading from disk, and of sending what was read, is mostly per page. The kernel serves a readahead
//! hint with single pages, but a fault in a mapping that is marked for huge pages with 2 MiB at once, which takes
//! a tenth of the CPU time. Large ranges are therefore loaded through such a mapping. Where the kernel lacks that
//! feature, the hint does the work.

use std::cell::LazyCell;
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;

use linux_raw_sys::general::{__NR_cachestat, cachestat, cachestat_range};
use memmap2::MmapOptions;
use rustix::fs::{Advice, fadvise};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

use super::readahead;

/// The distance between samples when checking whether a range is in the page cache.
const SAMPLE_STEP: usize = 1 << 20;
/// The size of each readahead hint. For a larger range, the kernel reads one disk request's worth and ignores
/// the rest.
const HINT_STEP: usize = 128 << 10;
/// The only page size with which blocks are used. With 64 KiB pages, one fault could read a gigabyte.
const PAGE_BYTES: usize = 4 << 10;
/// The size of a huge page with such pages.
const BLOCK_BYTES: usize = 2 << 20;
/// Blocks are used only for this much readahead, since a fault also loads the block after its own.
const BLOCKWISE_AHEAD_MIN: u64 = 2 * BLOCK_BYTES as u64;

/// Whether the range is in the page cache, estimated from a few samples and, where the kernel has it, the count of its pages.
///
/// The fastest check is a read that does not wait. If it misses, the kernel starts to read small pages there, which may be
/// wasted and prevent a huge page. With `expects_miss`, a slower check without that effect comes first.
pub(super) fn contains(file: &File, position: u64, len: usize, expects_miss: bool) -> bool {
    if lacks_pages(file, position, len) {
        return false;
    }
    samples(position, len).all(|position| {
        let is_resident = LazyCell::new(|| is_resident(file, position).unwrap_or(true));
        if expects_miss && !is_allocated(file, position) && !*is_resident {
            return false;
        }
        match sample(file, position, ReadWriteFlags::NOWAIT) {
            Err(Errno::AGAIN) => false,
            // As on OverlayFS, ZFS and FUSE, and before Linux 4.14.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => *is_resident,
            // Other errors are no reason to take the slow path.
            _ => true,
        }
    })
}

/// Blocks until the range is in the page cache, and starts readahead if the file is read sequentially. Errors are ignored.
pub(super) fn load(file: &File, position: u64, len: usize) {
    let ahead = readahead::plan(file.as_raw_fd(), position..position + len as u64);
    let uses_blocks = ahead >= BLOCKWISE_AHEAD_MIN && rustix::param::page_size() == PAGE_BYTES;
    if uses_blocks && load_blocks(file, position, len).is_ok() && contains(file, position, len, true) {
        // The kernel is already reading the next block.
        return;
    }
    let end = position + len as u64 + ahead;
    for position in (position..end).step_by(HINT_STEP) {
        // Only a hint. The reads below wait for the data in any case.
        let len = NonZeroU64::new((end - position).min(HINT_STEP as u64));
        let _ = fadvise(file, position, len, Advice::WillNeed);
    }
    // The disk may complete the requests in any order.
    for position in (position..position + len as u64).step_by(HINT_STEP).chain(samples(position, len)) {
        let _ = sample(file, position, ReadWriteFlags::empty());
    }
}

/// Loads the blocks that overlap the range. The file's last block is left out if it is incomplete, so that no
/// append modifies a huge page.
fn load_blocks(file: &File, position: u64, len: usize) -> io::Result<()> {
    let block = BLOCK_BYTES as u64;
    let end = (position + len as u64).div_ceil(block).min(file.metadata()?.len() / block);
    (position / block..end).try_for_each(|number| load_block(file, number * block))
}

/// Loads the block at `position` into one huge page, unless it is cached. The mapping is never dereferenced, so a
/// concurrent truncation or a read error fails `madvise` instead of raising SIGBUS.
fn load_block(file: &File, position: u64) -> io::Result<()> {
    let block = MmapOptions::new().offset(position).len(BLOCK_BYTES).map_raw_read_only(file)?;
    block.advise(memmap2::Advice::HugePage)?;
    // The last page, because an earlier, smaller readahead may have loaded the first.
    block.advise_range(memmap2::Advice::PopulateRead, BLOCK_BYTES - PAGE_BYTES, PAGE_BYTES)
}

/// Whether the page at `position` is known to be cached or being read. It is not known before Linux 6.5, or on OverlayFS.
fn is_allocated(file: &File, position: u64) -> bool {
    allocated_pages(file, position, 1).is_ok_and(|pages| pages > 0)
}

/// Whether only a part of the range is cached or being read. A count of 0 shows nothing: see [`is_allocated`].
fn lacks_pages(file: &File, position: u64, len: usize) -> bool {
    let page = rustix::param::page_size() as u64;
    let pages = (position + len as u64).div_ceil(page) - position / page;
    // The samples cover the first and the last page.
    pages > 2 && allocated_pages(file, position, len as u64).is_ok_and(|count| (1..pages).contains(&count))
}

/// Returns `cachestat`'s count of cached pages for a range.
fn allocated_pages(file: &File, position: u64, len: u64) -> io::Result<u64> {
    let range = cachestat_range { off: position, len };
    let mut pages =
        cachestat { nr_cache: 0, nr_dirty: 0, nr_writeback: 0, nr_evicted: 0, nr_recently_evicted: 0 };
    // SAFETY: the kernel reads `range` and writes `pages`, which have its layout.
    #[expect(unsafe_code, reason = "rustix has no cachestat")]
    let status = unsafe {
        libc::syscall(__NR_cachestat as libc::c_long, file.as_raw_fd(), &raw const range, &raw mut pages, 0)
    };
    if status == 0 { Ok(pages.nr_cache) } else { Err(io::Error::last_os_error()) }
}

/// Whether the page at `position` is in the page cache. It works on any file system, but is slow: the mapping waits for
/// those of [`load_block`].
fn is_resident(file: &File, position: u64) -> io::Result<bool> {
    let start = position - position % rustix::param::page_size() as u64;
    let page = MmapOptions::new().offset(start).len(1).map_raw_read_only(file)?;
    let mut state = 0;
    // SAFETY: the range is one mapped page, for which the kernel writes one byte.
    #[expect(unsafe_code, reason = "neither rustix nor memmap2 has mincore")]
    let status = unsafe { libc::mincore(page.as_mut_ptr().cast(), 1, &raw mut state) };
    if status == 0 { Ok(state & 1 == 1) } else { Err(io::Error::last_os_error()) }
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
    use std::fs::File;
    use std::io::Write;
    use std::os::unix::fs::FileExt;

    use rustix::fs::{Advice, MemfdFlags, fadvise, memfd_create};

    use super::{
        BLOCK_BYTES, allocated_pages, contains, is_allocated, is_resident, load, load_block, samples,
    };

    #[test]
    fn samples_cover_the_whole_range() {
        let at = |at, len| samples(at, len).collect::<Vec<_>>();
        assert_eq!(at(10, 0), [10]);
        assert_eq!(at(10, 1), [10]);
        assert_eq!(at(10, 100), [10, 109]);
        assert_eq!(at(0, 3 << 20), [0, 1 << 20, 2 << 20, (3 << 20) - 1]);
    }

    #[test]
    fn loaded_range_is_cached() {
        let mut file = tempfile::tempfile().expect("a temporary file");
        let bytes: Vec<u8> = (0..5_000_000u32).map(|position| position.to_le_bytes()[1]).collect();
        file.write_all(&bytes).and_then(|()| file.sync_all()).expect("enough disk space");
        // A short range, whole blocks, the incomplete last block, and a range past the end of the file.
        for (position, len) in [(70, 100), (1_000, 3 << 20), (4_000_000, 1_000_000), (6 << 20, 1 << 20)] {
            fadvise(&file, 0, None, Advice::DontNeed).expect("a regular file");
            // The second load continues the first, and so gets readahead.
            load(&file, position, 1);
            load(&file, position, len);
            assert!(contains(&file, position, len, false), "{len} bytes at {position}");
        }
        let mut read = vec![0; bytes.len()];
        file.read_exact_at(&mut read, 0).expect("no fault");
        assert!(read == bytes);
    }

    #[test]
    fn a_page_is_resident_once_it_is_written() {
        let file = tempfile::tempfile().expect("a temporary file");
        file.set_len(8 << 20).and_then(|()| file.write_all_at(b"a", 5_000)).expect("enough disk space");
        let resident =
            || [5_000, 7 << 20].map(|position| is_resident(&file, position).expect("a regular file"));
        assert_eq!(resident(), [true, false]);
        assert!(!is_allocated(&file, 7 << 20));
        file.write_all_at(b"a", 7 << 20).expect("enough disk space");
        assert_eq!(resident(), [true, true]);
    }

    #[test]
    fn a_written_page_is_allocated_if_the_kernel_has_cachestat() {
        // The temporary directory may be on OverlayFS.
        let file = File::from(memfd_create("pages", MemfdFlags::CLOEXEC).expect("a file in memory"));
        file.write_all_at(b"a", 7 << 20).expect("enough memory");
        // A container's seccomp filter may deny the call.
        let is_missing = allocated_pages(&file, 0, 1)
            .is_err_and(|it| matches!(it.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)));
        assert_eq!([0, 7 << 20].map(|position| is_allocated(&file, position)), [false, !is_missing]);
        file.write_all_at(b"a", (7 << 20) - (512 << 10)).expect("enough memory");
        assert_eq!(contains(&file, (7 << 20) - (512 << 10), (512 << 10) + 1, false), is_missing, "a hole");
    }

    #[test]
    fn loading_a_block_that_was_truncated_fails_without_a_signal() {
        let file = tempfile::tempfile().expect("a temporary file");
        file.write_all_at(b"a", 0).expect("enough disk space");
        assert!(load_block(&file, BLOCK_BYTES as u64).is_err());
    }
}
