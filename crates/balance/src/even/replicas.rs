//! Replicas by their number: over racks, and over brokers.

use std::collections::BTreeSet;

use crate::board::{Among, Board, BrokerAt, PartitionAt, Role};

/// Of so many replicas that could go the best one is taken: enough to choose a size, and no search of a whole broker for
/// each step.
const CHOICE_MAX: usize = 64;

/// From whom to whom.
type Way = (BrokerAt, BrokerAt);

/// Takes replicas to racks in which their partition has fewer. Says how many.
pub fn spread_over_racks(board: &mut Board<'_>) -> usize {
    let mut steps = 0;
    for at in board.partitions() {
        while let Some(way) = out_of_crowd(board, at) {
            board.exchange(at, way);
            steps += 1;
        }
    }
    steps
}

fn out_of_crowd(board: &Board<'_>, at: PartitionAt) -> Option<Way> {
    let piece = board.piece(at);
    let burden = |broker| board.burden(broker, Role::Replica, Among::Topic(piece.topic));
    let open = piece.replicas.iter().copied().filter(|&broker| board.is_open(broker));
    let (crowd, _, from) = open.map(|it| (board.crowd(at, it, Some(it)), burden(it), it)).max()?;
    let to = board.best_place(at, Some(from))?;
    (board.can_move(at, (from, to)) && board.crowd(at, to, Some(from)) < crowd).then_some((from, to))
}

/// Takes replicas from brokers that have at least two more of `among` than another. Says how many.
pub fn level(board: &mut Board<'_>, among: Among) -> usize {
    let (mut steps, mut barred) = (0, BTreeSet::new());
    while let Some((at, way)) = next(board, among, &mut barred) {
        board.exchange(at, way);
        steps += 1;
    }
    steps
}

/// From who has most to who has least. Ways on which nothing can go, most often for their racks, are `barred` from then on.
fn next(board: &Board<'_>, among: Among, barred: &mut BTreeSet<Way>) -> Option<(PartitionAt, Way)> {
    let ranked = board.ranked(Role::Replica, among);
    let count = |broker| board.count(broker, Role::Replica, among);
    for &from in ranked.iter().rev() {
        for &to in ranked.iter().take_while(|&&to| count(to) + 2 <= count(from)) {
            if !barred.contains(&(from, to))
                && let Some(at) = choose(board, among, (from, to))
            {
                return Some((at, (from, to)));
            }
            barred.insert((from, to));
        }
    }
    None
}

/// A replica that is copied anyway, else the one whose size has the two brokers' bytes meet when their numbers do.
fn choose(board: &Board<'_>, among: Among, way @ (from, to): Way) -> Option<PartitionAt> {
    let count = |broker| board.count(broker, Role::Replica, Among::All) as u64;
    let wanted =
        board.bytes(from).saturating_sub(board.bytes(to)) / count(from).saturating_sub(count(to)).max(2);
    let can_go =
        |&at: &PartitionAt| board.keeps_topic_even(at, Role::Replica, way) && board.can_move(at, way);
    board.held(from, Role::Replica, among).filter(can_go).take(CHOICE_MAX).min_by_key(|&at| {
        let had = board.piece(at).had;
        (had.replicas.contains(&board.node(from)), had.bytes.abs_diff(wanted))
    })
}
