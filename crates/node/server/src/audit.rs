//! The audit log: failed authentications, denied requests and administrative changes.
//!
//! Each event is logged under the target `kastle::audit`, and appended to `audit.log.file` as a JSON object.
//! Allowed requests cost nothing here, except for administrative changes. Failures pass through
//! [`auth::audit::AuditLimiter`], which limits their rate.

mod changes;
mod file;
mod offset_resets;
mod outcomes;
mod search;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};

use auth::audit::{AuditLimiter, Event, EventKind, Summary};
use auth::{Operation, Principal, RequestContext, Resource};
use cluster_link::PublishedMetadata;
use locks::{Mutex, MutexGuard};
use model::{ErrorCode, NodeId};
use net::{Blocking, Clock, HandlerResult, Reply};
use private_rpc::diagnosis::{AuditEntry, AuditPage, AuditQuery};
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::CancellationToken;
use wire::api::ApiKey;
use wire::messages::RequestKind;

use crate::audit::changes::{AuditedChange, is_change};
use crate::audit::file::AuditFile;
use crate::audit::offset_resets::StandaloneCommits;
use crate::audit::outcomes::ChangeOutcomes;

const DONE: &str = "done";
const UNKNOWN: &str = "unknown";

/// Records audit events.
pub struct AuditLog {
    node: NodeId,
    clock: Arc<dyn Clock>,
    state: Mutex<AuditState>,
    /// Wakes the background task when there are lines to write or repeats to summarize.
    wakeup: Notify,
    path: Option<PathBuf>,
    commits: Mutex<StandaloneCommits>,
    /// Admits one search at a time, because the threads for disk work are shared with the partitions.
    searches: Arc<Semaphore>,
}

struct AuditState {
    repeats: AuditLimiter,
    /// The writer for `audit.log.file`, if it is configured.
    file: Option<AuditFile>,
}

impl AuditLog {
    /// Creates the audit log of `node`. Events are buffered for the file until [`AuditLog::run`] starts.
    pub(crate) fn new(node: NodeId, clock: Arc<dyn Clock>, file: Option<PathBuf>) -> Self {
        let state = AuditState { repeats: AuditLimiter::default(), file: file.clone().map(AuditFile::new) };
        let (commits, searches) = (Mutex::default(), Arc::new(Semaphore::new(1)));
        Self { node, clock, state: Mutex::new(state), wakeup: Notify::new(), path: file, commits, searches }
    }

    /// Searches the file and its rotated files for the changes that match `query` and are visible to the reader.
    pub(crate) async fn search(
        &self,
        blocking: &Blocking,
        query: AuditQuery,
        is_visible: impl Fn(&AuditEntry) -> bool + Send + 'static,
    ) -> AuditPage {
        let Some(path) = self.path.clone() else {
            return AuditPage { start_time: -1, stopped_at: -1, ..AuditPage::default() };
        };
        let (node, permit) = (self.node, self.searches.clone().acquire_owned().await);
        let work = move || {
            let _permit = permit;
            search::search(&path, node, &query, &is_visible)
        };
        blocking.run(work).await
    }

