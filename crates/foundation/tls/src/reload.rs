//! Automatic reloading of TLS state when certificate files change on a running node.
//!
//! The files are checked when the state is used. If a reload fails, the previous state stays in use.

use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use config_types::TlsConfig;
use locks::Mutex;

use crate::{TlsError, revocation};

/// The minimum interval between checks of the files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A file with its modification time and size, or `None` if its metadata cannot be read.
type FileStamp = (PathBuf, Option<(SystemTime, u64)>);

/// A value built from certificate files, and rebuilt when they change.
pub(crate) struct Reloadable<T> {
    build: BuildFn<T>,
    state: Mutex<ReloadState<T>>,
}

type BuildFn<T> = fn(&TlsConfig) -> Result<T, TlsError>;

struct ReloadState<T> {
    config: TlsConfig,
    value: Arc<T>,
    stamps: Vec<FileStamp>,
    last_checked: Instant,
}

impl<T> Reloadable<T> {
    pub(crate) fn new(config: &TlsConfig, build: BuildFn<T>) -> Result<Self, TlsError> {
        // Take the stamps first, so that a change during the build triggers a reload.
        let stamps = stamps(config);
        let value = Arc::new(build(config)?);
        let state = ReloadState { config: config.clone(), value, stamps, last_checked: Instant::now() };
        Ok(Self { build, state: Mutex::new(state) })
    }

    /// Switches to the settings `to`, and returns whether they differ. On an error the old settings stay.
    pub(crate) fn change(&self, to: &TlsConfig) -> Result<bool, TlsError> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        // Revocation lists are not a dynamic config.
        let config = TlsConfig { crl: state.config.crl.clone(), ..to.clone() };
        if config == state.config {
            return Ok(false);
        }
        let stamps = stamps(&config);
        state.value = Arc::new((self.build)(&config)?);
        (state.config, state.stamps) = (config, stamps);
        Ok(true)
    }

    /// Returns the latest value that was built successfully, after reloading it if a file has changed.
    pub(crate) fn get(&self) -> Arc<T> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.last_checked.elapsed() >= CHECK_INTERVAL {
            state.last_checked = Instant::now();
            let stamps = stamps(&state.config);
            if stamps != state.stamps {
                state.stamps = stamps;
                match (self.build)(&state.config) {
                    Ok(value) => {
                        state.value = Arc::new(value);
                        let files: Vec<_> = files(&state.config).collect();
                        tracing::info!(?files, "reloaded the TLS certificates");
                    }
                    Err(error) => {
                        tracing::error!(%error, "cannot reload the TLS certificates; the previous ones stay in use")
                    }
                }
            }
        }
        state.value.clone()
    }
}

fn files(config: &TlsConfig) -> impl Iterator<Item = PathBuf> {
    let stores = [&config.keystore, &config.truststore].into_iter().flatten();
    let lists = config.crl.iter().flat_map(|location| revocation::files(location));
    stores.filter_map(|store| store.location.clone()).chain(lists)
}

fn stamps(config: &TlsConfig) -> Vec<FileStamp> {
    let stamp = |file: PathBuf| {
        let metadata = std::fs::metadata(&file).ok();
        let stamp = metadata.and_then(|metadata| Some((metadata.modified().ok()?, metadata.len())));
        (file, stamp)
    };
    files(config).map(stamp).collect()
}
