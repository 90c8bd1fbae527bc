//! Situations as text: one step a line, and behind `->` what came of it.

mod random;

use std::fmt::Write;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use model::{Millis, Offset};

use super::{Change, Kept, Limits, Pick, Read, Said, SharePartition, Verdict};
use crate::runs::{Fate, Past, State};

const LIMITS: Limits = Limits { records_max: 20, deliveries_max: 5, has_dead_letters: false };
/// How long a record is locked.
const LOCK: Duration = Duration::from_secs(30);

struct Situation {
    partition: SharePartition,
    now: Millis,
    /// Batches of the log.
    log: Vec<Range<Offset>>,
    limits: Limits,
}

fn range(text: &str) -> Range<Offset> {
    let (start, end) = text.split_once('-').expect("two offsets");
    let offset = |text: &str| Offset::new(text.parse().expect("an offset"));
    offset(start)..offset(end)
}

fn ranges(text: &str) -> Vec<Range<Offset>> {
    text.split_whitespace().map(range).collect()
}

fn verdict(text: &str) -> Verdict {
    let words = ["gap", "accept", "release", "reject", "renew"];
    let number = words.iter().position(|word| *word == text).expect("a verdict");
    Verdict::from_wire(number as i8).expect("a verdict")
}

fn past(past: &Past) -> String {
    let state = match &past.state {
        State::Available => "free".to_owned(),
        State::Acquired(lock) => lock.by.to_string(),
        State::Said(..) => "said".to_owned(),
        State::Keeping(..) => "keeping".to_owned(),
        State::Dead(_) => "dead".to_owned(),
        State::Leaving(_) => "leaving".to_owned(),
        State::Acknowledged => "done".to_owned(),
        State::Archived => "void".to_owned(),
    };
    format!("{state}x{}", past.deliveries)
}

fn told(change: &Change) -> String {
    let mut text = format!("from {}", change.start);
    if change.final_count > 0 {
        write!(text, ", {} final", change.final_count).expect("a string");
    }
    for Kept { range, fate, deliveries } in &change.records {
        let fate = match fate {
            Fate::Available => "free",
            Fate::Acknowledged => "done",
            Fate::Archiving(_) => "dead",
            Fate::Archived => "void",
        };
        write!(text, ", {}-{}:{fate}x{deliveries}", range.start, range.end).expect("a string");
    }
    text
}

impl Situation {
    fn new(log: &str) -> Self {
        let log = ranges(log);
        let partition = SharePartition::load(Offset::ZERO, &[], Offset::ZERO..Offset::new(1_000));
        Self { partition: partition.expect("nothing is kept"), now: Millis::new(0), log, limits: LIMITS }
    }

    /// Reads where the partition says, as far as the log goes.
    fn read(&mut self) -> Option<Read> {
        let from = self.partition.next(&self.limits)?;
        let batches: Vec<_> = self.log.iter().filter(|batch| batch.end > from).cloned().collect();
        let end = batches.last().map_or(from, |batch| batch.end);
        Some(Read { range: from..end, batches })
    }

    fn pick(&self, by: &str, records_max: i64, is_strict: bool) -> Pick {
        Pick { by: Arc::from(by), until: self.now.after(LOCK), records_max, is_strict, range_records: 5 }
    }

    fn acquire(&mut self, by: &str, records_max: i64, is_strict: bool) -> String {
        let Some(read) = self.read() else { return "full".to_owned() };
        let pick = self.pick(by, records_max, is_strict);
        let taken = self.partition.acquire(&pick, &read, &self.limits);
        let each = taken.iter().map(|it| format!("{}-{}x{}", it.range.start, it.range.end, it.deliveries));
        each.collect::<Vec<_>>().join(" ")
    }

    fn say(&mut self, by: &str, said: &str) -> String {
        let said = said.split(',').map(|part| {
            let (word, offsets) = part.trim().split_once(' ').expect("a verdict and offsets");
            Said { range: range(offsets), verdict: verdict(word) }
        });
        let (said, renewed) = (said.collect::<Vec<_>>(), self.now.after(LOCK));
        match self.partition.acknowledge(self.now, by, &said, renewed, &self.limits) {
            Ok(round) => if round.is_some() { "to be kept" } else { "fine" }.to_owned(),
            Err(refused) => refused.to_string(),
        }
    }