    /// Summarizes repeated events and writes the file, until the node stops.
    pub(crate) async fn run(self: Arc<Self>, blocking: Blocking, stop: CancellationToken) {
        let mut stopping = false;
        while !stopping {
            let due = self.state().repeats.due();
            let summary_due = async {
                match due {
                    Some(due) => tokio::time::sleep(due.since(self.clock.now())).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = stop.cancelled() => {
                    stopping = true;
                    self.summarize();
                }
                () = self.wakeup.notified() => {}
                () = summary_due => self.summarize(),
            }
            let pending = self.state().file.as_mut().and_then(AuditFile::take_pending);
            if let Some(pending) = pending {
                blocking.run(move || pending.write()).await;
            }
        }
    }

    /// Records a failed authentication on `listener`. `user` is the name that the client claimed.
    pub(crate) fn authentication_failed(
        &self,
        listener: &str,
        from: IpAddr,
        user: Option<&str>,
        reason: &str,
    ) {
        self.record_failure(Event {
            kind: EventKind::Login,
            principal: user.map_or_else(Principal::default, Principal::user).to_string(),
            address: from,
            operation: "Login".to_owned(),
            resource: format!("Listener:{listener}"),
            outcome: "refused".to_owned(),
            detail: reason.to_owned(),
            via: String::new(),
        });
    }

    /// Records a login to the web console or the schema registry, which `listener` names.
    pub(crate) fn logged_in(&self, listener: &str, who: &Principal, from: IpAddr, mechanism: &str) {
        let event = Event {
            kind: EventKind::Login,
            principal: who.to_string(),
            address: from,
            operation: "Login".to_owned(),
            resource: format!("Listener:{listener}"),
            outcome: DONE.to_owned(),
            detail: mechanism.to_owned(),
            via: String::new(),
        };
        self.emit(&event.truncated(), 1, None);
    }

    /// Records a denied request, unless it is an administrative change, which gets its own event.
    pub(crate) fn denied(
        &self,
        who: &Principal,
        from: IpAddr,
        api: i16,
        operation: Operation,
        resource: Resource<'_>,
    ) {
        if is_change(api) {
            return;
        }
        self.record_failure(Event {
            kind: EventKind::Access,
            principal: who.to_string(),
            address: from,
            operation: format!("{operation:?}"),
            resource: format!("{:?}:{}", resource.kind, resource.name),
            outcome: "denied".to_owned(),
            detail: wire::api::name(api),
            via: String::new(),
        });
    }

    /// Records an event that belongs to no Kafka request.
    pub(crate) fn record(&self, event: Event) {
        if event.outcome == DONE {
            self.emit(&event.truncated(), 1, None)
        } else {
            self.record_failure(event)
        }
    }

    fn record_failure(&self, event: Event) {
        let event = event.truncated();
        if self.state().repeats.record(self.clock.now(), &event) {
            self.emit(&event, 1, None);
        }
    }

    fn summarize(&self) {
        let Summary { repeated, suppressed } = self.state().repeats.take_summary();
        for (event, times) in repeated {
            self.emit(&event, times, None);
        }
        if suppressed > 0 {
            tracing::info!(target: "kastle::audit", times = suppressed, "audit: further failures were suppressed");
            self.write(file::suppressed_line(self.node, self.clock.wall(), suppressed));
        }
    }

    fn emit(&self, event: &Event, times: u64, metadata_offset: Option<i64>) {
        let Event { kind, principal: who, address: from, operation, resource, outcome, detail, via } = event;
        let via = (!via.is_empty()).then_some(via.as_str());
        let (who, operation, resource) = (who.as_str(), operation.as_str(), resource.as_str());
        let (outcome, detail) = (outcome.as_str(), detail.as_str());
        // Fields passed as strings are quoted, with line breaks and terminal control characters escaped.
        tracing::info!(
            target: "kastle::audit", who, %from, operation, resource, outcome, detail, times, via, "audit: {}", kind.name()
        );
        self.write(file::line(self.node, self.clock.wall(), event, times, metadata_offset));
    }

    fn write(&self, line: String) {
        if let Some(file) = &mut self.state().file {
            file.push(&line);
        }
        self.wakeup.notify_one();
    }

    fn state(&self) -> MutexGuard<'_, AuditState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An administrative change whose outcome is not known yet.
pub(crate) struct PendingChange {
    audit: Arc<AuditLog>,
    ctx: RequestContext,
    operation: String,
    changes: Vec<AuditedChange>,
    /// The end of the node's metadata when the request arrived. The records of the change cannot be before it.
    metadata_offset: i64,
}

impl PendingChange {
    /// Starts tracking `request`, or returns `None` if it is not an administrative change.
    pub(crate) fn begin(
        audit: &Arc<AuditLog>,
        published: &PublishedMetadata,
        ctx: &RequestContext,
        request: &RequestKind,
    ) -> Option<Self> {
        let is_audited = match request {
            RequestKind::OffsetCommit(commit) if offset_resets::is_standalone(commit) => {
                let mut commits = audit.commits.lock().unwrap_or_else(PoisonError::into_inner);
                commits.record(audit.clock.now(), ctx, &commit.group_id.0)
            }
            _ => is_change(ctx.api_key),
        };
        if !is_audited {
            return None;
        }
        let versioned = published.get();
        let changes = match request {
            RequestKind::OffsetCommit(commit) => changes::offset_commit(commit, &versioned.image),
            request => changes::from_request(request, &versioned.image),
        };
        Some(Self {
            audit: audit.clone(),
            ctx: ctx.clone(),
            operation: wire::api::name(ctx.api_key),
            changes,
            metadata_offset: versioned.end_offset.get(),
        })
    }

    /// Starts tracking a change that has no API of its own.
    pub(crate) fn named(
        (audit, published): (&Arc<AuditLog>, &PublishedMetadata),
        ctx: &RequestContext,
        operation: &str,
        resource: String,
        detail: String,
    ) -> Self {
        let (changes, metadata_offset) =
            (vec![AuditedChange::new(resource, detail)], published.get().end_offset.get());
        Self {
            audit: audit.clone(),
            ctx: ctx.clone(),
            operation: operation.to_owned(),
            changes,
            metadata_offset,
        }
    }

    /// Records the outcome of that change.
    pub(crate) fn finish(mut self, error: Option<ErrorCode>) {
        let outcomes = ChangeOutcomes::in_order([error.unwrap_or(ErrorCode::None).code()].into_iter());
        for change in std::mem::take(&mut self.changes) {
            self.record_change(change, outcomes.outcome(0, ""));
        }
    }

    /// Wraps `answer` so that the change is recorded when the response is ready.
    pub(crate) fn record_outcome(mut self, answer: HandlerResult) -> HandlerResult {
        match answer {
            HandlerResult::Now(reply) => {
                self.on_reply(&reply);
                HandlerResult::Now(reply)
            }
            HandlerResult::Later(later) => HandlerResult::Later(Box::pin(async move {
                let reply = later.await;
                self.on_reply(&reply);
                reply
            })),
        }
    }

    fn on_reply(&mut self, reply: &Reply) {
        let Reply::Message(response) = reply else { return };
        let outcomes = ChangeOutcomes::from_response(&self.ctx, response);
        for (index, change) in std::mem::take(&mut self.changes).into_iter().enumerate() {
            let outcome = outcomes.outcome(index, &change.key);
            self.record_change(change, outcome);
        }
    }

    fn record_change(&self, change: AuditedChange, outcome: &str) {
        let peer = &self.ctx.peer;
        let event = Event {
            kind: EventKind::Change,
            principal: peer.principal.to_string(),
            address: peer.address.ip(),
            operation: self.operation.clone(),
            resource: change.resource,
            outcome: outcome.to_owned(),
            detail: change.detail,
            via: peer.connection.impersonator().unwrap_or_default().to_owned(),
        };
        // Every successful change is recorded. Failures are rate-limited, because a client can repeat them
        // indefinitely.
        if outcome == DONE {
            self.audit.emit(&event.truncated(), 1, Some(self.metadata_offset));
        } else if self.ctx.api_key != ApiKey::OffsetCommit as i16 || outcome == UNKNOWN {
            // A denied offset commit already has an access event.
            self.audit.record_failure(event);
        }
    }
}

/// Records the outcome `unknown` if the client disconnects before the response, since the change may still be
/// applied.
impl Drop for PendingChange {
    fn drop(&mut self) {
        for change in std::mem::take(&mut self.changes) {
            self.record_change(change, UNKNOWN);
        }
    }
}
