//! The consumer lag of the groups that one node coordinates: the latest measurement, and the last hour.
//!
//! A series belongs to one group and one topic, and stores only its changes. It holds the timestamp of the oldest
//! unconsumed record rather than its age, so a stopped group on an idle topic takes one point. The more series
//! change, the fewer measurements enter the history, which keeps it near [`POINTS_MAX`].
//!
//! Invariant: a sum is unknown if one of its parts is.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::{TopicId, TopicName};
use private_rpc::diagnosis::{CommitPosition, LagEntry, LagSeries};

use super::HISTORY_MS;

/// The number of changes that an hour may hold, at 48 bytes each.
const POINTS_MAX: i64 = 250_000;
/// The number of topics that have their own series in a group's history, as many as a chart can show.
const TOPIC_SERIES_MAX: usize = 10;
/// The error of a timestamp that was computed from an age.
const TIMESTAMP_ERROR_MS: u64 = 1_000;
/// The timestamp that stands for no unconsumed record. Its age is zero at any time.
const CAUGHT_UP: i64 = i64::MAX;

/// The measured lag of one committed offset.
#[derive(Clone, Debug)]
pub struct OffsetLag {
    /// The group id.
    pub group: String,
    /// The topic id.
    pub topic: TopicId,
    /// The partition index.
    pub partition: i32,
    /// The committed offset.
    pub offset: i64,
    /// The lag in records, if it is known.
    pub records: Option<i64>,
    /// The age of the oldest unconsumed record, if it is known.
    pub age_ms: Option<i64>,
}

/// The topics and groups that a principal may describe.
#[derive(Clone, Copy)]
pub struct Visibility<'a> {
    /// Returns the name of a topic that exists and is visible.
    pub topic: &'a dyn Fn(TopicId) -> Option<TopicName>,
    /// Returns whether a group is visible.
    pub group: &'a dyn Fn(&str) -> bool,
}

/// The last hour of consumer lag.
#[derive(Default)]
pub struct LagHistory {
    groups: BTreeMap<String, BTreeMap<TopicId, Series>>,
    /// The topics of the latest measurement.
    topics: BTreeSet<TopicId>,
    /// The time of the latest measurement, or 0.
    latest_at: i64,
    /// The times of the measurements in the history, in increasing order.
    times: VecDeque<i64>,
}

#[derive(Default)]
struct Series {
    /// `None` if the group has no offsets in the topic, or has another coordinator.
    latest: Option<Reading>,
    /// Each reading holds from its time until the next one.
    points: VecDeque<(i64, Option<Reading>)>,
    /// Sorted by partition.
    positions: Vec<Position>,
}

#[derive(Clone, Copy)]
struct Reading {
    records: Option<i64>,
    /// The timestamp of the oldest unconsumed record, or [`CAUGHT_UP`].
    oldest: Option<i64>,
    committed: i64,
}

#[derive(Clone, Copy)]
struct Position {
    partition: i32,
    offset: i64,
    since: i64,
    has_moved: bool,
}

impl LagHistory {
    /// Adds a measurement of all committed offsets.
    pub fn record(&mut self, now: i64, mut offsets: Vec<OffsetLag>) {
        offsets.sort_by(|a, b| (&a.group, a.topic, a.partition).cmp(&(&b.group, b.topic, b.partition)));
        self.series_mut().for_each(|series| series.latest = None);
        for offsets in offsets.chunk_by(|one, next| one.group == next.group) {
            let group = self.groups.entry(offsets[0].group.clone()).or_default();
            for offsets in offsets.chunk_by(|one, next| one.topic == next.topic) {
                group.entry(offsets[0].topic).or_default().update(now, offsets);
            }
        }
        (self.latest_at, self.topics) = (now, offsets.iter().map(|it| it.topic).collect());
        // Entries from the future remain when the clock is set back.
        self.times.retain(|time| (now - HISTORY_MS..now).contains(time));
        self.series_mut().for_each(|series| series.expire(now));
        let changes = self.series_mut().filter(|series| series.has_changed()).count() as i64;
        if self.times.back().is_none_or(|last| now - last >= HISTORY_MS * changes / POINTS_MAX) {
            self.times.push_back(now);
            self.series_mut().filter(|series| series.has_changed()).for_each(|series| series.push(now));
        }
        self.groups.retain(|_, topics| {
            topics.retain(|_, it| it.latest.is_some() || it.points.iter().any(|point| point.1.is_some()));
            !topics.is_empty()
        });
    }

