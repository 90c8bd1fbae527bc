//! Suppresses repeated log lines: a line is written once, and then once a minute with its repeat count.
//!
//! Two lines are equal if they differ only in their timestamp. Every suppressed line is counted, and pending
//! counts are written when the node stops.

use std::collections::BTreeMap;
use std::io::{self, Stderr, Write};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use locks::Mutex;
use tools::log_output::LogOutput;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// The minimum interval between two equal lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of distinct lines that are tracked.
const MAX_TRACKED_LINES: usize = 256;
/// Longer lines are never suppressed.
const LINE_BYTES_MAX: usize = 2 << 10;
/// The audit target. Its lines are never suppressed, because each timestamp is evidence and it has its own
/// rate limit.
pub const AUDIT_TARGET: &str = "kastle::audit";

/// A stderr writer that suppresses repeated lines.
#[derive(Clone)]
pub struct DedupWriter(Arc<Shared>);

struct Shared {
    output: LogOutput<Stderr>,
    repeats: Mutex<RepeatTracker>,
}

impl DedupWriter {
    /// Creates a writer with no tracked lines.
    pub fn new() -> Self {
        let output = LogOutput::new(io::stderr());
        Self(Arc::new(Shared { output, repeats: Mutex::default() }))
    }

    /// Periodically writes the repeat counts. Never returns.
    pub async fn report_repeats(self) {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let due = self.with_repeats(|repeats| repeats.take_due(Instant::now()));
            self.write(&due);
        }
    }

    /// Writes all pending repeat counts.
    pub fn flush_repeats(&self) {
        let pending = self.with_repeats(|repeats| std::mem::take(repeats).tracked.into_iter());
        self.write(&pending.filter_map(|(text, entry)| entry.summary(&text)).collect::<Vec<_>>());
    }

    fn with_repeats<T>(&self, f: impl FnOnce(&mut RepeatTracker) -> T) -> T {
        f(&mut self.0.repeats.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn write(&self, lines: &[Vec<u8>]) {
        lines.iter().for_each(|line| self.0.output.write_line(line));
    }
}

/// The writer of one log event.
pub struct EventWriter<'a> {
    lines: &'a DedupWriter,
    is_exempt: bool,
}

impl<'a> MakeWriter<'a> for DedupWriter {
    type Writer = EventWriter<'a>;

