//! A sliding window over cumulative counters, for quantiles of the last one to two minutes.
//!
//! Histograms are cumulative since the node started, as Prometheus expects. Kafka dashboards use precomputed
//! quantiles instead, which would hardly move if they covered weeks.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use metrics::HistogramSnapshot;
use server::RequestInspection;

/// Minimum length of the window. The window is longer if scrapes are less frequent.
const WINDOW: Duration = Duration::from_secs(60);
/// The quantiles that the JMX exporter's Kafka example reports.
const QUANTILES: [&str; 6] = ["0.50", "0.75", "0.95", "0.98", "0.99", "0.999"];

/// Counter values at earlier scrapes, oldest first.
#[derive(Default)]
pub(crate) struct SlidingWindow(VecDeque<(Instant, CounterSnapshot)>);

/// Counter values at one scrape.
struct CounterSnapshot {
    requests: BTreeMap<String, RequestInspection>,
    syncs: HistogramSnapshot,
    busy: ThreadTime,
}

/// Busy time and total elapsed time of the network threads.
type ThreadTime = (Duration, Duration);

impl SlidingWindow {
    /// Records the counter values of a scrape at `now`.
    pub(crate) fn record(
        &mut self,
        now: Instant,
        requests: &[RequestInspection],
        syncs: &HistogramSnapshot,
        busy: ThreadTime,
    ) {
        let is_old = |at: &Instant| now.saturating_duration_since(*at) >= WINDOW;
        while self.0.get(1).is_some_and(|(at, _)| is_old(at)) {
            self.0.pop_front();
        }
        if self.0.back().is_none_or(|(at, _)| is_old(at)) {
            let requests = requests.iter().map(|request| (request.name.clone(), request.clone())).collect();
            self.0.push_back((now, CounterSnapshot { requests, syncs: syncs.clone(), busy }));
        }
    }

    /// Returns the durations of a request stage within the window. Until there is a baseline, the window
    /// starts at the node's start.
    pub(super) fn requests(
        &self,
        request: &RequestInspection,
        stage: fn(&RequestInspection) -> &HistogramSnapshot,
    ) -> HistogramSnapshot {
        let baseline = self.baseline().and_then(|snapshot| snapshot.requests.get(&request.name));
        since(stage(request), baseline.map(stage))
    }

    /// Returns the fsync durations within the window.
    pub(super) fn syncs(&self, total: &HistogramSnapshot) -> HistogramSnapshot {
        since(total, self.baseline().map(|snapshot| &snapshot.syncs))
    }

    /// Returns the fraction of the window in which the network threads were idle.
    pub(super) fn idle(&self, (busy, total): ThreadTime) -> f64 {
        let (busy_before, total_before) = self.baseline().map(|snapshot| snapshot.busy).unwrap_or_default();
        let total = total.saturating_sub(total_before).as_secs_f64();
        if total == 0.0 {
            return 1.0;
        }
        (1.0 - busy.saturating_sub(busy_before).as_secs_f64() / total).max(0.0)
    }

    fn baseline(&self) -> Option<&CounterSnapshot> {
        self.0.front().filter(|_| self.0.len() > 1).map(|(_, snapshot)| snapshot)
    }
}

fn since(total: &HistogramSnapshot, baseline: Option<&HistogramSnapshot>) -> HistogramSnapshot {
    baseline.map_or_else(|| total.clone(), |baseline| total.since(baseline))
}

/// Returns the quantiles in milliseconds, as Kafka reports them. Yields nothing for an empty histogram.
pub(super) fn quantiles(times: &HistogramSnapshot) -> impl Iterator<Item = (&'static str, f64)> {
    QUANTILES.into_iter().filter_map(|quantile| {
        let fraction = quantile.parse().expect("quantiles are numbers");
        Some((quantile, times.quantile(fraction)?.as_secs_f64() * 1e3))
    })
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use metrics::Histogram;
    use server::RequestInspection;

    use super::SlidingWindow;

    #[test]
    fn quantiles_cover_the_last_one_to_two_minutes() {
        let (start_time, histogram) = (Instant::now(), Histogram::default());
        let mut window = SlidingWindow::default();
        let (mut counts, mut idle) = (Vec::new(), Vec::new());
        for scrape in 0..12 {
            histogram.record(Duration::from_millis(1));
            let times = histogram.snapshot();
            let request =
                RequestInspection { name: "Produce".to_owned(), total: times.clone(), ..Default::default() };
            let now = start_time + Duration::from_secs(scrape * 15);
            // One thread that is busy half of the time, and idle during the last scrapes.
            let busy = Duration::from_secs(scrape.min(8) * 15);
            let busy = (busy / 2, Duration::from_secs(scrape * 15));
            window.record(now, std::slice::from_ref(&request), &times, busy);
            idle.push(window.idle(busy));
            assert_eq!(window.syncs(&times), window.requests(&request, |it| &it.total));
            counts.push(window.syncs(&times).count());
        }
        // With a scrape every 15 s, the window first covers everything, and later the last one to two
        // minutes.
        assert_eq!(counts, [1, 2, 3, 4, 4, 5, 6, 7, 4, 5, 6, 7]);
        // Idle half of the time at first. In the end, busy for half of four of the last seven intervals.
        let percent = |scrape: usize| (idle[scrape] * 100.0).round();
        assert_eq!((percent(0), percent(8), percent(11)), (100.0, 50.0, 71.0));
    }
}
