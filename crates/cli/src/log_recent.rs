//! Selects the log lines that `kastle logs` and the web console show, and adds them to the recent log.
//!
//! Their readers need less access than those of stderr. Audit events have their own rules of visibility, and a failed
//! authentication may name a mistyped password. The verbose lines of libraries may quote credentials and records.

use std::io::{self, Write};

use net::{Clock, SystemClock};
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::log_repeats::AUDIT_TARGET;

/// The levels in the order of `LOG_LEVELS`.
const LEVELS: [Level; 5] = [Level::ERROR, Level::WARN, Level::INFO, Level::DEBUG, Level::TRACE];

/// Writes lines with this level, or discards them.
pub struct RecentLogWriter(pub Option<i8>);

impl MakeWriter<'_> for RecentLogWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self(None)
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self(shown_level(event.target(), *event.level()))
    }
}

impl Write for RecentLogWriter {
    /// The subscriber passes each line in a single call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(level) = self.0 {
            server::recent_log::push(
                SystemClock::new().wall().get(),
                level,
                String::from_utf8_lossy(line).trim(),
            );
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn shown_level(target: &str, level: Level) -> Option<i8> {
    let is_shown = target != AUDIT_TARGET && (target.starts_with("kastle") || level <= Level::WARN);
    (0..).zip(LEVELS).find(|(_, known)| is_shown && *known == level).map(|(index, _)| index)
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::shown_level;

    #[test]
    fn audit_events_and_verbose_lines_of_libraries_are_left_out() {
        assert_eq!(shown_level("kastle_server::node", Level::DEBUG), Some(3));
        assert_eq!(shown_level("openraft::core", Level::WARN), Some(1));
        assert_eq!(shown_level("openraft::core", Level::INFO), None);
        assert_eq!(shown_level("kastle::audit", Level::INFO), None);
    }
}
