//! Members of one consumer group, each with its own connection, all driven by one thread.
//!
//! Each member joins, heartbeats and applies its assignment, as a consumer does between polls, but reads no
//! records. The group is *stable* when all members are in the same generation or member epoch, each has
//! partitions, and all partitions are assigned. A thread per member would use more CPU than the broker, with
//! which it shares the machine.

mod classic;
mod connection;
mod consumer;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, Semaphore};
use tokio::task::LocalSet;

/// Heartbeat interval of classic members. KIP-848 members use the server's interval, which is set to the same
/// value on both brokers.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// Time limit for the group to become stable.
const STABLE_TIMEOUT: Duration = Duration::from_secs(240);
/// Backoff while the coordinator is not ready.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// Pause before disturbing a stable group. KIP-848 groups compute an assignment at most once per second
/// (KIP-1263), and that wait should not be measured.
const SETTLE: Duration = Duration::from_millis(1_500);

/// The group protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BenchGroupProtocol {
    /// JoinGroup, SyncGroup, Heartbeat.
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848).
    Consumer,
}

/// The configuration shared by all members.
#[derive(Clone, Debug)]
pub struct GroupSetup {
    pub port: u16,
    pub group: String,
    pub topic: String,
    pub partitions: i32,
}

/// A set of members. They run only while the caller waits for them, and are dropped without leaving the
/// group.
pub struct BenchGroup {
    runtime: Runtime,
    tasks: LocalSet,
    shared: Rc<GroupRuntime>,
}

/// State shared by the members and the caller.
struct GroupRuntime {
    setup: GroupSetup,
    connect_permits: Semaphore,
    tracker: RefCell<AssignmentTracker>,
    leaving: Cell<Option<usize>>,
    left_at: Cell<Option<Instant>>,
    failed: RefCell<Option<String>>,
    /// Signals that the group is stable or a member has failed.
    changed: Notify,
    /// Number of immediate heartbeats requested of all members.
    wakeups: Cell<u64>,
    /// Wakes members before their next heartbeat is due.
    wakeup: Notify,
}

/// The assignment state of all members.
#[derive(Debug)]
struct AssignmentTracker {
    /// Each member's epoch and partition count, or `None` if it has left.
    members: Vec<Option<MemberProgress>>,
    /// Number of members with partitions in each epoch.
    by_epoch: BTreeMap<i32, usize>,
    /// Number of members that have not left.
    present: usize,
    /// Number of assigned partitions.
    assigned: i32,
    /// The time of the last change.
    changed_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct MemberProgress {
    epoch: i32,
    partitions: i32,
}

impl BenchGroup {
    /// Creates `count` members, which all start once the caller waits.
    pub fn start(setup: GroupSetup, protocol: BenchGroupProtocol, count: usize) -> Result<Self> {
        let shared = Rc::new(GroupRuntime {
            setup,
            connect_permits: Semaphore::new(connection::CONNECTS_MAX),
            tracker: RefCell::new(AssignmentTracker::new(count)),
            leaving: Cell::default(),
            left_at: Cell::default(),
            failed: RefCell::default(),
            changed: Notify::new(),
            wakeups: Cell::default(),
            wakeup: Notify::new(),
        });
        let tasks = LocalSet::new();
        for index in 0..count {
            let shared = shared.clone();
            tasks.spawn_local(async move {
                let result = match protocol {
                    BenchGroupProtocol::Classic => classic::run(&shared, index).await,
                    BenchGroupProtocol::Consumer => consumer::run(&shared, index).await,
                };
                if let Err(error) = result {
                    shared.fail(format!("member {index}: {error:#}"));
                }
            });
        }
        Ok(Self { runtime: Builder::new_current_thread().enable_all().build()?, tasks, shared })
    }

    /// Waits until the group is stable in an epoch after `after`. Returns that epoch and the time at which it
    /// became stable.
    pub fn await_stable(&self, after: i32) -> Result<(i32, Instant)> {
        let stable = async { tokio::time::timeout(STABLE_TIMEOUT, self.shared.stable(after)).await };
        let Ok(stable) = self.tasks.block_on(&self.runtime, stable) else {
            bail!(
                "the group is not stable after {STABLE_TIMEOUT:?}: {:?}",
                self.shared.tracker.borrow().by_epoch
            );
        };
        stable
    }

    /// Makes one member leave, and returns the time until the group is stable again.
    pub fn remove_one(&self, epoch: i32) -> Result<Duration> {
        self.tasks.block_on(&self.runtime, async { tokio::time::sleep(SETTLE).await });
        self.shared.leaving.set(Some(0));
        let (_, stable) = self.await_stable(epoch)?;
        let left = self.shared.left_at.get().context("the member did not leave")?;
        Ok(stable.saturating_duration_since(left))
    }
}

impl AssignmentTracker {
    fn new(count: usize) -> Self {
        let members = vec![Some(MemberProgress::default()); count];
        Self { members, by_epoch: BTreeMap::new(), present: count, assigned: 0, changed_at: None }
    }

