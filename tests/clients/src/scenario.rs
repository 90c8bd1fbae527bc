//! A scenario in which a group of up to ten members grows, shrinks and loses members while records are
//! produced.
//!
//! The members are processes of the client under test, which also produces the records. The `rdkafka` crate
//! samples the committed offsets five times per second. The assignment must settle after each step, and the
//! consumed records are checked at the end.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use cluster::{Cluster, ClusterSpec};
use needs::wait::{Wait, block_on, eventually, unmet};
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use crate::Client;
use crate::checker::{GroupChecker, GroupStats, MemberId, OffsetHistory};
use crate::member::MemberProcess;
use crate::output::OutputFormat;

/// More partitions than members, so that each member gets one, and not a multiple of ten.
const PARTITIONS: u32 = 12;
const MAX_MEMBERS: usize = 10;
const GROUP: &str = "ten";
const TOPIC: &str = "flow";
/// The time that the group gets to settle.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The records are produced in this many chunks, with a pause after each, while the steps run.
const CHUNKS: u32 = 200;
const PAUSE: Duration = Duration::from_millis(200);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The producer's id in the member id space.
const PRODUCER: MemberId = 0;

/// The rebalance protocol of the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebalanceStyle {
    /// Every member revokes all partitions in each rebalance.
    Eager,
    /// Members revoke only the partitions that move (KIP-429).
    Cooperative,
    /// Eager rebalancing with static membership (KIP-345).
    Static,
    /// The broker computes the assignment (KIP-848).
    Consumer,
}

impl RebalanceStyle {
    fn as_arg(self) -> &'static str {
        match self {
            Self::Eager | Self::Static => "eager",
            Self::Cooperative => "cooperative",
            Self::Consumer => "consumer",
        }
    }
}

/// The environment variable that sets the record count of a full run.
const RECORDS: &str = "KASTLE_RECORDS";
/// The record count of a short run.
const SHORT_RUN_RECORDS: u32 = 4_000;

/// Runs the scenario with members of `client` and returns the event counts.
pub fn run_scenario(client: &Client, style: RebalanceStyle) -> Result<GroupStats> {
    let records =
        std::env::var(RECORDS).map_or(Ok(SHORT_RUN_RECORDS), |records| records.parse().context(RECORDS))?;
    // A killed member's session expires after 6 s in both protocols.
    let lines = ["min.session.timeout.ms=6000", "session.timeout.ms=6000", "min.heartbeat.interval.ms=300"];
    let shape =
        lines.iter().fold(ClusterSpec::new(3), |shape, line| shape.with(&format!("group.consumer.{line}")));
    let shape = shape.with("group.consumer.heartbeat.interval.ms=300");
    let cluster = Cluster::start(shape.with("group.initial.rebalance.delay.ms=100"))?;
    create_topic(&cluster.bootstrap())?;
    let started_at = Instant::now();
    let mut scenario = Scenario::new(client, style, records, cluster.bootstrap())?;
    scenario.steps()?;
    let samples = scenario.finish()?;
    let stats = scenario.checker.stats();
    let elapsed = started_at.elapsed().as_secs_f64();
    println!("{style:?}: {records} records, {samples} offset samples in {elapsed:.1} s: {stats:?}");
    println!("settled after {:.1?} s", scenario.settled);
    Ok(stats)
}

fn create_topic(bootstrap: &str) -> Result<()> {
    let admin: AdminClient<DefaultClientContext> =
        ClientConfig::new().set("bootstrap.servers", bootstrap).create()?;
    let topic = NewTopic::new(TOPIC, i32::try_from(PARTITIONS)?, TopicReplication::Fixed(3));
    let created = block_on(admin.create_topics(&[topic], &AdminOptions::new()))?;
    created.into_iter().try_for_each(|item| item.map(|_| ()).map_err(|(_, code)| code.into()))
}

struct Scenario<'a> {
    client: &'a Client,
    style: RebalanceStyle,
    records: u32,
    bootstrap: String,
    dir: tempfile::TempDir,
    checker: GroupChecker,
    members: Vec<MemberProcess>,
    producer: MemberProcess,
    requested: u32,
    written: u32,
    next_chunk: Instant,
    receiver: Receiver<(MemberId, String)>,
    sender: Sender<(MemberId, String)>,
    next_id: MemberId,
    sampler: OffsetSampler,
    /// The time that each step took to settle, in seconds.
    settled: Vec<f64>,
}

