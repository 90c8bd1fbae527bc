//! Queries one broker over a connection from this machine.

use std::collections::BTreeMap;
use std::time::Duration;

use diagnosis::health::{
    AddressOutcome, ClockOffset, LogDirObservation, NodeObservation, Observed, broker_keys,
};
use model::{ErrorCode, NodeId};
use net::{Clock, SystemClock};
use private_rpc::diagnosis::{NodeFacts, RestartCheck};
use private_rpc::operations::{
    CheckRestart, DescribeNode, Done, Identify, OperationError, OperationReply, OperationResult, Responder,
    ValidateRecords,
};
use record_schemas::metadata::MetadataVersion;
use tokio::time::Instant;
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;
use wire::messages::{ApiKey, ApiVersionsResponse, MetadataResponse};
use wire::upload_stalls;

use crate::cluster_client::{ClusterClient, Destination};
use crate::configs::{self, Configs, DescribeOptions, EntityType};
use crate::error::{Error, Resource, Result};
use crate::log_dirs;
use crate::statistics::BROKER_TIMEOUT;

/// The reason for an input that was not requested.
pub const OMITTED: &str = "omitted";
/// The reason for the missing facts of a node that ignores diagnostic requests.
pub(super) const NO_DIAGNOSTICS: &str = "Kafka and earlier releases of Kastle do not report this";
/// The uncertainty of a clock, in milliseconds, above which it is measured again.
pub(super) const CLOCK_WIDTH_GOAL_MS: i64 = 100;
/// The most measurements of one clock.
pub(super) const CLOCK_SAMPLES_MAX: usize = 4;

/// The program of a node.
#[derive(Clone, Copy)]
pub enum Software {
    Kastle,
    Kafka,
    /// Neither accepts the connection of a logged-in user, so the two look alike.
    KafkaOrEarlierRelease,
}

/// The responses from one address.
pub(super) struct Visit {
    /// The first diagnostic reply, which identifies the node.
    pub(super) reply: OperationReply<Done>,
    /// Whether a node without diagnostics rejected the expected broker id as not its own.
    pub(super) has_other_id: bool,
    /// The observations. The id is -1 if it is unknown.
    pub(super) node: NodeObservation,
}

/// Queries the broker that `client` connects to, which should be `expected`. Fails if it does not respond.
pub(super) async fn broker(
    mut client: ClusterClient,
    expected: Option<i32>,
    timeout: Duration,
) -> Result<Visit> {
    let versions = within(timeout, client.api_versions()).await?;
    let (mut reply, mut clock) =
        (OperationReply::from(Err(OperationError::Unsupported)), None::<ClockOffset>);
    for _ in 0..if supports(&versions, ApiKey::DescribeCluster) { CLOCK_SAMPLES_MAX } else { 0 } {
        let timer = ClockTimer::start();
        reply = within(timeout, client.invoke(Identify {})).await?;
        clock = clock
            .into_iter()
            .chain(reply.responder.as_ref().map(|it| timer.stop(it)))
            .min_by_key(|it| it.width());
        if clock.is_none_or(|clock| clock.width() <= CLOCK_WIDTH_GOAL_MS) {
            break;
        }
    }
    let id = reply.responder.as_ref().map(|it| it.node_id).or(expected);
    let mut node = NodeObservation::unobserved(id.unwrap_or(-1), NO_DIAGNOSTICS);
    (node.is_running, node.lacks_diagnostics) = (true, reply.responder.is_none());
    let feature = versions.supported_features.iter().find(|it| it.name.as_str() == MetadataVersion::FEATURE);
    node.metadata_version_max = feature.map(|it| it.max_version);
    let mut has_other_id = false;
    if let Some(id) = id {
        let (name, options) =
            (id.to_string(), DescribeOptions { keys: &broker_keys(), ..DescribeOptions::default() });
        let described =
            configs::describe(&mut client, Destination::Any, (EntityType::Broker, &name), options);
        let described = within(timeout, described).await;
        has_other_id = described.as_ref().is_err_and(|it| it.code() == Some(ErrorCode::InvalidRequest));
        node.configs = config_values(described, "DescribeConfigs on the cluster");
    }
    // The facts have the result. An earlier release rejects the request, and its facts have none.
    if clock.is_some() && expected.is_some() {
        let timeout_ms = i32::try_from((timeout / 4).as_millis()).unwrap_or(i32::MAX);
        let request = ValidateRecords { timeout_ms };
        // On its own connection, so that a hung disk does not hold up the other responses.
        let _ = within(timeout / 2, client.fork().invoke(request)).await;
    }
    // A hung disk blocks both requests, so they come last and share a deadline.
    let deadline = Instant::now() + timeout;
    if let Some(clock) = clock {
        node.clock = Ok(clock);
        node.facts = observe_facts(&mut client, timeout).await;
    }
    let left = deadline.saturating_duration_since(Instant::now()).max(timeout / 2);
    let _ = observe_log_dirs(&mut client, &mut node, left).await;
    Ok(Visit { reply, has_other_id, node })
}