    fn step(&mut self, step: &str) -> String {
        let words: Vec<&str> = step.splitn(3, ' ').collect();
        match words[..] {
            ["later", seconds] => {
                self.now = self.now.after(Duration::from_secs(seconds.parse().expect("seconds")));
                self.partition.expire(self.now, &self.limits).to_string()
            }
            ["change"] => self.partition.change().as_ref().map_or("none".to_owned(), told),
            [word @ ("kept" | "lost")] => {
                self.partition.kept(self.now, word == "kept", &self.limits);
                String::new()
            }
            ["log", batches] | ["log", batches, ""] => {
                self.log = ranges(batches);
                String::new()
            }
            ["log", "starts", at] => {
                self.partition.log_starts_at(Offset::new(at.parse().expect("an offset")));
                String::new()
            }
            ["log", first, rest] => {
                self.log = ranges(&format!("{first} {rest}"));
                String::new()
            }
            ["dead-letters"] => {
                self.limits.has_dead_letters = true;
                String::new()
            }
            ["dead"] => {
                let each = self.partition.dead().into_iter();
                let each = each.map(|it| {
                    format!("{}-{}x{} {:?}", it.range.start, it.range.end, it.deliveries, it.cause)
                });
                each.collect::<Vec<_>>().join(", ")
            }
            ["buried"] => {
                self.partition.buried();
                String::new()
            }
            ["runs"] => {
                let each = self.partition.runs.all();
                let each = each.map(|(range, it)| format!("{}-{}:{}", range.start, range.end, past(it)));
                each.collect::<Vec<_>>().join(" ")
            }
            ["enough", "for", count] => {
                let pick = self.pick("a", count.parse().expect("a count"), false);
                let read = self.read().expect("the group has room");
                self.partition.is_enough(&pick, &read, &self.limits).to_string()
            }
            [by, "leaves"] => self.partition.release(by, &self.limits).is_some().to_string(),
            ["settled"] => self.partition.is_settled().to_string(),
            [by, "takes", count] => self.acquire(by, count.parse().expect("a count"), false),
            [by, "limits", count] => self.acquire(by, count.parse().expect("a count"), true),
            [by, "says", said] => self.say(by, said),
            _ => panic!("no step: {step}"),
        }
    }
}

fn check(log: &str, steps: &str) {
    let mut situation = Situation::new(log);
    for line in steps.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (step, expected) = line.split_once(" ->").unwrap_or((line, ""));
        assert_eq!(situation.step(step), expected.trim(), "{step}");
        situation.partition.check();
    }
}

/// What Kafka 4.4.0 gives to a reader that wants 8 records, in ranges of 5 or more.
#[test]
fn a_batch_of_the_log_goes_out_whole_and_ranges_end_with_one() {
    check(
        "0-10 10-15 15-20",
        "
        a takes 8 -> 0-10x1
        a takes 8 -> 10-15x1 15-20x1
        a takes 8 -> full
        ",
    );
}

#[test]
fn what_was_read_is_enough_when_its_reader_wants_no_record_behind_it() {
    check(
        "0-10",
        "
        enough for 10 -> true
        enough for 11 -> false
        b limits 4 -> 0-4x1
        enough for 6 -> true
        enough for 7 -> false
        ",
    );
}

#[test]
fn a_reader_that_limits_records_gets_no_more() {
    check(
        "0-10 10-15 15-20",
        "
        a limits 3 -> 0-3x1
        b limits 3 -> 3-6x1
        a limits 8 -> 6-14x1
        a limits 100 -> 14-20x1
        ",
    );
}

#[test]
fn what_was_accepted_never_comes_again_and_what_was_released_does() {
    check(
        "0-10",
        "
        a takes 10 -> 0-10x1
        a says accept 0-3, release 3-5, reject 5-6 -> to be kept
        b takes 10 ->
        change -> from 0, 4 final, 0-3:donex1, 3-5:freex1, 5-6:voidx1
        a says accept 6-7 -> to be kept
        change -> none
        b takes 10 ->
        kept
        runs -> 3-5:freex1 5-6:voidx1 6-7:saidx1 7-10:ax1
        b takes 10 -> 3-5x2
        change -> from 3, 2 final, 6-7:donex1
        kept
        b says accept 3-5 -> to be kept
        a says accept 7-10 -> to be kept
        change -> from 3, 7 final, 3-5:donex2, 7-10:donex1
        kept
        runs ->
        a says accept 0-10 -> fine
        ",
    );
}

#[test]
fn what_is_not_kept_was_not_said() {
    check(
        "0-10",
        "
        a takes 10 -> 0-10x1
        a says accept 0-10 -> to be kept
        change -> from 0, 10 final, 0-10:donex1
        lost
        runs -> 0-10:ax1
        a says accept 0-5 -> to be kept
        change -> from 0, 5 final, 0-5:donex1
        later 31 -> true
        lost
        runs -> 0-10:freex1
        ",
    );
}

