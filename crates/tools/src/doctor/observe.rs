//! Gathers the observations of a cluster from one bootstrap address.
//!
//! ```text
//! bootstrap server: nodes, topics -> each broker, the quorum, topic configs, reassignments
//!                                 -> other listeners, through brokers -> the coordinators of open transactions
//! ```
//!
//! The requests of a step run concurrently on their own connections, so a frozen node costs one timeout per step.
//! Only a failure of the first step ends the command.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use diagnosis::health::{
    AddressObservation, AddressOutcome, ClusterObservation, NodeObservation, Observed, PartitionObservation,
    QuorumObservation, TopicObservation, TopicSettings, VoterState,
};
use futures_util::{FutureExt, StreamExt, stream};
use net::{Clock, SystemClock};
use quorum::{QuorumDescription, VoterHealth};
use reassignment::PartitionMove;
use record_schemas::diagnosis::{AdvertisedEndpoint, NodeFacts};
use record_schemas::metadata::MetadataVersion;
use wire::messages::{ApiKey, ApiVersionsResponse, MetadataResponse};

use crate::doctor::relay::{Probe, Probed};
use crate::doctor::transactions;
use crate::doctor::visit::{self, Visit};
use crate::failure::{CommandResult, FailureKind};
use crate::legacy::within;
use crate::quorum_describe;
use client::reassignments;
use client::{Address, ClusterClient};

/// The number of nodes that are queried at a time, well below the usual limit on open files.
const CONCURRENT_MAX: usize = 128;
/// The number of topics per DescribeConfigs request.
const TOPICS_PER_REQUEST: usize = 500;
const TOPIC_RESOURCE: i8 = 2;
const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
const NO_RESPONSE: &str = "the node did not respond";
const NOT_DIRECTLY: &str = "this machine cannot reach the broker";
const NO_RELAY: &str = "no broker could query this controller";

/// The observations so far.
struct Survey {
    cluster_id: String,
    /// The name of the bootstrap listener, or empty if it is unknown.
    listener: String,
    nodes: BTreeMap<i32, NodeObservation>,
    addresses: Vec<AddressObservation>,
    /// The unfenced brokers that accept diagnostic requests from this principal, with a working address.
    relays: BTreeMap<i32, Address>,
}

/// Returns the cluster id and the observations.
pub async fn cluster(
    cluster: &mut ClusterClient,
    timeout: Duration,
) -> CommandResult<(String, ClusterObservation)> {
    let bootstrap = cluster.find_responsive(timeout).await?;
    let connect = || cluster.for_node(bootstrap.clone());
    let mut client = connect();
    let versions = within(timeout, client.api_versions()).await?;
    let metadata = within(timeout.saturating_mul(3), client.metadata(None, false)).await?;
    let mut survey = Survey::new(&metadata);
    let brokers = survey.list_brokers(&mut client, &versions, &metadata, timeout).await?;
    let visit = |(id, address): (i32, Address)| {
        visit::broker(cluster.for_node(address.clone()), Some(id), timeout)
            .map(move |visit| (id, address, visit))
    };
    let mut lister = connect();
    let (visits, first, quorum, mut topics, moves) = tokio::join!(
        stream::iter(brokers).map(visit).buffered(CONCURRENT_MAX).collect::<Vec<_>>(),
        visit::broker(connect(), None, timeout),
        observe_quorum(connect(), &versions, &metadata, timeout),
        observe_topics(connect(), &metadata, timeout),
        within(timeout, reassignments::list(&mut lister)),
    );
    add_reassignments(&mut topics, &metadata, &moves.unwrap_or_default());
    survey.add_visits(first.ok().map(|visit| (bootstrap.clone(), visit)), visits);
    survey.add_voters(&quorum);
    let endpoints = survey.facts().map(|facts| facts.endpoints.clone());
    // A controller that left the quorum stays registered.
    let replicas = quorum.as_ref().ok().map(|(_, replicas)| replicas).filter(|ids| !ids.is_empty());
    let is_member =
        |it: &&AdvertisedEndpoint| !it.is_controller || replicas.is_none_or(|ids| ids.contains(&it.node_id));
    let current = endpoints.iter().flatten().filter(is_member).cloned().collect();
    let probes = stream::iter(survey.plan_probes(cluster, current));
    let probed = probes
        .map(|probe| probe.run(&survey.cluster_id, timeout))
        .buffered(CONCURRENT_MAX)
        .collect::<Vec<_>>()
        .await;
    probed.into_iter().for_each(|probed| survey.add_probed(probed));
    let hanging = Box::pin(transactions::hanging(connect(), &survey.nodes, &survey.relays, timeout)).await;
    // A broker or partition that is unavailable is a problem already, and would delay the report.
    let is_available =
        survey.nodes.values().all(|node| !node.is_broker || node.is_running && !node.is_fenced)
            && topics.iter().flat_map(|topic| &topic.partitions).all(|partition| partition.has_leader);
    let commits_beyond_end = match is_available {
        true => Box::pin(super::groups::commits_beyond_end(connect(), timeout)).await,
        false => Ok(Vec::new()),
    };
    let finalized =
        versions.finalized_features.iter().find(|it| it.name.as_str() == MetadataVersion::FEATURE);
    let observation = ClusterObservation {
        now: SystemClock::new().wall().get(),
        bootstrap_host: bootstrap.0,
        other_listeners: endpoints
            .map(drop)
            .map_err(|reason| format!("the other listeners are unknown: {reason}")),
        all_topics: survey.all_topics(),
        metadata_version: finalized.map(|it| it.max_version_level),
        quorum: quorum.map(|(quorum, _)| quorum),
        topics: Ok(topics),
        hanging_transactions: hanging,
        commits_beyond_end,
        nodes: survey.nodes.into_values().collect(),
        addresses: survey.addresses,
    };
    Ok((survey.cluster_id, observation))
}