    /// Returns the time of the latest measurement, or 0.
    pub fn latest_at(&self) -> i64 {
        self.latest_at
    }

    /// Returns the total lag of each group.
    pub fn group_totals(&self, visible: Visibility<'_>) -> Vec<LagEntry> {
        let hidden: BTreeSet<_> = self.topics.iter().filter(|id| (visible.topic)(**id).is_none()).collect();
        let total = |(group, topics): (&String, &BTreeMap<TopicId, Series>)| {
            let readings = topics.iter().filter(|it| !hidden.contains(it.0)).filter_map(|it| it.1.latest);
            let entry = self.entry(group, "", readings.clone().reduce(Reading::plus)?);
            Some(LagEntry { topics: readings.count() as i32, ..entry })
        };
        self.groups.iter().filter(|it| (visible.group)(it.0)).filter_map(total).collect()
    }

    /// Returns the largest lag of any group in each topic.
    pub fn topic_maxima(&self, visible: Visibility<'_>) -> Vec<LagEntry> {
        let mut maxima: BTreeMap<TopicId, Reading> = BTreeMap::new();
        for (_, topics) in self.groups.iter().filter(|it| (visible.group)(it.0)) {
            for (topic, reading) in topics.iter().filter_map(|(id, it)| Some((*id, it.latest?))) {
                maxima.entry(topic).and_modify(|max| *max = max.larger(reading)).or_insert(reading);
            }
        }
        let entry = |(id, reading)| Some(self.entry("", (visible.topic)(id)?.as_str(), reading));
        maxima.into_iter().filter_map(entry).collect()
    }

    /// Returns the lag of each group in `topics`.
    pub fn topic_groups(&self, topics: &[TopicId], visible: Visibility<'_>) -> Vec<LagEntry> {
        let consumed = topics.iter().filter(|id| self.topics.contains(id));
        let names: BTreeMap<_, _> = consumed.filter_map(|id| Some((*id, (visible.topic)(*id)?))).collect();
        let mut entries = Vec::new();
        for (group, topics) in self.groups.iter().filter(|it| !names.is_empty() && (visible.group)(it.0)) {
            let entry = |(id, series): (&TopicId, &Series)| {
                Some(self.entry(group, names.get(id)?.as_str(), series.latest?))
            };
            entries.extend(topics.iter().filter_map(entry));
        }
        entries
    }

    /// Returns the times at which the node coordinated `group`, and its lag at them: first the total, and then
    /// the topics with the most lag.
    pub fn history(&self, group: &str, visible: Visibility<'_>) -> (Vec<i64>, Vec<LagSeries>) {
        let mut topics = self.topics_of(group, visible);
        let at =
            |series: &Series, time: i64| if time == self.latest_at { series.latest } else { series.at(time) };
        let total = |time: i64| topics.iter().filter_map(|it| at(it.1, time)).reduce(Reading::plus);
        let times = self.times.iter().copied().filter(|time| *time != self.latest_at).chain([self.latest_at]);
        let (times, totals): (Vec<i64>, Vec<_>) =
            times.filter_map(|time| Some((time, Some(total(time)?)))).unzip();
        let series = |topic: &str, readings: &[Option<Reading>]| LagSeries {
            topic: topic.to_owned(),
            records: readings.iter().map(|it| it.and_then(|it| it.records).unwrap_or(-1)).collect(),
            millis: readings
                .iter()
                .zip(&times)
                .map(|(it, time)| it.map_or(-1, |it| it.age_ms(*time)))
                .collect(),
            committed: readings.iter().map(|it| it.map_or(-1, |it| it.committed)).collect(),
        };
        let mut all = vec![series("", &totals)];
        topics.sort_by_key(|it| Reverse(times.last().and_then(|time| at(it.1, *time)?.records)));
        for (name, topic) in topics.into_iter().take(TOPIC_SERIES_MAX) {
            all.push(series(name.as_str(), &times.iter().map(|time| at(topic, *time)).collect::<Vec<_>>()));
        }
        (times, all)
    }

