//! Reports what the balancer cannot do in automatic mode, and words its plan.
//!
//! A plan is not a problem, because an uneven cluster works.

use private_rpc::diagnosis::BalancerStatus;

use super::observation::ClusterObservation;
use super::report::{Check, HealthReport};
use crate::text;

/// Other checks report a controller that does not respond.
pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    let Some(status) = cluster.balancer.as_ref().filter(|it| it.mode == "automatic") else { return };
    for problem in status.problems.iter().filter(|it| it.is_urgent) {
        report.warn((Check::Partitions, "balancer-blocked"), &[], problem.message.clone(), &problem.fix);
    }
}

/// Describes the remaining moves with their bytes and duration, if there are any.
pub fn plan_summary(status: &BalancerStatus) -> Option<String> {
    let counts = [
        (status.running_moves, "running move"),
        (status.copies, "replica move"),
        (status.leader_moves, "leader move"),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let counts = Vec::from_iter(counts.map(|(count, noun)| text::count(count.unsigned_abs() as usize, noun)));
    let (bytes, duration) = (text::size(status.bytes), text::duration(status.duration_ms.unsigned_abs()));
    (!counts.is_empty()).then(|| format!("{}; {bytes} to copy in about {duration}", counts.join(", ")))
}
