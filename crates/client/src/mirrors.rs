//! Manages mirrors. The brokers connect to the sources, so a client needs no access to them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use private_rpc::diagnosis::{
    MirrorPartitionStatus, MirrorRequest, MirrorResponse, MirrorStatus, MirrorVerification,
};
use private_rpc::operations::{ChangeMirror, DescribeMirrors, MirrorAction, PrivateOperation, VerifyMirror};

use crate::cluster_client::{ClusterClient, within};
use crate::error::{Error, Resource, Result};
use crate::nodes::{ClusterNodes, address_of};

/// A broker may have to read a large source, and retries for 30 s when part of it is unavailable.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(180);
/// The limit for a request that does not need the source, such as a failover. A broker waits 15 s for the controller.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(20);
/// The time after which a broker's partitions are shown without their progress.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a change to any broker. `action` completes "cannot ..." in an error. For a promotion, prefer [`promote`].
pub async fn change(
    cluster: &mut ClusterClient,
    kind: MirrorAction,
    request: &MirrorRequest,
    action: &str,
) -> Result<MirrorResponse> {
    let needs_source = !request.source.is_empty() || kind == MirrorAction::Promote;
    let timeout = if needs_source { SOURCE_TIMEOUT } else { LOCAL_TIMEOUT };
    send(cluster, ChangeMirror { action: kind, request: request.clone() }, timeout, action).await
}

/// Has `leader` compare a part of its partition with the source.
pub async fn verify(
    cluster: &mut ClusterClient,
    leader: i32,
    request: &MirrorRequest,
    action: &str,
) -> Result<MirrorVerification> {
    let mut leader = ClusterNodes::fetch(cluster).await?.client(cluster, leader)?;
    send(&mut leader, VerifyMirror { request: request.clone() }, SOURCE_TIMEOUT, action).await
}

/// Requests a promotion from the broker that syncs the offsets.
///
/// That broker checks each leader's contact with the source, unless either of them runs version 0.4. For that case, the
/// promotion becomes a dry run here if a contact is missing.
pub async fn promote(cluster: &mut ClusterClient, request: &MirrorRequest) -> Result<MirrorResponse> {
    let status = describe(cluster, &request.name).await?.pop().unwrap_or_default();
    let mut selected =
        status.partitions.iter().filter(|it| request.topics.is_empty() || request.topics.contains(&it.topic));
    let unconfirmed = selected.find_map(MirrorPartitionStatus::contact_blocker);
    let request =
        MirrorRequest { is_dry_run: request.is_dry_run || unconfirmed.is_some(), ..request.clone() };
    let mut owner = match status.owner >= 0 && !status.name.is_empty() {
        true => Some(ClusterNodes::fetch(cluster).await?.client(cluster, status.owner)?),
        false => None,
    };
    let action = format!("promote mirror {}", request.name);
    let mut response =
        change(owner.as_mut().unwrap_or(cluster), MirrorAction::Promote, &request, &action).await?;
    if response.blockers.is_empty() {
        response.blockers.extend(unconfirmed);
    }
    Ok(response)
}

/// Returns the mirror `name`, or all for an empty name, with the progress that each leader reports.
pub async fn describe(cluster: &mut ClusterClient, name: &str) -> Result<Vec<MirrorStatus>> {
    let (request, action) = (&DescribeMirrors { name: name.to_owned() }, "describe the mirrors");
    let mut mirrors = send(cluster, request.clone(), LOCAL_TIMEOUT, action).await?;
    if mirrors.is_empty() {
        return Ok(mirrors);
    }
    let nodes = ClusterNodes::fetch(cluster).await?;
    let views = nodes.nodes.iter().filter(|it| !it.is_fenced).map(|node| {
        let (id, mut broker) = (node.broker_id.0, cluster.for_node(address_of(node)));
        async move {
            (id, within(STATUS_TIMEOUT, send(&mut broker, request.clone(), LOCAL_TIMEOUT, action)).await)
        }
    });
    for (node, response) in join_all(views).await {
        for view in response.into_iter().flatten() {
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
        mirror.has_hidden_topics |= view.has_hidden_topics;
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

async fn send<O: PrivateOperation>(
    broker: &mut ClusterClient,
    request: O,
    timeout: Duration,
    action: &str,
) -> Result<O::Response> {
    let result = broker.invoke_once(request, timeout).await?.result;
    let unsupported =
        || Error::Rejected(format!("cannot {action}: the node is not a Kastle broker with mirroring"));
    Resource::Cluster.if_supported(action, result)?.ok_or_else(unsupported)
}
