//! Runs the cases of one cluster together: the writes, the faults, the event and the checks.
//!
//! Until the event has begun, the scrub is off and repairs are throttled to 1 byte/s, so the event meets the damage.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use client::coordinator::Coordinator;
use client::offsets::NamedPartition;
use client::{mirrors, topics, trash};
use log::integrity::MANIFEST_FILE;
use private_rpc::diagnosis::{MirrorEntry, MirrorRequest, TrashQuery};
use private_rpc::operations::MirrorAction;
use tokio::time::{Instant, sleep};

use crate::check;
use crate::clients::{Clients, SOURCE, TIMEOUT, retry, retry_until};
use crate::inject::{faulty_nodes, inject};
use crate::table::{Case, Event, Fault, NodeState, TopicKind};
use crate::testbed::{FOLLOWER, LEADER, REPLACED, REPLICAS, SPARE, Testbed};
use crate::workload::{CONSUMED_TOPIC, Workload};

const CONFIG: &str = "min.insync.replicas=2
default.replication.factor=3
auto.leader.rebalance.enable=false
transaction.partition.verification.enable=false
log.cleaner.backoff.ms=500
log.cleaner.min.cleanable.ratio=0.01
log.retention.check.interval.ms=1000
log.flush.offset.checkpoint.interval.ms=1000
replica.high.watermark.checkpoint.interval.ms=1000
remote.log.storage.system.enable=true
remote.log.manager.task.interval.ms=500
balancer.mode=off
balancer.window.ms=3000
balancer.broker.timeout.ms=3000
balancer.moves.per.broker=100
log.scrub.interval.ms=-1
log.scrub.max.bytes.per.second=1000000000";
const REPAIR_RATE: &str = "replica.repair.max.bytes.per.second";
const SOURCE_CONFIG: &str = "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1";
const COMPACTION_LAG: &str = "min.compaction.lag.ms";
/// A segment has five or six batches. The old records are written before a compaction, restore, migration or snapshot.
const OLD_RECORDS: usize = 14;
const NEW_RECORDS: usize = 20;
const LATER_RECORDS: usize = 8;
/// One for the fault of each replica, after an intact one.
const ACTIVE_BATCHES_MIN: usize = 4;
/// Longer than the intervals of the checkpoints, the cleaner and the uploads.
const SETTLE: Duration = Duration::from_secs(2);
/// Longer than the scrub takes to start, and than the balancer's timeout and window.
const DETECTION: Duration = Duration::from_secs(8);

struct Scenario<T> {
    bed: T,
    clients: Clients,
    /// Any of the cases. They agree in everything that affects a whole node.
    shared: Case,
    workloads: Vec<Workload>,
}

/// Runs one of the groups of [`clusters`](crate::table::clusters). Returns a line for each failure.
pub async fn run<T: Testbed>(cases: &[Case]) -> Vec<String> {
    let names = Vec::from_iter(cases.iter().map(Case::to_string)).join(" ");
    // Names the cases if a node panics.
    eprintln!("starting a cluster for {names}");
    let steps = async {
        let mut scenario = Box::pin(Scenario::<T>::create(cases)).await?;
        Box::pin(scenario.write_old_records()).await.context("before the fault")?;
        Box::pin(scenario.write_new_records()).await.context("before the fault")?;
        Box::pin(scenario.inject_faults()).await.context("at the fault")?;
        Box::pin(scenario.begin_event()).await.context("at the event")?;
        Box::pin(scenario.await_repairs()).await
    };
    Box::pin(steps).await.unwrap_or_else(|error| vec![format!("{error:#}; this ended the cases {names}")])
}

