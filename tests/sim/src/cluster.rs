//! The simulated machines and their nodes: formatting, booting, killing, pausing and restarting.
//!
//! `faults` decides when these things happen. The [`StepHook`] is called after each step of a node. A machine,
//! with its disk and clock, outlives its processes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use config::NodeConfig;
use disk::{Disk, write_atomically};
use log::dirs::identity::{META_PROPERTIES, MetaProperties};
use model::{ClusterId, DirectoryId, NodeId, Timestamp, Uuid};
use net::{Clock, NetworkThreads};
use quorum::{RaftLogInspection, Voters};
use server::{Node, NodeOptions, VersionedImage};
use tokio::sync::Notify;
use tokio::time::Instant;
use world::disk::{SimDisk, TornWrites};
use world::network::{LinkQuality, SimNetwork};
use world::{SimClock, SimProcess, SimStore, trace};

pub use crate::layout::DATA_DIR;
use crate::layout::DiskLayout;
use crate::spec::{CONTROLLER_PORTS, ExtraProperties, SimClusterSpec};

/// Time limit for a repeatedly demoted disk to recover once it is fast: above the broker's 16 minutes.
const SLOW_RECOVERY_TIMEOUT: Duration = Duration::from_secs(1_020);
/// The ID of the first cluster of a run.
pub const CLUSTER_ID: Uuid = Uuid::from_u128(0x6b61_7374_6c65);
/// The ID of the cluster that mirrors it.
const STANDBY_ID: Uuid = Uuid::from_u128(0x6d69_7272_6f72);

/// Number of client hosts, `c1` and up, that a client partition affects.
const CLIENTS_MAX: usize = 8;

/// A link between regions: 300 ms of round trip.
const CROSS_REGION: LinkQuality = LinkQuality {
    latency_min: Duration::from_millis(145),
    latency_max: Duration::from_millis(155),
    loss: 0.0,
};
/// Round trips of TLS 1.2 and SCRAM.
const SETUP_ROUND_TRIPS: u32 = 5;

/// Called after each step of a node, with `None` if its process has no node.
pub type StepHook = Rc<dyn Fn(NodeId, Option<&Node>)>;

/// All machines of a run.
pub struct SimCluster {
    /// The network between them.
    pub network: SimNetwork,
    /// The remote storage for tiered topics.
    pub store: SimStore,
    /// The randomly chosen topology and settings.
    pub spec: SimClusterSpec,
    /// The machines by node ID.
    pub machines: BTreeMap<NodeId, Machine>,
    /// The start of the run.
    pub start_time: Instant,
    on_step: StepHook,
    seed: u64,
    starts: Cell<u64>,
    /// Number of directories other than [`DATA_DIR`] that were formatted.
    formatted: Cell<u32>,
    clock_error_ms: Cell<u64>,
    exits: Rc<RefCell<Vec<(NodeId, String)>>>,
}

/// One simulated machine.
pub struct Machine {
    /// The ID of its node.
    pub id: NodeId,
    /// Its host name.
    pub name: String,
    /// Its disk, which outlives every process.
    pub disk: SimDisk,
    /// The directories of its node, from the next boot on.
    pub layout: RefCell<DiskLayout>,
    /// Additional lines of its node's file, from the next boot on.
    pub properties: RefCell<ExtraProperties>,
    /// Its clocks.
    pub clock: SimClock,
    process: RefCell<Option<SimProcess>>,
    node: Rc<RefCell<Weak<Node>>>,
    /// Signals the current process to shut down. Each process gets a new one.
    stop: RefCell<Rc<Notify>>,
    /// The error with which the last process exited by itself.
    exit_error: Rc<RefCell<Option<String>>>,
    powered: Cell<bool>,
    /// Number of times that the machine was powered on.
    boots: Cell<u32>,
    /// The disk's count of failed syncs when the last process started.
    failed_before: Cell<u64>,
    /// Number of times that its controller listener has moved.
    moves: Cell<u64>,
}

/// The state of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineState {
    /// Its node is running.
    Running,
    /// Its node is paused.
    Paused,
    /// Its node has exited or was killed.
    Down,
    /// It has no power.
    Off,
}