impl Survey {
    fn new(metadata: &MetadataResponse) -> Self {
        Self {
            cluster_id: metadata.cluster_id.as_deref().unwrap_or_default().to_owned(),
            listener: String::new(),
            nodes: BTreeMap::new(),
            addresses: Vec::new(),
            relays: BTreeMap::new(),
        }
    }

    fn node(&mut self, id: i32, reason: &str) -> &mut NodeObservation {
        self.nodes.entry(id).or_insert_with(|| NodeObservation::unobserved(id, reason))
    }

    /// Adds the brokers, and returns their addresses on the bootstrap listener.
    async fn list_brokers(
        &mut self,
        client: &mut ClusterClient,
        versions: &ApiVersionsResponse,
        metadata: &MetadataResponse,
        timeout: Duration,
    ) -> CommandResult<Vec<(i32, Address)>> {
        let lists_fenced = versions
            .api_keys
            .iter()
            .any(|it| it.api_key == ApiKey::DescribeCluster as i16 && it.max_version >= 2);
        let brokers: Vec<_> = if lists_fenced && !is_on_zookeeper(versions) {
            let registered = within(timeout, client.registered_brokers()).await?.into_iter();
            registered.map(|it| (it.broker_id.0, it.host, it.port, it.rack, it.is_fenced)).collect()
        } else {
            // A broker that is down appears only as a replica.
            let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
            for replica in partitions.flat_map(|partition| &partition.replica_nodes) {
                let node = self.node(replica.0, NO_RESPONSE);
                (node.is_broker, node.is_fenced) = (true, true);
            }
            metadata
                .brokers
                .iter()
                .map(|it| (it.node_id.0, it.host.clone(), it.port, it.rack.clone(), false))
                .collect()
        };
        let mut addresses = Vec::new();
        for (id, host, port, rack, is_fenced) in brokers {
            let node = self.node(id, NO_RESPONSE);
            (node.is_broker, node.is_fenced, node.rack) =
                (true, is_fenced, rack.map(|rack| rack.to_string()));
            addresses.push((id, (host.to_string(), u16::try_from(port).unwrap_or(0))));
        }
        Ok(addresses)
    }

    /// Adds the visits to the bootstrap address, which may differ from any advertised one, and to each broker.
    fn add_visits(
        &mut self,
        first: Option<(Address, Visit)>,
        visits: Vec<(i32, Address, CommandResult<Visit>)>,
    ) {
        if let Some((address, Visit { reply, node, .. })) = first
            && let Some(response) = reply.response
        {
            self.listener = response.listener;
            self.add_broker(address, node);
        }
        for (id, address, visit) in visits {
            let outcome = match &visit {
                Err(failure) => AddressOutcome::Failed(visit::cause(failure)),
                Ok(visit) => match visit::identify(&visit.reply, &self.cluster_id, id, &self.listener) {
                    AddressOutcome::Reached if visit.has_other_id => {
                        AddressOutcome::Other("another node".to_owned())
                    }
                    outcome => outcome,
                },
            };
            if let (Ok(visit), AddressOutcome::Reached) = (visit, &outcome) {
                self.add_broker(address.clone(), visit.node);
            }
            let listener = Some(self.listener.clone()).filter(|name| !name.is_empty());
            let (host, port) = address;
            let observed = AddressObservation {
                node: id,
                listener,
                host,
                port,
                is_from_observer: true,
                from_broker: None,
                outcome,
            };
            self.addresses.push(observed);
        }
    }

    fn add_broker(&mut self, address: Address, visited: NodeObservation) {
        let known = self.node(visited.id, NO_RESPONSE);
        *known = NodeObservation {
            is_broker: true,
            is_fenced: known.is_fenced,
            rack: known.rack.take(),
            ..visited
        };
        if known.facts.is_ok() && !known.is_fenced {
            let id = known.id;
            self.relays.insert(id, address);
        }
    }

