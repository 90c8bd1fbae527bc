//! Words the causes of moves, and describes a plan for users.

use std::collections::BTreeMap;

use config::BalancerConfig;
use config::units::{format_bytes, format_millis};
use model::{NodeId, TopicPartition};
use private_rpc::diagnosis::{
    BalancerMoveStatus, BalancerProblem, BalancerStatus, BrokerBalance, BrokerUsage,
};
use reassignment::BrokerAvailability;
use reassignment::automatic::{
    BalancePlan, BrokerLoads, DiskLoad, Goal, Mobility, Obstacle, Reason, Transfer, UnmetGoal,
};
use record_schemas::metadata::{BalancerMove, MoveKind};

use super::exclusions::Exclusion;
use super::moves::LEFT_WINDOWS;
use super::survey::{DifferingSetting, Survey};

/// The time that a copy takes apart from its bytes: its start, its entry into the ISR, and the next tick.
const COPY_OVERHEAD_MS: u64 = 1_000;
/// The time of a round of leader moves, which wait for a heartbeat.
const LEADER_ROUND_MS: u64 = 3_000;
/// A copy counts as stalled after a window and this many times its expected duration.
const STALL_FACTOR: u64 = 3;
const SAME_SETTINGS: &str = "give all brokers the same settings";
const MORE_SPACE: &str = "add disks or brokers, or raise balancer.disk.threshold.percent";

/// Returns the figures that called for a move between two brokers.
pub(super) fn reason(
    survey: &Survey<'_>,
    reason: &Reason,
    [from, to]: [NodeId; 2],
    kind: MoveKind,
) -> String {
    let Reason { goal, source, target, reference } = *reason;
    let (bytes, rate) =
        (|value: f64| format_bytes(value as u64), |value: f64| format_bytes(value as u64) + "/s");
    let count = |value: f64| ((value * 10.0).round() / 10.0).to_string();
    let (subject, text): (&str, &dyn Fn(f64) -> String) = match goal {
        Goal::Repair if survey.cluster.gone.contains(&from) => {
            return format!("broker {from} has been down for longer than balancer.broker.timeout.ms");
        }
        Goal::Repair => return format!("its log directory on broker {from} has failed"),
        Goal::Racks => return format!("another replica is in the rack of broker {from}"),
        Goal::Disk => {
            let (used, threshold) = (source * 100.0, reference * 100.0);
            return format!(
                "a disk of broker {from} is {used:.0}% full, and the threshold is {threshold:.0}%"
            );
        }
        Goal::Topic if kind == MoveKind::Leader => ("leaders of this busy topic", &count),
        Goal::Topic => ("replicas of this busy topic", &count),
        Goal::Bytes => ("stored bytes", &bytes),
        Goal::Writes => ("writes to replicas", &rate),
        Goal::Replicas => ("replicas", &count),
        Goal::Produce => ("produce traffic", &rate),
        Goal::Fetch => ("fetch traffic", &rate),
        Goal::Leaders => ("leaders", &count),
    };
    format!(
        "uneven {subject}: broker {from} has {}, broker {to} has {}, the average is {}",
        text(source),
        text(target),
        text(reference)
    )
}

/// Returns the reason to pause for a broker without a report.
pub(super) fn missing_report(node: NodeId, error: Option<&String>) -> String {
    match error {
        Some(error) => format!("broker {node} did not report its load to the controller: {error}"),
        None => format!("broker {node} has not reported its load yet"),
    }
}

/// Returns the totals and the problems of a plan.
pub(super) fn summary(survey: &Survey<'_>, plan: &BalancePlan) -> BalancerStatus {
    let config = &survey.snapshot.config;
    let running = survey.running.iter().filter(|it| it.stored.kind() != Some(MoveKind::Leader));
    let running = running.map(|it| (it.stored.to, it.bytes.saturating_sub(it.copied.unwrap_or(0))));
    let planned = plan.moves.iter().filter_map(|it| match it.transfer {
        Transfer::Replica { bytes, .. } => Some((it.to.get(), bytes)),
        Transfer::Leadership => None,
    });
    let mut by_target: BTreeMap<i32, (u64, u64)> = BTreeMap::new();
    for (to, bytes) in running.chain(planned.clone()) {
        let total = by_target.entry(to).or_default();
        *total = (total.0 + bytes, total.1 + 1);
    }
    let duration_ms = |&(bytes, copies): &(u64, u64)| {
        copy_ms(bytes, config) + copies.div_ceil(config.moves_per_broker) * COPY_OVERHEAD_MS
    };
    let (copies, leader_moves) = (planned.clone().count(), plan.moves.len() - planned.count());
    let leaders_ms = (leader_moves as u64).div_ceil(super::LEADER_MOVES_MAX) * LEADER_ROUND_MS;
    BalancerStatus {
        running_moves: survey.running.len() as i32,
        copies: copies as i32,
        leader_moves: leader_moves as i32,
        bytes: by_target.values().map(|(bytes, _)| *bytes as i64).sum(),
        duration_ms: (by_target.values().map(duration_ms).max().unwrap_or(0) + leaders_ms) as i64,
        problems: problems(survey, plan),
        ..BalancerStatus::default()
    }
}

