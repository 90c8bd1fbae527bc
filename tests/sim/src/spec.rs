//! The randomly chosen cluster of a run: its nodes, their roles and their settings.
//!
//! Timeouts are short and snapshots small, so that one simulated minute has many elections, snapshots and ISR
//! changes. Kafka would accept every setting. Some seeds keep the default timeouts, and only those are
//! checked for unnecessary failovers.

use std::collections::BTreeMap;
use std::time::Duration;

use checker::retention::TRASH_RETENTION;
use checker::shares::{DELIVERIES_MAX, LOCK_TIMEOUT};
use config::{NodeConfig, Properties};
use model::{NodeId, Timestamp};
use world::network::LinkQuality;

use crate::damage::DamageFault;
use crate::layout::{DATA_DIR, DiskLayout};

/// One seed in this many uses compaction.
const COMPACTS_EVERY: u64 = 5;
/// One seed in this many has a share group. No regression seed is among them.
const SHARES_EVERY: u64 = 12;
/// One seed in this many keeps the default timeouts.
const DEFAULT_TIMEOUTS_EVERY: u64 = 4;
/// Modulus and remainder of the seeds with a dynamic quorum.
const DYNAMIC_EVERY: (u64, u64) = (11, 9);
/// Modulus and remainder of the seeds with tiered topics. No regression seed is among them.
const TIERED_EVERY: (u64, u64) = (15, 14);
/// Modulus and remainder of the seeds that remove logs. No regression seed is among them.
const REMOVES_EVERY: (u64, u64) = (13, 11);
/// Modulus and remainder of the seeds that split the controller's decisions. No regression seed is among
/// them.
const SPLITS_EVERY: (u64, u64) = (14, 7);
/// Modulus and remainder of the seeds with an operator. No regression seed is among them.
const OPERATOR_EVERY: (u64, u64) = (19, 13);
/// One run with an operator in this many uses the trash. No regression seed is among them.
const TRASH_EVERY: u64 = 5;
/// A metadata batch holds one or two partition changes.
const SPLITTING: &str = "internal.metadata.max.batch.size.in.bytes=80\n";
/// The ports between which a controller listener moves; it starts on the first.
pub const CONTROLLER_PORTS: [u16; 2] = [9093, 9094];
/// Modulus and remainder of the seeds that have slow links at times.
const SLOW_LINKS_EVERY: (u64, u64) = (7, 6);
/// `log.cleaner.delete.retention.ms` where logs are compacted.
pub const TOMBSTONE_RETENTION: Duration = Duration::from_secs(2);
/// Segments are rolled and cleaned every few records.
const COMPACTING: &str =
    "log.roll.ms=1500\nlog.cleaner.backoff.ms=300\nlog.cleaner.min.cleanable.ratio=0.01\n";

/// Share state is snapshotted and pruned every few records, and dead members time out quickly.
const SHARING: &str = "share.coordinator.state.topic.num.partitions=1\n\
    share.coordinator.state.topic.replication.factor=3\n\
    share.coordinator.snapshot.update.records.per.snapshot=5\n\
    share.coordinator.state.topic.prune.interval.ms=2000\n\
    share.coordinator.cold.partition.snapshot.interval.ms=5000\n\
    group.share.min.session.timeout.ms=5000\ngroup.share.session.timeout.ms=5000\n\
    group.share.min.heartbeat.interval.ms=1000\ngroup.share.heartbeat.interval.ms=1000\n\
    group.share.min.record.lock.duration.ms=1000\n\
    errors.deadletterqueue.auto.create.topics.enable=true\ndefault.replication.factor=3\n";

/// Leaders check for uploads and local retention frequently. The location is a placeholder, because the
/// simulation injects each node's store.
const TIERING: &str = "remote.log.storage.system.enable=true\nremote.log.storage.location=/none\n\
    remote.log.manager.task.interval.ms=500\nlog.retention.check.interval.ms=1000\n";