/// Measures a node's clock around one request.
pub(super) struct ClockTimer {
    sent: i64,
    started: Instant,
}

impl ClockTimer {
    pub(super) fn start() -> Self {
        // In this order, a pause between the two readings widens the interval instead of shifting it.
        let started = Instant::now();
        Self { sent: SystemClock::new().wall().get(), started }
    }

    pub(super) fn stop(&self, responder: &Responder) -> ClockOffset {
        let elapsed = i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX);
        ClockOffset::measure(self.sent, responder.time, self.sent.saturating_add(elapsed).saturating_add(1))
    }
}

/// Compares the node that responded with the one that should have. An empty `listener` matches any.
pub(super) fn identify<T>(
    reply: &OperationReply<T>,
    cluster_id: &str,
    node: i32,
    listener: &str,
) -> AddressOutcome {
    if !reply.cluster_id.is_empty() && !cluster_id.is_empty() && reply.cluster_id != cluster_id {
        return AddressOutcome::Other(format!("a node of the cluster {}", reply.cluster_id));
    }
    match &reply.responder {
        Some(other) if other.node_id != node => AddressOutcome::Other(format!("node {}", other.node_id)),
        Some(other) if !listener.is_empty() && other.listener != listener => {
            AddressOutcome::Other(format!("its listener {}", other.listener))
        }
        _ => AddressOutcome::Reached,
    }
}

/// Extracts the facts from a response, or the reason why it has none.
pub(super) fn facts(result: OperationResult<NodeFacts>) -> Observed<NodeFacts> {
    result.map_err(|error| match error {
        OperationError::Unsupported => NO_DIAGNOSTICS.to_owned(),
        error => reason(error.code(), "Describe and DescribeConfigs on the cluster"),
    })
}

pub(super) async fn observe_facts(client: &mut ClusterClient, timeout: Duration) -> Observed<NodeFacts> {
    let reply = within(timeout, client.invoke(DescribeNode {})).await;
    facts(reply.map_err(|error| error.to_string())?.result)
}

/// Returns the facts of the node that `client` reaches, if it reports them to this principal.
pub async fn node_facts(client: &mut ClusterClient) -> Result<Option<NodeFacts>> {
    Ok(facts(client.invoke(DescribeNode {}).await?.result).ok())
}

/// Requests the risk of stopping the broker `id`, which `client` must reach. Returns `None` if it runs Kafka or an
/// earlier release.
pub async fn check_restart(client: &mut ClusterClient, id: i32) -> Result<Option<RestartCheck>> {
    let reply = client.invoke(CheckRestart {}).await?;
    Resource::Node(id).if_supported("check a restart of broker", reply.result)
}

/// Identifies the program of the controller that `client` reaches. Returns `None` if it does not respond.
pub async fn identify_controller(client: &mut ClusterClient) -> Option<Software> {
    match within(BROKER_TIMEOUT, client.api_versions()).await {
        // Kastle's voters have their own requests instead of Kafka's.
        Ok(versions) if supports(&versions, ApiKey::Vote) => Some(Software::Kafka),
        Ok(_) => Some(Software::Kastle),
        Err(error) => error.is_other_software().then_some(Software::KafkaOrEarlierRelease),
    }
}

pub(super) fn supports(versions: &ApiVersionsResponse, api: ApiKey) -> bool {
    versions.api_keys.iter().any(|it| it.api_key == api as i16)
}

