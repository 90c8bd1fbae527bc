//! The search that all compatibility checks share.
//!
//! A format's rules turn a pair of a reader's and a writer's type into requirements. A requirement lists candidate pairs,
//! of which one must be compatible, so a requirement without candidates is a violation. A pair counts as compatible
//! until one of its requirements fails, which gives the right verdict for recursive types.
//!
//! The search uses work lists instead of recursion, because named types can form chains of any length. It examines each
//! pair once, and a candidate only after those before it have failed. A second pass over the incompatible pairs
//! formats the messages.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Deref;

use crate::limits::{INCOMPATIBILITIES_MAX, abbreviate};
use crate::{Budget, CheckTooComplex, Incompatibility};

/// The steps that a requirement costs beyond its candidates, for the memory and the lookups of a pair.
const REQUIREMENT_STEPS: usize = 10;
/// The most steps for one pair of schemas. This bounds the memory, which is freed only when their check ends.
const STEPS_MAX: usize = 20_000_000;
/// The most segments at the end of a path that are shown.
const PATH_SEGMENTS_MAX: usize = 30;

pub type Checked<T = ()> = Result<T, CheckTooComplex>;

/// The requirements of one pair. Each has a `segment`, which extends the pair's path.
pub struct Requirements<'a, P> {
    list: Vec<Requirement<P>>,
    has_messages: bool,
    budget: &'a mut Budget,
    steps: usize,
}

/// A part of a schema that is compared by identity. Only lookups use the order, so results do not depend on addresses.
#[derive(Debug)]
pub struct ByAddress<'a, T>(pub &'a T);

struct Requirement<P> {
    candidates: Vec<P>,
    segment: String,
    /// The rule and the message. Without them, the first candidate explains the failure.
    violation: Option<(&'static str, String)>,
}

#[derive(Default)]
struct PairState {
    is_incompatible: bool,
    /// The indexes of the requirements whose current candidate is this pair.
    dependents: Vec<usize>,
}

/// Returns the violations that make `root` incompatible, those with the shortest path first.
pub fn compare<P: Copy + Ord>(
    root: P,
    root_path: &str,
    budget: &mut Budget,
    mut rules: impl FnMut(P, &mut Requirements<P>) -> Checked,
) -> Checked<Vec<Incompatibility>> {
    let mut out = Requirements { list: Vec::new(), has_messages: false, budget, steps: 0 };
    let incompatible = find_incompatible(root, &mut out, &mut rules)?;
    if !incompatible.contains(&root) {
        return Ok(Vec::new());
    }
    out.has_messages = true;
    let found = explain(root, root_path, &incompatible, &mut out, &mut rules)?;
    assert!(!found.is_empty(), "an incompatible pair has no violation");
    Ok(found)
}

impl<P> Requirements<'_, P> {
    pub fn require(&mut self, segment: impl Display, pair: P) -> Checked {
        self.require_any(segment, vec![pair])
    }

    /// Requires one compatible candidate. The first is the most likely one, and explains a failure.
    pub fn require_any(&mut self, segment: impl Display, candidates: Vec<P>) -> Checked {
        assert!(!candidates.is_empty(), "a requirement without candidates needs a message");
        self.push(segment, candidates, None)
    }

    pub fn reject(&mut self, segment: impl Display, rule: &'static str, message: impl Display) -> Checked {
        self.reject_unless(segment, Vec::new(), rule, message)
    }

    /// Requires one compatible candidate, and explains a failure with `message`.
    pub fn reject_unless(
        &mut self,
        segment: impl Display,
        candidates: Vec<P>,
        rule: &'static str,
        message: impl Display,
    ) -> Checked {
        let violation = self.has_messages.then(|| (rule, abbreviate(message)));
        self.push(segment, candidates, violation)
    }

    /// Accounts for work that adds no requirements.
    pub fn spend(&mut self, steps: usize) -> Checked {
        self.steps += steps;
        if self.steps > STEPS_MAX { Err(CheckTooComplex) } else { self.budget.spend(steps as u64) }
    }

