//! Records why a group rebalanced: the member that triggered it and the reason.
//!
//! Kafka's records have no field for this, so it is bounded soft state that is lost with the leadership.
//! Describe responses carry it in a tagged field, and only if the request has that tag
//! (`proto/rebalances.schema`). A rolled-back operation discards its causes. The others are also passed to
//! the runtime for logging.

use std::borrow::Cow;
use std::sync::Arc;

use imbl::Vector;
use model::Timestamp;
use private_rpc::rebalances::{Rebalance, Rebalances};
use wire::messages::{Bytes, StrBytes, text};

use crate::call::ClientInfo;

/// The number of recent causes kept for each group.
pub(crate) const CAUSES_MAX: usize = 16;
/// Maximum length of a string from a client: its IDs, or its reason (KIP-800).
const CHARS_MAX: usize = 255;

/// The cause of one rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebalanceCause {
    /// The time at which the rebalance started.
    pub at: Timestamp,
    /// The generation or group epoch that the rebalance ended.
    pub generation: i32,
    /// The member that triggered it. Empty if there is none.
    pub member: StrBytes,
    /// That member's client ID and host.
    pub client: ClientInfo,
    /// The reason, followed by a colon and the client's own reason if it gave one.
    pub reason: String,
}

/// A rebalance for the runtime to log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebalanceEvent {
    /// The group ID.
    pub group: Arc<str>,
    /// The cause.
    pub cause: Arc<RebalanceCause>,
}

/// The recent rebalance causes of one group.
#[derive(Clone, Debug, Default)]
pub(crate) struct RebalanceCauses(Vector<Arc<RebalanceCause>>);

impl RebalanceCauses {
    /// Iterates from the oldest cause to the newest.
    pub fn iter(&self) -> impl Iterator<Item = &RebalanceCause> {
        self.0.iter().map(Arc::as_ref)
    }

    /// Records why `generation` ended.
    pub fn record(
        &mut self,
        at: Timestamp,
        generation: i32,
        trigger: &RebalanceTrigger,
    ) -> Arc<RebalanceCause> {
        let cause = Arc::new(RebalanceCause {
            at,
            generation,
            member: text(&truncate(&trigger.member)),
            client: ClientInfo {
                id: text(&truncate(&trigger.client.id)),
                host: text(&truncate(&trigger.client.host)),
            },
            reason: trigger.reason(),
        });
        self.push(cause.clone());
        cause
    }

    fn push(&mut self, cause: Arc<RebalanceCause>) {
        if self.0.len() == CAUSES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(cause);
    }

    /// Serializes the causes for the tagged field of a response.
    pub fn to_bytes(&self) -> Bytes {
        let encoded = |cause: &RebalanceCause| Rebalance {
            at: cause.at.get(),
            epoch: cause.generation,
            member: cause.member.to_string(),
            client_id: cause.client.id.to_string(),
            client_host: cause.client.host.to_string(),
            reason: cause.reason.clone(),
        };
        let encoded = Rebalances { rebalances: self.iter().map(encoded).collect() };
        encoded.to_bytes().expect("strings in a tagged field have no length limit").into()
    }
}

/// The member and reason behind a rebalance. It is built before the member is removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct RebalanceTrigger {
    member: StrBytes,
    client: ClientInfo,
    text: Cow<'static, str>,
    client_reason: Option<StrBytes>,
}

impl RebalanceTrigger {
    /// Creates a trigger that is not tied to a member.
    pub fn without_member(text: impl Into<Cow<'static, str>>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// Creates a trigger for a member.
    pub fn for_member(member: StrBytes, client: ClientInfo, text: impl Into<Cow<'static, str>>) -> Self {
        Self { member, client, text: text.into(), client_reason: None }
    }

    /// Adds the client's own reason, unless it is empty.
    pub fn with_client_reason(self, client_reason: Option<&StrBytes>) -> Self {
        Self {
            client_reason: client_reason.filter(|client_reason| !client_reason.is_empty()).cloned(),
            ..self
        }
    }

    fn reason(&self) -> String {
        match &self.client_reason {
            Some(client_reason) => format!("{}: {}", self.text, truncate(client_reason)),
            None => self.text.to_string(),
        }
    }
}

/// Copies at most `CHARS_MAX` characters, so that the request buffer is not retained.
fn truncate(client_reason: &StrBytes) -> String {
    client_reason.chars().take(CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_and_length_of_causes_are_bounded() {
        let mut causes = RebalanceCauses::default();
        for number in 0..40 {
            let trigger = RebalanceTrigger::without_member("a member left")
                .with_client_reason(Some(&text(&"x".repeat(1000))));
            let (member, client, reason) = (StrBytes::default(), ClientInfo::default(), trigger.reason());
            let at = Timestamp::new(number);
            causes.push(Arc::new(RebalanceCause { at, generation: 1, member, client, reason }));
        }
        let retained: Vec<&RebalanceCause> = causes.iter().collect();
        assert_eq!((retained.len(), retained[0].at), (CAUSES_MAX, Timestamp::new(24)));
        assert_eq!(retained[0].reason.len(), "a member left: ".len() + CHARS_MAX);
        let encoded = Rebalances::from_bytes(&causes.to_bytes()).expect("the field round-trips");
        assert_eq!((encoded.rebalances.len(), encoded.rebalances[15].at), (CAUSES_MAX, 39));
    }

    #[test]
    fn empty_client_reason_is_ignored() {
        assert_eq!(
            RebalanceTrigger::without_member("a member left").with_client_reason(Some(&text(""))).reason(),
            "a member left"
        );
    }
}
