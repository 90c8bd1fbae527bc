//! Evens out the loads of the brokers, one load at a time, from the highest broker to the lowest.
//!
//! Each move lowers the total [penalty](Bands::penalty) over all loads, so the search ends. Of the candidates, it takes the
//! one whose loads have the same proportions as the differences between the two brokers. A new broker thus gets its share of
//! all loads from the same bytes, and a lack of replicas alone is made up with small ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::bands::{Band, Bands};
use super::input::Mobility;
use super::output::{BrokerLoads, Goal, Obstacle, Reason, UnmetGoal};
use super::planner::{BrokerPair, Planner};
use super::topics::TopicCaps;
use crate::assignment::{BrokerIdx, CountScope, PartitionIdx, ReplicaRole};

/// The number of candidates that are compared at a time.
const CANDIDATES_MAX: usize = 32;
/// The number of replicas that are examined for one pair of brokers, at least.
const SCANNED_MIN: usize = 256;
/// The number of targets over which all replicas of a source are examined.
const TARGETS_PER_SCAN: usize = 8;
/// A move takes at most this share of the difference between two brokers. A larger one would mostly exchange their roles.
const GAP_SHARE_MAX: f64 = 2.0 / 3.0;
/// A move takes at least this share of the difference, or a tenth of the average per replica.
const GAP_SHARE_MIN: f64 = 0.01;
/// The least decrease of the penalty that is not a rounding error.
const GAIN_MIN: f64 = 1e-9;

/// The search for the moves that even out one load.
struct Search<'p, 'a> {
    planner: &'p mut Planner<'a>,
    goal: Goal,
    role: ReplicaRole,
    bands: Bands,
    caps: TopicCaps,
    /// The partitions of a source with the loads that would move, in the order in which they are examined. The second
    /// broker is the follower that could lead them, or the source again.
    candidates: BTreeMap<BrokerPair, VecDeque<(PartitionIdx, BrokerLoads)>>,
    is_listed: Vec<bool>,
    /// The pairs without a move, and the sources without any.
    blocked: BTreeSet<BrokerPair>,
    exhausted: Vec<bool>,
    /// The sources with the racks to which none of their replicas may go.
    closed_racks: BTreeSet<BrokerPair>,
}

/// Evens out the loads that `role` carries. Returns the number of moves.
pub fn even_out(planner: &mut Planner<'_>, role: ReplicaRole) -> usize {
    let goals = if role == ReplicaRole::Replica { &Goal::LOADS[..3] } else { &Goal::LOADS[3..] };
    goals.iter().map(|&goal| Search::new(planner, goal, role).run()).sum()
}

/// Evens out the fetch traffic by copying leaders, where their followers are on equally busy brokers or do not exist.
pub fn copy_fetched_leaders(planner: &mut Planner<'_>) -> usize {
    Search::new(planner, Goal::Fetch, ReplicaRole::Replica).run()
}

/// Records the loads that are still outside of their wide bands.
pub fn report_uneven(planner: &mut Planner<'_>) {
    for (goal, band) in Goal::LOADS.into_iter().zip(Bands::new(planner).wide) {
        let load = |broker: BrokerIdx| planner.loads[broker.0].get(goal);
        let mut ranked = planner.pool.clone();
        ranked.sort_by(|&one, &other| load(one).total_cmp(&load(other)));
        if let [lowest, .., highest] = ranked[..]
            && band.calls_for_move(load(highest), load(lowest))
        {
            let reason =
                Reason { goal, source: load(highest), target: load(lowest), reference: band.average };
            let obstacle = commonest_obstacle(planner, goal, (highest, lowest));
            let nodes = [highest, lowest].map(|it| planner.assignment.node(it));
            planner.unmet.push(UnmetGoal::Uneven(nodes, reason, obstacle));
        }
    }
}

