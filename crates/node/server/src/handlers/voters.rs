//! AddRaftVoter, RemoveRaftVoter, UpdateRaftVoter, and `kraft.version` in UpdateFeatures (KIP-853).
//!
//! These change no metadata record, so the quorum handles them instead of the controller loop. Only its
//! leader responds, with Kafka's checks in Kafka's order.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use auth::{Operation, RequestContext, Resource};
use model::{DirectoryId, ErrorCode, NodeId, Uuid};
use quorum::{Endpoint, Quorum, Voter, VoterChange, VoterError};
use wire::messages::update_raft_voter_response::CurrentLeader;
use wire::messages::{
    AddRaftVoterRequest, BrokerId, RemoveRaftVoterRequest, RequestKind, ResponseKind, StrBytes,
    UpdateFeaturesRequest, UpdateRaftVoterRequest, WireUuid, from_wire_uuid, text,
};

use crate::context::NodeContext;
use crate::handlers::forward;

/// The timeout of a voter change. It is below the 30 s timeout of Kafka's tools, so that they receive the
/// error.
const VOTER_CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// The feature that selects a static or dynamic quorum.
pub const KRAFT_VERSION: &str = "kraft.version";
/// The `kraft.version` of a dynamic quorum.
const DYNAMIC: i16 = 1;
/// The upgrade type `UPGRADE` of UpdateFeatures.
const UPGRADE: i8 = 1;

/// Whether the quorum handles the request, or a part of it.
pub fn is_voter_request(request: &RequestKind) -> bool {
    match request {
        RequestKind::AddRaftVoter(_) | RequestKind::RemoveRaftVoter(_) | RequestKind::UpdateRaftVoter(_) => {
            true
        }
        RequestKind::UpdateFeatures(request) => requested_kraft_version(request).is_some(),
        _ => false,
    }
}

/// Handles the request on a broker listener: locally if this node is the leader, otherwise by forwarding it.
pub async fn handle_on_broker(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    request: RequestKind,
) -> ResponseKind {
    forward::to_quorum_leader(&context, &ctx, &request, || handle_as_leader(&context, &ctx, &request)).await
}

/// Handles the request on a controller listener. This node may not be the leader.
pub async fn handle_on_controller(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    request: RequestKind,
) -> ResponseKind {
    let response = handle_as_leader(&context, &ctx, &request).await;
    let not_leader = || match &request {
        RequestKind::UpdateFeatures(_) => ErrorCode::NotController,
        _ => ErrorCode::NotLeaderOrFollower,
    };
    response.unwrap_or_else(|| wire::errors::reject(&request, ctx.version, not_leader(), None))
}

/// Returns the response, or `None` if this node is not the leader.
pub async fn handle_as_leader(
    context: &Arc<NodeContext>,
    ctx: &RequestContext,
    request: &RequestKind,
) -> Option<ResponseKind> {
    let quorum = &context.controller.get()?.quorum;
    let operation = match request {
        RequestKind::UpdateRaftVoter(_) => Operation::ClusterAction,
        _ => Operation::Alter,
    };
    let reject = |code, reason: &str| {
        let response = wire::errors::reject(request, ctx.version, code, Some(reason));
        Some(with_current_leader(context, quorum, response))
    };
    if let Err(code) = ctx.check(operation, Resource::CLUSTER) {
        return Some(wire::errors::reject(request, ctx.version, code, None));
    }
    if let RequestKind::UpdateFeatures(request) = request {
        return update_features(context, ctx, request).await;
    }
    let cluster = context.cluster.as_str();
    if let Some(requested_cluster) =
        cluster_of(request).filter(|requested_cluster| requested_cluster.as_str() != cluster)
    {
        let reason = format!("the request is for cluster {requested_cluster}, but this is cluster {cluster}");
        return reject(ErrorCode::InconsistentClusterId, &reason);
    }
    let status = quorum.status().borrow().clone();
    if let RequestKind::UpdateRaftVoter(request) = request {
        match request.current_leader_epoch.cmp(&status.epoch.get()) {
            Ordering::Less => return reject(ErrorCode::FencedLeaderEpoch, ""),
            Ordering::Greater => return reject(ErrorCode::UnknownLeaderEpoch, ""),
            Ordering::Equal => {}
        }
    }
    if !status.is_leader_ready {
        return None;
    }
    let listener = context.config.controller_listener_names.first().map_or("", String::as_str);
    let outcome = match parse_change(request, listener) {
        Ok((change, await_commit, timeout)) => quorum.change_voters(change, await_commit, timeout).await,
        // Static voters are described without directory ids, so a request that was built from that has none.
        Err(reason) if !status.has_dynamic_voters => {
            return reject(ErrorCode::InvalidRequest, &format!("{reason}; {}", VoterError::Static));
        }
        Err(reason) => return reject(ErrorCode::InvalidRequest, reason),
    };
    match outcome {
        Ok(()) => {
            let response = wire::errors::reject(request, ctx.version, ErrorCode::None, None);
            Some(with_current_leader(context, quorum, response))
        }
        Err(VoterError::NotLeader { .. }) => None,
        Err(error) => reject(error.code(), &error.to_string()),
    }
}