impl<T: Testbed> Scenario<T> {
    async fn create(cases: &[Case]) -> Result<Self> {
        let count = |kind| cases.iter().filter(|it| it.kind == kind).count();
        let group_partitions = i32::try_from(count(TopicKind::Internal).max(1))?;
        let mut bed =
            T::create(&format!("{CONFIG}\noffsets.topic.num.partitions={group_partitions}")).await?;
        let has_mirror = count(TopicKind::Mirrored) > 0;
        let source = if has_mirror { Some(bed.create_source(SOURCE_CONFIG).await?) } else { None };
        let (clients, mut workloads, mut internal) = (Clients::new(&bed, source), Vec::new(), 0);
        clients.configure("", REPAIR_RATE, "1").await?;
        for &case in cases {
            let mut name = NamedPartition::new(case.to_string(), 0);
            match case.kind {
                TopicKind::Internal => {
                    name = NamedPartition::new("__consumer_offsets", internal);
                    internal += 1;
                }
                TopicKind::Mirrored => clients.create(SOURCE, &name.topic, &[1]).await?,
                _ => clients.create(SPARE, &name.topic, &REPLICAS).await?,
            }
            workloads.push(Workload::new(case, name, group_partitions));
        }
        if internal > 0 {
            clients.create(SPARE, CONSUMED_TOPIC, &REPLICAS).await?;
            retry(async || {
                let found = Coordinator::Group.find(&mut clients.admin(SPARE)?, "any").await?;
                found.ok().context("no group coordinator")
            })
            .await?;
        }
        if has_mirror {
            Box::pin(create_mirror(&clients)).await?;
        }
        Ok(Self { bed, clients, shared: cases[0], workloads })
    }

    async fn write_old_records(&mut self) -> Result<()> {
        for workload in &self.workloads {
            Box::pin(configure(&self.clients, workload)).await.context(workload.case)?;
        }
        self.place_replicas().await?;
        for workload in &mut self.workloads {
            workload.fill(&self.clients, self.bed.time(), OLD_RECORDS).await.context(workload.case)?;
            let last = retry(async || workload.batches(&self.bed, LEADER)?.pop().context("the log is empty"))
                .await?;
            workload.dirty_start = last.offsets().end;
        }
        for workload in self.workloads.iter().filter(|it| it.case.starts_compacted()) {
            for node in REPLICAS {
                retry(async || check::compacted(&workload.batches(&self.bed, node)?, 0))
                    .await
                    .context(workload.case)?;
            }
        }
        for Workload { case, name, .. } in &self.workloads {
            if case.starts_compacted() {
                self.clients.configure(&name.topic, COMPACTION_LAG, "86400000").await?;
            } else if case.kind == TopicKind::Restored {
                Box::pin(delete_and_restore(&self.clients, name)).await.context(*case)?;
            }
        }
        if self.workloads.iter().any(|it| it.case.kind == TopicKind::Migrated) {
            self.place_replicas().await?;
            self.stop_replicas().await?;
            for workload in self.workloads.iter().filter(|it| it.case.kind == TopicKind::Migrated) {
                for node in REPLICAS {
                    self.bed
                        .log_dir(node)
                        .0
                        .remove_file(&workload.dir(&self.bed, node).join(MANIFEST_FILE))?;
                }
            }
            self.start_replicas().await?;
        }
        self.place_replicas().await
    }

    async fn write_new_records(&mut self) -> Result<()> {
        let node = faulty_nodes(self.shared.role)[0];
        if self.shared.fault == Fault::RolledBack {
            self.bed.snapshot(node)?;
        }
        for workload in &mut self.workloads {
            let case = workload.case;
            workload.fill(&self.clients, self.bed.time(), NEW_RECORDS).await.context(case)?;
            let node = faulty_nodes(case.role)[0];
            while workload
                .segments(&self.bed, node)?
                .last()
                .is_none_or(|it| it.batches.len() < ACTIVE_BATCHES_MIN)
            {
                ensure!(
                    workload.written.len() < OLD_RECORDS + 2 * NEW_RECORDS,
                    "{case}: the segments are too small"
                );
                workload.fill(&self.clients, self.bed.time(), 1).await.context(case)?;
            }
            ensure!(workload.segments(&self.bed, node)?.len() >= 4, "{case}: the segments are too large");
            let batches = workload.batches(&self.bed, LEADER)?;
            workload.original = batches.iter().map(|it| (it.offsets().start, it.header)).collect();
        }
        sleep(SETTLE).await;
        for workload in self.workloads.iter().filter(|it| it.case.kind == TopicKind::Tiered) {
            retry(async || check::uploaded(&self.bed, &self.clients, workload).await)
                .await
                .context(workload.case)?;
        }
        Ok(())
    }

