//! Decides from the threads' load which connections should migrate.

/// The utilization at which a thread counts as busy. Below it, connections need not be spread.
const BUSY: f64 = 0.5;
/// The utilization at which a thread counts as saturated; it no longer reflects additional work.
const FULL: f64 = 0.8;
/// The total utilization below which one thread is better, because no data crosses threads. It is well below
/// [`BUSY`], so that consolidated connections are not spread again.
const QUIET: f64 = 0.3;
/// The minimum difference in utilization that justifies a migration.
const GAP: f64 = 0.3;

/// The connection count above which connections stay spread: one small request from each keeps a thread busy
/// for a whole sample window.
const MANY_CONNECTIONS: usize = 256;

/// A thread's load in the last window.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct ThreadLoad {
    /// The utilization, from 0 to 1.
    pub(super) utilization: f64,
    /// The number of active connections.
    pub(super) active: usize,
}

/// A migration of `count` connections from one thread to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ThreadMove {
    pub(super) from: u16,
    pub(super) to: u16,
    pub(super) count: u32,
}

impl ThreadMove {
    /// Encodes the migration as one number, which is 0 only if nothing is left to move.
    pub(super) fn pack(self) -> u64 {
        if self.count == 0 {
            0
        } else {
            u64::from(self.count) << 32 | u64::from(self.from) << 16 | u64::from(self.to)
        }
    }

    /// Decodes the result of [`ThreadMove::pack`].
    pub(super) fn unpack(packed: u64) -> Self {
        Self { from: (packed >> 16) as u16, to: packed as u16, count: (packed >> 32) as u32 }
    }
}

/// Returns the thread for a new connection, given each thread's connection count: the first or, with many
/// connections, the one with the fewest.
pub(super) fn initial_thread(assigned: &[usize]) -> usize {
    let emptiest = assigned.iter().enumerate().min_by_key(|(_, assigned)| **assigned);
    emptiest.filter(|_| has_many_connections(assigned)).map_or(0, |(thread, _)| thread)
}

/// Plans a migration: to the first thread under low load, unless there are many connections; otherwise from
/// the busiest thread to the least busy one.
pub(super) fn plan_move(loads: &[ThreadLoad], assigned: &[usize]) -> Option<ThreadMove> {
    let all: f64 = loads.iter().map(|load| load.utilization).sum();
    match all < QUIET {
        true if has_many_connections(assigned) => None,
        true => consolidate(loads),
        false => spread(loads),
    }
}

fn has_many_connections(assigned: &[usize]) -> bool {
    assigned.iter().sum::<usize>() > MANY_CONNECTIONS
}

/// Moves the connections of the next active thread to the first thread.
fn consolidate(loads: &[ThreadLoad]) -> Option<ThreadMove> {
    let (from, load) = loads.iter().enumerate().skip(1).find(|(_, load)| load.active > 0)?;
    Some(ThreadMove { from: u16::try_from(from).ok()?, to: 0, count: u32::try_from(load.active).ok()? })
}