    fn make_writer(&'a self) -> EventWriter<'a> {
        EventWriter { lines: self, is_exempt: true }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> EventWriter<'a> {
        // Debug and trace lines were enabled on purpose, so each one is written.
        EventWriter { lines: self, is_exempt: *event.level() > Level::INFO || event.target() == AUDIT_TARGET }
    }
}

impl Write for EventWriter<'_> {
    /// The subscriber passes each line in a single call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut due = Vec::new();
        let is_new = self.is_exempt
            || self.lines.with_repeats(|repeats| {
                let now = Instant::now();
                due = repeats.take_due(now);
                repeats.record(now, line, &mut due)
            });
        self.lines.write(&due);
        if is_new {
            self.lines.0.output.write_line(line);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The recently written lines, keyed by their text after the timestamp.
#[derive(Default)]
struct RepeatTracker {
    tracked: BTreeMap<Vec<u8>, TrackedLine>,
}

struct TrackedLine {
    written_at: Instant,
    /// The number of repeats since the line was last written.
    count: u64,
    /// The timestamp of the last repeat, as formatted in the line.
    time: Vec<u8>,
}

impl RepeatTracker {
    /// Records a line, and returns whether it is new and must be written. Lines that must precede it are
    /// added to `due`.
    fn record(&mut self, now: Instant, line: &[u8], due: &mut Vec<Vec<u8>>) -> bool {
        // The timestamp is the first word, or the first member of a JSON object.
        let end = line.iter().position(|byte| b" ,".contains(byte)).unwrap_or(0);
        let (time, text) = line.split_at(end);
        if let Some(entry) = self.tracked.get_mut(text) {
            entry.count += 1;
            entry.time = time.to_owned();
            return false;
        }
        if text.len() <= LINE_BYTES_MAX {
            if self.tracked.len() == MAX_TRACKED_LINES {
                let oldest = self.tracked.iter().min_by_key(|(_, entry)| entry.written_at);
                let oldest = oldest.map(|(text, _)| text.clone()).expect("the map is full");
                due.extend(self.tracked.remove(&oldest).and_then(|entry| entry.summary(&oldest)));
            }
            self.tracked.insert(text.to_owned(), TrackedLine { written_at: now, count: 0, time: Vec::new() });
        }
        true
    }

    /// Returns the summaries of lines that were last written at least a minute ago, and stops tracking those
    /// that did not repeat.
    fn take_due(&mut self, now: Instant) -> Vec<Vec<u8>> {
        let mut due = Vec::new();
        self.tracked.retain(|text, entry| {
            if now.saturating_duration_since(entry.written_at) < REPORT_INTERVAL {
                return true;
            }
            let line = entry.summary(text);
            let is_repeating = line.is_some();
            due.extend(line);
            (entry.written_at, entry.count) = (now, 0);
            is_repeating
        });
        due
    }
}

impl TrackedLine {
    /// Returns the last repeat with its count, or `None` if there was no repeat.
    fn summary(&self, text: &[u8]) -> Option<Vec<u8>> {
        let line = [&self.time, text.trim_ascii_end()].concat();
        let count = self.count;
        match line.strip_suffix(b"}").filter(|_| line.starts_with(b"{")) {
            _ if count == 0 => None,
            _ if count == 1 => Some([&line, &b"\n"[..]].concat()),
            Some(object) => Some([object, format!(",\"repeated\":{count}}}\n").as_bytes()].concat()),
            None => Some([&line, format!(" repeated={count}\n").as_bytes()].concat()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{LINE_BYTES_MAX, MAX_TRACKED_LINES, RepeatTracker};

    /// Checks the output for input lines of the form `SECOND TEXT`.
    fn check(lines: &[&str], expected: &[&str]) {
        let (start, mut repeats, mut output) = (Instant::now(), RepeatTracker::default(), Vec::new());
        for line in lines {
            let second =
                line.trim_start_matches("{\"t\":").split([' ', ',']).next().and_then(|it| it.parse().ok());
            let now = start + Duration::from_secs(second.expect("a line begins with its time"));
            let line = format!("{line}\n").into_bytes();
            let mut due = repeats.take_due(now);
            if repeats.record(now, &line, &mut due) {
                due.push(line);
            }
            output.extend(due);
        }
        let output = output.iter().map(|line| std::str::from_utf8(line).expect("text").trim_end());
        assert_eq!(output.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn repeats_are_summarized_once_a_minute_until_they_stop() {
        check(
            &[
                "0 WARN full",
                "1 WARN full",
                "2 INFO else",
                "59 WARN full",
                "61 WARN full",
                "130 INFO b",
                "200 WARN full",
            ],
            &[
                "0 WARN full",
                "2 INFO else",
                "59 WARN full repeated=2",
                "61 WARN full",
                "130 INFO b",
                "200 WARN full",
            ],
        );
        check(
            &[r#"{"t":0,"m":"x"}"#, r#"{"t":1,"m":"x"}"#, r#"{"t":2,"m":"x"}"#, r#"{"t":70,"m":"y"}"#],
            &[r#"{"t":0,"m":"x"}"#, r#"{"t":2,"m":"x","repeated":2}"#, r#"{"t":70,"m":"y"}"#],
        );
    }

    #[test]
    fn every_line_is_written_or_counted_despite_eviction() {
        let (now, mut repeats, mut due, mut written) =
            (Instant::now(), RepeatTracker::default(), Vec::new(), 0);
        for number in 0..10 * MAX_TRACKED_LINES {
            let line = format!("t line {number}\n");
            for _ in 0..3 {
                written += usize::from(repeats.record(now, line.as_bytes(), &mut due));
            }
        }
        assert_eq!((written, repeats.tracked.len()), (10 * MAX_TRACKED_LINES, MAX_TRACKED_LINES));
        due.extend(repeats.take_due(now + Duration::from_secs(60)));
        assert_eq!(due.len(), written);
        assert!(due.iter().all(|line| line.ends_with(b" repeated=2\n")));
        let long = [b"t ".to_vec(), vec![b'x'; LINE_BYTES_MAX]].concat();
        assert!((0..3).all(|_| repeats.record(now, &long, &mut due)), "a long line must not be tracked");
    }
}
