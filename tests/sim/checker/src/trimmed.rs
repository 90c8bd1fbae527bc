//! History and checker of a tiered topic on which an administrator deletes records, and disables and
//! re-enables tiering.
//!
//! - **changed**: an offset holds a different record than before, or a record is at a different offset.
//! - **skipped**: a pass went past an acknowledged record without seeing it. A reader below the log start
//!   offset must get an error instead of silently skipping.
//! - **early**: a leader reports a log start offset past a record that nothing could have removed: its
//!   deletion was never requested, and it was not in remote storage when tiering was disabled.
//! - **returned**: a leader reports a log start offset below a completed deletion, or below one that it
//!   reported earlier. A leader that took over after tiering was disabled may lower it once, because it keeps the remote
//!   records that it finds when tiering is enabled again, unless it saw the request to delete them.
//! - **hanging**: after the faults are healed, the log cannot be read to its end.
//!
//! A deposed leader that does not know it yet returns stale data. Responses are therefore compared by the
//! leader epoch in the request, because such a leader rejects a later epoch. Evidence that overlaps a loss
//! window is exempt.

use std::collections::{BTreeMap, BTreeSet};

use model::{LeaderEpoch, Millis, Offset, PartitionIndex, TopicName, TopicPartition};

use crate::groups::EventTime;
use crate::guarantees::{Guarantees, TimeSpan};

/// The topic, which has one partition.
pub const TOPIC: &str = "trimmed";
/// Limit on reported violations. Later ones are usually consequences of the first.
const VIOLATIONS_MAX: usize = 10;

/// Index of a DeleteRecords request in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletionId(usize);

/// Identifies one sequential read from some offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrimmedPassId(usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TrimmedWrite {
    sent: EventTime,
    /// Its offset and the time of its acknowledgement, if it was acknowledged.
    acked: Option<(Offset, Millis)>,
}

impl TrimmedWrite {
    fn offset(&self) -> Option<Offset> {
        self.acked.map(|(offset, _)| offset)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RecordedDeletion {
    below: Offset,
    began: EventTime,
    /// The time of its acknowledgement, and the newest leader epoch at that time.
    done: Option<(EventTime, LeaderEpoch)>,
}

/// A log start offset that a leader reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReportedStart {
    start: Offset,
    began: EventTime,
    ended: EventTime,
    /// The leader epoch in the request. A leader of another epoch rejects the request.
    epoch: Option<LeaderEpoch>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct TrimmedPass {
    from: Offset,
    /// The pass has read all offsets below this.
    to: Offset,
    seen: Vec<(Offset, u64, EventTime)>,
}

/// All operations on the topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrimmedHistory {
    event_count: u64,
    /// Indexed by record number.
    writes: Vec<TrimmedWrite>,
    deletions: Vec<RecordedDeletion>,
    /// The times of the requests to disable tiering.
    disables: Vec<EventTime>,
    reported_starts: Vec<ReportedStart>,
    passes: Vec<TrimmedPass>,
    /// The newest leader epoch seen on any node.
    epoch: LeaderEpoch,
    /// The end offset of the records in remote storage, over time.
    uploaded: Vec<(Millis, Offset)>,
    hangs_at: Option<Offset>,
}

/// Returns the topic's only partition.
pub fn partition() -> TopicPartition {
    let topic = TopicName::new(TOPIC).expect("a legal name");
    TopicPartition { topic, partition: PartitionIndex::new(0) }
}

impl TrimmedHistory {
    /// Returns a moment that is after all recorded events.
    pub fn moment(&mut self, at: Millis) -> EventTime {
        self.event_count += 1;
        EventTime::new(self.event_count, at)
    }

    /// Records that the next record is about to be sent, and returns its number.
    pub fn begin_write(&mut self, at: Millis) -> u64 {
        let sent = self.moment(at);
        self.writes.push(TrimmedWrite { sent, acked: None });
        self.writes.len() as u64 - 1
    }

    /// Records that a record was acknowledged at `offset`.
    pub fn record_offset(&mut self, at: Millis, number: u64, offset: Offset) {
        self.writes[number as usize].acked = Some((offset, at));
    }

    /// Returns the offset after the last acknowledged record.
    pub fn end(&self) -> Offset {
        self.writes.iter().filter_map(TrimmedWrite::offset).max().map_or(Offset::ZERO, Offset::next)
    }

    /// Records a request to delete all records below `below`.
    pub fn begin_deletion(&mut self, at: Millis, below: Offset) -> DeletionId {
        let began = self.moment(at);
        self.deletions.push(RecordedDeletion { below, began, done: None });
        DeletionId(self.deletions.len() - 1)
    }

