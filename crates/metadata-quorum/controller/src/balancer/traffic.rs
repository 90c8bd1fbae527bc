//! Derives the traffic of each partition from the brokers' counters.
//!
//! A rate is the median of the samples in the window, so a burst of any height has no effect while it lasts for less than
//! half of them. The counters of all replicas are added, so a rate does not change when the leader does.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{Millis, NodeId, PartitionIndex};
use private_rpc::diagnosis::LoadReport;

use crate::view::TopicIdPartition;

/// The number of samples in `balancer.window.ms`.
pub const SAMPLES: usize = 9;

/// The bytes in and out of a broker's replicas that have had traffic, sorted by partition.
type Counters = Vec<(TopicIdPartition, [i64; 2])>;

/// The last samples of the traffic.
#[derive(Debug, Default)]
pub struct TrafficWindow {
    counters: BTreeMap<NodeId, Counters>,
    sampled_at: Option<Millis>,
    /// The produce and the fetch rates in bytes per second, as ring buffers. Idle partitions have no entry.
    rates: BTreeMap<TopicIdPartition, [[u32; SAMPLES]; 2]>,
    taken: usize,
    /// Rises with each sample of all brokers, up to [`SAMPLES`], and falls with each other one.
    complete: usize,
}

impl TrafficWindow {
    /// Takes a sample unless the last one is too recent. `is_complete` says that all brokers that are up have reported.
    pub fn record(
        &mut self,
        now: Millis,
        window: Duration,
        reports: &BTreeMap<NodeId, LoadReport>,
        is_complete: bool,
    ) {
        match self.sampled_at.map(|at| now.since(at)) {
            // A little tolerance, or the jitter of the timer would skip every other sample.
            Some(elapsed) if elapsed < (window / SAMPLES as u32).mul_f64(0.95) => return,
            Some(elapsed) if elapsed <= window => {
                self.add_sample(elapsed, reports);
                self.complete = if is_complete {
                    SAMPLES.min(self.complete + 1)
                } else {
                    self.complete.saturating_sub(1)
                };
            }
            _ => *self = Self::default(),
        }
        self.counters = reports.iter().map(|(node, report)| (*node, counters(report).collect())).collect();
        self.sampled_at = Some(now);
    }

    /// Returns the number of samples, up to [`SAMPLES`].
    pub fn samples(&self) -> usize {
        self.taken.min(SAMPLES)
    }

    /// Returns the number of further samples of all brokers that are needed to compare their traffic.
    pub fn samples_needed(&self) -> usize {
        SAMPLES - self.complete
    }

    /// Returns the produce and the fetch rate of a partition, in bytes per second.
    pub fn rates(&self, partition: TopicIdPartition) -> (u64, u64) {
        let median = |mut samples: [u32; SAMPLES]| {
            samples[..self.samples()].sort_unstable();
            u64::from(samples[self.samples().saturating_sub(1) / 2])
        };
        self.rates.get(&partition).map_or((0, 0), |rates| rates.map(median).into())
    }

    fn add_sample(&mut self, elapsed: Duration, reports: &BTreeMap<NodeId, LoadReport>) {
        let slot = self.taken % SAMPLES;
        self.rates.retain(|_, rates| {
            rates.iter_mut().for_each(|samples| samples[slot] = 0);
            *rates != [[0; SAMPLES]; 2]
        });
        for (earlier, report) in
            reports.iter().filter_map(|(node, report)| Some((self.counters.get(node)?, report)))
        {
            for (key, current) in counters(report) {
                let before = earlier.binary_search_by_key(&key, |it| it.0).map_or([0; 2], |at| earlier[at].1);
                for direction in (0..2).filter(|&at| current[at] != before[at]) {
                    // A counter restarts with its broker.
                    let bytes = current[direction]
                        - Some(before[direction]).filter(|it| *it < current[direction]).unwrap_or(0);
                    let sample = &mut self.rates.entry(key).or_default()[direction][slot];
                    *sample = sample.saturating_add((bytes as f64 / elapsed.as_secs_f64()) as u32);
                }
            }
        }
        self.taken += 1;
    }
}

fn counters(report: &LoadReport) -> impl Iterator<Item = (TopicIdPartition, [i64; 2])> {
    let active = report.replicas.iter().filter(|it| it.bytes_in > 0 || it.bytes_out > 0);
    active.map(|it| ((it.topic_id, PartitionIndex::new(it.partition)), [it.bytes_in, it.bytes_out]))
}