    /// Records a member's state, which is `None` if it has left.
    fn update(&mut self, index: usize, progress: Option<MemberProgress>) {
        let before = std::mem::replace(&mut self.members[index], progress);
        if before == progress {
            return;
        }
        self.changed_at = Some(Instant::now());
        if let Some(before) = before {
            self.present -= 1;
            self.assigned -= before.partitions;
            if before.partitions > 0 {
                let count = self.by_epoch.get_mut(&before.epoch).expect("the member was counted");
                *count -= 1;
                self.by_epoch.retain(|_, count| *count > 0);
            }
        }
        if let Some(now) = progress {
            self.present += 1;
            self.assigned += now.partitions;
            if now.partitions > 0 {
                *self.by_epoch.entry(now.epoch).or_default() += 1;
            }
        }
    }

    /// Returns the epoch and the time of the last change, if the group is stable in an epoch after `after`.
    fn stable(&self, partitions: i32, after: i32) -> Option<(i32, Instant)> {
        let (&epoch, &with_partitions) = self.by_epoch.first_key_value()?;
        let is_stable = epoch > after && with_partitions == self.present && self.assigned == partitions;
        self.changed_at.filter(|_| is_stable).map(|since| (epoch, since))
    }
}

impl GroupRuntime {
    async fn stable(&self, after: i32) -> Result<(i32, Instant)> {
        loop {
            if let Some(failed) = self.failed.borrow().as_ref() {
                bail!("{failed}");
            }
            if let Some(stable) = self.tracker.borrow().stable(self.setup.partitions, after) {
                return Ok(stable);
            }
            self.changed.notified().await;
        }
    }

    fn update(&self, index: usize, epoch: i32, partitions: i32) {
        let mut tracker = self.tracker.borrow_mut();
        tracker.update(index, Some(MemberProgress { epoch, partitions }));
        if tracker.stable(self.setup.partitions, 0).is_some() {
            self.changed.notify_one();
        }
    }

    fn leave(&self, index: usize) {
        self.tracker.borrow_mut().update(index, None);
        self.left_at.set(Some(Instant::now()));
    }

    fn fail(&self, message: String) {
        self.failed.borrow_mut().get_or_insert(message);
        self.changed.notify_one();
    }

    fn is_to_leave(&self, index: usize) -> bool {
        self.leaving.get() == Some(index)
    }

    /// Waits until the next heartbeat is due, or until a new call to heartbeat immediately.
    async fn pause(&self, seen_wakeups: &mut u64, interval: Duration) {
        if *seen_wakeups == self.wakeups.get() {
            // A timeout and a wakeup are handled alike.
            let _ = tokio::time::timeout(interval, self.wakeup.notified()).await;
        }
        *seen_wakeups = self.wakeups.get();
    }

    /// Makes all members heartbeat immediately after one has left, so that the measurement covers the
    /// server's work and not the heartbeat interval.
    fn wake_all(&self) {
        self.wakeups.update(|wakeups| wakeups + 1);
        self.wakeup.notify_waiters();
    }
}

/// Whether an error only means that the coordinator is not ready yet.
fn is_transient(code: i16) -> bool {
    use model::ErrorCode as Code;
    let code = Code::from_code(code);
    matches!(code, Code::CoordinatorLoadInProgress | Code::CoordinatorNotAvailable | Code::NotCoordinator)
}

#[cfg(test)]
mod tests {
    use super::{AssignmentTracker, MemberProgress};

    #[test]
    fn a_group_is_stable_when_all_members_are_in_one_epoch_and_all_partitions_are_assigned() {
        let check = |states: &[(i32, i32)], stable: Option<i32>| {
            let mut tracker = AssignmentTracker::new(states.len() + 1);
            for (index, &(epoch, partitions)) in states.iter().enumerate() {
                // Each member had a different state before.
                tracker.update(index, Some(MemberProgress { epoch: 1, partitions: 2 }));
                tracker.update(index, Some(MemberProgress { epoch, partitions }));
            }
            assert_eq!(tracker.stable(3, 0), None, "{states:?} and one that has not joined");
            tracker.update(states.len(), None);
            let entry = |after| tracker.stable(3, after).map(|(epoch, _)| epoch);
            assert_eq!((entry(0), entry(4)), (stable, None), "{states:?} and one that left");
        };
        check(&[(4, 2), (4, 1)], Some(4));
        check(&[(4, 2), (3, 1)], None);
        check(&[(4, 3), (4, 0)], None);
        check(&[(4, 1), (4, 1)], None);
        check(&[(0, 2), (0, 1)], None);
    }
}
