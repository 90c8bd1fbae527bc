//! Settings of the metadata quorum: voters, bootstrap servers, timeouts and the metadata log.

use std::time::Duration;

use model::NodeId;

use crate::listener::split_address;
use crate::reader::Reader;
use crate::roles::Roles;

/// One of `controller.quorum.voters`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumVoter {
    /// The node id.
    pub id: NodeId,
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// The addresses, timeouts and log settings of the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumConfig {
    /// `controller.quorum.voters`; empty for a dynamic quorum, whose voters are stored in the metadata log.
    pub voters: Vec<QuorumVoter>,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap_servers: Vec<(String, u16)>,
    /// `controller.quorum.auto.join.enable`: whether a controller that is not a voter adds itself to the
    /// voters.
    pub auto_join: bool,
    /// Whether this broker's node ID also belongs to a controller in another process. No key sets it.
    pub has_separate_controller: bool,
    /// `controller.quorum.election.timeout.ms`.
    pub election_timeout: Duration,
    /// `controller.quorum.fetch.timeout.ms`.
    pub fetch_timeout: Duration,
    /// `controller.quorum.request.timeout.ms`.
    pub request_timeout: Duration,
    /// `controller.quorum.retry.backoff.ms`.
    pub retry_backoff: Duration,
    /// `controller.quorum.fetch.max.bytes`.
    pub fetch_bytes_max: u32,
    /// `controller.quorum.fetch.snapshot.max.bytes`.
    pub fetch_snapshot_bytes_max: u32,
    /// `internal.metadata.max.batch.size.in.bytes`; `None` if it is unset or negative.
    pub batch_bytes_max: Option<u64>,
    /// `metadata.log.segment.bytes`.
    pub segment_bytes: u32,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub bytes_between_snapshots: u64,
    /// `metadata.log.max.snapshot.interval.ms`; `None` for no limit.
    pub snapshot_interval_max: Option<Duration>,
    /// `metadata.max.retention.bytes`; `None` for no limit.
    pub retention_bytes: Option<u64>,
    /// `metadata.max.retention.ms`; `None` for no limit.
    pub retention: Option<Duration>,
}

impl QuorumConfig {
    /// Returns the addresses for controller discovery: the bootstrap servers, or else the voters.
    pub fn seeds(&self) -> Vec<(String, u16)> {
        if self.bootstrap_servers.is_empty() {
            self.voters.iter().map(|voter| (voter.host.clone(), voter.port)).collect()
        } else {
            self.bootstrap_servers.clone()
        }
    }
}

const VOTERS: &str = "controller.quorum.voters";
const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";
const SERVERS: &str = "controller.quorum.bootstrap.servers";

pub(crate) fn read(reader: &mut Reader<'_>, roles: Roles, node: NodeId) -> QuorumConfig {
    let voters = read_voters(reader);
    let bootstrap_servers = read_servers(reader);
    if reader.list(VOTERS).is_empty() && reader.list(SERVERS).is_empty() {
        let cause = "If using process.roles, either controller.quorum.bootstrap.servers must contain the set of \
                        bootstrap controllers or controller.quorum.voters must contain a parseable set of controllers.";
        reader.conflict(
            &[SERVERS, VOTERS],
            cause,
            "set it to the controllers' addresses, for example localhost:9093",
        );
    }
    check_membership(reader, roles, node, &voters);
    let auto_join = reader.flag(AUTO_JOIN);
    if auto_join && !roles.is_controller() {
        let cause =
            format!("{AUTO_JOIN} is only supported when process.roles contains the 'controller' role.");
        reader.conflict(&[AUTO_JOIN, "process.roles"], cause, "remove the key: a broker cannot be a voter");
    }
    QuorumConfig {
        voters,
        bootstrap_servers,
        auto_join,
        has_separate_controller: false,
        election_timeout: reader.millis("controller.quorum.election.timeout.ms"),
        fetch_timeout: reader.millis("controller.quorum.fetch.timeout.ms"),
        request_timeout: reader.millis("controller.quorum.request.timeout.ms"),
        retry_backoff: reader.millis("controller.quorum.retry.backoff.ms"),
        fetch_bytes_max: reader.count_u32("controller.quorum.fetch.max.bytes"),
        fetch_snapshot_bytes_max: reader.count_u32("controller.quorum.fetch.snapshot.max.bytes"),
        batch_bytes_max: limit(reader, "internal.metadata.max.batch.size.in.bytes"),
        segment_bytes: reader.count_u32("metadata.log.segment.bytes"),
        bytes_between_snapshots: reader.count("metadata.log.max.record.bytes.between.snapshots"),
        snapshot_interval_max: Some(reader.millis("metadata.log.max.snapshot.interval.ms"))
            .filter(|interval| !interval.is_zero()),
        retention_bytes: limit(reader, "metadata.max.retention.bytes"),
        retention: limit(reader, "metadata.max.retention.ms").map(Duration::from_millis),
    }
}

