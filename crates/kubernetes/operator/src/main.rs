//! `kastle-operator`: manages Kastle clusters, topics and users in Kubernetes.

use std::net::SocketAddr;
use std::process::ExitCode;

use clap::Parser;
use kastle_operator::lease::Lease;
use kastle_operator::{CleanupBinding, health};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Manage Kastle clusters, topics and users in Kubernetes.
///
/// Logs are JSON lines on stderr; KASTLE_LOG sets their level. Outside a pod, KUBECONFIG names the cluster.
#[derive(Parser)]
#[command(name = "kastle-operator", version)]
struct Arguments {
    /// Watch only these namespaces, instead of all.
    #[arg(long, env = "KASTLE_NAMESPACES", value_name = "NAME,...", value_delimiter = ',')]
    namespaces: Vec<String>,
    /// Image for new clusters without spec.image. Existing clusters keep theirs.
    #[arg(long, env = "KASTLE_IMAGE", default_value = concat!("kastle:", env!("CARGO_PKG_VERSION")))]
    image: String,
    /// Hold a Lease in this namespace, so that only one instance is active.
    #[arg(long, env = "KASTLE_LEASE_NAMESPACE", value_name = "NAME")]
    lease_namespace: Option<String>,
    /// Bind this ClusterRole in each of --namespaces that has finalizers, to remove them while it is being deleted.
    #[arg(long, value_name = "NAME", requires = "cleanup_user")]
    cleanup_role: Option<String>,
    /// The operator's user name, for --cleanup-role.
    #[arg(long, value_name = "NAME")]
    cleanup_user: Option<String>,
    /// Serve a liveness probe over HTTP at this address.
    #[arg(long, env = "KASTLE_HEALTH_ADDRESS", value_name = "IP:PORT")]
    health_address: Option<SocketAddr>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let filter = EnvFilter::try_from_env("KASTLE_LOG").unwrap_or_else(|_| EnvFilter::new("info"));
    tracing_subscriber::fmt()
        .json()
        .flatten_event(true)
        .with_span_list(false)
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .init();
    // A task that panics would leave its resources without a reconciler. Kubernetes restarts the process instead.
    std::panic::set_hook(Box::new(|panic| {
        tracing::error!("the operator stops because of a bug: {panic}");
        std::process::exit(1);
    }));
    match Box::pin(run(arguments)).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            tracing::error!("{message}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: Arguments) -> Result<(), String> {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let client = kube::Client::try_default().await.map_err(|error| {
        format!("cannot configure the Kubernetes client: {error}; run in a pod, or set KUBECONFIG")
    })?;
    let mut probes = None;
    if let Some(address) = arguments.health_address {
        let listener = TcpListener::bind(address).await;
        probes =
            Some(listener.map_err(|error| format!("cannot listen on --health-address {address}: {error}"))?);
    }
    let mut terminate =
        signal(SignalKind::terminate()).map_err(|error| format!("cannot handle SIGTERM: {error}"))?;
    let mut namespaces: Vec<String> =
        arguments.namespaces.iter().map(|name| name.trim().to_owned()).collect();
    namespaces.retain(|name| !name.is_empty());
    namespaces.sort();
    namespaces.dedup();

    let lease = arguments.lease_namespace.map(|namespace| Lease::new(&client, &namespace, &namespaces));
    let cleanup =
        arguments.cleanup_role.zip(arguments.cleanup_user).map(|(role, user)| CleanupBinding { role, user });
    let reconcile = async {
        tracing::info!(version = env!("CARGO_PKG_VERSION"), ?namespaces, "the operator is active");
        kastle_operator::run(client, namespaces, arguments.image, cleanup).await;
        "the reconcilers have stopped".to_owned()
    };
    let work = async {
        let Some(lease) = &lease else { return reconcile.await };
        lease.acquire().await;
        tokio::select! {
            message = reconcile => message,
            message = lease.hold() => message,
        }
    };
    tokio::select! {
        message = work => return Err(message),
        () = health::serve(probes) => {}
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    if let Some(lease) = &lease {
        lease.release().await;
    }
    Ok(())
}
