//! Tests of each rule, on valid and invalid histories.

use std::collections::BTreeMap;

use model::{LeaderEpoch, Millis, NodeId, Offset, PartitionIndex, TopicName, TopicPartition};

use super::{ShareAckId, ShareAckType, ShareFetchId, ShareHistory, ShareSessionId};
use crate::groups::WriteOutcome;
use crate::guarantees::{DamageEvent, DiskDamage, DurabilityFaults, Guarantees, TimeSpan};
use crate::history::{History, OpKind, PartitionPoll, PollResult, ReadRecord};

fn partition(topic: &str) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).expect("legal"), partition: PartitionIndex::new(0) }
}

/// The state of one member while a script is parsed.
struct ScriptedMember {
    session: ShareSessionId,
    fetch: Option<ShareFetchId>,
    ack: Option<ShareAckId>,
}

/// Parses steps separated by `;`, 10 ms apart, on partition t-0 with leader 1.
///
/// Member steps are `a asks`, `a gets OFFSET COUNT`, `a lives`, `a accepts|releases|rejects OFFSET` and
/// `a hears ok|refused`. The others are `led`, `replaced`, `later MS`, `rests`, `buried OFFSET`,
/// `added OFFSET` and `end`. The log has 100 at offset 0 and 101 at offset 1.
fn history(text: &str) -> ShareHistory {
    let (mut history, mut now) = (ShareHistory::default(), Millis::new(0));
    let mut members: BTreeMap<String, ScriptedMember> = BTreeMap::new();
    history.record_leadership(now, NodeId::new(1), "t-0", Some(LeaderEpoch::new(1)));
    for step in text.split(';') {
        now = Millis::new(now.get() + 10);
        let words: Vec<&str> = step.split_whitespace().collect();
        let number = |word: usize| words[word].parse::<i64>().expect("a number");
        match words[0] {
            "led" => history.record_leadership(now, NodeId::new(1), "t-0", Some(LeaderEpoch::new(2))),
            "replaced" => history.record_leadership(now, NodeId::new(2), "t-0", Some(LeaderEpoch::new(3))),
            "rests" => history.healed(now),
            "buried" => history.record_in_dlq(partition("t"), number(1)),
            "added" => history.wrote_to_added(partition("t"), number(1)),
            "later" => now = Millis::new(now.get() + number(1).unsigned_abs()),
            "end" => history.mark_drained(partition("t")),
            name => {
                let opens = || ScriptedMember {
                    session: history.open_session(NodeId::new(1)),
                    fetch: None,
                    ack: None,
                };
                let member = members.entry(name.to_owned()).or_insert_with(opens);
                let partitions = [partition("t")].into();
                match words[1] {
                    "asks" => member.fetch = Some(history.fetches(now, member.session, partitions)),
                    "gets" => {
                        let fetch = member.fetch.expect("the member has fetched");
                        history.responded(now, fetch, true);
                        let (offset, value) = (number(2), number(2).unsigned_abs() + 100);
                        history.delivered(fetch, &partition("t"), offset, Some(value), number(3) as i16);
                    }
                    "lives" => {
                        let fetch = history.fetches(now, member.session, partitions);
                        history.responded(now, fetch, true);
                    }
                    "hears" => {
                        let outcome =
                            if words[2] == "ok" { WriteOutcome::Acked } else { WriteOutcome::Rejected };
                        history.completed(now, member.ack.expect("the member has acknowledged"), outcome);
                    }
                    verb => {
                        let offsets = number(2)..number(2) + 1;
                        let ack_type = match verb {
                            "accepts" => ShareAckType::Accept,
                            "rejects" => ShareAckType::Reject,
                            _ => ShareAckType::Release,
                        };
                        let word = history.begin_ack(now, member.session, &partition("t"), offsets, ack_type);
                        member.ack = Some(word);
                    }
                }
            }
        }
    }
    history
}

/// Returns a history whose final phase read `values` at consecutive offsets.
fn log(values: &[u64]) -> History {
    let mut history = History::default();
    let process = history.process("final");
    history.record(process, Millis::new(1), OpKind::FinalPhase);
    let read =
        |(offset, value): (i64, &u64)| ReadRecord { offset: Offset::new(offset), value: *value, epoch: None };
    let run = PartitionPoll {
        partition: partition("t"),
        from: Offset::ZERO,
        high_watermark: None,
        epoch: None,
        records: (0..).zip(values).map(read).collect(),
    };
    history.record(process, Millis::new(2), OpKind::Poll(PollResult { runs: vec![run] }));
    history
}

fn kinds(script: &str, guarantees: &Guarantees) -> Vec<String> {
    let violations = history(script).check(
        guarantees,
        &partition("__share_group_state"),
        &partition("__consumer_offsets"),
        &log(&[100, 101]),
    );
    let kind = |message: &String| {
        message.trim_start_matches("shares: ").split(" on ").next().expect("one").to_owned()
    };
    violations.iter().map(kind).collect()
}

fn check(script: &str, expected: &[&str]) {
    assert_eq!(kinds(script, &Guarantees::default()), expected, "{script}");
}

