//! Validates the targets of moves between log directories, and shows their progress.

use std::time::Duration;

use client::log_dirs::BrokerDirs;
use client::reassignments::dir_moves::{self, DirMove, UnusableDir};
use client::{ClusterClient, Error};
use tokio::time::Instant;

use crate::failure::{CommandResult, Failure, print_note};
use crate::progress::Progress;
use crate::{output, size};

/// The interval of progress lines without a terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the broker's spelling of `path`.
pub fn find_dir(dirs: &BrokerDirs, path: &str) -> CommandResult<String> {
    dirs.find(path).map(str::to_owned).ok_or_else(|| {
        Failure::rejected(format!(
            "cannot find the log directory {path} on broker {}: its online directories are {}; see \
             `kastle log-dirs list`",
            dirs.node,
            output::list(dirs.paths())
        ))
    })
}

/// Rejects moves to a directory that is cordoned or too small.
pub async fn check_dirs(cluster: &mut ClusterClient, dirs: &BrokerDirs, moves: &[DirMove]) -> CommandResult {
    let Some((name, reason)) = dir_moves::find_unusable(cluster, dirs, moves).await? else { return Ok(()) };
    let cause = match reason {
        UnusableDir::Cordoned => {
            "it is cordoned; remove it from cordoned.log.dirs with `kastle configs`".to_owned()
        }
        UnusableDir::TooSmall { needed_bytes, free_bytes } => {
            format!(
                "they have {}, and only {} is free; move fewer",
                size::text(needed_bytes),
                size::text(free_bytes)
            )
        }
    };
    Err(Failure::rejected(format!("cannot move replicas to {name} on broker {}: {cause}", dirs.node)))
}

/// Waits until the moves have completed.
pub async fn await_dir_moves(cluster: &mut ClusterClient, moves: &[DirMove]) -> CommandResult {
    let (bar, mut reported_at) = (Progress::bytes("moving replicas", 0), Instant::now());
    let waiting = dir_moves::wait(cluster, moves, |progress| {
        bar.set_total(progress.total_bytes);
        bar.set_position(progress.copied_bytes);
        if !bar.is_visible() && reported_at.elapsed() >= REPORT_INTERVAL {
            reported_at = Instant::now();
            let [copied, total] = [progress.copied_bytes, progress.total_bytes].map(size::text);
            print_note(format_args!(
                "{} of {} replicas, {copied} of {total}",
                progress.completed,
                moves.len()
            ));
        }
    });
    waiting.await.map_err(|error| match error {
        Error::Rejected(_) => Failure::from(error).with_hint("see also `kastle log-dirs describe`"),
        _ => error.into(),
    })
}
