//! The checks and adjustments with which a node starts in a cluster that Kafka also runs in.

use std::sync::Arc;
use std::time::Duration;

use config::{NodeConfig, Roles};
use disk::RealDisk;
use log::dirs::identity::{self, MetaProperties};
use migrate::MigrationJournal;
use migrate::live::{controller_dir, is_split, merge};
use net::TcpNetwork;
use quorum::migration::{ControllerProbe, RemoteControllers, read_stopped};
use tokio::task::JoinSet;
use tools::failure::{CommandResult, Failure};

/// The interval at which the controllers that are not known to run Kastle are probed.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The longest time by which unresponsive controllers delay the first start on a directory, which may be Kafka's.
const FIRST_START_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for later starts.
const RESTART_TIMEOUT: Duration = Duration::from_millis(200);

/// Adjusts the configuration in `file` for a node that `kastle migrate join` has split, or should have checked.
pub fn adjust(config: &mut NodeConfig, file: &std::path::Path) -> CommandResult {
    if config.zookeeper.is_some() {
        tools::migrate::check_removed_dirs(config, file)?;
        if let Err(error) = migrate::restore_lost_journal(&RealDisk, file) {
            config
                .warnings
                .push(format!("cannot recreate the migration journal, which a rollback needs: {error}"));
        }
    }
    if let Err(error) = migrate::prepare_held_start(&RealDisk, config, file) {
        config.warnings.push(format!("cannot store the deletion hold in every log directory: {error}"));
    }
    let has_journal = |dir: &std::path::Path| !matches!(MigrationJournal::read(&RealDisk, dir), Ok(None));
    let is_migrating = config.all_dirs().iter().any(|dir| has_journal(dir));
    if !is_migrating && migrate::live::is_unchecked_broker(&RealDisk, file) {
        config.warnings.push(
            "Kafka last used these directories, and no `kastle migrate` step has checked them or kept Kafka's defaults; \
             stop this node and run `kastle migrate join`"
                .to_owned(),
        );
    }
    if config.roles != Roles::Both || !is_split(&RealDisk, &config.metadata_log_dir) {
        return Ok(());
    }
    let controller = controller_dir(&config.metadata_log_dir);
    if !is_migrating && !has_journal(&controller) {
        // Both locks show that neither process runs.
        if let Ok(_locks) = identity::lock(&RealDisk, &[config.metadata_log_dir.clone(), controller]) {
            return merge(&RealDisk, &config.metadata_log_dir, file).map_err(|error| {
                Failure::rejected(format!("cannot start the node as one process: {error}"))
            });
        }
    }
    config.separate_controller();
    Ok(())
}

/// Watches the other controllers for a Kafka leader. Kafka would count this node as a voter that has caught up,
/// although it cannot take part in Kafka's elections.
pub struct KafkaLeaderWatch {
    /// `None` on a node that is only a broker. Its addresses are those that have not responded as Kastle.
    controllers: Option<RemoteControllers>,
}

impl KafkaLeaderWatch {
    /// Fails if Kafka leads the quorum now. The node has not changed any file at that point.
    pub async fn start(config: &NodeConfig) -> CommandResult<Self> {
        let mut watch = Self { controllers: other_controllers(config) };
        let has_run = migrate::live::has_run_as_controller(&RealDisk, &config.metadata_log_dir);
        let timeout = if has_run { RESTART_TIMEOUT } else { FIRST_START_TIMEOUT };
        tokio::time::timeout(timeout, watch.probe()).await.unwrap_or(Ok(()))?;
        Ok(watch)
    }

    /// Returns only if Kafka becomes the leader.
    pub async fn failure(mut self) -> Failure {
        while self.controllers.as_ref().is_some_and(|controllers| !controllers.addresses.is_empty()) {
            if let Err(failure) = self.probe().await {
                return failure;
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
        std::future::pending().await
    }

    async fn probe(&mut self) -> CommandResult {
        let Some(controllers) = &mut self.controllers else { return Ok(()) };
        let mut probes = JoinSet::new();
        for (host, port) in controllers.addresses.clone() {
            let controllers = controllers.clone();
            probes.spawn(async move { (controllers.probe(&host, port).await, (host, port)) });
        }
        while let Some(Ok((probe, address))) = probes.join_next().await {
            match probe {
                ControllerProbe::Kafka { is_leader: true } => {
                    return Err(Failure::rejected(format!(
                        "cannot run the node as a controller: Kafka's controller at {}:{} leads the quorum, and Kastle's \
                         controllers cannot vote with Kafka's; replace the brokers with `kastle migrate join`, then stop \
                         all of Kafka's controllers and run `kastle migrate switch` (docs/migration/from-kafka.md)",
                        address.0, address.1
                    )));
                }
                ControllerProbe::Kastle => controllers.addresses.retain(|other| *other != address),
                ControllerProbe::Kafka { .. }
                | ControllerProbe::Stopped
                | ControllerProbe::Unreachable(_) => {}
            }
        }
        Ok(())
    }
}

/// Returns the other controllers of a controller. The start itself reports invalid files and settings.
fn other_controllers(config: &NodeConfig) -> Option<RemoteControllers> {
    let listener = config.controller_listener_names.first().filter(|_| config.roles.is_controller())?.clone();
    let dir = &config.metadata_log_dir;
    let mut addresses = config.quorum.seeds();
    if !migrate::live::has_run_as_controller(&RealDisk, dir) {
        // The bootstrap servers may name only this node.
        let voters =
            read_stopped(&RealDisk, dir).ok().flatten().and_then(|log| log.voters).unwrap_or_default();
        let endpoints = voters.0.values().filter_map(|voter| voter.endpoint(&listener));
        addresses.extend(endpoints.map(|endpoint| (endpoint.host.clone(), endpoint.port)));
    }
    let own =
        config.quorum.voters.iter().filter(|voter| voter.id == config.node_id).map(|it| (&it.host, it.port));
    let own: Vec<_> = own.chain(config.advertised_controllers.iter().map(|it| (&it.host, it.port))).collect();
    addresses.retain(|(host, port)| !own.contains(&(host, *port)));
    addresses.sort_unstable();
    addresses.dedup();
    addresses.first()?;
    let cluster = MetaProperties::read(&RealDisk, dir).ok()??.cluster;
    let network = tls::secure_network(Arc::new(TcpNetwork), &config.security.to_controllers).ok()?.network;
    Some(RemoteControllers { cluster, listener, addresses, network })
}
