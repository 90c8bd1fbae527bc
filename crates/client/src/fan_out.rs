//! Sends the requests of one report to several brokers, and collects their failures so that the rest can be shown.
//!
//! A command waits for elections and loading coordinators, and addresses one broker after the other. An interactive
//! user must not wait for a broker that is down, so those requests are concurrent and have a short deadline.
//!
//! Invariant: a broker that missed the deadline gets no further request, so it delays a report only once.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use model::ErrorCode;
use wire::messages::ApiRequest;

use crate::cluster_client::metadata_request;
use crate::offsets::{self, NamedPartition, Offsets, Topics};
use crate::{ClusterClient, Destination, Error, Resource, Result};

/// The longest interactive wait for a broker, including retries.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which a sequential report waits for the election of a leader.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of errors of one report. An outage can cause one for each group or partition.
const ERRORS_MAX: usize = 5;
/// The bit of the Read operation in a topic's authorized operations (KIP-430).
const READ_BIT: i32 = 1 << 3;

/// The work for one broker, given its id and its input.
type Job<I, T> = for<'a> fn(&'a mut ClusterClient, i32, I) -> BoxFuture<'a, Result<T>>;

/// The brokers of the cluster, as one report sees them.
pub struct FanOut {
    pub client: ClusterClient,
    /// The failures that left the report incomplete.
    pub errors: Vec<Error>,
    pub(crate) is_interactive: bool,
    unresponsive: BTreeSet<i32>,
}

impl FanOut {
    /// Starts a report that retries, and sends one request at a time.
    pub fn sequential(client: ClusterClient) -> Self {
        Self { client, errors: Vec::new(), is_interactive: false, unresponsive: BTreeSet::new() }
    }

    /// Starts a report with concurrent requests and short deadlines. The client must know the unfenced brokers.
    pub fn interactive(client: ClusterClient) -> Self {
        Self { is_interactive: true, ..Self::sequential(client) }
    }

    /// Adds an error, unless there are enough already.
    pub fn note(&mut self, error: Error) {
        if self.errors.len() < ERRORS_MAX && !self.errors.contains(&error) {
            self.errors.push(error);
        }
    }

    /// Fails if the report is incomplete. An outage takes precedence over an error response.
    pub fn check(&self) -> Result {
        let outage = self.errors.iter().find(|error| error.is_unreachable());
        outage.or(self.errors.first()).cloned().map_or(Ok(()), Err)
    }

    /// Runs a job for each broker, and returns the results of those that succeed. `action` completes "cannot ...".
    pub(crate) async fn run_each<I, T>(
        &mut self,
        action: &str,
        inputs: Vec<(i32, I)>,
        job: Job<I, T>,
    ) -> Vec<(i32, T)> {
        let (mut results, mut running) = (Vec::new(), Vec::new());
        for (node, input) in inputs {
            if !self.is_interactive {
                match job(&mut self.client, node, input).await {
                    Ok(result) => results.push((node, result)),
                    Err(error) => self.note(error),
                }
            } else if !self.unresponsive.contains(&node) {
                let mut client = self.client.fork();
                running.push(async move {
                    (node, tokio::time::timeout(TIMEOUT, job(&mut client, node, input)).await)
                });
            }
        }
        for (node, outcome) in join_all(running).await {
            match outcome {
                Ok(Ok(result)) => results.push((node, result)),
                Ok(Err(error)) if !error.is_unreachable() => self.note(error),
                _ => {
                    self.unresponsive.insert(node);
                    self.note(Error::Unavailable(format!(
                        "cannot {action}: broker {node} is not responding"
                    )));
                }
            }
        }
        results
    }