    fn add_voters(&mut self, quorum: &Observed<(QuorumObservation, BTreeSet<i32>)>) {
        let Ok((QuorumObservation::Voters(voters), _)) = quorum else { return };
        for (id, state) in voters {
            let node = self.node(*id, NO_RELAY);
            node.is_controller = true;
            node.is_running |= *state != VoterState::Unresponsive && !node.is_fenced;
        }
    }

    /// Returns the facts of a relay, or the reason why there is none.
    fn facts(&self) -> Observed<&NodeFacts> {
        let running = self.nodes.values().filter(|node| node.is_broker && node.is_running && !node.is_fenced);
        let best = running.min_by_key(|node| node.facts.is_err());
        best.ok_or_else(|| "no unfenced broker responded".to_owned())?.facts.as_ref().map_err(Clone::clone)
    }

    /// Assigns each address that is still untested to the next broker after its node.
    fn plan_probes(&mut self, cluster: &ClusterClient, endpoints: Vec<AdvertisedEndpoint>) -> Vec<Probe> {
        let mut probes = Vec::new();
        for endpoint in endpoints {
            let id = endpoint.node_id;
            let is_tested =
                !endpoint.is_internal && !endpoint.is_controller && endpoint.listener == self.listener;
            let node = self.node(id, NO_RESPONSE);
            node.is_controller |= endpoint.is_controller;
            node.is_broker |= !endpoint.is_controller;
            let (is_down, needs_clock) = (node.is_fenced && !node.is_running, node.clock.is_err());
            let relay = self.relays.iter().find(|(relay, _)| **relay > id).or(self.relays.first_key_value());
            if let Some((relay, address)) = relay.filter(|_| !is_tested && !is_down) {
                probes.push(Probe {
                    endpoint,
                    relay: (*relay, cluster.for_node(address.clone())),
                    needs_clock,
                });
            }
        }
        probes
    }

    fn add_probed(&mut self, Probed { address, reply, clock }: Probed) {
        let node = self.node(address.node, NO_RESPONSE);
        if let Some(clock) =
            clock.filter(|clock| !node.clock.as_ref().is_ok_and(|known| known.width() <= clock.width()))
        {
            node.clock = Ok(clock);
        }
        if let Some(reply) = reply {
            node.is_running = true;
            if node.configs.as_ref().is_err_and(|reason| reason == NO_RESPONSE) {
                (node.configs, node.log_dirs) = (Err(NOT_DIRECTLY.to_owned()), Err(NOT_DIRECTLY.to_owned()));
            }
            node.lacks_diagnostics |= reply.response.is_none();
            if node.lacks_diagnostics {
                (node.facts, node.clock) =
                    (Err(visit::NO_DIAGNOSTICS.to_owned()), Err(visit::NO_DIAGNOSTICS.to_owned()));
            } else if node.facts.is_err()
                && let Ok(facts) = visit::facts(reply.response)
            {
                node.facts = Ok(facts);
            }
        }
        self.addresses.push(address);
    }

    /// Whether the Metadata response listed every topic. It omits those that the principal may not describe.
    fn all_topics(&self) -> Observed<()> {
        // Facts that a broker relayed count the topics that are hidden from that broker.
        let hidden =
            self.relays.keys().find_map(|id| Some(self.nodes[id].facts.as_ref().ok()?.hidden_topics));
        let has_no_authorizer = |node: &NodeObservation| {
            node.configs.as_ref().is_ok_and(|it| it.get("authorizer.class.name").is_none_or(String::is_empty))
        };
        match hidden {
            Some(0) => Ok(()),
            Some(count) => Err(format!("the principal lacks Describe on {count} of the topics")),
            None if self.nodes.values().any(has_no_authorizer) => Ok(()),
            None => Err("topics on which the principal lacks Describe, if any, are not listed".to_owned()),
        }
    }
}

/// Whether the cluster's metadata is in ZooKeeper: only then do brokers accept LeaderAndIsr.
fn is_on_zookeeper(versions: &ApiVersionsResponse) -> bool {
    versions.api_keys.iter().any(|api| api.api_key == ApiKey::LeaderAndIsr as i16)
}

