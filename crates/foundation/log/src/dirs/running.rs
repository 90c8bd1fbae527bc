//! The running marker, `.kastle_running`, which distinguishes a process crash from a power loss.
//!
//! Without a clean shutdown marker, Kafka assumes that acknowledged records were lost (KIP-966), because the
//! machine may have lost power. It can then lose records if all replicas were killed and only one of them
//! lost power. But a killed process loses nothing while the machine keeps running, since all its writes are
//! in the page cache.
//!
//! The marker in each log directory contains the broker epoch and the machine's boot id. If a broker finds it
//! under the same boot id, it reports its previous epoch as after a clean shutdown and stays in the ISR. A
//! cluster whose processes were all killed thus restarts with all replicas in sync. The marker is never
//! synced, because it is meaningless after a power loss.
//!
//! A backup of a running broker has the same marker, but lacks the later records. So the marker also contains its own
//! file ID, which a copy does not have.
//!
//! Its last line shows that the broker maintains manifests. Release 0.4 ignores that line, and drops it when it registers.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use disk::{Disk, OpenMode, read_file};
use model::{BrokerEpoch, Timestamp};

/// The file name of the marker.
pub(super) const MARKER: &str = ".kastle_running";
const MANIFESTS_LINE: &str = "manifests\n";
/// The marker has three short lines.
const BYTES_MAX: u64 = 4 << 10;

/// The running markers in a node's log directories.
#[derive(Clone)]
pub struct RunningMarker {
    disk: Arc<dyn Disk>,
    dirs: Vec<PathBuf>,
    /// The machine's boot id, if available.
    boot_id: Option<String>,
    /// Set after a disk failure. No marker is written afterwards, even for a new broker epoch.
    is_disabled: Arc<AtomicBool>,
}

impl RunningMarker {
    /// Creates the markers for `dirs` on a machine with the given boot id.
    pub fn new(disk: Arc<dyn Disk>, dirs: Vec<PathBuf>, boot_id: Option<String>) -> Self {
        Self { disk, dirs, boot_id, is_disabled: Arc::default() }
    }

    /// Returns the broker epoch of the previous run, if the machine has not rebooted since and every
    /// directory has that run's marker. A copied marker yields a lower epoch, which tells the controller that the
    /// logs are from a backup.
    pub fn last_epoch(&self) -> Option<BrokerEpoch> {
        let mut epochs = self.dirs.iter().map(|dir| {
            let path = dir.join(MARKER);
            let text = read_file(self.disk.as_ref(), &path, BYTES_MAX).ok()?;
            let text = text.strip_suffix(MANIFESTS_LINE.as_bytes()).unwrap_or(&text);
            let mut lines = std::str::from_utf8(text).ok()?.strip_suffix('\n')?.lines();
            let (epoch, boot_id) = lines.next()?.split_once(' ')?;
            let epoch = BrokerEpoch::from_wire(epoch.parse().ok()?)?;
            match lines.next().zip(self.disk.file_id(&path)) {
                Some((written, actual)) if written.parse() != Ok(actual) => {
                    BrokerEpoch::from_wire(epoch.get() - 1)
                }
                _ => (self.boot_id.as_deref() == Some(boot_id)).then_some(epoch),
            }
        });
        let first = epochs.next()??;
        epochs.all(|epoch| epoch == Some(first)).then_some(first)
    }

    /// Writes the marker to every directory. A failure is only logged: without a marker, the next start
    /// assumes data loss, which is safe.
    pub fn write_all(&self, epoch: BrokerEpoch) {
        let Some(boot_id) = self.boot_id.as_ref().filter(|_| !self.is_disabled.load(Ordering::Relaxed))
        else {
            return;
        };
        for dir in &self.dirs {
            if let Err(error) = self.write(&dir.join(MARKER), epoch, boot_id) {
                tracing::warn!(dir = %dir.display(), %error, "cannot write the running marker; a crash will be treated as a possible data loss");
            }
        }
    }

    /// Updates the modification time of the marker in `dir`, so that a restore that skips unchanged files replaces it.
    pub fn touch(disk: &dyn Disk, dir: &Path, now: Timestamp) {
        let path = dir.join(MARKER);
        if disk.file_id(&path).is_some()
            && let Err(error) = disk.open(&path, OpenMode::Read).and_then(|file| file.set_modified(now))
        {
            tracing::debug!(dir = %dir.display(), %error, "cannot update the running marker");
        }
    }

    /// Whether an earlier release wrote the marker in `dir`.
    pub(crate) fn is_foreign(disk: &dyn Disk, dir: &Path) -> bool {
        read_file(disk, &dir.join(MARKER), BYTES_MAX)
            .is_ok_and(|it| it.ends_with(b"\n") && !it.ends_with(MANIFESTS_LINE.as_bytes()))
    }

    /// Notes in a foreign marker that the stale manifests of `dir` were discarded.
    pub(crate) fn adopt(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let file = disk.open(&dir.join(MARKER), OpenMode::WriteExisting)?;
        file.write_at(MANIFESTS_LINE.as_bytes(), file.len()?)
    }

