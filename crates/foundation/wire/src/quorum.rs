//! The replicas of the quorum and their progress, as returned by DescribeQuorum.

use model::{DirectoryId, LeaderEpoch, NodeId, Offset, Timestamp, is_planted};

/// The reason why static voters cannot change. A client sees that they are static before it sends a change.
pub const STATIC_VOTERS: &str = "the voters of this cluster are static (kraft.version is 0); upgrade to a dynamic quorum first: \
                                 kastle features upgrade --feature kraft.version=1";

/// The leader's view of every replica of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumDescription {
    /// The leader, which is the responding node.
    pub leader: NodeId,
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The end offset of the committed records.
    pub high_watermark: Offset,
    /// The voters, including the leader, sorted by ID.
    pub voters: Vec<ReplicaState>,
    /// The observers, sorted by ID. Those that have not fetched for a long time are omitted.
    pub observers: Vec<ReplicaState>,
}

/// The replication progress of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    /// The node ID.
    pub id: NodeId,
    /// The metadata directory ID; zero if unknown.
    pub directory: DirectoryId,
    /// The log end offset known to the leader; `None` before the replica's first response in this epoch.
    pub log_end: Option<Offset>,
    /// The time of the last fetch or acknowledgement.
    pub last_fetch: Option<Timestamp>,
    /// The last time that the replica was caught up with the leader.
    pub last_caught_up: Option<Timestamp>,
}

/// The state of a voter, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterHealth {
    /// It acknowledges the leader's requests and keeps up with the log.
    InSync,
    /// Its node runs on this other directory, with which it cannot vote until the voter is replaced.
    NewDirectory(DirectoryId),
    /// It has not acknowledged a request lately.
    Unresponsive,
    /// It acknowledges requests, but has not been caught up lately.
    Lagging,
}

/// The time for which a replica may be unresponsive or behind. Voters respond several times a second and observers twice, and an
/// election takes up to 3 s.
const STALE_MS: i64 = 5_000;

impl QuorumDescription {
    /// The state of `voter`, one of [`Self::voters`].
    pub fn health(&self, voter: &ReplicaState) -> VoterHealth {
        let has_new_directory = |observer: &&ReplicaState| {
            let differs = observer.directory != voter.directory || is_planted!(HealthyVoterBlamed);
            let are_known = !observer.directory.is_zero() && !voter.directory.is_zero();
            observer.id == voter.id && are_known && differs && self.is_recent(observer.last_fetch)
        };
        if voter.id == self.leader {
            VoterHealth::InSync
        } else if let Some(observer) = self.observers.iter().find(has_new_directory) {
            VoterHealth::NewDirectory(observer.directory)
        } else if !self.is_recent(voter.last_fetch) {
            VoterHealth::Unresponsive
        } else if voter.log_end >= Some(self.high_watermark) || self.is_recent(voter.last_caught_up) {
            VoterHealth::InSync
        } else {
            VoterHealth::Lagging
        }
    }

    /// The number of voters that are in sync.
    pub fn voters_in_sync(&self) -> usize {
        self.voters.iter().filter(|voter| self.health(voter) == VoterHealth::InSync).count()
    }

    /// The number of voters that an election or a commit needs.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// The number of committed records that `replica` lacks.
    pub fn lag(&self, replica: &ReplicaState) -> i64 {
        self.high_watermark.since(replica.log_end.unwrap_or(Offset::ZERO)).max(0)
    }

    /// Milliseconds since `at`, by the leader's clock: its own last fetch is the time of this description.
    pub fn millis_since(&self, at: Timestamp) -> i64 {
        let leader = self.voters.iter().find(|voter| voter.id == self.leader);
        leader.and_then(|leader| leader.last_fetch).map_or(0, |now| now.get().saturating_sub(at.get()))
    }

    /// Whether `at` is recent enough for a healthy replica.
    pub fn is_recent(&self, at: Option<Timestamp>) -> bool {
        at.is_some_and(|at| self.millis_since(at) <= STALE_MS)
    }
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};

    use super::{QuorumDescription, ReplicaState, VoterHealth};

    /// Builds a replica from its log end offset and the seconds since its last fetch and last catch-up.
    fn replica(id: i32, directory: u128, end: i64, last_fetch: i64, caught_up: i64) -> ReplicaState {
        let ago = |seconds: i64| (seconds >= 0).then(|| Timestamp::new(1_000_000 - 1_000 * seconds));
        ReplicaState {
            id: NodeId::new(id),
            directory: Uuid::from_u128(directory),
            log_end: Offset::from_wire(end),
            last_fetch: ago(last_fetch),
            last_caught_up: ago(caught_up),
        }
    }

    fn check(voter: ReplicaState, observers: &[ReplicaState], expected: VoterHealth) {
        let quorum = QuorumDescription {
            leader: NodeId::new(1),
            epoch: LeaderEpoch::new(1),
            high_watermark: Offset::new(100),
            voters: vec![replica(1, 10, 100, 0, 0), voter],
            observers: observers.to_vec(),
        };
        assert_eq!(quorum.health(&voter), expected, "{quorum:?}");
        assert_eq!(quorum.voters_in_sync(), if expected == VoterHealth::InSync { 2 } else { 1 });
    }

    #[test]
    fn a_voter_is_in_sync_while_it_responds_and_keeps_up() {
        check(replica(2, 20, 100, 0, 0), &[], VoterHealth::InSync);
        check(replica(2, 20, 90, 0, 1), &[], VoterHealth::InSync);
        check(replica(2, 20, 90, 0, 6), &[], VoterHealth::Lagging);
        check(replica(2, 20, -1, 0, -1), &[], VoterHealth::Lagging);
        check(replica(2, 20, 100, 6, 6), &[], VoterHealth::Unresponsive);
        check(replica(2, 20, -1, -1, -1), &[], VoterHealth::Unresponsive);
    }

    #[test]
    fn only_a_running_observer_of_the_same_id_means_a_new_directory() {
        let (voter, new) = (replica(2, 20, 100, 0, 0), VoterHealth::NewDirectory(Uuid::from_u128(21)));
        check(voter, &[replica(2, 21, 100, 0, 0)], new);
        check(voter, &[replica(2, 21, 100, 6, 6)], VoterHealth::InSync);
        check(voter, &[replica(3, 21, 100, 0, 0)], VoterHealth::InSync);
        check(voter, &[replica(2, 0, 100, 0, 0)], VoterHealth::InSync);
    }
}
