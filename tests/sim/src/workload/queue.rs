//! The whole workload, modeled on Jepsen's `queue`: producers, consumers and an admin client on separate
//! hosts, and a final read after all faults are healed.
//!
//! All choices are derived from the seed. A consumer group reads alongside the other consumers, and at the
//! end one member reads the remainder. Transactions have their own topic, group and readers, and are also
//! read to the end, as is the compacted topic if there is one. A share group has its own final member.

mod plain;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fastrand::Rng;
use net::{Clock, Network, VirtualClock};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::cluster::SimCluster;
use crate::workload::admin::SimAdmin;
use crate::workload::client::{HostPort, PartitionName, SimClient, SimClientOptions};
use crate::workload::consumer::SimConsumer;
use crate::workload::group::SimGroupMember;
use crate::workload::keyed;
use crate::workload::producer::SimProducerOptions;
use crate::workload::record::{
    Recorder, SharedHistory, offsets_partition, states_partition, txn_state_partition,
};
use crate::workload::recreated::{self, TopicRecreator};
use crate::workload::rereader::Rereader;
use crate::workload::shared::SharedState;
use crate::workload::shares;
use crate::workload::transaction::reader::CommittedReader;
use crate::workload::transaction::{self, SimTxnProducer, TxnClient};
use crate::workload::trimmed;

/// Maximum wait of a poll in the final read.
const FINAL_WAIT_MS: i32 = 100;
/// Time limit for the final member, which may have to wait for the others' sessions to expire.
const GROUP_FINAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for abandoned transactions to end: the longest transaction timeout, plus writing the markers.
const TRANSACTIONS_FINAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Time that the final read waits for records that were seen earlier, after reaching the end that the leaders
/// report. A new leader reports a lower high watermark until its followers have fetched.
const FINAL_GRACE: Duration = Duration::from_secs(5);

/// Number of consumers that repeatedly read tiered topics from the beginning.
const REREADERS: u32 = 2;
/// `segment.bytes` of tiered topics: a few batches.
const TIERED_SEGMENT_BYTES: u64 = 2 << 10;
/// `retention.bytes` of the topic with size-based retention.
const RETENTION_BYTES: u64 = 16 << 10;
/// `local.retention.ms` of some tiered topics.
const LOCAL_RETENTION_MS: u64 = 1_500;

/// A signal for all clients to stop after their current operation.
#[derive(Clone, Debug, Default)]
pub struct StopSignal(Arc<AtomicBool>);

impl StopSignal {
    /// Creates a signal that is not set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the signal.
    pub fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether the signal is set.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The settings of a topic to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPlan {
    /// Number of partitions.
    pub partitions: i32,
    /// Replication factor.
    pub replicas: i16,
    /// `min.insync.replicas`.
    pub min_insync: i16,
    /// `flush.messages=1`, so that acknowledged records survive a power loss on all nodes.
    pub flushes: bool,
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `cleanup.policy=compact`.
    pub compacts: bool,
    /// Whether the topic is tiered, with minimal local retention.
    pub tiered: bool,
    /// `retention.bytes`, if old records are deleted.
    pub retention_bytes: Option<u64>,
}

impl TopicPlan {
    /// Returns the default: replication factor 3 and `min.insync.replicas=2`.
    pub fn standard() -> Self {
        Self {
            partitions: 2,
            replicas: 3,
            min_insync: 2,
            flushes: false,
            segment_bytes: 16 << 10,
            compacts: false,
            tiered: false,
            retention_bytes: None,
        }
    }

    /// Returns a single-partition topic with size-based retention.
    pub fn with_retention() -> Self {
        Self { partitions: 1, retention_bytes: Some(RETENTION_BYTES), ..Self::standard() }
    }

    /// Returns random settings.
    pub fn random(rng: &mut Rng) -> Self {
        let replicas = [1, 2, 3, 3, 3][rng.usize(..5)];
        Self {
            partitions: rng.i32(1..=3),
            replicas,
            min_insync: rng.i16(1..=replicas),
            flushes: rng.u8(..3) == 0,
            segment_bytes: 1 << rng.u8(11..=16),
            compacts: false,
            tiered: false,
            retention_bytes: None,
        }
    }

