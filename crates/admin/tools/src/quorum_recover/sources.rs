//! Locks and reads the sources of a quorum recovery: properties files, log directories and exports.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use config::NodeConfig;
use disk::{DirLock, Disk, RealDisk};
use log::dirs::identity::{LOCK, META_PROPERTIES};
use model::{METADATA_TOPIC, NodeId};
use node_setup::config_file;
use quorum::recovery::log_dir;
use quorum_recovery::{NodeDirs, Survivor, export};

use super::{ACTION, rejected, usage};
use crate::failure::CommandResult;
use crate::progress::Progress;

/// Larger than any properties file. A segment or an archive that was passed by mistake is not parsed as one.
const PROPERTIES_BYTES_MAX: u64 = 1 << 20;

/// The surviving nodes, in the order of the command line.
#[derive(Default)]
pub(super) struct Sources {
    pub(super) survivors: Vec<Survivor>,
    /// The metadata log directories that get the recovered log, each with its node.
    pub(super) targets: Vec<(NodeId, PathBuf)>,
    /// By canonical path, because two sources may name one directory.
    locks: BTreeMap<PathBuf, Box<dyn DirLock>>,
}

impl Sources {
    /// Reads the node of `config` and then `others`. `will_write` is false if all of them are only read.
    pub(super) fn read(
        file: &Path,
        config: &NodeConfig,
        others: &[PathBuf],
        will_write: bool,
    ) -> CommandResult<Self> {
        let mut sources = Self::default();
        sources.add_node(file, config, will_write)?;
        for path in others {
            let found = path.metadata().map_err(|error| usage(format!("{}: {error}", path.display())))?;
            if found.is_dir() {
                sources.add_directory(path)?;
            } else if export::is_export(&RealDisk, path) {
                sources.survivors.push(export::read(&RealDisk, path).map_err(rejected)?);
            } else if may_be_properties(path) {
                sources.add_node(path, &config_file::load(path, &[], ACTION)?, will_write)?;
            } else {
                let path = path.display();
                return Err(usage(format!(
                    "{path} is not a properties file, a log directory or a file from --export"
                )));
            }
        }
        Ok(sources)
    }

    fn add_node(&mut self, file: &Path, config: &NodeConfig, will_write: bool) -> CommandResult {
        let (name, metadata_dir) = (file.display().to_string(), config.metadata_log_dir.clone());
        let dirs = NodeDirs { name, node: Some(config.node_id), metadata_dir, dirs: config.all_dirs() };
        let is_formatted = self.add(&dirs, will_write)?.metadata_directory.is_some();
        let is_listed = self
            .targets
            .iter()
            .any(|(_, dir)| dir.canonicalize().ok() == dirs.metadata_dir.canonicalize().ok());
        if is_formatted && !is_listed {
            self.targets.push((config.node_id, dirs.metadata_dir));
        }
        Ok(())
    }

    fn add_directory(&mut self, path: &Path) -> CommandResult {
        let parent = path.parent().filter(|parent| log_dir(parent) == path);
        let dir = parent.map_or(path.to_owned(), |parent| Path::new(".").join(parent));
        if !dir.join(META_PROPERTIES).exists() {
            return Err(rejected(format!(
                "{} has no {META_PROPERTIES}, so its cluster is unknown; pass a whole log directory, or copy that file \
                 beside {METADATA_TOPIC}-0",
                dir.display()
            )));
        }
        let name = path.display().to_string();
        self.add(&NodeDirs { name, node: None, metadata_dir: dir.clone(), dirs: vec![dir] }, false).map(drop)
    }

    fn add(&mut self, source: &NodeDirs, will_write: bool) -> CommandResult<&Survivor> {
        for dir in &source.dirs {
            self.lock(dir, will_write && *dir == source.metadata_dir)?;
        }
        let entries = source.dirs.iter().flat_map(|dir| RealDisk.list(dir).unwrap_or_default());
        let progress = Progress::items(
            &format!("reading {}", source.name),
            entries.filter(|it| it.is_dir).count() as u64,
        );
        self.survivors.push(Survivor::read(&RealDisk, source, &|| progress.advance(1)).map_err(rejected)?);
        Ok(self.survivors.last().expect("it was just added"))
    }

    /// Locks a directory as a node does. One that is only read may be a read-only copy, and gets no new lock file.
    fn lock(&mut self, dir: &Path, will_write: bool) -> CommandResult {
        let (Ok(canonical), file) = (dir.canonicalize(), dir.join(LOCK)) else { return Ok(()) };
        let is_needed = file.exists() || will_write && dir.join(META_PROPERTIES).exists();
        if !is_needed || self.locks.contains_key(&canonical) {
            return Ok(());
        }
        match RealDisk.lock(&file) {
            Ok(lock) => drop(self.locks.insert(canonical, lock)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let dir = dir.display();
                return Err(rejected(format!(
                    "{dir} is in use by another process; stop every node of the cluster first"
                )));
            }
            Err(error) if will_write || error.kind() == io::ErrorKind::PermissionDenied => {
                let file = file.display();
                return Err(rejected(format!(
                    "cannot lock {file}: {error}; run the command as the user that runs the node"
                )));
            }
            Err(_) => {}
        }
        Ok(())
    }
}

/// Whether `path` is a small text file, or cannot be read, which loading it then reports.
fn may_be_properties(path: &Path) -> bool {
    match disk::read_file(&RealDisk, path, PROPERTIES_BYTES_MAX) {
        Ok(content) => !content.is_empty() && !content.contains(&0),
        Err(error) => error.kind() != io::ErrorKind::InvalidData,
    }
}

/// Gives the files that root created in the metadata log directory `dir` to the owner of its `meta.properties`. The
/// node could not open them otherwise.
pub(super) fn restore_owner(dir: &Path) -> io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let owner = dir.join(META_PROPERTIES).metadata()?;
    let names = RealDisk.list(dir)?.into_iter().map(|entry| entry.name);
    let is_ours = |name: &String| name == LOCK || name.starts_with(METADATA_TOPIC);
    let mut pending: Vec<PathBuf> = names.filter(is_ours).map(|name| dir.join(name)).collect();
    while let Some(path) = pending.pop() {
        let found = path.symlink_metadata()?;
        if found.uid() == 0 && owner.uid() != 0 {
            lchown(&path, Some(owner.uid()), Some(owner.gid()))?;
        }
        // Of links, only that of the log itself is followed.
        if found.is_dir() || path == log_dir(dir) {
            pending.extend(RealDisk.list(&path)?.iter().map(|entry| path.join(&entry.name)));
        }
    }
    Ok(())
}
