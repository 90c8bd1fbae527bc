//! What is kept of a share partition outside of its leader, and how the next leader goes on.
//!
//! One change is on its way at a time, with all that was said meanwhile in the next: changes
//! cannot overtake each other, and a busy partition needs few of them. A change says nothing
//! of the start but what was kept before: it may have been taken though nobody heard so, and
//! whoever keeps records forgets those before the start.
//!
//! Who has acquired what is never kept. So a record that is lost with its leader, delivered
//! and not spoken of, is delivered again.
//!
//! A failed write of acknowledgements is reported to the consumer. No consumer repeats the other changes (expired locks,
//! ended sessions), so they are written again until the coordinator has them.

use std::ops::Range;
use std::time::Duration;

use model::{Millis, Offset};

use super::{Counts, Limits, SharePartition};
use crate::runs::{Fate, Past, Runs, State};

/// Backoff after a failed write, so that a coordinator which fails at once is not retried in a tight loop.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Counts the changes of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Round(u64);

/// What is kept of neighbouring records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    /// Their offsets.
    pub range: Range<Offset>,
    /// What became of them.
    pub fate: Fate,
    /// How often they were delivered.
    pub deliveries: i16,
}

/// A change to be kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its number.
    pub round: Round,
    /// All before is done with.
    pub start: Offset,
    /// So many records behind the start are done with once it is kept.
    pub final_count: i64,
    /// What changed of those that are left.
    pub records: Vec<Kept>,
}

/// Why a partition cannot go on from what was kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("what is kept of the records from {0} on contradicts what is kept of those before")]
pub struct LoadError(pub Offset);

impl SharePartition {
    /// Goes on where the last leader was, in a log that reaches over `log`.
    ///
    /// What nobody kept anything of was not delivered, or not spoken of. A log that ends earlier than the group had
    /// come has lost records; what takes their offsets is new.
    pub fn load(start: Offset, records: &[Kept], log: Range<Offset>) -> Result<Self, LoadError> {
        let start = start.clamp(log.start, log.end);
        let mut runs = Runs::new(start);
        let mut last = None;
        for Kept { range, fate, deliveries } in records {
            if range.end <= range.start || last.is_some_and(|last| range.start < last) {
                return Err(LoadError(range.start));
            }
            last = Some(range.end);
            runs.push(range.start.min(log.end), Past::NEW);
            runs.push(range.end.min(log.end), Past { state: State::from(*fate), deliveries: *deliveries });
        }
        let mut loaded = Self {
            runs,
            available_from: start,
            first_expiry: None,
            unsaid: Vec::new(),
            writing: Vec::new(),
            retry_at: None,
            has_news: false,
            round: Round::default(),
            is_keeping: false,
            has_dead: true,
            counts: Counts::default(),
        };
        loaded.advance();
        Ok(loaded)
    }

    /// Whether all is kept that members said, and no dead-letter queue is to have anything.
    pub fn is_settled(&self) -> bool {
        let is_on_its_way = |past: &Past| matches!(past.state, State::Dead(_) | State::Leaving(_));
        let is_persisted = !self.is_keeping && !self.has_news && self.unsaid.is_empty();
        is_persisted && !self.runs.all().any(|(_, past)| is_on_its_way(past))
    }

    /// The next change to be kept, if there is one and none is on its way. Tell [`SharePartition::kept`] how it went.
    pub fn change(&mut self) -> Option<Change> {
        if self.is_keeping || !self.has_news {
            return None;
        }
        let mut change =
            Change { round: self.round, start: self.start(), final_count: 0, records: Vec::new() };
        let unsaid = united(std::mem::take(&mut self.unsaid));
        for (range, past) in self.runs.all() {
            if fate(past).is_final() {
                change.final_count += range.end.since(range.start);
            }
            if matches!(past.state, State::Said(..)) {
                change.put(range, past);
            } else {
                let news = unsaid.iter().map(|part| part.start.max(range.start)..part.end.min(range.end));
                news.filter(|part| part.start < part.end).for_each(|part| change.put(part, past));
            }
        }
        self.runs.change(self.start()..self.end(), |past| match &past.state {
            State::Said(fate, lock) => Some(Past { state: State::Keeping(*fate, lock.clone()), ..*past }),
            _ => None,
        });
        (self.has_news, self.is_keeping) = (false, true);
        (self.writing, self.retry_at) = (unsaid, None);
        self.round.0 += 1;
        self.check();
        Some(change)
    }

    /// The last change is kept; or it is not, and records are with their readers again for as long as they may.
    pub fn kept(&mut self, now: Millis, is_kept: bool, limits: &Limits) {
        assert!(self.is_keeping, "nothing was on its way");
        self.is_keeping = false;
        let written = std::mem::take(&mut self.writing);
        if !is_kept && !written.is_empty() {
            self.unsaid.extend(written);
            self.retry_at = Some(now.after(RETRY_BACKOFF));
        }
        let on_their_way = self.runs.all().filter_map(|(range, past)| match &past.state {
            State::Keeping(fate, lock) => Some((range, *fate, lock.clone())),
            _ => None,
        });
        let on_their_way: Vec<_> = on_their_way.collect();
        for (range, fate, lock) in on_their_way {
            let until = lock.until;
            let state = if is_kept { State::from(fate) } else { State::Acquired(lock) };
            match state {
                State::Available => self.available_from = self.available_from.min(range.start),
                State::Dead(_) => self.has_dead = true,
                _ => {}
            }
            if !is_kept {
                self.first_expiry = Some(self.first_expiry.map_or(until, |first| first.min(until)));
            }
            self.runs.change(range, |past| Some(Past { state: state.clone(), ..*past }));
        }
        self.expire(now, limits);
        self.advance();
    }
}

/// The same offsets in as few ranges as possible, in order.
fn united(mut ranges: Vec<Range<Offset>>) -> Vec<Range<Offset>> {
    ranges.sort_by_key(|range| range.start);
    let mut united: Vec<Range<Offset>> = Vec::with_capacity(ranges.len());
    for range in ranges {
        match united.last_mut().filter(|last| range.start <= last.end) {
            Some(last) => last.end = last.end.max(range.end),
            None => united.push(range),
        }
    }
    united
}

impl Change {
    fn put(&mut self, range: Range<Offset>, past: &Past) {
        let delivered_before = matches!(past.state, State::Acquired(_));
        let deliveries = past.deliveries - i16::from(delivered_before);
        self.records.push(Kept { range, fate: fate(past), deliveries });
    }
}

/// What becomes of a record once all that was said is kept.
fn fate(past: &Past) -> Fate {
    match past.state {
        State::Available | State::Acquired(_) => Fate::Available,
        State::Said(fate, _) | State::Keeping(fate, _) => fate,
        State::Acknowledged => Fate::Acknowledged,
        State::Dead(cause) | State::Leaving(cause) => Fate::Archiving(cause),
        State::Archived => Fate::Archived,
    }
}
