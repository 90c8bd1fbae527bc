//! Follows the balancer's moves to this broker: their throttle, and the moves between its log directories.

use std::collections::BTreeMap;

use metadata::{MetadataDelta, PartitionRegistration};
use model::{DirectoryId, NodeId};
use record_schemas::metadata::{BalancerMove, MoveKind};

use crate::view::{BrokerView, PartitionKey};

/// The running moves that copy a replica to one of this broker's log directories.
pub type IncomingMoves = BTreeMap<PartitionKey, BalancerMove>;

/// A change of the [`IncomingMoves`]. `relocation` is the target of a move between log directories, which the broker runs itself.
#[derive(Debug, PartialEq, Eq)]
pub enum MoveAction {
    /// Forgets a move, and cancels its relocation.
    End { key: PartitionKey, relocation: Option<DirectoryId> },
    /// Records a move, and requests its relocation.
    Start { key: PartitionKey, planned: Box<BalancerMove>, relocation: Option<DirectoryId> },
    /// Limits the copies to the configured rate plus these bytes per second, or ends the limit. A copy that is not faster
    /// than its partition's producers never catches up.
    Throttle { produce_rate: Option<u64> },
}

pub(crate) fn plan(view: BrokerView<'_>, changes: &MetadataDelta, known: &IncomingMoves) -> Vec<MoveAction> {
    let current = |key| incoming(view.partition(key)?, view.node);
    let (mut actions, mut rates) = (Vec::new(), Vec::new());
    for (&key, planned) in known {
        if current(key) == Some(planned) {
            rates.push(planned.produce_rate);
        } else {
            actions.push(MoveAction::End { key, relocation: relocation(planned) });
        }
    }
    for &key in &changes.partitions {
        if let Some(planned) = current(key).filter(|it| known.get(&key) != Some(*it)) {
            rates.push(planned.produce_rate);
            actions.push(MoveAction::Start {
                key,
                planned: Box::new(planned.clone()),
                relocation: relocation(planned),
            });
        }
    }
    if !known.is_empty() || !rates.is_empty() {
        let produce_rate = rates.into_iter().map(i64::unsigned_abs).reduce(u64::saturating_add);
        actions.push(MoveAction::Throttle { produce_rate });
    }
    actions
}

/// Returns the partition's running move if it copies a replica to `node`.
pub(crate) fn incoming(partition: &PartitionRegistration, node: NodeId) -> Option<&BalancerMove> {
    partition.running_move().filter(|it| it.to == node.get() && it.kind() != Some(MoveKind::Leader))
}

fn relocation(planned: &BalancerMove) -> Option<DirectoryId> {
    (planned.kind() == Some(MoveKind::Directory)).then_some(planned.directory)
}

#[cfg(test)]
mod tests {
    use model::PartitionIndex;
    use record_schemas::metadata::PartitionRecord;

    use super::*;
    use crate::testing::*;

    fn throttle(produce_rate: Option<u64>) -> MoveAction {
        MoveAction::Throttle { produce_rate }
    }

    #[test]
    fn moves_to_this_broker_start_and_end() {
        let (copy, local) = (|| running(MoveKind::Replica, 2, 1), || running(MoveKind::Directory, 1, 1));
        let start =
            |planned, relocation| MoveAction::Start { key: KEY, planned: Box::new(planned), relocation };
        let end = |relocation| MoveAction::End { key: KEY, relocation };
        for (known, current, expected) in [
            (None, running(MoveKind::Replica, 1, 2), vec![]),
            (None, running(MoveKind::Leader, 2, 1), vec![]),
            (None, copy(), vec![start(copy(), None), throttle(Some(100))]),
            (Some(copy()), copy(), vec![throttle(Some(100))]),
            (Some(copy()), local(), vec![end(None), start(local(), Some(DIR_B)), throttle(Some(100))]),
            (
                Some(local()),
                BalancerMove { is_running: false, ..local() },
                vec![end(Some(DIR_B)), throttle(None)],
            ),
        ] {
            let mut image = image_of(&[topic("t")]);
            let changes = replay(&mut image, &[moving(&[1, 2], current).into()]);
            let known = known.into_iter().map(|it| (KEY, it)).collect();
            assert_eq!(plan(view(&image), &changes, &known), expected);
        }
    }

    #[test]
    fn the_throttle_covers_the_producers_of_all_running_moves() {
        let copy = || running(MoveKind::Replica, 2, 1);
        let mut image = image_with(PartitionRecord { partition_id: 1, ..moving(&[1, 2], copy()) });
        let changes = replay(&mut image, &[moving(&[1, 2], copy()).into()]);
        let known = [((TOPIC, PartitionIndex::new(1)), copy())].into();
        assert_eq!(plan(view(&image), &changes, &known).pop(), Some(throttle(Some(200))));
    }
}
