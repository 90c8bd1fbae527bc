//! Tests of each anomaly class, on valid and invalid histories.

mod random;

use std::collections::{BTreeMap, BTreeSet};

use model::{Millis, NodeId, TopicName};

use super::script::history;
use super::{Anomaly, explain, find};
use crate::guarantees::{DamageEvent, DiskDamage, DurabilityFaults, Guarantees, TimeSpan, TopicGuarantees};

/// Returns the anomalies in a history of topic `t` with the loss windows `losses`. Each is rendered as its
/// class and values, with the prefix `allowed` if it is exempt.
fn anomalies(losses: &[(u64, u64)], retention_bytes: Option<u64>, text: &str) -> BTreeSet<String> {
    let damage = |&(from, until): &(u64, u64)| DamageEvent {
        node: NodeId::new(1),
        damage: DiskDamage::PowerLost,
        span: TimeSpan { from: Millis::new(from), until: Some(Millis::new(until)) },
    };
    let faults = DurabilityFaults {
        damage_events: losses.iter().map(damage).collect(),
        ..DurabilityFaults::default()
    };
    let topic =
        (TopicName::new("t").unwrap(), TopicGuarantees { min_insync: 1, flushes: false, retention_bytes });
    let guarantees = Guarantees::new(faults, BTreeMap::from([topic]));
    let (history, mut rendered) = (history(text), BTreeSet::new());
    let findings = find(&history, &guarantees);
    let violations = guarantees.classify(&findings).violations;
    for anomaly in &findings.anomalies {
        let verdict = if violations.contains(anomaly) { "" } else { "allowed " };
        let Anomaly { class, values, .. } = anomaly;
        let values: Vec<String> = values.iter().map(u64::to_string).collect();
        rendered.insert(format!("{verdict}{class} {}", values.join(" ")).trim().to_owned());
        let explanation = explain(&history, anomaly);
        assert!(explanation.starts_with(&anomaly.to_string()), "{explanation}");
        assert_eq!(
            explanation.matches("\n> ").count(),
            anomaly.ops.iter().collect::<BTreeSet<_>>().len(),
            "{explanation}"
        );
    }
    rendered
}

/// Asserts that exactly the `expected` anomalies are found.
fn check(text: &str, expected: &[&str]) {
    check_with(&[], text, expected);
}

/// Like [`check`], with loss windows.
fn check_with(losses: &[(u64, u64)], text: &str, expected: &[&str]) {
    let expected: BTreeSet<String> = expected.iter().map(|&line| line.to_owned()).collect();
    assert_eq!(anomalies(losses, None, text), expected, "in{text}");
}

#[test]
fn a_history_of_one_log_has_no_anomaly() {
    check(
        "a send t 1 2 => 0
         b assign t
         b poll t 0:1
         a send t 3 => 2
         b poll t 1:2 2:3
         - final
         f assign t
         f poll t 0:1 1:2 2:3
         f ends t 3",
        &[],
    );
}

#[test]
fn an_offset_with_two_values_is_inconsistent_across_sends_and_polls() {
    check("a send t 1 x2 => 0\n b send t 2 x2 => 0\n", &["inconsistent-offsets 1 2", "realtime 2"]);
    check(
        "[0..50] a send t 1 => unknown
         [0..50] b send t 2 => unknown
         c poll t 0:1
         d poll t 0:2",
        &["inconsistent-offsets 1 2"],
    );
    check("[0..50] a send t 1 => 0\n [0..50] b send t 2 => 1\n c poll t 0:1 1:2", &[]);
}

const REUSED: &str = "a send t 1 2 => 0
     b poll t 0:1 1:2
     [50..55] b cut t 2 to 1
     [60..65] c send t 3 => 1
     [70..75] b poll t 1:3";

#[test]
fn an_offset_may_be_reused_only_after_a_permitted_loss() {
    let violations = ["inconsistent-offsets 2 3", "realtime 3", "allowed end-regress"];
    check(REUSED, &violations);
    let allowed = ["allowed inconsistent-offsets 2 3", "allowed realtime 3", "allowed end-regress"];
    check_with(&[(30, 40)], REUSED, &allowed);
    check_with(&[(12, 13)], REUSED, &allowed);
    check_with(&[(80, 90)], REUSED, &violations);
}

#[test]
fn the_era_after_a_loss_is_checked_in_full() {
    let text = "a send t 1 => 0
         [60..65] c send t 3 => 0
         [70..75] b poll t 0:3
         [80..85] d poll t 0:1";
    let expected = ["inconsistent-offsets 1 3", "allowed realtime 3"];
    check_with(&[(30, 40)], text, &expected);
    check_with(&[(30, 40), (77, 78)], text, &["allowed inconsistent-offsets 1 3", "allowed realtime 3"]);
    check_with(&[(30, 40), (77, 82)], text, &["allowed inconsistent-offsets 1 3", "allowed realtime 3"]);
}