fn copy_ms(bytes: u64, config: &BalancerConfig) -> u64 {
    (bytes as f64 * 1_000.0 / config.rate_max as f64) as u64
}

/// Describes the running moves.
pub(super) fn running_moves(survey: &Survey<'_>) -> impl Iterator<Item = BalancerMoveStatus> {
    survey
        .running
        .iter()
        .map(|it| move_status(survey, &it.name, it.stored, (it.bytes, it.copied.or(Some(0)))))
}

/// Describes a move of `bytes`, of which some are `copied` if it has started.
pub(super) fn move_status(
    survey: &Survey<'_>,
    name: &TopicPartition,
    stored: &BalancerMove,
    (bytes, copied): (u64, Option<u64>),
) -> BalancerMoveStatus {
    let directory = survey.directories.find(NodeId::new(stored.to), stored.directory);
    BalancerMoveStatus {
        topic: name.topic.to_string(),
        partition: name.partition.get(),
        kind: stored.kind().map_or("unknown", MoveKind::name).to_owned(),
        goal: Goal::from_code(stored.goal).map_or("unknown", Goal::name).to_owned(),
        from: stored.from,
        to: stored.to,
        directory: directory.map(|(dir, _)| dir.path.clone()).unwrap_or_default(),
        bytes: bytes as i64,
        copied_bytes: copied.map_or(-1, |copied| copied.min(bytes) as i64),
        reason: stored.reason.clone(),
    }
}

/// Returns the load of each broker now, and after the running and the planned moves.
pub(super) fn brokers(survey: &Survey<'_>, plan: &BalancePlan) -> Vec<BrokerBalance> {
    let describe = |(&node, [start, after]): (&NodeId, &[BrokerLoads; 2])| {
        let before = survey.running.iter().fold(*start, |loads, it| {
            loads.plus(
                f64::from(it.stored.from == node.get()) - f64::from(it.stored.to == node.get()),
                &it.load,
            )
        });
        let fullest = |share: fn(&DiskLoad) -> f64| {
            plan.disks.iter().filter(|it| it.node == node).map(share).max_by(f64::total_cmp)
        };
        let broker = &survey.cluster.layout.brokers[&node];
        let state = match broker.state {
            BrokerAvailability::Active => "active",
            BrokerAvailability::Cordoned if survey.exclusions.contains_key(&node) => "excluded",
            BrokerAvailability::Cordoned => "cordoned",
            BrokerAvailability::Down if survey.cluster.gone.contains(&node) => "gone",
            BrokerAvailability::Down => "down",
        };
        BrokerBalance {
            node_id: node.get(),
            rack: broker.rack.clone().unwrap_or_default(),
            state: state.to_owned(),
            before: usage(&before, fullest(DiskLoad::used_share)),
            after: usage(after, fullest(DiskLoad::final_share)),
        }
    };
    plan.loads.iter().map(describe).collect()
}

fn usage(loads: &BrokerLoads, disk_share: Option<f64>) -> BrokerUsage {
    BrokerUsage {
        replicas: loads.get(Goal::Replicas) as i32,
        leaders: loads.get(Goal::Leaders) as i32,
        bytes: loads.get(Goal::Bytes) as i64,
        produce_rate: loads.get(Goal::Produce) as i64,
        fetch_rate: loads.get(Goal::Fetch) as i64,
        disk_percent: disk_share.map_or(-1, |share| (share * 100.0).round() as i32),
    }
}

