//! The environment variables and files of this process, for configurations that refer to them.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Limit on a JAAS file or a config provider's file, so that a path such as `/dev/zero` fails quickly.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The [`config_types::Host`] of this process.
#[derive(Clone, Copy, Debug)]
pub struct LocalHost;

impl config_types::Host for LocalHost {
    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, String> {
        let mut bytes = Vec::new();
        let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        if read.map_err(|error| error.to_string())? as u64 > FILE_BYTES_MAX {
            return Err(format!("the file is larger than {} MiB", FILE_BYTES_MAX >> 20));
        }
        Ok(bytes)
    }

    fn real_path(&self, path: &Path) -> Result<PathBuf, String> {
        path.canonicalize().map_err(|error| error.to_string())
    }
}
