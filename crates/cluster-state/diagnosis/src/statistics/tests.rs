//! Tests of the histories of traffic and lag.

use model::{PartitionIndex, TopicId, TopicName};
use private_rpc::diagnosis::{LagEntry, LatencyBucket, StatisticsSample};

use super::{HISTORY_MS, LagHistory, OffsetLag, STEP_MS, TrafficHistory, Visibility};

const START: i64 = 1_800_000_000_000;
const ALL: Visibility<'static> = Visibility { topic: &name, group: &|_| true };

fn id(topic: u8) -> TopicId {
    TopicId::from_u128(topic.into())
}

fn name(topic: TopicId) -> Option<TopicName> {
    (0..=u8::MAX).find(|it| id(*it) == topic).and_then(|it| TopicName::new(&format!("t{it}")).ok())
}

/// Records step number `step`. Each counter is a topic, a partition and its records since it was opened.
fn record(history: &mut TrafficHistory, step: i64, counters: &[(u8, i32, u64)]) {
    let sample = StatisticsSample {
        time: START + step * STEP_MS,
        duration_ms: STEP_MS as i32,
        produce_latency: vec![LatencyBucket { micros: 8 - step as i32 % 2, count: 1 }],
        ..StatisticsSample::default()
    };
    let counters = counters.iter().map(|it| ((id(it.0), PartitionIndex::new(it.1)), [it.2 * 10, it.2, 0]));
    history.record(sample, counters.collect());
}

/// Returns the start in seconds, the covered seconds and the records of each sample.
fn steps(samples: &[StatisticsSample]) -> Vec<(i64, i32, i64)> {
    samples.iter().map(|it| ((it.time - START) / 1_000, it.duration_ms / 1_000, it.records_in)).collect()
}

#[test]
fn counts_survive_removed_and_reopened_partitions() {
    let mut history = TrafficHistory::default();
    record(&mut history, 0, &[(1, 0, 5), (1, 1, 7), (2, 0, 100)]);
    record(&mut history, 1, &[(1, 1, 8), (2, 0, 100)]);
    record(&mut history, 2, &[(1, 0, 1), (1, 1, 2), (3, 0, 4)]);
    assert_eq!(steps(&history.node_history(START, STEP_MS)), [(0, 5, 112), (5, 5, 1), (10, 5, 7)]);
    assert_eq!(steps(&history.topic_history(id(1))), [(0, 15, 16)]);
    assert_eq!(steps(&history.topic_history(id(4))), [(0, 15, 0)]);
    assert_eq!((history.recent_ms(), history.recent_counts(id(3))), (15_000, Some([40, 4, 0])));
    let [merged] = &history.node_history(START + 7_000, 15_000)[..] else { panic!("expected one step") };
    let latency: Vec<_> = merged.produce_latency.iter().map(|it| (it.micros, it.count)).collect();
    assert_eq!((merged.records_in, latency), (120, vec![(7, 1), (8, 2)]));
}

#[test]
fn traffic_is_stored_for_one_hour_at_an_even_rate() {
    let mut history = TrafficHistory::default();
    for step in 0..1_000 {
        record(&mut history, step, &[(1, 0, 5 * (step as u64 + 1)), (2, 0, 9)]);
    }
    assert_eq!(history.node_history(0, STEP_MS).len() as i64, HISTORY_MS / STEP_MS + 1);
    let minutes = steps(&history.topic_history(id(1)));
    assert_eq!(minutes.len(), 60);
    assert!(minutes.iter().all(|it| i64::from(it.1) == it.2), "one record per second: {minutes:?}");
    assert_eq!(history.all_recent_counts(), [(id(1), [300, 30, 0])]);
}

#[test]
fn a_clock_that_is_set_back_replaces_the_future() {
    let mut history = TrafficHistory::default();
    for (step, records) in [(0, 1), (100, 3), (1, 7), (1, 8)] {
        record(&mut history, step, &[(1, 0, records)]);
    }
    assert_eq!(steps(&history.node_history(0, STEP_MS)), [(0, 5, 1), (5, 10, 5)]);
    assert_eq!(steps(&history.topic_history(id(1))), [(0, 15, 6)]);
}

