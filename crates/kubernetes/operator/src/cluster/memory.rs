//! Remembers a few things about a cluster between reconciliations, to save requests and to back off.
//!
//! Invariant: forgetting any of it only delays or repeats work.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::NodeId;

use crate::objects::Kind;

const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// Every existing cluster is reconciled far more often.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

pub(super) struct Memory {
    /// The digest and the resulting resource version of each object that was applied.
    pub(super) applied: BTreeMap<(Kind, String), ([u8; 32], Option<String>)>,
    /// The generation for which unwanted monitoring objects have been deleted.
    pub(super) pruned_generation: Option<i64>,
    /// The time since which a node has responded without knowing an active controller.
    pub(super) leaderless_since: BTreeMap<NodeId, Instant>,
    /// The time since which the cluster's metadata has been unavailable.
    unavailable_since: Option<Instant>,
    /// The time of the last step or status change.
    pub(super) changed: Instant,
    failures: BTreeMap<&'static str, Failure>,
    used: Instant,
}

struct Failure {
    error: String,
    at: Instant,
    backoff: Duration,
}

impl Memory {
    pub(super) fn new() -> Self {
        Self {
            applied: BTreeMap::new(),
            pruned_generation: None,
            leaderless_since: BTreeMap::new(),
            unavailable_since: None,
            changed: Instant::now(),
            failures: BTreeMap::new(),
            used: Instant::now(),
        }
    }

    /// Records whether the metadata is available, and returns the time for which it has not been.
    pub(super) fn outage(&mut self, is_available: bool) -> Duration {
        self.unavailable_since =
            self.unavailable_since.or_else(|| Some(Instant::now())).filter(|_| !is_available);
        self.unavailable_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns the errors of the kinds of steps that must not be retried yet.
    pub(super) fn failures(&self) -> BTreeMap<&'static str, String> {
        let recent = self.failures.iter().filter(|(_, failure)| failure.at.elapsed() < failure.backoff);
        recent.map(|(&kind, failure)| (kind, failure.error.clone())).collect()
    }

    /// Records a failed step, and returns whether its error is new.
    pub(super) fn fail(&mut self, kind: &'static str, error: &str) -> bool {
        let previous = self.failures.remove(kind).filter(|previous| previous.error == error);
        let backoff =
            previous.as_ref().map_or(BACKOFF_MIN, |previous| (2 * previous.backoff).min(BACKOFF_MAX));
        self.failures.insert(kind, Failure { error: error.to_owned(), at: Instant::now(), backoff });
        previous.is_none()
    }

    pub(super) fn has_failed(&self, kind: &str) -> bool {
        self.failures.contains_key(kind)
    }

    pub(super) fn succeed(&mut self, kind: &str) {
        self.failures.remove(kind);
        self.changed = Instant::now();
    }

    /// Retries all steps at once, because a new spec may have fixed them.
    pub(super) fn forget_failures(&mut self) {
        self.failures.clear();
    }

    pub(super) fn touch(&mut self) {
        self.used = Instant::now();
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.used.elapsed() > ABANDONED_AFTER
    }
}
