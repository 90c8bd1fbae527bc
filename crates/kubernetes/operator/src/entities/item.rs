//! The state of one resource during a pass.

use std::sync::Arc;

use kube::ResourceExt;
use model::ErrorCode;
use operator_resources::entity::{Entity, EntityStatus, FINALIZER, Problem};

pub(super) struct Item<E: Entity> {
    pub entity: Arc<E>,
    /// The new status, except for its condition.
    pub status: EntityStatus<E::Details>,
    /// The first problem so far.
    pub outcome: Result<(), Problem>,
    /// The changes that this pass has made, for an event.
    pub changes: Vec<String>,
    /// Whether the resource keeps its finalizer, if it has one.
    pub keeps_finalizer: bool,
}

impl<E: Entity> Item<E> {
    pub fn new(entity: Arc<E>) -> Self {
        let status = entity.status().cloned().unwrap_or_default();
        Self { entity, status, outcome: Ok(()), changes: Vec::new(), keeps_finalizer: false }
    }

    pub fn has_finalizer(&self) -> bool {
        self.entity.finalizers().iter().any(|it| it == FINALIZER)
    }

    pub fn is_deleted(&self) -> bool {
        self.entity.meta().deletion_timestamp.is_some()
    }

    pub fn fail(&mut self, problem: Problem) {
        if self.outcome.is_ok() {
            self.outcome = Err(problem);
        }
    }

    /// Records the outcome of this resource's part of a batch, if it had one. Returns whether it succeeded.
    pub fn record<T>(
        &mut self,
        outcome: Option<&client::Result<T>>,
        change: impl FnOnce() -> String,
    ) -> bool {
        match outcome {
            Some(Ok(_)) => self.changes.push(change()),
            Some(Err(error)) => self.fail(kafka_problem(error)),
            None => {}
        }
        outcome.is_some_and(Result::is_ok)
    }
}

pub(super) fn kafka_problem(error: &client::Error) -> Problem {
    match error.code() {
        // The broker's metadata was older than the controller's.
        Some(ErrorCode::TopicAlreadyExists) => Problem::transient("Pending", error.to_string()),
        Some(code) if !code.is_retriable() => Problem::error("ClusterRejected", error.to_string()),
        _ => Problem::transient("ClusterUnavailable", format!("{error}; retrying")),
    }
}
