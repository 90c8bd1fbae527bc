//! A node's configuration: `server.properties`, typed and validated.
//!
//! All errors are reported together. An unknown key, or a key without effect in Kastle, only causes a
//! warning, so that files written for Kafka work unchanged.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use config_types::{ClientAuth, JaasFile, Overrides, Properties, Protocol};
use model::NodeId;

use crate::console::{self, ConsoleConfig};
use crate::groups::{self, GroupsConfig, TransactionLogConfig, TransactionsConfig};
use crate::listener::{self, Listener};
use crate::monitoring::{self, HttpListener};
use crate::problem::ConfigErrors;
use crate::quorum::{self, QuorumConfig};
use crate::quota::{self, QuotaConfig};
use crate::reader::Reader;
use crate::remote::{self, RemoteConfig};
use crate::roles::Roles;
use crate::schema_registry::{self, BuiltInRegistryConfig};
use crate::security::{self, SecurityConfig};
use crate::selector::{self, ReplicaSelector};
use crate::share_coordinator::{self, ShareCoordinatorConfig};
use crate::telemetry::{self, TelemetryConfig};
use crate::{bounds, cleaner, connections, redact, relations, unsupported, warnings};

/// The key by which `kastle migrate join` makes a node run on ZooKeeper until the switch. Without it, the node ignores
/// all keys of ZooKeeper mode.
pub const LIVE_MIGRATION: &str = "zookeeper.live.migration.enable";

/// A node's configuration.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// `node.id`.
    pub node_id: NodeId,
    /// `process.roles`.
    pub roles: Roles,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// `log.dirs`, else `log.dir`.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, else the first of [`Self::log_dirs`].
    pub metadata_log_dir: PathBuf,
    /// `listeners`: all listeners, including the controller listeners.
    pub listeners: Vec<Listener>,
    /// The listeners advertised to clients and brokers.
    pub advertised: Vec<Listener>,
    /// The listeners advertised to other controllers.
    pub advertised_controllers: Vec<Listener>,
    /// `controller.listener.names`, in upper case. Brokers connect to the first.
    pub controller_listener_names: Vec<String>,
    /// The security protocol of the first controller listener.
    pub controller_protocol: Protocol,
    /// The name of the inter-broker listener.
    pub inter_broker_listener: String,
    /// The metadata quorum.
    pub quorum: QuorumConfig,
    /// Broker sessions.
    pub session: SessionConfig,
    /// Defaults for new topics.
    pub topics: TopicDefaults,
    /// Replication.
    pub replication: ReplicationConfig,
    /// Connection and request limits.
    pub network: NetworkConfig,
    /// Quota windows.
    pub quotas: QuotaConfig,
    /// Log maintenance.
    pub log: LogConfig,
    /// `remote.log.*`: tiered storage, if it is enabled.
    pub remote: Option<RemoteConfig>,
    /// Groups and their offsets.
    pub groups: GroupsConfig,
    /// The share coordinator and its internal topic.
    pub share_coordinator: ShareCoordinatorConfig,
    /// The transaction log.
    pub transaction_log: TransactionLogConfig,
    /// Transactions.
    pub transactions: TransactionsConfig,
    /// `http.listener`: metrics and health checks.
    pub http: Option<HttpListener>,
    /// `console.*`: the web console.
    pub console: ConsoleConfig,
    /// `schema.registry.*`: the built-in schema registry.
    pub schema_registry: BuiltInRegistryConfig,
    /// `metrics.max.series`: limit on the series by topic, partition or group in one scrape.
    pub metrics_series_max: usize,
    /// `otlp.*`: export to an OpenTelemetry collector, if one is configured.
    pub telemetry: Option<TelemetryConfig>,
    /// Encryption, authentication and authorization.
    pub security: SecurityConfig,
    /// The machine's host name, once [`Self::set_host_name`] has set it.
    pub host: String,
    /// Every entry of the file, as given: the static layer of [`crate::Layers`].
    pub file: Overrides,
    /// [`Self::file`] for DescribeConfigs: a URL in which a config provider may have put a secret keeps its placeholders.
    pub described_file: Overrides,
    /// The whole file, for the settings of ZooKeeper mode, if it enables [`LIVE_MIGRATION`].
    pub zookeeper: Option<Properties>,
    /// The JAAS file as it was at startup.
    pub jaas_file: Option<JaasFile>,
    /// Warnings about the file, one line each: unknown keys with the closest known key, ZooKeeper keys, and
    /// one line with all keys that have no effect.
    pub warnings: Vec<String>,
}

