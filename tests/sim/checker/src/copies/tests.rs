//! Tests of the rules for copies, on the record with the value 7 at offset 5.

use std::collections::BTreeSet;

use model::{Millis, Offset, PartitionIndex, TopicName, TopicPartition};

use super::{CopyHistory, LogCopy, RecordId, Sacrifice};
use crate::history::{
    History, OpKind, PartitionPoll, PollResult, ProducerMode, ReadRecord, SendOutcome, SentBatch,
};

const RECORD: RecordId = (Offset::new(5), 7);

fn partition() -> TopicPartition {
    TopicPartition { topic: TopicName::new("t").expect("valid"), partition: PartitionIndex::new(0) }
}

fn copies(has_record: bool) -> BTreeSet<RecordId> {
    has_record.then_some(RECORD).into_iter().collect()
}

/// Parses a log that `has` the record, `lacks` it, or starts after it because it is `tiered`.
fn log(word: &str) -> LogCopy {
    LogCopy { start: Offset::new(if word == "tiered" { 6 } else { 0 }), records: copies(word == "has") }
}

/// Runs the steps of `script`, 10 ms apart, and expects a violation with the text `expected`, or none.
#[track_caller]
fn check(script: &str, expected: Option<&str>) {
    let (mut history, mut copy_history) = (History::default(), CopyHistory::default());
    let mut backup = None;
    let client = history.process("c1");
    for (step, text) in (1..).zip(script.split("; ")) {
        let at = Millis::new(10 * step);
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["ack"] => {
                let batch = SentBatch::new(partition(), vec![RECORD.1], ProducerMode::OneInFlight);
                let op = history.invoke(client, at, OpKind::Send(batch));
                history.end_send(op, at, SendOutcome::Acked(Some(RECORD.0)));
            }
            ["read", value] => {
                let record = |value| ReadRecord { offset: RECORD.0, value, epoch: None };
                let records = value.parse().ok().map(record).into_iter().collect();
                let run = PartitionPoll {
                    partition: partition(),
                    from: RECORD.0,
                    high_watermark: None,
                    epoch: None,
                    records,
                };
                history.record(client, at, OpKind::Poll(PollResult { runs: vec![run] }));
                copy_history.full_reads.push((at, at));
            }
            ["backup"] => backup = Some(at),
            ["copies", count] => copy_history.inventories.push((at, copies(count != "0"))),
            ["report", name] => copy_history.reports.push((at, format!("{name} diverges"))),
            ["survivors", ref words @ ..] => {
                let survivors = words
                    .iter()
                    .filter(|word| !["remote", "unavailable"].contains(word))
                    .copied()
                    .map(log)
                    .collect();
                let remote = copies(words.contains(&"remote"));
                copy_history.sacrifices.push(Sacrifice {
                    at,
                    partition: partition(),
                    survivors,
                    backup,
                    remote,
                    local: copies(words.contains(&"unavailable")),
                });
            }
            _ => panic!("unknown step {text}"),
        }
    }
    match (&copy_history.check(&history)[..], expected) {
        ([], None) => {}
        ([violation], Some(expected)) if violation.contains(expected) => {}
        (violations, _) => panic!("{script}: {violations:?}"),
    }
}

#[test]
fn an_acknowledged_record_is_stored_and_served() {
    check("copies 0; read 8; ack; copies 1; read 7", None);
    check("ack; copies 0", Some("destroyed"));
    check("ack; read 8", Some("replaced"));
    check("ack; read 7; read nothing", Some("not served"));
}

#[test]
fn a_sacrifice_loses_only_what_the_survivors_lack() {
    check("ack; survivors lacks lacks; copies 0; read 8", None);
    check("ack; survivors lacks has; copies 0", Some("destroyed"));
    check("ack; survivors lacks tiered; read nothing", Some("not served"));
    check("ack; survivors; copies 0", None);
    check("ack; survivors has; read 8", Some("replaced"));
}

#[test]
fn a_sacrifice_excuses_no_earlier_violation_and_no_later_record() {
    check("ack; copies 0; survivors lacks", Some("destroyed"));
    check("survivors lacks; ack; copies 0", Some("destroyed"));
}

#[test]
fn a_backup_guarantees_the_records_that_were_acknowledged_before_it() {
    check("ack; backup; survivors has; copies 0", Some("destroyed"));
    check("backup; ack; survivors has; copies 0", None);
}

#[test]
fn a_displaced_record_is_retained_and_reported() {
    check("ack; survivors lacks remote; copies 1; read nothing", None);
    check("ack; survivors lacks remote; copies 0", Some("destroyed"));
    check("ack; survivors lacks remote; read 8; report t-0", None);
    check("ack; report t-0; survivors lacks remote; report u-0; read 8", Some("without a report"));
}

#[test]
fn the_record_of_an_unavailable_replica_is_set_aside() {
    check("ack; survivors lacks unavailable; copies 1; read 8; copies 0", None);
    check("ack; survivors lacks unavailable; copies 0", Some("instead of set aside"));
}
