//! Routes each controller request to its handler.

use auth::RequestContext;
use wire::messages::{RequestKind, ResponseKind};

use crate::authorize;
use crate::decision::Decision;
use crate::requests::{
    allocate_producer_ids, alter_client_quotas, alter_configs, alter_partition, alter_scram_credentials,
    assign_replicas_to_dirs, create_acls, create_partitions, create_topics, delegation_tokens, delete_acls,
    delete_topics, elect_leaders, heartbeat, reassign, register_broker, register_controller,
    unregister_broker, unregister_controller, update_features,
};
use crate::view::ControllerView;

/// Authorizes and handles a request. Returns `None` if it is not a controller request.
pub fn decide(
    view: &ControllerView<'_>,
    ctx: &RequestContext,
    request: &RequestKind,
) -> Option<Decision<ResponseKind>> {
    let (request, denied) = match authorize::authorize(view.image, ctx, request) {
        Ok(authorized) => authorized,
        Err(denied) => return Some(Decision::without_records(*denied)),
    };
    let mut decision = decide_authorized(view, ctx, &request)?;
    denied.into_iter().for_each(|part| authorize::merge_response(&mut decision.response, part));
    authorize::hide_unauthorized_configs(ctx, &mut decision.response);
    Some(decision)
}

fn decide_authorized(
    view: &ControllerView<'_>,
    ctx: &RequestContext,
    request: &RequestKind,
) -> Option<Decision<ResponseKind>> {
    use RequestKind as K;
    let version = ctx.version;
    Some(match request {
        K::CreateTopics(request) => create_topics::decide(view, request).map(Into::into),
        K::DeleteTopics(request) => {
            delete_topics::decide(view, (version, &ctx.peer.principal.to_string()), request).map(Into::into)
        }
        K::CreatePartitions(request) => create_partitions::decide(view, request).map(Into::into),
        K::ElectLeaders(request) => elect_leaders::decide(view, request).map(Into::into),
        K::IncrementalAlterConfigs(request) => alter_configs::decide(view, request).map(Into::into),
        K::AlterConfigs(request) => alter_configs::decide_legacy(view, request).map(Into::into),
        K::CreateAcls(request) => create_acls::decide(view, request).map(Into::into),
        K::DeleteAcls(request) => delete_acls::decide(view, request).map(Into::into),
        K::AlterUserScramCredentials(request) => {
            alter_scram_credentials::decide(view, request).map(Into::into)
        }
        K::CreateDelegationToken(request) => {
            or_error_response(delegation_tokens::create(view, ctx, request), |error| {
                delegation_tokens::create_error_response(ctx, request, *error)
            })
        }
        K::RenewDelegationToken(request) => or_error_response(
            delegation_tokens::renew(view, ctx, request),
            delegation_tokens::renew_error_response,
        ),
        K::ExpireDelegationToken(request) => or_error_response(
            delegation_tokens::expire(view, ctx, request),
            delegation_tokens::expire_error_response,
        ),
        K::AlterClientQuotas(request) => alter_client_quotas::decide(view, request).map(Into::into),
        K::UpdateFeatures(request) => update_features::decide(view, version, request).map(Into::into),
        K::AlterPartitionReassignments(request) => reassign::decide(view, request).map(Into::into),
        K::ListPartitionReassignments(request) => {
            Decision::without_records(reassign::list(view, request).into())
        }
        K::AlterPartition(request) => {
            or_error_response(alter_partition::decide(view, request), alter_partition::error_response)
        }
        K::AllocateProducerIds(request) => or_error_response(
            allocate_producer_ids::decide(view, request),
            allocate_producer_ids::error_response,
        ),
        K::AssignReplicasToDirs(request) => or_error_response(
            assign_replicas_to_dirs::decide(view, request),
            assign_replicas_to_dirs::error_response,
        ),
        K::BrokerHeartbeat(request) => {
            or_error_response(heartbeat::decide(view, request), heartbeat::error_response)
        }
        K::BrokerRegistration(request) => {
            or_error_response(register_broker::decide(view, request), register_broker::error_response)
        }
        K::UnregisterController(request) => or_error_response(
            unregister_controller::decide(view, request),
            unregister_controller::error_response,
        ),
        K::UnregisterBroker(request) => {
            or_error_response(unregister_broker::decide(view, request), unregister_broker::error_response)
        }
        K::ControllerRegistration(request) => {
            or_error_response(register_controller::decide(view, request), register_controller::error_response)
        }
        // The node handles these itself.
        K::DescribeQuorum(_) | K::AddRaftVoter(_) | K::RemoveRaftVoter(_) | K::UpdateRaftVoter(_) => {
            return None;
        }
        K::Envelope(_) | K::FetchSnapshot(_) | wire::other_requests!(Controller) => return None,
    })
}

/// Converts a handler's result to a decision, using `error_response` for an error.
fn or_error_response<R: Into<ResponseKind>, E>(
    result: Result<Decision<R>, E>,
    error_response: impl FnOnce(&E) -> R,
) -> Decision<ResponseKind> {
    match result {
        Ok(decision) => decision.map(Into::into),
        Err(error) => Decision::without_records(error_response(&error).into()),
    }
}
