//! Classifies the reason of a group's rebalance, and gives the usual fix.
//!
//! Released coordinators report a reason only as text, which ends with the client's own words (KIP-800). This is the
//! only module that reads that text.

/// The words that identify each cause. The first match applies.
const CAUSES: [(&str, RebalanceCause); 4] = [
    ("poll timeout", RebalanceCause::PollTimeout),
    ("session timed out", RebalanceCause::SessionTimeout),
    (" in time", RebalanceCause::RebalanceTimeout),
    ("group.max.size", RebalanceCause::GroupTooLarge),
];

/// The meaning of a rebalance's reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RebalanceReason {
    /// Whether a member joined, as on every start of an application.
    pub is_join: bool,
    pub cause: RebalanceCause,
}

/// The causes of a rebalance that may need attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebalanceCause {
    PollTimeout,
    SessionTimeout,
    RebalanceTimeout,
    GroupTooLarge,
    /// A member left without giving a reason. Unlike the Java client, librdkafka never gives one.
    UnexplainedLeave,
    Other,
}

impl RebalanceReason {
    /// Classifies the text that a coordinator reports.
    pub fn parse(text: &str) -> Self {
        let cause = match CAUSES.iter().find(|(words, _)| text.contains(words)) {
            Some((_, cause)) => *cause,
            None if text == "a member left" => RebalanceCause::UnexplainedLeave,
            None => RebalanceCause::Other,
        };
        Self { is_join: text.starts_with("a member joined"), cause }
    }

    /// Returns the usual fix, if there is one.
    pub fn advice(self) -> Option<&'static str> {
        Some(match self.cause {
            RebalanceCause::PollTimeout => {
                "the application called poll() too rarely; raise max.poll.interval.ms, or lower max.poll.records"
            }
            RebalanceCause::SessionTimeout => {
                "the member crashed, paused or lost its network; check its log, or raise the session timeout"
            }
            RebalanceCause::RebalanceTimeout => {
                "the member was busy for longer than its rebalance timeout; check max.poll.interval.ms"
            }
            RebalanceCause::GroupTooLarge => "raise group.max.size, or run fewer members",
            RebalanceCause::UnexplainedLeave | RebalanceCause::Other => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{RebalanceCause as Cause, RebalanceReason};

    #[test]
    fn reasons_of_released_coordinators_are_classified() {
        for (text, is_join, cause) in [
            ("a member joined", true, Cause::Other),
            ("a member joined: consumer poll timeout has expired.", true, Cause::PollTimeout),
            ("a member rejoined", false, Cause::Other),
            ("a member left", false, Cause::UnexplainedLeave),
            ("a member left: the consumer is being closed", false, Cause::Other),
            ("a member's session timed out", false, Cause::SessionTimeout),
            ("a member did not revoke its partitions in time", false, Cause::RebalanceTimeout),
            ("the group is larger than group.max.size", false, Cause::GroupTooLarge),
        ] {
            assert_eq!(RebalanceReason::parse(text), RebalanceReason { is_join, cause }, "{text}");
        }
    }
}