    /// Records that a deletion was acknowledged.
    pub fn deleted(&mut self, at: Millis, id: DeletionId) {
        let now = self.moment(at);
        self.deletions[id.0].done = Some((now, self.epoch));
    }

    /// Returns the offset below which all records were definitely deleted.
    pub fn deleted_below(&self) -> Offset {
        let done = self.deletions.iter().filter(|deletion| deletion.done.is_some());
        done.map(|deletion| deletion.below).max().unwrap_or(Offset::ZERO)
    }

    /// Records a request to disable tiering, after which the records in remote storage may be deleted.
    pub fn record_disable(&mut self, at: Millis) {
        let now = self.moment(at);
        self.disables.push(now);
    }

    /// Records that a node leads the partition in `epoch`.
    pub fn record_leader_epoch(&mut self, epoch: LeaderEpoch) {
        self.epoch = self.epoch.max(epoch);
    }

    /// Records the log start offset that a leader returned for a request sent at `began` with `epoch`.
    pub fn record_log_start(
        &mut self,
        at: Millis,
        began: EventTime,
        epoch: Option<LeaderEpoch>,
        start: Offset,
    ) {
        let ended = self.moment(at);
        self.reported_starts.push(ReportedStart { start, began, ended, epoch });
    }

    /// Starts a pass at `from`.
    pub fn begin_pass(&mut self, from: Offset) -> TrimmedPassId {
        self.passes.push(TrimmedPass { from, to: from, seen: Vec::new() });
        TrimmedPassId(self.passes.len() - 1)
    }

    /// Records that a pass read `records`, as offsets and numbers, and is now at `to`.
    pub fn record_read(&mut self, at: Millis, id: TrimmedPassId, records: &[(Offset, u64)], to: Offset) {
        let now = self.moment(at);
        let pass = &mut self.passes[id.0];
        pass.seen.extend(records.iter().map(|&(offset, number)| (offset, number, now)));
        pass.to = to;
    }

    /// Records that the log could not be read past `at` after the faults were healed.
    pub fn mark_hanging(&mut self, at: Offset) {
        self.hangs_at = Some(at);
    }

    /// Sets the end offset of the records in remote storage, over time.
    pub fn uploaded(&mut self, uploaded: Vec<(Millis, Offset)>) {
        self.uploaded = uploaded;
    }

    /// Returns the numbers of acknowledged deletions and of requests to disable tiering.
    pub fn counts(&self) -> (u64, u64) {
        (
            self.deletions.iter().filter(|deletion| deletion.done.is_some()).count() as u64,
            self.disables.len() as u64,
        )
    }

    /// Returns all violations.
    pub fn check(&self, guarantees: &Guarantees) -> Vec<String> {
        let checker = TrimmedChecker { history: self, losses: guarantees.loss_windows(&partition()) };
        let mut violations = checker.changed();
        violations.extend(self.passes.iter().flat_map(|pass| checker.skipped(pass)));
        violations.extend(checker.early());
        violations.extend(checker.returned());
        violations.extend(checker.start_decreased());
        let hanging = self.hangs_at.filter(|_| checker.losses.is_empty());
        violations.extend(hanging.map(|at| format!("hanging: the log cannot be read past {at}")));
        violations.truncate(VIOLATIONS_MAX);
        violations.into_iter().map(|description| format!("{TOPIC}: {description}")).collect()
    }
}

/// A history with its loss windows.
struct TrimmedChecker<'a> {
    history: &'a TrimmedHistory,
    losses: Vec<TimeSpan>,
}

