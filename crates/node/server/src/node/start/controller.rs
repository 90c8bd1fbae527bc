//! Starts the controller role, and the tracking of the active controller.

use cluster_link::controller_registration::{self, ControllerDescription};
use cluster_link::voting::{self, VoterDescription};
use cluster_link::{ControllerLocation, ControllerLocator, PublishedMetadata, QueuedControllerRequest};
use controller_runtime::{ControllerLoop, ControllerLoopConfig, ControllerOptions};
use locks::watch;
use quorum::{Quorum, QuorumStatus};
use record_schemas::metadata::MetadataRecord;
use tokio::sync::mpsc;

use crate::bootstrap_credentials::{BootstrapCredentials, is_bootstrapped};
use crate::context::{ControllerComponents, NodeContext};
use crate::node::start::{NodeStartup, PendingQuorum};
use crate::node::{StartError, setup};

impl NodeStartup {
    /// Starts the controller loop.
    pub(super) fn open_controller(
        &mut self,
        quorum: Quorum,
        published: &PublishedMetadata,
        requests: mpsc::Receiver<QueuedControllerRequest>,
        pending: &PendingQuorum,
    ) -> Result<ControllerComponents, StartError> {
        let bootstrap = self.read_bootstrap(&quorum, published)?;
        let config = &self.config;
        let records = bootstrap.as_deref().unwrap_or_default();
        let first_users = BootstrapCredentials::read(&quorum, published, records, &config.security);
        let (inspection, balancer) = watch::channel(None);
        let options = ControllerOptions {
            node: config.node_id,
            quorum: quorum.clone(),
            published: published.clone(),
            clock: self.options.clock.clone(),
            network: self.to_brokers.clone(),
            blocking: self.options.blocking.clone(),
            balancer: inspection,
            bootstrap,
            unclean_elections: pending.unclean_elections.clone(),
            tuning: self.controller_tuning(),
            seed: self.rng.u64(..),
            faults: self.faults.clone(),
        };
        let controller_loop = ControllerLoop::new(options, requests, self.stop.clone());
        self.tasks.spawn("the controller", controller_loop.run());
        let addresses = setup::advertised(&self.config.advertised_controllers, &self.addresses);
        let address = addresses.into_iter().next().map(|address| (address.host, address.port));
        Ok(ControllerComponents {
            quorum,
            handle: pending.handle.clone(),
            balancer,
            address,
            bootstrap_credentials: first_users,
        })
    }

    /// Reads the bootstrap records. A controller that already has metadata does not need them.
    fn read_bootstrap(
        &self,
        quorum: &Quorum,
        published: &PublishedMetadata,
    ) -> Result<Option<Vec<MetadataRecord>>, StartError> {
        match quorum::format::read_bootstrap(self.options.disk.as_ref(), &self.config.metadata_log_dir) {
            Err(error) if has_metadata(quorum, published) => {
                tracing::warn!(%error, "cannot read the bootstrap records; the metadata log already has them");
                Ok(None)
            }
            read => Ok(read?),
        }
    }

    /// Returns the settings for a controller's decisions.
    pub(super) fn controller_tuning(&self) -> ControllerLoopConfig {
        let config = &self.config;
        let mut settings = setup::settings(config, &self.identity.cluster, self.token_secret.clone());
        let mut dirs = self.identity.directories.iter().map(|(dir, _)| dir).chain([&config.metadata_log_dir]);
        settings.ignores_case =
            dirs.any(|dir| log::dirs::log_dir::ignores_case(self.options.disk.as_ref(), dir));
        ControllerLoopConfig {
            settings,
            balance_interval: config
                .replication
                .auto_rebalance
                .then_some(config.replication.imbalance_check_interval),
            unclean_interval: config.replication.unclean_election_interval,
            expiry_interval: config.security.delegation.as_ref().map(|it| it.check_interval),
            quota_window: config.quotas.controller,
            inter_broker_listener: config.inter_broker_listener.clone(),
            session_timeout: config.session.timeout,
        }
    }

    /// Keeps `location` pointing at the active controller.
    pub(super) fn locate_controller(
        &self,
        status: &watch::Receiver<QuorumStatus>,
        published: &PublishedMetadata,
        location: watch::Sender<ControllerLocation>,
    ) {
        let controller_locator = ControllerLocator {
            local_controller: self.config.roles.is_controller().then_some(self.config.node_id),
            status: status.clone(),
            published: published.clone(),
            voters: setup::voters(&self.config),
            listener: setup::controller_listener(&self.config),
        };
        self.tasks.spawn("the controller locator", controller_locator.run(location, self.stop.clone()));
    }

    /// Keeps this controller registered with the active controller.
    pub(super) fn register_controller(&mut self, context: &NodeContext) {
        if context.controller.get().is_none() {
            return;
        }
        self.maintain_voter(context);
        let settings = setup::settings(&self.config, &self.identity.cluster, None);
        let mut features = setup::features();
        features.extend(controller::voter_settings::features(&settings));
        let description = ControllerDescription {
            node: context.node,
            incarnation: setup::generate_id(&mut self.rng),
            listeners: setup::advertised(&self.config.advertised_controllers, &self.addresses),
            features,
        };
        let registration = controller_registration::run(
            description,
            context.controllers.with_own_connection(),
            context.published.clone(),
            self.stop.clone(),
        );
        self.tasks.spawn("the controller registration", registration);
    }

    /// Keeps this voter's endpoints up to date in the quorum, and joins the voters if auto-join is enabled.
    fn maintain_voter(&self, context: &NodeContext) {
        let Some(controller) = context.controller.get() else { return };
        let description = VoterDescription {
            node: context.node,
            cluster: self.identity.cluster.clone(),
            directory: self.metadata_directory(),
            listeners: setup::advertised(&self.config.advertised_controllers, &self.addresses),
            auto_join: self.config.quorum.auto_join,
        };
        let (link, quorum) = (context.controllers.with_own_connection(), controller.quorum.clone());
        self.tasks.spawn("the voter updater", voting::run(description, link, quorum, self.stop.clone()));
    }
}

/// Whether the snapshot or the log of this controller has a metadata record.
fn has_metadata(quorum: &Quorum, published: &PublishedMetadata) -> bool {
    let (versioned, mut has_record) = (published.get(), false);
    is_bootstrapped(&versioned)
        || (quorum.replay_log(versioned.end_offset, |_| has_record = true).is_ok() && has_record)
}
