//! Selects the controller to fetch from: the leader if it is known, otherwise each controller in turn.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{LeaderEpoch, NodeId};
use net::{ConnectError, ConnectOptions, Dialer, Network};
use tokio::time::Instant;

use super::{ControllerSource, ObserverOptions};
use crate::voters::Voters;

/// The maximum response size. A fetch requests less, but a single batch is always returned whole.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// The number of fetch timeouts for which an unresponsive controller is skipped, if there are others.
const SKIP_TIMEOUTS: u32 = 2;

/// The known controllers and their leader.
pub(super) struct ControllerSelector {
    network: Arc<dyn Network>,
    options: ConnectOptions,
    listener: String,
    bootstrap: Vec<(String, u16)>,
    /// Addresses of voters that are in the log but not in `bootstrap`, whose entries may all have been
    /// replaced.
    logged: Vec<(String, u16)>,
    addresses_by_node: BTreeMap<NodeId, (String, u16)>,
    next: usize,
    leader: Option<NodeId>,
    /// The epoch of the latest known leader.
    epoch: LeaderEpoch,
    /// Whether the last request to the leader's address failed.
    leader_failed: bool,
    /// The address that is skipped, and until when.
    skipped: Option<((String, u16), Instant)>,
    /// By address. Connection setup continues while other controllers are tried.
    dialers: BTreeMap<(String, u16), Arc<Dialer>>,
}

impl ControllerSelector {
    pub(super) fn new(options: &ObserverOptions) -> Self {
        let mut addresses_by_node = BTreeMap::new();
        let bootstrap = match &options.controllers {
            ControllerSource::Bootstrap(addresses) => addresses.clone(),
            ControllerSource::Static(voters) => {
                for (id, voter) in &voters.0 {
                    if let Some(endpoint) = voter.endpoint(&options.listener) {
                        addresses_by_node.insert(*id, (endpoint.host.clone(), endpoint.port));
                    }
                }
                addresses_by_node.values().cloned().collect()
            }
        };
        let connect = ConnectOptions {
            client_id: format!("observer-{}", options.node),
            connect_timeout: options.tuning.fetch_timeout,
            waits_while_receiving: true,
            response_bytes_max: RESPONSE_BYTES_MAX,
        };
        let (network, listener) = (options.network.clone(), options.listener.clone());
        let (next, leader, leader_failed, skipped) = (0, None, false, None);
        let (logged, epoch) = (Vec::new(), LeaderEpoch::new(0));
        Self {
            network,
            options: connect,
            listener,
            bootstrap,
            logged,
            addresses_by_node,
            next,
            leader,
            epoch,
            leader_failed,
            skipped,
            dialers: BTreeMap::new(),
        }
    }

    /// Updates the addresses from the voter set in the log.
    pub(super) fn update_voters(&mut self, voters: &Voters) {
        let endpoints = voters.0.values().filter_map(|voter| voter.endpoint(&self.listener));
        let addresses = endpoints.map(|endpoint| (endpoint.host.clone(), endpoint.port));
        self.logged = addresses.filter(|address| !self.bootstrap.contains(address)).collect();
    }

    /// Returns the last reported leader and its epoch.
    pub(super) fn leader_and_epoch(&self) -> (Option<NodeId>, LeaderEpoch) {
        (self.leader, self.epoch)
    }

    /// Records the leader reported in a response, unless its epoch is stale.
    ///
    /// An epoch without a leader is not adopted, because it is a candidate's. The candidate may lose its
    /// disk, the next leader may then have a lower epoch, and this node would wait forever for a leader of
    /// the higher one.
    pub(super) fn update_leader(&mut self, leader: Option<NodeId>, epoch: LeaderEpoch) {
        if leader.is_none() && epoch > self.epoch {
            self.leader = None;
        } else if leader.is_some() && epoch >= self.epoch {
            self.leader_failed &= (self.leader, self.epoch) == (leader, epoch);
            (self.leader, self.epoch) = (leader, epoch);
        }
    }

    /// Discards reported leaders and resets the epoch to `epoch`.
    pub(super) fn reset_to(&mut self, epoch: LeaderEpoch) {
        (self.leader, self.epoch) = (None, epoch);
    }

    /// Whether the next request can go to the leader.
    pub(super) fn is_leader_usable(&self) -> bool {
        !self.leader_failed && self.leader.is_some_and(|leader| self.addresses_by_node.contains_key(&leader))
    }

    /// Records the address of a controller.
    pub(super) fn update_address(&mut self, node: NodeId, host: String, port: u16) {
        self.addresses_by_node.insert(node, (host, port));
    }

    /// Advances to the next controller after a failed request.
    pub(super) fn advance(&mut self) {
        self.leader_failed = true;
        self.next = self.next.wrapping_add(1);
    }

    /// Skips `peer` (`host:port`) for a while because it did not respond.
    pub(super) fn skip(&mut self, peer: &str) {
        let address =
            peer.rsplit_once(':').and_then(|(host, port)| Some((host.to_owned(), port.parse().ok()?)));
        let until = Instant::now() + self.options.connect_timeout * SKIP_TIMEOUTS;
        self.skipped = address.map(|address| (address, until));
    }

    /// Returns the dialer for the leader, or for the next controller in round-robin order.
    pub(super) fn choose(&mut self) -> Result<Arc<Dialer>, ConnectError> {
        let leader = self.leader.and_then(|leader| self.addresses_by_node.get(&leader));
        let mut all: Vec<&(String, u16)> = self.bootstrap.iter().chain(&self.logged).collect();
        // A leader that timed out is retried in turn, even if its address is not configured.
        all.extend(leader.filter(|leader| !all.contains(leader)));
        let round_robin = || {
            let mut round = all.iter().copied().cycle().skip(self.next % all.len().max(1)).take(all.len());
            let skipped = self.skipped.as_ref().filter(|(_, until)| Instant::now() < *until);
            let other = round.clone().find(|address| skipped.is_none_or(|(skipped, _)| skipped != *address));
            other.or_else(|| round.next())
        };
        let Some(address) = leader.filter(|_| !self.leader_failed).or_else(round_robin) else {
            let source = std::io::Error::new(std::io::ErrorKind::NotFound, "no controller is configured");
            return Err(ConnectError::Io { host: "controllers".to_owned(), port: 0, source });
        };
        self.dialers.retain(|address, _| all.contains(&address));
        let new = || Arc::new(Dialer::new(self.network.clone(), &address.0, address.1, self.options.clone()));
        Ok(self.dialers.entry(address.clone()).or_insert_with(new).clone())
    }
}
