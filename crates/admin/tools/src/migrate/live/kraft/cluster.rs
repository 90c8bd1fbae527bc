//! Observes a running KRaft cluster from one of its machines.
//!
//! Every node has the controllers' addresses and the right to fetch the metadata log, even while it is stopped
//! and knows no broker. The log has the brokers, their software and the ISRs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{Address, ClusterClient};
use config::{ClientSecurity, NodeConfig, Properties};
use disk::RealDisk;
use log::dirs::identity::MetaProperties;
use metadata::{BrokerRegistration, Image, MetadataDelta};
use migrate::live::{ClusterNode, KraftCluster, NodeRole, Software};
use migrate::running::probe::{ListenerState, listener_state};
use migrate::{ClusterImport, Finding, KafkaNode, SourceMode, SourceRelease, upgrade_changes};
use model::NodeId;
use net::TcpNetwork;
use node_setup::config_file;
use quorum::Voters;
use quorum::migration::{ControllerProbe, RemoteControllers, RemoteLog, RemoteProgress, read_stopped};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use wire::quorum::VoterHealth;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::migrate::{ConnectionOverrides, migration_error};
use crate::quorum_describe;

const ACTION: &str = "reach the cluster";
/// The time without a successful fetch after which no controller counts as active. An election takes less.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// The same if most voters do not respond. The list of voters may be outdated, so a short attempt is still made.
const MINORITY_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A connection to the controllers, and the metadata read so far.
pub struct ClusterObserver {
    runtime: Runtime,
    config: NodeConfig,
    controllers: RemoteControllers,
    /// The address of each voter.
    voters: BTreeMap<NodeId, Address>,
    log: RemoteLog,
    image: Image,
    /// The reason why the last fetch failed.
    failure: String,
}

impl ClusterObserver {
    /// Uses the settings of the first of `nodes` whose directories are on this machine. Does not fetch yet.
    pub fn open(nodes: &[KafkaNode], overrides: &ConnectionOverrides) -> CommandResult<Self> {
        let meta = |node: &KafkaNode| MetaProperties::read(&RealDisk, &node.metadata_dir).ok().flatten();
        let (node, meta) = nodes.iter().find_map(|node| Some((node, meta(node)?))).ok_or_else(|| {
            migration_error(
                "none of the nodes has a readable directory here; run this on a node's machine, as its user",
            )
        })?;
        let config = node_config(node)?;
        let listener = config.controller_listener_names.first().cloned().unwrap_or_default();
        let configured = config.quorum.voters.iter().map(|it| (it.id, (it.host.clone(), it.port)));
        let mut voters: BTreeMap<NodeId, Address> = configured.collect();
        // The bootstrap servers may name only this node, or controllers that were replaced long ago.
        let mut logs =
            nodes.iter().filter_map(|node| read_stopped(&RealDisk, &node.metadata_dir).ok()??.voters);
        voters = logs.next().and_then(|logged| addresses(&logged, &listener)).unwrap_or(voters);
        voters.extend(voters_from_broker(overrides, &listener)?);
        let network = tls::secure_network(Arc::new(TcpNetwork), &config.security.to_controllers)
            .map_err(|error| Failure::usage(format!("cannot {ACTION}: {}: {error}", node.file.display())))?;
        let addresses: BTreeSet<Address> = voters.values().cloned().chain(config.quorum.seeds()).collect();
        let (cluster, addresses) = (meta.cluster, addresses.into_iter().collect());
        let controllers = RemoteControllers { cluster, listener, addresses, network: network.network };
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(migration_error)?;
        let (log, image, failure) = (controllers.log(), Image::default(), String::new());
        Ok(Self { runtime, config, controllers, voters, log, image, failure })
    }

    /// Observes the cluster. Fails if no controller is active.
    pub fn observe_active(&mut self) -> CommandResult<KraftCluster> {
        let cluster = self.observe()?;
        if cluster.leader.is_some() {
            return Ok(cluster);
        }
        let addresses = self.controllers.addresses.iter().map(|(host, port)| format!("{host}:{port}"));
        Err(Failure::unreachable(format!(
            "cannot {ACTION}: no active controller at {}: {}; a live migration needs a majority of the controllers, \
             and `kastle migrate` migrates a stopped cluster",
            crate::output::list(addresses),
            self.failure
        )))
    }

