//! Sends the requests of one page to several brokers concurrently, and turns their failures into notices.
//!
//! Invariant: a broker that did not respond gets no further request, so it delays a page only once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::{ClusterClient, Destination};
use futures_util::future::{BoxFuture, join_all};
use model::ErrorCode;
use net::{Clock, SystemClock};
use tools::failure::{CommandResult, FailureKind};
use tools::groups::offsets::{self, Offsets, PartitionRoute};
use tools::groups::selection::NamedPartition;
use tools::legacy::unexpected_response;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{MetadataRequest, RequestKind, ResponseKind, topic};

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, Notice};

/// The longest wait for a broker, including retries.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of notices of one response. An outage can cause one for each group or partition.
const NOTICES_MAX: usize = 5;
/// The bit of the Read operation in a topic's authorized operations (KIP-430).
const READ_BIT: i32 = 1 << 3;

/// The work for one broker.
pub(crate) type Job<T> = (i32, BoxFuture<'static, CommandResult<T>>);

/// The brokers of the cluster, as one user's request sees them.
pub(crate) struct Brokers {
    pub client: ClusterClient,
    unresponsive: BTreeSet<i32>,
    pub notices: Vec<Notice>,
}

/// The metadata of some topics.
#[derive(Default)]
pub(crate) struct Topics {
    /// The leader is negative for an offline partition.
    pub routes: BTreeMap<NamedPartition, PartitionRoute>,
    /// The topics on which the user lacks Read. Known only for topics that were requested by name.
    pub unreadable: BTreeSet<String>,
    /// The topics that do not exist, or that the user may not describe.
    pub errors: BTreeMap<String, ErrorCode>,
}

impl Topics {
    /// Returns the partitions of a topic.
    pub fn partitions_of(&self, topic: &str) -> impl Iterator<Item = &NamedPartition> {
        let range = NamedPartition::new(topic, 0)..=NamedPartition::new(topic, i32::MAX);
        self.routes.range(range).map(|(id, _)| id)
    }
}

impl Brokers {
    pub fn new(caller: &Caller) -> Self {
        Self { client: caller.client(), unresponsive: BTreeSet::new(), notices: Vec::new() }
    }

    /// Adds a notice, unless there are enough already.
    pub fn note(&mut self, notice: impl Into<Notice>) {
        let notice = notice.into();
        if self.notices.len() < NOTICES_MAX && self.notices.iter().all(|it| it.message != notice.message) {
            self.notices.push(notice);
        }
    }

    /// Adds the notices of the brokers' statistics, unless another notice already reports a failure.
    pub fn note_statistics(&mut self, notices: Vec<String>) {
        if self.notices.is_empty() {
            notices.into_iter().for_each(|it| self.note(Notice::new("STATISTICS_INCOMPLETE", it)));
        }
    }

    /// Runs the jobs concurrently, and returns the results of those that succeed. `action` completes "cannot ...".
    pub async fn run_each<T>(&mut self, action: &str, mut jobs: Vec<Job<T>>) -> Vec<(i32, T)> {
        jobs.retain(|(node, _)| !self.unresponsive.contains(node));
        let mut running = Vec::new();
        for (node, job) in jobs {
            running.push(async move { (node, tokio::time::timeout(TIMEOUT, job).await) });
        }
        let mut results = Vec::new();
        for (node, outcome) in join_all(running).await {
            match outcome {
                Ok(Ok(result)) => results.push((node, result)),
                Ok(Err(failure)) if failure.kind != FailureKind::Unreachable => self.note(failure),
                _ => {
                    self.unresponsive.insert(node);
                    self.note(ApiError::unavailable(format!(
                        "cannot {action}: broker {node} is not responding"
                    )));
                }
            }
        }
        results
    }

    /// Sends one request to each of several brokers, and returns the responses that arrive.
    pub async fn send_each(
        &mut self,
        action: &str,
        requests: Vec<(i32, RequestKind)>,
    ) -> Vec<(i32, ResponseKind)> {
        let mut jobs: Vec<Job<ResponseKind>> = Vec::new();
        for (node, request) in requests {
            let mut client = self.client.fork();
            jobs.push((
                node,
                Box::pin(
                    async move { client.send(Destination::Node(node), request).await.map_err(Into::into) },
                ),
            ));
        }
        self.run_each(action, jobs).await
    }

    /// Sends a request to every unfenced broker. Also returns whether all of them responded.
    pub async fn broadcast(
        &mut self,
        action: &str,
        request: RequestKind,
    ) -> (Vec<(i32, ResponseKind)>, bool) {
        let requests: Vec<_> =
            self.client.node_ids().into_iter().map(|node| (node, request.clone())).collect();
        let count = requests.len();
        let responses = self.send_each(action, requests).await;
        let is_complete = responses.len() == count && count > 0;
        (responses, is_complete)
    }

    /// Fetches the metadata of these topics, or of all that the user may describe. Creates none.
    pub async fn topics(&mut self, names: Option<&BTreeSet<String>>) -> ApiResult<Topics> {
        let mut topics = Topics::default();
        if names.is_some_and(BTreeSet::is_empty) {
            return Ok(topics);
        }
        let named = |name: &String| MetadataRequestTopic::default().with_name(Some(topic(name)));
        let request = MetadataRequest::default()
            .with_topics(names.map(|names| names.iter().map(named).collect()))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(names.is_some());
        let ResponseKind::Metadata(response) = self.client.send(Destination::Any, request).await? else {
            return Err(unexpected_response().into());
        };
        for it in response.topics {
            let name = it.name.as_ref().map_or("", |name| name.as_str());
            if it.partitions.is_empty() {
                topics.errors.insert(name.to_owned(), ErrorCode::from_code(it.error_code));
            } else if names.is_some() && it.topic_authorized_operations & READ_BIT == 0 {
                topics.unreadable.insert(name.to_owned());
            }
            for partition in &it.partitions {
                let route = PartitionRoute { leader: partition.leader_id.0, topic: it.topic_id };
                topics.routes.insert(NamedPartition::new(name, partition.partition_index), route);
            }
        }
        Ok(topics)
    }

    /// Returns the offsets for a ListOffsets timestamp. Omits the partitions that are offline or have an error.
    pub async fn offsets(
        &mut self,
        topics: &Topics,
        partitions: &BTreeSet<NamedPartition>,
        timestamp: i64,
        committed_only: bool,
    ) -> Offsets {
        let requests = offsets::requests(partitions, &topics.routes, timestamp, committed_only);
        let requests = requests.into_iter().map(|(leader, request)| (leader, request.into())).collect();
        let (mut found, mut first_error) = (Offsets::new(), None);
        for (_, response) in self.send_each("read the offsets of some partitions", requests).await {
            let ResponseKind::ListOffsets(response) = response else { continue };
            for topic in &response.topics {
                for it in &topic.partitions {
                    let id = NamedPartition::new(topic.name.as_str(), it.partition_index);
                    match ErrorCode::from_code(it.error_code) {
                        ErrorCode::None => _ = found.insert(id, it.offset),
                        code => _ = first_error.get_or_insert((id, code)),
                    }
                }
            }
        }
        if let Some((id, code)) = first_error {
            self.note(ApiError::kafka(&format!("read the offsets of {id}"), code, None));
        }
        found
    }

    /// Whether a broker is fenced, or might be.
    pub async fn has_fenced_broker(&mut self) -> bool {
        match self.client.registered_brokers().await {
            Ok(brokers) => brokers.iter().any(|it| it.is_fenced),
            Err(_) => true,
        }
    }

    /// Whether each partition of a coordinator's internal topic has a leader. Otherwise no broker lists the groups or
    /// transactions of that partition, and none reports an error.
    pub async fn has_all_coordinators(&mut self, internal_topic: &str) -> ApiResult<bool> {
        let topics = self.topics(Some(&BTreeSet::from([internal_topic.to_owned()]))).await?;
        match topics.errors.get(internal_topic) {
            None | Some(ErrorCode::UnknownTopicOrPartition) => {}
            Some(code) => return Err(ApiError::kafka(&format!("describe {internal_topic}"), *code, None)),
        }
        let nodes = self.client.node_ids();
        Ok(topics.routes.values().all(|route| nodes.contains(&route.leader)))
    }
}

/// Limits the retries of a request to a group's coordinator. `action` completes "cannot ...".
pub(crate) async fn from_coordinator<T>(
    action: &str,
    request: BoxFuture<'_, CommandResult<T>>,
) -> ApiResult<T> {
    match tokio::time::timeout(TIMEOUT, request).await {
        Ok(outcome) => Ok(outcome?),
        Err(_) => Err(ApiError::unavailable(format!(
            "cannot {action}: its coordinator is unavailable; retry in a moment"
        ))),
    }
}

/// Returns the time in milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> i64 {
    SystemClock::new().wall().get()
}
