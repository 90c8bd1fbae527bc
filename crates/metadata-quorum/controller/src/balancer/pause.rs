//! The conditions under which no move starts. Running moves continue, because canceling them would waste their copies.

use std::time::Duration;

use config::BalancerConfig;
use config::units::format_millis;
use model::{Millis, NodeId, is_planted};

use super::assess::Assessment;
use super::presence::BrokerPresence;
use super::traffic::SAMPLES;
use crate::view::ControllerView;

/// Returns the most important reason to wait, if there is one.
pub(super) fn reason(
    view: &ControllerView<'_>,
    presence: &BrokerPresence,
    config: &BalancerConfig,
    assessment: &Assessment,
    manual_at: Option<Millis>,
) -> Option<String> {
    let age = |node: NodeId| presence.unchanged_for(node, view.now);
    let text = |duration: Duration| format_millis(duration.as_millis() as u64);
    let active = Vec::from_iter(view.image.brokers().map(|it| it.id).filter(|node| view.is_active(*node)));
    let missing = Vec::from_iter(assessment.holders.iter().copied().filter(|node| !view.is_active(*node)));
    let total = active.len() + missing.len();
    let missing_max = (total * config.missing_brokers_percent as usize / 100).max(1);
    let manual_age = manual_at.map(|at| view.now.since(at)).filter(|age| *age < config.window);
    Some(if missing.len() > missing_max && !is_planted!(MoveIgnoresOutage) {
        format!(
            "{} of {total} brokers are down, which may be a network problem; if they are lost, run `kastle brokers drain` \
             or raise balancer.missing.brokers.percent",
            missing.len()
        )
    } else if let Some(&node) = missing.iter().find(|node| age(**node) < config.broker_timeout) {
        let rest = text(config.broker_timeout - age(node));
        format!("broker {node} is down; its replicas are replaced if it does not return within {rest}")
    } else if let Some(obstacle) = &assessment.obstacle {
        obstacle.clone()
    } else if let Some(age) = manual_age {
        format!(
            "a client changed a reassignment {} ago; moves resume in {}",
            text(age),
            text(config.window - age)
        )
    } else if assessment.samples < SAMPLES {
        let rest = config.window * (SAMPLES - assessment.samples) as u32 / SAMPLES as u32;
        format!("the controller measures the traffic for about {} more", text(rest))
    } else if let Some(node) =
        active.into_iter().min_by_key(|node| age(*node)).filter(|it| age(*it) < config.window)
    {
        let (ago, rest) = (text(age(node)), text(config.window - age(node)));
        format!(
            "broker {node} started or changed its cordon {ago} ago, and others may follow; moves resume in {rest}"
        )
    } else if view.now.since(assessment.reported_at) > config.window / 2 {
        format!("the last load reports are {} old", text(view.now.since(assessment.reported_at)))
    } else {
        return None;
    })
}
