//! Tests of which faults weaken which guarantees.

use std::collections::BTreeMap;

use model::{Millis, NodeId};

use super::{DamageEvent, DiskDamage, DurabilityFaults, Guarantees, TimeSpan, TopicGuarantees, is_exempt};
use crate::anomalies::script::partition;
use crate::anomalies::{AnomalyClass, Exemption};

/// Parses damage such as `power 1 10..20, disk 2 15..`, and returns the topic's loss windows as text.
fn losses(min_insync: usize, flushes: bool, script: &str) -> String {
    let guarantees = parse_guarantees(min_insync, flushes, script);
    let describe = |span: &TimeSpan| {
        let until = span.until.map_or(String::new(), |until| until.get().to_string());
        format!("{}..{until}", span.from.get())
    };
    guarantees.loss_windows(&partition("t")).iter().map(describe).collect::<Vec<_>>().join(" ")
}

fn parse_guarantees(min_insync: usize, flushes: bool, script: &str) -> Guarantees {
    let mut faults =
        DurabilityFaults { voters: (1..=3).map(NodeId::new).collect(), ..DurabilityFaults::default() };
    for text in script.split(", ").filter(|text| !text.is_empty()) {
        let words: Vec<&str> = text.split(' ').collect();
        let (from, until) = words[2].split_once("..").unwrap();
        let at = |text: &str| text.parse().ok().map(Millis::new);
        let span = TimeSpan { from: at(from).unwrap(), until: at(until) };
        let damage = match words[0] {
            "power" => DiskDamage::PowerLost,
            "sync" => DiskDamage::SyncFailed,
            "logs" => DiskDamage::LogsLost,
            "bits" => {
                faults.corruptions.push((partition(words[1]), span));
                continue;
            }
            "disk" => DiskDamage::DiskLost,
            "unclean" => {
                faults.unclean_elections.push((partition(words[1]), span));
                continue;
            }
            other => panic!("unknown damage '{other}'"),
        };
        let node = NodeId::new(words[1].parse().unwrap());
        faults.damage_events.push(DamageEvent { node, damage, span });
    }
    let topic = TopicGuarantees { min_insync, flushes, retention_bytes: None };
    Guarantees::new(faults, BTreeMap::from([(partition("t").topic, topic)]))
}

fn check(min_insync: usize, flushes: bool, script: &str, expected: &str) {
    assert_eq!(losses(min_insync, flushes, script), expected, "min {min_insync}, {script}");
}

#[test]
fn fewer_nodes_than_min_insync_replicas_may_lose_power_at_once() {
    check(2, false, "", "");
    check(2, false, "power 1 10..20", "");
    check(2, false, "power 1 10..20, power 2 30..40", "");
    check(2, false, "power 1 10..20, power 2 15..40", "15..40");
    check(3, false, "power 1 10..20, power 2 15..40", "");
    check(1, false, "power 1 10..20, power 1 30..40", "10..20 30..40");
    check(2, false, "power 1 10..20, power 1 15..40", "");
}

#[test]
fn a_loss_window_lasts_until_all_overlapping_damage_is_repaired() {
    check(2, false, "power 1 10..50, power 2 20..30, power 3 45..90", "20..90");
    check(2, false, "power 1 10.., power 2 20..30", "20..");
    check(2, false, "power 3 45..90, power 2 20..30, power 1 10..30", "20..30");
    check(3, false, "power 1 10..30, power 2 20..50, power 3 40..60", "");
}

#[test]
fn flushed_records_survive_power_loss_but_not_lost_disks() {
    check(2, true, "power 1 10.., power 2 10.., power 3 10..", "");
    check(2, true, "sync 1 10.., sync 2 10..", "");
    check(2, false, "sync 1 10..20, power 2 10..20", "10..20");
    check(2, true, "disk 1 10..30, logs 2 20..30", "20..30");
}

#[test]
fn a_damaged_replica_permits_no_loss() {
    check(1, false, "bits t 10..20", "");
    check(2, false, "bits t 10..20, power 1 10..20", "");
}

#[test]
fn an_unclean_election_opens_a_loss_window_for_its_partition() {
    check(2, true, "unclean t 10..20", "10..20");
    check(2, true, "unclean u 10..20", "");
    check(1, false, "unclean t 15..30, power 1 10..20", "10..30");
}

#[test]
fn an_unknown_topic_gets_the_weakest_guarantees() {
    let guarantees = parse_guarantees(3, true, "power 1 10..20");
    assert!(guarantees.is_lossy(&partition("u"), Millis::new(15)));
    assert!(!guarantees.is_lossy(&partition("t"), Millis::new(15)));
    assert!(!guarantees.is_lossy(&partition("u"), Millis::new(21)));
}

#[test]
fn metadata_is_lost_only_with_a_majority_of_the_voters_disks() {
    let lost = |script| parse_guarantees(2, true, script).metadata_lost();
    assert_eq!(lost("power 1 10.., power 2 10.., power 3 10.."), None);
    assert_eq!(lost("disk 1 10.."), None);
    assert_eq!(lost("disk 1 10..20, disk 2 30..40"), None);
    assert_eq!(lost("disk 1 10.., disk 4 20.., disk 5 20.."), None, "brokers do not vote");
    assert_eq!(lost("disk 1 10.., disk 2 20.."), Some(Millis::new(20)));
    check(3, true, "disk 1 10..40, disk 2 20..40", "20..");
}

#[test]
fn a_loss_never_exempts_contradictions_within_one_log() {
    let never = AnomalyClass::ALL.into_iter().filter(|&class| !is_exempt(class, Exemption::PermittedLoss));
    let never: Vec<&str> = never.map(AnomalyClass::name).collect();
    let expected = [
        "forked-epoch",
        "aborted-read",
        "phantom-read",
        "nonmonotonic-poll",
        "int-nonmonotonic-poll",
        "torn-batch",
    ];
    assert_eq!(never, expected);
}
