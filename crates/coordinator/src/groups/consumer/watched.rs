//! A group of the new protocol, and what a shard keeps beside its records: who was heard when, and who has to hurry.
//!
//! It is lost with the leadership; whoever leads next gives everybody a fresh session.

use std::sync::Arc;

use imbl::OrdMap;
use model::{Millis, Timestamp};

use crate::groups::alarm::Alarm;
use crate::groups::cause::Causes;
use crate::groups::consumer::assignor::Baseline;
use crate::groups::consumer::{Group, Id};

/// The alarms of one member, and whether it heard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Alarms {
    /// It was silent for too long.
    pub session: Alarm,
    /// It did not give up in time what it was asked to, in this epoch.
    pub revocation: Alarm,
    pub revoking_in: i32,
    /// A member of the classic protocol did not join, or ask for its assignment, in time.
    pub join: Alarm,
    pub sync: Alarm,
    /// It was told what it is to have, and has not said yet that it has it.
    pub is_unheard: bool,
}

/// A group, and who watches its members.
#[derive(Clone, Debug, Default)]
pub struct Watched {
    /// As the records say.
    pub(crate) group: Arc<Group>,
    pub(crate) alarms: OrdMap<Id, Alarms>,
    /// The view of the cluster in which its topics were looked at last.
    pub(crate) seen: Option<u64>,
    /// The view in which its expressions were looked up last, and when.
    pub(crate) looked_up: Option<(u64, Millis)>,
    /// Why its epoch was raised lately.
    pub(crate) causes: Causes,
    /// The group after its last assignment, if the next one can be incremental.
    pub(crate) baseline: Option<Arc<Baseline>>,
}

impl Watched {
    /// A group that was just loaded.
    pub(crate) fn loaded(group: Arc<Group>) -> Self {
        Self { group, ..Self::default() }
    }

    /// A group that takes the place of another, which rebalanced for these reasons.
    pub(crate) fn after(causes: Causes) -> Self {
        Self { causes, ..Self::default() }
    }

    /// The group is this now; nobody waits any more for a member whose place was taken.
    pub(crate) fn take_over(&mut self, group: Arc<Group>, had: Option<&Id>) {
        self.group = group;
        if let Some(had) = had.filter(|had| self.group.member(had).is_none()) {
            self.alarms.remove(had);
        }
    }

    /// When the epoch was raised last, as far as this leader knows.
    pub(crate) fn raised_at(&self) -> Option<Timestamp> {
        self.causes.iter().last().map(|cause| cause.at)
    }

    /// Notes whether a member has heard what it is to have: `is_new` when it is now told something else than it has
    /// said. Without a word of it (`says`) what was told before stands. True while it has not.
    pub(crate) fn note_told(&mut self, member: &Id, says: bool, is_new: bool) -> bool {
        let mut alarms = self.alarms.get(member).copied().unwrap_or_default();
        let is_unheard = is_new || (alarms.is_unheard && !says);
        if is_unheard != alarms.is_unheard {
            alarms.is_unheard = is_unheard;
            self.alarms.insert(member.clone(), alarms);
        }
        is_unheard
    }

    /// The group.
    pub fn group(&self) -> &Arc<Group> {
        &self.group
    }
}