    /// Observes the cluster, even if no controller is active.
    pub fn observe(&mut self) -> CommandResult<KraftCluster> {
        let running = self.probe_controllers().iter().filter(|node| node.is_running).count();
        let may_have_leader = self.voters.is_empty() || running > self.voters.len() / 2;
        let leader = self.catch_up(if may_have_leader { LEADER_TIMEOUT } else { MINORITY_TIMEOUT })?;
        let mut controllers = self.probe_controllers();
        let lagging = leader.map(|leader| self.lagging_voters(leader));
        for node in &mut controllers {
            node.is_in_sync = node.is_running && lagging.as_ref().is_some_and(|ids| !ids.contains(&node.id));
        }
        let stopped_brokers = self.runtime.block_on(stopped_brokers(&self.image));
        Ok(KraftCluster { image: self.image.clone(), leader, controllers, stopped_brokers })
    }

    /// Determines which program runs on each voter.
    pub fn probe_controllers(&mut self) -> Vec<ClusterNode> {
        let mut probes = JoinSet::new();
        for (id, (host, port)) in self.voters.clone() {
            let controllers = self.controllers.clone();
            probes.spawn_on(async move { (id, controllers.probe(&host, port).await) }, self.runtime.handle());
        }
        let node = |(id, probe): (NodeId, ControllerProbe)| {
            let software = match probe {
                ControllerProbe::Kafka { .. } => Some(Software::Kafka),
                ControllerProbe::Kastle => Some(Software::Kastle),
                ControllerProbe::Stopped | ControllerProbe::Unreachable(_) => None,
            };
            ClusterNode {
                id,
                role: NodeRole::Controller,
                software,
                is_running: software.is_some(),
                is_in_sync: false,
            }
        };
        let probes: BTreeMap<NodeId, ControllerProbe> =
            self.runtime.block_on(probes.join_all()).into_iter().collect();
        probes.into_iter().map(node).collect()
    }

    /// Returns the metadata of the last observation.
    pub fn import(&self) -> ClusterImport {
        let log = &self.log.log;
        ClusterImport {
            cluster: self.controllers.cluster.clone(),
            origin: SourceMode::Kraft,
            image: self.image.clone(),
            levels: self.image.features().map(|(name, level)| (name.to_owned(), level)).collect(),
            epoch: log.epoch,
            end: log.end,
            timestamp: log.timestamp,
            voters: Voters(self.voters.keys().map(|id| (*id, quorum::Voter::default())).collect()),
            read: BTreeSet::new(),
            changes: BTreeMap::new(),
        }
    }

    /// Checks that Kastle can connect to another broker with this node's inter-broker settings.
    pub fn check_broker_connection(&self, cluster: &KraftCluster) -> Option<Finding> {
        let (id, listener) = (self.config.node_id, &self.config.inter_broker_listener);
        let is_peer =
            |it: &&BrokerRegistration| it.id != id && !it.fenced && !cluster.stopped_brokers.contains(&it.id);
        let peers = self.image.brokers().filter(is_peer).filter(|_| self.config.roles.is_broker());
        let endpoints = peers.filter_map(|peer| peer.listeners.iter().find(|it| it.name == *listener));
        let addresses: Vec<String> = endpoints.map(|it| format!("{}:{}", it.host, it.port)).collect();
        let request = async {
            let mut client = ClusterClient::new(&addresses.join(","), &self.config.security.to_brokers)?;
            client.metadata(Some(&[]), false).await
        };
        let failure = addresses.first().and_then(|_| self.runtime.block_on(request).err())?;
        Some(Finding::blocker(
            format!("node {id}"),
            format!("Kastle cannot connect to the other brokers on the listener {listener}: {failure}"),
            "check this listener's TLS and SASL settings in the node's file",
        ))
    }

    /// Reads all committed metadata, and returns the leader. Gives up after `timeout` without progress.
    fn catch_up(&mut self, timeout: Duration) -> CommandResult<Option<NodeId>> {
        let (mut progressed_at, mut changes) = (Instant::now(), MetadataDelta::default());
        while progressed_at.elapsed() <= timeout {
            let before = self.log.log.end;
            let progress = match self.runtime.block_on(self.log.fetch()) {
                Ok(progress) => progress,
                Err(failure) => {
                    self.failure = failure;
                    std::thread::sleep(RETRY_BACKOFF);
                    continue;
                }
            };
            if progress == RemoteProgress::Replaced {
                self.image = Image::default();
            }
            for (offset, record) in self.log.log.records.drain(..) {
                let replayed = self.image.replay(offset, &record, &mut changes);
                replayed
                    .map_err(|error| migration_error(format!("its metadata is inconsistent: {error}")))?;
            }
            let logged =
                self.log.log.voters.as_ref().and_then(|it| addresses(it, &self.controllers.listener));
            self.voters = logged.unwrap_or_else(|| std::mem::take(&mut self.voters));
            if progress == RemoteProgress::CaughtUp {
                self.add_static_voters();
                return Ok(self.log.leader());
            }
            if self.log.log.end > before {
                progressed_at = Instant::now();
            }
        }
        Ok(None)
    }

