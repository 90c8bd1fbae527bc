//! The part of `kastle cluster check` that reports stalled uploads of tiered topics.

use std::time::Duration;

use tokio::task::JoinSet;
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::{DescribeLogDirsRequest, ResponseKind};
use wire::upload_stalls;

use client::{ClusterClient, Destination};

/// Collects the stalls of all brokers. Unresponsive brokers are reported by the check of the nodes.
pub(super) async fn problems(
    cluster: &ClusterClient,
    brokers: Vec<DescribeClusterBroker>,
    timeout: Duration,
) -> Vec<String> {
    let mut requests = JoinSet::new();
    for broker in brokers {
        let mut connection =
            cluster.for_node((broker.host.to_string(), u16::try_from(broker.port).unwrap_or(0)));
        requests.spawn(async move {
            let request =
                upload_stalls::request(DescribeLogDirsRequest::default().with_topics(Some(Vec::new())));
            match tokio::time::timeout(timeout, connection.send(Destination::Any, request)).await {
                Ok(Ok(ResponseKind::DescribeLogDirs(response))) => {
                    (broker.broker_id.0, upload_stalls::of(&response))
                }
                _ => (broker.broker_id.0, Vec::new()),
            }
        });
    }
    let mut found = requests.join_all().await;
    found.sort();
    let lines = |(node, problems): (i32, Vec<String>)| {
        problems.into_iter().map(move |it| format!("node {node}: {it}"))
    };
    found.into_iter().flat_map(lines).collect()
}