impl TrimmedChecker<'_> {
    fn is_lossless(&self, from: Millis, to: Millis) -> bool {
        !self.losses.iter().any(|loss| loss.from <= to && loss.until.is_none_or(|until| from <= until))
    }

    fn changed(&self) -> Vec<String> {
        let (mut by_offset, mut by_number) = (BTreeMap::new(), BTreeMap::new());
        let acked = self.history.writes.iter().zip(0..);
        // A retried record can be appended at any time up to its acknowledgement, even after a loss.
        let acked = acked.filter_map(|(write, number)| {
            write.acked.map(|(offset, at)| (offset, number, write.sent.at(), at))
        });
        let seen = self.history.passes.iter().flat_map(|pass| &pass.seen);
        let seen = seen.map(|&(offset, number, at)| (offset, number, at.at(), at.at()));
        let mut violations = Vec::new();
        for (offset, number, from, at) in acked.chain(seen) {
            let (first, since, until) = *by_offset.entry(offset).or_insert((number, from, at));
            let (position, _) = *by_number.entry(number).or_insert((offset, at));
            let is_known = usize::try_from(number).is_ok_and(|number| number < self.history.writes.len());
            let is_same = first == number && position == offset && is_known;
            if !is_same && self.is_lossless(since.min(from), until.max(at)) {
                let at = at.get();
                let description = format!(
                    "record {number} is at {offset}, which held {first} before; its earlier offset is \
                     {position}"
                );
                violations.push(format!("changed: at {at} ms {description}"));
            }
        }
        violations
    }

    fn skipped(&self, pass: &TrimmedPass) -> Option<String> {
        let seen: BTreeSet<Offset> = pass.seen.iter().map(|(offset, ..)| *offset).collect();
        let ended = pass.seen.last()?.2.at();
        let is_missed = |write: &&TrimmedWrite| {
            let passed = write.offset().filter(|&offset| pass.from <= offset && offset < pass.to);
            passed.is_some_and(|offset| !seen.contains(&offset)) && self.is_lossless(write.sent.at(), ended)
        };
        let missed: Vec<Offset> =
            self.history.writes.iter().filter(is_missed).filter_map(TrimmedWrite::offset).collect();
        let (first, last) = (missed.iter().min()?, missed.iter().max()?);
        let (from, to, ended) = (pass.from, pass.to, ended.get());
        Some(format!("skipped: read from {from} to {to}, until {ended} ms, without {first} to {last}"))
    }

    /// Returns the offset below which records may have been deleted at the time of this report.
    fn deletable_below(&self, report: &ReportedStart) -> Offset {
        let requested = self.history.deletions.iter().filter(|deletion| deletion.began < report.ended);
        let requested = requested.map(|deletion| deletion.below);
        let is_off = self.history.disables.first().is_some_and(|since| *since < report.ended);
        let uploaded = self.history.uploaded.iter().filter(|(at, _)| is_off && *at <= report.ended.at());
        requested.chain(uploaded.map(|(_, end)| *end)).max().unwrap_or(Offset::ZERO)
    }

    fn early(&self) -> Vec<String> {
        let is_early = |report: &&ReportedStart| {
            report.start > self.deletable_below(report)
                && self.is_lossless(Millis::default(), report.ended.at())
        };
        let early = self.history.reported_starts.iter().filter(is_early);
        let describe = |report: &ReportedStart| {
            let (start, at, deleted_below) =
                (report.start, report.ended.at().get(), self.deletable_below(report));
            format!(
                "early: at {at} ms the log starts at {start}, but nothing could have deleted records from \
                 {deleted_below} on"
            )
        };
        early.map(describe).collect()
    }

    fn returned(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for report in &self.history.reported_starts {
            let is_back = |deletion: &&RecordedDeletion| {
                deletion.done.is_some_and(|(done, epoch)| {
                    let is_later = done < report.began
                        && report.epoch.is_some_and(|request_epoch| request_epoch >= epoch);
                    is_later && self.is_lossless(done.at(), report.ended.at())
                }) && report.start < deletion.below
            };
            if let Some(deletion) = self.history.deletions.iter().find(is_back) {
                let (start, at, below) = (report.start, report.ended.at().get(), deletion.below);
                violations.push(format!(
                    "returned: at {at} ms the log starts at {start}, although all records below {below} \
                     were deleted"
                ));
            }
        }
        violations
    }

    /// Checks that the log start offset never decreases within a leader epoch.
    fn start_decreased(&self) -> Vec<String> {
        let mut violations = Vec::new();
        // For each epoch: the highest report, and the end of the first one until the start has decreased.
        let mut highest: BTreeMap<LeaderEpoch, (ReportedStart, Option<EventTime>)> = BTreeMap::new();
        for report in &self.history.reported_starts {
            let Some(epoch) = report.epoch else { continue };
            let (existing, first) = highest.entry(epoch).or_insert((*report, Some(report.ended)));
            if report.start < existing.start && existing.ended < report.began {
                let disabled = self.history.disables.iter().rfind(|it| **it < report.ended);
                if disabled.zip(first.take()).is_some_and(|(disabled, first)| *disabled < first) {
                    *existing = *report;
                    continue;
                }
                let (start, at, before) = (report.start, report.ended.at().get(), existing.start);
                violations.push(format!(
                    "returned: at {at} ms the log starts at {start}, but it started at {before} earlier in \
                     epoch {epoch}"
                ));
            }
            if report.start > existing.start {
                *existing = *report;
            }
        }
        violations
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{LeaderEpoch, Millis, Offset};

    use super::{DeletionId, TrimmedHistory, TrimmedPassId};
    use crate::guarantees::Guarantees;

    /// Checks events separated by `;`, 10 ms apart: `write COUNT`, `delete BELOW` (acknowledged), `ask BELOW`
    /// (unacknowledged), `off`, `copied END`, `leads EPOCH`, `begins START EPOCH`,
    /// `read FROM OFFSET=NUMBER..` and `hangs AT`.
    fn check(text: &str, expected: &[&str]) {
        let (mut history, mut at, mut uploaded) = (TrimmedHistory::default(), Millis::default(), Vec::new());
        for line in text.split(';') {
            at = at.after(Duration::from_millis(10));
            let mut words = line.split_whitespace();
            let verb = words.next().expect("a word");
            let words: Vec<&str> = words.collect();
            let number = |word: usize| words[word].parse::<i64>().expect("a number");
            let offset = |word: usize| Offset::new(number(word));
            match verb {
                "write" => (0..number(0)).for_each(|_| {
                    let (position, id) = (history.end(), history.begin_write(at));
                    history.record_offset(at, id, position);
                }),
                "delete" => {
                    let id: DeletionId = history.begin_deletion(at, offset(0));
                    history.deleted(at, id);
                }
                "ask" => drop(history.begin_deletion(at, offset(0))),
                "off" => history.record_disable(at),
                "copied" => uploaded.push((at, offset(0))),
                "leads" => history.record_leader_epoch(LeaderEpoch::new(number(0) as i32)),
                "begins" => {
                    let began = history.moment(at);
                    history.record_log_start(at, began, Some(LeaderEpoch::new(number(1) as i32)), offset(0));
                }
                "read" => {
                    let id: TrimmedPassId = history.begin_pass(offset(0));
                    let record = |word: &&str| {
                        let (offset, number) = word.split_once('=').expect("OFFSET=NUMBER");
                        (Offset::new(offset.parse().expect("an offset")), number.parse().expect("a number"))
                    };
                    let records: Vec<(Offset, u64)> = words[1..].iter().map(record).collect();
                    let to = records.last().map_or(offset(0), |(offset, _)| offset.next());
                    history.record_read(at, id, &records, to);
                }
                "hangs" => history.mark_hanging(offset(0)),
                other => panic!("unknown event '{other}'"),
            }
        }
        history.uploaded(uploaded);
        let violations = history.check(&Guarantees::default());
        let kind = |description: &String| description.split(':').nth(1).map(|kind| kind.trim().to_owned());
        let violations: Vec<String> = violations.iter().filter_map(kind).collect();
        assert_eq!(violations, expected, "{text}");
    }

    #[test]
    fn an_offset_never_changes_its_record() {
        check("write 3; read 0 0=0 1=1 2=2; read 1 1=1 2=2", &[]);
        check("write 3; read 0 0=0 1=2", &["changed"]);
        check("write 1; read 0 0=0 1=7", &["changed"]);
    }

    #[test]
    fn no_record_is_skipped_silently_even_if_deleted() {
        check("write 4; read 0 0=0 3=3", &["skipped"]);
        check("write 4; delete 3; read 0 0=0 3=3", &["skipped"]);
        check("write 4; delete 3; read 3 3=3", &[]);
    }

    #[test]
    fn the_log_start_offset_advances_only_on_request() {
        check("write 9; begins 1 0", &["early"]);
        check("write 9; ask 4; begins 4 0", &[]);
        check("write 9; ask 4; begins 5 0", &["early"]);
        check("write 9; copied 6; begins 6 0", &["early"]);
        check("write 9; copied 6; off; begins 6 0", &[]);
        check("write 9; copied 6; off; begins 7 0", &["early"]);
    }

    #[test]
    fn only_a_leader_that_took_over_after_tiering_was_disabled_may_find_remote_records() {
        check("write 9; copied 6; off; begins 6 1; begins 2 1; begins 2 1", &[]);
        check("write 9; copied 6; off; begins 6 1; begins 2 1; begins 1 1", &["returned"]);
        check("write 9; copied 6; begins 0 1; off; begins 6 1; begins 2 1", &["returned"]);
    }

    #[test]
    fn deleted_records_do_not_come_back() {
        check("write 9; leads 2; delete 4; begins 4 2", &[]);
        check("write 9; leads 2; delete 4; begins 3 2", &["returned"]);
        check("write 9; leads 2; delete 4; leads 3; begins 3 3", &["returned"]);
        // An earlier leader need not know about the deletion.
        check("write 9; leads 2; delete 4; begins 3 1", &[]);
        check("write 9; ask 4; begins 0 2", &[]);
        check("write 9; ask 4; begins 4 2; begins 0 2", &["returned"]);
        check("write 9; ask 4; begins 4 2; begins 0 3", &[]);
    }

    #[test]
    fn the_log_can_be_read_to_its_end_after_healing() {
        check("write 2; hangs 1", &["hanging"]);
    }
}
