//! The kinds of the balancer's moves. A released code never changes.

use super::BalancerMove;

/// The value of [`BalancerMove::kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum MoveKind {
    /// A reassignment that replaces one replica.
    Replica = 1,
    /// A move to another log directory of the same broker.
    Directory = 2,
    /// A change of the preferred leader, and its election.
    Leader = 3,
}

impl MoveKind {
    /// Returns its name for users.
    pub fn name(self) -> &'static str {
        match self {
            Self::Replica => "replica",
            Self::Directory => "directory",
            Self::Leader => "leader",
        }
    }
}

impl BalancerMove {
    /// The `goal` of a move that replaces a lost replica.
    pub const REPAIR_GOAL: i8 = 1;
    /// The `goal` of a move that relieves a full disk.
    pub const DISK_GOAL: i8 = 3;

    /// Returns the kind, or `None` for one of a later release.
    pub fn kind(&self) -> Option<MoveKind> {
        [MoveKind::Replica, MoveKind::Directory, MoveKind::Leader]
            .into_iter()
            .find(|it| *it as i8 == self.kind)
    }
}
