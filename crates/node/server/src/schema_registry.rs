//! Connects the schema registry to the node's principals, its authorizer and its audit log.

use std::net::IpAddr;
use std::sync::Arc;

use auth::audit::{Event, EventKind};
use auth::{Operation, Principal, RequestContext, Resource};
use model::ErrorCode;
use private_rpc::diagnosis::{DiagnosisRequest, RegistryFacts, RegistryRequest, RegistryResponse, operation};
use registry_runtime::{Access, AuditOutcome, AuditedAction, Caller, HttpResponse, Permission, RestCall};

use crate::console_peers;
use crate::console_protocol::{ImpersonatedUser, Sender};
use crate::context::NodeContext;

/// A client of the registry.
struct RegistryClient {
    context: Arc<NodeContext>,
    principal: Principal,
    address: IpAddr,
}

/// Returns the caller for the requests of an authenticated client.
pub(crate) fn caller(context: Arc<NodeContext>, principal: Principal, address: IpAddr) -> Arc<dyn Caller> {
    Arc::new(RegistryClient { context, principal, address })
}

/// Handles a private request for the registry. A client gets no response from a node that does not serve it.
pub(crate) async fn handle(
    context: &Arc<NodeContext>,
    ctx: &RequestContext,
    request: DiagnosisRequest,
) -> Result<Option<RegistryResponse>, (ErrorCode, String)> {
    let DiagnosisRequest { operation, node_id, sender_secret, registry: request, .. } = request;
    let (Some(broker), Some(request)) = (&context.broker, request) else { return Ok(None) };
    let client = |principal, address| caller(context.clone(), principal, address);
    if operation == operation::CALL_REGISTRY {
        if !broker.registry.is_enabled() {
            return Ok(None);
        }
        let caller = client(ctx.peer.principal.clone(), ctx.peer.address.ip().to_canonical());
        let HttpResponse { status, body } = broker.registry.handle(RestCall::from(request), caller).await;
        return Ok(Some(RegistryResponse {
            status: status.cast_signed(),
            body: body.into(),
            ..Default::default()
        }));
    }
    let denied = |reason| (ErrorCode::ClusterAuthorizationFailed, reason);
    console_peers::check_connection(context, ctx).map_err(denied)?;
    let mut caller = None;
    if operation == operation::FORWARD_TO_REGISTRY {
        // ClusterAction alone must not let a client write as another principal.
        let sender = Sender { node_id, secret: sender_secret.unwrap_or_default() };
        Box::pin(console_peers::verify_node(context, sender)).await.map_err(denied)?;
        let user = serde_json::from_str::<ImpersonatedUser>(&request.principal).ok();
        caller = user.zip(request.address.parse().ok()).map(|(user, address)| client(user.into(), address));
    }
    let response = broker.registry.handle_peer(operation, request, caller).await;
    response.map(Some).map_err(|reason| (ErrorCode::NotLeaderOrFollower, reason))
}

/// Returns the registry's facts, if this node is a broker.
pub(crate) async fn facts(context: &NodeContext, ctx: &RequestContext) -> Option<RegistryFacts> {
    let is_visible = |name: &str| ctx.authorize_silently(Operation::Describe, Resource::topic(name));
    Some(context.broker.as_ref()?.registry.facts(is_visible).await)
}

impl Caller for RegistryClient {
    fn permits(&self, Access { permission, resource }: &Access) -> bool {
        let resource = match resource {
            registry_runtime::Resource::Cluster => Resource::CLUSTER,
            registry_runtime::Resource::Topic(name) => Resource::topic(name),
        };
        let permits =
            |operation| self.context.authorizer.permits(&self.principal, self.address, operation, resource);
        match permission {
            Permission::ReadOrWrite => permits(Operation::Read) || permits(Operation::Write),
            Permission::Write => permits(Operation::Write),
            Permission::Delete => permits(Operation::Delete),
            Permission::DescribeConfigs => permits(Operation::DescribeConfigs),
            Permission::AlterConfigs => permits(Operation::AlterConfigs),
        }
    }

    fn audit(&self, AuditedAction { operation, subject, detail }: AuditedAction, outcome: AuditOutcome) {
        let (kind, outcome) = match outcome {
            AuditOutcome::Done => (EventKind::Change, "done"),
            AuditOutcome::Unknown => (EventKind::Change, "unknown"),
            AuditOutcome::Denied => (EventKind::Access, "denied"),
        };
        self.context.audit.record(Event {
            kind,
            principal: self.principal.to_string(),
            address: self.address,
            operation: operation.to_owned(),
            resource: if subject.is_empty() {
                "SchemaRegistry".to_owned()
            } else {
                format!("Subject:{subject}")
            },
            outcome: outcome.to_owned(),
            detail,
            via: String::new(),
        });
    }

    fn forwarded(&self, request: RegistryRequest) -> DiagnosisRequest {
        let principal =
            serde_json::to_string(&ImpersonatedUser::from(&self.principal)).expect("strings serialize");
        let Sender { node_id, secret } = self.context.sender_secrets.sender(self.context.node);
        DiagnosisRequest {
            node_id,
            sender_secret: Some(secret),
            registry: Some(RegistryRequest { principal, address: self.address.to_string(), ..request }),
            ..DiagnosisRequest::new(operation::FORWARD_TO_REGISTRY)
        }
    }
}