/// Creates the lag of an offset. A negative lag is unknown.
fn lag(group: &str, topic: u8, partition: i32, offset: i64, records: i64, age_ms: i64) -> OffsetLag {
    let known = |value: i64| (value >= 0).then_some(value);
    let (group, topic) = (group.to_owned(), id(topic));
    OffsetLag { group, topic, partition, offset, records: known(records), age_ms: known(age_ms) }
}

fn lines(entries: &[LagEntry]) -> Vec<String> {
    entries.iter().map(|it| format!("{}/{} {} {}", it.group, it.topic, it.records, it.millis)).collect()
}

#[test]
fn totals_cover_only_visible_topics_and_groups_and_an_unknown_part_is_not_zero() {
    let mut history = LagHistory::default();
    let offsets = vec![
        lag("a", 1, 0, 1, 10, 500),
        lag("b", 1, 0, 1, 70, 100),
        lag("a", 2, 0, 1, 100, 9_000),
        lag("a", 1, 1, 1, 5, 0),
        lag("c", 3, 0, 1, 0, 0),
        lag("c", 3, 1, 1, -1, -1),
    ];
    history.record(START, offsets);
    assert_eq!(lines(&history.group_totals(ALL)), ["a/ 115 9000", "b/ 70 100", "c/ -1 -1"]);
    assert_eq!(lines(&history.topic_maxima(ALL)), ["/t1 70 500", "/t2 100 9000", "/t3 -1 -1"]);
    assert_eq!(lines(&history.topic_groups(&[id(1)], ALL)), ["a/t1 15 500", "b/t1 70 100"]);
    let some =
        Visibility { topic: &|topic| name(topic).filter(|_| topic == id(1)), group: &|group| group != "b" };
    assert_eq!(lines(&history.group_totals(some)), ["a/ 15 500"]);
    assert_eq!(lines(&history.topic_maxima(some)), ["/t1 15 500"]);
    assert_eq!(lines(&history.topic_groups(&[id(1), id(2)], some)), ["a/t1 15 500"]);
    let series = history.history("a", some).1;
    assert_eq!(
        series.iter().map(|it| (&*it.topic, it.records[0])).collect::<Vec<_>>(),
        [("", 15), ("t1", 15)]
    );
    assert_eq!((history.history("b", some).0, history.positions("a", some).len()), (vec![], 2));
}

#[test]
fn a_stopped_group_ages_in_one_point_and_a_moved_group_keeps_its_history_for_an_hour() {
    let mut history = LagHistory::default();
    history.record(START, vec![lag("a", 1, 0, 7, 10, 2_000)]);
    history.record(START + 5_000, vec![lag("a", 1, 0, 7, 10, 7_003)]);
    let position = history.positions("a", ALL).remove(0);
    assert_eq!((history.points(), position.since, position.has_moved), (1, START, false));
    history.record(START + 10_000, vec![lag("a", 1, 0, 17, 0, 0)]);
    let position = history.positions("a", ALL).remove(0);
    assert_eq!((position.since, position.has_moved), (START + 10_000, true));
    history.record(START + 15_000, Vec::new());
    let (times, series) = history.history("a", ALL);
    assert_eq!(times, [START, START + 5_000, START + 10_000]);
    assert_eq!((&series[0].millis[..], &series[0].committed[..]), (&[2_000, 7_000, 0][..], &[7, 7, 17][..]));
    assert_eq!((history.group_totals(ALL), history.positions("a", ALL)), (vec![], vec![]));
    history.record(START + 15_000 + HISTORY_MS, Vec::new());
    assert_eq!(history.points(), 0);
}

#[test]
fn many_changing_groups_get_a_coarser_history_but_the_latest_lag() {
    let mut history = LagHistory::default();
    for round in 0..12 {
        let offsets = (0..5_000).map(|it| lag(&format!("g{}", it / 5), (it % 5) as u8, 0, round, round, 0));
        history.record(START + round * 15_000, offsets.collect());
    }
    // 5,000 changes may be stored every 72 s.
    assert_eq!(history.points(), 3 * 5_000);
    assert_eq!(history.history("g0", ALL).1[0].records, [0, 25, 50, 55]);
}