fn cluster_of(request: &RequestKind) -> Option<&StrBytes> {
    match request {
        RequestKind::AddRaftVoter(request) => request.cluster_id.as_ref(),
        RequestKind::RemoveRaftVoter(request) => request.cluster_id.as_ref(),
        RequestKind::UpdateRaftVoter(request) => request.cluster_id.as_ref(),
        _ => None,
    }
}

/// Returns the requested change, whether the response waits for its commit, and the timeout.
fn parse_change(
    request: &RequestKind,
    listener: &str,
) -> Result<(VoterChange, bool, Duration), &'static str> {
    match request {
        RequestKind::AddRaftVoter(request) => {
            let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
            let change = parse_add(request, listener)?;
            Ok((change, request.ack_when_committed, timeout.min(VOTER_CHANGE_TIMEOUT)))
        }
        RequestKind::RemoveRaftVoter(request) => Ok((parse_remove(request)?, true, VOTER_CHANGE_TIMEOUT)),
        RequestKind::UpdateRaftVoter(request) => {
            Ok((parse_update(request, listener)?, true, VOTER_CHANGE_TIMEOUT))
        }
        _ => unreachable!("the caller checked the request type"),
    }
}

fn parse_add(request: &AddRaftVoterRequest, listener: &str) -> Result<VoterChange, &'static str> {
    let (node, directory) = key(request.voter_id, request.voter_directory_id)?;
    let endpoints = request.listeners.iter().map(|it| endpoint(&it.name, &it.host, it.port));
    Ok(VoterChange::Add { node, voter: voter(directory, endpoints.collect(), listener)? })
}

fn parse_remove(request: &RemoveRaftVoterRequest) -> Result<VoterChange, &'static str> {
    let (node, directory) = key(request.voter_id, request.voter_directory_id)?;
    Ok(VoterChange::Remove { node, directory })
}

fn parse_update(request: &UpdateRaftVoterRequest, listener: &str) -> Result<VoterChange, &'static str> {
    let (node, directory) = key(request.voter_id, request.voter_directory_id)?;
    let endpoints = request.listeners.iter().map(|it| endpoint(&it.name, &it.host, it.port));
    let voter = voter(directory, endpoints.collect(), listener)?;
    let feature = &request.k_raft_version_feature;
    if !(feature.min_supported_version..=feature.max_supported_version).contains(&DYNAMIC) {
        return Err("the voter does not support kraft.version 1");
    }
    Ok(VoterChange::Move { node, voter })
}

fn key(node: i32, directory: WireUuid) -> Result<(NodeId, DirectoryId), &'static str> {
    let directory = from_wire_uuid(directory);
    let node = NodeId::from_wire(node).filter(|_| directory != Uuid::ZERO);
    node.map(|node| (node, directory)).ok_or("the voter's id or directory id is missing")
}

