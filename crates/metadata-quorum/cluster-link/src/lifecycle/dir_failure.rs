//! Enforces `log.dir.failure.timeout.ms`: a broker exits if it cannot report a failed log directory.
//!
//! Until the controller learns of the failure, the broker stays the leader of that directory's partitions,
//! and no other replica takes over.

use std::collections::BTreeSet;
use std::time::Duration;

use locks::watch;
use model::DirectoryId;

/// Completes when an `offline` directory has not been `reported` to a controller for `timeout`.
pub(super) async fn unreported_for(
    mut offline: watch::Receiver<BTreeSet<DirectoryId>>,
    mut reported: watch::Receiver<BTreeSet<DirectoryId>>,
    timeout: Duration,
) {
    loop {
        let failed = offline.wait_for(|offline| !offline.is_subset(&reported.borrow())).await;
        let Ok(failed) = failed.map(|failed| failed.clone()) else {
            // The sender is gone, so no more directories can fail.
            return std::future::pending().await;
        };
        tokio::select! {
            () = tokio::time::sleep(timeout) => return,
            Ok(_) = reported.wait_for(|reported| failed.is_subset(reported)) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use locks::watch;
    use model::{DirectoryId, Uuid};
    use tokio::time::{Instant, sleep, timeout};

    use super::unreported_for;

    #[tokio::test(start_paused = true)]
    async fn only_an_unreported_failure_times_out() {
        let dirs =
            |ids: &[u128]| ids.iter().map(|id| Uuid::from_u128(*id)).collect::<BTreeSet<DirectoryId>>();
        let (offline, failed) = watch::channel(dirs(&[]));
        let (report, reported) = watch::channel(dirs(&[]));
        let waiting = unreported_for(failed, reported, Duration::from_secs(30));
        tokio::pin!(waiting);
        let day = Duration::from_secs(86_400);
        assert!(timeout(day, &mut waiting).await.is_err(), "nothing failed");
        offline.send_replace(dirs(&[500]));
        tokio::select! {
            () = &mut waiting => panic!("the timeout has not elapsed"),
            () = sleep(Duration::from_secs(20)) => {}
        }
        report.send_replace(dirs(&[500]));
        assert!(timeout(day, &mut waiting).await.is_err(), "the failure was reported");
        offline.send_replace(dirs(&[500, 600]));
        let started = Instant::now();
        waiting.await;
        assert_eq!(started.elapsed(), Duration::from_secs(30));
    }
}
