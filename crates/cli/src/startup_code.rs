//! Unmaps the program's code once a node has started.
//!
//! Most of an idle node's resident memory is code, and the kernel maps its neighbors along with each page that
//! runs. About a quarter of it is needed only for the start. The pages stay in the page cache, where the kernel
//! can reclaim them, and those that run again are mapped again without disk access.

use std::ops::Range;

use rustix::mm::{Advice, madvise};

/// Unmaps the code, if the kernel shows that this is safe. Failure has no effect.
pub fn release() {
    let Ok(smaps) = std::fs::read_to_string("/proc/self/smaps") else { return };
    let Some(code) = unmodified_code(&smaps, release as fn() as usize) else { return };
    // SAFETY: the range is read-only and equals its file, from which the next access restores it.
    let _ = unsafe { madvise(code.start as *mut _, code.len(), Advice::LinuxDontNeed) };
}

/// Returns the executable mapping that contains `address`, if all of its pages are those of a file. A debugger's
/// breakpoints, for example, are private copies that must be retained.
fn unmodified_code(smaps: &str, address: usize) -> Option<Range<usize>> {
    let mut lines = smaps.lines();
    let range = lines.find_map(|line| {
        let (range, rest) = line.split_once(' ')?;
        let (start, end) = range.split_once('-')?;
        let range = usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?;
        (range.contains(&address) && rest.starts_with("r-xp") && rest.contains(" /")).then_some(range)
    })?;
    let mut private = lines.filter(|line| line.starts_with("Anonymous:") || line.starts_with("Swap:"));
    let mut is_zero = || private.next().is_some_and(|line| line.ends_with(" 0 kB"));
    (is_zero() && is_zero()).then_some(range)
}

#[cfg(test)]
mod tests {
    use super::{release, unmodified_code};

    fn check(mapping: &str, anonymous_kib: u32, swap_kib: u32) -> bool {
        let other = "1000-2000 r--p 00000000 fe:00 7 /usr/bin/kastle\nAnonymous:   0 kB\nSwap:   0 kB\n";
        let smaps = format!(
            "{other}2000-5000 {mapping}\nRss:  12 kB\nAnonymous:  {anonymous_kib} kB\nSwap:  {swap_kib} kB\n{other}"
        );
        unmodified_code(&smaps, 0x3000).inspect(|range| assert_eq!(*range, 0x2000..0x5000)).is_some()
    }

    #[test]
    fn only_code_that_equals_its_file_is_released() {
        let code = "r-xp 00001000 fe:00 7 /usr/bin/kastle";
        assert!(check(code, 0, 0));
        assert!(!check(code, 40, 0));
        assert!(!check(code, 0, 4));
        assert!(!check("r-xp 00000000 00:00 0", 0, 0));
        assert!(!check("rwxp 00001000 fe:00 7 /usr/bin/kastle", 0, 0));
    }

    #[test]
    fn the_code_of_this_process_is_found_and_still_runs_after_its_release() {
        let find = || {
            let smaps = std::fs::read_to_string("/proc/self/smaps").expect("Linux");
            unmodified_code(&smaps, release as fn() as usize).expect("the test binary is a file")
        };
        let before = find();
        release();
        assert_eq!(find(), before);
    }
}