impl<'a> Scenario<'a> {
    fn new(client: &'a Client, style: RebalanceStyle, records: u32, bootstrap: String) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let (sender, receiver) = channel();
        let produce = client.producer(&bootstrap, TOPIC, PARTITIONS);
        let producer = MemberProcess::start(
            produce,
            OutputFormat::LineProtocol,
            PRODUCER,
            None,
            dir.path(),
            sender.clone(),
        )?;
        let (checker, members, sampler) =
            (GroupChecker::new(PARTITIONS), Vec::new(), OffsetSampler::start(&bootstrap)?);
        let (requested, written, next_chunk, next_id) = (0, 0, Instant::now(), PRODUCER + 1);
        Ok(Self {
            client,
            style,
            records,
            bootstrap,
            dir,
            checker,
            members,
            producer,
            requested,
            written,
            next_chunk,
            receiver,
            sender,
            next_id,
            sampler,
            settled: Vec::new(),
        })
    }

    fn steps(&mut self) -> Result<()> {
        for size in [3, 6, MAX_MEMBERS] {
            self.grow(size)?;
            self.settle()?;
        }
        // The partitions of killed members are reassigned when their sessions expire.
        self.kill(2)?;
        self.settle()?;
        self.drain_for_kcat()?;
        self.shrink(3)?;
        self.settle()?;
        // One member is killed while others join, so their rebalance must complete without it.
        self.kill(1)?;
        self.grow(7)?;
        self.settle()?;
        if self.style == RebalanceStyle::Static {
            self.drain_for_kcat()?;
            self.replace()?;
            self.settle()?;
        }
        self.grow(MAX_MEMBERS)?;
        self.settle()
    }

    /// Pauses the producer until all records are consumed. After SIGTERM, kcat commits a record that it has polled
    /// without printing it, so it must be stopped while no record is in flight.
    fn drain_for_kcat(&mut self) -> Result<()> {
        if self.client.output_format() == OutputFormat::Kcat {
            self.next_chunk = Instant::now() + 2 * TIMEOUT;
            self.wait("records are missing", |scenario| Ok(scenario.checker.saw_all(scenario.requested)))?;
            self.next_chunk = Instant::now();
        }
        Ok(())
    }

    fn grow(&mut self, size: usize) -> Result<()> {
        while self.members.len() < size {
            let name = (self.style == RebalanceStyle::Static).then(|| format!("m{}", self.next_id));
            self.start(name)?;
        }
        Ok(())
    }

    fn start(&mut self, instance: Option<String>) -> Result<()> {
        let (bootstrap, style) = (&self.bootstrap, self.style.as_arg());
        let command = self.client.member(bootstrap, GROUP, TOPIC, style, instance.as_deref());
        let (id, format, sender) = (self.next_id, self.client.output_format(), self.sender.clone());
        let member = MemberProcess::start(command, format, id, instance, self.dir.path(), sender)?;
        self.checker.add_member(self.next_id);
        self.next_id += 1;
        self.members.push(member);
        Ok(())
    }

    fn kill(&mut self, count: usize) -> Result<()> {
        for mut member in self.members.drain(..count) {
            member.kill()?;
            self.checker.remove_member(member.id);
        }
        Ok(())
    }

    fn shrink(&mut self, count: usize) -> Result<()> {
        let mut leaving: Vec<MemberProcess> = self.members.drain(..count).collect();
        leaving.iter_mut().try_for_each(MemberProcess::request_stop)?;
        for member in &mut leaving {
            member.stop()?;
            self.checker.remove_member(member.id);
        }
        Ok(())
    }

    /// Restarts two static members with their instance ids: one after a kill and one after a clean shutdown.
    fn replace(&mut self) -> Result<()> {
        let names: Vec<Option<String>> = self.members[..2].iter().map(|it| it.instance.clone()).collect();
        self.kill(1)?;
        self.shrink(1)?;
        names.into_iter().try_for_each(|name| self.start(name))
    }

    fn settle(&mut self) -> Result<()> {
        let (members, started_at) = (self.members.len(), Instant::now());
        self.wait(&format!("{members} members do not settle"), |scenario| Ok(scenario.checker.is_settled()))?;
        self.settled.push(started_at.elapsed().as_secs_f64());
        Ok(())
    }