fn problems(survey: &Survey<'_>, plan: &BalancePlan) -> Vec<BalancerProblem> {
    let (snapshot, config) = (survey.snapshot, &survey.snapshot.config);
    let mut problems = Vec::from_iter(plan.unmet.iter().map(|unmet| unmet_goal(survey, unmet)));
    problems.extend(survey.differing_setting.map(|DifferingSetting([(one, ours), (other, theirs)])| BalancerProblem {
        is_urgent: true,
        message: format!("{} is {} on broker {one} and {} on broker {other}, so only repairs start", ours.name, ours.value, theirs.value),
        fix: "correct the broker that differs; it could delete, expose or fail to serve the records that it gets".to_owned(),
    }));
    problems.extend(survey.exclusions.iter().map(|(node, it)| excluded_broker(*node, it)));
    problems.extend(survey.awaited_directories.iter().map(|node| BalancerProblem {
        is_urgent: true,
        message: format!("a log directory of broker {node} has failed"),
        fix: "restore it, or the balancer replaces its replicas after balancer.broker.timeout.ms".to_owned(),
    }));
    problems.extend(survey.failed.first().map(|(name, reason)| BalancerProblem {
        is_urgent: true,
        message: format!("{} not moving after a failed copy: {reason}", subject(name, survey.failed.len(), ["is", "are"])),
        fix: format!("run `kastle doctor`; the balancer tries again after {LEFT_WINDOWS} windows, or after one for a repair"),
    }));
    let stalled = survey.running.iter().filter_map(|it| {
        let age_ms = u64::try_from(snapshot.wall_clock.get() - it.stored.time).ok()?;
        let expected_ms = copy_ms(it.bytes, config).saturating_mul(config.moves_per_broker * STALL_FACTOR);
        (age_ms.saturating_sub(expected_ms) > config.window.as_millis() as u64 + LEADER_ROUND_MS)
            .then_some((age_ms, it))
    });
    problems.extend(stalled.max_by_key(|(age_ms, _)| *age_ms).map(|(age_ms, it)| BalancerProblem {
        is_urgent: true,
        message: format!("the move of {} to broker {} has not completed in {}", it.name, it.stored.to, format_millis(age_ms)),
        fix: "run `kastle doctor`, and raise balancer.max.bytes.per.second if the partition's traffic has grown".to_owned(),
    }));
    let is_unused =
        |entry: &&String| !snapshot.image.topics().any(|it| BalancerConfig::matches(entry, it.name.as_str()));
    problems.extend(config.excluded_topics.iter().find(is_unused).map(|entry| BalancerProblem {
        is_urgent: false,
        message: format!(
            "the entry '{}' of balancer.excluded.topics matches no topic",
            entry.chars().take(250).collect::<String>()
        ),
        fix:
            "use a topic's name, or a prefix followed by *; regular expressions are not supported".to_owned(),
    }));
    problems
}

fn unmet_goal(survey: &Survey<'_>, unmet: &UnmetGoal) -> BalancerProblem {
    let (is_urgent, message, fix) = match unmet {
        UnmetGoal::Partitions { goal, obstacle, first, count } => {
            let subject = subject(first, *count, ["has", "have"]);
            let fault = if *goal == Goal::Repair {
                "a replica on a broker that is gone or in a failed log directory"
            } else {
                "replicas in the same rack"
            };
            let (cause, fix) = blocking_rule(*obstacle, *goal);
            (true, format!("{subject} {fault}, and {cause}"), fix)
        }
        UnmetGoal::Disk(disk) => {
            let (path, disk) = (&survey.directories.target(*disk).path, &survey.cluster.disks[*disk]);
            let (node, used) = (disk.node, disk.used_share() * 100.0);
            let (cause, fix) = full_disk_cause(survey, disk);
            (true, format!("{path} on broker {node} is {used:.0}% full, and {cause}"), fix)
        }
        UnmetGoal::MissingRack(node) => {
            let message =
                format!("replicas are not spread over the racks, because broker {node} has no rack");
            (false, message, "set broker.rack on every broker")
        }
        UnmetGoal::Uneven(nodes, figures, obstacle) => {
            let (cause, fix) = blocking_rule(*obstacle, figures.goal);
            let uneven = reason(survey, figures, *nodes, MoveKind::Replica);
            // The other rules are intended, pass by themselves or have a warning of their own.
            (*obstacle == Obstacle::MinIsr, format!("{uneven}; {cause}"), fix)
        }
    };
    BalancerProblem { is_urgent, message, fix: fix.to_owned() }
}