#[test]
fn every_record_is_eventually_accepted_or_rejected() {
    check(
        "a asks; a gets 0 1; a accepts 0; a hears ok; a asks; a gets 1 1; a accepts 1; a hears ok; end",
        &[],
    );
    check("a asks; a gets 0 1; a accepts 0; a hears ok; end", &["lost"]);
    check(
        "a asks; a gets 0 1; a accepts 0; a asks; a gets 1 1; a accepts 1; a hears refused; end",
        &["lost"],
    );
    check("a asks; a gets 0 1; a accepts 0; a asks; a gets 1 1; a releases 1; a hears ok; end", &["lost"]);
    check("a asks; a gets 0 5; a asks; a gets 1 4; b asks; end", &[]);
}

#[test]
fn an_accepted_record_is_not_redelivered() {
    check("a asks; a gets 0 1; a accepts 0; a hears ok; b asks; b gets 0 2", &["redelivered"]);
    check("a asks; a gets 0 1; a accepts 0; b asks; a hears ok; b gets 0 2", &[]);
    check("a asks; a gets 0 1; a accepts 0; b asks; b gets 0 2", &[]);
    check("a asks; a gets 0 1; a releases 0; a hears ok; b asks; b gets 0 2", &[]);
    check("a asks; a gets 0 1; a accepts 0; a hears ok; replaced; b asks; b gets 0 2", &[]);
}

#[test]
fn a_record_is_acquired_by_one_member_at_a_time() {
    check("a asks; a gets 0 1; b asks; b gets 0 2; a lives", &["double acquisition"]);
    check("a asks; a gets 0 1; b asks; b gets 0 2", &[]);
    check("a asks; a gets 0 1; a releases 0; b asks; b gets 0 2; a lives", &[]);
    check("a asks; a gets 0 1; later 3000; b asks; b gets 0 2; a lives", &[]);
    check("a asks; a gets 0 1; led; b asks; b gets 0 2; a lives", &[]);
}

#[test]
fn a_leader_counts_every_delivery() {
    check("a asks; a gets 0 1; b asks; b gets 0 1", &["uncounted"]);
    check("a asks; a gets 0 1; b asks; b gets 0 2", &[]);
    check("a asks; a gets 0 1; led; b asks; b gets 0 1", &[]);
    check("a asks; b asks; a gets 0 2; b gets 0 1", &[]);
}

#[test]
fn a_record_in_an_added_partition_is_delivered() {
    let rest = "a asks; a gets 0 5; a asks; a gets 1 5";
    check(&format!("{rest}; added 2; end"), &["skipped"]);
    check(&format!("{rest}; added 2; a asks; a gets 2 1; end"), &[]);
    check(&format!("{rest}; added 2"), &[]);
}

#[test]
fn a_delivered_record_matches_the_log() {
    let check_log = |values: &[u64], kind: &str| {
        let history = history("a asks; a gets 1 5; end");
        let messages = history.check(
            &Guarantees::default(),
            &partition("__share_group_state"),
            &partition("__consumer_offsets"),
            &log(values),
        );
        assert_eq!(
            messages.iter().any(|messages| messages.contains("wrong value on")),
            kind == "other",
            "{messages:?}"
        );
    };
    check_log(&[100, 101], "same");
    check_log(&[100, 109], "other");
    check_log(&[100], "not read yet");
}

#[test]
fn a_record_rejected_after_healing_reaches_the_dead_letter_queue() {
    check("a asks; a gets 0 1; rests; a rejects 0; a hears ok", &["missing from DLQ"]);
    check("a asks; a gets 0 1; rests; a rejects 0; a hears ok; buried 0", &[]);
    check("a asks; a gets 0 1; a rejects 0; a hears ok; rests", &[]);
}

#[test]
fn loss_windows_exempt_violations() {
    let span = TimeSpan { from: Millis::new(0), until: None };
    let event = |node| DamageEvent { node: NodeId::new(node), damage: DiskDamage::DiskLost, span };
    let faults = DurabilityFaults { damage_events: vec![event(1), event(2)], ..DurabilityFaults::default() };
    let guarantees = Guarantees::new(faults, BTreeMap::new());
    for script in
        ["a asks; a gets 0 1; end", "a asks; a gets 0 1; a accepts 0; a hears ok; b asks; b gets 0 2"]
    {
        assert!(!kinds(script, &Guarantees::default()).is_empty());
        assert_eq!(kinds(script, &guarantees), [""; 0], "{script}");
    }
}

#[test]
fn a_group_that_lost_its_records_may_start_over_until_the_faults_are_healed() {
    let span = TimeSpan { from: Millis::new(1), until: Some(Millis::new(2)) };
    let guarantees = Guarantees::new(
        DurabilityFaults {
            unclean_elections: vec![(partition("__consumer_offsets"), span)],
            ..DurabilityFaults::default()
        },
        BTreeMap::new(),
    );
    let (done, redelivery) = ("a asks; a gets 0 1; a accepts 0; a hears ok", "b asks; b gets 0 1");
    assert_eq!(kinds(&format!("{done}; rests; {redelivery}"), &guarantees), [""; 0]);
    assert_eq!(kinds(&format!("rests; {done}; {redelivery}"), &guarantees), ["redelivered"]);
}