/// A pass of the scrub takes a fraction of a second.
const SCRUBBING: &str = "log.scrub.max.bytes.per.second=1073741824\n";
/// Every run has a few passes, which must find nothing without a fault.
const SCRUB_INTERVAL: &str = "log.scrub.interval.ms=20000\n";
/// Damage is found within seconds, and the digests of active segments are stored often.
const DAMAGE_INTERVALS: &str = "log.scrub.interval.ms=5000\nlog.flush.offset.checkpoint.interval.ms=2000\n";

/// A change of the retention takes effect soon.
const RETENTION_CHECKS: &str = "log.retention.check.interval.ms=1000\n";

/// The balancer reacts within seconds to the slightest imbalance, so that moves coincide with all faults.
const BALANCING: &str = "balancer.mode=automatic\nbalancer.window.ms=1800\nbalancer.broker.timeout.ms=3000\n\
    balancer.imbalance.min.bytes=100\nbalancer.imbalance.min.bytes.per.second=100\nbalancer.disk.threshold.percent=1\n\
    balancer.max.bytes.per.second=20000\n";
/// The host name of the ZooKeeper ensemble.
pub const ZOOKEEPER_HOST: &str = "zk";

const WATERMARK_INTERVAL: &str = "replica.high.watermark.checkpoint.interval.ms";
/// The key of the retention in a node's file.
pub const LOG_RETENTION: &str = "log.retention.ms";
/// Its values in a run with an odd node.
pub const FILE_RETENTIONS: [Duration; 2] = [Duration::from_secs(12), Duration::from_secs(20)];

/// The lines of a node's file that can change during a run.
pub type ExtraProperties = BTreeMap<&'static str, String>;

/// A release of Kafka whose controller behaves differently from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KafkaRelease {
    /// Kafka 2.8.
    V2_8,
    /// Kafka 3.3.
    V3_3,
    /// Kafka 3.6 to 3.9.
    V3_6,
}

/// The settings of a cluster that starts in ZooKeeper mode.
#[derive(Clone, Copy, Debug)]
pub struct ZooKeeperSpec {
    /// The seed of ZooKeeper, Kafka and their faults.
    pub seed: u64,
    /// The release of the Kafka brokers.
    pub release: KafkaRelease,
    /// `zookeeper.session.timeout.ms`.
    pub session_ms: u64,
    /// `delete.topic.enable`.
    pub deletes_topics: bool,
    /// The zxid before the first transaction.
    pub initial_zxid: i64,
    /// Whether the run starts in the mixed phase rather than under the interim controller.
    pub starts_with_kafka: bool,
    /// Whether the operator switches to the quorum.
    pub switches: bool,
}

impl KafkaRelease {
    /// Returns its `inter.broker.protocol.version`.
    pub fn protocol_version(self) -> &'static str {
        match self {
            Self::V2_8 => "2.8",
            Self::V3_3 => "3.3",
            Self::V3_6 => "3.6",
        }
    }
}

