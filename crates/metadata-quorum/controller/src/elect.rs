//! Partition leader election, used for every kind of leader change.
//!
//! The leader is chosen from the ISR. If the ISR is empty, it is chosen from the eligible leader replicas
//! (ELR, KIP-966), which have every committed record although they are no longer in sync. Any other choice is
//! an unclean election, which can lose records. [`crate::unclean_recovery`] makes that choice, by comparing the
//! logs, unless the partition has only one replica.

use model::{NodeId, is_planted};

/// The type of an election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ElectionType {
    /// Elects the preferred replica if that is a clean choice.
    Preferred,
    /// Keeps the partition online without losing data.
    #[default]
    Online,
    /// Elects this replica if there is no clean choice, even if that loses data.
    Unclean(NodeId),
}

/// The state of a partition after the pending change, as input to an election.
#[derive(Clone, Copy, Debug)]
pub struct Candidates<'a> {
    /// The replicas, in order of preference.
    pub replicas: &'a [NodeId],
    /// The ISR.
    pub isr: &'a [NodeId],
    /// The eligible leader replicas.
    pub elr: &'a [NodeId],
    /// The current leader.
    pub leader: Option<NodeId>,
    /// The first replica of the last known ELR.
    pub last_known: Option<NodeId>,
    /// The degraded replicas, which are elected only if no other one can be.
    pub degraded: &'a [NodeId],
    /// The damaged replicas. They rank after healthy ones, but before degraded ones, which may serve nothing at all.
    pub damaged: &'a [NodeId],
}

/// The result of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionResult {
    /// The new leader, or `None` if the partition is offline.
    pub leader: Option<NodeId>,
    /// Whether the leader may be missing committed records.
    pub unclean: bool,
}

impl Candidates<'_> {
    /// Whether `node` has every committed record.
    fn is_clean(&self, node: NodeId) -> bool {
        self.isr.contains(&node) || (self.isr.is_empty() && self.elr.contains(&node))
    }
}

/// Elects a leader among the candidates that are `acceptable`: alive and not shutting down.
pub fn elect(
    candidates: &Candidates<'_>,
    election: ElectionType,
    acceptable: impl Fn(NodeId) -> bool,
) -> ElectionResult {
    let valid = |node: &NodeId| candidates.is_clean(*node) && acceptable(*node);
    let faults = |node: &NodeId| (candidates.degraded.contains(node), candidates.damaged.contains(node));
    let healthy = |node: &NodeId| valid(node) && faults(node) == (false, false);
    let clean = |leader: NodeId| ElectionResult { leader: Some(leader), unclean: false };
    let unclean = |leader: NodeId| ElectionResult { leader: Some(leader), unclean: true };

    let preferred = candidates.replicas.first().copied().filter(healthy);
    if let (ElectionType::Preferred, Some(leader)) = (election, preferred) {
        return clean(leader);
    }
    let current = candidates.leader.filter(valid);
    let best = || candidates.replicas.iter().copied().filter(valid).min_by_key(faults);
    if let Some(leader) = current.or_else(best) {
        return clean(leader);
    }
    let no_clean_replica = candidates.isr.is_empty() && candidates.elr.is_empty();
    // A sole replica has no other log to be compared with.
    let sole = candidates.last_known.filter(|&node| candidates.replicas == [node]);
    if let Some(leader) = sole.filter(|&node| no_clean_replica && acceptable(node)) {
        return unclean(leader);
    }
    let any_replica = candidates.replicas.iter().copied().find(|&node| acceptable(node));
    match (election, any_replica) {
        (ElectionType::Unclean(leader), _) if acceptable(leader) => unclean(leader),
        (_, Some(leader)) if is_planted!(ElectedUncleanly) => unclean(leader),
        _ => ElectionResult { leader: None, unclean: false },
    }
}

#[cfg(test)]
mod tests {
    use model::NodeId;

    use super::{Candidates, ElectionType, elect};

    fn nodes(text: &str) -> Vec<NodeId> {
        let ids = text.split(',').filter(|id| !id.is_empty());
        ids.map(|id| NodeId::new(id.parse().expect("an id"))).collect()
    }

    /// Parses a partition like `replicas=1,2,3 isr=1 elr= leader=1 last= live=2,3`. `expected` has the
    /// results of an online, a preferred and an unclean election of replica 2: `2` (clean), `2!` (unclean) or `-` (no
    /// leader).
    fn check(partition: &str, expected: &str) {
        let field = |name: &str| {
            let words = partition.split_whitespace();
            let value = words.filter_map(|word| word.split_once('=')).find(|(key, _)| *key == name);
            nodes(value.map_or("", |(_, value)| value))
        };
        let (replicas, isr, elr, live) = (field("replicas"), field("isr"), field("elr"), field("live"));
        let candidates = Candidates {
            replicas: &replicas,
            isr: &isr,
            elr: &elr,
            leader: field("leader").first().copied(),
            last_known: field("last").first().copied(),
            degraded: &[],
            damaged: &[],
        };
        let describe = |election| {
            let elected = elect(&candidates, election, |node| live.contains(&node));
            let suffix = if elected.unclean { "!" } else { "" };
            elected.leader.map_or("-".to_owned(), |leader| format!("{leader}{suffix}"))
        };
        let elections =
            [ElectionType::Online, ElectionType::Preferred, ElectionType::Unclean(NodeId::new(2))];
        assert_eq!(elections.map(describe).join(" "), expected, "{partition}");
    }

    #[test]
    fn valid_leader_stays_except_in_a_preferred_election() {
        check("replicas=1,2,3 isr=1,2,3 leader=2 live=1,2,3", "2 1 2");
        check("replicas=1,2,3 isr=2,3 leader=2 live=1,2,3", "2 2 2");
    }

    #[test]
    fn failed_leader_is_replaced_by_the_first_live_isr_member() {
        check("replicas=1,2,3 isr=1,2,3 leader=1 live=2,3", "2 2 2");
        check("replicas=1,2,3 isr=3,1 leader=1 live=2,3", "3 3 3");
        check("replicas=1,2,3 isr=1,2,3 live=3", "3 3 3");
    }

    #[test]
    fn elr_member_is_elected_cleanly_when_the_isr_is_empty() {
        check("replicas=1,2,3 isr= elr=3 live=2,3", "3 3 3");
        check("replicas=1,2,3 isr= elr=1,3 live=2,3", "3 3 3");
    }

    #[test]
    fn elr_member_is_not_elected_while_the_isr_is_not_empty() {
        check("replicas=1,2,3 isr=1 elr=2 live=2,3", "- - 2!");
    }

    #[test]
    fn last_known_leader_is_elected_without_a_comparison_only_as_the_sole_replica() {
        check("replicas=3 isr= elr= last=3 live=3", "3! 3! 3!");
        check("replicas=1,2,3 isr= elr= last=3 live=2,3", "- - 2!");
        check("replicas=1,2,3 isr= elr= last=1 live=2,3", "- - 2!");
        check("replicas=1,2,3 isr= elr=1 last=3 live=2,3", "- - 2!");
    }

    #[test]
    fn only_an_unclean_election_picks_an_out_of_sync_replica() {
        check("replicas=1,2,3 isr=1 leader=1 live=2,3", "- - 2!");
        check("replicas=1,2,3 isr=1 leader=1 live=", "- - -");
    }
}