    async fn inject_faults(&mut self) -> Result<()> {
        let (node, is_stopped) = (faulty_nodes(self.shared.role)[0], self.shared.state != NodeState::Running);
        if self.shared.state == NodeState::Killed {
            REPLICAS.into_iter().try_for_each(|it| self.bed.kill(it))?;
        } else if is_stopped {
            self.stop_replicas().await?;
        }
        if self.shared.fault != Fault::RolledBack {
            for workload in &self.workloads {
                inject(&mut self.bed, workload).context(workload.case)?;
            }
        } else if is_stopped {
            self.bed.roll_back(node)?;
        } else {
            self.bed.kill(node)?;
            self.bed.roll_back(node)?;
            self.bed.start(&[node]).await?;
        }
        if is_stopped {
            self.start_replicas().await?;
        }
        Ok(())
    }

    async fn begin_event(&mut self) -> Result<()> {
        match self.shared.event {
            Event::Nothing => {}
            Event::Writes => self.write_later_records().await?,
            Event::LeaderChange => {
                // Restarted followers first rejoin the ISR.
                sleep(SETTLE).await;
                self.bed.stop(LEADER).await?;
                self.bed.start(&[LEADER]).await?;
            }
            Event::Drain => {
                for Workload { case, name, .. } in &self.workloads {
                    self.clients.reassign(name, [LEADER, FOLLOWER, SPARE]).await.context(*case)?;
                }
            }
            // Unlike uneven load, a lost broker moves every partition.
            Event::BalancerMove => {
                // Until the others have rejoined the ISR, it may have the only log that is known to be complete.
                sleep(DETECTION).await;
                self.bed.stop(REPLACED).await?;
                self.clients.configure("", "balancer.mode", "automatic").await?;
                sleep(DETECTION).await;
            }
            Event::Upload => {
                self.configure_topics("remote.storage.enable", "true").await?;
                self.write_later_records().await?;
            }
            Event::Compaction => {
                self.configure_topics("cleanup.policy", "compact").await?;
                self.configure_topics(COMPACTION_LAG, "0").await?;
                self.write_later_records().await?;
            }
            Event::AllKilled => self.kill_and_start(&[SPARE, LEADER, FOLLOWER, REPLACED]).await?,
            Event::KillDuringRepair => {
                self.enable_scrub().await?;
                sleep(DETECTION).await;
                // Not every fault needs a repair: a follower fetches the lost end of its log.
                if self.workloads.iter().any(|it| {
                    matches!(
                        it.case.fault,
                        Fault::ClosedPayload
                            | Fault::ClosedLength
                            | Fault::ZeroedBlock
                            | Fault::MiddleMissing
                    )
                }) {
                    retry(async || self.find_running_repair().await).await?;
                }
                self.kill_and_start(&[LEADER, FOLLOWER]).await?;
            }
        }
        sleep(SETTLE).await;
        Ok(())
    }

    /// Returns the failures of all cases.
    async fn await_repairs(&self) -> Result<Vec<String>> {
        let Self { bed, clients, .. } = self;
        release_repairs(clients).await?;
        self.enable_scrub().await?;
        let (deadline, mut failures, mut tiered) = (Instant::now() + TIMEOUT, Vec::new(), Vec::new());
        for workload in &self.workloads {
            if let Err(error) =
                retry_until(deadline, async || check::repaired(bed, clients, workload).await).await
            {
                failures.push(format!("{}: {error:#}", workload.case));
            } else if workload.case.ends_tiered() {
                clients.configure(&workload.name.topic, "local.retention.bytes", "1").await?;
                tiered.push(workload);
            }
        }
        let deadline = Instant::now() + TIMEOUT;
        for workload in tiered {
            let served =
                retry_until(deadline, async || check::served_remotely(bed, clients, workload).await).await;
            failures
                .extend(served.err().map(|error| format!("{}: remote storage: {error:#}", workload.case)));
        }
        Ok(failures)
    }

    async fn find_running_repair(&self) -> Result<()> {
        for Workload { name, .. } in &self.workloads {
            let topic_id = self.clients.placement(name).await?.topic_id;
            for node in [LEADER, FOLLOWER] {
                if self
                    .clients
                    .integrity(node, topic_id, name.partition)
                    .await?
                    .repair
                    .starts_with("repairing")
                {
                    return Ok(());
                }
            }
        }
        bail!("no repair is running")
    }