    /// A broker of a static quorum may have only bootstrap servers. The controllers' registrations then name the voters.
    fn add_static_voters(&mut self) {
        if self.voters.is_empty() {
            let registered = self.image.controllers().filter_map(|controller| {
                let endpoint = controller.listeners.iter().find(|it| it.name == self.controllers.listener)?;
                Some((controller.id, (endpoint.host.clone(), endpoint.port)))
            });
            self.voters = registered.collect();
        }
    }

    /// Returns the voters that are behind `leader`. Returns none if this node may not describe the quorum.
    fn lagging_voters(&self, leader: NodeId) -> BTreeSet<NodeId> {
        let describe = async {
            let (host, port) = self.voters.get(&leader)?;
            let security: &ClientSecurity = &self.config.security.to_controllers;
            let mut client = ClusterClient::new(&format!("{host}:{port}"), security).ok()?;
            let quorum = quorum_describe::fetch(&mut client).await.ok()?.description;
            let lagging = quorum.voters.iter().filter(|voter| quorum.health(voter) != VoterHealth::InSync);
            Some(lagging.map(|voter| voter.id).collect())
        };
        self.runtime.block_on(describe).unwrap_or_default()
    }
}

/// Returns the configuration with which Kastle runs or would run `node`.
fn node_config(node: &KafkaNode) -> CommandResult<NodeConfig> {
    if node.new_file().exists() {
        return Ok(config_file::load(&node.new_file(), &[], ACTION)?);
    }
    let upgraded = node.with_changes(&upgrade_changes(node, SourceRelease::Kafka3));
    let properties = Properties::parse(&node.file.display().to_string(), &upgraded.bytes);
    Ok(config_file::from_properties(&properties.map_err(migration_error)?, ACTION)?)
}

/// Returns the addresses of dynamic `voters`. The log has none for static voters.
fn addresses(voters: &Voters, listener: &str) -> Option<BTreeMap<NodeId, Address>> {
    let address = |voter: &quorum::Voter| voter.endpoint(listener).map(|it| (it.host.clone(), it.port));
    let all = voters.0.iter().map(|(id, voter)| Some((*id, address(voter)?)));
    all.collect::<Option<_>>().filter(|_| !voters.are_static())
}

/// Requests the controllers' addresses from `--bootstrap-server`, if it is given.
fn voters_from_broker(
    overrides: &ConnectionOverrides,
    listener: &str,
) -> CommandResult<Vec<(NodeId, Address)>> {
    let mut voters = Vec::new();
    let Some(bootstrap_server) = overrides.bootstrap_server.clone() else { return Ok(voters) };
    let target = ConnectionArguments {
        bootstrap_server: Some(bootstrap_server),
        command_config: overrides.command_config.clone(),
        ..ConnectionArguments::default()
    };
    let found = &mut voters;
    let described = run_with_client(&target, |mut client| async move {
        for node in quorum_describe::fetch(&mut client).await?.nodes {
            let endpoint = node.listeners.iter().find(|it| it.name.as_str() == listener);
            found.extend(endpoint.map(|it| (NodeId::new(node.node_id.0), (it.host.to_string(), it.port))));
        }
        Ok(())
    });
    match described {
        // Without an active controller, a broker cannot describe the quorum.
        Err(failure)
            if failure.kind == crate::failure::FailureKind::Usage || failure.is_security_related() =>
        {
            Err(failure)
        }
        Err(failure) => {
            crate::failure::print_note(format_args!("using the controllers in the node's file: {failure}"));
            Ok(voters)
        }
        Ok(()) => Ok(voters),
    }
}

/// Returns the unfenced brokers that serve none of their listeners. A firewall may hide a running broker from this
/// machine, so one that is only unreachable counts as running.
async fn stopped_brokers(image: &Image) -> BTreeSet<NodeId> {
    let mut probes = JoinSet::new();
    for broker in image.brokers().filter(|broker| !broker.fenced) {
        let (id, listeners) = (broker.id, broker.listeners.clone());
        probes.spawn(async move {
            let probe = |it: metadata::Endpoint| async move { listener_state(&it.host, it.port).await };
            let mut pending: JoinSet<_> = listeners.into_iter().map(probe).collect();
            let mut states = Vec::new();
            while let Some(state) = pending.join_next().await {
                states.push(state.ok().filter(|state| *state != ListenerState::Serving)?);
            }
            (states.contains(&ListenerState::Unresponsive) || !states.contains(&ListenerState::Unreachable))
                .then_some(id)
        });
    }
    probes.join_all().await.into_iter().flatten().collect()
}
