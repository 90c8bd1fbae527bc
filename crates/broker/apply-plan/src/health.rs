//! Decides from a broker's progress whether it is degraded.
//!
//! Once a second, the broker notes which activities had work and completed none of it: the probe of each directory, the
//! fetch of the metadata log, and the applier. The amount of pending work does not matter. Checks are counted instead of
//! time, so a paused process blames nothing when it resumes.
//!
//! ```text
//!   healthy --10 checks without progress--> degraded --5 more--> wants its demotion
//!      ^-------------------15 checks after the stall ends-------------------+
//! ```
//!
//! A blocked connection thread takes the same path sooner, because clients and followers wait for it.
//!
//! A broker is degraded before and after it wants its demotion. So if the brokers share a cause, the controller knows
//! that most of them are degraded, and demotes neither the first nor the last.

use std::time::Duration;

use crate::slow_disk::DiskSpeed;

/// The time from which a blocked connection thread counts as a wait. Load delays a write to the page cache far less than a sync.
pub const BLOCKED_MIN: Duration = Duration::from_secs(3);
/// Consecutive checks with a blocked thread that make a stall.
const BLOCKED_CHECKS: u32 = 2;
/// Consecutive checks with a blocked thread before a demotion.
const BLOCKED_DEMOTION_CHECKS: u32 = 4;
/// Consecutive checks without progress that load does not explain.
const HUNG_CHECKS: u32 = 20;
/// Checks that a broker gets after a stall to learn of its demotion.
const CATCH_UP_CHECKS: u32 = 3;
/// Consecutive checks without progress that make a stall. Healthy nodes have stalled for 3 s, and syncs take longer.
const STALLED_CHECKS: u32 = 10;
/// Consecutive checks without progress before a demotion.
const DEMOTION_CHECKS: u32 = 15;
/// Checks for which a broker stays degraded after a stall. It learns meanwhile what has changed.
const RECOVERY_CHECKS: u32 = 15;
/// Checks without a follower's fetch after which the followers are presumed to have another leader.
const UNFOLLOWED_CHECKS: u32 = 3;
/// The disconnects in one stall. The first may precede a late demotion, but each retry of a client can block another thread.
const DISCONNECTS_MAX: u32 = 3;

/// The activities that had work and made no progress since the last check.
#[derive(Clone, Debug, Default)]
pub struct Waits {
    /// The probe of each log directory, and then that of a separate metadata directory.
    pub dirs: Vec<bool>,
    /// The speed of each log directory.
    pub speeds: Vec<DiskSpeed>,
    /// The fetch of the metadata log.
    pub fetch: bool,
    /// The applier.
    pub applier: bool,
    /// Whether a connection thread has been blocked for [`BLOCKED_MIN`].
    pub threads: bool,
    /// Whether no follower has fetched from this broker.
    pub followers: bool,
}

/// The first cause of a degradation. A directory is an index of [`Waits::dirs`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DegradedCause {
    /// A directory's IO does not complete.
    HungDir(usize),
    /// A connection thread is blocked, although the probes complete.
    ThreadBlocked,
    /// The metadata log does not advance, although the controller's has.
    FetchStalled,
    /// The applier makes no progress.
    ApplierStalled,
    /// A log directory's writes are slow, or were recently.
    SlowDir(usize),
}

/// The state of a degraded broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Degradation {
    /// The cause.
    pub cause: DegradedCause,
    /// The affected log directories. Without metadata, those are all of them.
    pub dirs: Vec<usize>,
    /// Whether other brokers should take over now.
    pub wants_demotion: bool,
    /// Whether a blocked thread is a reason for that.
    pub is_blocked: bool,
    /// Whether the stall has lasted too long for load to explain it.
    pub is_hung: bool,
    /// Whether it may have been demoted without learning of it.
    pub may_be_deposed: bool,
    /// Whether it cannot learn of new leaders, and its followers seem to have some.
    pub is_replaced: bool,
    /// Whether the metadata that it gives to clients has stopped too.
    pub is_image_stalled: bool,
}