/// Returns the rule that blocks the moves for `goal`, and its fix.
fn blocking_rule(obstacle: Obstacle, goal: Goal) -> (&'static str, &'static str) {
    match obstacle {
        Obstacle::Excluded if goal == Goal::Repair => {
            ("the topic is excluded", "run `kastle brokers drain`, or change balancer.excluded.topics")
        }
        Obstacle::Excluded => ("the topics are excluded", "change balancer.excluded.topics"),
        Obstacle::NoSource => ("no leader with an intact log", "start the broker, and see `kastle doctor`"),
        Obstacle::OtherSettings => ("the possible targets have other settings", SAME_SETTINGS),
        Obstacle::NoBroker => {
            ("every available broker has one", "start, add or uncordon a broker, or replace the failed disk")
        }
        Obstacle::NoSpace if goal == Goal::Racks => (
            "the other racks lack the disk space",
            "check broker.rack on the fullest brokers, and add disks or brokers to their racks",
        ),
        Obstacle::NoSpace => ("no suitable broker has the disk space", MORE_SPACE),
        Obstacle::Moving => ("the partitions are being moved", "wait for those moves"),
        Obstacle::Unhealthy => ("the partitions are under-replicated or damaged", "run `kastle doctor`"),
        Obstacle::MinIsr => (
            "the partitions have fewer replicas than min.insync.replicas, so a move would stop their producers",
            "set the topics' min.insync.replicas to at most their replication factor",
        ),
        Obstacle::Racks => {
            ("a move would leave a partition in fewer racks", "give the racks equal numbers of brokers")
        }
        Obstacle::RecentlyLeft => ("the partitions moved recently", "none is needed; they move again later"),
        Obstacle::NoFollower => (
            "the second broker has no replica of these partitions",
            "run `kastle brokers balance` if it matters",
        ),
        Obstacle::NoGain => {
            ("no single move makes the loads more even", "add partitions to the largest topics if it matters")
        }
    }
}

/// Describes an exclusion. It is a note if a pause or another warning has the same cause.
fn excluded_broker(node: NodeId, exclusion: &Exclusion) -> BalancerProblem {
    let (is_urgent, cause, fix) = match exclusion {
        Exclusion::Unreported => {
            (false, "it has not reported its load".to_owned(), "if this lasts, run `kastle doctor`")
        }
        Exclusion::Setting(name) => {
            (false, format!("it differs from other brokers in {name}"), SAME_SETTINGS)
        }
        Exclusion::Degraded => (false, "it is degraded".to_owned(), "run `kastle doctor`"),
        Exclusion::FailedDirectory => {
            (false, "one of its log directories has failed".to_owned(), "run `kastle doctor`")
        }
        Exclusion::WrongAddress(error) => (
            true,
            format!("its advertised address {error}"),
            "correct advertised.listeners, or the DNS entry or proxy behind it",
        ),
        Exclusion::SharedAddress { address, other } => (
            true,
            format!("broker {other} also advertises {address}"),
            "correct advertised.listeners; each broker needs its own address",
        ),
    };
    BalancerProblem {
        is_urgent,
        message: format!("broker {node} is excluded from moves: {cause}"),
        fix: fix.to_owned(),
    }
}

/// Returns the likely reason why a disk cannot be relieved, and its fix.
fn full_disk_cause(survey: &Survey<'_>, disk: &DiskLoad) -> (String, &'static str) {
    let cluster = &survey.cluster;
    let mut mobilities = Vec::from_iter(disk.partitions.iter().map(|at| cluster.loads[*at].mobility));
    mobilities.sort_unstable();
    let commonest = mobilities.chunk_by(PartialEq::eq).max_by_key(|it| it.len()).map(|it| it[0]);
    let rack = &cluster.layout.brokers[&disk.node].rack;
    let is_alone = cluster.layout.brokers.values().filter(|it| it.rack == *rack).count() == 1;
    let (cause, fix) = match (commonest, rack) {
        (Some(Mobility::Excluded), _) => ("its topics are excluded", "change balancer.excluded.topics"),
        (Some(Mobility::NoSource | Mobility::Repair), _) => {
            ("its partitions are offline or damaged", "run `kastle doctor`")
        }
        (Some(Mobility::Local), _) => (
            "its partitions have fewer replicas than min.insync.replicas, so a copy to another broker would stop their producers",
            "set the topics' min.insync.replicas to at most their replication factor, or add a disk to this broker",
        ),
        (_, Some(rack)) if is_alone => {
            return (
                format!("no other broker is in its rack '{rack}'"),
                "correct broker.rack, or add a broker or a disk to that rack",
            );
        }
        _ => ("too few of its replicas can move", MORE_SPACE),
    };
    (cause.to_owned(), fix)
}

/// Names `count` partitions by the first, followed by the singular or the plural of a verb.
fn subject(first: &TopicPartition, count: usize, [one, several]: [&str; 2]) -> String {
    if count == 1 { format!("{first} {one}") } else { format!("{first} and {} more {several}", count - 1) }
}
