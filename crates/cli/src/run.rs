//! Runs a node until it receives a signal or fails. Shared by `start`, `dev` and `container`.
//!
//! The node prints one line on stdout when it is ready, and logs to stderr. Tasks without a thread of their
//! own share the worker threads. The HTTP listener has one, so that `/livez` responds while the workers are blocked.

use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;

use config::NodeConfig;
use disk::RealDisk;
use futures_util::future::BoxFuture;
use locks::watch;
use net::stalls::{heartbeat, monitored};
use net::{Network, NetworkThreads, SystemClock, TcpNetwork};
use observability::{Endpoints, Exporter, HttpAcceptor};
use quorum::Blocking;
use sd_notify::NotifyState;
use server::{Node, NodeOptions};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::live_start::KafkaLeaderWatch;
use crate::log_format;
use crate::log_repeats::DedupWriter;
use crate::os::{boot_id, disable_huge_pages};
use crate::supervisor::Supervisor;
use tools::failure::{CommandResult, Failure};
use tools::log_output::LogOutput;

/// Runs the node that `config` describes. `ready_line` builds the line that is printed once it is ready.
pub fn run(config: NodeConfig, ready_line: fn(&Node) -> String) -> CommandResult {
    let process = Process::new()?;
    let launcher = process.launcher();
    log_warnings(&config);
    process.run(Box::pin(async move {
        let kafka_leader = KafkaLeaderWatch::start(&config).await?;
        let running = launcher.start(config, Arc::new(TcpNetwork)).await?;
        let serving = async {
            tokio::select! {
                outcome = serve(&running.node, ready_line) => outcome,
                failure = kafka_leader.failure() => Err(failure),
            }
        };
        let outcome = launcher.serve_until_stopped(serving).await;
        running.node.stop().await;
        running.check_faults().and(outcome)
    }))
}

/// The runtimes, the log and the signal handlers, which all nodes of this process share.
pub struct Process {
    supervisor: Supervisor,
    main: Runtime,
    workers: Runtime,
    http: Runtime,
    log: DedupWriter,
}

impl Process {
    /// Sets up the process. Call it once.
    pub fn new() -> CommandResult<Self> {
        disable_huge_pages();
        disk::descriptors::raise_limit();
        server::set_release(env!("KASTLE_VERSION"));
        let log = log_format::init()?;
        let build = |builder: &mut Builder| builder.enable_all().build().map_err(runtime_error);
        let main = build(&mut Builder::new_current_thread())?;
        let workers = build(Builder::new_multi_thread().thread_name("worker"))?;
        let http = build(Builder::new_multi_thread().worker_threads(1).thread_name("http"))?;
        workers.spawn(heartbeat());
        workers.spawn(log.clone().report_repeats());
        let supervisor = main
            .block_on(async { Supervisor::new() })
            .map_err(|error| node_error(format!("cannot install the signal handler: {error}")))?;
        Ok(Self { supervisor, main, workers, http, log })
    }

    pub fn workers(&self) -> &Handle {
        self.workers.handle()
    }

    pub fn launcher(&self) -> Launcher {
        let (stop, stalled) = (self.supervisor.stop.clone(), self.supervisor.stalled.subscribe());
        Launcher { stop, stalled, http: self.http.handle().clone(), is_development: false }
    }

    /// Runs the task that starts and stops the nodes, under the supervisor.
    pub fn run(self, task: BoxFuture<'static, CommandResult>) -> CommandResult {
        let Self { supervisor, main, workers, http, log } = self;
        let outcome = main.block_on(supervisor.run(workers.spawn(monitored("the start or shutdown", task))));
        http.shutdown_background();
        workers.shutdown_background();
        log.flush_repeats();
        outcome.map_err(|failure| failure.log_to(&LogOutput::new(io::stderr())))
    }
}

/// Starts nodes on the worker threads.
pub struct Launcher {
    /// Starts the graceful shutdown.
    pub stop: CancellationToken,
    /// Whether the nodes are those of `kastle dev`.
    pub is_development: bool,
    stalled: watch::Receiver<Option<String>>,
    http: Handle,
}