/// Heartbeats and session timeouts between brokers and controllers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionConfig {
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `broker.session.timeout.ms`: the maximum time that a broker may leave a controller's liveness probe
    /// unanswered.
    pub timeout: Duration,
    /// The heartbeat timeout for a broker that the controller cannot probe: `broker.session.timeout.ms` if it
    /// is set, and otherwise Kafka's default.
    pub heartbeat_timeout: Duration,
    /// `initial.broker.registration.timeout.ms`.
    pub registration_timeout: Duration,
    /// `controlled.shutdown.enable`.
    pub controlled_shutdown: bool,
}

/// Defaults for new topics, and whether topics may be auto-created and deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDefaults {
    /// `num.partitions`.
    pub partitions: u32,
    /// `default.replication.factor`; at most 32,767, because the protocol field has 16 bits.
    pub replication_factor: u16,
    /// The partition count that a broker requests for a topic that it creates automatically: `num.partitions` if
    /// its file sets that, and otherwise -1, which selects the controller's value.
    pub auto_create_partitions: i32,
    /// The same for `default.replication.factor`.
    pub auto_create_replication_factor: i16,
    /// `min.insync.replicas`.
    pub min_insync_replicas: u32,
    /// `auto.create.topics.enable`.
    pub auto_create: bool,
    /// `delete.topic.enable`.
    pub may_delete: bool,
}

/// Settings of replica fetchers and leader election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationConfig {
    /// `replica.lag.time.max.ms`.
    pub lag_time_max: Duration,
    /// `replica.fetch.wait.max.ms`.
    pub fetch_wait_max: Duration,
    /// `replica.fetch.min.bytes`.
    pub fetch_bytes_min: u32,
    /// `replica.fetch.max.bytes`.
    pub fetch_bytes_max: u32,
    /// `replica.fetch.response.max.bytes`.
    pub fetch_response_bytes_max: u32,
    /// `replica.fetch.backoff.ms`.
    pub fetch_backoff: Duration,
    /// `replica.socket.timeout.ms`.
    pub socket_timeout: Duration,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub high_watermark_checkpoint_interval: Duration,
    /// `num.replica.fetchers`.
    pub fetchers: u32,
    /// `replica.selector.class`.
    pub selector: ReplicaSelector,
    /// `auto.leader.rebalance.enable`.
    pub auto_rebalance: bool,
    /// `leader.imbalance.check.interval.seconds`.
    pub imbalance_check_interval: Duration,
    /// `unclean.leader.election.interval.ms`.
    pub unclean_election_interval: Duration,
}

/// Limits on connections and requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkConfig {
    /// `socket.request.max.bytes`.
    pub request_bytes_max: u32,
    /// `max.connections`.
    pub connections_max: u32,
    /// `max.connections.per.ip`.
    pub connections_per_address_max: u32,
    /// `max.connections.per.ip.overrides`, by host.
    pub connections_per_address_overrides: BTreeMap<String, u32>,
    /// `connections.max.idle.ms`; `None` for no limit.
    pub idle_max: Option<Duration>,
    /// `request.timeout.ms`.
    pub request_timeout: Duration,
    /// `fetch.max.bytes`.
    pub fetch_bytes_max: u32,
    /// `max.incremental.fetch.session.cache.slots`.
    pub fetch_sessions_max: u32,
    /// `group.share.max.share.sessions`.
    pub share_sessions_max: u32,
    /// `max.request.partition.size.limit`.
    pub described_partitions_max: u32,
    /// `telemetry.max.bytes`.
    pub client_metrics_bytes_max: u32,
}

/// Log maintenance settings. The configs that a topic can override are in [`crate::TopicConfig`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `num.recovery.threads.per.data.dir`.
    pub recovery_threads: u32,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval: Duration,
    /// `log.flush.offset.checkpoint.interval.ms`.
    pub recovery_point_checkpoint_interval: Duration,
    /// `log.flush.start.offset.checkpoint.interval.ms`.
    pub start_offset_checkpoint_interval: Duration,
    /// `log.dir.failure.timeout.ms`.
    pub dir_failure_timeout: Duration,
    /// `log.dir.reserve.bytes`; -1 derives the reserve from the disk size.
    pub reserve_bytes: i64,
    /// `producer.id.expiration.ms`.
    pub producer_expiration: Duration,
    /// `producer.id.expiration.check.interval.ms`.
    pub producer_expiration_check_interval: Duration,
}

