//! Authorizes and audits the requests about mirrors.

use auth::audit::{Event, EventKind};
use auth::{Operation, RequestContext, Resource};
use mirror_runtime::Rejection;
use model::ErrorCode;
use private_rpc::diagnosis::{MirrorProblem, MirrorRequest, MirrorResponse, MirrorStatus, operation};

use crate::context::NodeContext;

/// The most problems that one broker reports to `kastle doctor`.
const PROBLEMS_MAX: usize = 20;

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
        status.notes = vec![mirror_runtime::HIDDEN_TOPICS.to_owned()];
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