impl SimCluster {
    /// Creates formatted machines, none of which is running.
    pub fn new(seed: u64, spec: SimClusterSpec, network: SimNetwork, on_step: StepHook) -> Self {
        let machines = spec.nodes().map(|id| {
            let name = spec.own_host(id);
            let disk = SimDisk::new(seed ^ u64::from(id.get().unsigned_abs()) << 32);
            let machine = Machine {
                id,
                name,
                disk,
                layout: RefCell::new(spec.layout.clone()),
                properties: RefCell::new(spec.extra_properties()),
                clock: SimClock::starting_at(spec.wall_at_start),
                process: RefCell::default(),
                node: Rc::default(),
                stop: RefCell::default(),
                exit_error: Rc::default(),
                powered: Cell::new(true),
                boots: Cell::new(1),
                failed_before: Cell::new(0),
                moves: Cell::new(0),
            };
            (id, machine)
        });
        let machines = machines.collect();
        let cluster = Self {
            network,
            store: SimStore::new(seed),
            spec,
            machines,
            start_time: Instant::now(),
            on_step,
            seed,
            starts: Cell::new(0),
            formatted: Cell::new(0),
            clock_error_ms: Cell::new(0),
            exits: Rc::default(),
        };
        cluster.spec.nodes().for_each(|id| cluster.format_all(id));
        cluster.write_initial_voters();
        cluster
    }

    /// Formats a new directory of the stopped node `id`.
    pub fn format_dir(&self, id: NodeId, dir: &str) {
        let machine = self.machine(id);
        let directory = if dir == DATA_DIR {
            machine.directory()
        } else {
            self.formatted.set(self.formatted.get() + 1);
            Uuid::from_u128(u128::from(self.formatted.get()) << 64)
        };
        let (disk, dir) = (machine.disk.raw(), Path::new(dir));
        disk.create_dir_all(dir).expect("an empty disk accepts directories");
        disk.sync_dir(Path::new("/")).expect("an empty disk syncs");
        let cluster = ClusterId::from(if self.spec.is_standby { STANDBY_ID } else { CLUSTER_ID });
        let meta = MetaProperties { cluster, node: id, directory };
        write_atomically(disk, &dir.join(META_PROPERTIES), meta.to_text().as_bytes())
            .expect("the disk is empty");
    }

    fn format_all(&self, id: NodeId) {
        let dirs = self.machine(id).layout.borrow().all_dirs();
        dirs.iter().for_each(|dir| self.format_dir(id, &dir.to_string_lossy()));
    }

    /// Writes the initial voters of a dynamic quorum, as `--initial-controllers` does.
    pub fn write_initial_voters(&self) {
        let machines = || self.spec.voters().map(|id| self.machine(id));
        let voters = machines().map(Machine::voter).collect::<Vec<_>>().join(",");
        let voters = Voters::parse_initial(&voters, "CONTROLLER").expect("well-formed");
        for machine in machines().filter(|_| self.spec.is_dynamic) {
            quorum::format::write_voters(
                machine.disk.raw(),
                Path::new(DATA_DIR),
                &voters,
                machine.clock.wall(),
            )
            .expect("there is no metadata log");
        }
    }

    /// Returns every error with which a node has exited.
    pub fn exits(&self) -> Vec<(NodeId, String)> {
        self.exits.borrow().clone()
    }

    /// Returns the host names of the nodes.
    pub fn hosts(&self) -> Vec<String> {
        self.machines.values().map(|machine| machine.name.clone()).collect()
    }

    /// Returns the machine of node `id`.
    pub fn machine(&self, id: NodeId) -> &Machine {
        &self.machines[&id]
    }

    /// Starts the stopped node `id`, powering on its machine if necessary.
    pub fn boot(&self, id: NodeId) {
        let machine = self.machine(id);
        let config = self.spec.config(
            id,
            machine.controller_port(),
            &machine.layout.borrow(),
            &machine.properties.borrow(),
        );
        self.start(id, config, machine.node.clone());
    }

    /// Starts only the controller of `id`, hidden from the checkers and from [`Machine::node`].
    pub fn boot_unwatched_controller(&self, id: NodeId) {
        self.start(id, self.spec.controller_config(id, self.machine(id).controller_port()), Rc::default());
    }