impl NodeConfig {
    /// Parses and validates a file, and returns all of its problems on failure.
    pub fn from_properties(properties: &Properties) -> Result<Self, ConfigErrors> {
        let mut reader = Reader::new(properties);
        let reader_mut = &mut reader;
        let roles = read_roles(reader_mut);
        let node_id = read_node_id(reader_mut);
        reader_mut.require(
            "controller.listener.names",
            "set it to the name of the controller listener, for example CONTROLLER",
        );
        let listeners = listener::read(reader_mut, roles);
        let quorum = quorum::read(reader_mut, roles, node_id);
        let log_dirs = read_log_dirs(reader_mut);
        let metadata_log_dir = reader_mut.text("metadata.log.dir").map(PathBuf::from);
        let network = read_network(reader_mut);
        let replication = read_replication(reader_mut);
        let groups = groups::read(reader_mut);
        bounds::check(reader_mut);
        cleaner::check(reader_mut);
        relations::check(reader_mut, &log_dirs, &listeners);
        unsupported::check(reader_mut);
        let security = security::read(reader_mut, roles, &listeners);
        let prefix_warnings = security::check_prefixes(reader_mut, &listeners, &security);
        let console = console::read(reader_mut);
        let mtls = monitoring::mtls_listener(&listeners, &security);
        let http = monitoring::read(reader_mut, mtls.filter(|_| console.is_enabled));
        let schema_registry = schema_registry::read(reader_mut, roles, mtls);
        let remote = remote::read(reader_mut, roles);
        let telemetry = telemetry::read(reader_mut);
        let is_live =
            properties.get(LIVE_MIGRATION).is_some_and(|it| it.value.trim().eq_ignore_ascii_case("true"));
        let config = Self {
            node_id,
            roles,
            rack: reader.text("broker.rack"),
            metadata_log_dir: metadata_log_dir.or_else(|| log_dirs.first().cloned()).unwrap_or_default(),
            log_dirs,
            listeners: listeners.all,
            advertised: listeners.advertised,
            advertised_controllers: listeners.advertised_controllers,
            controller_listener_names: listeners.controller_names,
            controller_protocol: listeners.controller_protocol,
            inter_broker_listener: listeners.inter_broker,
            quorum,
            session: read_session(&reader),
            topics: read_topics(&reader),
            replication,
            network,
            quotas: quota::read(&reader),
            log: read_log(&reader),
            remote,
            groups,
            share_coordinator: share_coordinator::read(&reader),
            transaction_log: groups::read_transaction_log(&reader),
            transactions: groups::read_transactions(&reader),
            http,
            console,
            schema_registry,
            metrics_series_max: reader.count_u32("metrics.max.series") as usize,
            telemetry,
            host: String::new(),
            file: with_both_ids(properties.to_overrides(), node_id),
            described_file: with_both_ids(redact::described(properties), node_id),
            zookeeper: is_live.then(|| properties.clone()),
            jaas_file: properties.jaas_file().cloned(),
            warnings: [
                warnings::collect(properties, is_live),
                security.warnings().collect(),
                prefix_warnings,
            ]
            .concat(),
            security,
        };
        let problems = reader.into_problems();
        if problems.is_empty() { Ok(config) } else { Err(ConfigErrors(problems)) }
    }

    /// Returns the listeners for clients and brokers.
    pub fn broker_listeners(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().filter(|listener| !self.is_controller_listener(listener))
    }

    /// Whether a broker listener requires SASL or a client certificate of the console's users, by the static configuration.
    pub fn requires_authentication(&self) -> bool {
        self.broker_listeners().any(|listener| {
            let Some(security) = self.security.listeners.get(&listener.name) else { return false };
            let tls =
                security.tls.as_ref().filter(|_| !self.console.ignored_listeners.contains(&listener.name));
            security.sasl.is_some() || tls.is_some_and(|tls| tls.client_auth == ClientAuth::Required)
        })
    }

    /// Returns the inter-broker listener if clients have a separate listener.
    pub fn dedicated_inter_broker_listener(&self) -> Option<&str> {
        (self.broker_listeners().count() > 1).then_some(&self.inter_broker_listener)
    }

    /// Returns the controller listeners, which controllers and brokers connect to.
    pub fn controller_listeners(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().filter(|listener| self.is_controller_listener(listener))
    }

    /// Sets the machine's host name, and uses it for advertised listeners without a host.
    pub fn set_host_name(&mut self, host: &str) {
        host.clone_into(&mut self.host);
        for listener in self.advertised.iter_mut().chain(&mut self.advertised_controllers) {
            if listener.host.is_empty() {
                host.clone_into(&mut listener.host);
            }
        }
    }

    /// Turns a combined node into a broker, because another process runs its controller.
    pub fn separate_controller(&mut self) {
        self.listeners = self.broker_listeners().cloned().collect();
        self.advertised_controllers.clear();
        self.roles = Roles::Broker;
        self.quorum.has_separate_controller = true;
    }