    /// Removes the markers for the rest of this run, because a disk failed and written data may be lost.
    pub fn disable(&self) {
        self.is_disabled.store(true, Ordering::Relaxed);
        self.remove();
    }

    /// Removes the markers until the broker gets a new epoch.
    pub fn remove(&self) {
        for path in self.dirs.iter().map(|dir| dir.join(MARKER)) {
            match self.disk.remove_file(&path) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => tracing::error!(
                    file = %path.display(), %error,
                    "cannot remove the running marker after a disk failure; remove it before the next \
                     start, or reboot the machine"
                ),
            }
        }
    }

    fn write(&self, path: &Path, epoch: BrokerEpoch, boot_id: &str) -> io::Result<()> {
        let file = self.disk.open(path, OpenMode::ReadWrite)?;
        file.truncate(0)?;
        let file_id = self.disk.file_id(path).map(|id| format!("\n{id}")).unwrap_or_default();
        file.write_at(format!("{epoch} {boot_id}{file_id}\n{MANIFESTS_LINE}").as_bytes(), 0)
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};
    use std::sync::Arc;

    use model::{BrokerEpoch, Timestamp};

    use super::{MARKER, RunningMarker};
    use disk::Disk;
    use disk::{Corruption, Crash, MemDisk, RealDisk};

    fn marker(disk: &MemDisk, boot_id: Option<&str>) -> RunningMarker {
        let dirs = ["/a", "/b"].map(PathBuf::from).to_vec();
        RunningMarker::new(Arc::new(disk.clone()), dirs, boot_id.map(str::to_owned))
    }

    fn disk() -> MemDisk {
        let disk = MemDisk::new();
        for dir in ["/a", "/b"] {
            disk.create_dir_all(Path::new(dir)).expect("a new directory");
        }
        disk.sync_dir(Path::new("/")).expect("no fault");
        disk
    }

    #[test]
    fn marker_is_valid_only_under_the_same_boot_id() {
        let disk = disk();
        assert_eq!(marker(&disk, Some("boot-1")).last_epoch(), None);
        marker(&disk, Some("boot-1")).write_all(BrokerEpoch::new(17));
        disk.crash(Crash::Process);
        assert_eq!(marker(&disk, Some("boot-1")).last_epoch(), Some(BrokerEpoch::new(17)));
        assert_eq!(marker(&disk, Some("boot-2")).last_epoch(), None);
        assert_eq!(marker(&disk, None).last_epoch(), None);
        disk.crash(Crash::Power);
        assert_eq!(marker(&disk, Some("boot-1")).last_epoch(), None, "the marker is never synced");
    }

    #[test]
    fn corrupt_marker_never_yields_a_wrong_epoch() {
        let disk = disk();
        marker(&disk, Some("boot-1")).write_all(BrokerEpoch::new(1_234));
        for (path, len) in disk.files() {
            for corruption in Corruption::all(len) {
                let corrupted = disk.deep_copy();
                corruption.apply(&corrupted, &path);
                let epoch = marker(&corrupted, Some("boot-1")).last_epoch();
                assert!(
                    epoch.is_none_or(|epoch| epoch == BrokerEpoch::new(1_234)),
                    "{corruption:?}: {epoch:?}"
                );
            }
        }
    }

    #[test]
    fn restored_marker_yields_an_earlier_epoch() {
        let dir = tempfile::tempdir().expect("a directory");
        let marker = |boot: &str| {
            RunningMarker::new(Arc::new(RealDisk), vec![dir.path().to_owned()], Some(boot.to_owned()))
        };
        let (path, copy) = (dir.path().join(MARKER), dir.path().join("copy"));
        marker("boot").write_all(BrokerEpoch::new(17));
        RunningMarker::touch(&RealDisk, dir.path(), Timestamp::new(5_000));
        assert_eq!(RealDisk.modified(&path).expect("it exists"), Timestamp::new(5_000));
        assert_eq!(marker("boot").last_epoch(), Some(BrokerEpoch::new(17)));
        std::fs::copy(&path, &copy).and_then(|_| std::fs::rename(&copy, &path)).expect("no fault");
        assert_eq!(["boot", "later"].map(|boot| marker(boot).last_epoch()), [Some(BrokerEpoch::new(16)); 2]);
        std::fs::write(&path, "17 boot\n").expect("no fault");
        assert_eq!(
            marker("boot").last_epoch(),
            Some(BrokerEpoch::new(17)),
            "earlier releases wrote no file ID"
        );
    }

    #[test]
    fn one_missing_marker_invalidates_all() {
        let disk = disk();
        marker(&disk, Some("boot")).write_all(BrokerEpoch::new(3));
        disk.remove_file(Path::new("/b/.kastle_running")).expect("it exists");
        assert_eq!(marker(&disk, Some("boot")).last_epoch(), None);
    }

    #[test]
    fn removed_markers_yield_no_epoch() {
        let disk = disk();
        let marker = marker(&disk, Some("boot"));
        marker.write_all(BrokerEpoch::new(3));
        marker.remove();
        marker.remove();
        assert_eq!(marker.last_epoch(), None);
        marker.clone().disable();
        marker.write_all(BrokerEpoch::new(4));
        assert_eq!(marker.last_epoch(), None, "a disk failed");
    }
}