    fn push(
        &mut self,
        segment: impl Display,
        candidates: Vec<P>,
        violation: Option<(&'static str, String)>,
    ) -> Checked {
        let segment = if self.has_messages { abbreviate(segment) } else { String::new() };
        self.spend(REQUIREMENT_STEPS + candidates.len() + segment.len() / 16)?;
        self.list.push(Requirement { candidates, segment, violation });
        Ok(())
    }
}

fn find_incompatible<P: Copy + Ord>(
    root: P,
    out: &mut Requirements<P>,
    rules: &mut impl FnMut(P, &mut Requirements<P>) -> Checked,
) -> Checked<BTreeSet<P>> {
    let mut states = BTreeMap::from([(root, PairState::default())]);
    let mut unexamined = vec![root];
    // Each requirement's pair and remaining candidates, and the indexes of those that need their next candidate.
    let (mut requirements, mut unassigned) = (Vec::new(), Vec::new());
    while let Some(pair) = unexamined.pop() {
        rules(pair, out)?;
        for requirement in out.list.drain(..) {
            unassigned.push(requirements.len());
            requirements.push((pair, requirement.candidates.into_iter()));
        }
        while let Some(index) = unassigned.pop() {
            let (owner, candidates) = &mut requirements[index];
            let Some(candidate) = candidates.next() else {
                let state = states.get_mut(owner).expect("an examined pair has a state");
                state.is_incompatible = true;
                unassigned.append(&mut state.dependents);
                continue;
            };
            let state = states.entry(candidate).or_insert_with(|| {
                unexamined.push(candidate);
                PairState::default()
            });
            if state.is_incompatible { unassigned.push(index) } else { state.dependents.push(index) }
        }
    }
    Ok(states.into_iter().filter(|(_, state)| state.is_incompatible).map(|(pair, _)| pair).collect())
}

fn explain<P: Copy + Ord>(
    root: P,
    root_path: &str,
    incompatible: &BTreeSet<P>,
    out: &mut Requirements<P>,
    rules: &mut impl FnMut(P, &mut Requirements<P>) -> Checked,
) -> Checked<Vec<Incompatibility>> {
    // The pairs in breadth-first order, each with the index of its last path segment. A segment names the one before it.
    let mut queue = std::collections::VecDeque::from([(root, None)]);
    let mut segments: Vec<(Option<usize>, String)> = Vec::new();
    let (mut visited, mut found) = (BTreeSet::from([root]), Vec::new());
    while let Some((pair, parent)) = queue.pop_front() {
        rules(pair, out)?;
        let has_failed = |it: &Requirement<P>| it.candidates.iter().all(|pair| incompatible.contains(pair));
        for Requirement { candidates, segment, violation } in out.list.drain(..).filter(has_failed) {
            let last = if segment.is_empty() { parent } else { Some(segments.len()) };
            if !segment.is_empty() {
                segments.push((parent, segment));
            }
            if let Some((rule, message)) = violation {
                let incompatibility =
                    Incompatibility { rule, path: path(root_path, &segments, last), message };
                if !found.contains(&incompatibility) {
                    found.push(incompatibility);
                }
            } else if visited.insert(candidates[0]) {
                queue.push_back((candidates[0], last));
            }
            if found.len() == INCOMPATIBILITIES_MAX {
                return Ok(found);
            }
        }
    }
    Ok(found)
}

fn path(root_path: &str, segments: &[(Option<usize>, String)], last: Option<usize>) -> String {
    let mut indexes = std::iter::successors(last, |&index| segments[index].0);
    let mut parts: Vec<&str> =
        indexes.by_ref().take(PATH_SEGMENTS_MAX).map(|index| &*segments[index].1).collect();
    parts.extend(indexes.next().map(|_| ".."));
    parts.push(root_path);
    abbreviate(parts.into_iter().rev().collect::<String>().trim_start_matches('.'))
}

impl<T> Deref for ByAddress<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0
    }
}

impl<T> Clone for ByAddress<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for ByAddress<'_, T> {}

impl<T> Ord for ByAddress<'_, T> {
    fn cmp(&self, other: &Self) -> Ordering {
        std::ptr::from_ref(self.0).cmp(&std::ptr::from_ref(other.0))
    }
}

impl<T> PartialOrd for ByAddress<'_, T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> PartialEq for ByAddress<'_, T> {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl<T> Eq for ByAddress<'_, T> {}