/// The recent progress of one broker.
#[derive(Debug)]
pub struct ProgressHistory {
    log_dirs: usize,
    metadata_dir: usize,
    dirs: Vec<Activity>,
    fetch: Activity,
    applier: Activity,
    threads: Activity,
    followers: Activity,
    /// The remaining checks for which it may not know of its demotion.
    catch_up_checks: u32,
}

/// Decides when a broker disconnects its clients, whose requests may be blocked, so that they retry at the new leaders.
#[derive(Debug, Default)]
pub struct ClientDisconnects {
    was_replaced: bool,
    count: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct Activity {
    /// One bit for each of the last 64 checks, set for a wait. The lowest is the latest.
    waits: u64,
    /// The remaining checks for which it counts as stalled.
    recovery_checks: u32,
}

impl DegradedCause {
    /// Whether the broker may have missed changes. A slow one has not, and must keep freeing disk space.
    pub fn is_stall(self) -> bool {
        !matches!(self, Self::SlowDir(_))
    }
}

impl ProgressHistory {
    /// Creates the history of a healthy broker. A separate metadata directory has the index `log_dirs`.
    pub fn new(log_dirs: usize, metadata_dir: usize) -> Self {
        assert!(metadata_dir <= log_dirs, "the metadata directory is probed");
        let idle = Activity::default();
        let dirs = vec![idle; log_dirs.max(metadata_dir + 1)];
        Self {
            log_dirs,
            metadata_dir,
            dirs,
            fetch: idle,
            applier: idle,
            threads: idle,
            followers: idle,
            catch_up_checks: 0,
        }
    }

    /// Adds a check. Returns `None` if the broker is healthy.
    pub fn check(&mut self, waits: &Waits) -> Option<Degradation> {
        assert_eq!(waits.dirs.len(), self.dirs.len(), "every directory is checked");
        assert_eq!(waits.speeds.len(), self.log_dirs, "every log directory has a speed");
        self.threads.add(waits.threads, BLOCKED_CHECKS);
        // A probe that waits beside a blocked thread names the disk.
        let dir_checks =
            if self.threads.has_waited(BLOCKED_CHECKS) { BLOCKED_CHECKS } else { STALLED_CHECKS };
        for (dir, has_waited) in self.dirs.iter_mut().zip(&waits.dirs) {
            dir.add(*has_waited, dir_checks);
        }
        self.fetch.add(waits.fetch, STALLED_CHECKS);
        self.applier.add(waits.applier, STALLED_CHECKS);
        self.followers.add(waits.followers, STALLED_CHECKS);
        self.catch_up_checks = self.catch_up_checks.saturating_sub(1);

        let cause = self.cause(&waits.speeds)?;
        let (log_dirs, metadata_dir) = (&self.dirs[..self.log_dirs], self.dirs[self.metadata_dir]);
        // A blocked thread holds a partition lock, for which the applier will wait.
        let metadata = [metadata_dir, self.fetch, self.applier, self.threads];
        let lacks_metadata = metadata.iter().any(Activity::is_stalled);
        let is_affected = |dir: &usize| {
            lacks_metadata || log_dirs[*dir].is_stalled() || waits.speeds[*dir] != DiskSpeed::Normal
        };
        let has_waited = |checks| log_dirs.iter().chain(&metadata).any(|it| it.has_waited(checks));
        let is_blocked = self.threads.has_waited(BLOCKED_DEMOTION_CHECKS);
        let wants_demotion =
            is_blocked || has_waited(DEMOTION_CHECKS) || waits.speeds.contains(&DiskSpeed::Outlier);
        if wants_demotion && lacks_metadata {
            self.catch_up_checks = CATCH_UP_CHECKS;
        }
        // Clients are sent away only once, so that must follow the demotion.
        let misses_changes = self.threads.has_waited(BLOCKED_DEMOTION_CHECKS + 1)
            || metadata.iter().any(|it| it.has_waited(STALLED_CHECKS));
        Some(Degradation {
            cause,
            dirs: (0..self.log_dirs).filter(is_affected).collect(),
            wants_demotion,
            is_blocked,
            is_hung: has_waited(HUNG_CHECKS),
            may_be_deposed: self.catch_up_checks > 0,
            is_replaced: misses_changes && self.followers.has_waited(UNFOLLOWED_CHECKS),
            is_image_stalled: metadata_dir.has_waited(dir_checks) || self.fetch.has_waited(STALLED_CHECKS),
        })
    }

