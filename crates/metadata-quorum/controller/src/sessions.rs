//! Broker sessions, like Kafka's `BrokerHeartbeatManager`: soft state that is not stored in the metadata log.
//!
//! Only the active controller tracks sessions, and they restart on failover, because a timeout must be
//! measured on one clock. A session belongs to one registration (node id and broker epoch); a new
//! registration starts a new session.
//!
//! Decisions read the sessions and return a [`SessionUpdate`] to update them.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{BrokerEpoch, Millis, NodeId, Offset};

/// An update to one broker's session, produced by a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionUpdate {
    /// The broker sent a heartbeat or registered.
    Heartbeat {
        /// The broker id.
        broker: NodeId,
        /// The broker epoch.
        epoch: BrokerEpoch,
        /// The metadata offset that the broker has replayed, if it reported one.
        metadata_offset: Option<Offset>,
        /// The write latency that it reported, or zero.
        write_latency: Duration,
        /// The time of the request.
        time: Millis,
    },
    /// The broker started a controlled shutdown. It may stop once all other brokers have replayed `offset`.
    ControlledShutdown {
        /// The broker id.
        broker: NodeId,
        /// The broker epoch.
        epoch: BrokerEpoch,
        /// The offset of the last record that moved its leaderships.
        offset: Offset,
        /// The time of the request.
        time: Millis,
    },
    /// The broker is known to be dead or unresponsive, so its session ends immediately.
    Unresponsive {
        /// The broker id.
        broker: NodeId,
        /// The broker epoch.
        epoch: BrokerEpoch,
        /// The offset of the fencing record. If the broker is alive, it must replay this record before it is
        /// unfenced. Otherwise a broker that can send but not receive would flap.
        fenced_at: Offset,
    },
}

impl SessionUpdate {
    /// Returns the update for a registration, which reports neither an offset nor a latency.
    pub(crate) fn registered(broker: NodeId, epoch: BrokerEpoch, time: Millis) -> Self {
        Self::Heartbeat { broker, epoch, metadata_offset: None, write_latency: Duration::ZERO, time }
    }
}

#[derive(Clone, Copy, Debug)]
struct BrokerSession {
    epoch: BrokerEpoch,
    /// `None` if the broker is known to be dead.
    last_contact: Option<Millis>,
    metadata_offset: Option<Offset>,
    write_latency: Duration,
    shutdown_offset: Option<Offset>,
    fenced_at: Option<Offset>,
}

/// The broker sessions during one controller's leadership.
#[derive(Clone, Debug)]
pub struct BrokerSessions {
    started_at: Millis,
    brokers: BTreeMap<NodeId, BrokerSession>,
}

impl BrokerSessions {
    /// Creates an empty set of sessions. Every broker gets a full timeout starting at `now`.
    pub fn new(now: Millis) -> Self {
        Self { started_at: now, brokers: BTreeMap::new() }
    }

    /// Applies an update from a decision.
    pub fn apply(&mut self, update: SessionUpdate) {
        match update {
            SessionUpdate::Heartbeat { broker, epoch, metadata_offset, write_latency, time: at } => {
                let session = self.session_mut(broker, epoch);
                session.last_contact = Some(at);
                session.metadata_offset = session.metadata_offset.max(metadata_offset);
                session.write_latency = write_latency;
            }
            SessionUpdate::ControlledShutdown { broker, epoch, offset, time: at } => {
                let session = self.session_mut(broker, epoch);
                session.last_contact = Some(at);
                session.shutdown_offset = Some(offset);
            }
            SessionUpdate::Unresponsive { broker, epoch, fenced_at } => {
                let session = self.session_mut(broker, epoch);
                session.last_contact = None;
                session.fenced_at = Some(fenced_at);
            }
        }
    }

    /// Extends all sessions by `stalled`, the time during which this controller itself was paused.
    pub fn extend_after_stall(&mut self, stalled: Duration) {
        self.started_at = self.started_at.after(stalled);
        for last_contact in self.brokers.values_mut().filter_map(|session| session.last_contact.as_mut()) {
            *last_contact = last_contact.after(stalled);
        }
    }

    fn session_mut(&mut self, broker: NodeId, epoch: BrokerEpoch) -> &mut BrokerSession {
        let fresh = BrokerSession {
            epoch,
            last_contact: Some(self.started_at),
            metadata_offset: None,
            write_latency: Duration::ZERO,
            shutdown_offset: None,
            fenced_at: None,
        };
        let session = self.brokers.entry(broker).or_insert(fresh);
        if session.epoch != epoch {
            *session = fresh;
        }
        session
    }

    fn get(&self, broker: NodeId, epoch: BrokerEpoch) -> Option<&BrokerSession> {
        self.brokers.get(&broker).filter(|session| session.epoch == epoch)
    }

    /// Returns the time at which the session of this registration expires.
    pub fn expires_at(&self, broker: NodeId, epoch: BrokerEpoch, timeout: Duration) -> Millis {
        let last_contact =
            self.get(broker, epoch).map_or(Some(self.started_at), |session| session.last_contact);
        last_contact.map_or(self.started_at, |last_contact| last_contact.after(timeout))
    }

