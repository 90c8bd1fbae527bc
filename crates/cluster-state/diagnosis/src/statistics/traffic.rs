//! The samples of one node, and the traffic of each topic on it.
//!
//! A sample holds counts and the time that they cover, rather than rates, so that steps and nodes can be added.
//! A topic takes about 1 KiB while it has had traffic within the last hour, and no history otherwise.
//!
//! Invariant: the samples' times are increasing multiples of [`STEP_MS`].

use std::collections::{BTreeMap, VecDeque};

use model::{PartitionIndex, TopicId};
use private_rpc::diagnosis::{LatencyBucket, StatisticsSample};

use super::HISTORY_MS;

/// The time between two samples.
pub const STEP_MS: i64 = 5_000;
/// The step of a topic's history.
pub const TOPIC_STEP_MS: i64 = 60_000;
/// The number of samples that a current rate covers. Fewer would make the rate of a bursty producer flicker.
const RECENT_SAMPLES: usize = 6;

/// A partition, and its bytes in, records in and bytes out since the broker opened it.
pub type PartitionCounters = ((TopicId, PartitionIndex), [u64; 3]);

/// The last hour of a node's traffic.
#[derive(Default)]
pub struct TrafficHistory {
    samples: VecDeque<StatisticsSample>,
    /// The counters at the last sample, sorted.
    counters: Vec<PartitionCounters>,
    topics: BTreeMap<TopicId, TopicTraffic>,
    /// The durations of the recent samples, and the index of the last one.
    recent_ms: [i32; RECENT_SAMPLES],
    slot: usize,
}

#[derive(Default)]
struct TopicTraffic {
    /// The counts of the samples in `recent_ms`.
    recent: [[f32; 3]; RECENT_SAMPLES],
    /// The counts of each minute with traffic, by its number since 1970.
    minutes: VecDeque<(i32, [f32; 3])>,
}

impl TrafficHistory {
    /// Adds a sample, whose bytes and records follow from the sorted `counters`.
    pub fn record(&mut self, mut sample: StatisticsSample, counters: Vec<PartitionCounters>) {
        assert!(sample.time % STEP_MS == 0, "a sample must start at a step, so that nodes can be added");
        let (time, minute) = (sample.time, minute_of(sample.time));
        self.slot = (self.slot + 1) % RECENT_SAMPLES;
        self.recent_ms[self.slot] = sample.duration_ms;
        // Entries from the future remain when the clock is set back.
        self.samples.retain(|it| (time - HISTORY_MS..=time).contains(&it.time));
        let minutes = minute_of(time - HISTORY_MS)..=minute;
        self.topics.retain(|_, topic| {
            topic.recent[self.slot] = [0.0; 3];
            while topic.minutes.pop_front_if(|it| it.0 < *minutes.start()).is_some() {}
            while topic.minutes.pop_back_if(|it| it.0 > *minutes.end()).is_some() {}
            !topic.minutes.is_empty()
        });
        let mut previous = self.counters.iter().peekable();
        for (key, values) in &counters {
            while previous.next_if(|it| it.0 < *key).is_some() {}
            let before = previous.next_if(|it| it.0 == *key).map_or([0; 3], |it| it.1);
            // A replica that was removed and added again counts from zero.
            let counts =
                [0, 1, 2].map(|index| values[index].checked_sub(before[index]).unwrap_or(values[index]));
            if counts != [0; 3] {
                self.topics.entry(key.0).or_default().add(self.slot, minute, counts);
                sample.bytes_in += counts[0] as i64;
                sample.records_in += counts[1] as i64;
                sample.bytes_out += counts[2] as i64;
            }
        }
        self.counters = counters;
        append(&mut self.samples, time, &sample);
    }

    /// Returns the samples from the step that contains `since`, added up to steps of `step_ms`.
    pub fn node_history(&self, since: i64, step_ms: i64) -> Vec<StatisticsSample> {
        let step_ms = step_ms.max(STEP_MS);
        let start = |time: i64| time - time.rem_euclid(step_ms);
        let mut steps = VecDeque::new();
        for sample in self.samples.iter().filter(|it| it.time >= start(since)) {
            append(&mut steps, start(sample.time), sample);
        }
        steps.into()
    }

