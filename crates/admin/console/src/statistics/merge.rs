//! Merges the samples of several brokers into the values of the cluster.
//!
//! Rates are added, and percentiles come from merged histograms. A step that a running broker missed is a gap,
//! because the sum of the others would look like a drop.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use client::statistics::BrokerSamples;
use metrics::HistogramSnapshot;
use private_rpc::diagnosis::{LagEntry, LatencyBucket, Statistics, StatisticsSample};
use serde::Serialize;

/// The most steps of a chart, whatever times the brokers report.
const STEPS_MAX: i64 = 1_000;
/// The time by which a broker's samples may start later than another's without a notice.
const LATE_START_MS: i64 = 60_000;
/// The time without a measurement of lag from which a chart has a gap, unless the measurements are rarer anyway.
const LAG_GAP_MS: i64 = 150_000;

/// Traffic per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Rates {
    pub(crate) bytes_in: f64,
    pub(crate) records_in: f64,
    pub(crate) bytes_out: f64,
}

/// A consumer lag. `None` is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Lag {
    pub(crate) records: Option<i64>,
    pub(crate) seconds: Option<f64>,
}

/// The lag of a group over all its topics.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GroupLag {
    pub(crate) lag: Lag,
    pub(crate) topics: usize,
}

/// Traffic per second at each of `times`. `None` is a gap.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct TrafficHistory {
    pub(crate) times: Vec<i64>,
    pub(crate) bytes_in: Vec<Option<f64>>,
    pub(crate) records_in: Vec<Option<f64>>,
    pub(crate) bytes_out: Vec<Option<f64>>,
}

/// The history of one broker or of the cluster. A latency is `None` in a step without requests.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct NodeHistory {
    #[serde(flatten)]
    pub(crate) traffic: TrafficHistory,
    requests: Vec<Option<f64>>,
    connections: Vec<Option<f64>>,
    /// The used share of the fullest disk.
    disk_used: Vec<Option<f64>>,
    produce_p50_ms: Vec<Option<f64>>,
    produce_p99_ms: Vec<Option<f64>>,
    fetch_p50_ms: Vec<Option<f64>>,
    fetch_p99_ms: Vec<Option<f64>>,
}

/// A group's lag at each of `times`: in total, and in the topics with the most lag.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct LagHistory {
    pub(crate) times: Vec<i64>,
    pub(crate) total: LagSeries,
    pub(crate) topics: Vec<LagSeries>,
}

/// One line of a [`LagHistory`]. `committed` is the sum of the committed offsets.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct LagSeries {
    pub(crate) topic: String,
    pub(crate) records: Vec<Option<i64>>,
    pub(crate) seconds: Vec<Option<f64>>,
    pub(crate) committed: Vec<Option<i64>>,
}

impl Rates {
    /// Returns a broker's rates in the steps that start within `window_ms` of its last one.
    pub(crate) fn recent(broker: &BrokerSamples, window_ms: i64) -> Self {
        let samples = &broker.statistics.samples;
        let since = samples.last().map_or(0, |last| last.time - window_ms);
        let sum = |count: fn(&StatisticsSample) -> i64| {
            samples.iter().filter(|it| it.time > since).map(count).sum()
        };
        let counts = [sum(|it| it.bytes_in), sum(|it| it.records_in), sum(|it| it.bytes_out)];
        Self::of(counts, sum(|it| it.duration_ms.into()))
    }

    /// Returns the rates of counts that cover `duration_ms`.
    fn of(counts: [i64; 3], duration_ms: i64) -> Self {
        let [bytes_in, records_in, bytes_out] = counts.map(|count| per_second(count, duration_ms));
        Self { bytes_in, records_in, bytes_out }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            bytes_in: self.bytes_in + other.bytes_in,
            records_in: self.records_in + other.records_in,
            bytes_out: self.bytes_out + other.bytes_out,
        }
    }
}

impl Lag {
    pub(super) fn of(entry: &LagEntry) -> Self {
        Self { records: known(entry.records), seconds: seconds(entry.millis) }
    }
}

impl NodeHistory {
    /// Adds up the brokers, whose samples have steps of `step_ms`.
    pub(crate) fn merge(brokers: &[BrokerSamples], step_ms: i64) -> Self {
        let mut by_step: BTreeMap<i64, Vec<&StatisticsSample>> = BTreeMap::new();
        let mut starts = Vec::new();
        for broker in brokers {
            let step_of =
                |it: &StatisticsSample| (it.time + broker.clock_shift_ms + step_ms / 2).div_euclid(step_ms);
            broker.statistics.samples.iter().for_each(|it| by_step.entry(step_of(it)).or_default().push(it));
            starts.extend(broker.statistics.samples.first().map(step_of));
        }
        by_step.retain(|step, samples| samples.len() == starts.iter().filter(|start| *start <= step).count());
        let mut history = Self::default();
        if let Some((first, last)) = by_step.keys().next().zip(by_step.keys().next_back()) {
            for step in (last - STEPS_MAX).max(*first)..=*last {
                history.push(step * step_ms, by_step.get(&step).map_or(&[], Vec::as_slice));
            }
        }
        history
    }

