//! Authorizes controller requests with the same ACL requirements as Kafka.
//!
//! A cluster-level request is allowed or denied as a whole. A request for topics or other resources is
//! authorized per resource: the allowed ones are processed, and errors for the others are merged into the
//! response.

use std::borrow::Cow;

use auth::{Operation, RequestContext, Resource};
use metadata::{Image, ResourceKind};
use model::ErrorCode;
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::{
    RequestKind, ResponseKind, TopicName, alter_configs_request, from_wire_uuid,
    incremental_alter_configs_request,
};

/// The authorized part of a request, and the responses for the denied parts.
pub(crate) type AuthorizedRequest<'a> = (Cow<'a, RequestKind>, Vec<ResponseKind>);

/// Returns the ACL resource that controls access to the configs of a resource.
pub fn config_acl_resource(kind: ResourceKind, name: &str) -> Resource<'_> {
    match kind {
        ResourceKind::TOPIC => Resource::topic(name),
        ResourceKind::GROUP => Resource::group(name),
        _ => Resource::CLUSTER,
    }
}

/// Splits a request into its authorized and denied parts. Returns the error response if it is denied as a
/// whole.
pub(crate) fn authorize<'a>(
    image: &Image,
    ctx: &RequestContext,
    request: &'a RequestKind,
) -> Result<AuthorizedRequest<'a>, Box<ResponseKind>> {
    if !ctx.is_restricted() {
        // Without an authorizer, ACLs in the metadata cannot be changed.
        if matches!(request, RequestKind::CreateAcls(_) | RequestKind::DeleteAcls(_)) {
            let (code, reason) = (ErrorCode::SecurityDisabled, "No Authorizer is configured.");
            return Err(Box::new(wire::errors::reject(request, ctx.version, code, Some(reason))));
        }
        return Ok((Cow::Borrowed(request), Vec::new()));
    }
    if let Some(operation) = cluster_operation(request) {
        let result = ctx.check(operation, Resource::CLUSTER);
        return result
            .map(|()| (Cow::Borrowed(request), Vec::new()))
            .map_err(|code| Box::new(error_response(ctx, request, code)));
    }
    let mut remaining = request.clone();
    let denied = remove_unauthorized(image, ctx, &mut remaining);
    let denied_responses = denied.iter().map(|(code, request)| error_response(ctx, request, *code)).collect();
    Ok((Cow::Owned(remaining), denied_responses))
}

fn error_response(ctx: &RequestContext, request: &RequestKind, code: ErrorCode) -> ResponseKind {
    wire::errors::reject(request, ctx.version, code, None)
}

/// Returns the operation on the cluster resource that a cluster-level request requires.
fn cluster_operation(request: &RequestKind) -> Option<Operation> {
    use RequestKind as K;
    match request {
        K::ElectLeaders(_)
        | K::AlterPartitionReassignments(_)
        | K::UpdateFeatures(_)
        | K::CreateAcls(_)
        | K::DeleteAcls(_)
        | K::AlterUserScramCredentials(_)
        | K::UnregisterBroker(_)
        | K::UnregisterController(_) => Some(Operation::Alter),
        K::AlterClientQuotas(_) => Some(Operation::AlterConfigs),
        K::ListPartitionReassignments(_) => Some(Operation::Describe),
        K::AlterPartition(_)
        | K::AllocateProducerIds(_)
        | K::AssignReplicasToDirs(_)
        | K::BrokerHeartbeat(_)
        | K::BrokerRegistration(_)
        | K::ControllerRegistration(_) => Some(Operation::ClusterAction),
        _ => None,
    }
}

/// Retains the `permitted` items in a request, and returns each other item as a separate request with its
/// error `code`.
macro_rules! split_authorized {
    ($rest:ident.$items:ident, $with:ident, $permitted:expr, $code:expr) => {{
        let (permitted, others): (Vec<_>, Vec<_>) =
            std::mem::take(&mut $rest.$items).into_iter().partition($permitted);
        let alone = |it| ($code(&it), $rest.clone().$with(vec![it]).into());
        let kept_back = others.into_iter().map(alone).collect();
        $rest.$items = permitted;
        kept_back
    }};
}