    /// Returns the log directories and the metadata log directory, without duplicates.
    pub fn all_dirs(&self) -> Vec<PathBuf> {
        let mut dirs = self.log_dirs.clone();
        if !dirs.contains(&self.metadata_log_dir) {
            dirs.push(self.metadata_log_dir.clone());
        }
        dirs
    }

    fn is_controller_listener(&self, listener: &Listener) -> bool {
        self.controller_listener_names.contains(&listener.name)
    }
}

fn read_roles(reader: &mut Reader<'_>) -> Roles {
    let advice = if reader.is_set("zookeeper.connect") {
        "this file is for a broker in ZooKeeper mode, but Kastle uses KRaft: set \
         process.roles=broker,controller, node.id and the controller.* keys"
    } else {
        "set it to broker, to controller or to broker,controller"
    };
    reader.require("process.roles", advice);
    let roles = reader.list("process.roles");
    let has_role = |role: &str| roles.iter().any(|name| name == role);
    match (has_role("broker"), has_role("controller")) {
        (true, false) => Roles::Broker,
        (false, true) => Roles::Controller,
        _ => Roles::Both,
    }
}

/// Sets both `node.id` and `broker.id`, because DescribeConfigs shows both regardless of which one the file
/// has.
fn with_both_ids(mut file: Overrides, node: NodeId) -> Overrides {
    for key in ["broker.id", "node.id"] {
        file.entry(key.to_owned()).or_insert_with(|| node.to_string());
    }
    file
}

fn read_node_id(reader: &mut Reader<'_>) -> NodeId {
    let broker_id = reader.number("broker.id").filter(|_| reader.is_set("broker.id"));
    if broker_id.is_none_or(|id| id < 0) {
        reader.require("node.id", "set it to a non-negative integer that is unique in the cluster");
    }
    let node_id = reader.number("node.id");
    if let (Some(node), Some(broker)) = (node_id, broker_id)
        && node != broker
    {
        let cause = "You must set `node.id` to the same value as `broker.id`.";
        reader.conflict(&["broker.id", "node.id"], cause, "remove broker.id");
    }
    let id = node_id.or(broker_id).and_then(|id| i32::try_from(id).ok());
    NodeId::new(id.unwrap_or_default())
}

fn read_log_dirs(reader: &mut Reader<'_>) -> Vec<PathBuf> {
    let named = reader.list("log.dirs");
    let named = if named.is_empty() { reader.list("log.dir") } else { named };
    named.into_iter().map(PathBuf::from).collect()
}

fn read_session(reader: &Reader<'_>) -> SessionConfig {
    const TIMEOUT: &str = "broker.session.timeout.ms";
    const KAFKA_SESSION_TIMEOUT: Duration = Duration::from_secs(9);
    let timeout = reader.millis(TIMEOUT);
    SessionConfig {
        heartbeat_interval: reader.millis("broker.heartbeat.interval.ms"),
        timeout,
        heartbeat_timeout: if reader.is_set(TIMEOUT) { timeout } else { KAFKA_SESSION_TIMEOUT },
        registration_timeout: reader.millis("initial.broker.registration.timeout.ms"),
        controlled_shutdown: reader.flag("controlled.shutdown.enable"),
    }
}

fn read_topics(reader: &Reader<'_>) -> TopicDefaults {
    let factor = reader.count_u32("default.replication.factor").min(i16::MAX as u32);
    let requested = |key: &str| reader.number(key).filter(|_| reader.is_set(key)).unwrap_or(-1);
    TopicDefaults {
        partitions: reader.count_u32("num.partitions"),
        replication_factor: u16::try_from(factor).expect("bounded above"),
        auto_create_partitions: i32::try_from(requested("num.partitions")).unwrap_or(i32::MAX),
        auto_create_replication_factor: i16::try_from(requested("default.replication.factor"))
            .unwrap_or(i16::MAX),
        min_insync_replicas: reader.count_u32("min.insync.replicas"),
        auto_create: reader.flag("auto.create.topics.enable"),
        may_delete: reader.flag("delete.topic.enable"),
    }
}

