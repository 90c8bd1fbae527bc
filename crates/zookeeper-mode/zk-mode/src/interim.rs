//! One term of the interim controller: the leader changes that it owes to brokers that came, left or restarted.
//!
//! A step stays queued until its records are written. Each is decided on the current image and changes nothing that is
//! already right, so a step can be repeated after a partial write, and the next controller can start from scratch.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use controller::ControllerView;
use controller::fence::{BrokerEvent, TopicElectionConfig, update_partitions};
use controller::partition_change::PartitionChangeBuilder;
use model::{BrokerEpoch, IncarnationId, NodeId};
use record_schemas::metadata::MetadataRecord;

use crate::mirror::Mirror;

/// The pending work of the interim controller.
#[derive(Debug)]
pub struct InterimTerm {
    /// The registrations for which steps were queued.
    brokers: BTreeMap<NodeId, BrokerEpoch>,
    /// The latest process of each broker that asked to be admitted.
    admitted: BTreeMap<NodeId, IncarnationId>,
    steps: VecDeque<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Removes a broker from all ISRs, and moves its leaderships.
    Deactivate(NodeId),
    /// Elects a broker for the offline partitions that it can lead.
    Activate(NodeId),
    /// Completes the reassignments whose new replicas are in sync.
    CompleteReassignments,
}

impl InterimTerm {
    /// Starts a term with the work that the previous controller may have left.
    pub fn new(mirror: &Mirror) -> Self {
        let brokers = registrations(mirror);
        let missing: BTreeSet<NodeId> = &mirror.replica_brokers() - &brokers.keys().copied().collect();
        let steps =
            missing.into_iter().map(Step::Deactivate).chain(brokers.keys().copied().map(Step::Activate));
        let steps = steps.chain([Step::CompleteReassignments]).collect();
        Self { brokers, admitted: BTreeMap::new(), steps }
    }

    /// Queues the steps for registrations that changed. A new epoch is a failure followed by a start.
    pub fn observe_brokers(&mut self, mirror: &Mirror) {
        let before = std::mem::replace(&mut self.brokers, registrations(mirror));
        let failed = before.iter().filter(|(id, epoch)| self.brokers.get(id) != Some(epoch));
        self.steps.extend(failed.map(|(id, _)| Step::Deactivate(*id)));
        let started = self.brokers.iter().filter(|(id, epoch)| before.get(id) != Some(epoch));
        self.steps.extend(started.map(|(id, _)| Step::Activate(*id)));
    }

    /// Queues the steps after which a new process may start its replicas. The broker may have restarted while no
    /// controller was watching, and must not continue in the leader epochs and ISRs of its previous process.
    pub fn admit(&mut self, broker: NodeId, incarnation: IncarnationId) {
        if self.admitted.insert(broker, incarnation) != Some(incarnation) {
            self.steps.extend([Step::Deactivate(broker), Step::Activate(broker)]);
        }
    }

    /// Queues the step of a controlled shutdown.
    pub fn shut_down(&mut self, broker: NodeId) {
        if !self.steps.contains(&Step::Deactivate(broker)) {
            self.steps.push_back(Step::Deactivate(broker));
        }
    }

    /// Whether no step is queued.
    pub fn is_idle(&self) -> bool {
        self.steps.is_empty()
    }

    /// Decides the next step, if there is one.
    pub fn decide_step(&self, view: &ControllerView<'_>) -> Option<Vec<MetadataRecord>> {
        let mut records = Vec::new();
        match *self.steps.front()? {
            Step::Deactivate(node) => {
                update_partitions(view, BrokerEvent::Deactivated(node), view.in_sync_on(node), &mut records);
            }
            Step::Activate(node) => records = controller::resume(view, node).records,
            Step::CompleteReassignments => {
                for (topic, index, partition) in view.partitions().filter(|(_, _, it)| it.is_reassigning()) {
                    let rules = TopicElectionConfig::for_topic(view, topic).for_partition(partition);
                    let change = PartitionChangeBuilder::new(partition, rules);
                    let can_lead = |node, dir| view.can_lead(node, dir);
                    let record = change.build((topic.id, index), can_lead, |node| view.default_dir(node));
                    records.extend(record.map(MetadataRecord::from));
                }
            }
        }
        Some(records)
    }

    /// Removes the step whose records were written.
    pub fn complete_step(&mut self) {
        assert!(self.steps.pop_front().is_some(), "only a decided step is completed");
    }
}

fn registrations(mirror: &Mirror) -> BTreeMap<NodeId, BrokerEpoch> {
    mirror.brokers().iter().map(|(id, broker)| (*id, broker.epoch)).collect()
}