/// The topology and settings of a run's cluster.
#[derive(Clone, Debug)]
pub struct SimClusterSpec {
    /// Nodes from 1 to this ID are combined controllers and brokers.
    pub voters: i32,
    /// Nodes above `voters`, up to this ID, are brokers only.
    pub nodes: i32,
    /// Whether session, election and replica lag timeouts keep their defaults.
    pub has_default_timeouts: bool,
    /// `broker.session.timeout.ms`.
    pub session_ms: u64,
    /// `controller.quorum.election.timeout.ms`.
    pub election_ms: u64,
    /// `replica.lag.time.max.ms`.
    pub lag_ms: u64,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub snapshot_bytes: u64,
    /// `leader.imbalance.check.interval.seconds`.
    pub balance_seconds: u64,
    /// Whether the coordinators' logs and one client topic are rolled and compacted continuously.
    pub compacts: bool,
    /// Whether the quorum is dynamic (KIP-853), so that voters can be added and removed.
    pub is_dynamic: bool,
    /// Whether the workload has a share group.
    pub shares: bool,
    /// Whether the brokers serve the schema registry.
    pub has_registry: bool,
    /// Whether client topics are tiered.
    pub tiered: bool,
    /// Whether the `logs-removed` fault is enabled.
    pub removes_logs: bool,
    /// Whether metadata batches are so small that a decision about a broker spans several.
    pub splits: bool,
    /// Whether the nodes are in different regions at times.
    pub has_slow_links: bool,
    /// Whether an operator works on the cluster.
    pub has_operator: bool,
    /// Whether that operator deletes and restores records, and does nothing else.
    pub uses_trash: bool,
    /// Whether replicas return from an unclean election with an old high watermark, so that only the metadata shows that
    /// their records may have been committed.
    pub has_stale_watermarks: bool,
    /// The initial `log.retention.ms` in all files. Present if one node at a time is odd.
    pub file_retention: Option<Duration>,
    /// Whether the balancer is in automatic mode. Otherwise it is off.
    pub balances: bool,
    /// The kinds of damage. Present if replicas are damaged wherever one intact copy remains.
    pub damage_faults: Option<Vec<DamageFault>>,
    /// The number of racks, or 0 if the brokers have none.
    pub racks: i32,
    /// Whether this is the second cluster of a run, which mirrors the first.
    pub is_standby: bool,
    /// The initial directories of every node.
    pub layout: DiskLayout,
    /// Link quality without faults.
    pub links: LinkQuality,
    /// The initial wall-clock time.
    pub wall_at_start: Timestamp,
    /// Present if the cluster starts in ZooKeeper mode.
    pub zookeeper: Option<ZooKeeperSpec>,
}

impl SimClusterSpec {
    /// Chooses the cluster of `seed`. Optional features depend on the seed's remainder rather than on `rng`,
    /// so that regression seeds keep reproducing their bugs.
    pub fn random(seed: u64, rng: &mut fastrand::Rng) -> Self {
        let (voters, nodes) = [(3, 3), (3, 3), (3, 3), (3, 4), (3, 5), (5, 5)][rng.usize(..6)];
        let pick = |rng: &mut fastrand::Rng, choices: &[u64]| choices[rng.usize(..choices.len())];
        Self {
            voters,
            nodes,
            has_default_timeouts: seed % DEFAULT_TIMEOUTS_EVERY == 2,
            session_ms: pick(rng, &[2_000, 4_000, 9_000]),
            election_ms: pick(rng, &[300, 500, 1_000]),
            lag_ms: pick(rng, &[1_500, 3_000, 10_000]),
            snapshot_bytes: pick(rng, &[2_000, 10_000, 100_000]),
            balance_seconds: pick(rng, &[3, 10, 300]),
            compacts: seed % COMPACTS_EVERY == 1,
            is_dynamic: seed % DYNAMIC_EVERY.0 == DYNAMIC_EVERY.1,
            shares: seed % SHARES_EVERY == 6,
            tiered: seed % TIERED_EVERY.0 == TIERED_EVERY.1,
            removes_logs: seed % REMOVES_EVERY.0 == REMOVES_EVERY.1,
            splits: seed % SPLITS_EVERY.0 == SPLITS_EVERY.1,
            has_slow_links: seed % SLOW_LINKS_EVERY.0 == SLOW_LINKS_EVERY.1,
            has_registry: false,
            has_operator: false,
            uses_trash: false,
            has_stale_watermarks: false,
            file_retention: None,
            balances: false,
            damage_faults: None,
            racks: 0,
            is_standby: false,
            layout: DiskLayout::default(),
            links: LinkQuality {
                latency_min: Duration::ZERO,
                latency_max: Duration::from_millis(pick(rng, &[1, 2, 10])),
                loss: 0.0,
            },
            wall_at_start: Timestamp::new(1_700_000_000_000),
            zookeeper: None,
        }
    }

    /// Whether `seed` has an operator even without `--operator`.
    pub fn has_operator_by_default(seed: u64) -> bool {
        seed % OPERATOR_EVERY.0 == OPERATOR_EVERY.1
    }

