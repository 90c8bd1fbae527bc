//! One partition in the hands of one share group.
//!
//! ```text
//!          done with      in the group's hands              never delivered
//!   log   -----------|===================================|------------------>
//!                  start   available, acquired, final   end
//! ```
//!
//! The start moves on once the records behind it are final; the end when new records are
//! acquired. Time and limits come with each call, for both change.
//!
//! No record is ever in two hands, and none that is final comes back.

mod acknowledge;
mod acquire;
mod bury;
mod keep;
#[cfg(test)]
mod tests;

use std::ops::Range;

use model::{Millis, Mutant, Offset};

pub use self::acknowledge::{Refused, Said, Verdict};
pub use self::acquire::{Acquired, Pick, Read};
pub use self::bury::Dead;
pub use self::keep::{Change, Kept, LoadError, Round};
use crate::runs::{Cause, Fate, Lock, Past, Runs, State};

/// What a group is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `share.partition.max.record.locks`: so many records may be between start and end.
    pub records_max: i64,
    /// `share.delivery.count.limit`: a record is given up after so many deliveries.
    pub deliveries_max: i16,
    /// `errors.deadletterqueue.topic.name`: records that are given up go there first.
    pub has_dead_letters: bool,
}

impl Limits {
    /// What becomes of a record that nobody is to get any more.
    fn given_up(&self, cause: Cause) -> Fate {
        if self.has_dead_letters { Fate::Archiving(cause) } else { Fate::Archived }
    }

    /// How many of these records may not be delivered any more.
    fn used_up(&self, range: &Range<Offset>, deliveries: i16) -> i64 {
        if deliveries < self.deliveries_max { 0 } else { range.end.since(range.start) }
    }
}

/// A partition, as far as a group has come with it.
#[derive(Clone, Debug)]
pub struct SharePartition {
    runs: Runs,
    /// No record before it is available.
    available_from: Offset,
    /// No lock ends before.
    first_expiry: Option<Millis>,
    /// Changes that nobody waits for, to go with the next ones.
    unsaid: Vec<Range<Offset>>,
    /// The part of `unsaid` that the write in flight carries; it is queued again if that write fails.
    writing: Vec<Range<Offset>>,
    /// When `unsaid` is written again after a failed write.
    retry_at: Option<Millis>,
    /// There is a change to be kept.
    has_news: bool,
    /// The number of the next change.
    round: Round,
    /// A change is on its way.
    is_keeping: bool,
    /// There may be records for a dead-letter queue.
    has_dead: bool,
    counts: Counts,
}

/// What befell records since it was last asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Readers had them for too long.
    pub timed_out: i64,
    /// They were delivered as often as they may be, and nobody had done with them.
    pub used_up: i64,
}

impl SharePartition {
    /// Everything before is done with.
    pub fn start(&self) -> Offset {
        self.runs.start()
    }

    /// Nobody got a record from here on.
    pub fn end(&self) -> Offset {
        self.runs.end()
    }

    /// How many records are acquired, or were.
    pub fn in_flight(&self) -> i64 {
        self.end().since(self.start())
    }

    /// Where to read for the next reader; `None` while all is in somebody's hands and there may be no more.
    pub fn next(&mut self, limits: &Limits) -> Option<Offset> {
        let rest = self.available_from..self.end();
        let found = self.runs.over(rest).find(|(_, past)| past.state == State::Available);
        let found = found.map(|(range, _)| range.start);
        self.available_from = found.unwrap_or(self.end());
        found.or_else(|| (self.in_flight() < limits.records_max).then_some(self.end()))
    }

    /// When [`SharePartition::expire`] has something to do.
    pub fn next_expiry(&self) -> Option<Millis> {
        self.first_expiry.into_iter().chain(self.retry_at).min()
    }

    /// Takes back what was acquired for too long, and retries a failed write. True if it did either.
    pub fn expire(&mut self, now: Millis, limits: &Limits) -> bool {
        let retries = self.retry_at.take_if(|at| *at <= now).is_some();
        self.has_news |= retries;
        if self.first_expiry.is_none_or(|first| now < first) {
            return retries;
        }
        let count = self.unlock(|lock| lock.until <= now, limits);
        self.counts.timed_out += count;
        retries || count > 0
    }