    fn start(&self, id: NodeId, config: NodeConfig, slot: Rc<RefCell<Weak<Node>>>) {
        let machine = self.machine(id);
        assert!(machine.state() != MachineState::Running, "cannot boot node {id}: it is already running");
        trace!("boot {id}");
        if !machine.powered.replace(true) {
            self.network.power_on(&machine.name);
            machine.boots.set(machine.boots.get() + 1);
        }
        self.starts.set(self.starts.get() + 1);
        machine.failed_before.set(machine.disk.counts().failed_syncs);
        let options = NodeOptions {
            config,
            disk: Arc::new(machine.disk.process()),
            network: Arc::new(self.network.host(&machine.name)),
            clock: Arc::new(machine.clock.clone()),
            seed: self.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(self.starts.get()),
            boot: Some(format!("boot-{}", machine.boots.get())),
            blocking: machine.disk.blocking(),
            authorizer: None,
            store: self.spec.tiered.then(|| self.store.client(&machine.name)),
            threads: NetworkThreads::none(),
        };
        machine.exit_error.replace(None);
        let stop = Rc::new(Notify::new());
        machine.stop.replace(stop.clone());
        let (exit_error, exits) = (machine.exit_error.clone(), self.exits.clone());
        let main = async move {
            if let Err(reason) = run_node(options, slot, stop).await {
                trace!("node {id} gave up: {reason}");
                exits.borrow_mut().push((id, reason.clone()));
                exit_error.replace(Some(reason));
            }
        };
        let (on_step, slot) = (self.on_step.clone(), machine.node.clone());
        let after_step = move || {
            let node = slot.borrow().upgrade();
            on_step(id, node.as_deref());
        };
        machine.process.replace(Some(SimProcess::start(main, after_step)));
    }

    /// Kills a node as SIGKILL would. Written data stays in the page cache.
    pub fn kill(&self, id: NodeId) {
        trace!("kill {id}");
        let machine = self.machine(id);
        self.terminate(machine);
        machine.disk.crash_process();
        self.network.kill(&machine.name);
    }

    /// Kills a node and replaces its disk with an empty one. The new disk is formatted as before in a static
    /// quorum, and for joining in a dynamic one.
    pub fn lose_disk(&self, id: NodeId) {
        self.kill(id);
        trace!("replace disk {id}");
        self.machine(id).disk.replace();
        self.format_all(id);
    }

    /// Kills a node, replaces its disk, and formats the new one with `--standalone`.
    pub fn format_standalone(&self, id: NodeId) {
        self.lose_disk(id);
        let machine = self.machine(id);
        quorum::format::write_voters(
            &machine.disk.process(),
            Path::new(DATA_DIR),
            &machine.sole_voter(),
            machine.clock.wall(),
        )
        .expect("the disk is empty");
    }

    /// Puts each node in its own region, until the network quality is reset.
    pub fn spread_across_regions(&self) {
        for from in self.machines.values() {
            for to in self.machines.values().filter(|to| to.id != from.id) {
                self.network.set_quality(&from.name, &to.name, CROSS_REGION);
            }
        }
        self.network.set_setup_round_trips(SETUP_ROUND_TRIPS);
    }

    /// Cuts a machine's power. Unsynced writes are lost, and it does not respond until the next boot.
    pub fn cut_power(&self, id: NodeId, torn: TornWrites) {
        trace!("power off {id}");
        let machine = self.machine(id);
        self.terminate(machine);
        machine.disk.crash_power(torn);
        machine.powered.set(false);
        self.network.power_off(&machine.name);
    }

    /// Pauses a node as SIGSTOP would.
    pub fn pause(&self, id: NodeId) {
        trace!("pause {id}");
        let machine = self.machine(id);
        if let Some(process) = &*machine.process.borrow() {
            process.pause();
        }
        self.network.pause(&machine.name);
    }

    /// Resumes a paused node.
    pub fn resume(&self, id: NodeId) {
        trace!("resume {id}");
        let machine = self.machine(id);
        self.network.resume(&machine.name);
        if let Some(process) = &*machine.process.borrow() {
            process.resume();
        }
    }

