//! Keeps a node that has data but no metadata log from becoming part of a new, empty cluster.
//!
//! That cluster would have the same ID and none of the topics, so its brokers would rename every log to `-stray`.
//!
//! | The metadata log is empty, and | Result |
//! |---|---|
//! | another directory has one | The start is refused. |
//! | a voter has partitions | It opens its quorum only once another controller has had a leader. The first election needs every voter, so none takes place meanwhile. |
//! | a broker has partitions | It stops unless the metadata that it gets has one of their topics. The controllers may have no partitions that would stop them. |
//!
//! The last check also applies to a node with two metadata logs, one of which may be that of such a cluster.
//!
//! A voter whose metadata log was restored from a backup, beside newer partitions, also waits for another controller. A
//! quorum of such logs would lack the later topics, and would issue producer IDs and leader epochs a second time.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use config::Roles;
use disk::Disk;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use log::dirs::log_dir::DirName;
use log::dirs::{RunningMarker, clean_shutdown};
use log::{partition_metadata, trash};
use metadata::Image;
use model::recovery::METADATA_OFFSET_GAP;
use model::{TopicId, is_planted};
use quorum::format::{is_unused, log_dir, log_end, read_voters};
use quorum::{Observer, OpenError, Voters};

use crate::node::start::NodeStartup;
use crate::node::{NodeFailure, StartError, setup};

/// The marker in a metadata log that began empty beside partitions, until it is known to have their topics.
const UNCONFIRMED: &str = "topics-unconfirmed";
/// The pause between two probes of a controller.
const PROBE_BACKOFF: Duration = Duration::from_millis(200);
/// Election timeouts that one probe may take: enough for TLS and SASL between regions.
const PROBE_TIMEOUTS_MAX: u32 = 4;

/// The topics of a broker's logs, of which the metadata must have at least one.
pub(super) struct UnconfirmedTopics {
    disk: Arc<dyn Disk>,
    /// The directory of the metadata log.
    log: PathBuf,
    topics: BTreeSet<TopicId>,
}

impl NodeStartup {
    /// Refuses the start if this node could found a quorum beside its data. Changes no file before that is ruled out.
    pub(super) async fn check_founding(&self) -> Result<Option<UnconfirmedTopics>, StartError> {
        if is_planted!(FoundedBesideLogs) {
            return Ok(None);
        }
        let (disk, dir) = (self.options.disk.as_ref(), &self.config.metadata_log_dir);
        let log = log_dir(dir);
        let io = |source| OpenError::Io { path: log.clone(), source };
        let is_empty = is_unused(disk, dir).map_err(io)?;
        let is_ambiguous = self.check_metadata_location(is_empty)?;
        if !is_empty
            && self.is_metadata_log_outdated()
            && !self.finds_other_controller("an outdated metadata log").await
        {
            return Err(StartError::MetadataOutdated(dir.clone()));
        }
        if !is_empty && !is_ambiguous && !disk.exists(&log.join(UNCONFIRMED)).map_err(io)? {
            return Ok(None);
        }
        let partitions = self.find_partitions();
        if let Some((partition, _)) = partitions.first().filter(|_| is_empty) {
            self.wait_for_existing_quorum(partition).await?;
        }
        // A migration has checked the logs. A broker from ZooKeeper may have only logs of deleted topics.
        if !self.config.roles.is_broker() || trash::is_migrating(disk, &self.config.all_dirs()) {
            return Ok(None);
        }
        if is_empty && !partitions.is_empty() {
            mark_unconfirmed(disk, dir).map_err(io)?;
        }
        let topics = partitions.into_iter().filter_map(|(_, topic)| topic).collect();
        Ok(Some(UnconfirmedTopics { disk: self.options.disk.clone(), log, topics }))
    }

    /// Returns whether another directory has a metadata log too.
    fn check_metadata_location(&self, is_empty: bool) -> Result<bool, StartError> {
        let (disk, configured) = (self.options.disk.as_ref(), &self.config.metadata_log_dir);
        let mut others =
            self.identity.directories.iter().map(|(dir, _)| dir).filter(|dir| *dir != configured);
        match others.find(|dir| is_unused(disk, dir).is_ok_and(|is_unused| !is_unused)) {
            Some(found) if is_empty => {
                return Err(StartError::MetadataElsewhere {
                    found: found.clone(),
                    configured: configured.clone(),
                });
            }
            Some(found) => tracing::warn!(
                used = %configured.display(), ignored = %found.display(),
                "two directories have a metadata log; if the wrong one is used, set metadata.log.dir"
            ),
            None => return Ok(false),
        }
        Ok(true)
    }

    /// Whether the metadata log ends before this broker's last registration, whose offset is its epoch.
    fn is_metadata_log_outdated(&self) -> bool {
        let (disk, config) = (&self.options.disk, &self.config);
        // The epochs of ZooKeeper mode are not offsets.
        if config.roles != Roles::Both || trash::is_migrating(disk.as_ref(), &config.all_dirs()) {
            return false;
        }
        let stopped =
            config.log_dirs.iter().filter_map(|dir| clean_shutdown::read(disk.as_ref(), dir).ok()??.epoch);
        let killed = RunningMarker::new(disk.clone(), config.log_dirs.clone(), self.options.boot.clone());
        let Some(epoch) = stopped.chain(killed.last_epoch()).max() else { return false };
        // A recovery has taken the partitions into account.
        log_end(disk.as_ref(), &config.metadata_log_dir)
            .is_ok_and(|end| end.get() <= epoch.get() && end.get() % METADATA_OFFSET_GAP != 0)
    }

