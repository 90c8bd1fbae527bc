//! Tests of each rule, on valid and invalid histories.

use std::collections::BTreeMap;

use model::{Millis, NodeId, Offset, PartitionIndex, TopicName, TopicPartition};

use super::{GroupHistory, WriteOutcome};
use crate::guarantees::{DamageEvent, DiskDamage, DurabilityFaults, Guarantees, TimeSpan};

fn partition(topic: &str) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).expect("legal"), partition: PartitionIndex::new(0) }
}

/// Parses events separated by `;`, 10 ms apart: `commit GENERATION OFFSET ok|unknown|refused`,
/// `fetch OFFSET|-`, `assign MEMBER GENERATION`, `read FROM TO` and `end OFFSET`. A trailing `two` means that
/// node 2 responded.
fn history(text: &str) -> GroupHistory {
    let mut history = GroupHistory::default();
    for (number, line) in text.split(';').enumerate() {
        let at = Millis::new(10 * number as u64);
        let words: Vec<&str> = line.split_whitespace().collect();
        let number = |word: usize| words[word].parse::<i64>().expect("a number");
        let offset = |word: usize| Offset::new(number(word));
        match words[0] {
            "commit" => {
                let generation = i32::try_from(number(1)).expect("small");
                let id = history.commit_began(at, generation, partition("t"), offset(2));
                let outcome = match words[3] {
                    "ok" => WriteOutcome::Acked,
                    "refused" => WriteOutcome::Rejected,
                    _ => WriteOutcome::Unknown,
                };
                let node = words.get(4).map(|_| NodeId::new(2));
                history.commit_ended(at, id, outcome, node);
            }
            "fetch" => {
                let invoked = history.moment(at);
                let returned = (words[1] != "-").then(|| offset(1));
                let node = words.get(2).map(|_| NodeId::new(2));
                history.fetched(invoked, at, partition("t"), returned, node);
            }
            "assign" => {
                let generation = i32::try_from(number(2)).expect("small");
                history.assigned(at, words[1], generation, vec![partition("t")]);
            }
            "read" => history.read(partition("t"), offset(1), offset(2)),
            "end" => history.record_final_offset(partition("t"), offset(1)),
            other => panic!("unknown event {other}"),
        }
    }
    history
}

fn kinds(text: &str, guarantees: &Guarantees) -> Vec<String> {
    let violations = history(text).check(guarantees, &partition("__consumer_offsets"));
    let kind = |message: &String| {
        let words = message.trim_start_matches("group: ").split(" on ").next().expect("one");
        words.split(" of ").next().expect("one").to_owned()
    };
    violations.iter().map(kind).collect()
}

fn check(text: &str, expected: &[&str]) {
    assert_eq!(kinds(text, &Guarantees::default()), expected, "{text}");
}

#[test]
fn an_acknowledged_commit_stays_until_a_later_one() {
    check("fetch -; commit 1 5 ok; fetch 5; commit 1 9 ok; fetch 9", &[]);
    check("commit 1 5 ok; fetch -", &["stale offsets"]);
    check("commit 1 5 ok; commit 1 9 ok; fetch 5", &["stale offsets"]);
    check("commit 1 5 ok; fetch 7", &["stale offsets"]);
    check("commit 1 5 ok; commit 1 9 refused; fetch 9", &["stale offsets"]);
}

#[test]
fn a_deposed_coordinator_must_return_the_commits_that_it_accepted() {
    check("commit 1 5 ok two; commit 1 9 ok; fetch 5 two", &[]);
    check("commit 1 5 ok two; commit 1 9 ok two; fetch 5 two", &["stale offsets"]);
    check("commit 1 5 ok two; commit 1 9 ok; fetch 5", &["stale offsets"]);
}

#[test]
fn a_commit_with_unknown_outcome_may_take_effect_at_any_time_or_never() {
    check("commit 1 5 ok; commit 1 9 unknown; fetch 5; fetch 9", &[]);
    check("commit 1 9 unknown; commit 1 12 ok; fetch 9; fetch 12", &[]);
}

#[test]
fn a_generation_cannot_commit_after_the_next_is_assigned() {
    check("assign a 1; commit 1 5 ok; assign b 2; commit 2 6 ok; commit 1 7 refused", &[]);
    check("assign a 1; assign b 2; commit 1 5 ok", &["zombie commit"]);
}

#[test]
fn a_partition_has_one_owner_per_generation() {
    check("assign a 1; assign a 1; assign b 2", &[]);
    check("assign a 1; assign b 1", &["two owners"]);
}

#[test]
fn all_records_before_the_committed_offset_were_read() {
    check("read 0 4; read 3 9; commit 1 9 ok; end 9", &[]);
    check("read 0 4; read 5 9; commit 1 9 ok; end 9", &["skipped"]);
}

#[test]
fn a_loss_window_of_the_offsets_topic_exempts_overlapping_evidence() {
    let span = |from, until| TimeSpan { from: Millis::new(from), until: Some(Millis::new(until)) };
    let power = |span| DamageEvent { node: NodeId::new(1), damage: DiskDamage::PowerLost, span };
    let during = |span| {
        let faults = DurabilityFaults { damage_events: vec![power(span)], ..DurabilityFaults::default() };
        Guarantees::new(faults, BTreeMap::new())
    };
    let text = "commit 1 5 ok; commit 1 9 ok; fetch 5";
    assert_eq!(kinds(text, &during(span(15, 18))), Vec::<String>::new());
    assert_eq!(kinds(text, &during(span(50, 80))), ["stale offsets"]);
}
