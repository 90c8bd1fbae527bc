//! Touches free memory before the runs, because the first use of a page is slow on a virtual machine.
//!
//! Touching and freeing is not enough: with free page reporting, Linux returns each free block of 2 MiB to the
//! hypervisor within seconds. So one page of each block stays allocated. The kernel does not report the rest of
//! the block, and prefers such small pieces to whole blocks when it allocates.

use std::fs::{self, File};
use std::io::Write;

use anyhow::{Context, Result};

use crate::os;

/// The smallest block that Linux reports, by default.
const BLOCK_BYTES: u64 = 2 << 20;

/// Touches and frees `bytes`, or three quarters of the free memory if that is less. The effect lasts until the
/// returned file is closed.
pub fn touch(bytes: u64) -> Result<File> {
    let blocks = bytes.min(free_bytes()? / 4 * 3) / BLOCK_BYTES;
    eprintln!("touching {} MiB of memory", (blocks * BLOCK_BYTES) >> 20);
    let (mut file, zeros) = (os::memory_file()?, vec![0; BLOCK_BYTES as usize]);
    (0..blocks).try_for_each(|_| file.write_all(&zeros))?;
    let page_bytes = rustix::param::page_size() as u64;
    for block in 0..blocks {
        os::punch_hole(&file, block * BLOCK_BYTES + page_bytes, BLOCK_BYTES - page_bytes)?;
    }
    Ok(file)
}

fn free_bytes() -> Result<u64> {
    let info = fs::read_to_string("/proc/meminfo")?;
    let line =
        info.lines().find_map(|line| line.strip_prefix("MemFree:")).context("no MemFree in /proc/meminfo")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? << 10)
}
