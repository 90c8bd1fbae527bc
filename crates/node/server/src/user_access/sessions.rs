//! The sessions and the failed logins of one node, in memory. Time is an argument.
//!
//! Both tables are bounded, and filling one cannot keep other users out.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use sha2::{Digest, Sha256};

/// A session can hold a token of several KiB.
const SESSIONS_MAX: usize = 1024;
/// Failed logins of one user from one address, after which further attempts are rejected.
const FAILURES_MAX: u32 = 10;
/// The time from the first failure until the count starts again.
pub(crate) const FAILURE_WINDOW: Duration = Duration::from_secs(60);
/// More than the logins that can fail within the window.
const FAILURE_ENTRIES_MAX: usize = 4096;

/// The SHA-256 hash of a secret. The time of a lookup by hash reveals nothing about the secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretHash([u8; 32]);

impl SecretHash {
    /// Hashes a secret.
    pub fn of(secret: &[u8]) -> Self {
        Self(Sha256::digest(secret).into())
    }
}

/// Sessions with a value of type `T`.
pub(crate) struct Sessions<T> {
    timeout: Duration,
    entries: BTreeMap<SecretHash, Session<T>>,
}

struct Session<T> {
    principal: String,
    started: Instant,
    value: T,
}

impl<T> Sessions<T> {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, entries: BTreeMap::new() }
    }

    /// Adds a session. At the limit, the principal with the most sessions loses its oldest.
    pub(crate) fn insert(&mut self, id: SecretHash, principal: String, value: T, now: Instant) {
        self.entries.retain(|_, session| now.duration_since(session.started) < self.timeout);
        if self.entries.len() >= SESSIONS_MAX {
            let mut counts = BTreeMap::<&str, usize>::new();
            for session in self.entries.values() {
                *counts.entry(&session.principal).or_default() += 1;
            }
            let rank = |session: &Session<T>| (counts[session.principal.as_str()], now - session.started);
            let evicted = self.entries.iter().max_by_key(|(_, session)| rank(session)).map(|(id, _)| *id);
            self.entries.remove(&evicted.expect("the limit is above zero"));
        }
        self.entries.insert(id, Session { principal, started: now, value });
    }

    pub(crate) fn get(&self, id: SecretHash, now: Instant) -> Option<&T> {
        let session = self.entries.get(&id)?;
        (now.duration_since(session.started) < self.timeout).then_some(&session.value)
    }

    pub(crate) fn remove(&mut self, id: SecretHash) {
        self.entries.remove(&id);
    }
}

/// Counts failed logins by address and user. Behind a proxy all users have one address, and a user can be
/// attacked from any address, so neither alone is the key.
#[derive(Default)]
pub(crate) struct FailedLogins(BTreeMap<(IpAddr, SecretHash), (Instant, u32)>);

impl FailedLogins {
    pub(crate) fn is_blocked(&self, from: IpAddr, user: SecretHash, now: Instant) -> bool {
        let entry = self.0.get(&(from, user));
        entry.is_some_and(|&(first, count)| count >= FAILURES_MAX && now - first < FAILURE_WINDOW)
    }

    pub(crate) fn record(&mut self, from: IpAddr, user: SecretHash, now: Instant) {
        self.0.retain(|_, (first, _)| now - *first < FAILURE_WINDOW);
        if self.0.len() < FAILURE_ENTRIES_MAX || self.0.contains_key(&(from, user)) {
            self.0.entry((from, user)).or_insert((now, 0)).1 += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{FAILURE_WINDOW, FAILURES_MAX, FailedLogins, SESSIONS_MAX, SecretHash, Sessions};

    fn id(number: usize) -> SecretHash {
        SecretHash::of(&number.to_le_bytes())
    }

    #[test]
    fn a_session_ends_at_its_timeout_even_if_it_is_used() {
        let (start, timeout) = (Instant::now(), Duration::from_secs(10));
        let mut sessions = Sessions::new(timeout);
        sessions.insert(id(1), "ann".to_owned(), (), start);
        assert!(sessions.get(id(1), start + timeout / 2).is_some() && sessions.get(id(2), start).is_none());
        assert!(sessions.get(id(1), start + timeout).is_none());
    }

    #[test]
    fn a_user_with_many_sessions_does_not_end_those_of_others() {
        let start = Instant::now();
        let mut sessions = Sessions::new(Duration::from_secs(10));
        sessions.insert(id(0), "ann".to_owned(), (), start);
        for number in 1..=SESSIONS_MAX {
            sessions.insert(id(number), "bob".to_owned(), (), start + Duration::from_micros(number as u64));
        }
        let exists = |number| sessions.get(id(number), start + Duration::from_secs(1)).is_some();
        assert_eq!([0, 1, 2, SESSIONS_MAX].map(exists), [true, false, true, true]);
        assert_eq!(sessions.entries.len(), SESSIONS_MAX);
    }

    #[test]
    fn failed_logins_block_one_user_at_one_address_for_a_while() {
        let (now, here, there) = (Instant::now(), [10, 0, 0, 1].into(), [10, 0, 0, 2].into());
        let mut failures = FailedLogins::default();
        for _ in 0..FAILURES_MAX {
            assert!(!failures.is_blocked(here, id(1), now));
            failures.record(here, id(1), now);
        }
        assert!(failures.is_blocked(here, id(1), now));
        assert!(!failures.is_blocked(there, id(1), now) && !failures.is_blocked(here, id(2), now));
        assert!(!failures.is_blocked(here, id(1), now + FAILURE_WINDOW));
    }
}