/// Returns the rule that keeps the largest part of a load from moving between two brokers.
fn commonest_obstacle(planner: &Planner<'_>, goal: Goal, pair @ (from, to): BrokerPair) -> Obstacle {
    let role = if Goal::LOADS[..3].contains(&goal) { ReplicaRole::Replica } else { ReplicaRole::Leader };
    let (assignment, limit) = (&planner.assignment, planner.policy.disk_comfortable());
    let mut blocked: BTreeMap<Obstacle, f64> = BTreeMap::new();
    for index in assignment.partitions_of(from, role, CountScope::All) {
        let is_shared = assignment.partition(index).replicas.contains(&to);
        let obstacle = match planner.mobility(index) {
            // It adds the same load to both brokers.
            _ if is_shared && role == ReplicaRole::Replica => continue,
            Mobility::Moving => Obstacle::Moving,
            Mobility::Excluded => Obstacle::Excluded,
            Mobility::NoSource => Obstacle::NoSource,
            Mobility::OtherSettings => Obstacle::OtherSettings,
            Mobility::Repair | Mobility::Relief => Obstacle::Unhealthy,
            Mobility::Local => Obstacle::MinIsr,
            Mobility::Free if is_shared => Obstacle::NoGain,
            Mobility::Free if role == ReplicaRole::Leader => Obstacle::NoFollower,
            Mobility::Free if !assignment.can_move(index, pair) => Obstacle::Racks,
            Mobility::Free if !planner.may_copy(index, pair) => Obstacle::RecentlyLeft,
            Mobility::Free if planner.disk_for(index, to, limit).is_none() => Obstacle::NoSpace,
            Mobility::Free => Obstacle::NoGain,
        };
        *blocked.entry(obstacle).or_default() += planner.moved_load(index, role, from).get(goal);
    }
    blocked.into_iter().max_by(|one, other| one.1.total_cmp(&other.1)).map_or(Obstacle::NoGain, |it| it.0)
}

impl<'p, 'a> Search<'p, 'a> {
    fn new(planner: &'p mut Planner<'a>, goal: Goal, role: ReplicaRole) -> Self {
        let (bands, brokers) = (Bands::new(planner), planner.loads.len());
        Self {
            caps: TopicCaps::new(planner, &bands.narrow),
            planner,
            goal,
            role,
            bands,
            candidates: BTreeMap::new(),
            is_listed: vec![false; brokers],
            blocked: BTreeSet::new(),
            exhausted: vec![false; brokers],
            closed_racks: BTreeSet::new(),
        }
    }

    fn run(mut self) -> usize {
        let (mut ranked, mut moves) = (self.planner.pool.clone(), 0);
        loop {
            ranked.sort_by(|&one, &other| self.load(one).total_cmp(&self.load(other)));
            let Some((index, pair @ (from, to))) = self.next_move(&ranked) else { return moves };
            let reference = self.band().average;
            let reason =
                Reason { goal: self.goal, source: self.load(from), target: self.load(to), reference };
            match self.role {
                ReplicaRole::Leader => self.planner.hand_over(index, pair, reason),
                ReplicaRole::Replica => {
                    let disk = self.planner.disk_for(index, to, self.planner.policy.disk_comfortable());
                    self.planner.copy(index, pair, disk.expect("the candidate fits"), reason);
                }
            }
            moves += 1;
        }
    }

    fn load(&self, broker: BrokerIdx) -> f64 {
        self.planner.loads[broker.0].get(self.goal)
    }

    /// Returns the band that applies now. Copies for a leader's load are costly, so they never continue.
    fn band(&self) -> Band {
        let is_costly = self.role == ReplicaRole::Replica && self.goal == Goal::Fetch;
        let is_started = self.planner.started.contains(&self.goal) && !is_costly;
        (if is_started { &self.bands.narrow } else { &self.bands.wide })[self.goal.dimension()]
    }

    fn next_move(&mut self, ranked: &[BrokerIdx]) -> Option<(PartitionIdx, BrokerPair)> {
        let band = self.band();
        for &from in ranked.iter().rev() {
            for &to in ranked {
                if self.exhausted[from.0] || !band.calls_for_move(self.load(from), self.load(to)) {
                    break;
                }
                let rack = self.planner.assignment.rack(to);
                if !self.blocked.contains(&(from, to)) && !self.closed_racks.contains(&(from, rack)) {
                    if let Some(index) = self.choose((from, to)) {
                        return Some((index, (from, to)));
                    }
                    self.block((from, to));
                }
            }
            self.exhausted[from.0] = true;
        }
        None
    }

    /// Skips a pair from now on. With racks of different sizes, most pairs have no move, so those are ruled out by the rack.
    fn block(&mut self, (from, to): BrokerPair) {
        self.blocked.insert((from, to));
        let assignment = &self.planner.assignment;
        let fits_rack = |index| {
            assignment.replicas_in_rack(index, to, Some(from))
                <= assignment.replicas_in_rack(index, from, Some(from))
        };
        if self.role == ReplicaRole::Replica
            && !assignment.partitions_of(from, self.role, CountScope::All).any(fits_rack)
        {
            self.closed_racks.insert((from, assignment.rack(to)));
        }
    }

