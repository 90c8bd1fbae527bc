//! Timers that can be postponed without updating the queue.
//!
//! Heartbeats postpone session timeouts thousands of times per second. A timer therefore keeps its queue
//! entry when its deadline moves later, and is queued again when that entry fires early.

use std::sync::Arc;

use imbl::OrdSet;
use model::Millis;
use wire::messages::StrBytes;

/// Identifies a timer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimerKey {
    /// A classic group's wait for JoinGroup or SyncGroup requests, or a streams group's initial rebalance
    /// delay.
    Rebalance(Arc<str>),
    /// A member's session, or the expiration of a pending member ID.
    Session(Arc<str>, StrBytes),
    /// The deadline for a member to revoke partitions or tasks.
    Revocation(Arc<str>, StrBytes),
    /// The deadline for a classic member of a consumer group to rejoin.
    Join(Arc<str>, StrBytes),
    /// The deadline for a classic member of a consumer group to send SyncGroup.
    Sync(Arc<str>, StrBytes),
    /// The share coordinator returned a result.
    StateOpResult,
    /// The scan for offsets of deleted topics.
    DeletedTopics,
    /// The scan for expired offsets, with the last group scanned.
    OffsetExpiration(Option<Arc<str>>),
}

/// The timer queue of a shard.
#[derive(Clone, Debug, Default)]
pub struct TimerQueue {
    queue: OrdSet<(Millis, TimerKey)>,
}

/// A deadline, stored with the state that it belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timer {
    due: Option<Millis>,
    /// The time of the timer's queue entry, which is never later than `due`.
    queued: Option<Millis>,
}

impl TimerQueue {
    /// Returns the time of the first entry. It may be earlier than any deadline, but never later.
    pub fn next(&self) -> Option<Millis> {
        self.queue.get_min().map(|(at, _)| *at)
    }

    /// Removes and returns the first entry, if it is due.
    pub fn pop(&mut self, now: Millis) -> Option<(Millis, TimerKey)> {
        let first = self.queue.get_min().filter(|(at, _)| *at <= now)?.clone();
        self.queue.remove(&first);
        Some(first)
    }

    /// Queues an entry that cannot be postponed.
    pub fn push(&mut self, at: Millis, key: TimerKey) {
        self.queue.insert((at, key));
    }
}

impl Timer {
    /// Sets the deadline, replacing any earlier one.
    pub fn set(&mut self, due: Millis, timers: &mut TimerQueue, key: impl FnOnce() -> TimerKey) {
        self.due = Some(due);
        if self.queued.is_none_or(|queued| queued > due) {
            self.queued = Some(due);
            timers.push(due, key());
        }
    }

    /// Returns the deadline.
    pub fn due(&self) -> Option<Millis> {
        self.due
    }

    /// Whether the timer has a deadline.
    pub fn is_set(&self) -> bool {
        self.due.is_some()
    }

    /// Cancels the timer.
    pub fn clear(&mut self) {
        self.due = None;
    }

    /// Handles the queue entry for time `at`. Returns whether the timer expired, and queues it again if it
    /// was postponed.
    pub fn fire(&mut self, at: Millis, now: Millis, timers: &mut TimerQueue, key: TimerKey) -> bool {
        if self.queued != Some(at) {
            return false;
        }
        self.queued = None;
        match self.due {
            Some(due) if due <= now => {
                self.due = None;
                true
            }
            Some(due) => {
                self.set(due, timers, || key);
                false
            }
            None => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> TimerKey {
        TimerKey::Rebalance("g".into())
    }

    /// Sets a timer to each time in order (0 cancels it), and checks when it fires.
    fn check(times: &[u64], expected: Option<u64>) {
        let (mut timers, mut timer) = (TimerQueue::default(), Timer::default());
        for &time in times {
            match time {
                0 => timer.clear(),
                time => timer.set(Millis::new(time), &mut timers, key),
            }
        }
        let mut fired_at = None;
        while let Some(now) = timers.next() {
            let (at, key) = timers.pop(now).expect("the entry is due");
            if timer.fire(at, now, &mut timers, key) {
                assert_eq!(fired_at.replace(now.get()), None, "the timer fires only once");
            }
        }
        assert_eq!(fired_at, expected);
    }

    #[test]
    fn timer_fires_at_its_last_deadline() {
        check(&[5], Some(5));
        check(&[5, 9, 12], Some(12));
        check(&[9, 5], Some(5));
        check(&[9, 5, 20], Some(20));
        check(&[9, 0], None);
        check(&[9, 0, 3], Some(3));
        check(&[9, 0, 30], Some(30));
    }
}
