//! The state of a plan while it is computed: the assignment, the loads and the disks after the moves so far.
//!
//! Every move goes through [`Planner::copy`] or [`Planner::hand_over`]. Within a plan, a replica moves at most once, and
//! so does a leadership. An exact plan has no such limit, because only its net moves run.

use std::collections::{BTreeMap, BTreeSet};

use model::is_planted;

use super::disks::DiskLoad;
use super::input::{LoadedCluster, Mobility, Policy};
use super::output::{BalancePlan, BrokerLoads, Goal, PlannedMove, Reason, Transfer, UnmetGoal};
use crate::assignment::{BrokerIdx, CountScope, PartitionIdx, ReplicaRole, WorkingAssignment};
use crate::layout::BrokerAvailability;

/// The source and the target broker of a move.
pub type BrokerPair = (BrokerIdx, BrokerIdx);

/// A plan in progress.
pub struct Planner<'a> {
    pub cluster: &'a LoadedCluster,
    pub policy: &'a Policy,
    /// Whether this is the [exact plan](super::exact) of a command.
    pub is_exact: bool,
    pub assignment: WorkingAssignment<'a>,
    /// The brokers that accept replicas, whose loads are evened out.
    pub pool: Vec<BrokerIdx>,
    /// Indexed by broker.
    pub loads: Vec<BrokerLoads>,
    pub disks: Vec<DiskLoad>,
    /// The goals of recent and of planned moves.
    pub started: BTreeSet<Goal>,
    pub unmet: Vec<UnmetGoal>,
    initial_loads: Vec<BrokerLoads>,
    /// The indexes of each broker's disks.
    disks_of: Vec<Vec<usize>>,
    /// Indexed by partition.
    mobility: Vec<Mobility>,
    has_new_leader: Vec<bool>,
    moves: Vec<PlannedMove>,
}

impl<'a> Planner<'a> {
    pub fn new(cluster: &'a LoadedCluster, policy: &'a Policy) -> Self {
        assert_eq!(cluster.loads.len(), cluster.layout.partitions.len(), "every partition has a load");
        let assignment = WorkingAssignment::new(&cluster.layout, &[]);
        let disks_of =
            |node| Vec::from_iter((0..cluster.disks.len()).filter(|at| cluster.disks[*at].node == node));
        let mut planner = Self {
            cluster,
            policy,
            is_exact: false,
            pool: assignment.available_brokers().collect(),
            assignment,
            loads: vec![BrokerLoads::default(); cluster.layout.brokers.len()],
            disks: cluster.disks.clone(),
            started: policy.started.clone(),
            unmet: Vec::new(),
            initial_loads: Vec::new(),
            disks_of: cluster.layout.brokers.keys().copied().map(disks_of).collect(),
            mobility: cluster.loads.iter().map(|load| load.mobility).collect(),
            has_new_leader: vec![false; cluster.loads.len()],
            moves: Vec::new(),
        };
        planner.assignment.partitions().for_each(|index| planner.add_loads(index, 1.0));
        planner.initial_loads = planner.loads.clone();
        planner
    }

    pub fn finish(self) -> BalancePlan {
        let loads = self.initial_loads.into_iter().zip(self.loads).map(Into::into);
        let loads: BTreeMap<_, _> = self.cluster.layout.brokers.keys().copied().zip(loads).collect();
        BalancePlan { moves: self.moves, loads, disks: self.disks, unmet: self.unmet }
    }

    /// Whether a broker with replicas is down, and is not considered gone yet.
    pub fn awaits_broker(&self) -> bool {
        self.cluster.layout.brokers.iter().zip(&self.loads).any(|((node, broker), loads)| {
            broker.state == BrokerAvailability::Down
                && !self.cluster.gone.contains(node)
                && loads.get(Goal::Replicas) > 0.0
        })
    }

    pub fn move_count(&self) -> usize {
        self.moves.len()
    }

    pub fn mobility(&self, index: PartitionIdx) -> Mobility {
        self.mobility[index.0]
    }

    pub fn bytes(&self, index: PartitionIdx) -> u64 {
        self.assignment.partition(index).original.bytes
    }

    pub fn leader(&self, index: PartitionIdx) -> BrokerIdx {
        self.assignment.partition(index).replicas[0]
    }

    /// Returns the load that moves if `from` gives up `role`.
    pub fn moved_load(&self, index: PartitionIdx, role: ReplicaRole, from: BrokerIdx) -> BrokerLoads {
        let replica = self.replica_load(index, self.leader(index) == from);
        match role {
            ReplicaRole::Replica => replica,
            ReplicaRole::Leader => replica.plus(-1.0, &self.replica_load(index, false)),
        }
    }

    /// Returns the disk of `broker` with the most room, if the partition fits there below the share `limit`.
    pub fn disk_for(&self, index: PartitionIdx, broker: BrokerIdx, limit: f64) -> Option<usize> {
        // Only a more important goal may erase what a user could still restore.
        let evicts_trash = limit > self.policy.disk_comfortable();
        let open = self.disks_of[broker.0].iter().copied().filter(|&at| self.disks[at].accepts_replicas);
        let rooms = open.map(|at| (at, self.disks[at].room(limit, evicts_trash)));
        let (disk, room) = rooms.max_by(|one, other| one.1.total_cmp(&other.1))?;
        (room >= self.bytes(index) as f64).then_some(disk)
    }