fn endpoint(name: &StrBytes, host: &StrBytes, port: u16) -> Endpoint {
    Endpoint { listener: name.to_string(), host: host.to_string(), port }
}

fn voter(directory: DirectoryId, endpoints: Vec<Endpoint>, listener: &str) -> Result<Voter, &'static str> {
    let has_listener = endpoints.iter().any(|endpoint| endpoint.listener.eq_ignore_ascii_case(listener));
    let voter = Voter { directory, endpoints };
    has_listener.then_some(voter).ok_or("the voter has no endpoint for the controller listener")
}

/// Adds the current leader to an UpdateRaftVoter response.
fn with_current_leader(context: &NodeContext, quorum: &Quorum, response: ResponseKind) -> ResponseKind {
    let ResponseKind::UpdateRaftVoter(response) = response else { return response };
    let epoch = quorum.status().borrow().epoch;
    let leader = context.leader_endpoint().map(|(node, host, port)| {
        CurrentLeader::default()
            .with_leader_id(BrokerId(node.get()))
            .with_leader_epoch(epoch.get())
            .with_host(text(&host))
            .with_port(i32::from(port))
    });
    response.with_current_leader(leader.unwrap_or_default()).into()
}

/// Returns the requested level of `kraft.version`, if any.
fn requested_kraft_version(request: &UpdateFeaturesRequest) -> Option<i16> {
    let mut updates = request.feature_updates.iter();
    updates.find(|update| update.feature.as_str() == KRAFT_VERSION).map(|update| update.max_version_level)
}

/// Handles an UpdateFeatures request that includes `kraft.version`. That feature is validated first, and set
/// last if all others succeeded.
async fn update_features(
    context: &Arc<NodeContext>,
    ctx: &RequestContext,
    request: &UpdateFeaturesRequest,
) -> Option<ResponseKind> {
    let controller = context.controller.get()?;
    let (quorum, status) = (&controller.quorum, controller.quorum.status().borrow().clone());
    if !status.is_leader_ready {
        return None;
    }
    let level = requested_kraft_version(request)?;
    let reject = |reason: String| {
        let reason = format!(
            "The update failed for all features since the following feature had an error: Invalid update version \
             {level} for feature {KRAFT_VERSION}. {reason}"
        );
        let code = ErrorCode::InvalidUpdateVersion;
        Some(wire::errors::reject(&request.clone().into(), ctx.version, code, Some(&reason)))
    };
    let mut updates = request.feature_updates.iter().filter(|it| it.feature.as_str() == KRAFT_VERSION);
    let is_upgrade = updates.all(|it| match ctx.version {
        0 => !it.allow_downgrade,
        _ => it.upgrade_type == UPGRADE,
    });
    let is_set = level == i16::from(status.has_dynamic_voters);
    if !is_set && (level != DYNAMIC || !is_upgrade) {
        return reject(
            "Only an upgrade to 1 is supported: a dynamic quorum cannot become static.".to_owned(),
        );
    }
    if !is_set && let Err(error) = quorum.upgrade_to_dynamic_voters(true, VOTER_CHANGE_TIMEOUT).await {
        return reject(error.to_string());
    }
    let mut others = request.clone();
    others.feature_updates.retain(|update| update.feature.as_str() != KRAFT_VERSION);
    let response = controller.handle.decide(ctx.clone(), others.into()).await.ok()?;
    let mut codes = Vec::new();
    wire::errors::each_code(&response, |code| codes.push(code));
    if is_set || request.validate_only || !codes.is_empty() {
        return Some(response);
    }
    match quorum.upgrade_to_dynamic_voters(false, VOTER_CHANGE_TIMEOUT).await {
        Ok(()) => Some(response),
        Err(VoterError::NotLeader { .. }) => None,
        // The upgrade may be in the log, so the error must not claim that it failed.
        Err(error @ (VoterError::TimedOut | VoterError::Raft(_))) => Some(wire::errors::reject(
            &request.clone().into(),
            ctx.version,
            error.code(),
            Some(&error.to_string()),
        )),
        Err(error) => reject(error.to_string()),
    }
}
