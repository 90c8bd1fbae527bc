//! System calls that differ between operating systems.

/// Disables transparent huge pages. An idle node touches small parts of many regions, and each would occupy 2
/// MiB. The allocator does not request huge pages, but some kernels use them by default.
pub fn disable_huge_pages() {
    // A kernel without this option has no transparent huge pages.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// Returns Linux's boot id. Other systems have none, so there every unclean shutdown is treated as a power
/// loss.
pub fn boot_id() -> Option<String> {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned())
}
