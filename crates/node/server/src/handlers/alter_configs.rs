//! AlterConfigs and IncrementalAlterConfigs on a broker, and log levels on a controller (KIP-919).
//!
//! A change of broker configs is validated twice: here, against this broker's own properties file and with
//! the same parser, and value by value on the controller, which cannot see other nodes' files. Broker loggers
//! are changed here. All other resources, and broker changes that pass validation, are forwarded to the
//! controller.

mod stores;

use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use config::{DynamicConfigs, Overrides};
use controller::requests::alter_configs::{CurrentConfigs, UpdatedConfigs};
use metadata::{ConfigResource, ResourceKind};
use model::ErrorCode;
use wire::api::ListenerKind;
use wire::messages::alter_configs_response::AlterConfigsResourceResponse as OldResult;
use wire::messages::incremental_alter_configs_request::AlterConfigsResource;
use wire::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use wire::messages::{AlterConfigsRequest, IncrementalAlterConfigsRequest, RequestKind, ResponseKind, text};

use crate::context::NodeContext;
use crate::handlers::alter_configs::stores::TlsStoreChange;
use crate::handlers::{decide, forward};
use crate::loggers;

/// The error code and message for a rejected resource.
type ConfigRejection = (ErrorCode, String);

/// The local result for one resource, or `None` if it is forwarded to the controller.
type LocalResult = Option<Result<(), ConfigRejection>>;

/// Handles IncrementalAlterConfigs.
pub async fn incremental(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    mut request: IncrementalAlterConfigsRequest,
) -> ResponseKind {
    let validate_only = request.validate_only;
    let mut local: Vec<LocalResult> = Vec::new();
    for resource in &request.resources {
        local.push(handle_locally(&context, &ctx, resource, validate_only).await);
    }
    let results: Vec<Option<AlterConfigsResourceResponse>> = local
        .into_iter()
        .zip(&request.resources)
        .map(|(local, resource)| Some(resource_response(resource, local?)))
        .collect();
    let mut is_forwarded = results.iter().map(Option::is_none);
    request.resources.retain(|_| is_forwarded.next().unwrap_or(true));
    let forwarded = if request.resources.is_empty() {
        Vec::new()
    } else {
        let response = match ctx.peer.listener.kind {
            ListenerKind::Broker => forward::handle(context, ctx, request.into()).await,
            ListenerKind::Controller => decide::handle(context, ctx, request.into()).await,
        };
        match response {
            ResponseKind::IncrementalAlterConfigs(response) => response.responses,
            other => return other,
        }
    };
    let all = merge_results(results, forwarded);
    wire::messages::IncrementalAlterConfigsResponse::default().with_responses(all).into()
}

/// Handles the legacy AlterConfigs, which does not support broker loggers.
pub async fn legacy(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    mut request: AlterConfigsRequest,
) -> ResponseKind {
    let mut results: Vec<Option<OldResult>> = Vec::new();
    for resource in &request.resources {
        let kind = ResourceKind(resource.resource_type);
        let resolve_changes = |current: &CurrentConfigs<'_>| {
            Some(current.apply(current.legacy_changes(&resource.configs).ok()?))
        };
        let rejection =
            validate_broker_change(&context, &ctx, kind, resource.resource_name.as_str(), resolve_changes)
                .await;
        results.push(rejection.map(|(code, message)| {
            OldResult::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone())
                .with_error_code(code.code())
                .with_error_message(Some(text(&message)))
        }));
    }
    let mut is_forwarded = results.iter().map(Option::is_none);
    request.resources.retain(|_| is_forwarded.next().unwrap_or(true));
    let forwarded = if request.resources.is_empty() {
        Vec::new()
    } else {
        match forward::handle(context, ctx, RequestKind::AlterConfigs(request)).await {
            ResponseKind::AlterConfigs(response) => response.responses,
            other => return other,
        }
    };
    let all = merge_results(results, forwarded);
    wire::messages::AlterConfigsResponse::default().with_responses(all).into()
}

/// Merges the local results and the controller's results in request order.
fn merge_results<T>(local: Vec<Option<T>>, forwarded: Vec<T>) -> Vec<T> {
    let mut forwarded = forwarded.into_iter();
    local.into_iter().filter_map(|result| result.or_else(|| forwarded.next())).collect()
}

fn resource_response(
    resource: &AlterConfigsResource,
    outcome: Result<(), ConfigRejection>,
) -> AlterConfigsResourceResponse {
    let response = AlterConfigsResourceResponse::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone());
    match outcome {
        Ok(()) => response.with_error_message(None),
        Err((code, message)) => {
            response.with_error_code(code.code()).with_error_message(Some(text(&message)))
        }
    }
}