fn read_replication(reader: &mut Reader<'_>) -> ReplicationConfig {
    let selector = selector::read(reader);
    let config = ReplicationConfig {
        lag_time_max: reader.millis("replica.lag.time.max.ms"),
        fetch_wait_max: reader.millis("replica.fetch.wait.max.ms"),
        fetch_bytes_min: reader.count_u32("replica.fetch.min.bytes"),
        fetch_bytes_max: reader.count_u32("replica.fetch.max.bytes"),
        fetch_response_bytes_max: reader.count_u32("replica.fetch.response.max.bytes"),
        fetch_backoff: reader.millis("replica.fetch.backoff.ms"),
        socket_timeout: reader.millis("replica.socket.timeout.ms"),
        high_watermark_checkpoint_interval: reader.millis("replica.high.watermark.checkpoint.interval.ms"),
        fetchers: reader.count_u32("num.replica.fetchers"),
        selector,
        auto_rebalance: reader.flag("auto.leader.rebalance.enable"),
        imbalance_check_interval: Duration::from_secs(
            reader.count("leader.imbalance.check.interval.seconds"),
        ),
        unclean_election_interval: reader.millis("unclean.leader.election.interval.ms"),
    };
    // Kastle's default is shorter than Kafka's. Validate against Kafka's, so that the same fetch wait times
    // are accepted.
    const KAFKA_SOCKET_TIMEOUT: Duration = Duration::from_secs(30);
    let is_set = reader.is_set("replica.socket.timeout.ms");
    let socket_timeout = if is_set { config.socket_timeout } else { KAFKA_SOCKET_TIMEOUT };
    if config.fetch_wait_max > socket_timeout {
        let cause = "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to prevent \
                        unnecessary socket timeouts";
        let keys = ["replica.socket.timeout.ms", "replica.fetch.wait.max.ms"];
        reader.conflict(&keys, cause, "raise it, or lower replica.fetch.wait.max.ms");
    }
    if config.fetch_wait_max > config.lag_time_max {
        let cause = "replica.fetch.wait.max.ms should always be less than or equal to replica.lag.time.max.ms to \
                        prevent frequent changes in ISR";
        let keys = ["replica.fetch.wait.max.ms", "replica.lag.time.max.ms"];
        reader.conflict(&keys, cause, "lower it, or raise replica.lag.time.max.ms");
    }
    config
}

fn read_network(reader: &mut Reader<'_>) -> NetworkConfig {
    const PER_IP: &str = "max.connections.per.ip";
    let overrides = read_overrides(reader);
    if reader.number(PER_IP) == Some(0) && overrides.is_empty() {
        let cause = "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides property is set.";
        reader.conflict(
            &[PER_IP, connections::OVERRIDES],
            cause,
            "raise it, or list the hosts that may connect in max.connections.per.ip.overrides",
        );
    }
    NetworkConfig {
        request_bytes_max: reader.count_u32("socket.request.max.bytes"),
        connections_max: reader.count_u32("max.connections"),
        connections_per_address_max: reader.count_u32(PER_IP),
        connections_per_address_overrides: overrides,
        idle_max: reader
            .number("connections.max.idle.ms")
            .and_then(|millis| u64::try_from(millis).ok())
            .map(Duration::from_millis),
        request_timeout: reader.millis("request.timeout.ms"),
        fetch_bytes_max: reader.count_u32("fetch.max.bytes"),
        fetch_sessions_max: reader.count_u32("max.incremental.fetch.session.cache.slots"),
        share_sessions_max: reader.count_u32("group.share.max.share.sessions"),
        described_partitions_max: reader.count_u32("max.request.partition.size.limit"),
        client_metrics_bytes_max: reader.count_u32("telemetry.max.bytes"),
    }
}

fn read_overrides(reader: &mut Reader<'_>) -> BTreeMap<String, u32> {
    let text = reader.text(connections::OVERRIDES).unwrap_or_default();
    connections::read_overrides(&text).unwrap_or_else(|pair| {
        let cause = format!("'{pair}' is not a HOST:COUNT pair");
        reader.problem(connections::OVERRIDES, cause, "write for example 10.0.0.1:50");
        BTreeMap::new()
    })
}

fn read_log(reader: &Reader<'_>) -> LogConfig {
    LogConfig {
        recovery_threads: reader.count_u32("num.recovery.threads.per.data.dir"),
        retention_check_interval: reader.millis("log.retention.check.interval.ms"),
        recovery_point_checkpoint_interval: reader.millis("log.flush.offset.checkpoint.interval.ms"),
        start_offset_checkpoint_interval: reader.millis("log.flush.start.offset.checkpoint.interval.ms"),
        dir_failure_timeout: reader.millis("log.dir.failure.timeout.ms"),
        reserve_bytes: reader.number("log.dir.reserve.bytes").unwrap_or(-1),
        producer_expiration: reader.millis("producer.id.expiration.ms"),
        producer_expiration_check_interval: reader.millis("producer.id.expiration.check.interval.ms"),
    }
}
