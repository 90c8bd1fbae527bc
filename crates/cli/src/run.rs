//! Runs a node until it receives a signal or fails. Shared by `start`, `dev` and `container`.
//!
//! The node prints one line on stdout when it is ready, and logs to stderr. Tasks without a thread of their
//! own share the worker threads. The HTTP listener has one, so that `/livez` responds while the workers are blocked.

use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;

use config::NodeConfig;
use disk::RealDisk;
use locks::watch;
use net::stalls::{heartbeat, monitored};
use net::{NetworkThreads, SystemClock, TcpNetwork};
use observability::{Endpoints, Exporter};
use quorum::Blocking;
use sd_notify::NotifyState;
use server::{Node, NodeOptions};
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::live_start::KafkaLeaderWatch;
use crate::log_format;
use crate::os::{boot_id, disable_huge_pages};
use crate::supervisor::Supervisor;
use tools::failure::{CommandResult, Failure};
use tools::log_output::LogOutput;

/// Runs the node that `config` describes. `ready_line` builds the line that is printed once it is ready.
pub fn run(config: NodeConfig, ready_line: fn(&Node) -> String) -> CommandResult {
    disable_huge_pages();
    disk::descriptors::raise_limit();
    server::set_release(env!("KASTLE_VERSION"));
    let log = log_format::init()?;
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let build = |builder: &mut Builder| builder.enable_all().build().map_err(runtime_error);
    let main = build(&mut Builder::new_current_thread())?;
    let workers = build(Builder::new_multi_thread().thread_name("worker"))?;
    let http = build(Builder::new_multi_thread().worker_threads(1).thread_name("http"))?;
    workers.spawn(heartbeat());
    workers.spawn(log.clone().report_repeats());
    let outcome = main.block_on(async {
        let supervisor = Supervisor::new()
            .map_err(|error| node_error(format!("cannot install the signal handler: {error}")))?;
        let (stop, stalled) = (supervisor.stop.clone(), supervisor.stalled.subscribe());
        let node = Box::pin(run_node(config, ready_line, http.handle().clone(), stop, stalled));
        supervisor.run(workers.spawn(monitored("the start or shutdown", node))).await
    });
    http.shutdown_background();
    workers.shutdown_background();
    log.flush_repeats();
    outcome.map_err(|failure| failure.log_to(&LogOutput::new(io::stderr())))
}

fn runtime_error(error: io::Error) -> Failure {
    node_error(format!("cannot start the runtime: {error}; check the limit on threads"))
}

/// Returns the number of CPU cores, which is the number of connection threads.
fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZeroUsize::get)
}

async fn run_node(
    config: NodeConfig,
    ready_line: fn(&Node) -> String,
    http: Handle,
    stop: CancellationToken,
    stalled: watch::Receiver<Option<String>>,
) -> CommandResult {
    let kafka_leader = KafkaLeaderWatch::start(&config).await?;
    let monitoring = match config.http.clone() {
        Some(address) => {
            // A socket belongs to the runtime that creates it.
            let bound = http.spawn(async move { observability::listen(&address, &TcpNetwork).await });
            Some(bound.await.map_err(node_error)?.map_err(node_error)?)
        }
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
        network: Arc::new(TcpNetwork),
        clock: Arc::new(SystemClock::new()),
        seed: u64::from_le_bytes(seed),
        boot: boot_id(),
        blocking: Blocking::Threads,
        authorizer: None,
        store: None,
        threads: NetworkThreads::start(cores()).map_err(runtime_error)?,
    };
    let node = Arc::new(Node::start(options).await.map_err(node_error)?);
    let tls = monitoring.as_ref().and_then(|listener| listener.tls());
    let pages = Arc::new(Endpoints::new(node.clone(), Arc::new(RealDisk), tls, stalled));
    let mut monitors = JoinSet::new();
    if let Some(listener) = monitoring {
        let console = console::open(&node, &listener, env!("KASTLE_VERSION"));
        if console.is_some() {
            monitors.spawn(node.faults().clone().watch("the sampler", node.clone().sample_statistics()));
        }
        let server = observability::serve(listener, pages.clone(), console, Handle::current());
        monitors.spawn_on(node.faults().clone().watch("monitoring", server), &http);
    }
    if let Some(exporter) = exporter {
        monitors.spawn(node.faults().clone().watch("the OTLP exporter", exporter.run(pages)));
    }
    let outcome = tokio::select! {
        outcome = serve(&node, ready_line) => outcome,
        failure = kafka_leader.failure() => Err(failure),
        () = stop.cancelled() => Ok(()),
    };
    // Also after a failure, the supervisor abandons a shutdown that is stalled.
    stop.cancel();
    notify_systemd(NotifyState::Stopping);
    node.stop().await;
    // A component may have failed during the shutdown.
    node.faults().first().map_or(outcome, |fault| Err(node_error(fault)))
}

/// Announces readiness, and returns only if the node fails.
async fn serve(node: &Node, ready_line: fn(&Node) -> String) -> CommandResult {
    node.ready().await.map_err(node_error)?;
    LogOutput::new(io::stdout()).write_line(format!("{}\n", ready_line(node)).as_bytes());
    notify_systemd(NotifyState::Ready);
    Err(node_error(node.failed().await))
}

/// Notifies systemd, for a unit with `Type=notify`. Does nothing otherwise.
fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!("cannot notify systemd: {error}");
    }
}

fn node_error(cause: impl std::fmt::Display) -> Failure {
    Failure::rejected(format!("cannot run the node: {cause}"))
}