    fn push(&mut self, time: i64, samples: &[&StatisticsSample]) {
        let sum = |value: &dyn Fn(&StatisticsSample) -> f64| {
            samples.iter().map(|it| value(it)).reduce(|one, other| one + other).map(rounded)
        };
        let rate =
            |count: fn(&StatisticsSample) -> i64| sum(&|it| per_second(count(it), it.duration_ms.into()));
        self.traffic.times.push(time);
        self.traffic.bytes_in.push(rate(|it| it.bytes_in));
        self.traffic.records_in.push(rate(|it| it.records_in));
        self.traffic.bytes_out.push(rate(|it| it.bytes_out));
        self.requests.push(rate(|it| it.requests));
        self.connections.push(sum(&|it| it.connections.into()));
        let disks = samples.iter().filter(|it| it.disk_total_bytes > 0);
        let shares = disks.map(|it| it.disk_used_bytes as f64 / it.disk_total_bytes as f64);
        self.disk_used.push(shares.reduce(f64::max).map(rounded));
        let [p50, p99] = percentiles_ms(samples.iter().flat_map(|it| &it.produce_latency));
        self.produce_p50_ms.push(p50);
        self.produce_p99_ms.push(p99);
        let [p50, p99] = percentiles_ms(samples.iter().flat_map(|it| &it.fetch_latency));
        self.fetch_p50_ms.push(p50);
        self.fetch_p99_ms.push(p99);
    }
}

impl LagHistory {
    /// Joins the periods in which each broker was the group's coordinator.
    pub(super) fn merge(brokers: &[BrokerSamples]) -> Self {
        let mut by_time: BTreeMap<i64, (&Statistics, usize)> = BTreeMap::new();
        for BrokerSamples { statistics, clock_shift_ms, .. } in brokers {
            let times = statistics.lag_times.iter().enumerate();
            by_time.extend(times.map(|(index, time)| (time + clock_shift_ms, (statistics, index))));
        }
        let mut points: Vec<(i64, Option<(&Statistics, usize)>)> = Vec::new();
        let mut distances: Vec<i64> =
            by_time.keys().zip(by_time.keys().skip(1)).map(|it| it.1 - it.0).collect();
        distances.sort_unstable();
        let gap_ms = LAG_GAP_MS.max(3 * distances.get(distances.len() / 2).unwrap_or(&0));
        for (time, source) in &by_time {
            let gap = points.last().map(|last| last.0).filter(|last| time - last > gap_ms);
            points.extend(gap.map(|last| (last.midpoint(*time), None)));
            points.push((*time, Some(*source)));
        }
        let series = |topic: &str| {
            let mut merged = LagSeries { topic: topic.to_owned(), ..LagSeries::default() };
            for (_, source) in &points {
                let found = source.and_then(|(it, index)| {
                    Some((it.lag_series.iter().find(|it| it.topic == topic)?, index))
                });
                merged.records.push(found.and_then(|(it, index)| known(*it.records.get(index)?)));
                merged.seconds.push(found.and_then(|(it, index)| seconds(*it.millis.get(index)?)));
                merged.committed.push(found.and_then(|(it, index)| known(*it.committed.get(index)?)));
            }
            merged
        };
        let current = by_time.values().next_back().into_iter().flat_map(|it| &it.0.lag_series);
        Self {
            times: points.iter().map(|point| point.0).collect(),
            total: series(""),
            topics: current.filter(|it| !it.topic.is_empty()).map(|it| series(&it.topic)).collect(),
        }
    }
}

/// Adds up the brokers' rates of each topic.
pub(super) fn rates(brokers: &[BrokerSamples]) -> BTreeMap<String, Rates> {
    let mut rates: BTreeMap<String, Rates> = BTreeMap::new();
    for BrokerSamples { statistics, .. } in brokers {
        for it in &statistics.rates {
            let counts = [it.bytes_in, it.records_in, it.bytes_out];
            let sum = rates.entry(it.topic.clone()).or_default();
            *sum = sum.plus(Rates::of(counts, statistics.duration_ms.into()));
        }
    }
    rates
}

/// Returns the newest entry of each topic and group. After a group has moved, its old coordinator
/// reports it until the next measurement.
pub(super) fn latest(mut brokers: Vec<BrokerSamples>) -> BTreeMap<(String, String), LagEntry> {
    brokers.sort_by_key(|it| it.statistics.lag_time + it.clock_shift_ms);
    let entries = brokers.into_iter().flat_map(|it| it.statistics.lags);
    entries.map(|mut it| ((take(&mut it.topic), take(&mut it.group)), it)).collect()
}

/// Returns the largest lag that any broker reports for each topic.
pub(super) fn topic_maxima(brokers: Vec<BrokerSamples>) -> BTreeMap<String, Lag> {
    let mut maxima: BTreeMap<String, Lag> = BTreeMap::new();
    for entry in brokers.into_iter().flat_map(|it| it.statistics.lags) {
        let lag = Lag::of(&entry);
        let max = maxima.entry(entry.topic).or_insert(lag);
        max.records = max.records.zip(lag.records).map(|(one, other)| one.max(other));
        max.seconds = max.seconds.zip(lag.seconds).map(|(one, other)| one.max(other));
    }
    maxima
}