    /// Whether the operator of `seed` uses the trash, unless its actions are given.
    pub fn uses_trash_by_default(seed: u64) -> bool {
        seed.is_multiple_of(TRASH_EVERY)
    }

    /// Returns this cluster with an operator. Most have brokers without a controller, so that all replicas of a
    /// partition can be down while the quorum works.
    pub fn with_operator(self, rng: &mut fastrand::Rng) -> Self {
        Self {
            voters: 3,
            nodes: [3, 4, 5, 5, 5][rng.usize(..5)],
            compacts: false,
            is_dynamic: rng.bool(),
            shares: false,
            tiered: rng.u8(..3) > 0,
            removes_logs: false,
            has_slow_links: false,
            has_operator: true,
            layout: DiskLayout::random(rng),
            ..self
        }
    }

    /// Returns this cluster for a run with an odd node. The partition logs have their own volume.
    pub fn with_odd_node(self, rng: &mut fastrand::Rng) -> Self {
        let spec = self.with_operator(rng);
        Self {
            nodes: rng.i32(3..=4),
            is_dynamic: false,
            tiered: true,
            file_retention: rng.choice(FILE_RETENTIONS),
            layout: DiskLayout {
                log_dirs: vec!["/logs".to_owned()],
                metadata_dir: Some(DATA_DIR.to_owned()),
            },
            ..spec
        }
    }

    /// Returns this cluster for a run with damaged replicas. The metadata log has its own volume.
    pub fn with_damage(self, faults: Vec<DamageFault>, rng: &mut fastrand::Rng) -> Self {
        let log_dirs =
            ["/first", "/second"].into_iter().take(self.layout.log_dirs.len()).map(str::to_owned).collect();
        Self {
            voters: 3,
            compacts: rng.bool(),
            tiered: rng.u8(..3) == 0,
            has_default_timeouts: false,
            removes_logs: false,
            has_slow_links: false,
            damage_faults: Some(faults),
            layout: DiskLayout { log_dirs, metadata_dir: Some(DATA_DIR.to_owned()) },
            ..self
        }
    }

    /// Returns this cluster with the schema registry, whose topic is compacted continuously and never loses a log.
    pub fn with_registry(self) -> Self {
        let (shares, tiered, removes_logs) = (false, false, false);
        Self { has_registry: true, compacts: true, shares, tiered, removes_logs, ..self }
    }

    /// Returns this cluster as the source of a mirror. The other cluster's faults also affect its links.
    pub fn with_mirror(self) -> Self {
        let (has_default_timeouts, is_dynamic, shares, tiered, removes_logs, has_slow_links) =
            Default::default();
        Self { has_default_timeouts, is_dynamic, shares, tiered, removes_logs, has_slow_links, ..self }
    }

    /// Returns this cluster with the balancer, and with two brokers that the quorum can do without.
    pub fn with_balancer(self, rng: &mut fastrand::Rng) -> Self {
        let is_plain = self.is_dynamic || self.removes_logs || rng.u8(..3) > 0;
        let layout = if is_plain { DiskLayout::default() } else { DiskLayout::random(rng) };
        let racks = [0, 2, 3][rng.usize(..3)];
        Self {
            voters: 3,
            nodes: 5,
            has_default_timeouts: false,
            has_slow_links: false,
            balances: true,
            racks,
            layout,
            ..self
        }
    }

    /// Returns this cluster in ZooKeeper mode, without the features that need the quorum.
    pub fn on_zookeeper(self, rng: &mut fastrand::Rng) -> Self {
        let zookeeper = ZooKeeperSpec {
            seed: rng.u64(..),
            release: [KafkaRelease::V2_8, KafkaRelease::V3_3, KafkaRelease::V3_6][rng.usize(..3)],
            session_ms: [2_000, 2_000, 4_000, 4_000, 6_000][rng.usize(..5)],
            deletes_topics: rng.u8(..5) > 0,
            initial_zxid: [0, 7 << 32, 1 << 41][rng.usize(..3)],
            starts_with_kafka: rng.u8(..5) > 0,
            switches: rng.u8(..4) > 0,
        };
        Self {
            has_default_timeouts: false,
            is_dynamic: false,
            shares: false,
            tiered: false,
            removes_logs: false,
            has_slow_links: false,
            zookeeper: Some(zookeeper),
            ..self
        }
    }

