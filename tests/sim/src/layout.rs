//! The directories in a node's configuration. Each stands for one disk of its machine.

use std::path::PathBuf;

/// The directory that has the metadata log on every machine, and by default the partition logs too.
pub const DATA_DIR: &str = "/data";
/// The start of the name of the trash in each log directory.
pub const TRASH_DIR: &str = "__kastle_trash";

/// The configured directories of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskLayout {
    /// `log.dirs`.
    pub log_dirs: Vec<String>,
    /// `metadata.log.dir`.
    pub metadata_dir: Option<String>,
}

impl Default for DiskLayout {
    fn default() -> Self {
        Self { log_dirs: vec![DATA_DIR.to_owned()], metadata_dir: None }
    }
}

impl DiskLayout {
    /// Chooses up to three disks, of which one may have only the metadata log.
    pub fn random(rng: &mut fastrand::Rng) -> Self {
        let (log_dirs, metadata_dir): (&[&str], _) = match rng.u8(..4) {
            0 => (&[DATA_DIR], None),
            1 => (&["/first", "/second"], Some(DATA_DIR.to_owned())),
            _ => (&[DATA_DIR, "/second"], None),
        };
        Self { log_dirs: log_dirs.iter().copied().map(str::to_owned).collect(), metadata_dir }
    }

    /// Returns the directory in which the node looks for the metadata log.
    pub fn metadata_dir(&self) -> &str {
        self.metadata_dir.as_ref().unwrap_or(&self.log_dirs[0])
    }

    /// Returns all directories, that of the metadata log first.
    pub fn all_dirs(&self) -> Vec<PathBuf> {
        let others = self.log_dirs.iter().map(String::as_str).filter(|dir| *dir != self.metadata_dir());
        [self.metadata_dir()].into_iter().chain(others).map(PathBuf::from).collect()
    }

    /// Returns the lines of the node's configuration.
    pub fn properties(&self) -> String {
        let metadata_dir = self.metadata_dir.as_ref().map(|dir| format!("metadata.log.dir={dir}\n"));
        format!("log.dirs={}\n{}", self.log_dirs.join(","), metadata_dir.unwrap_or_default())
    }
}