    fn cause(&self, speeds: &[DiskSpeed]) -> Option<DegradedCause> {
        if let Some(dir) = self.dirs.iter().position(Activity::is_stalled) {
            Some(DegradedCause::HungDir(dir))
        } else if self.threads.is_stalled() {
            Some(DegradedCause::ThreadBlocked)
        } else if self.fetch.is_stalled() {
            Some(DegradedCause::FetchStalled)
        } else if self.applier.is_stalled() {
            Some(DegradedCause::ApplierStalled)
        } else {
            speeds.iter().position(|speed| *speed != DiskSpeed::Normal).map(DegradedCause::SlowDir)
        }
    }
}

impl ClientDisconnects {
    /// Adds the result of a check. Returns whether to disconnect now.
    pub fn check(&mut self, degradation: Option<&Degradation>) -> bool {
        let Some(stall) = degradation.filter(|it| it.cause.is_stall()) else {
            *self = Self::default();
            return false;
        };
        let is_due = stall.is_replaced && !self.was_replaced && self.count < DISCONNECTS_MAX;
        self.was_replaced = stall.is_replaced;
        self.count += u32::from(is_due);
        is_due
    }
}

impl Activity {
    fn add(&mut self, has_waited: bool, stalled_checks: u32) {
        self.waits = (self.waits << 1) | u64::from(has_waited);
        self.recovery_checks = if self.has_waited(stalled_checks) {
            RECOVERY_CHECKS
        } else {
            self.recovery_checks.saturating_sub(1)
        };
    }

    /// Whether it waited at each of the last `checks`.
    fn has_waited(&self, checks: u32) -> bool {
        self.waits.trailing_ones() >= checks
    }

    fn is_stalled(&self) -> bool {
        self.recovery_checks > 0
    }
}

#[cfg(test)]
mod tests {
    use super::{ClientDisconnects, Degradation, DiskSpeed, ProgressHistory, Waits};

    /// Each phase repeats a pattern of checks. A check names what waits: the log directories `0` and `1`, the metadata
    /// directory `m`, the fetch `f`, the applier `a`, a thread `t`, and `u` for no followers. Directory 0 may be slow `s`
    /// or an outlier `o`.
    fn state(phases: &[(&str, usize)]) -> Option<Degradation> {
        let (mut history, mut state) = (ProgressHistory::new(2, 2), None);
        for &(pattern, times) in phases {
            for names in std::iter::repeat_n(pattern, times).flat_map(str::split_whitespace) {
                let slow = if names.contains('s') { DiskSpeed::Slow } else { DiskSpeed::Normal };
                let speed = if names.contains('o') { DiskSpeed::Outlier } else { slow };
                state = history.check(&Waits {
                    speeds: vec![speed, DiskSpeed::Normal],
                    dirs: ['0', '1', 'm'].map(|dir| names.contains(dir)).to_vec(),
                    fetch: names.contains('f'),
                    applier: names.contains('a'),
                    threads: names.contains('t'),
                    followers: names.contains('u'),
                });
            }
        }
        state
    }

    #[track_caller]
    fn check(phases: &[(&str, usize)], expected: &str) {
        let actual = state(phases).map_or("healthy".to_owned(), |it| {
            let demotion = if it.wants_demotion { " demote" } else { "" };
            let replaced = if it.is_replaced { " replaced" } else { "" };
            format!("{:?} {:?}{demotion}{replaced}", it.cause, it.dirs)
        });
        assert_eq!(actual, expected);
    }