    /// Returns a node's `zookeeper.connect`. Each node has its own server of the ensemble.
    pub fn zookeeper_address(id: NodeId) -> String {
        format!("{ZOOKEEPER_HOST}:{}", 2180 + id.get())
    }

    fn zookeeper_config(&self, id: NodeId) -> String {
        let Some(ZooKeeperSpec { session_ms, deletes_topics, .. }) = self.zookeeper else {
            return String::new();
        };
        format!(
            "{}=true\nzookeeper.connect={}\nzookeeper.session.timeout.ms={session_ms}\n\
             delete.topic.enable={deletes_topics}\n",
            config::LIVE_MIGRATION,
            Self::zookeeper_address(id)
        )
    }

    /// Returns the IDs of all nodes.
    pub fn nodes(&self) -> impl DoubleEndedIterator<Item = NodeId> + use<> {
        (1..=self.nodes).map(NodeId::new)
    }

    /// Returns the IDs of the voters.
    pub fn voters(&self) -> impl DoubleEndedIterator<Item = NodeId> + use<> {
        (1..=self.voters).map(NodeId::new)
    }

    /// Returns the host name of one of this cluster's nodes.
    pub fn own_host(&self, id: NodeId) -> String {
        if self.is_standby { format!("m{id}") } else { Self::host(id) }
    }

    /// Returns the host name of a node in the first cluster of a run.
    pub fn host(id: NodeId) -> String {
        format!("n{id}")
    }