/// Moves connections off the busiest thread if that helps. A single connection gains nothing by moving.
fn spread(loads: &[ThreadLoad]) -> Option<ThreadMove> {
    // Saturated threads are compared by their number of active connections.
    let by_work = |one: &(usize, &ThreadLoad), other: &(usize, &ThreadLoad)| {
        let (one, other) = (one.1, other.1);
        one.utilization.min(FULL).total_cmp(&other.utilization.min(FULL)).then(one.active.cmp(&other.active))
    };
    let (from, busiest) = loads.iter().enumerate().max_by(by_work)?;
    let (to, idlest) = loads.iter().enumerate().min_by(by_work)?;
    let gap = busiest.utilization - idlest.utilization;
    // Move in steps, because the effect on the target shows only in the next window.
    let step = if idlest.utilization >= FULL {
        let more = busiest.active - idlest.active;
        (more >= 2).then_some(more / 4)?
    } else {
        let is_worth_it = busiest.utilization >= BUSY && gap >= GAP && busiest.active >= 2;
        is_worth_it.then_some((busiest.active as f64 * gap / 4.0) as usize)?
    };
    let count = step.clamp(1, busiest.active - 1);
    Some(ThreadMove {
        from: u16::try_from(from).ok()?,
        to: u16::try_from(to).ok()?,
        count: u32::try_from(count).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::{MANY_CONNECTIONS, ThreadLoad, ThreadMove, initial_thread, plan_move};

    #[track_caller]
    fn check(loads: &[(f64, usize)], expected: Option<(u16, u16, u32)>) {
        let loads: Vec<ThreadLoad> =
            loads.iter().map(|&(utilization, active)| ThreadLoad { utilization, active }).collect();
        let expected = expected.map(|(from, to, count)| ThreadMove { from, to, count });
        assert_eq!(plan_move(&loads, &[loads.len()]), expected, "{loads:?}");
    }

    #[test]
    fn many_connections_start_spread_and_are_not_consolidated() {
        assert_eq!(
            [
                initial_thread(&[]),
                initial_thread(&[MANY_CONNECTIONS, 0]),
                initial_thread(&[MANY_CONNECTIONS + 1, 0]),
                initial_thread(&[300, 301])
            ],
            [0, 0, 1, 0]
        );
        let quiet = [ThreadLoad { utilization: 0.1, active: 3 }, ThreadLoad { utilization: 0.1, active: 2 }];
        assert_eq!(
            plan_move(&quiet, &[MANY_CONNECTIONS - 2, 2]),
            Some(ThreadMove { from: 1, to: 0, count: 2 })
        );
        assert_eq!(plan_move(&quiet, &[MANY_CONNECTIONS - 1, 2]), None);
        let busy = [ThreadLoad { utilization: 1.0, active: 400 }, ThreadLoad { utilization: 0.0, active: 0 }];
        assert!(plan_move(&busy, &[400, 400]).is_some(), "active connections still migrate");
    }

    #[test]
    fn connections_move_from_the_busiest_thread_to_the_idlest() {
        check(&[], None);
        check(&[(1.0, 9)], None);
        // Low load: connections stay on the first thread, or return to it.
        check(&[(0.4, 9), (0.0, 0)], None);
        check(&[(0.1, 9), (0.0, 0)], None);
        check(&[(0.1, 3), (0.0, 0), (0.1, 2)], Some((2, 0, 2)));
        check(&[(0.3, 3), (0.1, 2)], None);
        // A single connection needs one thread either way.
        check(&[(1.0, 1), (0.0, 0)], None);
        check(&[(1.0, 2), (0.0, 0)], Some((0, 1, 1)));
        check(&[(0.1, 3), (0.9, 40), (0.0, 0)], Some((1, 2, 9)));
        // The load is about even.
        check(&[(0.7, 9), (0.5, 2)], None);
        // Both threads are saturated, with unequal connection counts.
        check(&[(1.0, 40), (0.9, 60)], Some((1, 0, 5)));
        check(&[(0.9, 40), (1.0, 41)], None);
    }

    #[test]
    fn equal_connections_converge_to_an_even_spread() {
        for (threads, connections) in [(2, 2), (2, 100), (4, 4), (8, 1_000)] {
            let mut on = vec![0; threads];
            on[0] = connections;
            // Each connection uses up to half of a thread.
            let utilization = |count: usize| (count as f64 * 0.5).min(1.0);
            let mut moves = 0;
            while let Some(next) = plan_move(
                &on.iter()
                    .map(|&active| ThreadLoad { utilization: utilization(active), active })
                    .collect::<Vec<_>>(),
                &on,
            ) {
                on[usize::from(next.from)] -= next.count as usize;
                on[usize::from(next.to)] += next.count as usize;
                moves += 1;
                assert!(moves < 200, "{threads} threads: {on:?}");
            }
            let (min, max) = (on.iter().min().copied(), on.iter().max().copied());
            assert!(max <= min.map(|min| min + 2), "{threads} threads: {on:?}");
        }
    }

    #[test]
    fn packed_move_round_trips() {
        let it = ThreadMove { from: 3, to: 65_535, count: 70_000 };
        assert_eq!(ThreadMove::unpack(it.pack()), it);
        assert_eq!(ThreadMove { count: 0, ..it }.pack(), 0);
    }
}