    /// Whether the replica may go to another broker for a goal that is less important than the racks.
    pub fn may_copy(&self, index: PartitionIdx, pair @ (from, to): BrokerPair) -> bool {
        if self.is_exact {
            return self.assignment.can_move(index, pair);
        }
        let (planned, target) = (self.assignment.partition(index), self.assignment.node(to));
        (self.assignment.can_move(index, pair)
            || is_planted!(MoveIgnoresRacks) && !planned.replicas.contains(&to))
            && self.is_original(index, from)
            && !self.is_original(index, to)
            && !self.cluster.loads[index.0].left.contains(&target)
    }

    /// Whether the broker had a replica before the plan.
    pub fn is_original(&self, index: PartitionIdx, broker: BrokerIdx) -> bool {
        self.assignment.partition(index).original.replicas.contains(&self.assignment.node(broker))
    }

    /// Whether `from` may pass the leadership to `to`.
    pub fn may_hand_over(&self, index: PartitionIdx, (from, to): BrokerPair) -> bool {
        let replicas = &self.assignment.partition(index).replicas;
        replicas[0] == from
            && replicas.contains(&to)
            && self.mobility(index) == Mobility::Free
            && !self.has_new_leader[index.0]
    }

    /// Returns the broker with a `disk` that should get the replica of `from`: the one with the best rack, and then the least
    /// loaded one. Other brokers than `from` have no replica yet.
    pub fn best_target(
        &self,
        index: PartitionIdx,
        from: BrokerIdx,
        disk: impl Fn(BrokerIdx) -> Option<usize>,
    ) -> Option<(BrokerIdx, usize)> {
        self.best_target_among(&self.pool, index, from, disk)
    }

    /// Like [`Self::best_target`], for other `brokers` than the pool.
    pub fn best_target_among(
        &self,
        brokers: &[BrokerIdx],
        index: PartitionIdx,
        from: BrokerIdx,
        disk: impl Fn(BrokerIdx) -> Option<usize>,
    ) -> Option<(BrokerIdx, usize)> {
        let (assignment, planned) = (&self.assignment, self.assignment.partition(index));
        let free = brokers.iter().copied().filter(|broker| !planned.replicas.contains(broker));
        free.filter_map(|broker| Some((broker, disk(broker)?))).min_by_key(|&(broker, _)| {
            (
                assignment.replicas_in_rack(index, broker, Some(from)),
                self.disk_for(index, broker, self.policy.disk_comfortable()).is_none(),
                self.cluster.loads[index.0].left.contains(&assignment.node(broker)),
                assignment.load_key(broker, ReplicaRole::Replica, CountScope::Topic(planned.topic)),
            )
        })
    }

    /// Plans to copy the replica of `from` to `disk` of `to`, which may be the same broker.
    pub fn copy(&mut self, index: PartitionIdx, pair @ (from, to): BrokerPair, disk: usize, reason: Reason) {
        let bytes = self.bytes(index);
        let is_source = |at: &&usize| self.disks[**at].partitions.binary_search(&index.0).is_ok();
        if let Some(&source) = self.disks_of[from.0].iter().find(is_source) {
            self.disks[source].leaving += bytes;
        }
        self.disks[disk].arriving += bytes;
        self.push(index, pair, Transfer::Replica { disk, bytes }, reason);
        if from == to {
            self.mobility[index.0] = Mobility::Moving;
            return;
        }
        self.add_loads(index, -1.0);
        // The leader of a partition whose preferred replica is down becomes the preferred one.
        let planned = self.assignment.partition(index);
        let is_leading = |it: &&BrokerIdx| Some(self.assignment.node(**it)) == planned.original.leader;
        let leader =
            planned.replicas.iter().find(is_leading).copied().filter(|_| planned.replicas[0] == from);
        assert!(
            self.assignment.accepts_replicas(to) || reason.goal == Goal::Repair,
            "the target accepts no replicas"
        );
        let replicas = planned.replicas.iter().map(|&it| if it == from { to } else { it }).collect();
        self.assignment.set_replicas(index, replicas);
        if let Some(leader) = leader.filter(|&it| it != from && self.assignment.accepts_replicas(it)) {
            self.assignment.replace_replica(index, (to, leader));
        }
        self.add_loads(index, 1.0);
    }

    /// Plans to make `to` the preferred leader.
    pub fn hand_over(&mut self, index: PartitionIdx, pair: BrokerPair, reason: Reason) {
        assert!(self.may_hand_over(index, pair), "the leadership cannot move");
        self.has_new_leader[index.0] = true;
        self.push(index, pair, Transfer::Leadership, reason);
        self.add_loads(index, -1.0);
        self.assignment.replace_replica(index, pair);
        self.add_loads(index, 1.0);
    }

    fn push(&mut self, index: PartitionIdx, (from, to): BrokerPair, transfer: Transfer, reason: Reason) {
        self.started.insert(reason.goal);
        self.moves.push(PlannedMove {
            partition: self.assignment.partition(index).name.clone(),
            from: self.assignment.node(from),
            to: self.assignment.node(to),
            transfer,
            produce_rate: self.cluster.loads[index.0].produce_rate,
            reason,
        });
    }

    fn replica_load(&self, index: PartitionIdx, is_leader: bool) -> BrokerLoads {
        let load = &self.cluster.loads[index.0];
        BrokerLoads::of_replica(self.bytes(index), (load.produce_rate, load.fetch_rate), is_leader)
    }

    /// Adds `factor` times the partition's load to each of its brokers.
    fn add_loads(&mut self, index: PartitionIdx, factor: f64) {
        for (position, broker) in self.assignment.partition(index).replicas.iter().enumerate() {
            self.loads[broker.0] =
                self.loads[broker.0].plus(factor, &self.replica_load(index, position == 0));
        }
    }
}
