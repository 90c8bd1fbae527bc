//! The controller's knowledge of the replicas of offline partitions: soft state that is not in the metadata log.
//!
//! A report is stored under its query, which names the broker epoch and the leader epoch. A log does not change while
//! its partition has no leader, so a report is current as long as both epochs are.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Image, PartitionRegistration};
use model::{BrokerEpoch, LeaderEpoch, Millis, NodeId, Offset, PartitionIndex, TopicId};

/// A request for the end of one replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogQuery {
    /// The broker of the replica.
    pub broker: NodeId,
    /// The epoch of that broker's registration.
    pub broker_epoch: BrokerEpoch,
    /// The topic.
    pub topic: TopicId,
    /// The partition.
    pub index: PartitionIndex,
    /// The epoch in which the partition has no leader. A replica that has reached it has stopped fetching.
    pub leader_epoch: LeaderEpoch,
}

/// The end of a replica's log, as its broker reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedLogEnd {
    /// The leader epoch of the last record. `None` if the log has no local record, or ends in an old message format.
    pub epoch: Option<LeaderEpoch>,
    /// The log end offset.
    pub offset: Offset,
}

/// The reason why a query has no log end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogQueryError {
    /// The broker had not applied the metadata of the query.
    Behind,
    /// The replica's log is not open.
    Offline,
    /// The broker did not respond, or returned another error.
    Failed,
}

/// The result of a [`LogQuery`].
pub type LogReport = Result<ReportedLogEnd, LogQueryError>;

/// The results of log queries, and the time since which each broker is available.
#[derive(Clone, Debug, Default)]
pub struct ReplicaLogs {
    /// The result of each completed query.
    pub reports: BTreeMap<LogQuery, LogReport>,
    available_since: BTreeMap<(NodeId, BrokerEpoch), Millis>,
}

impl ReplicaLogs {
    /// Notes the unfenced brokers of `image`. Those that are new are available since `now`.
    pub fn observe_brokers(&mut self, image: &Image, now: Millis) {
        let unfenced =
            image.brokers().filter(|broker| !broker.fenced).map(|broker| (broker.id, broker.epoch));
        let since = |key| (key, self.available_since.get(&key).copied().unwrap_or(now));
        self.available_since = unfenced.map(since).collect();
    }

    /// Returns the time for which a registration has been observed as unfenced.
    pub(crate) fn available_for(&self, broker: NodeId, epoch: BrokerEpoch, now: Millis) -> Duration {
        self.available_since.get(&(broker, epoch)).map_or(Duration::ZERO, |since| now.since(*since))
    }
}

/// Returns the log end with which the running incarnation of an unconfirmed replica has registered. It may have fetched
/// since, but nothing has been committed. An end in an epoch that was never issued is corrupt, and is ignored.
pub(crate) fn registered_end(
    image: &Image,
    partition: &PartitionRegistration,
    node: NodeId,
) -> Option<ReportedLogEnd> {
    let log = partition.unconfirmed_logs().iter().find(|it| it.broker_id == node.get())?;
    let end = ReportedLogEnd {
        epoch: LeaderEpoch::from_wire(log.leader_epoch),
        offset: Offset::from_wire(log.end_offset)?,
    };
    (image.broker(node)?.incarnation == log.incarnation_id && end.epoch <= Some(partition.leader_epoch))
        .then_some(end)
}

/// Returns the replica with the latest leader epoch in its log, and then with the longest log (KIP-966). Of equal
/// logs, the first wins.
///
/// A replica without a report ranks between those with records and the empty ones. If it is the `last_leader`, it
/// ranks first: nothing contradicts the metadata, according to which its log is the most advanced.
pub fn most_advanced(
    logs: &[(NodeId, Option<ReportedLogEnd>)],
    last_leader: Option<NodeId>,
) -> Option<NodeId> {
    let has_records = |end: &ReportedLogEnd| end.offset > Offset::ZERO;
    let latest_epoch = logs.iter().filter_map(|(_, end)| end.filter(has_records)?.epoch).max();
    let rank = |&&(node, end): &&(NodeId, Option<ReportedLogEnd>)| match end {
        None if Some(node) == last_leader => (3, None),
        // A log without an epoch is compared by its length alone.
        Some(end) if has_records(&end) => (2, Some((end.epoch.or(latest_epoch), end.offset))),
        None => (1, None),
        Some(_) => (0, None),
    };
    logs.iter().rev().max_by_key(rank).map(|(node, _)| *node)
}
