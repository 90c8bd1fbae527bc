//! The files in which a node records the switch.
//!
//! ```text
//! preparing: kastle-switch.staged --> switched: initial snapshot, then kastle-switched.json
//! ```
//!
//! A voter stages the initial metadata durably before it reports, so it can complete a committed switch after a crash.
//! The metadata log exists only after the commit, so an aborted switch deletes nothing but the staged file.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use disk::{Disk, read_file, write_atomically};
use metadata::Image;
use model::{LeaderEpoch, Offset, Timestamp};
use quorum::Voters;
use quorum::migration::{InitialQuorumState, write_initial_state};
use zk_mode::{STAGED_FILE, SWITCHED_FILE, Switch, Switched, switch};

use crate::error::ZooKeeperModeError;

/// The size limit of the staged file. A million partitions take about 200 MB.
const STAGED_BYTES_MAX: u64 = 2 << 30;

/// The switch's files in one node's metadata log directory. All methods block on the disk.
#[derive(Clone)]
pub struct SwitchFiles {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// `metadata.log.dir`.
    pub dir: PathBuf,
    /// The voters, if this node is one of them.
    pub voters: Option<Voters>,
}

impl SwitchFiles {
    /// Whether the node has recorded a committed switch.
    pub(crate) fn is_switched(&self) -> Result<bool, ZooKeeperModeError> {
        self.disk.exists(&self.dir.join(SWITCHED_FILE)).map_err(self.failed("read", SWITCHED_FILE))
    }

    /// Fails if the node has a metadata log, which the switch would mix with another history.
    pub(crate) fn check_no_metadata_log(&self) -> Result<(), ZooKeeperModeError> {
        let is_unused = quorum::format::is_unused(self.disk.as_ref(), &self.dir);
        if is_unused.map_err(self.failed("read", "__cluster_metadata-0"))? {
            return Ok(());
        }
        Err(ZooKeeperModeError(format!(
            "{} has a metadata log, but ZooKeeper holds this cluster's metadata; if the log is left from an earlier \
             migration, move __cluster_metadata-0 out of the directory, and otherwise remove {}",
            self.dir.display(),
            config::LIVE_MIGRATION
        )))
    }

    /// Durably stores the initial metadata of an attempt, and returns its digest.
    pub(crate) fn stage(&self, image: &Image, first_offset: i64) -> Result<String, ZooKeeperModeError> {
        let digest = image.digest();
        let bytes = switch::encode_staged(image, digest, first_offset).map_err(ZooKeeperModeError)?;
        let write = || {
            self.remove(STAGED_FILE)?;
            // The metadata has SCRAM keys and passwords.
            let file = self.disk.open_private(&self.dir.join(STAGED_FILE))?;
            file.write_at(&bytes, 0)?;
            file.sync()?;
            self.disk.sync_dir(&self.dir)
        };
        write().map_err(self.failed("write", STAGED_FILE))?;
        Ok(format!("{digest:032x}"))
    }

    /// Removes the staged file of an attempt that is over.
    pub(crate) fn discard_staged(&self) {
        if let Err(error) = self.remove(STAGED_FILE).map_err(self.failed("remove", STAGED_FILE)) {
            tracing::warn!("{error}; it is not needed any more, so remove it by hand");
        }
    }

    /// Records a committed switch. Returns `false` if this node is a voter without the initial metadata, because its
    /// disk was replaced: it then gets the metadata from the other voters.
    pub(crate) fn commit(&self, switch: &Switch) -> Result<bool, ZooKeeperModeError> {
        let is_staged =
            self.disk.exists(&self.dir.join(STAGED_FILE)).map_err(self.failed("read", STAGED_FILE))?;
        if let Some(voters) = self.voters.as_ref().filter(|_| is_staged) {
            self.write_snapshot(switch, voters)?;
        }
        let outcome = Switched { first_offset: switch.first_offset }.to_bytes();
        write_atomically(self.disk.as_ref(), &self.dir.join(SWITCHED_FILE), &outcome)
            .map_err(self.failed("write", SWITCHED_FILE))?;
        self.discard_staged();
        Ok(is_staged || self.voters.is_none())
    }

    fn write_snapshot(&self, switch: &Switch, voters: &Voters) -> Result<(), ZooKeeperModeError> {
        let path = self.dir.join(STAGED_FILE);
        let bytes = read_file(self.disk.as_ref(), &path, STAGED_BYTES_MAX)
            .map_err(self.failed("read", STAGED_FILE))?;
        let image = switch::decode_staged(&bytes, switch.first_offset).map_err(|reason| {
            ZooKeeperModeError(format!(
                "cannot complete the switch from {}: {reason}; if a majority of the voters has switched, remove the \
                 file to get the metadata from them",
                path.display()
            ))
        })?;
        let state = InitialQuorumState {
            epoch: LeaderEpoch::new(0),
            end: Offset::new(switch.first_offset),
            timestamp: Timestamp::new(switch.timestamp),
            voters,
            records: &image.to_records(),
        };
        let written = write_initial_state(self.disk.as_ref(), &self.dir, &state);
        written.map(drop).map_err(|error| ZooKeeperModeError(format!("cannot complete the switch: {error}")))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.dir.join(name);
        if self.disk.exists(&path)? {
            self.disk.remove_file(&path)?;
        }
        Ok(())
    }

    fn failed(&self, action: &'static str, name: &str) -> impl Fn(io::Error) -> ZooKeeperModeError + use<> {
        let path = self.dir.join(name);
        move |error| ZooKeeperModeError(format!("cannot {action} {}: {error}", path.display()))
    }
}
