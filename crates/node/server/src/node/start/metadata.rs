//! Opens the metadata log, as a controller or as an observer.

use cluster_link::MetadataLoader;
use locks::watch;
use model::DirectoryId;
use quorum::{
    ControllerSource, Endpoint, Observer, ObserverOptions, Quorum, QuorumOptions, QuorumStatus, VoterSource,
};

use crate::node::start::NodeStartup;
use crate::node::{StartError, setup};

/// The opened metadata log. Exactly one of `quorum` and `observer` is set.
pub(super) struct MetadataLog {
    pub(super) quorum: Option<Quorum>,
    pub(super) observer: Option<Observer>,
    pub(super) status: watch::Receiver<QuorumStatus>,
}

impl NodeStartup {
    pub(super) async fn open_metadata(&mut self, replay: MetadataLoader) -> Result<MetadataLog, StartError> {
        let threads = self.options.blocking.has_threads();
        if self.config.roles.is_controller() {
            let options = self.quorum_options();
            let quorum = if threads {
                Quorum::spawn_thread(options, replay).await?
            } else {
                Quorum::open(options, replay).await?
            };
            return Ok(MetadataLog { status: quorum.status(), quorum: Some(quorum), observer: None });
        }
        let options = self.observer_options();
        let observer = if threads {
            Observer::spawn_thread(options, replay).await?
        } else {
            Observer::open(options, replay).await?
        };
        Ok(MetadataLog { status: observer.status(), quorum: None, observer: Some(observer) })
    }

    pub(super) fn quorum_options(&mut self) -> QuorumOptions {
        let voters = setup::voters(&self.config);
        let listener = setup::controller_listener(&self.config);
        let advertised = setup::advertised(&self.config.advertised_controllers, &self.addresses);
        let address = advertised.into_iter().find(|it| it.listener == listener);
        QuorumOptions {
            node: self.config.node_id,
            directory: self.metadata_directory(),
            cluster: self.identity.cluster.clone(),
            log_dir: self.config.metadata_log_dir.clone(),
            voters: if voters.0.is_empty() { VoterSource::Formatted } else { VoterSource::Static(voters) },
            bootstrap: self.config.quorum.seeds(),
            listener,
            address: address.map(|it| Endpoint { listener: it.listener, host: it.host, port: it.port }),
            disk: self.options.disk.clone(),
            network: self.to_controllers.clone(),
            clock: self.options.clock.clone(),
            seed: self.rng.u64(..),
            blocking: self.options.blocking.clone(),
            faults: self.faults.clone(),
            tuning: setup::quorum_tuning(&self.config),
        }
    }

    pub(super) fn observer_options(&self) -> ObserverOptions {
        let voters = setup::voters(&self.config);
        ObserverOptions {
            node: self.config.node_id,
            is_anonymous: self.config.quorum.has_separate_controller,
            directory: self.metadata_directory(),
            cluster: self.identity.cluster.clone(),
            log_dir: self.config.metadata_log_dir.clone(),
            controllers: if voters.0.is_empty() {
                ControllerSource::Bootstrap(self.config.quorum.bootstrap_servers.clone())
            } else {
                ControllerSource::Static(voters)
            },
            listener: setup::controller_listener(&self.config),
            disk: self.options.disk.clone(),
            network: self.to_controllers.clone(),
            clock: self.options.clock.clone(),
            blocking: self.options.blocking.clone(),
            faults: self.faults.clone(),
            tuning: setup::quorum_tuning(&self.config),
        }
    }

    pub(super) fn metadata_directory(&self) -> DirectoryId {
        let directories = &self.identity.directories;
        let found = directories.iter().find(|(dir, _)| *dir == self.config.metadata_log_dir);
        found.map(|(_, id)| *id).expect("all_dirs includes metadata_log_dir")
    }
}
