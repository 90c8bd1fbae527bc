//! Process statistics from Linux's `/proc`, for the standard `process_` metrics. Other systems report only open files.

use std::fs;

/// Resource usage of this process. A field is `None` if it is not available.
#[derive(Debug, Default)]
pub(crate) struct ProcessStats {
    /// Resident set size.
    pub(crate) resident_bytes: Option<i64>,
    pub(crate) threads: Option<i64>,
    pub(crate) open_files: Option<i64>,
    /// Bytes transferred from storage devices, not counting page cache hits.
    pub(crate) disk_read_bytes: Option<i64>,
    pub(crate) disk_written_bytes: Option<i64>,
    /// User and system CPU time since the process started.
    pub(crate) cpu_seconds: Option<f64>,
}

/// `USER_HZ`, the unit of CPU times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

pub(crate) fn read_stats() -> ProcessStats {
    let count = |dir| fs::read_dir(dir).ok().and_then(|files| i64::try_from(files.count()).ok());
    if disk::os::is_portable() {
        return ProcessStats { open_files: count("/dev/fd"), ..ProcessStats::default() };
    }
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let io = fs::read_to_string("/proc/self/io").unwrap_or_default();
    ProcessStats {
        resident_bytes: parse_field(&status, "VmRSS:").map(|kib| kib << 10),
        threads: parse_field(&status, "Threads:"),
        disk_read_bytes: parse_field(&io, "read_bytes:"),
        disk_written_bytes: parse_field(&io, "write_bytes:"),
        open_files: count("/proc/self/fd"),
        cpu_seconds: fs::read_to_string("/proc/self/stat").ok().and_then(|stat| cpu_seconds(&stat)),
    }
}

/// Parses the number on the line that starts with `key`.
fn parse_field(text: &str, key: &str) -> Option<i64> {
    let line = text.lines().find_map(|line| line.strip_prefix(key))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Parses `/proc/self/stat`. The process name, in parentheses, can contain any character; user and system
/// time are the 12th and 13th fields after it.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let fields = stat.rsplit_once(')')?.1;
    let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<f64>);
    Some(ticks.sum::<Result<f64, _>>().ok()? / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::{cpu_seconds, read_stats};

    #[test]
    fn cpu_time_is_parsed_after_any_process_name() {
        let stat = "7 (a) b (c)) S 1 7 7 0 -1 4194560 900 0 0 0 150 50 0 0 20 0 9 0 100 1 2";
        assert_eq!(cpu_seconds(stat), Some(2.0));
        assert_eq!(cpu_seconds("7 (a"), None);
    }

    #[test]
    fn all_statistics_of_this_process_are_available() {
        let process = read_stats();
        assert!(process.open_files > Some(2), "{process:?}");
        if disk::os::is_portable() {
            return;
        }
        assert!(process.resident_bytes > Some(1 << 20) && process.threads >= Some(1), "{process:?}");
        assert!(process.cpu_seconds.is_some(), "{process:?}");
        assert!(process.disk_read_bytes.is_some() && process.disk_written_bytes.is_some(), "{process:?}");
    }
}
