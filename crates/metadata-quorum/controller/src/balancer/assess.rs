//! Turns an image and the brokers' load reports into a plan. This takes seconds in a large cluster, so the caller runs it
//! beside the event loop.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::Image;
use model::{Millis, NodeId, Offset};
use private_rpc::diagnosis::{BalancerMoveStatus, BalancerStatus, BrokerBalance, LoadReport};
use reassignment::automatic::{
    self, BalancePlan, BrokerLoads, DiskLoad, Goal, PlannedMove, Policy, Transfer,
};
use reassignment::{BrokerAvailability, BrokerLayout};
use record_schemas::metadata::{BalancerMove, MoveKind};

use super::exclusions::Exclusion;
use super::explain;
use super::moves::Cancellation;
use super::survey::{DifferingSetting, Snapshot, Survey};
use super::traffic::TrafficWindow;
use crate::placement::{BrokerPressure, PlacementLoads};
use crate::view::{TopicIdPartition, is_active};

/// The most moves that are queued from one plan. It bounds the work of a tick, and lasts until the next plan.
const QUEUED_MAX: usize = 10_000;
/// The most planned moves in a status.
const LISTED_MAX: usize = 200;

/// The results of one query to all brokers that are up.
#[derive(Debug, Default)]
pub struct LoadReports {
    /// The time at which the query started.
    pub time: Millis,
    /// The reports.
    pub reports: BTreeMap<NodeId, LoadReport>,
    /// The reasons why the other brokers returned none.
    pub errors: BTreeMap<NodeId, String>,
}

/// A plan, and the facts that decide whether it may run.
pub struct Assessment {
    pub(super) offset: Offset,
    pub(super) reported_at: Millis,
    pub(super) samples: usize,
    pub(super) samples_needed: usize,
    pub(super) exclusions: BTreeMap<NodeId, Exclusion>,
    /// The targets of the running and the planned repairs.
    pub(super) repair_targets: BTreeSet<NodeId>,
    /// A broker that can roll back a migration, or holds deletions after one.
    pub(super) migrating: Option<NodeId>,
    /// The brokers that have replicas.
    pub(super) holders: BTreeSet<NodeId>,
    /// A reason to start only repairs that the reports or the partitions show.
    pub(super) obstacle: Option<String>,
    /// Whether the plan covers all goals: every broker has reported, or is gone.
    pub(super) is_complete: bool,
    pub(super) queue: Vec<(TopicIdPartition, BalancerMove)>,
    /// The running moves that must be canceled, with their start time and the reason.
    pub(super) failed: BTreeMap<TopicIdPartition, (i64, Cancellation)>,
    pub(super) placement: Option<PlacementLoads>,
    /// The totals and the problems.
    pub(super) summary: BalancerStatus,
    pub(super) moves: Vec<BalancerMoveStatus>,
    pub(super) brokers: Vec<BrokerBalance>,
}

impl LoadReports {
    /// Adds the reports to `traffic`.
    pub fn sample(&self, window: Duration, traffic: &mut TrafficWindow) {
        traffic.record(self.time, window, &self.reports, self.errors.is_empty());
    }
}

/// Adds the reports to `traffic`, and plans the moves.
pub fn assess(snapshot: &Snapshot, loads: &LoadReports, traffic: &mut TrafficWindow) -> Assessment {
    let (image, config) = (&snapshot.image, &snapshot.config);
    loads.sample(config.window, traffic);
    let mut survey = Survey::new(snapshot, &loads.reports, traffic);
    add_brokers(&mut survey, snapshot, loads);
    let policy = Policy {
        disk_threshold: config.disk_threshold_percent as f64 / 100.0,
        tolerance: config.imbalance_percent as f64 / 100.0,
        bytes_tolerated: config.imbalance_min_bytes,
        rate_tolerated: config.imbalance_min_rate,
        started: survey.started.clone(),
    };
    let plan = automatic::plan(&survey.cluster, &policy);
    let unreported = image.brokers().find(|it| is_active(it) && !loads.reports.contains_key(&it.id));
    let obstacle = unreported
        .map(|it| explain::missing_report(it.id, loads.errors.get(&it.id)))
        .or_else(|| survey.differing_setting.map(DifferingSetting::reason))
        .or_else(|| survey.obstacle.take());
    let is_known = |node: &NodeId| loads.reports.contains_key(node) || survey.cluster.gone.contains(node);
    let queue = Vec::from_iter(plan.moves.iter().take(QUEUED_MAX).map(|it| queued(image, &survey, it)));
    let listed = plan.moves.iter().zip(&queue).take(LISTED_MAX).map(|(planned, (_, stored))| {
        let bytes = if let Transfer::Replica { bytes, .. } = planned.transfer { bytes } else { 0 };
        explain::move_status(&survey, &planned.partition, stored, (bytes, None))
    });
    let all_moves = queue.iter().map(|(_, it)| it).chain(survey.running.iter().map(|it| it.stored));
    let repair_targets =
        all_moves.filter(|it| it.goal == BalancerMove::REPAIR_GOAL).map(|it| NodeId::new(it.to)).collect();
    Assessment {
        offset: snapshot.offset,
        reported_at: loads.time,
        samples: traffic.samples(),
        samples_needed: traffic.samples_needed(),
        repair_targets,
        migrating: loads.reports.iter().find(|(_, report)| report.is_migrating).map(|(node, _)| *node),
        obstacle,
        is_complete: unreported.is_none() && survey.holders.iter().all(is_known),
        failed: survey.failed_moves(&policy),
        placement: unreported.is_none().then(|| placement_loads(&survey, &plan, &policy)),
        summary: explain::summary(&survey, &plan),
        moves: explain::running_moves(&survey).chain(listed).collect(),
        brokers: explain::brokers(&survey, &plan),
        queue,
        holders: survey.holders,
        exclusions: survey.exclusions,
    }
}

