//! The charts, rates and lags of the pages, from the brokers' samples that the logged-in user may read.
//!
//! Each broker samples only itself, so every function queries all of them. None fails: a broker without samples
//! becomes a notice beside the rest.

mod merge;

use std::collections::BTreeMap;

use client::ClusterClient;
use client::nodes::Registered;
use client::statistics::{self, BrokerSamples, Samples};
use private_rpc::diagnosis::{CommitPosition, LagEntry, Statistics};
use private_rpc::operations::{
    OperationKind, PrivateOperation, ReadCommitPositions, ReadGroupLags, ReadLagHistory, ReadNodeHistory,
    ReadTopicGroups, ReadTopicHistory, ReadTopicLags, ReadTopicRates,
};
use wire::messages::describe_cluster_response::DescribeClusterBroker;

use crate::caller::Caller;
pub(crate) use crate::statistics::merge::{GroupLag, Lag, LagHistory, NodeHistory, Rates, TrafficHistory};

/// A value, and the reasons why it is incomplete.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sampled<T> {
    pub(crate) value: T,
    pub(crate) notices: Vec<String>,
}

/// Returns the current rates of those of `topics` that have traffic. An empty list selects all topics.
pub(crate) async fn topic_rates(caller: &Caller, topics: &[String]) -> Sampled<BTreeMap<String, Rates>> {
    query(caller, ReadTopicRates { topics: topics.to_vec() }).await.map(|brokers| merge::rates(&brokers))
}

/// Returns the last hour of a topic's traffic.
pub(crate) async fn topic_history(caller: &Caller, topic: &str) -> Sampled<TrafficHistory> {
    let sampled = query(caller, ReadTopicHistory { topic: topic.to_owned() }).await.with_late_starts();
    sampled.map(|brokers| NodeHistory::merge(&brokers, diagnosis::statistics::TOPIC_STEP_MS).traffic)
}

/// Returns the largest lag of any group in each topic.
pub(crate) async fn topic_lags(caller: &Caller) -> Sampled<BTreeMap<String, Lag>> {
    query(caller, ReadTopicLags {}).await.map(merge::topic_maxima)
}

/// Returns the groups of each of `topics`, with the largest lag first.
pub(crate) async fn topic_groups(
    caller: &Caller,
    topics: &[String],
) -> Sampled<BTreeMap<String, Vec<(String, Lag)>>> {
    query(caller, ReadTopicGroups { topics: topics.to_vec() }).await.map(|brokers| {
        let mut groups: BTreeMap<String, Vec<(String, Lag)>> = BTreeMap::new();
        for ((topic, group), entry) in merge::latest(brokers) {
            groups.entry(topic).or_default().push((group, Lag::of(&entry)));
        }
        groups.values_mut().for_each(|groups| groups.sort_by_key(|it| std::cmp::Reverse(it.1.records)));
        groups
    })
}

/// Returns the total lag of each group that has committed offsets.
pub(crate) async fn group_lags(caller: &Caller) -> Sampled<BTreeMap<String, GroupLag>> {
    let total = |((_, group), entry): ((String, String), LagEntry)| {
        (group, GroupLag { lag: Lag::of(&entry), topics: usize::try_from(entry.topics).unwrap_or(0) })
    };
    query(caller, ReadGroupLags {}).await.map(|it| merge::latest(it).into_iter().map(total).collect())
}

/// Returns the last hour of a group's lag, also from its earlier coordinators.
pub(crate) async fn lag_history(caller: &Caller, group: &str) -> Sampled<LagHistory> {
    query(caller, ReadLagHistory { group: group.to_owned() }).await.map(|it| LagHistory::merge(&it))
}

/// Returns a group's committed offsets by topic and partition, each with the time since which it is unchanged.
pub(crate) async fn commit_positions(
    caller: &Caller,
    group: &str,
) -> Sampled<BTreeMap<(String, i32), CommitPosition>> {
    query(caller, ReadCommitPositions { group: group.to_owned() }).await.map(|mut brokers| {
        brokers.sort_by_key(|it| it.statistics.lag_time + it.clock_shift_ms);
        let positions = brokers.into_iter().flat_map(|broker| {
            let shift =
                move |it: CommitPosition| CommitPosition { since: it.since + broker.clock_shift_ms, ..it };
            broker.statistics.positions.into_iter().map(shift)
        });
        positions.map(|it| ((it.topic.clone(), it.partition), it)).collect()
    })
}

/// Returns the samples of `brokers` in the last `window_ms`.
pub(crate) async fn node_samples(
    client: &ClusterClient,
    brokers: &[DescribeClusterBroker],
    window_ms: i32,
    step_ms: i32,
) -> Sampled<Vec<BrokerSamples>> {
    query_brokers(client, brokers, ReadNodeHistory { window_ms, step_ms }).await.with_late_starts()
}

async fn query<O: PrivateOperation<Response = Statistics>>(
    caller: &Caller,
    request: O,
) -> Sampled<Vec<BrokerSamples>> {
    let mut client = caller.client();
    let Ok(Registered { brokers, .. }) = Registered::fetch(&mut client).await else {
        return Sampled {
            value: Vec::new(),
            notices: vec!["No broker responded with its samples.".to_owned()],
        };
    };
    // A fenced broker leads and coordinates nothing, so only a history lacks its share.
    let (fenced, serving): (Vec<_>, Vec<_>) = brokers.into_iter().partition(|broker| broker.is_fenced);
    let mut sampled = query_brokers(&client, &serving, request).await;
    if matches!(O::KIND, OperationKind::ReadTopicHistory | OperationKind::ReadLagHistory)
        && !fenced.is_empty()
    {
        let ids: Vec<i32> = fenced.iter().map(|broker| broker.broker_id.0).collect();
        sampled.notices.push(missing(&ids, "down or fenced"));
    }
    sampled
}

async fn query_brokers<O: PrivateOperation<Response = Statistics>>(
    client: &ClusterClient,
    brokers: &[DescribeClusterBroker],
    request: O,
) -> Sampled<Vec<BrokerSamples>> {
    let Samples { brokers: value, missing: failed } = statistics::collect(client, brokers, request).await;
    Sampled { value, notices: failed.iter().map(|(reason, ids)| missing(ids, reason)).collect() }
}

fn missing(ids: &[i32], reason: &str) -> String {
    format!("The samples of {} are missing: {reason}.", broker_list(ids))
}

fn broker_list(ids: &[i32]) -> String {
    let list = ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    format!("broker{} {list}", if ids.len() == 1 { "" } else { "s" })
}

impl<T> Sampled<T> {
    fn map<U>(self, convert: impl FnOnce(T) -> U) -> Sampled<U> {
        Sampled { value: convert(self.value), notices: self.notices }
    }
}

impl Sampled<Vec<BrokerSamples>> {
    /// Adds a notice if a broker's samples begin later than the others, because a sum then seems to rise.
    fn with_late_starts(mut self) -> Self {
        let late = merge::late_starts(&self.value);
        if !late.is_empty() {
            let brokers = broker_list(&late);
            self.notices.push(format!("The totals lack the traffic of {brokers} before the last restart."));
        }
        self
    }
}
