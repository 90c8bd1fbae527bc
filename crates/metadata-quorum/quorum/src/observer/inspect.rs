//! Exposes an observer's state for metrics and invariant checks.

use crate::inspect::QuorumInspection;
use crate::observer::Observer;

impl Observer {
    /// Returns this observer's current state.
    pub fn inspect(&self) -> QuorumInspection {
        let status = self.current();
        let has_live_leader = status.leader.is_some() && self.contact.is_within(self.contact_timeout);
        QuorumInspection { status, has_live_leader, log: None }
    }
}