    /// Returns the same topic with tiering enabled, unless it is compacted.
    pub fn with_tiering(&self) -> Self {
        let tiered = Self { tiered: true, segment_bytes: TIERED_SEGMENT_BYTES, ..self.clone() };
        if self.compacts { self.clone() } else { tiered }
    }

    /// Returns the topic configs.
    pub fn configs(&self) -> Vec<(&'static str, String)> {
        let mut configs = vec![
            ("min.insync.replicas", self.min_insync.to_string()),
            ("internal.segment.bytes", self.segment_bytes.to_string()),
        ];
        if self.flushes {
            configs.push(("flush.messages", "1".to_owned()));
        }
        if self.compacts {
            configs.push(("cleanup.policy", "compact".to_owned()));
        }
        if let Some(bytes) = self.retention_bytes {
            configs.push(("retention.bytes", bytes.to_string()));
        }
        if self.tiered {
            configs.push(("remote.storage.enable", "true".to_owned()));
            // Size-based retention deletes only closed segments; time-based retention also rolls the active
            // one.
            configs.push(match self.flushes {
                true => ("local.retention.ms", LOCAL_RETENTION_MS.to_string()),
                false => ("local.retention.bytes", "1".to_owned()),
            });
        }
        configs
    }
}

impl fmt::Display for TopicPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partitions, replicas, min_insync, segment_bytes, .. } = self;
        write!(
            f,
            "partitions={partitions} replicas={replicas} min.insync={min_insync} segment={segment_bytes}"
        )?;
        f.write_str(if self.flushes { " flush=1" } else { "" })?;
        f.write_str(if self.tiered { " tiered" } else { "" })
    }
}

/// The clients of a workload and their pace.
#[derive(Clone, Debug)]
pub struct WorkloadOptions {
    /// Number of producers with `enable.idempotence`.
    pub idempotent_producers: u32,
    /// Number of producers without idempotence.
    pub plain_producers: u32,
    /// Number of consumers with manual assignment.
    pub consumers: u32,
    /// Number of consumer group members.
    pub members: u32,
    /// Number of transactional producers. Each commits offsets for its own partition of their topic.
    pub transactional_producers: u32,
    /// Number of writers of the compacted topic, and also of its readers.
    pub keyed: u32,
    /// Number of share group members.
    pub share_members: u32,
    /// Whether to enable tiering for every topic that supports it.
    pub tiered: bool,
    /// Whether the cluster starts in ZooKeeper mode.
    pub expects_zookeeper: bool,
    /// Topics that exist for the whole run.
    pub topics: Vec<TopicPlan>,
    /// A producer's average pause between bursts.
    pub producer_think: Duration,
    /// The admin client's average pause between changes, or `None` for no changes.
    pub admin_think: Option<Duration>,
}

impl WorkloadOptions {
    /// Returns the default set of clients, with two or three topics and a random pace.
    pub fn random(rng: &mut Rng) -> Self {
        let flushing = TopicPlan { partitions: 1, flushes: true, ..TopicPlan::standard() };
        let mut topics = vec![TopicPlan::standard(), flushing];
        if rng.bool() {
            let drawn = TopicPlan::random(rng);
            topics.push(TopicPlan { replicas: 3, min_insync: drawn.min_insync.min(2), ..drawn });
        }
        Self {
            idempotent_producers: 2,
            plain_producers: 1,
            consumers: 2,
            members: 3,
            transactional_producers: 2,
            keyed: 0,
            share_members: 0,
            tiered: false,
            expects_zookeeper: false,
            topics,
            producer_think: Duration::from_millis(rng.u64(200..=500)),
            admin_think: Some(Duration::from_millis(rng.u64(1_000..=5_000))),
        }
    }
}

/// Returns the network handle of the named host.
pub type NetworkOf = dyn Fn(&str) -> Arc<dyn Network> + Send + Sync;

/// The environment of the clients.
#[derive(Clone)]
pub struct ClientEnv {
    /// Called once for each client's host.
    pub network: Arc<NetworkOf>,
    /// `bootstrap.servers`.
    pub bootstrap: Vec<HostPort>,
    /// The clock of the clients and the history.
    pub clock: Arc<dyn Clock>,
    /// The histories that all clients record to.
    pub history: SharedHistory,
}