/// Adds the registered brokers, and those that only have replicas. One without a report counts as down, and any other
/// excluded one as cordoned.
fn add_brokers(survey: &mut Survey<'_>, snapshot: &Snapshot, loads: &LoadReports) {
    let image = &snapshot.image;
    for node in image.brokers().map(|it| it.id).chain(survey.holders.iter().copied()) {
        let is_up = image.broker(node).is_some_and(is_active);
        let (exclusion, age) =
            (survey.exclusions.get(&node), snapshot.presence.unchanged_for(node, snapshot.now));
        if exclusion.map_or(is_up && age < snapshot.config.window, Exclusion::allows_repairs) {
            survey.cluster.last_resort.insert(node);
        }
        let state = match loads.reports.get(&node).filter(|_| is_up) {
            Some(report) if exclusion.is_some() || report.directories.iter().all(|dir| dir.is_cordoned) => {
                BrokerAvailability::Cordoned
            }
            Some(_) => BrokerAvailability::Active,
            None => BrokerAvailability::Down,
        };
        let rack = image.broker(node).and_then(|it| it.rack.clone());
        survey.cluster.layout.brokers.insert(node, BrokerLayout { rack, state, free_bytes: None });
        if !is_up && age >= snapshot.config.broker_timeout {
            survey.cluster.gone.insert(node);
        }
    }
}

fn queued(image: &Image, survey: &Survey<'_>, planned: &PlannedMove) -> (TopicIdPartition, BalancerMove) {
    let topic = image.topic(planned.partition.topic.as_str()).expect("the plan is for this image");
    let (kind, directory) = match planned.transfer {
        Transfer::Leadership => (MoveKind::Leader, None),
        Transfer::Replica { disk, .. } if planned.from == planned.to => (MoveKind::Directory, Some(disk)),
        Transfer::Replica { disk, .. } => (MoveKind::Replica, Some(disk)),
    };
    let stored = BalancerMove {
        kind: kind as i8,
        goal: planned.reason.goal as i8,
        from: planned.from.get(),
        to: planned.to.get(),
        directory: directory.map(|disk| survey.directories.target(disk).id).unwrap_or_default(),
        produce_rate: planned.produce_rate as i64,
        reason: explain::reason(survey, &planned.reason, [planned.from, planned.to], kind),
        ..BalancerMove::default()
    };
    ((topic.id, planned.partition.partition), stored)
}

fn placement_loads(survey: &Survey<'_>, plan: &BalancePlan, policy: &Policy) -> PlacementLoads {
    let cluster = &survey.cluster;
    let room = |node: NodeId| {
        let disks = cluster.disks.iter().filter(|disk| disk.node == node && disk.accepts_replicas);
        disks.map(|disk: &DiskLoad| disk.room(policy.disk_comfortable(), true).max(0.0)).sum::<f64>()
    };
    let is_active = |node: &NodeId| cluster.layout.brokers[node].state == BrokerAvailability::Active;
    let active = Vec::from_iter(plan.loads.iter().filter(|(node, _)| is_active(node)));
    let share = 1.0 / active.len().max(1) as f64;
    let average = active.iter().fold(BrokerLoads::default(), |sum, (_, [loads, _])| sum.plus(share, loads));
    let average_room = active.iter().map(|(node, _)| room(**node) * share).sum::<f64>();
    let pressures = plan.loads.iter().map(|(&node, [loads, _])| {
        let relative =
            |goal, least: u64| (loads.get(goal) + least as f64) / (average.get(goal) + least as f64);
        let (bytes, rate) = (policy.bytes_tolerated, policy.rate_tolerated);
        let space = (average_room + bytes as f64) / (room(node) + bytes as f64);
        let pressure = BrokerPressure {
            relative_load: [
                relative(Goal::Bytes, bytes) * relative(Goal::Writes, rate) * space,
                relative(Goal::Produce, rate) * relative(Goal::Fetch, rate),
            ],
            counts: [loads.get(Goal::Replicas), loads.get(Goal::Leaders)],
            is_full: room(node) == 0.0,
            is_gone: cluster.gone.contains(&node),
            is_excluded: survey.exclusions.contains_key(&node),
        };
        (node, pressure)
    });
    PlacementLoads(pressures.collect())
}