#[test]
fn only_who_has_a_record_speaks_of_it_and_only_once() {
    check(
        "0-10 10-20",
        "
        a limits 5 -> 0-5x1
        b takes 1 -> 5-10x1
        b says accept 0-1 -> record 0 is not acquired by this member
        a says accept 0-6 -> record 5 is not acquired by this member
        a says accept 0-2, accept 1-3 -> record 1 is not acquired by this member
        a says accept 9-12 -> record 10 has not been delivered yet
        runs -> 0-5:ax1 5-10:bx1
        a says accept 0-1 -> to be kept
        a says accept 0-1 -> record 0 is not acquired by this member
        ",
    );
}

#[test]
fn a_lock_ends_unless_its_holder_asks_for_more_time() {
    check(
        "0-10",
        "
        a takes 10 -> 0-10x1
        later 20 -> false
        a says renew 0-5 -> fine
        later 10 -> true
        runs -> 0-5:ax1 5-10:freex1
        a says accept 5-6 -> record 5 is not acquired by this member
        change -> from 0, 5-10:freex1
        kept
        b takes 10 -> 5-10x2
        later 20 -> true
        runs -> 0-5:freex1 5-10:bx2
        ",
    );
}

#[test]
fn a_delivery_counts_when_the_session_ends() {
    check(
        "0-10",
        "
        a takes 10 -> 0-10x1
        a says accept 0-5 -> to be kept
        a leaves -> true
        a leaves -> false
        runs -> 0-5:saidx1 5-10:freex1
        change -> from 0, 5 final, 0-5:donex1, 5-10:freex1
        b takes 10 -> 5-10x2
        ",
    );
}

#[test]
fn a_record_that_crashes_its_consumer_is_archived_without_its_neighbors() {
    check(
        "0-4",
        "
        dead-letters
        a takes 4 -> 0-4x1
        a leaves -> true
        a takes 4 -> 0-4x2
        a leaves -> true
        a takes 4 -> 0-4x3
        a leaves -> true
        a takes 4 -> 0-2x4
        a leaves -> true
        a takes 4 -> 0-1x5
        a says accept 0-1 -> to be kept
        a takes 4 -> 1-2x5
        a leaves -> true
        change -> from 0, 1 final, 0-1:donex5, 1-2:deadx5, 2-4:freex3
        kept
        dead -> 1-2x5 UsedUp
        a takes 4 -> 2-3x4
        ",
    );
}

#[test]
fn a_delivery_count_is_written_again_after_a_failed_write() {
    check(
        "0-10",
        "
        a takes 10 -> 0-10x1
        a leaves -> true
        change -> from 0, 0-10:freex1
        lost
        settled -> false
        change -> none
        later 1 -> true
        change -> from 0, 0-10:freex1
        kept
        settled -> true
        later 1 -> false
        ",
    );
}

/// Half of the deliveries over, parts get smaller; the last time each record goes out alone, and is given up then.
#[test]
fn a_record_that_fails_its_readers_is_set_apart_and_given_up() {
    check(
        "0-8",
        "
        a takes 8 -> 0-8x1
        later 30 -> true
        a takes 8 -> 0-8x2
        later 30 -> true
        a takes 8 -> 0-8x3
        later 30 -> true
        a takes 8 -> 0-4x4
        b takes 8 -> 4-6x4
        a says accept 0-4 -> to be kept
        b says accept 4-6 -> to be kept
        a takes 8 -> 6-7x4
        a takes 8 -> 7-8x4
        a says release 6-7 -> to be kept
        change -> from 0, 6 final, 0-4:donex4, 4-6:donex4, 6-7:freex4, 7-8:freex3
        kept
        a takes 8 -> 6-7x5
        a says release 6-7 -> to be kept
        change -> from 6, 1 final, 6-7:voidx5
        kept
        later 30 -> true
        b takes 8 -> 7-8x5
        later 30 -> true
        runs ->
        change -> from 8
        ",
    );
}

#[test]
fn a_group_has_no_more_records_in_its_hands_than_it_may() {
    check(
        "0-15 15-30 30-40",
        "
        a takes 1 -> 0-15x1
        b takes 1 -> 15-30x1
        a takes 1 -> full
        a says release 3-4 -> to be kept
        change -> from 0, 3-4:freex1
        kept
        b takes 100 -> 3-4x2
        a says accept 0-3 -> to be kept
        b says accept 3-4 -> to be kept
        a says accept 4-15 -> to be kept
        change -> from 0, 15 final, 0-3:donex1, 3-4:donex2, 4-15:donex1
        kept
        b takes 1 -> 30-40x1
        ",
    );
}