    /// Requests a controlled shutdown, and kills the node after `timeout`. Returns whether it stopped in
    /// time.
    pub async fn stop(&self, id: NodeId, timeout: Duration) -> bool {
        trace!("stop {id}");
        let machine = self.machine(id);
        machine.stop.borrow().notify_one();
        let stopped = async {
            while machine.is_alive() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let stopped = tokio::time::timeout(timeout, stopped).await.is_ok();
        self.kill(id);
        stopped
    }

    /// Returns the host names of the workload's clients.
    pub fn clients() -> impl Iterator<Item = String> {
        (1..=CLIENTS_MAX).map(|number| format!("c{number}"))
    }

    /// Corrects a machine's clocks, as a time server would.
    pub fn correct_clock(&self, id: NodeId) {
        let clock = &self.machine(id).clock;
        clock.stabilize();
        let elapsed_ms = i64::try_from(self.start_time.elapsed().as_millis()).unwrap_or(i64::MAX);
        let correct = Timestamp::new(self.spec.wall_at_start.get() + elapsed_ms);
        let error = clock.wall().get().abs_diff(correct.get());
        self.clock_error_ms.set(self.clock_error_ms.get().max(error));
        clock.set_wall(correct);
    }

    /// Returns the largest clock error that was corrected, in milliseconds.
    pub fn clock_error_ms(&self) -> u64 {
        self.clock_error_ms.get()
    }

    /// Returns the most advanced metadata image of any running node.
    pub fn newest_metadata(&self) -> Option<Arc<VersionedImage>> {
        let nodes = self.machines.values().filter_map(Machine::node);
        nodes.map(|node| node.metadata()).max_by_key(|metadata| metadata.end_offset)
    }

    /// Whether a disk that was slow until `healed` is still degraded for that reason, and within its time limit.
    pub fn awaits_slow_disk(&self, healed: Instant) -> bool {
        let Some(metadata) = self.newest_metadata() else { return false };
        let is_recovering = self.machines.iter().any(|(id, machine)| {
            machine.disk.counts().slow_operations > 0
                && metadata.image.broker(*id).is_some_and(|it| it.degraded_reason.contains("is slow"))
        });
        is_recovering && healed.elapsed() < SLOW_RECOVERY_TIMEOUT
    }

    /// Returns the quorum leader according to the running node with the highest epoch.
    pub fn active_controller(&self) -> Option<NodeId> {
        let nodes = self.machines.values().filter_map(Machine::node);
        let newest = nodes.map(|node| node.inspect().quorum.status).max_by_key(|status| status.epoch);
        newest.and_then(|status| status.leader)
    }

    /// Returns the reasons why the cluster is not healthy: nodes that are not serving, missing voters, and
    /// partitions that are offline or under-replicated. Partitions for which `is_exempt` holds are skipped.
    pub fn health_problems(&self, is_exempt: impl Fn(&str, i32) -> bool) -> Vec<String> {
        let mut problems = Vec::new();
        for machine in self.machines.values().filter(|machine| !machine.is_serving()) {
            let exit_error = machine.exit_error().unwrap_or_default();
            problems.push(format!("node {} is not serving ({:?}) {exit_error}", machine.id, machine.state()));
        }
        problems.extend(self.missing_voters());
        let Some(metadata) = self.newest_metadata() else { return problems };
        for topic in metadata.image.topics() {
            for (index, partition) in topic.partitions() {
                if is_exempt(topic.name.as_str(), index.get()) {
                    continue;
                }
                let name = format!("{}-{index}", topic.name);
                if partition.leader.is_none() {
                    problems.push(format!("{name} has no leader"));
                } else if partition.isr.len() < partition.replicas.len() {
                    problems.push(format!("{name} is under-replicated, with ISR {:?}", partition.isr));
                }
            }
        }
        problems
    }

    /// Reports the controllers that the metadata log does not list as voters with their current directory and
    /// address.
    fn missing_voters(&self) -> Vec<String> {
        let committed = self.machines.values().filter_map(|machine| machine.node()?.committed_voters());
        let newest = committed.max_by_key(|(index, _)| *index).filter(|_| self.spec.is_dynamic);
        let Some((_, voters)) = newest else { return Vec::new() };
        let is_listed = |machine: &Machine| {
            let voter = voters.0.get(&machine.id).filter(|voter| voter.directory == machine.directory());
            voter.is_some_and(|voter| voter.endpoints.iter().all(|at| at.port == machine.controller_port()))
        };
        let missing = self.spec.voters().filter(|id| !is_listed(self.machine(*id)));
        missing
            .map(|id| {
                format!("node {id} is not among the voters {voters} with its current directory and address")
            })
            .collect()
    }

    /// Whether `id` is in the ISR of all its partitions, according to the newest metadata.
    pub fn is_in_sync_everywhere(&self, id: NodeId) -> bool {
        let Some(metadata) = self.newest_metadata() else { return false };
        let mut partitions =
            metadata.image.topics().flat_map(|topic| topic.partitions().map(|(_, partition)| partition));
        partitions.all(|partition| !partition.replicas.contains(&id) || partition.isr.contains(&id))
    }

    /// Whether `id` is running but not yet an effective voter: it lacks part of the metadata log, or is
    /// waiting to be added. A removed voter may not know of its removal, so an outdated voter set also
    /// counts.
    pub fn is_catching_up(&self, id: NodeId) -> bool {
        let logs = self.machines.values().filter_map(Machine::metadata_log);
        let newest = logs.map(|log| log.voters_index).max().flatten();
        let log = self.machine(id).metadata_log();
        log.is_some_and(|log| log.catching_up || !log.votes || log.voters_index < newest)
    }

    fn terminate(&self, machine: &Machine) {
        if let Some(process) = machine.process.take() {
            process.kill();
        }
        machine.node.replace(Weak::new());
        (self.on_step)(machine.id, None);
    }

    /// Restarts a node that has exited by itself, as systemd would.
    pub fn restart_if_exited(&self, id: NodeId) {
        self.reap_exited();
        if self.machine(id).state() == MachineState::Down {
            self.boot(id);
        }
    }

    /// Cleans up after processes that have exited by themselves, so that their peers notice.
    pub fn reap_exited(&self) {
        for machine in self.machines.values() {
            let has_exited = machine.process.borrow().as_ref().is_some_and(|process| !process.is_alive());
            if has_exited && machine.powered.get() {
                self.kill(machine.id);
            }
        }
    }
}

impl Machine {
    /// Returns the machine's state.
    pub fn state(&self) -> MachineState {
        match &*self.process.borrow() {
            _ if !self.powered.get() => MachineState::Off,
            Some(process) if process.is_paused() => MachineState::Paused,
            Some(process) if process.is_alive() => MachineState::Running,
            _ => MachineState::Down,
        }
    }

