//! The last step of a command's plan: equalizes the counts of preferred leaders, first per topic and then overall.
//!
//! A broker can lead only partitions that it replicates. If an overloaded broker shares no partition with an
//! underloaded one, leadership is passed along a chain of brokers, which leaves the counts of those in
//! between unchanged.

use std::collections::{BTreeMap, VecDeque};

use crate::assignment::{BrokerIdx, CountScope, PartitionIdx, ReplicaRole, WorkingAssignment};

/// The partitions whose preferred leader may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderScope {
    All,
    /// Only partitions that the plan already changes.
    Changed,
}

/// A partition with its current and its new preferred leader.
type LeaderTransfer = (PartitionIdx, (BrokerIdx, BrokerIdx));

/// Reorders replicas until no broker can pass a leadership to one that leads at least two fewer partitions.
pub fn balance(assignment: &mut WorkingAssignment<'_>, leader_scope: LeaderScope) {
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for scope in assignment.scopes() {
            while let Some(links) = next_chain(assignment, scope, leader_scope) {
                links.into_iter().for_each(|(index, transfer)| assignment.replace_replica(index, transfer));
                has_changed = true;
            }
        }
    }
}

fn next_chain(
    assignment: &WorkingAssignment<'_>,
    scope: CountScope,
    leader_scope: LeaderScope,
) -> Option<Vec<LeaderTransfer>> {
    let ranked = assignment.ranked(ReplicaRole::Leader, scope);
    let count = |broker| assignment.count(broker, ReplicaRole::Leader, scope);
    let min = count(*ranked.first()?);
    // A broker that was already searched from a busier broker cannot help a less busy one.
    let mut reached = BTreeMap::new();
    let mut busy = ranked.into_iter().rev().take_while(|&broker| min + 2 <= count(broker));
    busy.find_map(|first| chain(assignment, (scope, leader_scope), first, &mut reached))
}

/// Finds the shortest chain from `first` to a broker that leads at least two fewer partitions. `reached`
/// holds the link by which each broker was reached.
fn chain(
    assignment: &WorkingAssignment<'_>,
    (scope, leader_scope): (CountScope, LeaderScope),
    first: BrokerIdx,
    reached: &mut BTreeMap<BrokerIdx, Option<LeaderTransfer>>,
) -> Option<Vec<LeaderTransfer>> {
    let count = |broker| assignment.count(broker, ReplicaRole::Leader, scope);
    let mut queue = VecDeque::from_iter(reached.insert(first, None).is_none().then_some(first));
    while let Some(from) = queue.pop_front() {
        for link @ (_, (_, to)) in links(assignment, (scope, leader_scope), from) {
            if reached.contains_key(&to) {
                continue;
            }
            if count(to) + 2 <= count(first) {
                return Some(std::iter::successors(Some(link), |(_, (from, _))| reached[from]).collect());
            }
            reached.insert(to, Some(link));
            queue.push_back(to);
        }
    }
    None
}

/// Returns the leadership transfers that `from` can make.
fn links(
    assignment: &WorkingAssignment<'_>,
    (scope, leader_scope): (CountScope, LeaderScope),
    from: BrokerIdx,
) -> impl Iterator<Item = LeaderTransfer> {
    let may_change = move |&index: &PartitionIdx| {
        assignment.partition(index).original.leader.is_some()
            && (leader_scope == LeaderScope::All || assignment.is_changed(index))
    };
    let led = assignment.partitions_of(from, ReplicaRole::Leader, scope).filter(may_change);
    let links = led.flat_map(move |index| {
        assignment.partition(index).replicas[1..].iter().map(move |&to| (index, (from, to)))
    });
    links.filter(move |&(index, transfer)| {
        assignment.accepts_replicas(transfer.1)
            && (scope != CountScope::All
                || assignment.keeps_topic_balanced(index, ReplicaRole::Leader, transfer))
    })
}