#[test]
fn offsets_without_a_record_do_not_hold_the_start_back() {
    check(
        "0-5 5-10 10-15",
        "
        a takes 15 -> 0-5x1 5-10x1 10-15x1
        a says release 0-15 -> to be kept
        change -> from 0, 0-15:freex1
        kept
        log 7-9 12-15 20-25
        a limits 3 -> 7-9x2 12-13x2
        runs -> 7-9:ax2 9-12:voidx1 12-13:ax2 13-15:freex1
        b takes 9 -> 13-15x2 20-25x1
        runs -> 7-9:ax2 9-12:voidx1 12-13:ax2 13-15:bx2 15-20:voidx0 20-25:bx1
        ",
    );
}

#[test]
fn records_that_the_log_has_lost_are_nobodys() {
    check(
        "0-10 10-20",
        "
        a takes 1 -> 0-10x1
        log starts 5
        runs -> 5-10:ax1
        a says accept 0-10 -> to be kept
        change -> from 5, 5 final, 5-10:donex1
        log starts 15
        kept
        runs ->
        a takes 9 -> 15-20x1
        ",
    );
}

#[test]
fn the_next_leader_goes_on_where_the_last_one_was() {
    let kept = |text: &str, fate, deliveries| Kept { range: range(text), fate, deliveries };
    let load = |start, records: &[Kept]| {
        let log = Offset::new(3)..Offset::new(30);
        let loaded = SharePartition::load(Offset::new(start), records, log)?;
        let each = loaded.runs.all().map(|(range, it)| format!("{}-{}:{}", range.start, range.end, past(it)));
        let each = each.collect::<Vec<_>>().join(" ");
        Ok::<_, super::LoadError>(format!("{} {each}", loaded.start()))
    };
    let records = [
        kept("5-10", Fate::Acknowledged, 1),
        kept("12-15", Fate::Available, 3),
        kept("15-16", Fate::Archived, 5),
    ];
    assert_eq!(load(5, &records).as_deref(), Ok("10 10-12:freex0 12-15:freex3 15-16:voidx5"));
    assert_eq!(load(0, &records[1..]).as_deref(), Ok("3 3-12:freex0 12-15:freex3 15-16:voidx5"));
    assert_eq!(load(40, &[kept("45-50", Fate::Available, 1)]).as_deref(), Ok("30 "), "the log has lost them");
    assert!(load(5, &[kept("5-10", Fate::Available, 1), kept("9-12", Fate::Available, 1)]).is_err());
    assert!(load(5, &[kept("5-5", Fate::Available, 1)]).is_err());
}

#[test]
fn what_is_given_up_goes_to_the_dead_letter_queue_first() {
    check(
        "0-6",
        "
        dead-letters
        a takes 6 -> 0-6x1
        a says reject 0-2,gap 2-3,accept 3-4 -> to be kept
        dead ->
        change -> from 0, 2 final, 0-2:deadx1, 2-3:voidx1, 3-4:donex1
        dead ->
        kept
        runs -> 0-2:deadx1 2-3:voidx1 3-4:donex1 4-6:ax1
        dead -> 0-2x1 Rejected
        dead ->
        a says reject 4-5 -> to be kept
        change -> from 0, 2 final, 4-5:deadx1
        kept
        dead ->
        buried
        runs -> 4-5:deadx1 5-6:ax1
        dead -> 4-5x1 Rejected
        change -> from 4
        kept
        buried
        change -> from 5
        ",
    );
}

#[test]
fn what_was_delivered_too_often_is_dead_as_well() {
    check(
        "0-1",
        "
        dead-letters
        a takes 1 -> 0-1x1
        later 31 -> true
        a takes 1 -> 0-1x2
        later 31 -> true
        a takes 1 -> 0-1x3
        later 31 -> true
        a takes 1 -> 0-1x4
        later 31 -> true
        a takes 1 -> 0-1x5
        a says release 0-1 -> to be kept
        change -> from 0, 0-1:deadx5
        lost
        runs -> 0-1:ax5
        later 31 -> true
        runs -> 0-1:deadx5
        dead -> 0-1x5 UsedUp
        change -> from 0, 0-1:deadx5
        kept
        a takes 1 ->
        buried
        change -> from 1
        ",
    );
}
