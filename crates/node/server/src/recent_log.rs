//! The last lines of the log, in bounded memory, for `kastle logs` and the web console.
//!
//! Like the `tracing` subscriber that adds them, the lines belong to the process rather than to a node.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock, PoisonError};

use locks::{Mutex, MutexGuard};
use private_rpc::diagnosis::{LogLine, LogPage, LogQuery};

/// The memory for all lines. A response with all of them stays far below the size limits of clients.
const BYTES_MAX: usize = 1 << 20;
/// A longer message is truncated, so that one line cannot evict many.
const MESSAGE_BYTES_MAX: usize = 4 << 10;
/// The number of latest lines in which a repeat is looked for. A loop often logs several lines per round.
const REPEAT_WINDOW: usize = 32;

static LOG: LazyLock<Mutex<RecentLog>> = LazyLock::new(Mutex::default);

/// Adds a line. `level` is an index in `LOG_LEVELS`, and `message` has no control characters.
pub fn push(time: i64, level: i8, message: &str) {
    lock().push(time, level, message);
}

/// Returns the lines that match `query`.
pub(crate) fn read(query: &LogQuery) -> LogPage {
    // Threads that log must not wait for a search.
    let lines = lock().lines.clone();
    search(&lines, query)
}

fn lock() -> MutexGuard<'static, RecentLog> {
    LOG.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Default)]
struct RecentLog {
    lines: VecDeque<Arc<LogLine>>,
    bytes: usize,
}

impl RecentLog {
    fn push(&mut self, time: i64, level: i8, message: &str) {
        let mut message = match message.len() > MESSAGE_BYTES_MAX {
            true => format!("{}…", &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)]),
            false => message.to_owned(),
        };
        message.shrink_to_fit();
        let mut line = LogLine { time, level, message, count: 1 };
        let mut latest = self.lines.iter().enumerate().rev().take(REPEAT_WINDOW);
        let repeated = latest.find(|(_, it)| it.level == level && it.message == line.message);
        match repeated.map(|(index, _)| index).and_then(|index| self.lines.remove(index)) {
            Some(earlier) => line.count = earlier.count.saturating_add(1),
            None => self.bytes += size(&line),
        }
        self.lines.push_back(Arc::new(line));
        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= size(&oldest);
        }
    }
}

fn size(line: &LogLine) -> usize {
    size_of::<LogLine>() + line.message.len()
}

fn search(lines: &VecDeque<Arc<LogLine>>, query: &LogQuery) -> LogPage {
    let text = query.text.to_lowercase();
    let matches =
        |line: &&Arc<LogLine>| line.level <= query.level && line.message.to_lowercase().contains(&text);
    let found: Vec<_> = lines.iter().filter(matches).collect();
    let skipped = found.len().saturating_sub(usize::try_from(query.limit).unwrap_or(0));
    LogPage {
        lines: found[skipped..].iter().map(|line| LogLine::clone(line)).collect(),
        total: i32::try_from(found.len()).unwrap_or(i32::MAX),
        start_time: lines.front().map_or(-1, |line| line.time),
    }
}

#[cfg(test)]
mod tests {
    use private_rpc::diagnosis::{LogPage, LogQuery};

    use super::{BYTES_MAX, MESSAGE_BYTES_MAX, RecentLog, search};

    fn find(log: &RecentLog, level: i8, text: &str, limit: i32) -> LogPage {
        search(&log.lines, &LogQuery { level, text: text.to_owned(), limit })
    }

    #[test]
    fn a_query_returns_the_newest_matches_with_repeats_counted() {
        let mut log = RecentLog::default();
        for (time, (level, message)) in
            (0..).zip([(1, "disk FULL"), (2, "Über"), (1, "disk FULL"), (0, "full stop")])
        {
            log.push(time, level, message);
        }
        let check = |level, text, limit, expected: &[&str]| {
            let lines = find(&log, level, text, limit).lines;
            let lines: Vec<_> =
                lines.iter().map(|it| format!("{} {} x{}", it.time, it.message, it.count)).collect();
            assert_eq!(lines, expected);
        };
        check(4, "", 9, &["1 Über x1", "2 disk FULL x2", "3 full stop x1"]);
        check(0, "", 9, &["3 full stop x1"]);
        check(4, "üBER", 9, &["1 Über x1"]);
        check(4, "Full", 1, &["3 full stop x1"]);
        check(4, "", -1, &[]);
        assert_eq!(find(&log, 4, "full", 1).total, 2);
    }

    #[test]
    fn long_and_many_lines_stay_within_the_limit() {
        let mut log = RecentLog::default();
        for time in 0..1_000 {
            log.push(time, 2, &format!("{time} {}", "€".repeat(MESSAGE_BYTES_MAX)));
        }
        let page = find(&log, 4, "", i32::MAX);
        let bytes: usize = page.lines.iter().map(|line| line.message.len()).sum();
        assert!((BYTES_MAX / 2..=BYTES_MAX).contains(&bytes), "{bytes}");
        assert!(page.lines.iter().all(|line| line.message.ends_with("€…")));
        assert_eq!(page.start_time, 1_000 - i64::from(page.total));
    }
}
