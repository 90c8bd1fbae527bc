//! Histories of one record, which was sent at time 0.

use std::time::Duration;

use super::*;

const RECORD: RecordId = (Offset::ZERO, 7);

fn at(seconds: u64) -> Millis {
    Millis::new(seconds * 1_000)
}

fn history(retention_seconds: u64) -> RetentionHistory {
    let mut history = RetentionHistory::new(RetentionPolicy::new(Duration::from_secs(retention_seconds)));
    history.record_ack(RECORD, at(0), at(0));
    history
}

/// Observes the record at each second, in places such as `log1 trash2 remote`.
fn observe(history: &mut RetentionHistory, steps: &[(u64, &str)]) -> Verdict {
    steps.iter().try_for_each(|&(second, places)| {
        let nodes = |prefix: &str| -> Vec<NodeId> {
            let ids = places.split(' ').filter_map(|place| place.strip_prefix(prefix)?.parse().ok());
            ids.map(NodeId::new).collect()
        };
        let locations =
            Locations { logs: nodes("log"), trash: nodes("trash"), is_remote: places.contains("remote") };
        history.observe(at(second), &Inventory::from([(RECORD, locations)]))
    })
}

#[track_caller]
fn check(verdict: Verdict, rule: Option<&str>) {
    assert_eq!(verdict.as_ref().err().and_then(|text| text.split(':').next()), rule, "{verdict:?}");
}

#[test]
fn only_an_expired_record_may_be_erased_at_once() {
    check(observe(&mut history(20), &[(1, "log1 log2"), (20, "")]), None);
    check(observe(&mut history(20), &[(1, "log1 log2"), (10, "")]), Some("destroyed"));
    check(observe(&mut history(20), &[(1, "log1 log2"), (10, "log2")]), Some("erased"));
}

#[test]
fn only_an_expired_record_may_be_unserved() {
    for (second, rule) in [(10, Some("unserved")), (20, None)] {
        let mut history = history(20);
        check(history.check_read(at(second), &history.unexpired_range(at(0)), &BTreeSet::new()), rule);
        history.record_start(at(second), NodeId::new(1), Offset::new(1));
        check(observe(&mut history, &[(21, "trash1")]), rule);
    }
}

#[test]
fn a_reassigned_log_waits_in_the_trash() {
    for (second, rule) in [(60, Some("erased")), (81, None)] {
        check(observe(&mut history(999), &[(50, "log1"), (51, "trash1 log2"), (second, "log2")]), rule);
    }
}

#[test]
fn a_remote_segment_waits_in_the_trash_unless_its_upload_may_have_failed() {
    check(observe(&mut history(20), &[(1, "log1"), (5, "remote"), (21, "")]), Some("destroyed"));
    check(observe(&mut history(20), &[(1, "log1"), (5, "remote"), (50, "")]), None);
    check(observe(&mut history(20), &[(5, "log1 remote"), (20, "remote"), (21, "")]), None);
}

#[test]
fn a_record_that_expires_on_arrival_waits_in_some_trash() {
    check(observe(&mut history(0), &[(1, "")]), Some("destroyed"));
    check(observe(&mut history(0), &[(1, "trash1 log2"), (2, "trash1"), (30, "")]), None);
}

#[test]
fn a_record_that_a_recent_change_removes_waits_in_the_trash() {
    for (second, rule) in [(21, Some("destroyed")), (41, None)] {
        let mut history = history(999);
        history.policy.begin_change(at(10), Duration::from_secs(20));
        history.policy.complete_change(at(11));
        check(observe(&mut history, &[(second, "")]), rule);
    }
}

#[test]
fn a_record_from_before_a_shorter_retention_waits_in_the_trash_however_late() {
    for (earlier, acked, erased, rule) in [
        (999, 0, 101, Some("destroyed")),
        (999, 34, 101, Some("destroyed")),
        (999, 35, 101, None),
        (999, 0, 130, None),
        (110, 0, 111, None),
    ] {
        let mut history = history(earlier);
        history.record_ack(RECORD, at(0), at(acked));
        history.policy.begin_change(at(10), Duration::from_secs(100));
        history.policy.complete_change(at(11));
        check(observe(&mut history, &[(99, "log1"), (erased, "")]), rule);
    }
}

#[test]
fn a_node_that_misses_a_longer_retention_may_only_use_the_trash() {
    for (informed, places, rule) in
        [(40, "trash1 log2", None), (40, "log2", Some("erased")), (20, "trash1 log2", Some("unserved"))]
    {
        let mut history = history(30);
        check(observe(&mut history, &[(20, "log1 log2")]), None);
        history.policy.begin_change(at(1), Duration::from_secs(999));
        history.policy.end_erasures(at(20));
        history.policy.complete_change(at(informed));
        history.record_start(at(30), NodeId::new(1), Offset::new(1));
        check(observe(&mut history, &[(31, places)]), rule);
    }
}

#[test]
fn after_a_rollback_the_intact_replicas_have_the_record_in_the_trash() {
    for (places, rule) in [("trash2 trash3", None), ("trash2", Some("erased")), ("", Some("destroyed"))] {
        let mut history = history(999);
        check(observe(&mut history, &[(1, "log1 log2 log3")]), None);
        history.record_lost_disk(at(2), NodeId::new(1));
        history.policy.record_rollback(at(2));
        check(observe(&mut history, &[(3, places)]), rule);
    }
}

#[test]
fn an_expired_record_leaves_all_nodes_but_the_odd_one() {
    let (mut history, odd) = (history(20), Some(NodeId::new(1)));
    check(history.check_removed(at(19), odd), None);
    check(history.check_removed(at(20), odd), Some("overdue"));
    history.record_start(at(21), NodeId::new(1), Offset::new(1));
    for (places, removed, freed) in [
        ("log1 log2", Some("overdue"), Some("overdue")),
        ("log1 trash2", None, Some("overdue")),
        ("log1", None, None),
    ] {
        check(observe(&mut history, &[(22, places)]), None);
        check(history.check_removed(at(20), odd), removed);
        check(history.check_freed(at(22), at(20), odd), freed);
    }
    check(history.check_freed(at(50), at(20), odd), Some("overdue"));
    check(history.check_empty(), Some("overdue"));
    check(observe(&mut history, &[(51, "")]), None);
    check(history.check_empty(), None);
}
