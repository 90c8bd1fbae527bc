//! Share sessions: the partitions that each member reads from this broker, so that requests carry only
//! changes.
//!
//! A request with epoch 0 opens a session, each later one increments the epoch, and -1 closes it. Each member
//! of a group has one session, bound to its connection. When the connection closes, the member's records are
//! released.
//!
//! At the session limit no more sessions are opened, and a member without one gets no records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, Weak};

use auth::ConnectionInfo;
use locks::{Mutex, MutexGuard};
use model::ErrorCode;
use wire::messages::WireUuid;

/// The epoch of a request that opens a session.
pub const INITIAL: i32 = 0;
/// The epoch of a request that closes the session.
pub const FINAL: i32 = -1;

/// Identifies a share session by its group and member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareSessionKey {
    /// The group.
    pub group: String,
    /// The member ID.
    pub member: Arc<str>,
}

/// The topic ID and partition index in a request. The partition may not exist.
pub type RequestedPartition = (WireUuid, i32);

struct ShareSession {
    /// The epoch that the next request must send.
    epoch: i32,
    partitions: BTreeSet<RequestedPartition>,
    /// Dropped when the connection closes.
    connection: Weak<ConnectionInfo>,
}

/// The share sessions of this broker.
#[derive(Default)]
pub struct ShareSessionCache(Mutex<BTreeMap<ShareSessionKey, ShareSession>>);

/// The changes that a request makes to its session.
pub struct SessionChanges {
    /// Partitions to add.
    pub added: Vec<RequestedPartition>,
    /// Partitions to remove.
    pub forgotten: Vec<RequestedPartition>,
}

impl ShareSessionCache {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ShareSessionKey, ShareSession>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a session, replacing the member's previous one. Fails if `sessions_max` are open.
    pub fn open(
        &self,
        key: &ShareSessionKey,
        connection: &Arc<ConnectionInfo>,
        partitions: Vec<RequestedPartition>,
        sessions_max: usize,
    ) -> Result<(), ErrorCode> {
        let mut sessions = self.lock();
        sessions.remove(key);
        if sessions.len() >= sessions_max {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let mut session =
            ShareSession { epoch: 1, partitions: BTreeSet::new(), connection: Arc::downgrade(connection) };
        session.change(SessionChanges { added: partitions, forgotten: Vec::new() });
        sessions.insert(key.clone(), session);
        Ok(())
    }

    /// Validates the epoch, applies the changes, and returns the session's partitions.
    pub fn advance(
        &self,
        key: &ShareSessionKey,
        epoch: i32,
        changes: SessionChanges,
    ) -> Result<Vec<RequestedPartition>, ErrorCode> {
        let mut sessions = self.lock();
        let session = sessions.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        session.change(changes);
        Ok(session.partitions.iter().copied().collect())
    }

    /// Whether the member has a session.
    pub fn has(&self, key: &ShareSessionKey) -> bool {
        self.lock().contains_key(key)
    }

    /// Whether the member has a session whose connection has ended.
    pub fn is_disconnected(&self, key: &ShareSessionKey) -> bool {
        self.lock().get(key).is_some_and(|session| session.connection.strong_count() == 0)
    }

    /// Whether any member of the group has a session.
    pub fn has_group(&self, group: &str) -> bool {
        let first = ShareSessionKey { group: group.to_owned(), member: Arc::from("") };
        self.lock().range(first..).next().is_some_and(|(key, _)| key.group == group)
    }

    /// Closes a session. Returns false if there was none.
    pub fn close(&self, key: &ShareSessionKey) -> bool {
        self.lock().remove(key).is_some()
    }

    /// Closes the sessions whose connections have closed, and returns their keys.
    pub fn close_disconnected(&self) -> Vec<ShareSessionKey> {
        let mut sessions = self.lock();
        let closed = sessions.extract_if(.., |_, session| session.connection.strong_count() == 0);
        closed.map(|(key, _)| key).collect()
    }

    /// Returns the number of sessions.
    pub fn len(&self) -> usize {
        self.lock().len()
    }

    /// Whether there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }
}

impl ShareSession {
    fn change(&mut self, changes: SessionChanges) {
        self.partitions.extend(changes.added);
        for requested in changes.forgotten {
            self.partitions.remove(&requested);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use auth::ConnectionInfo;
    use model::ErrorCode;
    use wire::messages::WireUuid;

    use super::{SessionChanges, ShareSessionCache, ShareSessionKey};

    fn key(group: &str, member: &str) -> ShareSessionKey {
        ShareSessionKey { group: group.to_owned(), member: Arc::from(member) }
    }

    fn requested(numbers: &[i32]) -> Vec<(WireUuid, i32)> {
        numbers.iter().map(|&number| (WireUuid::nil(), number)).collect()
    }

    fn changes(added: &[i32], forgotten: &[i32]) -> SessionChanges {
        SessionChanges { added: requested(added), forgotten: requested(forgotten) }
    }

    #[test]
    fn requests_must_follow_the_session_epoch() {
        let (sessions, a, connection) = (ShareSessionCache::default(), key("g", "a"), Arc::default());
        let next = |epoch, changes| sessions.advance(&a, epoch, changes);
        assert_eq!(next(1, changes(&[], &[])), Err(ErrorCode::ShareSessionNotFound));
        sessions.open(&a, &connection, requested(&[1, 2, 1]), 10).expect("below the limit");
        assert_eq!(next(1, changes(&[3], &[])), Ok(requested(&[1, 2, 3])));
        assert_eq!(next(1, changes(&[], &[])), Err(ErrorCode::InvalidShareSessionEpoch));
        assert_eq!(next(2, changes(&[1], &[2, 9])), Ok(requested(&[1, 3])));
        assert!(sessions.close(&a) && !sessions.close(&a));
    }

    #[test]
    fn sessions_end_with_their_connections() {
        let (sessions, [one, other]) =
            (ShareSessionCache::default(), [Arc::<ConnectionInfo>::default(), Arc::default()]);
        sessions.open(&key("g", "a"), &one, Vec::new(), 10).expect("below the limit");
        sessions.open(&key("h", "b"), &other, Vec::new(), 10).expect("below the limit");
        assert_eq!(sessions.close_disconnected(), []);
        drop(one);
        assert_eq!(sessions.close_disconnected(), [key("g", "a")]);
        assert!(!sessions.has_group("g") && sessions.has_group("h") && !sessions.has_group("a"));
    }

    #[test]
    fn at_the_limit_only_an_existing_session_can_be_replaced() {
        let (sessions, connection) = (ShareSessionCache::default(), Arc::default());
        sessions.open(&key("g", "a"), &connection, Vec::new(), 1).expect("below the limit");
        sessions.open(&key("g", "a"), &connection, Vec::new(), 1).expect("it is the same member");
        let result = sessions.open(&key("g", "b"), &connection, Vec::new(), 1);
        assert_eq!(result, Err(ErrorCode::ShareSessionLimitReached));
    }
}
