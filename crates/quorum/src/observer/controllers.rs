//! Whom to ask: the leader once it is known, else one controller after the other.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{LeaderEpoch, NodeId};
use net::{ConnectError, ConnectOptions, Dialer, Network};
use tokio::time::Instant;

use super::{ControllerSource, ObserverOptions};
use crate::voters::Voters;

/// Largest answer taken: a fetch asks for less, but one batch comes whole.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// For so many fetch timeouts a controller that did not respond is skipped, if there are others.
const SKIP_TIMEOUTS: u32 = 2;

/// The controllers and who of them leads.
pub(super) struct Controllers {
    network: Arc<dyn Network>,
    options: ConnectOptions,
    listener: String,
    bootstrap: Vec<(String, u16)>,
    /// The voters that the log names and `bootstrap` does not: those may all have been replaced.
    logged: Vec<(String, u16)>,
    known: BTreeMap<NodeId, (String, u16)>,
    next: usize,
    leader: Option<NodeId>,
    /// Of the newest leader that there was.
    epoch: LeaderEpoch,
    /// The leader, where it was said to be, did not help.
    astray: bool,
    /// The address that is skipped, and until when.
    silent: Option<((String, u16), Instant)>,
    /// By address. Connection setup continues while other controllers are tried.
    dialers: BTreeMap<(String, u16), Arc<Dialer>>,
}

impl Controllers {
    pub(super) fn new(options: &ObserverOptions) -> Self {
        let mut known = BTreeMap::new();
        let bootstrap = match &options.controllers {
            ControllerSource::Bootstrap(addresses) => addresses.clone(),
            ControllerSource::Static(voters) => {
                for (id, voter) in &voters.0 {
                    if let Some(endpoint) = voter.endpoint(&options.listener) {
                        known.insert(*id, (endpoint.host.clone(), endpoint.port));
                    }
                }
                known.values().cloned().collect()
            }
        };
        let connect = ConnectOptions {
            client_id: format!("observer-{}", options.node),
            connect_timeout: options.tuning.fetch_timeout,
            waits_while_receiving: true,
            response_bytes_max: RESPONSE_BYTES_MAX,
        };
        let (network, listener) = (options.network.clone(), options.listener.clone());
        let (next, leader, astray, silent) = (0, None, false, None);
        let (logged, epoch) = (Vec::new(), LeaderEpoch::new(0));
        Self {
            network,
            options: connect,
            listener,
            bootstrap,
            logged,
            known,
            next,
            leader,
            epoch,
            astray,
            silent,
            dialers: BTreeMap::new(),
        }
    }

    /// The log says who votes.
    pub(super) fn note_voters(&mut self, voters: &Voters) {
        let endpoints = voters.0.values().filter_map(|voter| voter.endpoint(&self.listener));
        let addresses = endpoints.map(|endpoint| (endpoint.host.clone(), endpoint.port));
        self.logged = addresses.filter(|address| !self.bootstrap.contains(address)).collect();
    }

    /// The leader and its epoch, as far as this node was told.
    pub(super) fn led(&self) -> (Option<NodeId>, LeaderEpoch) {
        (self.leader, self.epoch)
    }

    /// Somebody said who leads. A leader of an older epoch is no news.
    ///
    /// An epoch without a leader is a candidate's. It may be lost with its disk, and then the next leader has an older
    /// one: whoever had waited for a leader of that epoch would wait for ever.
    pub(super) fn note_leader(&mut self, leader: Option<NodeId>, epoch: LeaderEpoch) {
        if leader.is_none() && epoch > self.epoch {
            self.leader = None;
        } else if leader.is_some() && epoch >= self.epoch {
            self.astray &= (self.leader, self.epoch) == (leader, epoch);
            (self.leader, self.epoch) = (leader, epoch);
        }
    }

    /// Discards what controllers said of leaders after `epoch`.
    pub(super) fn reset_to(&mut self, epoch: LeaderEpoch) {
        (self.leader, self.epoch) = (None, epoch);
    }

    /// Whether the leader can be asked, or another controller must be.
    pub(super) fn can_ask_leader(&self) -> bool {
        !self.astray && self.leader.is_some_and(|leader| self.known.contains_key(&leader))
    }

    /// Somebody said where a controller listens.
    pub(super) fn note_address(&mut self, node: NodeId, host: String, port: u16) {
        self.known.insert(node, (host, port));
    }

    /// Whoever was asked last did not help: ask another.
    pub(super) fn give_up(&mut self) {
        self.astray = true;
        self.next = self.next.wrapping_add(1);
    }

    /// `peer`, as its connection names it, did not answer: the others come first for a while.
    pub(super) fn note_silent(&mut self, peer: &str) {
        let address =
            peer.rsplit_once(':').and_then(|(host, port)| Some((host.to_owned(), port.parse().ok()?)));
        let until = Instant::now() + self.options.connect_timeout * SKIP_TIMEOUTS;
        self.silent = address.map(|address| (address, until));
    }

    /// The dialer for the leader, or for the controller whose turn it is.
    pub(super) fn choose(&mut self) -> Result<Arc<Dialer>, ConnectError> {
        let leader = self.leader.and_then(|leader| self.known.get(&leader));
        let mut all: Vec<&(String, u16)> = self.bootstrap.iter().chain(&self.logged).collect();
        // A leader that did not respond in time gets another turn, even if it is not configured.
        all.extend(leader.filter(|leader| !all.contains(leader)));
        let turn = || {
            let mut round = all.iter().copied().cycle().skip(self.next % all.len().max(1)).take(all.len());
            let silent = self.silent.as_ref().filter(|(_, until)| Instant::now() < *until);
            let other = round.clone().find(|address| silent.is_none_or(|(silent, _)| silent != *address));
            other.or_else(|| round.next())
        };
        let Some(address) = leader.filter(|_| !self.astray).or_else(turn) else {
            let source = std::io::Error::new(std::io::ErrorKind::NotFound, "no controller is configured");
            return Err(ConnectError::Io { host: "controllers".to_owned(), port: 0, source });
        };
        self.dialers.retain(|address, _| all.contains(&address));
        let new = || Arc::new(Dialer::new(self.network.clone(), &address.0, address.1, self.options.clone()));
        Ok(self.dialers.entry(address.clone()).or_insert_with(new).clone())
    }
}
