//! System calls that differ between operating systems.

use disk::os::{is_portable, sysctl};

/// Disables transparent huge pages. An idle node touches small parts of many regions, and each would occupy 2
/// MiB. The allocator does not request huge pages, but some kernels use them by default.
pub fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        // A kernel without this option has no transparent huge pages.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}

/// Whether this process ignores SIGHUP, as it does under `nohup`.
#[expect(unsafe_code, reason = "rustix has no portable sigaction")]
pub fn is_hangup_ignored() -> bool {
    // SAFETY: all zeros is a valid `sigaction`, and without a new action the call only writes the current one to it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

/// Returns the boot ID of Linux or macOS. Without one, every unclean shutdown is treated as a power loss.
pub fn boot_id() -> Option<String> {
    let id = match is_portable() {
        true => sysctl(c"kern.bootsessionuuid")?,
        false => std::fs::read("/proc/sys/kernel/random/boot_id").ok()?,
    };
    let id = str::from_utf8(&id).ok()?.trim_end_matches(['\n', '\0']);
    (!id.is_empty()).then(|| id.to_owned())
}
