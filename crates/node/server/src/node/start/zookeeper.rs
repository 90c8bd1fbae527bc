//! Starts a node that runs on ZooKeeper, and starts its quorum when the cluster has switched.
//!
//! The components of the broker role are the same before and after. Only the owners of the metadata loader, of the
//! controller's request queue and of the registration change.

use std::sync::Arc;

use cluster_link::{
    BrokerLifecycle, ControllerLocation, LifecycleError, MetadataLoader, QueuedControllerRequest,
};
use quorum::{Voter, Voters};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use zk_mode_runtime::{BrokerExit, BrokerOptions, Handover, SwitchFiles, ZooKeeperBroker, ZooKeeperSession};

use crate::context::NodeContext;
use crate::node::start::{NodeStartup, PendingQuorum};
use crate::node::{StartError, setup};

/// The parts of a node on ZooKeeper, before its broker is started.
pub(super) struct PendingZooKeeper {
    pub(super) session: ZooKeeperSession,
    pub(super) loader: MetadataLoader,
    /// The queue of the node's own requests to the active controller.
    pub(super) local_requests: mpsc::Receiver<QueuedControllerRequest>,
    /// The queue of the control requests from other brokers.
    pub(super) broker_requests: mpsc::Receiver<QueuedControllerRequest>,
    pub(super) quorum: PendingQuorum,
}

impl NodeStartup {
    /// Connects to ZooKeeper, if it holds the cluster's metadata.
    pub(super) async fn open_zookeeper(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Option<ZooKeeperSession>, StartError> {
        let (options, files) = (&self.options, self.switch_files());
        let network = options.network.clone();
        let opening = ZooKeeperSession::open(
            &self.config,
            &self.identity.cluster,
            network,
            &files,
            &options.blocking,
            cancel,
        );
        Ok(Box::pin(opening).await?)
    }

    /// Runs the broker on ZooKeeper, and after the switch on the quorum, until it has left the cluster.
    pub(super) async fn run_on_zookeeper(
        mut self,
        context: Arc<NodeContext>,
        pending: Box<PendingZooKeeper>,
        lifecycle: BrokerLifecycle,
        shutdown: CancellationToken,
    ) -> Result<(), LifecycleError> {
        let PendingZooKeeper { session, loader, local_requests, broker_requests, quorum } = *pending;
        quorum.location.send_replace(ControllerLocation::Local);
        let options = BrokerOptions {
            config: self.config.clone(),
            description: lifecycle.description().clone(),
            timeouts: self.lifecycle_timeouts(),
            tuning: self.controller_tuning(),
            loader,
            published: context.published.clone(),
            reporter: lifecycle.reporter(),
            local_requests,
            broker_requests,
            applied: lifecycle.applied(),
            offline_dirs: lifecycle.offline_dirs(),
            unclean_elections: context.unclean_elections.clone(),
            files: self.switch_files(),
            to_brokers: self.to_brokers.clone(),
            to_controllers: self.to_controllers.clone(),
            connect: self.connect_options(),
            clock: self.options.clock.clone(),
            blocking: self.options.blocking.clone(),
            seed: self.rng.u64(..),
            tasks: self.tasks.clone(),
            shutdown,
            stop: self.stop.clone(),
        };
        let exit = ZooKeeperBroker::new(options, session).run().await;
        let Handover { loader, local_requests, epoch } =
            match exit.map_err(|error| LifecycleError::Migration(error.0))? {
                BrokerExit::Stopped => return Ok(()),
                BrokerExit::Switched(handover) => *handover,
            };
        quorum.location.send_replace(ControllerLocation::Unknown);
        let started = async {
            let log = self.open_metadata(loader).await?;
            let opened = self.start_quorum(log, &context.published, local_requests, quorum)?;
            self.attach_quorum(&context, opened);
            Ok::<_, StartError>(())
        };
        Box::pin(started).await.map_err(|error| LifecycleError::Migration(error.to_string()))?;
        lifecycle.resume(epoch).await
    }

    fn switch_files(&self) -> SwitchFiles {
        let voters = setup::voters(&self.config).0.into_keys().map(|id| (id, Voter::default()));
        SwitchFiles {
            disk: self.options.disk.clone(),
            dir: self.config.metadata_log_dir.clone(),
            voters: self.config.roles.is_controller().then(|| Voters(voters.collect())),
        }
    }
}
