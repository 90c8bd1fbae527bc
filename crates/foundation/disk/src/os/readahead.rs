//! Decides how far to read beyond a range that was not in the page cache.
//!
//! Readahead pays only if the reader continues there before the pages are evicted. So it needs a sequential reader, and
//! all such readers share a fraction of the memory that the process may use. With hundreds of lagging partitions in a
//! small container, that is almost nothing for each.

use std::collections::VecDeque;
use std::ops::Range;
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use locks::Mutex;

/// The largest readahead, as a multiple of the requested length. A reader waits for the disk once per this many reads.
const FACTOR_MAX: u64 = 8;
/// The readahead of all readers is at most the memory divided by this.
const MEMORY_DIVISOR: u64 = 16;
/// The number of readers that are remembered. With more, none gets readahead.
const READERS_MAX: usize = 4_096;
/// The time for which the memory limit is assumed not to change.
const MEMORY_AGE_MAX: Duration = Duration::from_secs(1);

static READERS: Mutex<Readers> = Mutex::new(Readers(VecDeque::new()));
static MEMORY: Mutex<Option<(Instant, u64)>> = Mutex::new(None);

/// The file of each reader's last load and its range with the readahead, most recent first.
struct Readers(VecDeque<(RawFd, Range<u64>)>);

/// Records a load of `range` from `file`, and returns the number of further bytes to read.
pub(super) fn plan(file: RawFd, range: Range<u64>) -> u64 {
    let budget = budget();
    READERS.lock().unwrap_or_else(PoisonError::into_inner).plan(file, range, budget)
}

/// Returns the bytes that may be loaded ahead of their use.
pub(super) fn budget() -> u64 {
    let mut memory = MEMORY.lock().unwrap_or_else(PoisonError::into_inner);
    memory.take_if(|(read_at, _)| read_at.elapsed() > MEMORY_AGE_MAX);
    memory.get_or_insert_with(|| (Instant::now(), memory_limit(Path::new("/")))).1 / MEMORY_DIVISOR
}

impl Readers {
    fn plan(&mut self, file: RawFd, range: Range<u64>, budget: u64) -> u64 {
        // The kernel's own readahead may have continued for a while.
        let continues = |last: &Range<u64>| (last.start..=2 * last.end - last.start).contains(&range.start);
        let others = self.0.iter().position(|(other, last)| *other == file && continues(last));
        let ahead = others.map_or(0, |others| {
            self.0.remove(others);
            (FACTOR_MAX * (range.end - range.start)).min(budget / (others as u64 + 1))
        });
        self.0.push_front((file, range.start..range.end + ahead));
        self.0.truncate(READERS_MAX);
        ahead
    }
}

/// Returns the smallest of the machine's memory and the limits of this process's cgroup and its ancestors.
fn memory_limit(root: &Path) -> u64 {
    let read = |path: &Path| std::fs::read_to_string(root.join(path)).unwrap_or_default();
    let meminfo = read(Path::new("proc/meminfo"));
    let kibibytes =
        meminfo.strip_prefix("MemTotal:").and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    let mut limit = kibibytes.map_or(u64::MAX, |kibibytes: u64| kibibytes << 10);
    for line in read(Path::new("proc/self/cgroup")).lines() {
        let (mount, names, group): (_, &[&str], _) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("sys/fs/cgroup", &["memory.max", "memory.high"], group),
            [_, "memory", group] => ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"], group),
            _ => continue,
        };
        // A container may have its own cgroup mounted as the root, which is the last ancestor.
        for dir in Path::new(group.trim_start_matches('/')).ancestors() {
            let value = |name: &&str| read(&Path::new(mount).join(dir).join(name)).trim().parse().ok();
            limit = names.iter().filter_map(value).fold(limit, u64::min);
        }
    }
    limit
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::{Readers, memory_limit};

    #[test]
    fn only_a_sequential_reader_gets_readahead() {
        let mut readers = Readers(VecDeque::new());
        let mut plan = |file, start| readers.plan(file, start..start + 10, 1_000);
        assert_eq!([plan(3, 0), plan(3, 10), plan(3, 100)], [0, 80, 80]);
        assert_eq!([plan(3, 5_000), plan(3, 40), plan(4, 190)], [0, 0, 0], "a jump, or another file");
        assert_eq!([plan(3, 190), plan(3, 5_010)], [80, 80], "two readers of one file");
    }

    #[test]
    fn the_readers_share_the_budget() {
        for (count, expected) in [(2, 80), (50, 20), (2_000, 0), (5_000, 0)] {
            let mut readers = Readers(VecDeque::new());
            (0..count).for_each(|file| assert_eq!(readers.plan(file, 0..10, 1_000), 0));
            (0..count)
                .for_each(|file| assert_eq!(readers.plan(file, 10..20, 1_000), expected, "{count} readers"));
        }
    }

    #[test]
    fn the_lowest_memory_limit_applies() {
        let limit_with = |files: &[(&str, &str)]| {
            let root = tempfile::tempdir().expect("a temporary directory");
            for (name, text) in [("proc/meminfo", "MemTotal:  1000 kB\nMemFree: 5 kB\n")].iter().chain(files)
            {
                let path = root.path().join(name);
                std::fs::create_dir_all(path.parent().expect("a directory")).expect("enough disk space");
                std::fs::write(path, text).expect("enough disk space");
            }
            memory_limit(root.path())
        };
        assert_eq!(limit_with(&[]), 1_024_000);
        let version_2 = [("proc/self/cgroup", "0::/pods/a\n"), ("sys/fs/cgroup/pods/a/memory.max", "max\n")];
        assert_eq!(limit_with(&version_2), 1_024_000);
        assert_eq!(
            limit_with(&[version_2[0], version_2[1], ("sys/fs/cgroup/pods/memory.max", "700\n")]),
            700
        );
        let version_1 = ("proc/self/cgroup", "5:cpu:/x\n4:memory:/pods/a\n0::/\n");
        assert_eq!(limit_with(&[version_1, ("sys/fs/cgroup/memory/memory.limit_in_bytes", "800\n")]), 800);
    }
}
