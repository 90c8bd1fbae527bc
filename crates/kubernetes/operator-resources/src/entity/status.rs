//! The status of a topic, a user or a mirror, with its `Ready` condition.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Events allow 1 KiB, and a message may quote a value of any size.
const MESSAGE_BYTES_MAX: usize = 1_000;

/// The observed state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EntityStatus<D> {
    /// The `metadata.generation` that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The condition `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// An opaque value that is present while this resource holds its name in the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claim: Option<String>,
    #[serde(flatten)]
    pub details: D,
}

/// The reason a resource is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Its effect on the status.
    pub severity: Severity,
    /// The condition's reason.
    pub reason: &'static str,
    /// The cause and the fix.
    pub message: String,
}

/// The kind of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// A person has to act.
    Error,
    /// A change takes time.
    InProgress,
    /// The operator cannot check the resource now. One that was ready stays ready, so that a short outage does not
    /// rewrite thousands of resources.
    Transient,
}

impl Problem {
    /// Creates a problem that a person has to fix.
    pub fn error(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Severity::Error, reason, &message.into())
    }

    /// Creates a problem that ends when a change completes.
    pub fn in_progress(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Severity::InProgress, reason, &message.into())
    }

    /// Creates a problem that keeps the operator from checking the resource.
    pub fn transient(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Severity::Transient, reason, &message.into())
    }

    /// Creates the problem of an invalid field.
    pub fn invalid(field: &str, cause_and_fix: &str) -> Self {
        Self::error("InvalidSpec", format!("{field}: {cause_and_fix}"))
    }

    fn new(severity: Severity, reason: &'static str, message: &str) -> Self {
        let message = model::escape_controls(message);
        Self {
            severity,
            reason,
            message: message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned(),
        }
    }
}

impl<D> EntityStatus<D> {
    /// Sets the `Ready` condition. Returns whether it has changed.
    pub fn report(&mut self, generation: Option<i64>, outcome: &Result<(), Problem>, now: Timestamp) -> bool {
        let old = self.conditions.iter().find(|condition| condition.type_ == "Ready");
        if let (Some(old), Err(problem)) = (old, outcome)
            && problem.severity == Severity::Transient
            && old.observed_generation == generation
            && (old.status == "True" || old.reason == problem.reason)
        {
            return false;
        }
        let (status, reason, message) = match outcome {
            Ok(()) => ("True", "Reconciled", ""),
            Err(problem) => ("False", problem.reason, problem.message.as_str()),
        };
        let since = old.filter(|old| old.status == status).map(|old| old.last_transition_time.clone());
        let new = Condition {
            type_: "Ready".to_owned(),
            status: status.to_owned(),
            reason: reason.to_owned(),
            message: message.to_owned(),
            observed_generation: generation,
            last_transition_time: since.unwrap_or(Time(now)),
        };
        let has_changed = old != Some(&new);
        self.observed_generation = generation;
        self.conditions = vec![new];
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::{EntityStatus, Problem, Timestamp};

    #[test]
    fn an_outage_changes_only_the_resources_that_are_waiting_for_a_change() {
        let mut status = EntityStatus::<()>::default();
        let mut check = |generation, outcome: Result<(), Problem>, second, expected: &str| {
            let now = Timestamp::from_second(second).expect("a valid time");
            let has_changed = status.report(Some(generation), &outcome, now);
            let ready = &status.conditions[0];
            let since = ready.last_transition_time.0.as_second();
            assert_eq!(format!("{has_changed} {} {} {since}", ready.status, ready.reason), expected);
        };
        let outage = |message| Err(Problem::transient("Down", message));
        check(1, Ok(()), 1, "true True Reconciled 1");
        check(1, Ok(()), 2, "false True Reconciled 1");
        check(1, outage("node 1"), 3, "false True Reconciled 1");
        check(2, outage("node 1"), 4, "true False Down 4");
        check(2, outage("node 2"), 5, "false False Down 4");
        check(2, Err(Problem::error("Bad", "")), 6, "true False Bad 4");
    }

    #[test]
    fn a_message_is_bounded_and_has_no_control_characters() {
        let message = Problem::error("Bad", format!("\x1b[2J{}", "é".repeat(5_000))).message;
        assert!(message.len() <= 1_000 && !message.contains('\x1b'));
    }
}
