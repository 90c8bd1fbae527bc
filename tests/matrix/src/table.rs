//! The cases, their selection, and their distribution to clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Limits the duration of one cluster's run.
const CASES_PER_CLUSTER_MAX: usize = 16;

macro_rules! dimension {
    ($(#[$doc:meta])* $name:ident: $($value:ident)*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name { $($value),* }

        impl $name {
            const ALL: &[Self] = &[$(Self::$value),*];
        }
    };
}

dimension! {
    /// The first eight flip one bit of a batch, in a closed or the active segment. The last two raise a field of the
    /// last batch, which is not synced.
    Fault: ClosedPayload ClosedOffset ClosedLength ClosedEpoch ActivePayload ActiveOffset ActiveLength ActiveEpoch
        ZeroedBlock ReadError OldestMissing MiddleMissing LastMissing OldestTruncated MiddleTruncated LastTruncated
        ManifestMissing DirectoryMissing RolledBack TailOffset TailEpoch
}
dimension! {
    /// The replica with the fault. With `Each`, all have it in different places, outside the compacted part.
    Role: Leader Follower Each
}
dimension! {
    /// The state of the brokers at the fault. A running broker is killed for a rollback.
    /// `Killed` is the state for the faults of the last batch.
    NodeState: Running Stopped Killed
}
dimension! {
    /// The older segments of a `Migrated` log are in no manifest, as Kafka leaves them.
    TopicKind: Plain Compacted Transactional Tiered Mirrored Restored Internal Migrated
}
dimension! {
    /// The event between the fault and the end of its repair.
    Event: Nothing Writes LeaderChange Drain BalancerMove Upload Compaction AllKilled KillDuringRepair
}

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Case {
    pub fault: Fault,
    pub role: Role,
    pub state: NodeState,
    pub kind: TopicKind,
    pub event: Event,
}

/// Returns every possible case.
pub fn product() -> Vec<Case> {
    let mut cases = Vec::new();
    for &fault in Fault::ALL {
        for &role in Role::ALL {
            for &state in NodeState::ALL {
                for &kind in TopicKind::ALL {
                    cases.extend(Event::ALL.iter().map(|&event| Case { fault, role, state, kind, event }));
                }
            }
        }
    }
    cases.retain(|case| case.is_possible());
    cases
}

/// Returns the cases that `KASTLE_MATRIX` selects, if it is set: `all`, or values that are joined by `-`.
pub fn requested() -> Option<Vec<Case>> {
    let filter = std::env::var("KASTLE_MATRIX").ok()?;
    let cases = matching(&filter);
    assert!(!cases.is_empty(), "KASTLE_MATRIX={filter} matches no case; one is {}", product()[0]);
    Some(cases)
}

/// Returns a few cases that have every possible pair of values.
pub fn all_pairs() -> Vec<Case> {
    let mut cases = product();
    fastrand::Rng::with_seed(0).shuffle(&mut cases);
    let candidates = Vec::from_iter(cases.into_iter().map(|case| (case, case.pairs())));
    let (mut covered, mut chosen) = (BTreeSet::new(), Vec::new());
    for gain_min in (1..=candidates[0].1.len()).rev() {
        for (case, pairs) in &candidates {
            if pairs.iter().filter(|pair| !covered.contains(*pair)).count() >= gain_min {
                covered.extend(pairs.iter().copied());
                chosen.push(*case);
            }
        }
    }
    chosen
}

/// Groups the cases that can share a cluster. The state, the event and a rollback affect all logs of a node.
pub fn clusters(cases: &[Case]) -> Vec<Vec<Case>> {
    let mut groups: BTreeMap<_, Vec<Case>> = BTreeMap::new();
    for case in cases {
        let rolled_back = (case.fault == Fault::RolledBack).then_some(case.role);
        groups.entry((case.event, case.state, rolled_back)).or_default().push(*case);
    }
    groups.values().flat_map(|it| it.chunks(CASES_PER_CLUSTER_MAX)).map(<[Case]>::to_vec).collect()
}

/// Returns random cases for `count` clusters.
pub fn sample(mut cases: Vec<Case>, seed: u64, count: usize) -> Vec<Vec<Case>> {
    let mut rng = fastrand::Rng::with_seed(seed);
    rng.shuffle(&mut cases);
    let mut groups = clusters(&cases);
    rng.shuffle(&mut groups);
    groups.truncate(count);
    groups
}

fn matching(filter: &str) -> Vec<Case> {
    let has = |case: &Case, value: &str| case.to_string().split('-').any(|it| it == value);
    product()
        .into_iter()
        .filter(|case| filter == "all" || filter.split('-').all(|it| has(case, it)))
        .collect()
}

impl Case {
    pub(crate) fn starts_compacted(self) -> bool {
        matches!(self.kind, TopicKind::Compacted | TopicKind::Internal)
    }

    pub(crate) fn ends_compacted(self) -> bool {
        self.starts_compacted() || self.event == Event::Compaction
    }

    pub(crate) fn ends_tiered(self) -> bool {
        self.kind == TopicKind::Tiered || self.event == Event::Upload
    }

    /// Whether an intact copy remains, and the topic's configs are valid.
    fn is_possible(self) -> bool {
        let is_lost =
            self.role == Role::Each && matches!(self.fault, Fault::DirectoryMissing | Fault::RolledBack);
        let is_invalid = self.ends_compacted() && self.ends_tiered();
        let is_tail = matches!(self.fault, Fault::TailOffset | Fault::TailEpoch);
        let is_lost = is_lost || (is_tail && self.role == Role::Each);
        !is_lost && !is_invalid && is_tail == (self.state == NodeState::Killed)
    }

    /// Returns a number for each pair of its values.
    fn pairs(self) -> Vec<u32> {
        let values = [self.fault as u8, self.role as u8, self.state as u8, self.kind as u8, self.event as u8];
        let mut pairs = Vec::new();
        for (dimension, value) in (0_u8..).zip(values) {
            let earlier = (0..dimension).zip(values);
            pairs.extend(earlier.map(|it| u32::from_be_bytes([dimension, value, it.0, it.1])));
        }
        pairs
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fault, role, state, kind, event } = self;
        write!(f, "{fault:?}-{role:?}-{state:?}-{kind:?}-{event:?}")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{Case, all_pairs, clusters, matching, product};

    #[test]
    fn the_default_run_has_every_pair_of_values() {
        let pairs = |cases: Vec<Case>| BTreeSet::from_iter(cases.into_iter().flat_map(Case::pairs));
        let chosen = clusters(&all_pairs()).concat();
        assert!(chosen.len() < 250, "{} cases", chosen.len());
        assert_eq!(pairs(chosen), pairs(product()));
    }

    #[test]
    fn a_filter_selects_all_cases_or_one() {
        assert_eq!(matching("all").len(), ((19 * 3 - 2) * 2 + 2 * 2) * (8 * 9 - 3));
        let case = product()[2];
        assert_eq!(matching(&case.to_string()), [case]);
    }
}
