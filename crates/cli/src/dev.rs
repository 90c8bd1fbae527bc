//! `kastle dev`: runs a cluster for development and tests in one process, without any configuration.
//!
//! The data directory is formatted automatically. By default it is temporary and is removed when the cluster stops.

mod data_dir;
mod ports;
mod settings;
mod topics;

use std::fmt::Display;
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures_util::future::{join_all, select_all, try_join_all};
use serde_json::{Value, json};
use server::Node;
use tokio_util::sync::CancellationToken;
use tools::failure::{CommandResult, Failure};

use self::data_dir::DataDir;
pub use self::data_dir::mark_configured;
use self::ports::{BoundPorts, NodeAddresses};
use self::topics::TopicSpec;
use crate::run::{self, Process, RunningNode, node_error};

/// The action that error messages name.
const ACTION: &str = "run a development node";
/// Every node is a voter, and no quorum needs more.
const NODES_MAX: i64 = 9;
/// The limit for followers to catch up before a stop. They usually need milliseconds.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Args)]
pub struct Arguments {
    /// Client port, or 0 for any free port. Further nodes use the following ports.
    #[arg(long, default_value_t = 9092)]
    port: u16,
    /// Data directory to use and keep. Defaults to a temporary one that is deleted on exit.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Number of nodes, from 1 to 9.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=NODES_MAX))]
    nodes: u16,
    /// Set a broker config on every node. Can be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Create a topic unless it exists, and wait for its leaders. Can be repeated.
    #[arg(long = "topic", value_name = "NAME[:PARTITIONS]")]
    topics: Vec<TopicSpec>,
    /// Print the addresses as one line of JSON once the cluster is ready.
    #[arg(long)]
    json: bool,
    /// Stop when the parent process exits or is killed.
    #[arg(long)]
    exit_with_parent: bool,
}

pub fn run(arguments: Arguments) -> CommandResult {
    let parent = parent_id();
    // Signals are handled from here on, so none leaves a temporary directory behind.
    let process = Process::new()?;
    let mut launcher = process.launcher();
    launcher.is_development = true;
    if arguments.exit_with_parent {
        process.workers().spawn(stop_with_parent(parent, launcher.stop.clone()));
    }
    let dir = DataDir::new(arguments.data.as_deref(), arguments.nodes)?;
    let (ports, addresses) = process.workers().block_on(BoundPorts::bind(arguments.port, arguments.nodes))?;
    let configs = settings::configure(&arguments.settings, &addresses, &dir, arguments.port == 0)?;
    let _lock = dir.lock_and_format(&configs, settings::retention_keys(&arguments.settings))?;
    run::log_warnings(&configs[0]);
    let (ports, path) = (Arc::new(ports), dir.path().to_owned());
    process.run(Box::pin(async move {
        let starts = configs.into_iter().map(|config| launcher.start(config, ports.clone()));
        let running = try_join_all(starts).await?;
        let ready_line = if arguments.json {
            describe(&running, &addresses, &path).to_string()
        } else {
            let servers: Vec<_> =
                addresses.iter().map(|it| format!("localhost:{}", it.client.port())).collect();
            format!("kastle serves at {}", servers.join(","))
        };
        let nodes: Vec<&Node> = running.iter().map(|it| it.node.as_ref()).collect();
        let outcome = launcher.serve_until_stopped(serve(&nodes, &arguments.topics, &ready_line)).await;
        stop(&nodes).await;
        running.iter().try_for_each(RunningNode::check_faults).and(outcome)
    }))
}

/// An orphan gets a new parent. Linux's `PR_SET_PDEATHSIG` would also fire when only the spawning thread ends.
async fn stop_with_parent(parent: u32, stop: CancellationToken) {
    while parent_id() == parent {
        tokio::time::sleep(PARENT_POLL_INTERVAL).await;
    }
    tracing::info!("stopping because the parent process has exited");
    stop.cancel();
}

/// Announces readiness, and returns only after a failure.
async fn serve(nodes: &[&Node], topics: &[TopicSpec], ready_line: &str) -> CommandResult {
    let prepare = async {
        try_join_all(nodes.iter().map(|node| node.ready())).await.map_err(node_error)?;
        topics::create(nodes, topics).await?;
        run::announce(ready_line);
        std::future::pending().await
    };
    let failures: Vec<_> = nodes.iter().map(|node| Box::pin(node.failed())).collect();
    tokio::select! {
        outcome = prepare => outcome,
        (failure, ..) = select_all(failures) => Err(node_error(failure)),
    }
}

async fn stop(nodes: &[&Node]) {
    if let [node] = nodes {
        return node.stop().await;
    }
    // The next start may elect a follower, which must also have the records that were produced with `acks=1`.
    let replicated = join_all(nodes.iter().map(|node| node.await_replication()));
    if tokio::time::timeout(REPLICATION_TIMEOUT, replicated).await.is_err() {
        tracing::warn!(
            "stopping before all records are replicated; those produced without acks=all may be lost"
        );
    }
    join_all(nodes.iter().map(|node| node.stop_with_cluster())).await;
}

fn describe(running: &[RunningNode], addresses: &[NodeAddresses], dir: &Path) -> Value {
    let servers: Vec<String> = addresses.iter().map(|it| it.client.to_string()).collect();
    let nodes = addresses.iter().map(|it| json!({"id": it.id, "address": it.client.to_string()}));
    json!({
        "bootstrap_servers": servers.join(","),
        "nodes": nodes.collect::<Vec<_>>(),
        "console_url": running[0].console_url,
        "schema_registry_url": running[0].registry_url,
        "data_dir": dir.to_string_lossy(),
    })
}

fn dev_error(cause: impl Display) -> Failure {
    Failure::rejected(format!("cannot {ACTION}: {cause}"))
}

fn usage_error(cause: impl Display) -> Failure {
    Failure::usage(format!("cannot {ACTION}: {cause}"))
}