impl ClientEnv {
    /// Returns the environment of a cluster's clients.
    pub fn of(cluster: &SimCluster, history: SharedHistory) -> Self {
        let network = cluster.network.clone();
        Self {
            network: Arc::new(move |host| Arc::new(network.host(host)) as Arc<dyn Network>),
            bootstrap: cluster.hosts().into_iter().map(|host| (host, 9092)).collect(),
            clock: Arc::new(VirtualClock::starting_at(cluster.spec.wall_at_start)),
            history,
        }
    }
}

/// The workload of one run.
pub struct Workload {
    options: WorkloadOptions,
    env: ClientEnv,
    shared: Arc<Mutex<SharedState>>,
    seed: u64,
}

/// The result of the final read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FinalRead {
    /// Values that were acknowledged but never read.
    pub unseen: BTreeMap<PartitionName, Vec<u64>>,
    /// Partitions that were not read to the end in time, each with its end offset, if known, and the position
    /// reached.
    pub unread: BTreeMap<PartitionName, (Option<i64>, Option<i64>)>,
    /// Number of partitions.
    pub partitions: usize,
    /// Partitions whose end the consumer group did not reach in time, with its committed offset.
    pub behind: Vec<(PartitionName, Option<i64>)>,
    /// Partitions whose end the share group did not reach in time.
    pub undrained: BTreeSet<PartitionName>,
}

impl FinalRead {
    /// Whether everything was read.
    pub fn is_complete(&self) -> bool {
        self.unseen.is_empty()
            && self.unread.is_empty()
            && self.behind.is_empty()
            && self.undrained.is_empty()
    }
}

impl Workload {
    /// Creates a workload that has not started.
    pub fn new(options: WorkloadOptions, env: ClientEnv, seed: u64) -> Self {
        Self { options, env, shared: Arc::default(), seed }
    }

    /// Starts all clients, each as a task on its own host (`c1`, `c2`, ...). They end soon after `stop` is
    /// set.
    pub fn start(&self, stop: &StopSignal) -> Vec<JoinHandle<()>> {
        // The internal topics, as the nodes configure them: three replicas and `min.insync.replicas=2`.
        let recorder = self.recorder("cluster");
        recorder
            .topic(offsets_partition().topic.as_str(), &TopicPlan { partitions: 1, ..TopicPlan::standard() });
        recorder.topic(
            txn_state_partition().topic.as_str(),
            &TopicPlan { partitions: 1, ..TopicPlan::standard() },
        );
        recorder
            .topic(states_partition().topic.as_str(), &TopicPlan { partitions: 1, ..TopicPlan::standard() });
        let mut hosts = (1..).map(|number| format!("c{number}"));
        let mut host = || hosts.next().expect("the range is infinite");
        let mut tasks = vec![self.start_admin(&host(), stop)];
        tasks.extend(self.start_producers_and_consumers(&mut host, stop));
        for _ in 0..self.options.members {
            let member = self.member(&host());
            tasks.push(net::task::spawn(Box::pin(member.run(stop.clone()))));
        }
        for number in 0..self.options.transactional_producers {
            let (client, recorder) = self.client(&host());
            let number = i32::try_from(number).expect("a few");
            let (shared, clock) = (self.shared.clone(), self.env.clock.clone());
            let producer = SimTxnProducer::new(number, client, recorder, shared, clock);
            tasks.push(net::task::spawn(Box::pin(producer.run(stop.clone()))));
        }
        if self.options.transactional_producers > 0 {
            let host = host();
            let (client, recorder) = self.client(&host);
            let reader = CommittedReader::new(host, client, recorder);
            tasks.push(net::task::spawn(Box::pin(reader.run(stop.clone()))));
            tasks.push(self.start_recreator(stop));
        }
        for number in 0..self.options.keyed {
            let (client, recorder) = self.client(&host());
            let writer = keyed::KeyedWriter::new(number, client, recorder, self.env.clock.clone());
            tasks.push(net::task::spawn(Box::pin(writer.run(stop.clone()))));
            let host = host();
            let (client, recorder) = self.client(&host);
            let reader = keyed::reader::KeyedReader::new(host, client, recorder);
            tasks.push(net::task::spawn(Box::pin(reader.run(stop.clone()))));
        }
        let rereaders = if self.options.tiered { REREADERS } else { 0 };
        for number in 1..=rereaders {
            let (client, recorder) = self.client(&format!("rereader-{number}"));
            let rereader = Rereader::new(client, recorder, self.shared.clone());
            tasks.push(net::task::spawn(Box::pin(rereader.run(stop.clone()))));
        }
        if self.options.tiered {
            tasks.extend(self.start_trimming(stop));
        }
        for number in 1..=self.options.share_members {
            let share_member = self.share_member(&format!("sharer-{number}"));
            tasks.push(net::task::spawn(Box::pin(share_member.run(stop.clone()))));
        }
        tasks
    }