#[test]
fn an_epoch_writes_an_offset_once_even_after_a_loss() {
    let text = |one: &str, two: &str| {
        format!(
            "[0..2] a send t 1 => unknown
             [0..2] a send t 2 s7 => unknown
             [10..15] b poll t {one} 0:1
             [50..55] b poll t {two} 0:2"
        )
    };
    let went_back = "nonmonotonic-poll 2";
    check_with(
        &[(20, 40)],
        &text("e3", "e3"),
        &["forked-epoch 1 2", "allowed inconsistent-offsets 1 2", went_back],
    );
    check_with(&[(20, 40)], &text("e3", "e4"), &["allowed inconsistent-offsets 1 2", went_back]);
    check_with(&[(20, 40)], &text("", ""), &["allowed inconsistent-offsets 1 2", went_back]);
}

#[test]
fn a_value_has_one_offset_with_idempotence_and_one_per_attempt_without() {
    let text = |options: &str| format!("a send t 1 {options} => 1\n b assign t\n b poll t 0:1 1:1");
    check(&text(""), &["duplicate 1"]);
    check(&text("x3"), &["duplicate 1"]);
    check(&text("plain"), &["duplicate 1"]);
    check(&text("plain x2"), &["allowed duplicate 1"]);
    check(&text("many x3"), &["allowed duplicate 1"]);
    check("a send t 1 plain x2 => 2\n b poll t 0:1 1:1 2:1", &["duplicate 1"]);
}

#[test]
fn a_loss_exempts_a_duplicate_only_if_the_first_copy_was_lost() {
    let text = "a send t 1 x2 => 0\n [50..55] b poll t 1:1\n";
    check(text, &["duplicate 1"]);
    check_with(&[(20, 40)], text, &["allowed duplicate 1"]);
    let both = format!("{text} [60..65] c poll t 0:1 1:1");
    check_with(&[(20, 40)], &both, &["duplicate 1"]);
}

#[test]
fn an_acknowledged_value_that_reads_passed_over_is_lost() {
    check("a send t 1 => 0\n a send t 2 => 1\n b poll t 1:2", &["lost-write 1"]);
    check("a send t 1 => 0\n a send t 2 => 1\n b poll t 0:1", &[]);
    check("a send t 1 acks=1 => 0\n a send t 2 => 1\n b poll t 1:2", &[]);
    check("a send t 1 => unknown\n a send t 2 s5 => 1\n b poll t 1:2", &[]);
    check("a send t 1 => 0\n a send t 2 => 1\n b poll t 1:2\n - delete t", &[]);
}

#[test]
fn a_loss_exempts_only_values_sent_before_its_end() {
    let text = "a send t 1 => 0\n a send t 2 => 1\n b poll t 1:2";
    check_with(&[(2, 3)], text, &["allowed lost-write 1"]);
    check_with(&[(100, 110)], text, &["allowed lost-write 1"]);
    let text = "[50..55] a send t 1 => 0\n [60..65] a send t 2 => 1\n [70..75] b poll t 1:2";
    check_with(&[(2, 3)], text, &["lost-write 1"]);
}

#[test]
fn a_value_that_was_read_must_exist_in_the_final_phase() {
    let text = |last: &str| {
        format!(
            "a send t 1 => 0
             [10..60] a send t 2 s5 => unknown
             a send t 3 s6 => 2
             b poll t 0:1 1:2 2:3
             - final
             {last}"
        )
    };
    check(&text("f poll t 0:1 1:2 2:3"), &[]);
    check(&text("f poll t 0:1 2:3"), &["lost-write 2", "int-poll-skip 2"]);
    check(&text("f poll t 0:1 1:2"), &["unseen 3"]);
    check(&text("f poll t"), &["unseen 1", "unseen 2", "unseen 3"]);
}

#[test]
fn an_acknowledged_value_must_be_read_in_the_final_phase() {
    let text = "a send t 1 => 0\n a send t 2 => ok\n a send t 3 => 5\n";
    check(text, &[]);
    check(&format!("{text} - final\n f poll t 0:1"), &["unseen 2", "unseen 3"]);
    check(&format!("{text} - final\n f poll t 0:1 1:2 5:3"), &[]);
    check(&format!("{text} - final\n f poll t 0:1\n - delete t"), &[]);
    let expected = ["allowed unseen 2", "allowed unseen 3"];
    check_with(&[(12, 22)], &format!("{text} - final\n f poll t 0:1"), &expected);
}

#[test]
fn a_rejected_value_must_not_be_read_even_after_a_loss() {
    let text = "a send t 1 => refused\n b poll t 0:1";
    check(text, &["aborted-read 1"]);
    check_with(&[(2, 8)], text, &["aborted-read 1"]);
    check("a send t 1 => refused\n a send t 2 s4 => 0\n b poll t 0:2", &[]);
    check("a send t 1 => unknown\n b poll t 0:1", &[]);
}

