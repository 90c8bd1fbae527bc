//! Selects the trash entries that eviction, expiry and purges must leave for restores.
//!
//! Invariant: no entry is erased while the metadata has a restore that this broker has yet to complete from it.

use std::collections::BTreeSet;

use log::trash::{Entry, Trash};
use removal::EvictionRank;

use crate::trash::BrokerTrash;

/// The restores that a broker has to complete.
pub trait RestoreClaims {
    /// Whether the controller may have accepted a restore that this broker does not know.
    fn may_be_incomplete(&self) -> bool;

    /// Removes the entries that a known restore still needs. Takes no partition lock, because appends wait for it.
    fn remove_claimed(&self, entries: &mut Vec<Entry>);
}

/// The bytes that a file system lacks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Shortage {
    /// To reach the eviction threshold.
    pub total: u64,
    /// The part without which the node cannot write its metadata.
    pub essential: u64,
}

impl BrokerTrash {
    /// Erases unclaimed entries of `dirs`, and returns them. While the claims may be incomplete, possibly only copies
    /// are erased only for the essential shortage.
    pub fn evict(&self, dirs: &[&Trash], shortage: Shortage, claims: &dyn RestoreClaims) -> Vec<Entry> {
        if shortage.total == 0 {
            return Vec::new();
        }
        let mut entries: Vec<Entry> = dirs.iter().flat_map(|dir| dir.entries(|it| !it.is_held)).collect();
        let may_be_incomplete = claims.may_be_incomplete();
        claims.remove_claimed(&mut entries);
        let unclaimed: BTreeSet<_> = entries.into_iter().map(|it| it.path).collect();
        let order = |it: &Entry, records| match unclaimed.contains(&it.path) {
            true => self.eviction_order(it, records),
            false => (EvictionRank::Claimed, it.time),
        };
        let shortage_for = |rank: EvictionRank| match rank {
            EvictionRank::Claimed => 0,
            _ if may_be_incomplete && rank.may_be_only_copy() => shortage.essential,
            _ => shortage.total,
        };
        Trash::evict(dirs, shortage_for, order)
    }
}