    fn start_producers_and_consumers(
        &self,
        host: &mut dyn FnMut() -> String,
        stop: &StopSignal,
    ) -> Vec<JoinHandle<()>> {
        let mut tasks = Vec::new();
        let idempotent = (0..self.options.idempotent_producers).map(|_| true);
        let plain = (0..self.options.plain_producers).map(|_| false);
        for is_idempotent in idempotent.chain(plain) {
            let options = SimProducerOptions {
                is_idempotent,
                think: self.options.producer_think,
                is_short_lived: false,
            };
            tasks.push(self.start_producer(&host(), options, stop));
        }
        for _ in 0..self.options.consumers {
            let (client, recorder) = self.client(&host());
            let consumer = SimConsumer::new(client, recorder, self.shared.clone());
            tasks.push(net::task::spawn(Box::pin(consumer.run(stop.clone()))));
        }
        tasks
    }

    /// Starts the client that recreates a topic. It uses separate hosts, so the other clients keep their
    /// names and seeds.
    fn start_recreator(&self, stop: &StopSignal) -> JoinHandle<()> {
        let (client, recorder) = self.client("renewer");
        let clock = self.env.clock.clone();
        let transactor = TxnClient::new("renewer".to_owned(), client, recorder, clock);
        let (client, recorder) = self.client("renewers-admin");
        let admin = SimAdmin::new(client, recorder, self.shared.clone(), Duration::ZERO, self.options.tiered);
        net::task::spawn(Box::pin(TopicRecreator::new(transactor, admin).run(stop.clone())))
    }

    /// Starts the clients of the topic whose records are deleted.
    fn start_trimming(&self, stop: &StopSignal) -> [JoinHandle<()>; 3] {
        let (client, recorder) = self.client("trimmed-writer");
        let clock = self.env.clock.clone();
        let transactor = TxnClient::new("trimmed-writer".to_owned(), client, recorder, clock);
        let writer = trimmed::TrimmedWriter::new(transactor).run(stop.clone());
        let (client, recorder) = self.client("trimmer");
        let trimmer = trimmed::Trimmer::new(client, recorder).run(stop.clone());
        let (client, recorder) = self.client("trimmed-reader");
        let reader = trimmed::TrimmedReader::new(client, recorder).run(stop.clone());
        [
            net::task::spawn(Box::pin(writer)),
            net::task::spawn(Box::pin(trimmer)),
            net::task::spawn(Box::pin(reader)),
        ]
    }

    fn member(&self, host: &str) -> SimGroupMember {
        let (client, recorder) = self.client(host);
        SimGroupMember::new(host.to_owned(), client, recorder, self.shared.clone())
    }

    fn share_member(&self, host: &str) -> shares::SimShareMember {
        let (client, recorder) = self.client(host);
        shares::SimShareMember::new(host.to_owned(), client, recorder, self.shared.clone())
    }

    /// Runs all clients until `stop`, and returns once they have ended.
    pub async fn run(&self, stop: &StopSignal) {
        for task in self.start(stop) {
            // A panic in a client is a bug in the simulation, so propagate it.
            if let Err(failed) = task.await
                && let Ok(panic) = failed.try_into_panic()
            {
                std::panic::resume_unwind(panic);
            }
        }
    }

