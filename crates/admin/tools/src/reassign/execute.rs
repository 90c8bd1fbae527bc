//! Executes a plan with a progress bar, or with a progress line every few seconds.

use std::num::NonZeroUsize;
use std::time::Duration;

use client::ClusterClient;
use client::reassignments::Execution;
use reassignment::PartitionMove;
use record_formats::time;
use tokio::time::Instant;

use crate::failure::{CommandResult, Failure, print_note};
use crate::progress::Progress;
use crate::size;

const BAR_INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(5);
/// The time without progress after which the line suggests commands for diagnosis.
const STALL_THRESHOLD: Duration = Duration::from_secs(30);

/// The totals of a plan and the last reported progress. Times are relative to the start of the execution.
struct ReassignProgress {
    partitions: usize,
    bytes: u64,
    reported_at: Duration,
    /// The remaining partitions and bytes at the last report, and the time when they last changed.
    remaining: ((usize, u64), Duration),
}

/// Executes `moves`, and returns when all have completed.
pub async fn run(
    cluster: &mut ClusterClient,
    moves: Vec<PartitionMove>,
    concurrency: NonZeroUsize,
) -> CommandResult {
    if moves.is_empty() {
        return Ok(());
    }
    let mut progress = ReassignProgress::new(moves.len(), moves.iter().map(PartitionMove::copy_bytes).sum());
    let (bar, mut execution) =
        (Progress::bytes("reassigning", progress.bytes), Execution::new(moves, concurrency));
    let (started_at, mut bar_updated_at) = (Instant::now(), Instant::now());
    while !execution.is_done() {
        execution.advance(cluster).await.map_err(|error| {
            Failure::from(error)
                .with_hint("reassignments in progress will continue; run the command again to plan the rest")
        })?;
        let is_line_due = progress.is_due(started_at.elapsed());
        // A broker that is restarting only delays the report.
        if (is_line_due || (bar.is_visible() && bar_updated_at.elapsed() >= BAR_INTERVAL))
            && let Ok((partitions, bytes)) = execution.remaining(cluster).await
        {
            bar.set_position(progress.bytes.saturating_sub(bytes));
            bar.set_message(&format!("partitions remaining: {partitions}"));
            bar_updated_at = Instant::now();
            if is_line_due {
                let now = started_at.elapsed();
                let line = progress.line(now, partitions, bytes);
                // The line about a stall has advice that does not fit beside the bar.
                if !bar.is_visible() || progress.is_stalled(now) {
                    print_note(line);
                }
            }
        }
    }
    print_note(format_args!("done in {}", time::format_duration(started_at.elapsed())));
    Ok(())
}

impl ReassignProgress {
    fn new(partitions: usize, bytes: u64) -> Self {
        Self {
            partitions,
            bytes,
            reported_at: Duration::ZERO,
            remaining: ((partitions, bytes), Duration::ZERO),
        }
    }

    /// Whether the next report is due.
    fn is_due(&self, now: Duration) -> bool {
        now >= self.reported_at + INTERVAL
    }

    /// Whether nothing has advanced for long.
    fn is_stalled(&self, now: Duration) -> bool {
        now - self.remaining.1 >= STALL_THRESHOLD
    }

    /// Returns the progress line for the given remaining `partitions` and `bytes`.
    fn line(&mut self, now: Duration, partitions: usize, bytes: u64) -> String {
        self.reported_at = now;
        if self.remaining.0 != (partitions, bytes) {
            self.remaining = ((partitions, bytes), now);
        }
        let (copied, stalled_for) = (self.bytes - bytes, now - self.remaining.1);
        let estimate = match Duration::try_from_secs_f64(now.as_secs_f64() * bytes as f64 / copied as f64) {
            _ if self.is_stalled(now) => {
                format!(
                    ", no progress for {}: see `kastle brokers moves` and `kastle doctor`",
                    time::format_duration(stalled_for)
                )
            }
            Ok(rest) if bytes > 0 => format!(", about {} remaining", time::format_duration(rest)),
            _ => String::new(),
        };
        let (done, total) = (self.partitions - partitions, self.partitions);
        format!(
            "{done} of {total} partitions, {} of {}{estimate}",
            size::text(copied),
            size::text(self.bytes)
        )
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::ReassignProgress;

    #[test]
    fn line_shows_remaining_time_or_a_stall() {
        let mut progress = ReassignProgress::new(4, 9_000);
        let mut check = |seconds, partitions, bytes, line: &str| {
            let now = Duration::from_secs(seconds);
            assert!(progress.is_due(now));
            assert_eq!(progress.line(now, partitions, bytes), line);
            assert!(!progress.is_due(now));
        };
        check(5, 4, 9_000, "0 of 4 partitions, 0 B of 9.0 kB");
        check(20, 3, 8_000, "1 of 4 partitions, 1.0 kB of 9.0 kB, about 3 min remaining");
        let hint = "no progress for 40 s: see `kastle brokers moves` and `kastle doctor`";
        check(60, 3, 8_000, &format!("1 of 4 partitions, 1.0 kB of 9.0 kB, {hint}"));
        check(90, 1, 0, "3 of 4 partitions, 9.0 kB of 9.0 kB");
    }
}
