//! What a node holds at this moment, for a metrics endpoint and for checks.
//!
//! [`Node::inspect`] is a plain copy of what is in memory: no IO, nothing waits,
//! nothing changes. Who looks often keeps the copy and brings it up to date with
//! [`Node::inspect_into`], which tells what is new and skips what stands still. What
//! costs (an image's digest, the bytes of a log) is asked for apart.

mod committed;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

pub use committed::{CommittedOffset, GroupsInspection};
use data::{JourneyEvent, LogWorkInspection, PartitionInspection, SharesInspection, Stall, TrafficByTopic};
use membership::{Registration, VersionedImage};
use metrics::Times;
use model::{NodeId, Offset, PartitionIndex, TopicId, TopicPartition};
use quorum::{QuorumDescription, QuorumInspection, Voters};

use crate::client_metrics::{ClientMetrics, PushesInspection};
use crate::node::Node;
use crate::server::RequestInspection;

/// What a node holds.
#[derive(Clone)]
pub struct Inspection {
    /// The node.
    pub node: NodeId,
    /// The metadata as it has replayed it.
    pub metadata: Arc<VersionedImage>,
    /// Its part in the metadata log.
    pub quorum: QuorumInspection,
    /// Its registration as a broker, as it knows it; without an epoch before the first, and on a
    /// node that is no broker.
    pub broker: Registration,
    /// Whether its logs were closed in order before this start; `None` where it is no broker.
    pub was_clean: Option<bool>,
    /// Its partitions, by topic id and number.
    pub partitions: Vec<PartitionInspection>,
    /// What the last look found new.
    pub news: News,
}

/// How replicas fared that a node decides about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicationInspection {
    /// Leaders that it chose as the active controller, and that may lack records.
    pub unclean_elections: u64,
    /// How often its leaders left replicas out of their in-sync sets.
    pub isr_shrinks: u64,
    /// How often they took some in again.
    pub isr_expansions: u64,
    /// How often the controller did not take that.
    pub isr_failures: u64,
    /// Log directories that are out of service.
    pub offline_dirs: usize,
}

/// What differs from the look before.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct News {
    /// The metadata.
    pub metadata: bool,
    /// The part in the quorum.
    pub quorum: bool,
    /// The registration.
    pub broker: bool,
    /// Partitions came or went; then all places are listed below.
    pub hosted: bool,
    /// Places in [`Inspection::partitions`] that may have changed.
    pub partitions: Vec<usize>,
}

impl News {
    /// Whether nothing is new.
    pub fn is_empty(&self) -> bool {
        !(self.metadata || self.quorum || self.broker || self.hosted) && self.partitions.is_empty()
    }
}

impl Node {
    /// What this node holds now; everything counts as new.
    pub fn inspect(&self) -> Inspection {
        let mut inspection = Inspection {
            node: self.context().node,
            metadata: Arc::default(),
            quorum: QuorumInspection::default(),
            broker: Registration::default(),
            was_clean: self.context().broker.as_ref().map(|broker| broker.data.was_clean()),
            partitions: Vec::new(),
            news: News::default(),
        };
        self.inspect_into(&mut inspection);
        let news = &mut inspection.news;
        (news.metadata, news.quorum, news.broker, news.hosted) = (true, true, true, true);
        inspection
    }

    /// Brings an inspection of this same node up to date, and says in `news` what changed.
    pub fn inspect_into(&self, known: &mut Inspection) {
        let context = self.context();
        let metadata = context.published.get();
        known.news.metadata = !Arc::ptr_eq(&metadata, &known.metadata);
        known.metadata = metadata;
        let quorum = self.inspect_quorum();
        known.news.quorum = quorum != known.quorum;
        known.quorum = quorum;
        let broker = context.broker.as_ref().map(|broker| broker.registration.get()).unwrap_or_default();
        known.news.broker = broker != known.broker;
        known.broker = broker;
        known.news.partitions.clear();
        known.news.hosted = match &context.broker {
            Some(broker) => broker.data.inspect_into(&mut known.partitions, &mut known.news.partitions),
            None => false,
        };
    }

    /// What was asked of it since its start.
    pub fn requests(&self) -> Vec<RequestInspection> {
        self.server().requests()
    }

    /// How many connections are open, by listener.
    pub fn connections(&self) -> BTreeMap<String, usize> {
        self.server().connections()
    }

    /// When the certificate of each listener that has TLS ends, in seconds since 1970.
    pub fn certificate_ends(&self) -> BTreeMap<String, i64> {
        self.server().certificate_ends()
    }

    /// What came into its partitions and went out of them since its start.
    pub fn traffic(&self) -> TrafficByTopic {
        self.context().broker.as_ref().map(|broker| broker.data.traffic()).unwrap_or_default()
    }