    /// Returns a topic's traffic in each minute in which the node took samples.
    pub fn topic_history(&self, topic: TopicId) -> Vec<StatisticsSample> {
        let mut steps = VecDeque::new();
        for sample in &self.samples {
            let covered = StatisticsSample { duration_ms: sample.duration_ms, ..StatisticsSample::default() };
            append(&mut steps, i64::from(minute_of(sample.time)) * TOPIC_STEP_MS, &covered);
        }
        // The first minute may have lost some of its samples, but none of its counts.
        let last = self.samples.back().map_or(0, |it| it.time);
        steps.pop_front_if(|it| it.time < last - HISTORY_MS);
        for (minute, counts) in self.topics.get(&topic).iter().flat_map(|it| &it.minutes) {
            if let Some(step) = steps.iter_mut().find(|it| minute_of(it.time) == *minute) {
                [step.bytes_in, step.records_in, step.bytes_out] = counts.map(|count| count as i64);
            }
        }
        steps.into()
    }

    /// Returns the time that the recent counts cover.
    pub fn recent_ms(&self) -> i32 {
        self.recent_ms.iter().fold(0, |sum, it| sum.saturating_add(*it))
    }

    /// Returns the recent bytes in, records in and bytes out of a topic, if it had traffic.
    pub fn recent_counts(&self, topic: TopicId) -> Option<[i64; 3]> {
        self.topics.get(&topic)?.recent_counts()
    }

    /// Returns the recent counts of all topics that had traffic.
    pub fn all_recent_counts(&self) -> Vec<(TopicId, [i64; 3])> {
        self.topics.iter().filter_map(|(id, topic)| Some((*id, topic.recent_counts()?))).collect()
    }
}

impl TopicTraffic {
    fn add(&mut self, slot: usize, minute: i32, counts: [u64; 3]) {
        if self.minutes.back().is_none_or(|last| last.0 != minute) {
            self.minutes.push_back((minute, [0.0; 3]));
        }
        let last = self.minutes.back_mut().expect("the minute was just added");
        for (index, count) in counts.into_iter().enumerate() {
            self.recent[slot][index] += count as f32;
            last.1[index] += count as f32;
        }
    }

    fn recent_counts(&self) -> Option<[i64; 3]> {
        let counts = [0, 1, 2].map(|index| self.recent.iter().map(|it| it[index] as i64).sum());
        (counts != [0; 3]).then_some(counts)
    }
}

fn minute_of(time: i64) -> i32 {
    time.div_euclid(TOPIC_STEP_MS) as i32
}

/// Adds `sample` to the last step if that starts at `time`, and otherwise as a new step.
fn append(steps: &mut VecDeque<StatisticsSample>, time: i64, sample: &StatisticsSample) {
    let Some(step) = steps.back_mut().filter(|last| last.time == time) else {
        return steps.push_back(StatisticsSample { time, ..sample.clone() });
    };
    step.duration_ms = step.duration_ms.saturating_add(sample.duration_ms);
    step.bytes_in += sample.bytes_in;
    step.records_in += sample.records_in;
    step.bytes_out += sample.bytes_out;
    step.requests += sample.requests;
    step.connections = sample.connections;
    (step.disk_used_bytes, step.disk_total_bytes) = (sample.disk_used_bytes, sample.disk_total_bytes);
    add_buckets(&mut step.produce_latency, &sample.produce_latency);
    add_buckets(&mut step.fetch_latency, &sample.fetch_latency);
}

fn add_buckets(sum: &mut Vec<LatencyBucket>, buckets: &[LatencyBucket]) {
    for bucket in buckets {
        match sum.binary_search_by_key(&bucket.micros, |it| it.micros) {
            Ok(index) => sum[index].count = sum[index].count.saturating_add(bucket.count),
            Err(index) => sum.insert(index, bucket.clone()),
        }
    }
}