    /// Gives each partition its replicas, its leader and a full ISR.
    async fn place_replicas(&self) -> Result<()> {
        for Workload { case, name, .. } in &self.workloads {
            retry(async || {
                let found = self.clients.placement(name).await?;
                if found.replicas != REPLICAS {
                    self.clients.reassign(name, REPLICAS).await?;
                } else if found.leader != LEADER {
                    self.clients.elect(name).await?;
                } else if found.isr.len() == REPLICAS.len() {
                    return Ok(());
                }
                bail!("{case}: {found:?}")
            })
            .await?;
        }
        // The other brokers apply the same metadata.
        sleep(SETTLE / 4).await;
        Ok(())
    }

    /// Stops the leader last, so that it stays eligible.
    async fn stop_replicas(&mut self) -> Result<()> {
        for node in REPLICAS.into_iter().rev() {
            self.bed.stop(node).await?;
        }
        Ok(())
    }

    async fn start_replicas(&mut self) -> Result<()> {
        self.bed.start(&[LEADER]).await?;
        self.bed.start(&[FOLLOWER, REPLACED]).await
    }

    async fn kill_and_start(&mut self, nodes: &[i32]) -> Result<()> {
        nodes.iter().try_for_each(|&node| self.bed.kill(node))?;
        self.bed.start(nodes).await
    }

    async fn write_later_records(&mut self) -> Result<()> {
        // A coordinator cannot load its groups while every replica is damaged, so commits need the repair.
        self.workloads.sort_by_key(|it| it.case.kind == TopicKind::Internal);
        for workload in &mut self.workloads {
            if workload.case.kind == TopicKind::Internal && faulty_nodes(workload.case.role).len() > 1 {
                sleep(SETTLE).await;
                release_repairs(&self.clients).await?;
            }
            Box::pin(workload.write(&self.clients, self.bed.time(), LATER_RECORDS))
                .await
                .context(workload.case)?;
        }
        Ok(())
    }

    async fn configure_topics(&self, key: &str, value: &str) -> Result<()> {
        for Workload { case, name, .. } in &self.workloads {
            self.clients.configure(&name.topic, key, value).await.context(*case)?;
        }
        Ok(())
    }

    async fn enable_scrub(&self) -> Result<()> {
        self.clients.configure("", "log.scrub.interval.ms", "1000").await
    }
}

async fn release_repairs(clients: &Clients) -> Result<()> {
    clients.configure("", REPAIR_RATE, "50000000").await
}

async fn configure(clients: &Clients, workload: &Workload) -> Result<()> {
    let (kind, name) = (workload.case.kind, &workload.name.topic);
    let segment_bytes = if kind == TopicKind::Internal { "700" } else { "450" };
    clients.configure(name, "internal.segment.bytes", segment_bytes).await?;
    match kind {
        TopicKind::Compacted => clients.configure(name, "cleanup.policy", "compact").await,
        TopicKind::Tiered => clients.configure(name, "remote.storage.enable", "true").await,
        _ => Ok(()),
    }
}

async fn create_mirror(clients: &Clients) -> Result<()> {
    let entry = |name: &str, value: &str| MirrorEntry { name: name.to_owned(), value: value.to_owned() };
    let (host, port) = clients.address(SOURCE);
    let local_configs = format!("cleanup.policy,min.cleanable.dirty.ratio,{COMPACTION_LAG}");
    let request = MirrorRequest {
        name: "m".to_owned(),
        source: vec![entry("bootstrap.servers", &format!("{host}:{port}"))],
        options: vec![entry("replication.factor", "3"), entry("local.configs", &local_configs)],
        ..MirrorRequest::default()
    };
    let response =
        mirrors::change(&mut clients.admin(SPARE)?, MirrorAction::Create, &request, "create").await?;
    ensure!(response.blockers.is_empty(), "cannot create the mirror: {:?}", response.blockers);
    Ok(())
}

async fn delete_and_restore(clients: &Clients, name: &NamedPartition) -> Result<()> {
    let mut admin = clients.admin(SPARE)?;
    topics::delete(&mut admin, std::slice::from_ref(&name.topic)).await?.single()?;
    let query = TrashQuery { topic: name.topic.clone(), ..TrashQuery::default() };
    retry(async || {
        let entries = trash::list(&mut admin, query.clone()).await?.entries.len();
        ensure!(entries >= REPLICAS.len(), "the trash has {entries} replicas");
        Ok(())
    })
    .await?;
    trash::restore_topic(&mut admin, query).await?;
    Ok(())
}
