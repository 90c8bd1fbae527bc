//! Metrics of the balancer, which only the active controller reports.

use std::fmt;

use server::BalancerInspection;

use crate::metrics::writer::{MetricWriter, saturating_i64};

const STATES: [&str; 6] = ["off", "balanced", "planned", "moving", "paused", "blocked"];

/// Writes all of them.
pub(super) fn balancer(
    BalancerInspection { status, counts }: &BalancerInspection,
    writer: &mut MetricWriter<'_>,
) -> fmt::Result {
    let states = STATES
        .into_iter()
        .map(|state| ([status.mode.as_str().into(), state.into()], i64::from(state == status.state)));
    writer.gauges(
        "kastle_balancer_state",
        "1 for the balancer's current state, and 0 for the others",
        ["mode", "state"],
        states,
    )?;
    let urgent = status.problems.iter().filter(|it| it.is_urgent).count();
    for (name, help, value) in [
        (
            "kastle_balancer_planned_moves",
            "Planned moves that had not started at the last plan",
            i64::from(status.copies + status.leader_moves),
        ),
        (
            "kastle_balancer_running_moves",
            "Moves that were in progress at the last plan",
            status.running_moves.into(),
        ),
        (
            "kastle_balancer_remaining_bytes",
            "Bytes that the running and the planned moves have yet to copy",
            status.bytes,
        ),
        (
            "kastle_balancer_problems",
            "Repairs, rack rules and full disks that the plan cannot fix, and stalled moves",
            saturating_i64(urgent),
        ),
    ] {
        writer.gauge(name, help, value)?;
    }
    let started = counts.started.iter().map(|(goal, count)| ([(*goal).into()], *count));
    writer.counters(
        "kastle_balancer_started_moves",
        "Moves that this controller has started since it became active",
        ["goal"],
        started,
    )?;
    let help = "Moves that this controller has canceled since it became active";
    writer.counter("kastle_balancer_canceled_moves", help, saturating_i64(counts.canceled))
}