#[test]
fn a_value_that_was_not_yet_sent_is_a_phantom() {
    check("b poll t 0:1", &["phantom-read 1"]);
    check("a send u 1 => 0\n b poll t 0:1", &["phantom-read 1"]);
    check("b poll t 0:1\n a send t 1 => 0", &["phantom-read 1"]);
    check("[0..50] b poll t 0:1\n [5..20] a send t 1 => 0", &[]);
    check_with(&[(0, 100)], "b corrupt t 4", &["phantom-read"]);
}

#[test]
fn a_consumer_skips_nothing_without_a_seek() {
    let sent = "a send t 1 2 3 4 => 0\n c poll t 0:1 1:2 2:3 3:4\n";
    let check = |polls: &str, expected: &[&str]| check(&format!("{sent}{polls}"), expected);
    check("b assign t\n b poll t 0:1 1:2\n b poll t 2:3", &[]);
    check("b assign t\n b poll t 0:1\n b poll t 2:3", &["poll-skip 2"]);
    check("b assign t\n b poll t 1:2", &["poll-skip 1"]);
    check("b assign t@1\n b poll t 1:2", &[]);
    check("b poll t 1:2", &[]);
    check("b assign t\n b poll t 0:1\n b assign t@2\n b poll t 2:3", &[]);
    check("b subscribe t\n b poll t 0:1\n b poll t 2:3", &["allowed poll-skip 2"]);
    check("b assign t\n b poll t 0:1 2:3", &["int-poll-skip 2"]);
    check("b subscribe t\n b poll t 0:1 2:3", &["int-poll-skip 2"]);
}

#[test]
fn offsets_without_known_values_do_not_count_as_skipped() {
    check("a send t 1 => 0\n a send t 2 => 2\n b assign t\n b poll t 0:1 2:2", &[]);
    check("a send t 1 => 0\n a send t 2 => 2\n b assign t\n b poll t 0:1\n b poll t 2:2", &[]);
}

#[test]
fn values_from_before_a_loss_need_not_be_read_after_it() {
    let text = "a send t 1 => 0
         c poll t 0:1
         [60..65] a send t 2 s9 => 1
         [70..75] b assign t
         [80..85] b poll t 1:2";
    check(text, &["poll-skip 1"]);
    check_with(&[(30, 40)], text, &["allowed poll-skip 1"]);
}

#[test]
fn a_consumer_does_not_go_back_without_a_seek() {
    let sent = "a send t 1 2 3 => 0\n";
    let check = |polls: &str, expected: &[&str]| check(&format!("{sent}{polls}"), expected);
    check("b poll t 0:1 1:2\n b poll t 1:2 2:3", &["nonmonotonic-poll 2"]);
    check("b poll t 0:1 1:2\n b assign t@1\n b poll t 1:2 2:3", &[]);
    check("b assign t@1\n b poll t 0:1", &["nonmonotonic-poll 1"]);
    check("b subscribe t\n b poll t 0:1 1:2\n b poll t 1:2", &["allowed nonmonotonic-poll 2"]);
    check("b poll t 1:2 0:1", &["int-nonmonotonic-poll 2 1"]);
    check("b subscribe t\n b poll t 0:1 0:1", &["int-nonmonotonic-poll 1 1"]);
}

#[test]
fn a_reported_truncation_moves_the_consumer() {
    let text = "a send t 1 2 => 0\n b poll t n3 0:1 1:2\n b cut t 2 to 1 n3\n b poll t n3 1:2";
    check(text, &["end-regress"]);
    check_with(&[(12, 18)], text, &["allowed end-regress"]);
}

#[test]
fn sends_stay_in_order_unless_pipelined_without_idempotence() {
    let text =
        |one: &str, two: &str| format!("[0..50] a send t 1 {one} => 1\n [5..50] a send t 2 {two} => 0");
    check(&text("s1", "s2"), &["nonmonotonic-send 2"]);
    check(&text("plain", "plain"), &["nonmonotonic-send 2"]);
    check(&text("many", "many"), &[]);
    check(&text("", ""), &["nonmonotonic-send 2", "reordered-send 2"]);
    check("[0..50] a send t 1 => 0\n [5..50] a send t 2 => 1", &[]);
    check(
        "[0..50] a send t 1 2 => 0\n [5..50] a send t 3 plain => 1",
        &["nonmonotonic-send 3", "inconsistent-offsets 2 3"],
    );
    let lost = "a send t 1 => 4\n [50..55] a send t 2 s8 => 1";
    check_with(&[(20, 30)], lost, &["allowed nonmonotonic-send 2", "allowed realtime 2"]);
}

