//! The data directory of a development cluster: its layout, its lock, and the check that it is one.
//!
//! A single node uses the directory itself, and several use `node1`, `node2` and so on. A marker with the cluster ID
//! and the number of nodes is written before any of them is formatted, so an interrupted first start can be repeated.
//!
//! Other data is never opened: a different quorum would fork its metadata log, and the default retention could delete
//! its records. For the same reason, the marker lists the retention keys of `--set`, which each later start must set too.
//! A directory that a configured node may have used has unknown settings, so its default retention is unlimited.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use config::NodeConfig;
use disk::RealDisk;
use log::dirs::identity::{META_PROPERTIES, MetaProperties};
use metadata::{Image, MetadataDelta};
use model::ClusterId;
use node_setup::format::{FormatPlan, format, random_id};
use quorum::recovery::MetadataLogCopy;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tempfile::TempDir;
use tools::failure::{CommandResult, Failure};

use super::{dev_error, usage_error};

const MARKER: &str = "kastle-dev.json";
/// The controller port of most configuration files. `kastle dev` uses an ephemeral one.
const USUAL_CONTROLLER_PORT: u16 = 9093;

/// The contents of the marker file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Marker {
    cluster_id: String,
    nodes: u16,
    retention_keys: BTreeSet<String>,
    /// Whether a node with a configuration file may have used the data.
    #[serde(default)]
    has_unknown_settings: bool,
}

/// Records that `kastle start` uses `log_dir`, if `kastle dev` created it.
pub fn mark_configured(log_dir: &Path) -> io::Result<()> {
    for file in log_dir.ancestors().take(2).map(|dir| dir.join(MARKER)) {
        let marker = fs::read(&file).ok().and_then(|bytes| serde_json::from_slice::<Marker>(&bytes).ok());
        if let Some(mut marker) = marker {
            // The earlier limits may be too short for the records of this node.
            marker.retention_keys.retain(|key| key.starts_with("log.clean"));
            Marker { has_unknown_settings: true, ..marker }.write(&file)?;
        }
    }
    Ok(())
}

impl Marker {
    fn write(&self, file: &Path) -> io::Result<()> {
        disk::write_atomically(&RealDisk, file, format!("{}\n", json!(self)).as_bytes())
    }
}

/// The directory of `--data`, or a temporary one that is removed on drop.
pub struct DataDir {
    path: PathBuf,
    nodes: u16,
    _temporary: Option<TempDir>,
}