    #[test]
    fn a_hung_directory_is_reported_before_and_after_its_demotion() {
        check(&[("1", 9)], "healthy");
        check(&[("1", 10)], "HungDir(1) [1]");
        check(&[("1", 15)], "HungDir(1) [1] demote");
        check(&[("1", 100), ("-", 14)], "HungDir(1) [1]");
        check(&[("1", 100), ("-", 15)], "healthy");
    }

    #[test]
    fn a_blocked_thread_demotes_every_replica_soon() {
        check(&[("- - 1 1t", 10)], "healthy");
        check(&[("1tu", 2)], "HungDir(1) [0, 1]");
        check(&[("1tu", 4)], "HungDir(1) [0, 1] demote");
        check(&[("tu", 5)], "ThreadBlocked [0, 1] demote replaced");
        check(&[("t", 5), ("-", 15)], "healthy");
    }

    #[test]
    fn a_broker_without_metadata_may_be_deposed_from_its_request_until_it_has_caught_up() {
        for (stalled, since, expected) in [(14, 0, false), (15, 0, true), (15, 2, true), (15, 3, false)] {
            assert_eq!(state(&[("m", stalled), ("-", since)]).map(|it| it.may_be_deposed), Some(expected));
        }
    }

    #[test]
    fn a_slow_disk_is_never_hung() {
        assert!(state(&[("o o 0o 0o 0o 0o 0o 0o", 20)]).is_some_and(|it| it.wants_demotion && !it.is_hung));
        assert!(state(&[("0", 20)]).is_some_and(|it| it.is_hung));
    }

    #[test]
    fn stalled_metadata_affects_every_directory() {
        check(&[("m", 15)], "HungDir(2) [0, 1] demote");
        check(&[("f", 15)], "FetchStalled [0, 1] demote");
        check(&[("a", 15)], "ApplierStalled [0, 1] demote");
        check(&[("1a", 15)], "HungDir(1) [0, 1] demote");
    }

    #[test]
    fn a_broker_is_replaced_only_without_metadata_and_followers() {
        check(&[("f", 15), ("fu", 3)], "FetchStalled [0, 1] demote replaced");
        check(&[("fu", 15), ("u", 1)], "FetchStalled [0, 1]");
        check(&[("1u", 15)], "HungDir(1) [1] demote");
    }

    #[test]
    fn clients_are_disconnected_when_the_broker_is_replaced_and_never_in_a_loop() {
        // At each check the broker is healthy `-`, stalled `s`, or also replaced `r`.
        for (checks, expected) in [("-ssss", 0), ("srrrrr", 1), ("rsrsrsrsrsr", 3), ("rsrsrsr-sr", 4)] {
            let mut disconnects = ClientDisconnects::default();
            let states = checks.chars().map(|check| match check {
                's' => state(&[("t", 5)]),
                'r' => state(&[("tu", 5)]),
                _ => None,
            });
            assert_eq!(states.filter(|it| disconnects.check(it.as_ref())).count(), expected, "{checks}");
        }
    }

    #[test]
    fn slow_progress_under_load_is_healthy() {
        check(&[("- af af af af af af af af af", 100)], "healthy");
        check(&[("- - 01m", 100)], "healthy");
        check(&[("0", 100), ("- - - - - - - - 0", 10)], "healthy");
    }

    #[test]
    fn a_slow_directory_affects_only_its_own_replicas() {
        check(&[("s", 1)], "SlowDir(0) [0]");
        check(&[("o", 1)], "SlowDir(0) [0] demote");
    }

    #[test]
    fn a_stall_takes_precedence_over_a_slow_directory() {
        assert!(state(&[("st", 2)]).is_some_and(|it| it.cause.is_stall()));
    }
}
