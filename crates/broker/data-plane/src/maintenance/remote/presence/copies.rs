//! Detects a running copy of the cluster by its presence objects.
//!
//! A process that is not registered, has the same location ID, and keeps joining generations belongs to a copy. A crash leaves
//! the same object as a running original. So a process that finds one at startup writes no manifest until the other has had
//! the time to join its generation.
//!
//! A process that yields to the other one omits the location from its objects, and so does not stop it. So does a process
//! without a controller, which may be an isolated predecessor, and erases nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{IncarnationId, NodeId};
use tokio::time::Instant;

use super::{CONFIRMATION_AGE_MAX, ObjectName, Participant};
use crate::partitions::remote::{Ownership, PresenceState};

/// The time that a running process gets to join the generation of a starting one. It includes two rounds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(9);

/// Observes the processes that are not registered.
#[derive(Default)]
pub struct CopyDetector {
    /// The last generation of each.
    generations: BTreeMap<IncarnationId, u64>,
    /// The time by which one that was found in the first listing shows that it runs.
    deadline: Option<Instant>,
}

/// Whether a copy of this cluster has recently used the storage.
pub fn has_running_copy(state: &PresenceState) -> bool {
    state.ownership == Ownership::Denied
        || state.copy_seen_at.is_some_and(|at| at.elapsed() < CONFIRMATION_AGE_MAX)
}

/// Whether this process has found the other one running when it started.
pub fn yields(state: &PresenceState) -> bool {
    state.ownership != Ownership::Established && has_running_copy(state)
}

/// Returns the objects in a listing that have this `location`, and belong to none of the `brokers`.
pub(super) fn unregistered<'a>(
    location: &str,
    brokers: &[Participant],
    names: &'a [String],
) -> Vec<ObjectName<'a>> {
    let objects = names.iter().filter_map(|it| ObjectName::parse(it));
    objects.filter(|it| it.location == location && !it.is_of(brokers)).collect()
}

impl CopyDetector {
    /// Whether a listing had an object of this process while it was not registered.
    pub fn has_seen(&self, incarnation: IncarnationId) -> bool {
        self.generations.contains_key(&incarnation)
    }

    /// Updates the `state` of broker `node` from the [`unregistered`] objects of a listing.
    pub(super) fn observe(
        &mut self,
        state: &mut PresenceState,
        node: NodeId,
        objects: &[ObjectName<'_>],
        listed_at: Instant,
    ) {
        let (earlier, mut is_running) = (self.generations.clone(), false);
        let is_starting = state.ownership == Ownership::Unknown;
        for object in objects {
            // The metadata may lack the registration of a peer that has just started.
            is_running |= match earlier.get(&object.incarnation) {
                Some(generation) => *generation < object.generation && (is_starting || object.broker == node),
                None => is_starting && object.broker == node && self.deadline.is_some(),
            };
            let last = self.generations.entry(object.incarnation).or_default();
            *last = object.generation.max(*last);
        }
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + RESPONSE_TIMEOUT);
        // One new object may be a delayed write of a crashed predecessor.
        if is_starting {
            state.ownership = match (is_running, has_running_copy(state)) {
                (true, true) => Ownership::Denied,
                (false, false) if objects.is_empty() || deadline <= listed_at => Ownership::Established,
                _ => Ownership::Unknown,
            };
        }
        if is_running {
            state.copy_seen_at = Some(listed_at);
        }
    }
}

#[cfg(test)]
mod tests {
    use model::IncarnationId;
    use tokio::time::Instant;

    use super::super::tests::broker;
    use super::{CopyDetector, Ownership, Participant, PresenceState, RESPONSE_TIMEOUT, unregistered};

    /// Returns the ownership of broker 1 after two listings, and whether it has found a copy.
    fn observe(listings: [&[String]; 2]) -> (Ownership, bool) {
        let (mut detector, mut state) = (CopyDetector::default(), PresenceState::default());
        let brokers = [1, 2].map(broker);
        for (round, names) in (0..).zip(listings) {
            let listed_at = Instant::now() + 2 * round * RESPONSE_TIMEOUT;
            detector.observe(&mut state, brokers[0].id, &unregistered("a-b", &brokers, names), listed_at);
        }
        (state.ownership, state.copy_seen_at.is_some())
    }

    #[test]
    fn only_a_running_process_that_is_not_registered_and_has_the_same_location_is_a_copy() {
        let other = |id| Participant { incarnation: IncarnationId::default(), ..broker(id) };
        for (process, location, second, expected) in [
            (other(1), "a-b", 2, (Ownership::Unknown, true)),
            (other(2), "a-b", 2, (Ownership::Unknown, true)),
            (other(1), "a-b", 1, (Ownership::Established, false)),
            (other(1), "", 2, (Ownership::Established, false)),
            (other(1), "cd", 2, (Ownership::Established, false)),
            (broker(2), "a-b", 2, (Ownership::Established, false)),
        ] {
            let [first, second] = [1, second].map(|it| [process.object(it, "00000000", location)]);
            assert_eq!(observe([&first, &second]), expected, "{second:?}");
        }
    }
}
