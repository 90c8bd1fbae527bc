//! The location of a cluster's znodes: a running ZooKeeper, its files, or an export.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use zookeeper::{ClientOptions, FenceError, ZnodeTree, read_data_dir, read_ensemble};

use crate::step_error::{StepError, StepResult, migration_error};

/// The location of a cluster's znodes.
pub struct ZooKeeperLocation {
    /// `zookeeper.connect`.
    pub connect: String,
    /// The data directory, `zoo.cfg` or export to read instead of connecting to a server.
    pub files: Option<PathBuf>,
    /// The TLS and SASL settings.
    pub options: ClientOptions,
}

impl ZooKeeperLocation {
    /// Reads the cluster's current znodes.
    pub fn read(&self) -> StepResult<ZnodeTree> {
        let Some(path) = &self.files else {
            return on_ensemble(read_ensemble(&self.connect, &self.options));
        };
        if is_export(path).map_err(|error| migration_error(format!("{}: {error}", path.display())))? {
            let file = File::open(path).map_err(migration_error)?;
            return ZnodeTree::read_export(BufReader::new(file))
                .map_err(|error| migration_error(format!("{}: {error}", path.display())));
        }
        let chroot = self.connect.find('/').map_or("", |at| &self.connect[at..]);
        read_data_dir(path, chroot).map_err(migration_error)
    }
}

/// Whether `path` is an export, which has one JSON line per znode. A `zoo.cfg` does not start with a brace.
fn is_export(path: &Path) -> std::io::Result<bool> {
    if path.is_dir() {
        return Ok(false);
    }
    let mut head = String::new();
    // An editor may have added a byte order mark. A file that is not text is not an export.
    let read = File::open(path)?.take(64).read_to_string(&mut head);
    Ok(read.is_ok() && head.trim_start_matches('\u{feff}').trim_start().starts_with('{'))
}

/// Runs a ZooKeeper operation to completion.
pub fn on_ensemble<T, E: Into<FenceError>>(operation: impl Future<Output = Result<T, E>>) -> StepResult<T> {
    let describe = |error: E| match error.into() {
        FenceError::Ensemble(cause) => StepError::ZooKeeperUnreachable(cause.to_string()),
        cause => migration_error(cause),
    };
    super::block_on(async { operation.await.map_err(describe) })
}
