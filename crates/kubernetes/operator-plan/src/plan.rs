//! Chooses the next step among the unfinished activities.
//!
//! Each activity checks its own preconditions, so one that waits never delays another: a blocked rolling restart
//! does not prevent the config change or the new broker that would unblock it.

use crate::desired::Desired;
use crate::inputs::Inputs;
use crate::membership::Membership;
use crate::observed::Observed;
use crate::step::{Activity, Step};
use crate::{health, lifecycle, reassign, restart, safety, scaling, settings, voters};

type Decision = fn(Inputs<'_>) -> Option<Activity>;

/// The decisions for a cluster that should run, most urgent first.
const RUNNING: [Decision; 18] = [
    lifecycle::create_volumes,
    lifecycle::start,
    lifecycle::replace_unbound_claims,
    lifecycle::grow_volumes,
    restart::broken,
    lifecycle::form,
    settings::dynamic_config,
    scaling::grow,
    scaling::shrink,
    voters::change,
    reassign::drain,
    scaling::retire,
    scaling::clean_up,
    restart::rolling,
    reassign::raise_replication,
    reassign::rebalance,
    settings::metadata_version,
    health::problem,
];
const STOPPED: [Decision; 2] = [lifecycle::grow_volumes, lifecycle::stop];

/// The result of planning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The most urgent activity with a step, or else the most urgent one that waits. `None` if the cluster
    /// matches the spec and is healthy.
    pub activity: Option<Activity>,
    /// Whether the PodDisruptionBudget may allow the eviction of one pod, whichever it is.
    pub allows_eviction: bool,
    /// The failure to expand a volume. Many storage classes never allow that, and the cluster works regardless.
    pub warning: Option<String>,
}

impl Plan {
    /// Returns the step to take now.
    pub fn step(&self) -> Option<&Step> {
        self.activity.as_ref()?.step.as_ref()
    }
}

/// Decides what to do next. `desired` must have passed [`check`](crate::check).
pub fn plan(desired: &Desired, membership: &Membership, observed: &Observed) -> Plan {
    let inputs = Inputs { desired, membership, observed };
    let decisions: &[Decision] = if desired.is_stopped { &STOPPED } else { &RUNNING };
    let (mut chosen, mut warning) = (None, None);
    for mut activity in decisions.iter().filter_map(|decide| decide(inputs)) {
        if let Some(error) = activity.step.as_ref().and_then(|step| observed.failures.get(step.kind())) {
            activity.message = format!("{} failed and will be retried: {error}", activity.message);
            if matches!(activity.step.take(), Some(Step::GrowVolume(..))) {
                warning = Some(activity.message);
                continue;
            }
        }
        if activity.step.is_some() {
            chosen = Some(activity);
            break;
        }
        chosen = chosen.or(Some(activity));
    }
    assert!(chosen.is_some() || !desired.is_stopped, "a stopped cluster was reported as ready");
    let mut plan = Plan { activity: chosen, allows_eviction: false, warning };
    plan.allows_eviction = !plan.step().is_some_and(Step::is_disruptive) && safety::allows_eviction(inputs);
    plan
}
