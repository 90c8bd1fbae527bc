//! Preferred leaders by their number: of each topic, then of all.
//!
//! A broker can only lead what it has. Where one that leads too much shares no partition with one that leads too little,
//! leadership is handed along a chain of brokers, and those in between lead as much as before.

use std::collections::{BTreeMap, VecDeque};

use crate::board::{Among, Board, BrokerAt, PartitionAt, Role};

/// Whose leaders may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Of {
    All,
    /// Partitions that move anyway.
    Changed,
}

/// A partition, who leads it and who shall.
type Link = (PartitionAt, (BrokerAt, BrokerAt));

/// Puts other replicas first until no broker can hand a partition to one that leads two fewer.
pub fn level(board: &mut Board<'_>, of: Of) {
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for among in board.scopes() {
            while let Some(links) = next(board, among, of) {
                links.into_iter().for_each(|(at, way)| board.exchange(at, way));
                has_changed = true;
            }
        }
    }
}

fn next(board: &Board<'_>, among: Among, of: Of) -> Option<Vec<Link>> {
    let ranked = board.ranked(Role::Leader, among);
    let count = |broker| board.count(broker, Role::Leader, among);
    let least = count(*ranked.first()?);
    // Whoever was reached in vain from a broker that leads more is of no use to one that leads less.
    let mut reached = BTreeMap::new();
    let mut busy = ranked.into_iter().rev().take_while(|&broker| least + 2 <= count(broker));
    busy.find_map(|first| chain(board, (among, of), first, &mut reached))
}

/// The shortest chain from `first` to a broker that leads at least two fewer. `reached` has the last link to each broker.
fn chain(
    board: &Board<'_>,
    (among, of): (Among, Of),
    first: BrokerAt,
    reached: &mut BTreeMap<BrokerAt, Option<Link>>,
) -> Option<Vec<Link>> {
    let count = |broker| board.count(broker, Role::Leader, among);
    let mut queue = VecDeque::from_iter(reached.insert(first, None).is_none().then_some(first));
    while let Some(from) = queue.pop_front() {
        for link @ (_, (_, to)) in links(board, (among, of), from) {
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

/// What `from` can hand to whom.
fn links(board: &Board<'_>, (among, of): (Among, Of), from: BrokerAt) -> impl Iterator<Item = Link> {
    let may_change = move |&at: &PartitionAt| {
        board.piece(at).had.leader.is_some() && (of == Of::All || board.is_changed(at))
    };
    let led = board.held(from, Role::Leader, among).filter(may_change);
    let links = led.flat_map(move |at| board.piece(at).replicas[1..].iter().map(move |&to| (at, (from, to))));
    links.filter(move |&(at, way)| {
        board.is_open(way.1) && (among != Among::All || board.keeps_topic_even(at, Role::Leader, way))
    })
}