    /// Returns the best acceptable one of the next few candidates. It prefers one that spreads its topic.
    fn choose(&mut self, pair @ (from, to): BrokerPair) -> Option<PartitionIdx> {
        if !std::mem::replace(&mut self.is_listed[from.0], true) {
            self.list_candidates(from);
        }
        let key = (from, if self.role == ReplicaRole::Leader { to } else { from });
        let mut queue = std::mem::take(self.candidates.get_mut(&key)?);
        let share = SCANNED_MIN + queue.len() * TARGETS_PER_SCAN / self.planner.pool.len();
        let mut unscanned = if self.planner.is_exact { queue.len() } else { queue.len().min(share) };
        let mut chosen = None;
        while chosen.is_none() && unscanned > 0 {
            let count = unscanned.min(CANDIDATES_MAX);
            let worthwhile =
                queue.range(..count).enumerate().filter(|(_, (_, moved))| self.is_worthwhile(moved, pair));
            let mut ranked = Vec::from_iter(
                worthwhile.map(|(at, (index, moved))| (self.alignment(moved, pair), at, *index)),
            );
            ranked.sort_by(|one, other| other.0.total_cmp(&one.0));
            let mut allowed = ranked.iter().filter(|(.., index)| self.is_allowed(*index, pair)).peekable();
            let best = allowed.peek().copied();
            let spreads = allowed
                .find(|(.., index)| self.planner.assignment.keeps_topic_balanced(*index, self.role, pair));
            chosen = spreads.or(best).and_then(|&(_, at, _)| queue.remove(at)).map(|(index, _)| index);
            queue.rotate_left(count - usize::from(chosen.is_some()));
            unscanned -= count;
        }
        self.candidates.insert(key, queue);
        chosen
    }

    fn list_candidates(&mut self, from: BrokerIdx) {
        let planner = &*self.planner;
        let partitions = planner.assignment.partitions_of(from, self.role, CountScope::All);
        for index in partitions.filter(|&index| planner.mobility(index) == Mobility::Free) {
            let keys = match self.role {
                ReplicaRole::Leader => &planner.assignment.partition(index).replicas[1..],
                ReplicaRole::Replica => &[from],
            };
            for &key in keys {
                let moved = planner.moved_load(index, self.role, from);
                self.candidates.entry((from, key)).or_default().push_back((index, moved));
            }
        }
    }

    /// Whether moving this load narrows the gap enough, and lowers the penalty.
    fn is_worthwhile(&self, moved: &BrokerLoads, (from, to): BrokerPair) -> bool {
        let (amount, gap) = (moved.get(self.goal), self.load(from) - self.load(to));
        let per_replica = self.band().average / self.bands.wide[Goal::Replicas.dimension()].average;
        let gain = |broker: BrokerIdx, factor| {
            let loads = &self.planner.loads[broker.0];
            self.bands.penalty(loads) - self.bands.penalty(&loads.plus(factor, moved))
        };
        ((gap * GAP_SHARE_MIN).min(per_replica / 10.0)..=gap * GAP_SHARE_MAX).contains(&amount)
            && gain(from, -1.0) + gain(to, 1.0) > GAIN_MIN
    }

    /// Whether the move keeps the more important goals.
    fn is_allowed(&self, index: PartitionIdx, pair: BrokerPair) -> bool {
        let planner = &*self.planner;
        let is_possible = match self.role {
            ReplicaRole::Leader => planner.may_hand_over(index, pair),
            ReplicaRole::Replica => {
                planner.may_copy(index, pair)
                    && planner.disk_for(index, pair.1, planner.policy.disk_comfortable()).is_some()
            }
        };
        is_possible && self.caps.allow(planner, index, self.role, pair)
    }

    /// Returns the projection of the differences between two brokers onto `moved`, with each load relative to its average.
    fn alignment(&self, moved: &BrokerLoads, (from, to): BrokerPair) -> f64 {
        let gaps = self.planner.loads[from.0].plus(-1.0, &self.planner.loads[to.0]);
        let (mut product, mut square) = (0.0, 0.0);
        for (at, band) in self.bands.wide.iter().enumerate().filter(|(_, band)| band.average > 0.0) {
            let amount = moved.0[at] / band.average;
            product += amount * gaps.0[at] / band.average;
            square += amount * amount;
        }
        product / square.sqrt()
    }
}
