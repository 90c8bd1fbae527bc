//! The details of one broker: its log directories with their largest partitions, its damage and scrub, its listeners,
//! its configs, and whether it is safe to restart.

use std::cmp::Reverse;
use std::time::Duration;

use auth::Operation;
use axum::Json;
use axum::extract::Query;
use client::configs::{DescribeOptions, EntityType};
use client::nodes::{Registered, address_of};
use client::{ClusterClient, Destination, format_address, health, within};
use private_rpc::diagnosis::NodeFacts;
use serde::{Deserialize, Serialize};
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

use super::view::Disk;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, Notice};
use crate::policy::Capability;

/// The wait for a node that may have to query other nodes first.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of partitions that a log directory lists.
const LARGEST_MAX: usize = 10;
/// The security protocols, by Kafka's ids.
const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

#[derive(Deserialize)]
pub(super) struct BrokerQuery {
    id: i32,
}

#[derive(Serialize)]
pub(super) struct BrokerDetails {
    log_dirs: Option<Vec<LogDir>>,
    listeners: Option<Vec<Listener>>,
    integrity: Option<Integrity>,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
struct Integrity {
    damaged_replicas: i64,
    repairs: i64,
    scrub_age_ms: Option<i64>,
    scrub_remaining_replicas: i64,
}

#[derive(Serialize)]
struct LogDir {
    #[serde(flatten)]
    disk: Disk,
    size_bytes: i64,
    partition_count: usize,
    largest: Vec<Replica>,
}

#[derive(Serialize)]
struct Replica {
    topic: String,
    partition: i32,
    size_bytes: i64,
    /// Whether it is the copy that a move between directories writes.
    is_future: bool,
}

#[derive(Serialize)]
struct Listener {
    name: String,
    address: String,
    protocol: &'static str,
    /// `controller`, `inter_broker` or `clients`.
    role: &'static str,
    certificate_expires_at: Option<i64>,
}

#[derive(Serialize)]
pub(super) struct BrokerConfigs {
    configs: Vec<BrokerConfig>,
}

#[derive(Serialize)]
struct BrokerConfig {
    name: String,
    value: Option<String>,
    source: &'static str,
    is_sensitive: bool,
    is_read_only: bool,
}

#[derive(Serialize)]
pub(super) struct RestartSafety {
    is_safe: bool,
    reason: Option<String>,
}

pub(super) fn find(registered: &Registered, id: i32) -> ApiResult<&DescribeClusterBroker> {
    let found = registered.brokers.iter().find(|broker| broker.broker_id.0 == id);
    found.ok_or_else(|| ApiError::not_found(format!("cannot find broker {id}: it is not registered")))
}

/// Returns the registered brokers, and a client for the one with this id.
async fn connect(caller: &Caller, id: i32) -> ApiResult<(Registered, ClusterClient)> {
    let mut client = caller.client();
    let registered = Registered::fetch(&mut client).await?;
    let broker = client.for_node(address_of(find(&registered, id)?));
    Ok((registered, broker))
}

pub(super) async fn describe(
    caller: Caller,
    Query(query): Query<BrokerQuery>,
) -> ApiResult<Json<BrokerDetails>> {
    let (registered, broker) = connect(&caller, query.id).await?;
    let has_details = caller.can(Capability::Details);
    let facts = async {
        if !has_details || !registered.allows(Operation::DescribeConfigs) {
            return Ok(None);
        }
        ApiResult::Ok(health::node_facts(&mut broker.fork()).await?)
    };
    let (log_dirs, facts) = tokio::join!(log_dirs(broker.fork(), query.id), facts);
    let notices = match log_dirs.as_ref().err().or(facts.as_ref().err()) {
        None => Vec::new(),
        Some(error) if error.is_denied() => return Err(error.clone()),
        Some(error) if has_details => vec![error.clone().into()],
        // The cause names the broker's address.
        Some(error) => vec![Notice::new(error.code, format!("Broker {} did not respond.", query.id))],
    };
    let facts = facts.ok().flatten();
    let listeners = facts.as_ref().map(|facts| listeners(facts, query.id));
    let integrity = facts.and_then(|it| it.records?.integrity).map(|it| Integrity {
        damaged_replicas: it.damaged_replicas,
        repairs: it.repairs,
        scrub_age_ms: it.has_scrubbed.then_some(it.scrub_age_ms),
        scrub_remaining_replicas: it.scrub_remaining_replicas,
    });
    Ok(Json(BrokerDetails { log_dirs: log_dirs.ok(), listeners, integrity, notices }))
}

async fn log_dirs(mut broker: ClusterClient, id: i32) -> ApiResult<Vec<LogDir>> {
    let dirs = health::log_dirs_with_replicas(&mut broker, id).await?.map_err(ApiError::forbidden)?;
    Ok(dirs.iter().map(|(it, dir)| log_dir(Disk::new(it), dir)).collect())
}

fn log_dir(disk: Disk, dir: &DescribeLogDirsResult) -> LogDir {
    let replicas = dir.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (&topic.name, it)));
    let mut replicas: Vec<_> = replicas.collect();
    replicas.sort_by_key(|(_, it)| Reverse(it.partition_size));
    let largest = replicas.iter().take(LARGEST_MAX).map(|(topic, it)| Replica {
        topic: topic.to_string(),
        partition: it.partition_index,
        size_bytes: it.partition_size,
        is_future: it.is_future_key,
    });
    let size_bytes = replicas.iter().map(|(_, it)| it.partition_size).sum();
    LogDir { disk, size_bytes, partition_count: replicas.len(), largest: largest.collect() }
}