    /// Deletes the records of `partition` below `end`, without telling the checkers that they may be missing.
    pub async fn delete_records(&self, partition: &model::TopicPartition, end: model::Offset) {
        let (mut client, recorder) = self.client(&format!("operator-{partition}"));
        let key = (partition.topic.to_string(), partition.partition.get());
        client.fresh_partitions(&key.0).await;
        // The leader acts on it at its next retry, which can be after the request's timeout.
        trimmed::delete_records(&mut client, &recorder, &key, end.get()).await;
    }

    /// Reads every partition from start to end after the faults are healed and the clients have stopped,
    /// until all acknowledged records were seen or `bound` has passed.
    pub async fn final_phase(&self, bound: Duration) -> FinalRead {
        let deadline = Instant::now() + bound;
        // A leader with a corrupt log may never return its end offset. Leave time to read the other
        // partitions.
        let lookup_deadline = Instant::now() + bound / 2;
        let (client, recorder) = self.client("final");
        recorder.final_phase();
        let mut reader = SimConsumer::new(client, recorder, self.shared.clone());
        let keys = self.lock().partitions();
        let mut ends: BTreeMap<PartitionName, i64> = BTreeMap::new();
        let mut attempt = 0;
        while ends.len() < keys.len() && Instant::now() < lookup_deadline {
            reader.client().refresh_if_stale().await;
            let missing: Vec<PartitionName> =
                keys.iter().filter(|key| !ends.contains_key(*key)).cloned().collect();
            ends.extend(reader.ends(&missing).await);
            if ends.len() < keys.len() {
                reader.client().invalidate_metadata();
                reader.client().back_off(attempt).await;
                attempt += 1;
            }
        }
        reader.assign(keys.iter().cloned());
        let is_read = |reader: &SimConsumer, key: &PartitionName| {
            ends.get(key).is_some_and(|end| reader.position(key).is_some_and(|at| at >= *end))
        };
        let is_all_read = |reader: &SimConsumer, shared: &SharedState| {
            keys.iter().all(|key| reader.position(key).is_some_and(|at| at >= shared.end(key)))
        };
        let mut grace_deadline = deadline;
        while Instant::now() < deadline {
            reader.poll(FINAL_WAIT_MS).await;
            if keys.iter().all(|key| is_read(&reader, key)) && self.lock().unseen() == 0 {
                grace_deadline = grace_deadline.min(Instant::now() + FINAL_GRACE);
                if is_all_read(&reader, &self.lock()) || Instant::now() >= grace_deadline {
                    break;
                }
            }
        }
        let permanent = self.lock().permanent_partitions();
        let mut group_ends = ends.clone();
        group_ends.retain(|key, _| permanent.contains(key) && is_read(&reader, key));
        let behind = self.group_final_phase(&group_ends).await;
        self.transactions_final_phase().await;
        self.keyed_final_phase().await;
        if self.options.tiered {
            let (client, recorder) = self.client("last-trimmed-reader");
            trimmed::TrimmedReader::new(client, recorder).finish(TRANSACTIONS_FINAL_TIMEOUT).await;
        }
        let undrained = match self.options.share_members {
            0 => BTreeSet::new(),
            _ => self.share_member("last-sharer").finish(GROUP_FINAL_TIMEOUT).await,
        };
        let unread = keys.iter().filter(|key| !is_read(&reader, key));
        let unread = unread.map(|key| (key.clone(), (ends.get(key).copied(), reader.position(key))));
        FinalRead {
            unseen: self.lock().unseen_values(),
            unread: unread.collect(),
            partitions: keys.len(),
            behind,
            undrained,
        }
    }

    /// Has one member read and commit the remainder. Returns the partitions in which the group is still
    /// behind.
    async fn group_final_phase(
        &self,
        ends: &BTreeMap<PartitionName, i64>,
    ) -> Vec<(PartitionName, Option<i64>)> {
        if self.options.members == 0 || ends.is_empty() {
            return Vec::new();
        }
        let mut member = self.member("last-member");
        let reached = member.finish(ends, Instant::now() + GROUP_FINAL_TIMEOUT).await;
        let behind = ends.iter().filter(|(key, end)| reached.get(*key).is_none_or(|at| at < *end));
        behind.map(|(key, _)| (key.clone(), reached.get(key).copied())).collect()
    }