    /// How long its connections' threads have worked since its start, and how long they could have.
    pub fn busy(&self) -> (Duration, Duration) {
        self.server().busy()
    }

    /// What it decided about leaders and in-sync sets since its start, and what it cannot use.
    pub fn replication(&self) -> ReplicationInspection {
        let (controller, data) =
            (&self.context().controller, self.context().broker.as_ref().map(|it| &it.data));
        let counts = data.map(|data| data.isr_counts());
        ReplicationInspection {
            unclean_elections: controller.as_ref().map_or(0, |it| it.unclean_elections.get()),
            isr_shrinks: counts.map_or(0, |it| it.shrinks.get()),
            isr_expansions: counts.map_or(0, |it| it.expansions.get()),
            isr_failures: counts.map_or(0, |it| it.failures.get()),
            offline_dirs: data.map_or(0, |data| data.offline_dirs()),
        }
    }

    /// What share groups did with the partitions that it leads.
    pub fn shares(&self) -> SharesInspection {
        self.context().broker.as_ref().map(|broker| broker.data.inspect_shares()).unwrap_or_default()
    }

    /// What was done for its partitions' logs since its start.
    pub fn log_work(&self) -> LogWorkInspection {
        self.context().broker.as_ref().map(|broker| broker.data.log_work()).unwrap_or_default()
    }

    /// The partitions that it leads and cannot upload to the remote storage.
    pub fn stalled_uploads(&self) -> Vec<Stall> {
        self.context().broker.as_ref().map(|broker| broker.data.stalled_uploads()).unwrap_or_default()
    }

    /// How long syncs of the metadata log took since its start; none where it does not vote.
    pub fn metadata_syncs(&self) -> Times {
        self.context()
            .controller
            .as_ref()
            .map(|controller| controller.quorum.sync_times())
            .unwrap_or_default()
    }

    /// What became of the batches that it watches on their way, since this was asked last.
    pub fn take_journeys(&self) -> Vec<JourneyEvent> {
        self.context().broker.as_ref().map(|broker| broker.data.take_journeys()).unwrap_or_default()
    }

    /// How much of it had no room since its start.
    pub fn journeys_left_out(&self) -> u64 {
        self.context().broker.as_ref().map_or(0, |broker| broker.data.journeys_left_out())
    }

    /// What became of the metrics that clients pushed since its start.
    pub fn pushes(&self) -> PushesInspection {
        self.context().pushes.inspect()
    }

    /// The next of those metrics that wait for a collector.
    pub fn take_client_metrics(&self) -> Option<ClientMetrics> {
        self.context().pushes.take()
    }

    /// How many records of each partition that it leads wait for the end of a transaction.
    pub fn unstable(&self) -> Vec<(TopicPartition, i64)> {
        self.context().broker.as_ref().map(|broker| broker.data.unstable()).unwrap_or_default()
    }

    /// The voters and observers of the metadata log, if this node leads it.
    pub async fn describe_quorum(&self) -> Option<QuorumDescription> {
        self.context().controller.as_ref()?.quorum.describe().await.ok()
    }

    /// Why the metadata quorum cannot do without this node now, if it cannot. Asks the other voters.
    pub async fn quorum_restart_risk(&self) -> Option<String> {
        self.context().controller.as_ref()?.quorum.restart_risk().await
    }

    /// The latest committed set of voters that this controller knows, and its index in the Raft log.
    pub fn committed_voters(&self) -> Option<(u64, Voters)> {
        self.context().controller.as_ref()?.quorum.committed_voters()
    }

    /// Whole batches of a partition's log on this node, committed or not, from the one that holds `from`
    /// up to `upto`, within `bytes_max` but at least one. Empty when there is nothing between the two.
    pub fn read_log(
        &self,
        partition: (TopicId, PartitionIndex),
        from: Offset,
        upto: Offset,
        bytes_max: usize,
    ) -> io::Result<Vec<u8>> {
        match &self.context().broker {
            Some(broker) => broker.data.read_log(partition, from, upto, bytes_max),
            None => Err(io::Error::new(io::ErrorKind::NotFound, "this node is no broker")),
        }
    }

    /// The same of the metadata log, on a voter.
    pub fn read_metadata_log(&self, from: Offset, upto: Offset, bytes_max: usize) -> io::Result<Vec<u8>> {
        match &self.context().controller {
            Some(controller) => controller.quorum.read_log(from, upto, bytes_max),
            None => Err(io::Error::new(io::ErrorKind::NotFound, "this node does not vote")),
        }
    }

    fn inspect_quorum(&self) -> QuorumInspection {
        match (&self.context().controller, self.observer()) {
            (Some(controller), _) => controller.quorum.inspect(),
            (None, Some(observer)) => observer.inspect(),
            (None, None) => QuorumInspection::default(),
        }
    }
}