impl DataDir {
    /// Chooses the directory. Does not create or change `requested`.
    pub fn new(requested: Option<&Path>, nodes: u16) -> CommandResult<Self> {
        let (path, temporary) = match requested {
            Some(path) => (std::path::absolute(path).map_err(dev_error)?, None),
            None => {
                let created = tempfile::Builder::new().prefix("kastle-dev-").tempdir().map_err(|error| {
                    dev_error(format!("cannot create a temporary directory: {error}; use --data DIR"))
                })?;
                (created.path().to_owned(), Some(created))
            }
        };
        // As a value of `log.dirs`, such a path would name other directories.
        if path.to_str().is_none_or(|text| text.contains(',') || text.trim() != text) {
            return Err(usage_error(format!(
                "the path {path:?} has a comma, a trailing space or invalid UTF-8; choose another with --data"
            )));
        }
        Ok(Self { path, nodes, _temporary: temporary })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns a node's log directory. Its name has no hyphen, so that it cannot be mistaken for a partition.
    pub fn of_node(&self, id: u16) -> PathBuf {
        if self.nodes == 1 { self.path.clone() } else { self.path.join(format!("node{id}")) }
    }

    /// Whether a node with a configuration file may have used the data.
    pub fn has_unknown_settings(&self) -> bool {
        let marker = self.read_marker().ok().flatten();
        marker.map_or_else(|| self.path.join(META_PROPERTIES).exists(), |marker| marker.has_unknown_settings)
    }

    /// Formats the unformatted nodes. Other instances are excluded until the returned file is closed.
    pub fn lock_and_format(
        &self,
        configs: &[NodeConfig],
        retention_keys: BTreeSet<String>,
    ) -> CommandResult<File> {
        // A node sets aside a directory in its own that is named like a partition.
        let existing = self.path.ancestors().find_map(|dir| dir.canonicalize().ok()).unwrap_or_default();
        let is_nested = existing.ancestors().any(|dir| dir.join(META_PROPERTIES).exists());
        if is_nested && ![MARKER, META_PROPERTIES].iter().any(|name| self.path.join(name).exists()) {
            return Err(
                self.refuse("is inside the log directory of another node; use a directory beside that one")
            );
        }
        let opened = fs::create_dir_all(&self.path).and_then(|()| File::open(&self.path));
        let lock = opened.map_err(|error| self.unusable(error))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => self.refuse("is in use by another `kastle dev`; stop that process"),
            TryLockError::Error(error) => self.unusable(error),
        })?;
        let marked = self.read_marker()?;
        let (cluster, nodes) = match &marked {
            Some(Marker { has_unknown_settings: true, nodes: 1, .. }) | None => self.identify_unmarked()?,
            Some(marker) => (marker.cluster_id.parse().map_err(|_| self.invalid_marker())?, marker.nodes),
        };
        if nodes != self.nodes {
            return Err(self.refuse(&format!("was created with --nodes {nodes}; use that number")));
        }
        if let Some(key) = marked.iter().flat_map(|it| it.retention_keys.difference(&retention_keys)).next() {
            return Err(self.refuse(&format!(
                "was used with --set {key}, whose default could delete data; set that key again"
            )));
        }
        let has_unknown_settings = self.has_unknown_settings();
        let marker =
            Marker { cluster_id: cluster.as_str().to_owned(), nodes, retention_keys, has_unknown_settings };
        if marked.as_ref() != Some(&marker) {
            marker.write(&self.path.join(MARKER)).map_err(|error| self.unusable(error))?;
        }
        for config in configs {
            format(&RealDisk, &FormatPlan::latest(config, cluster.clone()))?;
        }
        Ok(lock)
    }

    fn read_marker(&self) -> CommandResult<Option<Marker>> {
        let bytes = match fs::read(self.path.join(MARKER)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| self.unusable(error))?,
        };
        serde_json::from_slice(&bytes).map(Some).map_err(|_| self.invalid_marker())
    }

    fn invalid_marker(&self) -> Failure {
        self.refuse(&format!(
            "has a {MARKER} without a valid cluster_id, nodes and retention_keys; repair it"
        ))
    }

    /// Returns the cluster ID and size for a new directory, or for one of version 0.3 or earlier.
    fn identify_unmarked(&self) -> CommandResult<(ClusterId, u16)> {
        if let Some(found) = MetaProperties::read(&RealDisk, &self.path).map_err(dev_error)? {
            if !self.has_development_metadata(&found)? {
                return Err(self.refuse(
                    "belongs to a node that is not a single development node; start it as before, such as with `kastle start`",
                ));
            }
            return Ok((found.cluster, 1));
        }
        for entry in fs::read_dir(&self.path).map_err(|error| self.unusable(error))? {
            let path = entry.map_err(|error| self.unusable(error))?.path();
            if [MARKER, META_PROPERTIES].iter().any(|name| path.join(name).exists()) {
                return Err(
                    self.refuse(&format!("has the data of a node in {}; move that data", path.display()))
                );
            }
            let index =
                path.file_name().and_then(|name| name.to_str()?.rsplit_once('-')?.1.parse::<u32>().ok());
            if index.is_some() && path.is_dir() {
                return Err(
                    self.refuse(&format!("has {}, which may be a partition; move it", path.display()))
                );
            }
        }
        Ok((random_id().into(), self.nodes))
    }

    /// Whether the metadata has exactly this node, with the addresses and directory that `kastle dev` gives it.
    fn has_development_metadata(&self, own: &MetaProperties) -> CommandResult<bool> {
        let log = MetadataLogCopy::read(&RealDisk, &self.path).map_err(dev_error)?.log;
        let mut image = Image::default();
        for (offset, record) in &log.records {
            image.replay(*offset, record, &mut MetadataDelta::default()).map_err(dev_error)?;
        }
        let brokers_match = image.brokers().all(|broker| {
            broker.log_dirs == [own.directory]
                && broker.listeners.iter().all(|it| it.name == "PLAINTEXT" && it.host == "127.0.0.1")
        });
        let controllers_match = image.controllers().all(|controller| {
            controller.id == own.node
                && controller
                    .listeners
                    .iter()
                    .all(|it| it.host == "127.0.0.1" && it.port != USUAL_CONTROLLER_PORT)
        });
        // An empty directory may be a new disk of any node.
        let is_alone = image.brokers().count() == 1 && log.voters.iter().all(|voters| voters.0.len() <= 1);
        Ok(own.node.get() == 1 && is_alone && brokers_match && controllers_match)
    }

    fn unusable(&self, error: io::Error) -> Failure {
        self.refuse(&format!("is unusable: {error}; make it a writable directory"))
    }

    fn refuse(&self, cause: &str) -> Failure {
        dev_error(format!("{} {cause}, or choose another directory with --data", self.path.display()))
    }
}
