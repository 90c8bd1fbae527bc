//! Wakes requests that wait for a partition's progress, like Kafka's purgatory.
//!
//! A waiter may wait for many partitions at once. Each partition holds it weakly and wakes it on an append, a
//! higher high watermark or a role change. The request then rechecks its condition, so a spurious wakeup is
//! harmless and only a missed one is a bug. Two wakeups are skipped because they would be spurious for every
//! batch: an append that commits nothing does not wake waiters for commits, and a commit without an append does
//! not wake waiters for appends.

use std::sync::{Arc, PoisonError, Weak};

use locks::Mutex;
use tokio::sync::Notify;

/// One waiting request.
#[derive(Debug, Default)]
pub struct Waiter {
    woken: Notify,
}

impl Waiter {
    /// Creates a waiter, to be registered with each partition that it waits for.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Waits for progress of any registered partition. Returns at once if there was progress since the last
    /// call.
    pub async fn progress(&self) {
        self.woken.notified().await;
    }
}

/// The kind of progress that wakes a waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WakeOn {
    /// Any progress.
    Any,
    /// Any progress except commits that append nothing.
    Appends,
    /// Any progress except appends that commit nothing.
    Commits,
}

/// Shorter lists are not swept for dropped waiters.
const SWEEP_MIN: usize = 32;

/// The waiters of one partition. Allocates nothing while there are none.
#[derive(Debug, Default)]
pub struct Waiters {
    waiting: Mutex<WaiterLists>,
}

#[derive(Debug, Default)]
struct WaiterLists {
    list: Vec<(Weak<Waiter>, WakeOn)>,
    /// Subscribers, which stay registered after a wakeup.
    subscribers: Vec<(Weak<Waiter>, WakeOn)>,
    /// The length that triggers the next sweep: twice the live count at the last one.
    sweep_at: usize,
}