fn listeners(facts: &NodeFacts, id: i32) -> Vec<Listener> {
    let listeners = facts.endpoints.iter().filter(|it| it.node_id == id).map(|it| Listener {
        name: it.listener.clone(),
        address: format_address(&(it.host.clone(), it.port)),
        protocol: PROTOCOLS.get(usize::from(it.security_protocol.unsigned_abs())).unwrap_or(&"unknown"),
        role: match (it.is_controller, it.is_internal) {
            (true, _) => "controller",
            (false, true) => "inter_broker",
            (false, false) => "clients",
        },
        certificate_expires_at: facts
            .certificates
            .iter()
            .find(|own| own.listener == it.listener)
            .map(|it| it.expires_at),
    });
    listeners.collect()
}

pub(super) async fn configs(
    caller: Caller,
    Query(query): Query<BrokerQuery>,
) -> ApiResult<Json<BrokerConfigs>> {
    caller.require(Capability::Details)?;
    let (_, mut broker) = connect(&caller, query.id).await?;
    let (name, options) = (query.id.to_string(), DescribeOptions::default());
    let configs =
        client::configs::describe(&mut broker, Destination::Any, (EntityType::Broker, &name), options)
            .await?;
    let configs = configs.iter().map(|it| BrokerConfig {
        name: it.name.to_string(),
        value: it.value.as_ref().map(ToString::to_string),
        source: match it.config_source {
            2 => "broker",
            3 => "cluster",
            4 => "file",
            5 => "default",
            _ => "unknown",
        },
        is_sensitive: it.is_sensitive,
        is_read_only: it.read_only,
    });
    let mut configs: Vec<_> = configs.collect();
    configs.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(Json(BrokerConfigs { configs }))
}

pub(super) async fn restart(
    caller: Caller,
    Query(query): Query<BrokerQuery>,
) -> ApiResult<Json<RestartSafety>> {
    let (_, mut broker) = connect(&caller, query.id).await?;
    let failed = |cause: &str| {
        ApiError::unavailable(format!("cannot check a restart of broker {}: {cause}", query.id))
    };
    let risk = match within(NODE_TIMEOUT, health::check_restart(&mut broker, query.id)).await {
        Ok(checked) => checked.ok_or_else(|| failed("it runs Kafka or an earlier release"))?.risk,
        Err(error) if error.code().is_some() || caller.can(Capability::Details) => return Err(error.into()),
        // The cause names the broker's address.
        Err(_) => return Err(failed("it did not respond")),
    };
    Ok(Json(RestartSafety { is_safe: risk.is_empty(), reason: Some(risk).filter(|it| !it.is_empty()) }))
}