    /// Releases the records of a member whose share session has ended. Returns the round that persists their delivery
    /// counts, or `None` if the member had no records.
    ///
    /// The delivery counts, as in Kafka: the record may be the reason why the consumer is gone.
    pub fn release(&mut self, by: &str, limits: &Limits) -> Option<Round> {
        let is_own = |lock: &Lock| *lock.by == *by || Mutant::SharedRecordsConfused.is_planted();
        if Mutant::ShareDeliveryUncounted.is_planted() {
            self.runs.change(self.start()..self.end(), |past| {
                let is_own = matches!(&past.state, State::Acquired(lock) if is_own(lock));
                is_own.then(|| Past { deliveries: past.deliveries - 1, ..past.clone() })
            });
        }
        (self.unlock(is_own, limits) > 0).then_some(self.round)
    }

    /// Releases all acquired records, because the group has no share session left.
    pub fn release_all(&mut self, limits: &Limits) {
        self.unlock(|_| true, limits);
    }

    /// Ends the matching locks and queues the new states to be persisted. Returns the number of records.
    fn unlock(&mut self, matches: impl Fn(&Lock) -> bool, limits: &Limits) -> i64 {
        let is_due = |past: &Past| matches!(&past.state, State::Acquired(lock) if matches(lock));
        let parts = self.runs.all().filter(|(_, past)| is_due(past));
        let parts: Vec<_> = parts.map(|(range, past)| (range, past.deliveries)).collect();
        let mut count = 0;
        for (part, deliveries) in parts {
            count += part.end.since(part.start);
            self.counts.used_up += limits.used_up(&part, deliveries);
            self.runs.change(part.clone(), |past| Some(given_back(past.deliveries, limits)));
            self.has_dead |= limits.has_dead_letters;
            self.available_from = self.available_from.min(part.start);
            self.unsaid.push(part);
        }
        let locks = self.runs.all().filter_map(|(_, past)| match &past.state {
            State::Acquired(lock) => Some(lock.until),
            _ => None,
        });
        self.first_expiry = locks.min();
        self.has_news |= count > 0;
        self.advance();
        count
    }

    /// The log begins later now: what was before is gone for everybody.
    pub fn log_starts_at(&mut self, start: Offset) {
        self.runs.forget_before(start);
        self.advance();
    }

    /// What befell records since this was asked last.
    pub fn take_counts(&mut self) -> Counts {
        std::mem::take(&mut self.counts)
    }

    /// Moves the start over what is final.
    fn advance(&mut self) {
        let first = self.runs.all().find(|(_, past)| !past.state.is_final()).map(|(range, _)| range.start);
        self.runs.forget_before(first.unwrap_or(self.end()));
        self.available_from = self.available_from.max(self.start());
        self.check();
    }

    /// What holds between any two steps.
    fn check(&self) {
        assert!(self.start() <= self.end(), "the start passed the end");
        assert!(self.available_from <= self.end(), "records are available that nobody ever got");
        let first = self.runs.all().next();
        assert!(
            first.is_none_or(|(_, past)| !past.state.is_final()),
            "the start rests before a final record"
        );
        assert!(
            self.unsaid.is_empty() || self.has_news || self.retry_at.is_some(),
            "a delivery count is never persisted"
        );
        #[cfg(test)]
        self.check_all();
    }

    /// What holds of every run.
    #[cfg(test)]
    fn check_all(&self) {
        self.runs.check();
        for (range, past) in self.runs.all() {
            match &past.state {
                State::Available => {
                    assert!(self.available_from <= range.start, "an available record is hidden")
                }
                State::Acquired(lock) => {
                    assert!(self.first_expiry.is_some_and(|first| first <= lock.until), "a lock never ends");
                    assert!(past.deliveries > 0, "a record was acquired and never delivered");
                }
                State::Said(..) => assert!(self.has_news, "what was said of a record is never kept"),
                State::Keeping(..) => {
                    assert!(self.is_keeping, "nobody hears whether a record's fate is kept")
                }
                State::Dead(_) => assert!(self.has_dead, "no dead-letter queue hears of a record"),
                State::Leaving(_) | State::Acknowledged | State::Archived => {}
            }
        }
    }
}

/// A record that somebody had and another one may have, if it was not delivered too often.
fn given_back(deliveries: i16, limits: &Limits) -> Past {
    let is_used_up = deliveries >= limits.deliveries_max;
    let state = if is_used_up { limits.given_up(Cause::UsedUp).into() } else { State::Available };
    Past { state, deliveries }
}