async fn handle_locally(
    context: &NodeContext,
    ctx: &RequestContext,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> LocalResult {
    let kind = ResourceKind(resource.resource_type);
    if kind == loggers::RESOURCE {
        let authorized = ctx.check(Operation::AlterConfigs, Resource::CLUSTER);
        let rejection = |code: ErrorCode| (code, code.name().to_owned());
        return Some(
            authorized.map_err(rejection).and_then(|()| change_loggers(context, resource, validate_only)),
        );
    }
    if ctx.peer.listener.kind == ListenerKind::Controller {
        return None;
    }
    let resolve_changes = |current: &CurrentConfigs<'_>| {
        Some(current.apply(current.incremental_changes(&resource.configs).ok()?))
    };
    validate_broker_change(context, ctx, kind, resource.resource_name.as_str(), resolve_changes)
        .await
        .map(Err)
}

/// Validates a change of this broker's configs or of the cluster-wide defaults, and returns the error, if
/// any.
async fn validate_broker_change(
    context: &NodeContext,
    ctx: &RequestContext,
    kind: ResourceKind,
    name: &str,
    resolve_changes: impl FnOnce(&CurrentConfigs<'_>) -> Option<UpdatedConfigs>,
) -> Option<ConfigRejection> {
    if kind != ResourceKind::BROKER || !(name.is_empty() || name == context.node.to_string()) {
        return None;
    }
    // An unauthorized principal must learn nothing about this node's files. The controller denies the
    // request.
    if !ctx.authorize_silently(Operation::AlterConfigs, Resource::CLUSTER) {
        return None;
    }
    match validate_configs(context, name, resolve_changes) {
        Ok(stores) if stores.is_empty() => None,
        Ok(stores) => context.blocking.run(move || stores.iter().find_map(TlsStoreChange::validate)).await,
        Err(rejection) => Some(rejection),
    }
}

/// Validates the changed configs, and returns the keystore and truststore changes that still need checking.
fn validate_configs(
    context: &NodeContext,
    name: &str,
    resolve_changes: impl FnOnce(&CurrentConfigs<'_>) -> Option<UpdatedConfigs>,
) -> Result<Vec<TlsStoreChange>, ConfigRejection> {
    let versioned = context.published.get();
    let none = Overrides::new();
    let set = |resource| versioned.image.configs(&resource).unwrap_or(&none);
    let before = DynamicConfigs {
        cluster: set(ConfigResource::all_brokers()),
        broker: set(ConfigResource::broker(context.node)),
    };
    let existing = if name.is_empty() { before.cluster } else { before.broker };
    let Some(changed) = resolve_changes(&CurrentConfigs {
        kind: ResourceKind::BROKER,
        dynamic: existing,
        static_configs: &context.config.file,
    }) else {
        return Ok(Vec::new());
    };
    let after = if name.is_empty() {
        DynamicConfigs { cluster: &changed.after, ..before }
    } else {
        DynamicConfigs { broker: &changed.after, ..before }
    };
    let validated = context.config.validate_change(before, after, &changed.set, name.is_empty());
    validated.map_err(|error| (error.code(), error.to_string()))?;
    Ok(TlsStoreChange::all(&context.config, before, after))
}

/// Changes logger levels atomically.
fn change_loggers(
    context: &NodeContext,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), ConfigRejection> {
    let invalid = |message: String| (ErrorCode::InvalidRequest, message);
    let name = resource.resource_name.as_str();
    match name.parse::<i32>() {
        Err(_) => return Err(invalid(format!("Node id must be an integer, but it is: {name}"))),
        Ok(id) if id != context.node.get() => {
            return Err(invalid(format!("Unexpected node id. Expected {}, but received {id}", context.node)));
        }
        Ok(_) => {}
    }
    let loggers = loggers::installed();
    let levels = loggers.map(|loggers| loggers.levels()).unwrap_or_default();
    let mut changes = Vec::new();
    for config in &resource.configs {
        let logger = config.name.as_str();
        let level = match (config.config_operation, &config.value) {
            (0, None) => return Err(invalid(format!("Null value not supported for : {logger}"))),
            (0, Some(level)) => Some(level.as_str()),
            (1, _) => None,
            (other, _) => {
                let operation = if other == 2 { "APPEND" } else { "SUBTRACT" };
                let message = format!("{operation} operation is not allowed for the BROKER_LOGGER resource");
                return Err(invalid(message));
            }
        };
        loggers::validate(&levels, logger, level).map_err(|error| (error.code(), error.to_string()))?;
        changes.push((logger, level));
    }
    for (logger, level) in changes.into_iter().filter(|_| !validate_only) {
        if let Some(loggers) = loggers {
            loggers.set(logger, level);
        }
    }
    Ok(())
}