    /// Returns the logs that were ever written, with their topic IDs. Unreadable directories are reported later in the
    /// start.
    fn find_partitions(&self) -> Vec<(PathBuf, Option<TopicId>)> {
        let (disk, mut partitions) = (self.options.disk.as_ref(), Vec::new());
        for (dir, _) in &self.identity.directories {
            let mut entries = disk.list(dir).unwrap_or_default();
            entries.retain(|entry| matches!(DirName::parse(&entry.name), DirName::Current(_)));
            for path in entries.iter().map(|entry| dir.join(&entry.name)) {
                let files = disk.list(&path).unwrap_or_default();
                if files.iter().any(|file| file.name == partition_metadata::FILE_NAME) {
                    let topic = partition_metadata::read(disk, &path, &files).ok().flatten();
                    partitions.push((path, topic));
                }
            }
        }
        partitions
    }

    /// Returns once this node cannot found a quorum: it is not an initial voter, or the quorum exists.
    async fn wait_for_existing_quorum(&self, partition: &Path) -> Result<(), StartError> {
        let (config, voters) = (&self.config, self.initial_voters());
        if !config.roles.is_controller() || !voters.0.contains_key(&config.node_id) {
            return Ok(());
        }
        let advice = if voters.0.len() == 1 {
            "if the cluster has other controllers, format this one with --no-initial-controllers instead of --standalone"
        } else if self.finds_other_controller("no metadata log").await {
            return Ok(());
        } else {
            "no other controller reported one either; if one has it, start that controller first"
        };
        let (partition, dir) = (partition.to_owned(), config.metadata_log_dir.clone());
        Err(StartError::PartitionsWithoutMetadata { partition, dir, advice })
    }

    /// Waits for another controller that has had a leader, because this one has partitions but `problem`.
    async fn finds_other_controller(&self, problem: &str) -> bool {
        let (config, voters) = (&self.config, self.initial_voters());
        tracing::warn!(
            dir = %config.metadata_log_dir.display(),
            "this controller has partitions but {problem}; waiting for another controller that has the cluster's metadata"
        );
        let options = &self.observer_options();
        let others = voters.0.iter().filter(|(id, _)| **id != config.node_id);
        let endpoints = others.filter_map(|(_, voter)| voter.endpoint(&options.listener));
        let mut addresses: BTreeSet<_> = endpoints.map(|it| (it.host.clone(), it.port)).collect();
        addresses.extend(config.quorum.bootstrap_servers.iter().cloned());
        let mut probes = FuturesUnordered::new();
        for (host, port) in addresses {
            probes.push(async move {
                let timeout = options.tuning.election_timeout * PROBE_TIMEOUTS_MAX;
                while tokio::time::timeout(timeout, Observer::finds_quorum(options, &host, port)).await
                    != Ok(true)
                {
                    tokio::time::sleep(PROBE_BACKOFF).await;
                }
            });
        }
        tokio::time::timeout(config.session.registration_timeout, probes.next()).await == Ok(Some(()))
    }

    /// The voters with which an empty metadata log would begin. An unreadable file is reported when the quorum opens.
    fn initial_voters(&self) -> Voters {
        let configured = setup::voters(&self.config);
        if !configured.0.is_empty() {
            return configured;
        }
        read_voters(self.options.disk.as_ref(), &self.config.metadata_log_dir)
            .ok()
            .flatten()
            .unwrap_or_default()
    }
}

impl UnconfirmedTopics {
    /// Checks the first metadata that the broker is about to apply.
    pub(super) fn confirm(&self, image: &Image) -> Result<(), NodeFailure> {
        if !self.topics.is_empty() && self.topics.iter().all(|topic| image.topic_by_id(*topic).is_none()) {
            return Err(NodeFailure(format!(
                "cannot join the cluster: the controllers have none of the topics in this broker's log directories, which are \
                 unchanged. If two directories have a metadata log, set metadata.log.dir to the original one. \
                 If the controllers were formatted again, give them their \
                 metadata logs back or run `kastle quorum recover`, and move {} out of its directory. If the topics were \
                 deleted, move the partitions out of log.dirs",
                self.log.display()
            )));
        }
        match self.disk.remove_file(&self.log.join(UNCONFIRMED)).and_then(|()| self.disk.sync_dir(&self.log))
        {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(dir = %self.log.display(), %error, "cannot remove the {UNCONFIRMED} marker; the next start checks the topics again");
            }
            _ => {}
        }
        Ok(())
    }
}

/// Without the marker, the next start would take the other cluster's records for this node's own metadata log.
fn mark_unconfirmed(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let log = log_dir(dir);
    disk.create_dir_all(&log)?;
    disk::write_atomically(disk, &log.join(UNCONFIRMED), b"")?;
    disk.sync_dir(dir)
}
