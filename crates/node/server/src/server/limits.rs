//! Limits on connections and requests.
//!
//! [`ServerLimits`] are fixed while the node runs, whereas a [`ConnectionQuotas`] can change. As in Kafka, controller and
//! broker listeners are counted separately, a dedicated inter-broker listener is exempt from
//! `max.connections`, a connection above `max.connections` waits for a slot, and one above its address's
//! limit is closed. If `max.connections` is lowered, idle connections are closed.
//!
//! Connections never use the file descriptors that logs need. Beyond their share they are refused, clients
//! before brokers and controllers. Before one is refused, the oldest unauthenticated connection is evicted,
//! because anyone can open those and could otherwise lock out all other clients.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use auth::ListenerSpec;
use locks::{Mutex, MutexGuard};
use tokio::sync::Notify;
use wire::api::ListenerKind;

/// The static limits of the server.
#[derive(Clone, Debug)]
pub struct ServerLimits {
    /// The maximum number of requests in progress per connection. The next one is read after a response is
    /// sent.
    pub pipelined_max: usize,
    /// `socket.request.max.bytes`.
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`.
    pub idle_max: Duration,
    /// The longest wait of a shutdown for pending responses.
    pub drain_max: Duration,
}

impl Default for ServerLimits {
    fn default() -> Self {
        Self {
            pipelined_max: 64,
            request_bytes_max: 100 << 20,
            idle_max: Duration::from_secs(600),
            drain_max: Duration::from_secs(2),
        }
    }
}

/// The limits on the number of connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionQuotas {
    /// `max.connections`, applied to broker and controller listeners separately.
    pub total: usize,
    /// `listener.name.NAME.max.connections`, by listener name.
    pub per_listener: BTreeMap<String, usize>,
    /// `max.connection.creation.rate`, in connections per second.
    pub creation_rate: usize,
    /// The creation rates of individual listeners.
    pub listener_creation_rates: BTreeMap<String, usize>,
    /// `max.connections.per.ip`.
    pub per_address: usize,
    /// `max.connections.per.ip.overrides`, which may be higher or lower than the default.
    pub address_overrides: BTreeMap<IpAddr, usize>,
    /// The dedicated inter-broker listener, if there is one.
    pub inter_broker_listener: Option<String>,
    /// The number of file descriptors that connections may use.
    pub descriptors: usize,
}

impl Default for ConnectionQuotas {
    fn default() -> Self {
        Self {
            total: usize::MAX,
            per_listener: BTreeMap::new(),
            creation_rate: usize::MAX,
            listener_creation_rates: BTreeMap::new(),
            per_address: usize::MAX,
            address_overrides: BTreeMap::new(),
            inter_broker_listener: None,
            descriptors: usize::MAX,
        }
    }
}

/// One in this many descriptors is reserved for controller listeners and the dedicated inter-broker listener.
const RESERVED_ONE_IN: usize = 10;

/// The reason why a connection is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum AdmissionError {
    #[error(
        "all {0} file descriptors for connections are in use; raise the limit of open files (ulimit -n, \
         LimitNOFILE)"
    )]
    Descriptors(usize),
    #[error("the client's address has reached max.connections.per.ip ({0})")]
    Address(usize),
}

/// Counts the open connections.
#[derive(Default)]
pub(super) struct ConnectionCounts {
    state: Mutex<CountsState>,
    /// Notified when a slot may have become free.
    changed: Notify,
    /// Notified when the limit may have been lowered.
    lowered: Notify,
}

#[derive(Default)]
struct CountsState {
    quota: ConnectionQuotas,
    open: BTreeMap<(ListenerKind, IpAddr), usize>,
    by_listener: BTreeMap<String, usize>,
    /// The connections that have not completed their handshake or authentication, oldest first.
    unauthenticated: BTreeMap<u64, Arc<ConnectionSlot>>,
    /// The number of connections admitted so far.
    admitted: u64,
}

/// An admitted connection, which is removed from the counts when dropped.
pub(super) struct Admission {
    counts: Arc<ConnectionCounts>,
    /// The connection's key in `unauthenticated`.
    number: u64,
    slot: Arc<ConnectionSlot>,
}

/// The slot that a connection occupies.
struct ConnectionSlot {
    listener: Arc<ListenerSpec>,
    /// The address for which the connection is counted. It changes only under the lock of the counts.
    address: Mutex<IpAddr>,
    is_released: AtomicBool,
    /// Notified when the connection is evicted.
    eviction: Notify,
}

impl ConnectionCounts {
    /// Replaces the quotas.
    pub(super) fn set_quotas(&self, quota: ConnectionQuotas) {
        self.lock().quota = quota;
        self.changed.notify_waiters();
        self.lowered.notify_waiters();
    }

    /// Admits a connection from `address`, waiting until `max.connections` allows it.
    pub(super) async fn admit(
        self: &Arc<Self>,
        listener: &Arc<ListenerSpec>,
        address: IpAddr,
    ) -> Result<Admission, AdmissionError> {
        // A dual-stack socket reports an IPv4 peer as an IPv4-mapped IPv6 address.
        let address = address.to_canonical();
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            // Register before the check, so that no notification is missed.
            changed.as_mut().enable();
            if let Some(result) = self.lock().try_admit(listener, address) {
                return result.map(|(number, slot)| Admission { counts: self.clone(), number, slot });
            }
            changed.await;
        }
    }

    /// Returns the number of open connections of each listener that has had one.
    pub(super) fn open(&self) -> BTreeMap<String, usize> {
        self.lock().by_listener.clone()
    }

    /// Returns the broker-wide and the listener's own connection creation rate, where they apply to
    /// `listener`.
    pub(super) fn creation_rates(&self, listener: &ListenerSpec) -> [Option<usize>; 2] {
        let state = self.lock();
        let quota = &state.quota;
        let is_client_listener = listener.kind == ListenerKind::Broker
            && quota.inter_broker_listener.as_ref() != Some(&listener.name);
        let total = Some(quota.creation_rate).filter(|rate| is_client_listener && *rate < usize::MAX);
        [total, quota.listener_creation_rates.get(&listener.name).copied()]
    }

    fn lock(&self) -> MutexGuard<'_, CountsState> {
        self.state.lock().expect("the lock is not poisoned")
    }
}

impl CountsState {
    /// Tries to admit a connection. Returns `None` if it must wait.
    fn try_admit(
        &mut self,
        listener: &Arc<ListenerSpec>,
        address: IpAddr,
    ) -> Option<Result<(u64, Arc<ConnectionSlot>), AdmissionError>> {
        let is_inter_broker = self.quota.inter_broker_listener.as_ref() == Some(&listener.name);
        let quota = &self.quota;
        let listener_count = self.by_listener.get(&listener.name).copied().unwrap_or(0);
        let listener_max = quota.per_listener.get(&listener.name).copied().unwrap_or(usize::MAX);
        if listener_count >= listener_max
            || (self.count_of_kind(listener.kind) >= quota.total && !is_inter_broker)
        {
            return None;
        }
        if let Err(error) = self.check_address(listener.kind, address) {
            return Some(Err(error));
        }
        let is_client_listener = listener.kind == ListenerKind::Broker && !is_inter_broker;
        let reserved = if is_client_listener { self.quota.descriptors / RESERVED_ONE_IN } else { 0 };
        let descriptors_max = self.quota.descriptors - reserved;
        while self.open.values().sum::<usize>() >= descriptors_max {
            if !self.evict_unauthenticated() {
                return Some(Err(AdmissionError::Descriptors(descriptors_max)));
            }
        }
        *self.open.entry((listener.kind, address)).or_default() += 1;
        *self.by_listener.entry(listener.name.clone()).or_default() += 1;
        let slot = Arc::new(ConnectionSlot {
            listener: listener.clone(),
            address: Mutex::new(address),
            is_released: AtomicBool::new(false),
            eviction: Notify::new(),
        });
        self.admitted += 1;
        self.unauthenticated.insert(self.admitted, slot.clone());
        Some(Ok((self.admitted, slot)))
    }

    /// Fails if `address` may not have another connection.
    fn check_address(&self, kind: ListenerKind, address: IpAddr) -> Result<(), AdmissionError> {
        let count = self.open.get(&(kind, address)).copied().unwrap_or(0);
        let max = self.quota.address_overrides.get(&address).copied().unwrap_or(self.quota.per_address);
        if count >= max { Err(AdmissionError::Address(max)) } else { Ok(()) }
    }

    /// Evicts the oldest unauthenticated connection. Returns `false` if there is none.
    fn evict_unauthenticated(&mut self) -> bool {
        let Some((_, slot)) = self.unauthenticated.pop_first() else { return false };
        self.release(&slot);
        slot.eviction.notify_one();
        true
    }

    fn count_of_kind(&self, kind: ListenerKind) -> usize {
        self.open.iter().filter(|((of, _), _)| *of == kind).map(|(_, count)| count).sum()
    }

    /// Removes a connection from the counts. Idempotent.
    fn release(&mut self, slot: &ConnectionSlot) {
        if slot.is_released.swap(true, Ordering::Relaxed) {
            return;
        }
        self.decrement((slot.listener.kind, *slot.address.lock().expect("the lock is not poisoned")));
        *self.by_listener.get_mut(&slot.listener.name).expect("the connection was counted") -= 1;
    }

    fn decrement(&mut self, key: (ListenerKind, IpAddr)) {
        let count = self.open.get_mut(&key).expect("the connection was counted");
        *count -= 1;
        if *count == 0 {
            self.open.remove(&key);
        }
    }
}

impl Admission {
    /// Exempts the connection from eviction, once it is authenticated or needs no authentication. Returns
    /// `false` if it was already evicted.
    pub(super) fn mark_authenticated(&self) -> bool {
        self.counts.lock().unauthenticated.remove(&self.number);
        !self.slot.is_released.load(Ordering::Relaxed)
    }

    /// Counts the connection for another address, so that the users of a node's web console cannot exhaust the
    /// `max.connections.per.ip` that the node needs for replication.
    pub(super) fn transfer(&self, to: IpAddr) -> Result<(), AdmissionError> {
        let (kind, to) = (self.slot.listener.kind, to.to_canonical());
        let mut state = self.counts.lock();
        let mut address = self.slot.address.lock().expect("the lock is not poisoned");
        if *address != to && !self.slot.is_released.load(Ordering::Relaxed) {
            state.check_address(kind, to)?;
            state.decrement((kind, std::mem::replace(&mut *address, to)));
            *state.open.entry((kind, to)).or_default() += 1;
        }
        Ok(())
    }

    /// Waits until this connection is evicted, after which it is no longer counted. Never returns after a
    /// successful [`mark_authenticated`](Self::mark_authenticated).
    pub(super) async fn evicted(self: Arc<Self>) {
        self.slot.eviction.notified().await;
    }

    /// Waits until this connection must close because `max.connections` was lowered. It is then no longer
    /// counted.
    pub(super) async fn limit_exceeded(self: Arc<Self>) {
        let mut lowered = self.counts.lowered.notified();
        loop {
            lowered.await;
            // Register before the check, so that no notification is missed.
            lowered = self.counts.lowered.notified();
            let mut state = self.counts.lock();
            let is_inter_broker =
                state.quota.inter_broker_listener.as_ref() == Some(&self.slot.listener.name);
            if !is_inter_broker && state.count_of_kind(self.slot.listener.kind) > state.quota.total {
                state.release(&self.slot);
                return;
            }
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut state = self.counts.lock();
        state.unauthenticated.remove(&self.number);
        state.release(&self.slot);
        drop(state);
        self.counts.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};
    use std::sync::Arc;

    use auth::ListenerSpec;
    use futures_util::FutureExt;
    use wire::api::ListenerKind;

    use super::{Admission, AdmissionError, ConnectionCounts, ConnectionQuotas};

    fn counts(quota: ConnectionQuotas) -> Arc<ConnectionCounts> {
        let counts = Arc::new(ConnectionCounts::default());
        counts.set_quotas(quota);
        counts
    }

    fn listener(name: &str) -> Arc<ListenerSpec> {
        let kind = if name == "CONTROLLER" { ListenerKind::Controller } else { ListenerKind::Broker };
        Arc::new(ListenerSpec { name: name.to_owned(), kind, address: String::new() })
    }

    fn host(last: u8) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(10, 0, 0, last))
    }

    /// Tries to admit a connection. Returns `None` if it must wait.
    fn admit(
        counts: &Arc<ConnectionCounts>,
        to: &str,
        from: u8,
    ) -> Option<Result<Admission, AdmissionError>> {
        counts.admit(&listener(to), host(from)).now_or_never()
    }

    /// Admits and authenticates as many connections as possible, up to 100.
    fn fill(counts: &Arc<ConnectionCounts>, to: &str) -> Vec<Admission> {
        let admitted = (0..100).map_while(|from| admit(counts, to, from)?.ok());
        admitted.inspect(|one| assert!(one.mark_authenticated())).collect()
    }

    #[tokio::test]
    async fn connection_above_the_limit_waits_for_a_slot_or_a_higher_limit() {
        let counts = counts(ConnectionQuotas { total: 2, ..ConnectionQuotas::default() });
        let mut held = fill(&counts, "PLAINTEXT");
        assert_eq!(held.len(), 2);
        let (third, fourth) = (listener("PLAINTEXT"), listener("PLAINTEXT"));
        let mut waiting = Box::pin(counts.admit(&third, host(3)));
        assert!(waiting.as_mut().now_or_never().is_none());
        held.pop();
        held.push(waiting.await.expect("a slot is free"));
        let mut waiting = Box::pin(counts.admit(&fourth, host(4)));
        assert!(waiting.as_mut().now_or_never().is_none());
        counts.set_quotas(ConnectionQuotas { total: 3, ..ConnectionQuotas::default() });
        waiting.await.expect("the limit was raised");
    }

    #[tokio::test]
    async fn lowering_the_limit_closes_client_connections_only() {
        let inter_broker_listener = Some("INTERNAL".to_owned());
        let quota = ConnectionQuotas { total: 5, inter_broker_listener, ..ConnectionQuotas::default() };
        let counts = counts(quota.clone());
        let held =
            [fill(&counts, "PLAINTEXT"), vec![admit(&counts, "INTERNAL", 9).expect("room").expect("room")]];
        let mut waiting: Vec<_> =
            held.into_iter().flatten().map(|one| Box::pin(Arc::new(one).limit_exceeded())).collect();
        let mut closed = || waiting.iter_mut().map(|one| one.now_or_never().is_some()).collect::<Vec<_>>();
        assert_eq!(closed(), [false; 6]);
        counts.set_quotas(ConnectionQuotas { total: 4, ..quota });
        assert_eq!(
            closed(),
            [true, true, false, false, false, false],
            "four must remain, including the inter-broker connection"
        );
    }

    #[test]
    fn clients_cannot_lock_out_controllers_or_the_inter_broker_listener() {
        let inter_broker_listener = Some("INTERNAL".to_owned());
        let counts =
            counts(ConnectionQuotas { total: 5, inter_broker_listener, ..ConnectionQuotas::default() });
        let _clients = fill(&counts, "PLAINTEXT");
        assert!(admit(&counts, "PLAINTEXT", 9).is_none());
        assert!(matches!(admit(&counts, "INTERNAL", 9), Some(Ok(_))));
        assert_eq!(fill(&counts, "CONTROLLER").len(), 5);
    }

    #[test]
    fn descriptor_limit_reserves_a_share_for_nodes() {
        let inter_broker_listener = Some("INTERNAL".to_owned());
        let counts = counts(ConnectionQuotas {
            descriptors: 40,
            inter_broker_listener,
            ..ConnectionQuotas::default()
        });
        let _clients = fill(&counts, "PLAINTEXT");
        let error = admit(&counts, "PLAINTEXT", 200).expect("the result is immediate").err();
        assert_eq!(error, Some(AdmissionError::Descriptors(36)));
        let _controllers = fill(&counts, "CONTROLLER");
        let error = admit(&counts, "INTERNAL", 200).expect("the result is immediate").err();
        assert_eq!(error, Some(AdmissionError::Descriptors(40)));
    }

    #[test]
    fn oldest_unauthenticated_connections_are_evicted_when_descriptors_run_out() {
        let counts = counts(ConnectionQuotas { descriptors: 10, ..ConnectionQuotas::default() });
        let held: Vec<_> = admit_unauthenticated(&counts, 9).into_iter().map(Arc::new).collect();
        assert!(held[0].mark_authenticated());
        let mut evicted: Vec<_> = held.iter().map(|one| Box::pin(one.clone().evicted())).collect();
        let mut poll_evicted =
            || evicted.iter_mut().map(|one| one.now_or_never().is_some()).collect::<Vec<_>>();
        assert_eq!(poll_evicted(), [false; 9]);
        let _more = admit_unauthenticated(&counts, 2);
        assert_eq!(poll_evicted()[..4], [false, true, true, false]);
        assert!(!held[1].mark_authenticated(), "the connection was already evicted");
        drop((evicted, held));
        assert_eq!(
            admit_unauthenticated(&counts, 7).len(),
            7,
            "an evicted connection must be released only once"
        );
    }

    /// Admits `count` unauthenticated connections, which must succeed.
    fn admit_unauthenticated(counts: &Arc<ConnectionCounts>, count: u8) -> Vec<Admission> {
        let each =
            (0..count).map(|from| admit(counts, "PLAINTEXT", from).expect("no waiting").expect("room"));
        each.collect()
    }

    #[test]
    fn listener_limit_applies_in_addition() {
        let of_listener = [("EXTERNAL".to_owned(), 3)].into();
        let counts =
            counts(ConnectionQuotas { total: 10, per_listener: of_listener, ..ConnectionQuotas::default() });
        let _external = fill(&counts, "EXTERNAL");
        assert!(admit(&counts, "EXTERNAL", 9).is_none());
        assert_eq!(fill(&counts, "PLAINTEXT").len(), 7);
    }

    #[test]
    fn address_override_replaces_the_default_limit() {
        let of_address = [(host(1), 2), (host(2), 0)].into();
        let counts = counts(ConnectionQuotas {
            per_address: 1,
            address_overrides: of_address,
            ..ConnectionQuotas::default()
        });
        // An IPv4-mapped address counts as the same host.
        let mapped = IpAddr::V6(Ipv4Addr::new(10, 0, 0, 1).to_ipv6_mapped());
        let second = counts.admit(&listener("PLAINTEXT"), mapped).now_or_never();
        let _held = [admit(&counts, "PLAINTEXT", 1), second]
            .map(|admitted| admitted.expect("no waiting").expect("the limit of 10.0.0.1 is 2"));
        for (from, allowed) in [(1, 2), (2, 0)] {
            let error = admit(&counts, "PLAINTEXT", from).expect("no waiting").err();
            assert_eq!(error, Some(AdmissionError::Address(allowed)));
        }
        assert!(matches!(admit(&counts, "PLAINTEXT", 3), Some(Ok(_))));
    }
}