/// Removes the unauthorized items from `request` and returns them with their error codes.
fn remove_unauthorized(
    image: &Image,
    ctx: &RequestContext,
    request: &mut RequestKind,
) -> Vec<(ErrorCode, RequestKind)> {
    use RequestKind as K;
    let may = |operation, name: &str| ctx.authorize(operation, Resource::topic(name));
    let alters = |kind: i8, name: &str| {
        ctx.authorize(Operation::AlterConfigs, config_acl_resource(ResourceKind(kind), name))
    };
    let error_code = |kind: i8| config_acl_resource(ResourceKind(kind), "").kind.authorization_error();
    match request {
        K::CreateTopics(remaining) => {
            let can_create = |it: &CreatableTopic| ctx.authorize_create_topic(&it.name);
            split_authorized!(remaining.topics, with_topics, can_create, |_: &_| {
                ErrorCode::TopicAuthorizationFailed
            })
        }
        K::DeleteTopics(remaining) => {
            let has_cluster_delete = ctx.authorize_silently(Operation::Delete, Resource::CLUSTER);
            let may_delete = |name: &str| {
                has_cluster_delete || {
                    let (can_describe, deletes) =
                        (may(Operation::Describe, name), may(Operation::Delete, name));
                    can_describe && deletes
                }
            };
            let deletes = |state: &DeleteTopicState| {
                let existing =
                    image.topic_by_id(from_wire_uuid(state.topic_id)).map(|topic| topic.name.as_str());
                state.name.as_deref().map(|name| name.as_str()).or(existing).is_none_or(may_delete)
            };
            let denial = ErrorCode::TopicAuthorizationFailed;
            // The request lists its topics in a different field from version 6.
            if remaining.topic_names.is_empty() {
                split_authorized!(remaining.topics, with_topics, deletes, |_: &_| denial)
            } else {
                let deletes = |name: &TopicName| may_delete(name);
                split_authorized!(remaining.topic_names, with_topic_names, deletes, |_: &_| denial)
            }
        }
        K::CreatePartitions(remaining) => {
            let can_alter = |it: &CreatePartitionsTopic| may(Operation::Alter, &it.name);
            split_authorized!(remaining.topics, with_topics, can_alter, |_: &_| {
                ErrorCode::TopicAuthorizationFailed
            })
        }
        K::AlterConfigs(remaining) => {
            let alters = |it: &alter_configs_request::AlterConfigsResource| {
                alters(it.resource_type, &it.resource_name)
            };
            let error_code = |it: &alter_configs_request::AlterConfigsResource| error_code(it.resource_type);
            split_authorized!(remaining.resources, with_resources, alters, error_code)
        }
        K::IncrementalAlterConfigs(remaining) => {
            let alters = |it: &incremental_alter_configs_request::AlterConfigsResource| {
                (binds_location(it) && ctx.authorize_silently(Operation::ClusterAction, Resource::CLUSTER))
                    || alters(it.resource_type, &it.resource_name)
            };
            let error_code =
                |it: &incremental_alter_configs_request::AlterConfigsResource| error_code(it.resource_type);
            split_authorized!(remaining.resources, with_resources, alters, error_code)
        }
        _ => Vec::new(),
    }
}

/// Whether the change only binds the cluster to its remote storage location, which brokers do with ClusterAction.
fn binds_location(resource: &incremental_alter_configs_request::AlterConfigsResource) -> bool {
    const SET: i8 = 0;
    let [change] = &resource.configs[..] else { return false };
    let is_cluster =
        ResourceKind(resource.resource_type) == ResourceKind::BROKER && resource.resource_name.is_empty();
    is_cluster && change.name.as_str() == config::alter::LOCATION_ID && change.config_operation == SET
}

/// Merges the response for one part of a request into the main response.
pub(crate) fn merge_response(response: &mut ResponseKind, part: ResponseKind) {
    use ResponseKind as K;
    match (response, part) {
        (K::CreateTopics(all), K::CreateTopics(part)) => all.topics.extend(part.topics),
        (K::DeleteTopics(all), K::DeleteTopics(part)) => all.responses.extend(part.responses),
        (K::CreatePartitions(all), K::CreatePartitions(part)) => all.results.extend(part.results),
        (K::AlterConfigs(all), K::AlterConfigs(part)) => all.responses.extend(part.responses),
        (K::IncrementalAlterConfigs(all), K::IncrementalAlterConfigs(part)) => {
            all.responses.extend(part.responses)
        }
        (all, part) => unreachable!("cannot merge responses of different APIs: {all:?} and {part:?}"),
    }
}

/// Removes the configs of created topics for which the principal lacks DescribeConfigs.
pub(crate) fn hide_unauthorized_configs(ctx: &RequestContext, response: &mut ResponseKind) {
    let ResponseKind::CreateTopics(response) = response else { return };
    if !ctx.is_restricted() {
        return;
    }
    for topic in &mut response.topics {
        // As in Kafka, authorize every topic, but report a denial only for those that were created.
        let result = ctx.check(Operation::DescribeConfigs, Resource::topic(&topic.name));
        if let Err(code) = result
            && topic.error_code == ErrorCode::None.code()
        {
            topic.topic_config_error_code = code.code();
            topic.num_partitions = -1;
            topic.replication_factor = -1;
            topic.configs = None;
        }
    }
}
