//! `kastle cluster check`: checks that every node responds and every partition is available.
//!
//! All brokers are queried concurrently, over their client listeners. One that does not respond in time is
//! reported with the state `silent`. If a security setting is the cause, that is printed too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use serde_json::json;
use tokio::task::JoinSet;
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::metadata_response::MetadataResponseTopic;
use wire::messages::{
    ApiKey, ApiVersionsRequest, DescribeConfigsRequest, DescribeLogDirsRequest, MetadataResponse,
    ResponseKind, text,
};

use crate::cluster::problems::{self, BrokerHealth, BrokerStatus};
use crate::cluster::tiering;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::{output, quorum_describe};
use client::{ClusterClient, Destination};

const MIN_ISR: &str = "min.insync.replicas";
/// The number of topics per DescribeConfigs request.
const TOPICS_PER_REQUEST: usize = 500;

#[derive(Args)]
pub struct Arguments {
    /// Timeout for each node's response: milliseconds, or a duration such as 5s.
    #[arg(long, alias = "timeout", value_name = "MS", default_value = "2000", value_parser = crate::units::parse_duration)]
    timeout_ms: Duration,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, |cluster| check(cluster, arguments))
}

async fn check(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    cluster.skip_startup_wait();
    let timeout = arguments.timeout_ms;
    let is_on_zookeeper = runs_on_zookeeper(&mut cluster).await?;
    let brokers = match is_on_zookeeper {
        true => live_brokers(&mut cluster).await?,
        false => cluster.registered_brokers().await?,
    };
    let stalls = tiering::problems(&cluster, brokers.clone(), timeout);
    let (nodes, stalls) = tokio::join!(probe_brokers(&cluster, brokers, timeout), stalls);
    let MetadataResponse { topics, controller_id, .. } = cluster.metadata(None, false).await?;
    let min_isr = min_isr(&mut cluster, &topics).await?;
    let mut findings = match is_on_zookeeper {
        true if controller_id.0 >= 0 => Vec::new(),
        true => vec!["no controller is active: topics and leaders cannot change; check ZooKeeper".to_owned()],
        false => match tokio::time::timeout(timeout, quorum_describe::fetch(&mut cluster)).await {
            Ok(Err(failure)) if failure.is_security_related() => vec![failure.to_string()],
            quorum => problems::quorum_problems(quorum.ok().and_then(Result::ok).as_ref()),
        },
    };
    findings.extend(problems::broker_problems(&nodes));
    findings.extend(problems::partition_problems(&topics, &min_isr));
    findings.extend(stalls);
    if arguments.target.json {
        let node = |it: &BrokerStatus| json!({ "node": it.id, "address": it.address, "state": it.state.to_string() });
        let nodes: Vec<_> = nodes.iter().map(node).collect();
        output::json(&json!({ "nodes": nodes, "problems": findings }))?;
    } else {
        let row = |it: &BrokerStatus| vec![it.id.to_string(), it.address.clone(), it.state.to_string()];
        output::table(&["NODE", "ADDRESS", "STATE"], nodes.iter().map(row).collect())?;
        findings.iter().try_for_each(print_line)?;
    }
    // The problems are printed already; only the exit status remains.
    if findings.is_empty() { Ok(()) } else { Err(Failure::rejected("")) }
}

/// Whether the cluster's metadata is in ZooKeeper: only then do brokers accept LeaderAndIsr.
async fn runs_on_zookeeper(cluster: &mut ClusterClient) -> CommandResult<bool> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("kastle"))
        .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
    let response = cluster.call(Destination::Any, request).await?;
    Ok(response.api_keys.iter().any(|api| api.api_key == ApiKey::LeaderAndIsr as i16))
}

/// Returns the brokers that are registered in ZooKeeper, which has no fenced ones.
async fn live_brokers(cluster: &mut ClusterClient) -> CommandResult<Vec<DescribeClusterBroker>> {
    let brokers = cluster.metadata(Some(&[]), false).await?.brokers.into_iter();
    Ok(brokers
        .map(|it| {
            DescribeClusterBroker::default().with_broker_id(it.node_id).with_host(it.host).with_port(it.port)
        })
        .collect())
}

/// Queries each broker for the state of its log directories.
async fn probe_brokers(
    cluster: &ClusterClient,
    brokers: Vec<DescribeClusterBroker>,
    timeout: Duration,
) -> Vec<BrokerStatus> {
    let mut probes = JoinSet::new();
    for broker in brokers {
        let (host, port) = (broker.host.to_string(), u16::try_from(broker.port).unwrap_or(0));
        let mut client = cluster.for_node((host.clone(), port));
        probes.spawn(async move {
            let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
            let state = match tokio::time::timeout(timeout, client.send(Destination::Any, request)).await {
                Ok(Ok(ResponseKind::DescribeLogDirs(_))) if broker.is_fenced => BrokerHealth::Fenced,
                Ok(Ok(ResponseKind::DescribeLogDirs(dirs))) => BrokerHealth::from_log_dirs(&dirs.results),
                Ok(Err(failure)) if failure.is_security_related() => {
                    print_note(format_args!("node {}: {failure}", broker.broker_id.0));
                    BrokerHealth::Unresponsive
                }
                _ => BrokerHealth::Unresponsive,
            };
            BrokerStatus { id: broker.broker_id.0, address: format!("{host}:{port}"), state }
        });
    }
    let mut nodes = probes.join_all().await;
    nodes.sort_by_key(|node| node.id);
    nodes
}

/// Fetches `min.insync.replicas` of the topics that have under-replicated partitions.
async fn min_isr(
    cluster: &mut ClusterClient,
    topics: &[MetadataResponseTopic],
) -> CommandResult<BTreeMap<String, usize>> {
    let under_replicated =
        topics.iter().filter(|topic| topic.partitions.iter().any(problems::is_under_replicated));
    let names: BTreeSet<String> =
        under_replicated.filter_map(|topic| Some(topic.name.as_ref()?.to_string())).collect();
    let mut values = BTreeMap::new();
    for names in names.into_iter().collect::<Vec<_>>().chunks(TOPICS_PER_REQUEST) {
        let resource = |name: &String| {
            DescribeConfigsResource::default()
                .with_resource_type(client::configs::EntityType::Topic.resource_type())
                .with_resource_name(text(name))
                .with_configuration_keys(Some(vec![text(MIN_ISR)]))
        };
        let request = DescribeConfigsRequest::default().with_resources(names.iter().map(resource).collect());
        let response = cluster.call(Destination::Any, request).await?;
        for result in response.results {
            let value = result.configs.first().and_then(|config| config.value.as_ref()?.parse().ok());
            values.extend(value.map(|value| (result.resource_name.to_string(), value)));
        }
    }
    Ok(values)
}