    /// Returns the committed offsets of `group`, each with the time since which it is unchanged.
    pub fn positions(&self, group: &str, visible: Visibility<'_>) -> Vec<CommitPosition> {
        let mut all = Vec::new();
        for (name, series) in self.topics_of(group, visible) {
            all.extend(series.positions.iter().map(|&Position { partition, offset, since, has_moved }| {
                CommitPosition { topic: name.to_string(), partition, offset, since, has_moved }
            }));
        }
        all
    }

    fn topics_of(&self, group: &str, visible: Visibility<'_>) -> Vec<(TopicName, &Series)> {
        let topics = self.groups.get(group).filter(|_| (visible.group)(group)).into_iter().flatten();
        topics.filter_map(|(id, series)| Some(((visible.topic)(*id)?, series))).collect()
    }

    fn entry(&self, group: &str, topic: &str, reading: Reading) -> LagEntry {
        let (records, millis) = (reading.records.unwrap_or(-1), reading.age_ms(self.latest_at));
        LagEntry { group: group.to_owned(), topic: topic.to_owned(), topics: 1, records, millis }
    }

    fn series_mut(&mut self) -> impl Iterator<Item = &mut Series> {
        self.groups.values_mut().flat_map(BTreeMap::values_mut)
    }

    /// Returns the number of stored points.
    #[cfg(test)]
    pub(super) fn points(&self) -> usize {
        self.groups.values().flat_map(BTreeMap::values).map(|series| series.points.len()).sum()
    }
}

impl Series {
    fn update(&mut self, now: i64, offsets: &[OffsetLag]) {
        let reading = |it: &OffsetLag| Reading {
            records: it.records,
            oldest: it.age_ms.map(|age| if age > 0 { now - age } else { CAUGHT_UP }),
            committed: it.offset,
        };
        self.latest = offsets.iter().map(reading).reduce(Reading::plus);
        let position = |it: &OffsetLag| {
            let known = self.positions.binary_search_by_key(&it.partition, |known| known.partition);
            match known.ok().map(|index| self.positions[index]) {
                Some(known) if known.offset == it.offset => known,
                known => Position {
                    partition: it.partition,
                    offset: it.offset,
                    since: now,
                    has_moved: known.is_some(),
                },
            }
        };
        self.positions = offsets.iter().map(position).collect();
    }

    fn expire(&mut self, now: i64) {
        while self.points.pop_back_if(|last| last.0 >= now).is_some() {}
        while self.points.get(1).is_some_and(|second| second.0 <= now - HISTORY_MS) {
            self.points.pop_front();
        }
        if self.points.capacity() > 2 * self.points.len() {
            self.points.shrink_to_fit();
        }
        if self.latest.is_none() {
            self.positions = Vec::new();
        }
    }

    fn has_changed(&self) -> bool {
        match (self.points.back().and_then(|last| last.1), self.latest) {
            (Some(last), Some(latest)) => !last.is_same(latest),
            (last, latest) => last.is_some() != latest.is_some(),
        }
    }

    fn push(&mut self, now: i64) {
        // Most series never get a second point, and doubling would waste up to half of the memory.
        if self.points.len() == self.points.capacity() {
            self.points.reserve_exact(1 + self.points.len() / 4);
        }
        self.points.push_back((now, self.latest));
    }

    fn at(&self, time: i64) -> Option<Reading> {
        self.points[self.points.partition_point(|point| point.0 <= time).checked_sub(1)?].1
    }
}

impl Reading {
    fn plus(self, other: Self) -> Self {
        Self {
            records: self.records.zip(other.records).map(|(one, other)| one.saturating_add(other)),
            oldest: self.oldest.zip(other.oldest).map(|(one, other)| one.min(other)),
            committed: self.committed.saturating_add(other.committed),
        }
    }

    fn larger(self, other: Self) -> Self {
        Self {
            records: self.records.zip(other.records).map(|(one, other)| one.max(other)),
            ..self.plus(other)
        }
    }

    fn is_same(self, other: Self) -> bool {
        let has_same_oldest = match (self.oldest, other.oldest) {
            (Some(one), Some(other)) => one.abs_diff(other) <= TIMESTAMP_ERROR_MS,
            (one, other) => one == other,
        };
        has_same_oldest && (self.records, self.committed) == (other.records, other.committed)
    }

    /// Returns the age of the oldest unconsumed record at `time`, or -1.
    fn age_ms(self, time: i64) -> i64 {
        self.oldest.map_or(-1, |oldest| time.saturating_sub(oldest).max(0))
    }
}