    /// Processes member output and keeps producing until `is_done` holds.
    fn wait(&mut self, failure_message: &str, is_done: impl Fn(&Self) -> Result<bool>) -> Result<()> {
        eventually(Wait::from(TIMEOUT).every_ms(0).fail_fast(), || {
            self.process_output()?;
            if is_done(self)? {
                return Ok(());
            }
            self.sampler.check()?;
            for member in self.members.iter_mut().chain([&mut self.producer]) {
                member.check_alive()?;
            }
            if self.next_chunk <= Instant::now() {
                self.write(self.records / CHUNKS)?;
                self.next_chunk = Instant::now() + PAUSE;
            }
            Err(unmet(self.checker.progress()))
        })
        .with_context(|| failure_message.to_owned())
    }

    /// Processes member output for 50 ms.
    fn process_output(&mut self) -> Result<()> {
        let moment = Instant::now() + Duration::from_millis(50);
        loop {
            match self.receiver.recv_timeout(moment.saturating_duration_since(Instant::now())) {
                Ok((PRODUCER, line)) => {
                    let count = line.strip_prefix("written ").context("unexpected producer output")?;
                    self.written = count.parse()?;
                }
                Ok((member, line)) => self.checker.on_line(member, &line)?,
                Err(RecvTimeoutError::Timeout) => return Ok(()),
                Err(RecvTimeoutError::Disconnected) => {
                    bail!("the scenario holds a sender, so the channel cannot close")
                }
            }
        }
    }

    fn write(&mut self, count: u32) -> Result<()> {
        let count = count.min(self.records - self.requested);
        if count > 0 {
            self.producer.send_line(&count.to_string())?;
            self.requested += count;
        }
        Ok(())
    }

    /// Produces the remaining records, stops all members and runs the final checks. Returns the number of
    /// offset samples.
    fn finish(&mut self) -> Result<u64> {
        self.write(self.records)?;
        let records = self.records;
        // The producer flushes each chunk, so a slow machine leaves it many of them.
        while self.written < records {
            let before = self.written;
            self.wait("records are not written", |scenario| Ok(scenario.written > before))?;
        }
        self.wait("records are missing", |scenario| Ok(scenario.checker.saw_all(records)))?;
        let all = u64::from(records);
        self.wait(
            "commits are missing",
            |scenario| Ok(scenario.sampler.last().values().sum::<u64>() == all),
        )?;
        self.shrink(self.members.len())?;
        self.producer.stop()?;
        self.process_output()?;
        self.checker.finish(records, &self.sampler.last())?;
        self.sampler.finish()
    }
}

/// Samples the group's committed offsets in a background thread.
struct OffsetSampler {
    history: Arc<Mutex<OffsetHistory>>,
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl OffsetSampler {
    fn start(bootstrap: &str) -> Result<Self> {
        let mut config = ClientConfig::new();
        let consumer: BaseConsumer =
            config.set("bootstrap.servers", bootstrap).set("group.id", GROUP).create()?;
        let (history, is_stopped) =
            (Arc::new(Mutex::new(OffsetHistory::default())), Arc::new(AtomicBool::new(false)));
        let (shared_history, stopped) = (Arc::clone(&history), Arc::clone(&is_stopped));
        let thread = std::thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                // A request can fail while the coordinator moves. That does not count as a sample.
                if let Ok(now) = committed(&consumer) {
                    shared_history.lock().unwrap_or_else(PoisonError::into_inner).record(now)?;
                }
                std::thread::sleep(SAMPLE_INTERVAL);
            }
            Ok(())
        });
        Ok(Self { history, is_stopped, thread: Some(thread) })
    }

    fn last(&self) -> BTreeMap<u32, u64> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner).last().clone()
    }

    /// Returns the sampler's error if it has stopped with one.
    fn check(&mut self) -> Result<()> {
        match self.thread.take_if(|thread| thread.is_finished()) {
            None => Ok(()),
            Some(finished) => finished.join().map_err(|_| anyhow::anyhow!("the offset sampler panicked"))?,
        }
    }

    fn finish(&mut self) -> Result<u64> {
        self.is_stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().map_err(|_| anyhow::anyhow!("the offset sampler panicked"))??;
        }
        Ok(self.history.lock().unwrap_or_else(PoisonError::into_inner).samples)
    }
}

fn committed(consumer: &BaseConsumer) -> Result<BTreeMap<u32, u64>> {
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_range(TOPIC, 0, i32::try_from(PARTITIONS)? - 1);
    let response = consumer
        .committed_offsets(partitions, REQUEST_TIMEOUT)
        .context("cannot fetch the committed offsets")?;
    let mut offsets = BTreeMap::new();
    for item in response.elements() {
        if let Offset::Offset(offset) = item.offset() {
            offsets.insert(u32::try_from(item.partition())?, u64::try_from(offset)?);
        }
    }
    Ok(offsets)
}
