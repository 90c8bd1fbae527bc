//! The timeouts of a client: long ones for a command, and short ones for a web page or a reconciler.

use std::time::Duration;

use wire::messages::RequestKind;

use super::{ClusterClient, REQUEST_TIMEOUT};
use crate::retry::RETRY_TIMEOUT;

/// The timeouts of one client.
#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    pub(super) connect: Duration,
    /// For a request that changes nothing.
    pub(super) read: Duration,
    /// For any other request, which may wait for the controller or for replicas.
    pub(super) change: Duration,
    /// The part of `change` that is reserved for the response to arrive, after the controller has given up.
    response_margin: Duration,
    /// The time after which a failed request is no longer sent to another node.
    pub(super) failover: Duration,
    /// The time for which retriable errors are retried.
    pub(super) retry: Duration,
}

impl ClusterClient {
    /// Returns the time for which a broker may work on a change. It leaves time for the response to arrive.
    pub(crate) fn operation_timeout_ms(&self) -> i32 {
        let timeout = self.timeouts.change;
        let shorter = timeout.saturating_sub(self.timeouts.response_margin).max(timeout / 2);
        i32::try_from(shorter.as_millis()).unwrap_or(i32::MAX)
    }
}

impl Timeouts {
    pub(super) const COMMAND: Self = Self {
        connect: Duration::from_secs(5),
        read: REQUEST_TIMEOUT,
        change: REQUEST_TIMEOUT,
        response_margin: Duration::from_secs(5),
        failover: Duration::MAX,
        retry: RETRY_TIMEOUT,
    };

    /// One unresponsive node leaves time to try a second one.
    pub(super) const INTERACTIVE: Self = Self {
        connect: Duration::from_secs(3),
        read: Duration::from_secs(3),
        change: Duration::from_secs(15),
        response_margin: Duration::from_secs(5),
        failover: Duration::from_secs(5),
        retry: Duration::from_secs(3),
    };

    /// A reconciler retries by itself, from a new observation.
    pub(super) const RECONCILER: Self = Self {
        connect: Duration::from_secs(5),
        read: Duration::from_secs(15),
        response_margin: Duration::from_secs(3),
        retry: Duration::ZERO,
        ..Self::INTERACTIVE
    };

    /// Returns the timeout of `request`.
    pub(super) fn for_request(&self, request: &RequestKind) -> Duration {
        use RequestKind as K;
        match request {
            K::Fetch(fetch) => self.read + Duration::from_millis(fetch.max_wait_ms.try_into().unwrap_or(0)),
            K::ApiVersions(_)
            | K::Metadata(_)
            | K::FindCoordinator(_)
            | K::OffsetFetch(_)
            | K::ListOffsets(_)
            | K::ListGroups(_)
            | K::ListTransactions(_)
            | K::ListPartitionReassignments(_)
            | K::ListConfigResources(_)
            | K::ConsumerGroupDescribe(_)
            | K::ShareGroupDescribe(_)
            | K::StreamsGroupDescribe(_)
            | K::DescribeAcls(_)
            | K::DescribeClientQuotas(_)
            | K::DescribeCluster(_)
            | K::DescribeConfigs(_)
            | K::DescribeGroups(_)
            | K::DescribeLogDirs(_)
            | K::DescribeProducers(_)
            | K::DescribeQuorum(_)
            | K::DescribeShareGroupOffsets(_)
            | K::DescribeTopicPartitions(_)
            | K::DescribeTransactions(_)
            | K::DescribeUserScramCredentials(_) => self.read,
            _ => self.change,
        }
    }
}