impl Launcher {
    /// Starts a node with its HTTP listeners and its exporter.
    pub async fn start(&self, config: NodeConfig, network: Arc<dyn Network>) -> CommandResult<RunningNode> {
        let monitoring = match config.http.clone() {
            Some(address) => {
                // A socket belongs to the runtime that creates it.
                let bound =
                    self.http.spawn(async move { observability::listen(&address, &TcpNetwork).await });
                Some(bound.await.map_err(node_error)?.map_err(node_error)?)
            }
            None => None,
        };
        let registry = match &config.schema_registry.listener {
            Some(address) => Some(observability::bind(address, &TcpNetwork).await.map_err(node_error)?),
            None => None,
        };
        let exporter = match &config.telemetry {
            Some(endpoint) => Some(Exporter::open(endpoint, Arc::new(TcpNetwork)).map_err(node_error)?),
            None => None,
        };
        let mut seed = [0; 8];
        getrandom::fill(&mut seed)
            .map_err(|error| node_error(format!("cannot read the random source: {error}")))?;
        let options = NodeOptions {
            config,
            disk: Arc::new(RealDisk),
            network,
            clock: Arc::new(SystemClock::new()),
            seed: u64::from_le_bytes(seed),
            boot: boot_id(),
            blocking: Blocking::Threads,
            authorizer: None,
            store: None,
            threads: NetworkThreads::start(cores()).map_err(runtime_error)?,
        };
        let node = Arc::new(Node::start_cancelable(options, self.stop.clone()).await.map_err(node_error)?);
        let tls = monitoring.as_ref().and_then(|listener| listener.tls());
        let pages = Arc::new(Endpoints::new(node.clone(), Arc::new(RealDisk), tls, self.stalled.clone()));
        let (mut monitors, mut console_url) = (JoinSet::new(), None);
        if let Some(listener) = monitoring {
            let console = console::open(&node, &listener, env!("KASTLE_VERSION"), self.is_development);
            if console.is_some() {
                console_url = Some(format!("{}/", listener.url()));
                monitors.spawn(node.faults().clone().watch("the sampler", node.clone().sample_statistics()));
            }
            let server = observability::serve(listener, Some(pages.clone()), console, Handle::current());
            monitors.spawn_on(node.faults().clone().watch("monitoring", server), &self.http);
        }
        let registry_url = registry.as_ref().map(HttpAcceptor::url);
        if let Some(listener) = registry {
            let (application, broker) = (registry_listener::open(&node, &listener), node.clone());
            let server = async move {
                // Until then, the broker has outdated users and ACLs.
                if broker.ready().await.is_ok() {
                    observability::serve(listener, None, Some(application), Handle::current()).await;
                }
            };
            monitors.spawn(node.faults().clone().watch("the schema registry's listener", server));
        }
        if let Some(exporter) = exporter {
            monitors.spawn(node.faults().clone().watch("the OTLP exporter", exporter.run(pages)));
        }
        Ok(RunningNode { node, console_url, registry_url, _monitors: monitors })
    }

    /// Runs `serving` until it fails or a shutdown is requested. The caller then stops the nodes.
    pub async fn serve_until_stopped(&self, serving: impl Future<Output = CommandResult>) -> CommandResult {
        let outcome = self.stop.run_until_cancelled(Box::pin(serving)).await;
        // Also after a failure, the supervisor abandons a shutdown that is stalled.
        self.stop.cancel();
        notify_systemd(NotifyState::Stopping);
        outcome.unwrap_or(Ok(()))
    }
}

/// A node with the tasks that monitor it.
pub struct RunningNode {
    pub node: Arc<Node>,
    /// `None` if the console is disabled.
    pub console_url: Option<String>,
    /// `None` if the node does not serve the schema registry.
    pub registry_url: Option<String>,
    _monitors: JoinSet<()>,
}

impl RunningNode {
    /// Fails if a component has failed, which may also happen during the shutdown.
    pub fn check_faults(&self) -> CommandResult {
        self.node.faults().first().map_or(Ok(()), |fault| Err(node_error(fault)))
    }
}

pub fn log_warnings(config: &NodeConfig) {
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    if let Some(notice) = config.other_role_notice() {
        tracing::info!("{notice}");
    }
}

/// Reports readiness on stdout and to systemd.
pub fn announce(ready_line: &str) {
    LogOutput::new(io::stdout()).write_line(format!("{ready_line}\n").as_bytes());
    notify_systemd(NotifyState::Ready);
}

/// Announces readiness, and returns only if the node fails.
async fn serve(node: &Node, ready_line: fn(&Node) -> String) -> CommandResult {
    node.ready().await.map_err(node_error)?;
    announce(&ready_line(node));
    Err(node_error(node.failed().await))
}

fn runtime_error(error: io::Error) -> Failure {
    node_error(format!("cannot start the runtime: {error}; check the limit on threads"))
}

/// Returns the number of CPU cores, which is the number of connection threads.
fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZeroUsize::get)
}

/// Notifies systemd, for a unit with `Type=notify`. Does nothing otherwise.
fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!("cannot notify systemd: {error}");
    }
}

pub fn node_error(cause: impl std::fmt::Display) -> Failure {
    Failure::rejected(format!("cannot run the node: {cause}"))
}