    /// Returns the configuration of a voter that runs without its broker.
    pub fn controller_config(&self, id: NodeId, port: u16) -> NodeConfig {
        let id_of = |voter: NodeId| if self.is_dynamic { String::new() } else { format!("{voter}@") };
        let servers = self.voters().map(|voter| format!("{}{}:9093", id_of(voter), Self::host(voter)));
        let servers: Vec<String> = servers.collect();
        let key = if self.is_dynamic { "bootstrap.servers" } else { "voters" };
        let text = format!(
            "process.roles=controller\nnode.id={id}\nlog.dirs=/data\nlisteners=CONTROLLER://{}:{port}\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.{key}={}\nbalancer.mode=off\n",
            Self::host(id),
            servers.join(",")
        );
        let properties = Properties::parse("sim.properties", text.as_bytes()).expect("well-formed");
        NodeConfig::from_properties(&properties).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns the initial lines that only a run with an odd node or with stale high watermarks has.
    pub fn extra_properties(&self) -> ExtraProperties {
        if self.has_stale_watermarks {
            return ExtraProperties::from([(WATERMARK_INTERVAL, "600000".to_owned())]);
        }
        let Some(retention) = self.file_retention else { return ExtraProperties::new() };
        let second = Duration::from_secs(1);
        let times = [
            (LOG_RETENTION, retention),
            (model::TRASH_RETENTION_KEY, TRASH_RETENTION),
            ("log.segment.delete.delay.ms", second),
            ("log.cleaner.backoff.ms", second),
            ("offsets.retention.check.interval.ms", second),
            // A killed follower then rarely knows that its last records were committed.
            (WATERMARK_INTERVAL, second * 30),
        ];
        times.into_iter().map(|(key, time)| (key, time.as_millis().to_string())).collect()
    }

    /// Returns a node's configuration.
    pub fn config(
        &self,
        id: NodeId,
        controller_port: u16,
        layout: &DiskLayout,
        extra: &ExtraProperties,
    ) -> NodeConfig {
        let host = self.own_host(id);
        let voters = self.quorum_config(id);
        let (roles, listeners) = if id.get() <= self.voters {
            ("broker,controller", format!("PLAINTEXT://{host}:9092,CONTROLLER://{host}:{controller_port}"))
        } else {
            ("broker", format!("PLAINTEXT://{host}:9092"))
        };
        let Self { session_ms, election_ms, lag_ms, snapshot_bytes, balance_seconds, .. } = self;
        let heartbeat_ms = session_ms / 6;
        let fetch_ms = election_ms * 2;
        let timeouts = format!(
            "controller.quorum.election.timeout.ms={election_ms}\n\
             controller.quorum.fetch.timeout.ms={fetch_ms}\n\
             broker.session.timeout.ms={session_ms}\nbroker.heartbeat.interval.ms={heartbeat_ms}\n\
             replica.lag.time.max.ms={lag_ms}\n"
        );
        let timeouts = if self.has_default_timeouts { "" } else { timeouts.as_str() };
        let retention_ms = TOMBSTONE_RETENTION.as_millis();
        let compacting = format!("{COMPACTING}log.cleaner.delete.retention.ms={retention_ms}\n");
        let compacting = if self.compacts { compacting.as_str() } else { "" };
        let lock_ms = LOCK_TIMEOUT.as_millis();
        let sharing = format!(
            "{SHARING}group.share.record.lock.duration.ms={lock_ms}\n\
             group.share.delivery.count.limit={DELIVERIES_MAX}\n"
        );
        let sharing = if self.shares { sharing.as_str() } else { "" };
        let tiering = if self.tiered { TIERING } else { "" };
        let retention = if self.has_operator && !self.tiered { RETENTION_CHECKS } else { "" };
        let splitting = if self.splits { SPLITTING } else { "" };
        let registry = if self.has_registry { "schema.registry.listener=:8081\n" } else { "" };
        let balancing = if self.balances { BALANCING } else { "balancer.mode=off\n" };
        let intervals = if self.damage_faults.is_some() { DAMAGE_INTERVALS } else { SCRUB_INTERVAL };
        let rack =
            id.get().checked_rem(self.racks).map(|rack| format!("broker.rack={rack}\n")).unwrap_or_default();
        let extra = Vec::from_iter(extra.iter().map(|(key, value)| format!("{key}={value}\n"))).concat();
        let (zookeeper, dirs) = (self.zookeeper_config(id), layout.properties());
        let text = format!(
            "process.roles={roles}\nnode.id={id}\n{dirs}listeners={listeners}\n\
             controller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
             {voters}\n{timeouts}\
             metadata.log.max.record.bytes.between.snapshots={snapshot_bytes}\n\
             leader.imbalance.check.interval.seconds={balance_seconds}\n\
             auto.create.topics.enable=false\nmin.insync.replicas=2\n\
             offsets.topic.num.partitions=1\noffsets.topic.replication.factor=3\n\
             transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor=3\n\
             transaction.abort.timed.out.transaction.cleanup.interval.ms=1000\n\
             group.initial.rebalance.delay.ms=100\n{splitting}{compacting}{sharing}{tiering}{retention}{registry}\
             {zookeeper}{balancing}{SCRUBBING}{intervals}{rack}{extra}"
        );
        let properties = Properties::parse("sim.properties", text.as_bytes()).expect("well-formed");
        NodeConfig::from_properties(&properties).unwrap_or_else(|error| panic!("{error}"))
    }

    fn quorum_config(&self, id: NodeId) -> String {
        let voters: Vec<String> =
            self.voters().map(|voter| format!("{voter}@{}:9093", self.own_host(voter))).collect();
        match self.is_dynamic {
            true => {
                let servers_on =
                    |port| self.voters().map(move |voter| format!("{}:{port}", self.own_host(voter)));
                let servers: Vec<String> = CONTROLLER_PORTS.into_iter().flat_map(servers_on).collect();
                let joins = id.get() <= self.voters;
                format!(
                    "controller.quorum.bootstrap.servers={}\ncontroller.quorum.auto.join.enable={joins}",
                    servers.join(",")
                )
            }
            false => format!("controller.quorum.voters={}", voters.join(",")),
        }
    }
}