    /// Whether this controller has heard from this registration within `timeout`.
    ///
    /// This is stricter than "not yet expired". After a failover, a broker that has not made contact is not
    /// fenced early, but its next incarnation may take over its id immediately.
    pub fn is_alive(&self, broker: NodeId, epoch: BrokerEpoch, timeout: Duration, now: Millis) -> bool {
        let last_contact = self.get(broker, epoch).and_then(|session| session.last_contact);
        last_contact.is_some_and(|last_contact| now < last_contact.after(timeout))
    }

    /// Returns the highest metadata offset that this registration has reported.
    pub fn metadata_offset(&self, broker: NodeId, epoch: BrokerEpoch) -> Option<Offset> {
        self.get(broker, epoch)?.metadata_offset
    }

    /// Returns the write latency that this registration has last reported, or zero.
    pub fn write_latency(&self, broker: NodeId, epoch: BrokerEpoch) -> Duration {
        self.get(broker, epoch).map_or(Duration::ZERO, |session| session.write_latency)
    }

    /// Returns the offset that this registration must replay before it is unfenced, if it was fenced for
    /// being unresponsive.
    pub fn fenced_at(&self, broker: NodeId, epoch: BrokerEpoch) -> Option<Offset> {
        self.get(broker, epoch)?.fenced_at
    }

    /// Returns the offset that all other brokers must replay before this broker may shut down.
    pub fn shutdown_offset(&self, broker: NodeId, epoch: BrokerEpoch) -> Option<Offset> {
        self.get(broker, epoch)?.shutdown_offset
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{BrokerEpoch, Millis, NodeId, Offset};

    use super::{BrokerSessions, SessionUpdate};

    const TIMEOUT: Duration = Duration::from_millis(9_000);

    fn heartbeat(broker: i32, epoch: i64, offset: i64, at: u64) -> SessionUpdate {
        let (broker, epoch) = (NodeId::new(broker), BrokerEpoch::new(epoch));
        SessionUpdate::Heartbeat {
            broker,
            epoch,
            metadata_offset: Offset::from_wire(offset),
            write_latency: Duration::ZERO,
            time: Millis::new(at),
        }
    }

    /// Applies `updates` to sessions that started at time 1,000, and describes broker 1 with epoch 5 at time
    /// 12,000.
    fn check(updates: &[SessionUpdate], expected: &str) {
        let mut sessions = BrokerSessions::new(Millis::new(1_000));
        for &update in updates {
            sessions.apply(update);
        }
        let (broker, epoch) = (NodeId::new(1), BrokerEpoch::new(5));
        let actual = format!(
            "expires={} alive={} offset={:?}",
            sessions.expires_at(broker, epoch, TIMEOUT).get(),
            sessions.is_alive(broker, epoch, TIMEOUT, Millis::new(12_000)),
            sessions.metadata_offset(broker, epoch).map(Offset::get),
        );
        assert_eq!(actual, expected);
    }

    #[test]
    fn unseen_broker_gets_a_full_timeout_but_is_not_alive() {
        check(&[], "expires=10000 alive=false offset=None");
    }

    #[test]
    fn each_heartbeat_extends_the_session() {
        check(&[heartbeat(1, 5, 7, 4_000)], "expires=13000 alive=true offset=Some(7)");
        check(&[heartbeat(1, 5, 7, 2_000)], "expires=11000 alive=false offset=Some(7)");
        check(
            &[heartbeat(1, 5, 7, 2_000), heartbeat(1, 5, -1, 3_500)],
            "expires=12500 alive=true offset=Some(7)",
        );
    }

    #[test]
    fn session_belongs_to_one_registration() {
        check(&[heartbeat(1, 4, 7, 4_000)], "expires=10000 alive=false offset=None");
        check(
            &[heartbeat(1, 4, 7, 4_000), heartbeat(1, 5, 8, 5_000)],
            "expires=14000 alive=true offset=Some(8)",
        );
        check(&[heartbeat(2, 5, 7, 4_000)], "expires=10000 alive=false offset=None");
    }

    #[test]
    fn session_of_a_dead_broker_is_expired() {
        let fenced_at = Offset::new(8);
        let unresponsive =
            SessionUpdate::Unresponsive { broker: NodeId::new(1), epoch: BrokerEpoch::new(5), fenced_at };
        check(&[heartbeat(1, 5, 7, 4_000), unresponsive], "expires=1000 alive=false offset=Some(7)");
        check(
            &[heartbeat(1, 5, 7, 4_000), unresponsive, heartbeat(1, 5, 9, 6_000)],
            "expires=15000 alive=true offset=Some(9)",
        );
    }

    #[test]
    fn controller_stall_does_not_expire_sessions() {
        let mut sessions = BrokerSessions::new(Millis::new(1_000));
        sessions.apply(heartbeat(1, 5, 7, 4_000));
        sessions.extend_after_stall(Duration::from_secs(10));
        let expires = |broker| sessions.expires_at(NodeId::new(broker), BrokerEpoch::new(5), TIMEOUT).get();
        assert_eq!((expires(1), expires(2)), (23_000, 20_000));
    }
}
