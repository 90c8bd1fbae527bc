//! The conditions under which no move starts, or only repairs do. Running moves continue, because
//! canceling them would waste their copies.

use std::time::Duration;

use config::BalancerConfig;
use config::units::format_millis;
use model::{Millis, NodeId, is_planted};

use super::assess::Assessment;
use super::presence::BrokerPresence;
use super::traffic::SAMPLES;
use crate::view::ControllerView;

/// Returns the reason to start no move at all. The fault of one broker or partition is never such a reason.
pub(super) fn of_all_moves(
    view: &ControllerView<'_>,
    config: &BalancerConfig,
    assessment: &Assessment,
    manual_at: Option<Millis>,
) -> Option<String> {
    let missing = assessment.holders.iter().filter(|node| !view.is_active(**node)).count();
    let total = view.image.brokers().filter(|it| view.is_active(it.id)).count() + missing;
    let missing_max = (total * config.missing_brokers_percent as usize / 100).max(1);
    let manual_age = manual_at.map(|at| view.now.since(at)).filter(|age| *age < config.window);
    Some(if missing > missing_max && !is_planted!(MoveIgnoresOutage) {
        format!(
            "{missing} of {total} brokers are down, which may be a network problem; if they are lost, run `kastle brokers drain` \
             or raise balancer.missing.brokers.percent"
        )
    } else if let Some(node) = assessment.migrating {
        format!("broker {node} has not finalized its migration, or confirmed its deletions")
    } else if let Some(age) = manual_age {
        format!(
            "a client changed a reassignment {} ago; moves resume in {}",
            text(age),
            text(config.window - age)
        )
    } else if view.now.since(assessment.reported_at) > config.window / 2 {
        format!("the last load reports are {} old", text(view.now.since(assessment.reported_at)))
    } else {
        return None;
    })
}

/// Returns the reason to start only repairs: the loads are unknown, or are about to change.
pub(super) fn of_balancing(
    view: &ControllerView<'_>,
    presence: &BrokerPresence,
    config: &BalancerConfig,
    assessment: &Assessment,
) -> Option<String> {
    let age = |node: NodeId| presence.unchanged_for(node, view.now);
    let active = view.image.brokers().map(|it| it.id).filter(|node| view.is_active(*node));
    let mut missing = assessment.holders.iter().copied().filter(|node| !view.is_active(*node));
    if let Some(node) = missing.find(|node| age(*node) < config.broker_timeout) {
        let rest = text(config.broker_timeout - age(node));
        Some(format!("broker {node} is down; its replicas are replaced if it does not return within {rest}"))
    } else if assessment.obstacle.is_some() {
        assessment.obstacle.clone()
    } else if assessment.samples_needed > 0 {
        let rest = config.window * assessment.samples_needed as u32 / SAMPLES as u32;
        Some(format!("the controller measures the traffic for about {} more", text(rest)))
    } else {
        let node = active.min_by_key(|node| age(*node)).filter(|it| age(*it) < config.window)?;
        let (ago, rest) = (text(age(node)), text(config.window - age(node)));
        Some(format!(
            "broker {node} started or changed its log directories {ago} ago, and others may follow; moves resume in {rest}"
        ))
    }
}

fn text(duration: Duration) -> String {
    format_millis(duration.as_millis() as u64)
}