/// Whether the cluster's metadata is in ZooKeeper: only then do brokers accept LeaderAndIsr.
pub(super) fn is_on_zookeeper(versions: &ApiVersionsResponse) -> bool {
    supports(versions, ApiKey::LeaderAndIsr)
}

/// Lists the brokers, also the fenced ones unless the cluster cannot.
pub(super) async fn list_brokers(
    client: &mut ClusterClient,
    versions: &ApiVersionsResponse,
    metadata: &MetadataResponse,
) -> Result<Vec<DescribeClusterBroker>> {
    if lists_fenced(versions) {
        return client.registered_brokers().await;
    }
    let brokers = metadata.brokers.iter().cloned().map(|it| {
        let broker = DescribeClusterBroker::default().with_broker_id(it.node_id).with_rack(it.rack);
        broker.with_host(it.host).with_port(it.port)
    });
    Ok(brokers.collect())
}

pub(super) fn lists_fenced(versions: &ApiVersionsResponse) -> bool {
    let mut apis = versions.api_keys.iter();
    apis.any(|it| it.api_key == ApiKey::DescribeCluster as i16 && it.max_version >= 2)
        && !is_on_zookeeper(versions)
}

/// Limits the time of a request whose failure becomes the cause in a report, and so needs no explanation.
pub(super) async fn within<T>(timeout: Duration, request: impl Future<Output = Result<T>>) -> Result<T> {
    let timed_out = |_| Err(Error::Unavailable(format!("no response within {} ms", timeout.as_millis())));
    tokio::time::timeout(timeout, request).await.unwrap_or_else(timed_out)
}

/// Returns the configs that have a value. `permission` is the one that the request needs.
pub(super) fn config_values(
    configs: Result<Configs>,
    permission: &str,
) -> Observed<BTreeMap<String, String>> {
    let configs = configs
        .map_err(|error| error.code().map_or_else(|| error.to_string(), |it| reason(it, permission)))?;
    Ok(configs.iter().filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string()))).collect())
}

/// Adds the log directories and the stalled uploads to `node`. Fails if the broker does not respond.
pub(super) async fn observe_log_dirs(
    client: &mut ClusterClient,
    node: &mut NodeObservation,
    timeout: Duration,
) -> Result {
    let request = upload_stalls::request(log_dirs::request(Vec::new()));
    let response = within(timeout, client.call(Destination::Any, request)).await;
    node.stalled_uploads = response.as_ref().map(upload_stalls::of).unwrap_or_default();
    node.log_dirs =
        response.as_ref().map_err(Error::to_string).and_then(|it| observed_dirs(it.error_code, &it.results));
    response.map(drop)
}

/// Returns the log directories of the broker `id`, which `client` must reach, each with all its replicas.
pub async fn log_dirs_with_replicas(
    client: &mut ClusterClient,
    id: i32,
) -> Result<Observed<Vec<(LogDirObservation, DescribeLogDirsResult)>>> {
    let dirs = log_dirs::describe(client, Destination::Any, NodeId::new(id)).await?;
    Ok(observed_dirs(0, &dirs).map(|observed| observed.into_iter().zip(dirs).collect()))
}

/// Converts the error code and the log directories of a response, or returns the reason why it has none.
fn observed_dirs(code: i16, dirs: &[DescribeLogDirsResult]) -> Observed<Vec<LogDirObservation>> {
    // Before version 3, an empty list is the only sign of a denial.
    let code = if code == 0 && dirs.is_empty() { ErrorCode::ClusterAuthorizationFailed.code() } else { code };
    check(code, "Describe on the cluster")?;
    let dirs = dirs.iter().map(|dir| LogDirObservation {
        path: dir.log_dir.to_string(),
        is_offline: dir.error_code == ErrorCode::KafkaStorageError.code(),
        total_bytes: dir.total_bytes,
        free_bytes: dir.usable_bytes,
    });
    Ok(dirs.collect())
}

fn check(code: i16, permission: &str) -> Observed<()> {
    let code = ErrorCode::from_code(code);
    if code.is_error() { Err(reason(code, permission)) } else { Ok(()) }
}

fn reason(code: ErrorCode, permission: &str) -> String {
    match code {
        ErrorCode::ClusterAuthorizationFailed | ErrorCode::TopicAuthorizationFailed => {
            format!("the principal lacks {permission}")
        }
        code => format!("the node returned {}", code.name()),
    }
}
