//! Manages mirrors. The brokers connect to the sources, so a client needs no access to them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use private_rpc::diagnosis::{DiagnosisRequest, MirrorRequest, MirrorResponse, MirrorStatus, operation};
use record_schemas::metadata::MirrorState;

use crate::cluster_client::{ClusterClient, within};
use crate::error::{Error, Resource, Result};
use crate::nodes::{ClusterNodes, address_of};

/// A broker may have to read a large source, and retries for 30 s when part of it is unavailable.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(180);
/// The limit for a request that does not need the source, such as a failover. A broker waits 15 s for the controller.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(20);
/// The time after which a broker's partitions are shown without their progress.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a request to broker `node`, or to any.
pub async fn call(
    cluster: &mut ClusterClient,
    node: Option<i32>,
    (operation, request): (i8, &MirrorRequest),
    action: &str,
) -> Result<MirrorResponse> {
    match node {
        Some(id) => {
            send(&mut ClusterNodes::fetch(cluster).await?.client(cluster, id)?, (operation, request), action)
                .await
        }
        None => send(cluster, (operation, request), action).await,
    }
}

/// Requests a promotion from the broker that syncs the offsets. It is only checked, unless each leader has recently found its
/// log at the source: equal end offsets do not prove equal records.
pub async fn promote(cluster: &mut ClusterClient, request: &MirrorRequest) -> Result<MirrorResponse> {
    let status = describe(cluster, &request.name).await?.pop().unwrap_or_default();
    let unconfirmed = status.partitions.iter().find(|it| {
        MirrorState::from_code(it.state) < MirrorState::Promoting
            && !it.is_current
            && (request.topics.is_empty() || request.topics.contains(&it.topic))
    });
    let request =
        MirrorRequest { is_dry_run: request.is_dry_run || unconfirmed.is_some(), ..request.clone() };
    let (owner, action) = (
        Some(status.owner).filter(|it| *it >= 0 && !status.name.is_empty()),
        format!("promote mirror {}", request.name),
    );
    let mut response = call(cluster, owner, (operation::PROMOTE_MIRROR, &request), &action).await?;
    if let Some(it) = unconfirmed.filter(|_| response.blockers.is_empty()) {
        response.blockers.push(format!(
            "the leader of {}-{} has no recent contact with the source",
            it.topic, it.partition
        ));
    }
    Ok(response)
}

/// Returns the mirror `name`, or all for an empty name, with the progress that each leader reports.
pub async fn describe(cluster: &mut ClusterClient, name: &str) -> Result<Vec<MirrorStatus>> {
    let request = MirrorRequest { name: name.to_owned(), ..MirrorRequest::default() };
    let (request, action) = ((operation::DESCRIBE_MIRRORS, &request), "describe the mirrors");
    let mut mirrors = send(cluster, request, action).await?.mirrors;
    if mirrors.is_empty() {
        return Ok(mirrors);
    }
    let nodes = ClusterNodes::fetch(cluster).await?;
    let views = nodes.nodes.iter().filter(|it| !it.is_fenced).map(|node| {
        let (id, mut broker) = (node.broker_id.0, cluster.for_node(address_of(node)));
        async move { (id, within(STATUS_TIMEOUT, send(&mut broker, request, action)).await) }
    });
    for (node, response) in join_all(views).await {
        for view in response.into_iter().flat_map(|it| it.mirrors) {
            if let Some(mirror) = mirrors.iter_mut().find(|it| it.name == view.name) {
                merge(mirror, node, view);
            }
        }
    }
    Ok(mirrors)
}

fn merge(mirror: &mut MirrorStatus, node: i32, view: MirrorStatus) {
    let MirrorStatus { error, notes, groups, offsets_synced_at, partitions, .. } = view;
    if mirror.owner == node {
        (mirror.error, mirror.notes, mirror.groups, mirror.offsets_synced_at) =
            (error, notes, groups, offsets_synced_at);
    }
    let led = partitions.into_iter().filter(|it| it.leader == node);
    let mut led: BTreeMap<_, _> = led.map(|it| ((it.topic.clone(), it.partition), it)).collect();
    for partition in &mut mirror.partitions {
        if let Some(reported) = led.remove(&(partition.topic.clone(), partition.partition)) {
            *partition = reported;
        }
    }
}

async fn send(
    broker: &mut ClusterClient,
    (operation, request): (i8, &MirrorRequest),
    action: &str,
) -> Result<MirrorResponse> {
    let needs_source = !request.source.is_empty()
        || matches!(operation, operation::PROMOTE_MIRROR | operation::VERIFY_MIRROR);
    let timeout = if needs_source { SOURCE_TIMEOUT } else { LOCAL_TIMEOUT };
    let request = DiagnosisRequest { mirror: Some(request.clone()), ..DiagnosisRequest::new(operation) };
    let response = broker.diagnose_once(&request, timeout).await?.supported(Resource::Cluster, action)?;
    let unsupported =
        || Error::Rejected(format!("cannot {action}: the node is not a Kastle broker with mirroring"));
    response.mirror.ok_or_else(unsupported)
}