    /// Sends one request to each of several brokers, and returns the responses that arrive.
    pub(crate) async fn send_each<R: ApiRequest + Send + 'static>(
        &mut self,
        action: &str,
        requests: Vec<(i32, R)>,
    ) -> Vec<(i32, R::Response)> {
        let job: Job<R, R::Response> =
            |client, node, request| Box::pin(client.call(Destination::Node(node), request));
        self.run_each(action, requests, job).await
    }

    /// Sends a request that lists `noun` to every unfenced broker. Also returns whether the listing is complete. A
    /// sequential report fails if it is not.
    pub(crate) async fn list<R: ApiRequest + Clone + Send + 'static>(
        &mut self,
        noun: &str,
        request: R,
        error_code: fn(&R::Response) -> i16,
    ) -> Result<(Vec<(i32, R::Response)>, bool)> {
        let action = format!("list the {noun} of broker");
        if self.is_interactive {
            let requests: Vec<_> =
                self.client.node_ids().into_iter().map(|node| (node, request.clone())).collect();
            let count = requests.len();
            let responses = self.send_each(&format!("list all {noun}"), requests).await;
            let mut is_complete = responses.len() == count && count > 0;
            for (node, response) in &responses {
                if let Err(error) = Resource::Node(*node).check(&action, error_code(response), None) {
                    is_complete = false;
                    self.note(error);
                }
            }
            return Ok((responses, is_complete));
        }
        let mut responses = Vec::new();
        for node in self.client.unfenced_brokers().await? {
            let node = node.get();
            let response =
                self.client.call_with_retries(Destination::Node(node), request.clone(), error_code).await?;
            Resource::Node(node).check(&action, error_code(&response), None)?;
            responses.push((node, response));
        }
        Ok((responses, true))
    }

    /// Fetches the metadata of these topics, or of all that the user may describe. Creates none. An interactive report
    /// also learns which of the named topics are unreadable, so that its refreshes do not fill the audit log with denials.
    pub async fn topics(&mut self, names: Option<&BTreeSet<String>>) -> Result<Topics> {
        if names.is_some_and(BTreeSet::is_empty) {
            return Ok(Topics::default());
        }
        let names = names.map(|names| Vec::from_iter(names.iter().cloned()));
        if !self.is_interactive {
            return Ok(Topics::new(&self.client.metadata(names.as_deref(), false).await?));
        }
        let request =
            metadata_request(names.as_deref()).with_include_topic_authorized_operations(names.is_some());
        let response = self.client.call(Destination::Any, request).await?;
        let mut topics = Topics::new(&response);
        for it in response.topics.iter().filter(|it| names.is_some() && !it.partitions.is_empty()) {
            if it.topic_authorized_operations & READ_BIT == 0 {
                topics.unreadable.extend(it.name.as_ref().map(|name| name.to_string()));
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
        let (found, error) = if self.is_interactive {
            let requests = offsets::requests(partitions, &topics.routes, timestamp, committed_only);
            let (mut found, mut error) = (Offsets::new(), None);
            for (_, response) in self.send_each("read the offsets of some partitions", requests).await {
                error = error.or(offsets::read_response(response, &mut found));
            }
            (found, error.map(|(id, code)| id.error("read the offsets of", code, None)))
        } else {
            let (client, ids) = (&mut self.client, partitions.clone());
            let listed = offsets::list_within(
                client,
                ids,
                (timestamp, committed_only, offsets::CONSUMER),
                LEADERLESS_TIMEOUT,
            )
            .await;
            listed.unwrap_or_else(|error| (Offsets::new(), Some(error)))
        };
        error.into_iter().for_each(|error| self.note(error));
        found
    }

    /// Notes an error if a partition of a coordinator's internal topic has no leader. No broker lists the groups or
    /// transactions of that partition then, and none reports an error.
    pub async fn note_missing_coordinators(&mut self, noun: &str, internal_topic: &str) {
        if self.client.registered_brokers().await.is_ok_and(|all| all.iter().all(|it| !it.is_fenced)) {
            return;
        }
        let Ok(topics) = self.topics(Some(&BTreeSet::from([internal_topic.to_owned()]))).await else {
            return;
        };
        let nodes = self.client.node_ids();
        if topics.routes.values().any(|route| !nodes.contains(&route.leader)) {
            let cause = format!("a partition of {internal_topic} has no leader");
            let code = ErrorCode::CoordinatorNotAvailable;
            self.note(Resource::Cluster.error(&format!("list all {noun}"), code, Some(&cause)));
        }
    }
}

/// Limits the retries of an interactive request to a group's coordinator. `action` completes "cannot ...".
pub async fn from_coordinator<T>(action: &str, request: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(TIMEOUT, request).await.unwrap_or_else(|_| {
        Err(Error::Unavailable(format!("cannot {action}: its coordinator is unavailable; retry in a moment")))
    })
}