/// Returns the brokers whose samples start much later than those of another.
pub(super) fn late_starts(brokers: &[BrokerSamples]) -> Vec<i32> {
    let start = |it: &BrokerSamples| Some((it.statistics.samples.first()?.time + it.clock_shift_ms, it.id));
    let starts: BTreeSet<(i64, i32)> = brokers.iter().filter_map(start).collect();
    let earliest = starts.first().map_or(0, |first| first.0);
    starts.iter().filter(|it| it.0 > earliest + LATE_START_MS).map(|it| it.1).collect()
}

/// Returns the median and the 99th percentile.
fn percentiles_ms<'a>(buckets: impl Iterator<Item = &'a LatencyBucket>) -> [Option<f64>; 2] {
    let mut histogram = HistogramSnapshot::default();
    buckets.for_each(|it| histogram.add(it.micros.unsigned_abs().into(), it.count.unsigned_abs().into()));
    [0.5, 0.99].map(|fraction| histogram.quantile(fraction).map(|time| rounded(time.as_secs_f64() * 1e3)))
}

fn per_second(count: i64, duration_ms: i64) -> f64 {
    count as f64 * 1e3 / duration_ms.max(1) as f64
}

/// Rounds to three decimals, which halves the size of a response.
fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

fn known(value: i64) -> Option<i64> {
    (value >= 0).then_some(value)
}

fn seconds(millis: i64) -> Option<f64> {
    known(millis).map(|millis| millis as f64 / 1e3)
}

#[cfg(test)]
mod tests {
    use private_rpc::diagnosis::{LagEntry, LagSeries, LatencyBucket, Statistics, StatisticsSample};

    use super::{BrokerSamples, LagHistory, NodeHistory, late_starts, latest};

    const STEP_MS: i64 = 60_000;

    /// Creates a broker that received one record per second in each of `steps`.
    fn broker(id: i32, steps: &[i64]) -> BrokerSamples {
        let sample = |step: &i64| StatisticsSample {
            time: step * STEP_MS,
            duration_ms: 2_000,
            records_in: 2,
            ..StatisticsSample::default()
        };
        let statistics = Statistics { samples: steps.iter().map(sample).collect(), ..Statistics::default() };
        BrokerSamples { id, clock_shift_ms: 0, statistics }
    }

    fn check(brokers: &[BrokerSamples], expected: &str) {
        let rates = NodeHistory::merge(brokers, STEP_MS).traffic.records_in;
        let text: String =
            rates.iter().map(|rate| rate.map_or("-".to_owned(), |it| it.to_string())).collect();
        assert_eq!(text, expected);
    }

    #[test]
    fn a_missed_step_is_a_gap_and_a_restart_is_a_notice() {
        check(&[], "");
        check(&[broker(1, &[0, 1, 2, 3, 4]), broker(2, &[0, 2, 3])], "2-22");
        let restarted = [broker(1, &[0, 1, 2, 3]), broker(2, &[2, 3])];
        check(&restarted, "1122");
        assert_eq!(late_starts(&restarted), [2]);
        let skewed = BrokerSamples { clock_shift_ms: -10 * STEP_MS + 900, ..broker(2, &[10, 11]) };
        check(&[broker(1, &[0, 1]), skewed], "22");
    }

    #[test]
    fn percentiles_come_from_all_requests_and_not_from_an_average() {
        let mut brokers = [broker(1, &[0]), broker(2, &[0])];
        brokers[0].statistics.samples[0].produce_latency = vec![LatencyBucket { micros: 1_024, count: 999 }];
        brokers[1].statistics.samples[0].produce_latency = vec![LatencyBucket { micros: 1 << 20, count: 1 }];
        let history = NodeHistory::merge(&brokers, STEP_MS);
        assert_eq!((history.produce_p99_ms, history.fetch_p99_ms), (vec![Some(1.278)], vec![None]));
    }

    #[test]
    fn a_moved_group_has_one_history_and_counts_once() {
        let coordinator = |seconds: &[i64], records: &[i64]| {
            let series = LagSeries { records: records.to_vec(), ..LagSeries::default() };
            let statistics = Statistics {
                lag_time: seconds[seconds.len() - 1] * 1_000,
                lags: vec![LagEntry { records: records[records.len() - 1], ..LagEntry::default() }],
                lag_times: seconds.iter().map(|it| it * 1_000).collect(),
                lag_series: vec![series],
                ..Statistics::default()
            };
            BrokerSamples { statistics, ..BrokerSamples::default() }
        };
        let brokers = vec![coordinator(&[600, 605], &[7, 8]), coordinator(&[0, 5, 10], &[1, -1, 3])];
        assert_eq!(
            LagHistory::merge(&brokers).total.records,
            [Some(1), None, Some(3), None, Some(7), Some(8)]
        );
        assert_eq!(latest(brokers).values().map(|it| it.records).collect::<Vec<_>>(), [8]);
    }
}