    /// Returns its node, while it is running.
    pub fn node(&self) -> Option<Rc<Node>> {
        self.node.borrow().upgrade()
    }

    /// Whether its node is serving clients.
    pub fn is_serving(&self) -> bool {
        self.node().is_some_and(|node| node.is_serving())
    }

    /// Whether its node is running but about to exit because a sync failed.
    pub fn is_dying(&self) -> bool {
        self.is_alive() && self.disk.counts().failed_syncs > self.failed_before.get()
    }

    fn metadata_log(&self) -> Option<RaftLogInspection> {
        self.node()?.inspect().quorum.log
    }

    /// Returns the ID of its metadata directory.
    pub fn directory(&self) -> DirectoryId {
        let generation = u128::from(self.disk.counts().replaced);
        Uuid::from_u128(1_000 * (1 + generation) + u128::from(self.id.get().unsigned_abs()))
    }

    /// Returns a quorum of only its node.
    pub fn sole_voter(&self) -> Voters {
        Voters::parse_initial(&self.voter(), "CONTROLLER").expect("well-formed")
    }

    fn voter(&self) -> String {
        format!("{}@{}:{}:{}", self.id, self.name, self.controller_port(), self.directory())
    }

    /// Moves its controller listener to the other port, from the next boot on.
    pub fn move_controller(&self) {
        self.moves.set(self.moves.get() + 1);
    }

    /// Returns the number of times that its controller listener has moved.
    pub fn moves(&self) -> u64 {
        self.moves.get()
    }

    /// Returns the port of its controller listener.
    pub fn controller_port(&self) -> u16 {
        CONTROLLER_PORTS[usize::from(self.moves.get() % 2 == 1)]
    }

    /// Returns the error with which its node exited, if any.
    pub fn exit_error(&self) -> Option<String> {
        self.exit_error.borrow().clone()
    }

    fn is_alive(&self) -> bool {
        self.process.borrow().as_ref().is_some_and(SimProcess::is_alive)
    }
}

/// Runs a node like `kastle start`, without signals or a terminal.
async fn run_node(
    options: NodeOptions,
    slot: Rc<RefCell<Weak<Node>>>,
    stop: Rc<Notify>,
) -> Result<(), String> {
    let node = Rc::new(Node::start(options).await.map_err(|error| error.to_string())?);
    slot.replace(Rc::downgrade(&node));
    let failed = tokio::select! {
        failure = node.failed() => Some(failure.to_string()),
        () = stop.notified() => None,
    };
    match failed {
        Some(failure) => Err(failure),
        None => {
            node.stop().await;
            Ok(())
        }
    }
}