/// Returns the state of the quorum, and the ids of its voters and observers.
async fn observe_quorum(
    mut client: ClusterClient,
    versions: &ApiVersionsResponse,
    metadata: &MetadataResponse,
    timeout: Duration,
) -> Observed<(QuorumObservation, BTreeSet<i32>)> {
    let no_leader = Ok((QuorumObservation::NoLeader, BTreeSet::new()));
    if is_on_zookeeper(versions) {
        return if metadata.controller_id.0 < 0 {
            no_leader
        } else {
            Err("the metadata is in ZooKeeper".to_owned())
        };
    }
    if !versions.api_keys.iter().any(|api| api.api_key == ApiKey::DescribeQuorum as i16) {
        return Err("the cluster does not support DescribeQuorum".to_owned());
    }
    // A broker holds the request while it knows no active controller.
    let described = match tokio::time::timeout(timeout, quorum_describe::fetch(&mut client)).await {
        Ok(Ok(quorum)) if quorum.leader_id.0 >= 0 => quorum_describe::description(&quorum),
        Ok(Err(failure)) if failure.kind == FailureKind::Unreachable => return Err(visit::cause(&failure)),
        Ok(Err(failure)) if failure.is_security_related() => {
            return Err("the principal lacks Describe on the cluster".to_owned());
        }
        _ => return no_leader,
    };
    let observers = described.observers.iter().filter(|observer| described.is_recent(observer.last_fetch));
    let replicas = described.voters.iter().chain(observers).map(|replica| replica.id.get());
    Ok((QuorumObservation::Voters(voter_states(&described)), replicas.collect()))
}

/// Returns the id and the state of each voter.
pub fn voter_states(quorum: &QuorumDescription) -> Vec<(i32, VoterState)> {
    let voters = quorum.voters.iter().map(|voter| {
        let state = match quorum.health(voter) {
            VoterHealth::InSync => VoterState::InSync,
            VoterHealth::NewDirectory(_) => VoterState::NewDirectory,
            VoterHealth::Unresponsive => VoterState::Unresponsive,
            VoterHealth::Lagging => VoterState::Lagging(quorum.lag(voter)),
        };
        (voter.id.get(), state)
    });
    voters.collect()
}

async fn observe_topics(
    mut client: ClusterClient,
    metadata: &MetadataResponse,
    timeout: Duration,
) -> Vec<TopicObservation> {
    let named = metadata.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?.to_string(), topic)));
    let named: BTreeMap<String, _> = named.collect();
    let names: Vec<String> = named.keys().cloned().collect();
    let (mut settings, mut missing) =
        (BTreeMap::new(), "the broker did not describe the configs of some topics".to_owned());
    for names in names.chunks(TOPICS_PER_REQUEST) {
        match within(
            timeout,
            visit::describe_configs(&mut client, TOPIC_RESOURCE, names, &[MIN_ISR, UNCLEAN_ELECTION]),
        )
        .await
        {
            Ok(results) => settings.extend(results.iter().map(|result| {
                let values = visit::config_values(result, "DescribeConfigs on some topics");
                let parsed = values.map(|values| TopicSettings {
                    min_isr: values.get(MIN_ISR).and_then(|value| value.parse().ok()).unwrap_or(1),
                    allows_unclean_election: values
                        .get(UNCLEAN_ELECTION)
                        .is_some_and(|it| it.eq_ignore_ascii_case("true")),
                });
                (result.resource_name.to_string(), parsed)
            })),
            Err(failure) => {
                missing = format!("{missing}: {}", visit::cause(&failure));
                break;
            }
        }
    }
    let topics = named.into_iter().map(|(name, topic)| {
        let partitions = topic.partitions.iter().map(|it| PartitionObservation {
            index: it.partition_index,
            has_leader: it.leader_id.0 >= 0,
            replicas: it.replica_nodes.len(),
            isr: it.isr_nodes.len(),
            copying_to: Vec::new(),
        });
        let mut partitions: Vec<_> = partitions.collect();
        partitions.sort_by_key(|partition| partition.index);
        let settings = settings.remove(&name).unwrap_or_else(|| Err(missing.clone()));
        TopicObservation { name, partitions, settings }
    });
    topics.collect()
}

/// Marks the replicas that a reassignment adds and that are not in the ISR yet.
fn add_reassignments(topics: &mut [TopicObservation], metadata: &MetadataResponse, moves: &[PartitionMove]) {
    let moves: BTreeMap<_, _> =
        moves.iter().map(|it| ((it.partition.topic.as_str(), it.partition.partition.get()), it)).collect();
    for topic in &metadata.topics {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        let Ok(at) = topics.binary_search_by(|it| it.name.as_str().cmp(name)) else { continue };
        for listed in &topic.partitions {
            let Some(running) = moves.get(&(name, listed.partition_index)) else { continue };
            let is_copying = |id: &i32| {
                listed.replica_nodes.iter().any(|it| it.0 == *id)
                    && listed.isr_nodes.iter().all(|it| it.0 != *id)
            };
            if let Some(partition) =
                topics[at].partitions.iter_mut().find(|it| it.index == listed.partition_index)
            {
                partition.copying_to = running.adding().map(|id| id.get()).filter(is_copying).collect();
            }
        }
    }
}