#[test]
fn unacknowledged_sends_of_one_producer_id_also_stay_in_order() {
    let text = |one: &str, two: &str| {
        format!("[0..5] a send t 1 {one} => unknown\n [2..9] a send t 2 {two} => unknown\n b poll t 0:2 1:1")
    };
    check(&text("s1", "s1"), &["reordered-send 2"]);
    check(&text("s1", "s2"), &[]);
    check(&text("plain", "plain"), &[]);
}

#[test]
fn a_batch_is_contiguous() {
    check("a send t 1 2 => unknown\n b send t 3 => 1\n c poll t 0:1 1:3 2:2", &["torn-batch 1 2 3"]);
    check("a send t 1 2 => unknown\n c poll t 0:2 1:1", &["torn-batch 1 2"]);
    check(
        "a send t 1 2 plain x2 => 2\n c poll t 0:1 1:2 2:1 3:2",
        &["allowed duplicate 1", "allowed duplicate 2"],
    );
}

#[test]
fn offsets_follow_real_time_between_processes() {
    check("a send t 1 => 5\n b send t 2 => 3", &["realtime 2"]);
    check("a send t 1 => 3\n b send t 2 => 5", &[]);
    check("[0..50] a send t 1 => 5\n [10..20] b send t 2 => 3", &[]);
    check("a send t 1 => 5\n b send u 2 => 3", &[]);
    check("a send t 1 acks=1 => 5\n b send t 2 => 3", &[]);
    check_with(&[(7, 8)], "a send t 1 => 5\n b send t 2 => 3", &["allowed realtime 2"]);
    check_with(&[(30, 40)], "a send t 1 => 5\n b send t 2 => 3", &["realtime 2"]);
}

#[test]
fn a_log_does_not_end_before_an_offset_that_was_read() {
    let sent = "a send t 1 2 => 0\n b poll t n3 0:1 1:2\n";
    let check = |rest: &str, expected: &[&str]| check(&format!("{sent}{rest}"), expected);
    check("b ends t 1 n3", &["end-regress"]);
    check("b ends t 1 n2", &["allowed end-regress"]);
    check("b ends t 1", &["allowed end-regress"]);
    check("b ends t 2 n3", &[]);
    check("c ends t 1 n3", &[]);
    check("b out t 2 n4", &["end-regress"]);
    check("b out t 5 n4", &[]);
    check("b cut t 2 to 1 n3", &["end-regress"]);
}

#[test]
fn the_log_start_offset_does_not_move_without_retention() {
    let sent = "a send t 1 2 => 0\n b poll t 0:1 1:2\n";
    let check = |rest: &str, expected: &[&str]| check(&format!("{sent}{rest}"), expected);
    check("b begins t 0", &[]);
    check("b begins t 1", &["lost-start"]);
    check("b begins t 1\n - delete t", &[]);
    check_with(&[(12, 13)], &format!("{sent}b begins t 1"), &["allowed lost-start"]);
    check_with(&[(30, 40)], &format!("{sent}b begins t 1"), &["lost-start"]);
}

#[test]
fn retention_keeps_at_least_retention_bytes() {
    let text = "a send t 1 2 3 => 0
         b poll t 0:1 1:2 2:3
         b begins t 1
         - final
         f assign t
         f poll t 1:2 2:3";
    let anomalies = |retention_bytes| anomalies(&[], Some(retention_bytes), text);
    assert_eq!(anomalies(2 * 400), BTreeSet::new());
    assert_eq!(anomalies(2 * 400 + 1), BTreeSet::from(["lost-start".to_owned()]));
    check(text, &["lost-start", "lost-write 1", "poll-skip 1"]);
}

#[test]
fn the_high_watermark_may_lag_behind_earlier_reads() {
    check("a send t 1 2 => 0\n b poll t hw 2 0:1 1:2\n b poll t hw 1", &["allowed watermark-regress"]);
    check("a send t 1 2 => 0\n b poll t hw 2 0:1 1:2\n b poll t hw 2", &[]);
}

#[test]
fn an_explanation_lists_the_relevant_operations_and_marks_the_evidence() {
    let history = history(
        "a send t 1 => 0
         a send t 2 => 1
         c send u 9 => 0
         b poll t 1:2",
    );
    let findings = find(&history, &Guarantees::new(DurabilityFaults::default(), BTreeMap::new()));
    assert_eq!(findings.anomalies.len(), 1);
    let explanation = explain(&history, &findings.anomalies[0]);
    let expected = [
        "lost-write on t-0: 1 was acknowledged at offset 0; it was not read, though offset 1 was",
        ">       0..5       ms     #0 a        sends [1] to t-0 (idempotent 0, 1 attempts): acknowledged at 0",
        ">      30..35      ms     #3 b        polls t-0 from 1: offsets 1 to 1, with 1:2",
        "",
    ];
    assert_eq!(explanation, expected.join("\n"));
}