impl Waiters {
    /// Wakes `waiter` at the next progress. Register before checking the state, or progress in between is
    /// missed.
    pub fn register(&self, waiter: &Arc<Waiter>, wake_on: WakeOn) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        if waiting.list.len() >= waiting.sweep_at.max(SWEEP_MIN) {
            waiting.list.retain(|(weak, _)| weak.strong_count() > 0);
            waiting.sweep_at = waiting.list.len() * 2;
        }
        waiting.list.push((Arc::downgrade(waiter), wake_on));
    }

    /// Wakes `waiter` at every progress until it is dropped, so that a fetch session with thousands of
    /// partitions registers only once.
    pub fn subscribe(&self, waiter: &Arc<Waiter>, wake_on: WakeOn) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        // The list is short: one entry per session with this partition, plus those that ended since the last
        // wakeup.
        waiting.subscribers.retain(|(weak, _)| weak.strong_count() > 0);
        waiting.subscribers.push((Arc::downgrade(waiter), wake_on));
    }

    /// Wakes all waiters.
    pub fn wake(&self) {
        self.wake_except(None, None);
    }

    /// Wakes all waiters except those of the kind `skipped`, and the subscriber that caused the progress.
    pub fn wake_except(&self, skipped: Option<WakeOn>, own: Option<&Arc<Waiter>>) {
        let is_own = |it: &Arc<Waiter>| own.is_some_and(|own| Arc::ptr_eq(own, it));
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.subscribers.retain(|(weak, wake_on)| {
            if Some(*wake_on) == skipped {
                return true;
            }
            let weak = weak.upgrade();
            weak.iter().filter(|it| !is_own(it)).for_each(|it| it.woken.notify_one());
            weak.is_some()
        });
        if waiting.list.is_empty() {
            return;
        }
        // Waking a task on another thread takes a system call, so most are woken outside the lock.
        let woken = match waiting.list.iter().any(|(_, wake_on)| Some(*wake_on) == skipped) {
            true => waiting.list.extract_if(.., |(_, wake_on)| Some(*wake_on) != skipped).collect(),
            false => std::mem::take(&mut waiting.list),
        };
        drop(waiting);
        for waiter in woken.iter().filter_map(|(weak, _)| weak.upgrade()) {
            waiter.woken.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::{Waiter, Waiters, WakeOn};

    async fn is_woken(waiter: &Waiter) -> bool {
        tokio::time::timeout(Duration::from_millis(1), waiter.progress()).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn progress_wakes_registered_waiters_once() {
        let (waiters, waiter) = (Waiters::default(), Waiter::new());
        waiters.register(&waiter, WakeOn::Appends);
        assert!(!is_woken(&waiter).await);
        waiters.wake();
        assert!(is_woken(&waiter).await);
        waiters.wake();
        assert!(!is_woken(&waiter).await, "a registration lasts for one wakeup");
    }

    #[tokio::test(start_paused = true)]
    async fn progress_between_the_check_and_the_wait_is_not_missed() {
        let (waiters, waiter) = (Waiters::default(), Waiter::new());
        waiters.register(&waiter, WakeOn::Appends);
        waiters.wake();
        assert!(is_woken(&waiter).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_subscriber_is_woken_repeatedly_until_dropped() {
        let (waiters, waiter) = (Waiters::default(), Waiter::new());
        waiters.subscribe(&waiter, WakeOn::Appends);
        for _ in 0..3 {
            waiters.wake();
            assert!(is_woken(&waiter).await);
        }
        drop(waiter);
        waiters.wake();
        assert!(waiters.waiting.lock().expect("no panic").subscribers.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn the_subscriber_that_caused_progress_is_not_woken() {
        let waiters = Waiters::default();
        let (own, other) = (Waiter::new(), Waiter::new());
        waiters.subscribe(&own, WakeOn::Commits);
        waiters.subscribe(&other, WakeOn::Commits);
        waiters.wake_except(None, Some(&own));
        assert!(is_woken(&other).await && !is_woken(&own).await);
        waiters.wake();
        assert!(is_woken(&own).await);
    }

    #[tokio::test(start_paused = true)]
    async fn an_append_wakes_only_the_waiters_for_appends() {
        let waiters = Waiters::default();
        let both = |wake_on| {
            let (once, subscribers) = (Waiter::new(), Waiter::new());
            waiters.register(&once, wake_on);
            waiters.subscribe(&subscribers, wake_on);
            [once, subscribers]
        };
        let (readers, followers) = (both(WakeOn::Commits), both(WakeOn::Appends));
        waiters.wake_except(Some(WakeOn::Commits), None);
        for (reader, follower) in readers.iter().zip(&followers) {
            assert!(is_woken(follower).await && !is_woken(reader).await);
        }
        waiters.wake();
        assert!(is_woken(&readers[0]).await && is_woken(&readers[1]).await);
        assert!(!is_woken(&followers[0]).await, "a registration lasts for one wakeup");
        assert!(is_woken(&followers[1]).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_wakes_all_but_the_waiters_for_appends() {
        let waiters = Waiters::default();
        let all = [WakeOn::Any, WakeOn::Commits, WakeOn::Appends].map(|wake_on| (Waiter::new(), wake_on));
        all.iter().for_each(|(waiter, wake_on)| waiters.register(waiter, *wake_on));
        waiters.wake_except(Some(WakeOn::Appends), None);
        for (waiter, wake_on) in &all {
            assert_eq!(is_woken(waiter).await, *wake_on != WakeOn::Appends, "{wake_on:?}");
        }
        waiters.wake_except(Some(WakeOn::Commits), None);
        assert!(is_woken(&all[2].0).await, "a skipped waiter stays registered");
    }

    #[test]
    fn dropped_waiters_are_swept() {
        let (waiters, live) = (Waiters::default(), Waiter::new());
        waiters.register(&live, WakeOn::Appends);
        for _ in 0..10_000 {
            waiters.register(&Waiter::new(), WakeOn::Commits);
        }
        let count = waiters.waiting.lock().expect("no panic").list.len();
        assert!(count <= 2 * super::SWEEP_MIN, "{count} dropped waiters remain");
        assert_eq!(Arc::weak_count(&live), 1);
    }
}