/// Returns a limit; `None` if the key is unset or negative.
fn limit(reader: &Reader<'_>, key: &str) -> Option<u64> {
    reader.number(key).filter(|_| reader.is_set(key)).and_then(|number| u64::try_from(number).ok())
}

fn read_voters(reader: &mut Reader<'_>) -> Vec<QuorumVoter> {
    let advice = "write each as ID@HOST:PORT, for example 1@controller-1:9093";
    let mut voters: Vec<QuorumVoter> = Vec::new();
    for text in reader.list(VOTERS) {
        let Some((id, address)) = text.split_once('@') else {
            let cause = format!(
                "Invalid configuration value for {VOTERS}. Each entry should be in the form `{{id}}@{{host}}:{{port}}`."
            );
            reader.problem(VOTERS, cause, advice);
            continue;
        };
        let Some(node) = id.parse().ok().and_then(NodeId::from_wire) else {
            reader.problem(VOTERS, format!("Failed to parse voter ID as an integer from {id}"), advice);
            continue;
        };
        match split_address(address).filter(|(host, _)| !host.is_empty()) {
            Some((host, port)) if voters.iter().all(|voter| voter.id != node) => {
                voters.push(QuorumVoter { id: node, host, port });
            }
            Some(_) => {
                reader.problem(VOTERS, format!("node {node} appears twice"), "list each voter once");
            }
            None => {
                let cause = format!(
                    "Failed to parse host name from entry {text} for the configuration {VOTERS}. Each entry should be \
                     in the form `{{id}}@{{host}}:{{port}}`."
                );
                reader.problem(VOTERS, cause, advice);
            }
        }
    }
    voters
}

fn read_servers(reader: &mut Reader<'_>) -> Vec<(String, u16)> {
    let mut servers = Vec::new();
    for text in reader.list(SERVERS) {
        match split_address(&text).filter(|(host, _)| !host.is_empty()) {
            Some(server) => servers.push(server),
            None => {
                let cause = format!(
                    "Failed to parse host name from {text} for the configuration {SERVERS}. Each entry should be in \
                     the form \"{{host}}:{{port}}\""
                );
                reader.problem(SERVERS, cause, "write each as HOST:PORT");
            }
        }
    }
    servers
}

fn check_membership(reader: &mut Reader<'_>, roles: Roles, node: NodeId, voters: &[QuorumVoter]) {
    if voters.is_empty() || !reader.is_set("node.id") && !reader.is_set("broker.id") {
        return;
    }
    let keys = [VOTERS, "node.id", "broker.id", "process.roles"];
    let is_voter = voters.iter().any(|voter| voter.id == node);
    let ids = voters.iter().map(|voter| voter.id.to_string()).collect::<Vec<_>>().join(", ");
    if roles.is_controller() && !is_voter {
        let cause = format!(
            "If process.roles contains the 'controller' role, the node id {node} must be included in the set of \
             voters {VOTERS}=Set({ids})"
        );
        reader.conflict(&keys, cause, format!("add {node}@HOST:PORT to it, or correct node.id"));
    }
    if roles == Roles::Broker && is_voter {
        let cause = format!(
            "If process.roles contains just the 'broker' role, the node id {node} must not be included in the set of \
             voters {VOTERS}=Set({ids})"
        );
        reader.conflict(&keys, cause, "add controller to process.roles, or correct node.id");
    }
}
