//! Connects the mirrors to the node: to its brokers, its authorizer and its audit log.

use std::sync::{Arc, Weak};

use auth::audit::{Event, EventKind};
use auth::{Operation, RequestContext, Resource};
use coordinator_runtime::internal_topics::InternalTopic;
use futures_util::future::BoxFuture;
use mirror_runtime::{LocalBrokers, MirrorDependencies, Mirrors, Rejection};
use model::{ErrorCode, NodeId};
use private_rpc::diagnosis::{MirrorProblem, MirrorRequest, MirrorResponse, MirrorStatus, operation};
use wire::messages::{RequestKind, ResponseKind};

use crate::broker_client::BrokerClient;
use crate::context::NodeContext;

/// The most problems that one broker reports to `kastle doctor`.
const PROBLEMS_MAX: usize = 20;

/// The node owns its mirrors.
struct Brokers(Weak<NodeContext>);

/// Starts the mirrors, if the node is a broker.
pub(crate) fn start(context: &Arc<NodeContext>) {
    let Some(broker) = &context.broker else { return };
    broker.mirrors.get_or_init(|| {
        Mirrors::start(MirrorDependencies {
            node: context.node,
            cluster: context.cluster.clone(),
            published: context.published.clone(),
            controllers: context.controllers.clone(),
            data: broker.data.clone(),
            brokers: Box::new(Brokers(Arc::downgrade(context))),
            network: context.diagnosis.network.clone(),
            clock: context.clock.clone(),
        })
    });
}

/// Handles an operator's request. A controller returns no response.
pub(crate) async fn handle(
    context: &NodeContext,
    ctx: &RequestContext,
    (operation, request): (i8, MirrorRequest),
) -> Result<Option<MirrorResponse>, Rejection> {
    let needed =
        if operation == operation::DESCRIBE_MIRRORS { Operation::DescribeConfigs } else { Operation::Alter };
    ctx.check(needed, Resource::CLUSTER)
        .map_err(|code| (code, format!("this needs {needed:?} on the cluster")))?;
    let Some(mirrors) = context.mirrors() else { return Ok(None) };
    let audited = audit_name(operation)
        .filter(|_| !request.is_dry_run)
        .map(|name| (name, request.name.clone(), audit_detail(&request)));
    let mut handled = mirrors.handle(operation, request).await;
    let outcome = match &mut handled {
        Ok(response) if operation == operation::PROMOTE_MIRROR && !response.blockers.is_empty() => None,
        Ok(response) => {
            response.mirrors.iter_mut().for_each(|it| hide_topics(ctx, it));
            Some("done")
        }
        Err((code, _)) => {
            matches!(code, ErrorCode::RequestTimedOut | ErrorCode::BrokerNotAvailable).then_some("unknown")
        }
    };
    if let Some(((operation, name, detail), outcome)) = audited.zip(outcome) {
        context.audit.record(Event {
            kind: EventKind::Change,
            principal: ctx.peer.principal.to_string(),
            address: ctx.peer.address.ip().to_canonical(),
            operation: operation.to_owned(),
            resource: format!("Mirror:{name}"),
            outcome: outcome.to_owned(),
            detail,
            via: String::new(),
        });
    }
    handled.map(Some)
}

/// Returns the problems of the partitions that this broker leads, and of the mirrors that it syncs.
pub(crate) fn problems(context: &NodeContext, ctx: &RequestContext) -> Vec<MirrorProblem> {
    let statuses = context.mirrors().map(|it| it.statuses()).unwrap_or_default().into_iter();
    let problems = statuses.flat_map(|mut status| {
        status.partitions.retain(|it| it.leader == context.node.get());
        hide_topics(ctx, &mut status);
        mirror_runtime::problems(&status)
    });
    problems.take(PROBLEMS_MAX).collect()
}

/// Removes the topics that the principal may not describe. The notes may name any of them.
fn hide_topics(ctx: &RequestContext, status: &mut MirrorStatus) {
    let count = status.partitions.len();
    status.partitions.retain(|it| ctx.authorize_silently(Operation::Describe, Resource::topic(&it.topic)));
    if status.partitions.len() < count {
        status.notes.clear();
    }
}

fn audit_name(operation: i8) -> Option<&'static str> {
    Some(match operation {
        operation::CREATE_MIRROR => "CreateMirror",
        operation::ALTER_MIRROR => "AlterMirror",
        operation::PAUSE_MIRROR => "PauseMirror",
        operation::RESUME_MIRROR => "ResumeMirror",
        operation::PROMOTE_MIRROR => "PromoteMirror",
        operation::FAIL_OVER_MIRROR => "FailOverMirror",
        operation::DELETE_MIRROR => "DeleteMirror",
        _ => return None,
    })
}

/// Describes a change without the source's secrets.
fn audit_detail(request: &MirrorRequest) -> String {
    let servers = request.source.iter().filter(|it| it.name == "bootstrap.servers");
    let settings = servers.chain(&request.options).map(|it| format!("{}={}", it.name, it.value));
    let flags = [(request.takes_over, "reverse"), (request.truncates, "truncate")]
        .into_iter()
        .filter(|(is_set, _)| *is_set);
    let topics = request.topics.iter().map(|it| format!("Topic:{it}"));
    Vec::from_iter(flags.map(|(_, name)| name.to_owned()).chain(topics).chain(settings)).join(" ")
}

impl LocalBrokers for Brokers {
    fn coordinator(&self, group: String) -> BoxFuture<'static, Option<NodeId>> {
        let topics = self.0.upgrade().and_then(|it| Some(it.broker.as_ref()?.internal_topics.clone()));
        Box::pin(async move {
            let versioned = topics?.ensure(InternalTopic::Offsets).await.ok()?;
            InternalTopic::Offsets.coordinator(&versioned.image, &group)
        })
    }

    fn send(
        &self,
        node: NodeId,
        version: i16,
        request: RequestKind,
    ) -> BoxFuture<'static, Result<ResponseKind, String>> {
        let client = self.0.upgrade().map(BrokerClient::new);
        Box::pin(async move {
            let client = client.ok_or("the broker is stopping")?;
            client.send(node, version, request).await.map_err(|error| error.to_string())
        })
    }
}