    /// Reads all committed transactional records, and the offsets that the transactions committed.
    async fn transactions_final_phase(&self) {
        if self.options.transactional_producers == 0 {
            return;
        }
        let (client, recorder) = self.client("last-reader");
        let deadline = Instant::now() + TRANSACTIONS_FINAL_TIMEOUT;
        CommittedReader::new("last-reader".to_owned(), client, recorder).finish(deadline).await;
        let (client, recorder) = self.client("last-mover");
        let deadline = Instant::now() + TRANSACTIONS_FINAL_TIMEOUT;
        let partitions = i32::try_from(self.options.transactional_producers).expect("a few");
        transaction::fetch_offsets(client, recorder, partitions, deadline).await;
        // The offset records of ZooKeeper mode have no topic ID, so they can outlive their topic, as in Kafka.
        if self.options.expects_zookeeper {
            return;
        }
        let (client, recorder) = self.client("last-renewer");
        let deadline = Instant::now() + TRANSACTIONS_FINAL_TIMEOUT;
        recreated::fetch_offset(client, recorder, deadline).await;
    }

    /// Reads the compacted topic once more.
    async fn keyed_final_phase(&self) {
        if self.options.keyed > 0 {
            let (client, recorder) = self.client("last-restorer");
            let mut reader = keyed::reader::KeyedReader::new("last-restorer".to_owned(), client, recorder);
            reader.finish(TRANSACTIONS_FINAL_TIMEOUT).await;
        }
    }

    /// Locks the clients' shared state.
    pub fn lock(&self) -> std::sync::MutexGuard<'_, SharedState> {
        self.shared.lock().expect("the lock is not poisoned")
    }

    fn start_admin(&self, host: &str, stop: &StopSignal) -> JoinHandle<()> {
        let (client, recorder) = self.client(host);
        let think = self.options.admin_think;
        let (plans, stop) = (self.options.topics.clone(), stop.clone());
        let (think_for, is_tiered) = (think.unwrap_or_default(), self.options.tiered);
        let mut admin = SimAdmin::new(client, recorder, self.shared.clone(), think_for, is_tiered);
        let transactional = (self.options.transactional_producers > 0).then(|| TopicPlan {
            partitions: i32::try_from(self.options.transactional_producers).expect("a few"),
            ..TopicPlan::standard()
        });
        let keyed = (self.options.keyed > 0).then(|| TopicPlan {
            partitions: keyed::PARTITIONS as i32,
            compacts: true,
            ..TopicPlan::standard()
        });
        let trimmed = is_tiered.then(|| TopicPlan { partitions: 1, ..TopicPlan::standard() });
        net::task::spawn(Box::pin(async move {
            let mut is_set_up = admin.set_up(&plans, &stop).await;
            if let Some(plan) = transactional {
                is_set_up &= admin.create_private(transaction::TOPIC, &plan, &stop).await;
            }
            if let Some(plan) = keyed {
                is_set_up &= admin.create_private(checker::keyed::TOPIC, &plan, &stop).await;
                admin.include_in_reassignments(checker::keyed::TOPIC, &plan);
            }
            if let Some(plan) = trimmed {
                is_set_up &= admin.create_private(checker::trimmed::TOPIC, &plan, &stop).await;
                admin.include_in_reassignments(checker::trimmed::TOPIC, &plan);
            }
            if is_set_up && think.is_some() {
                admin.run(stop).await;
            }
        }))
    }

    /// Creates a client on `host`, with its recorder.
    pub(crate) fn client(&self, host: &str) -> (SimClient, Recorder) {
        let seed = host.bytes().fold(self.seed, |seed, byte| Rng::with_seed(seed ^ u64::from(byte)).u64(..));
        let mut client = SimClient::new(SimClientOptions {
            name: host.to_owned(),
            network: (self.env.network)(host),
            bootstrap: self.env.bootstrap.clone(),
            seed,
        });
        client.expects_zookeeper = self.options.expects_zookeeper;
        (client, self.recorder(host))
    }

    fn recorder(&self, process: &str) -> Recorder {
        Recorder::new(process, self.env.clock.clone(), self.env.history.clone())
    }
}
