//! A disk that can be made to fail.
//!
//! ```text
//! inner ext4 ──loop──> image in the outer ext4 ──loop──> image in a directory
//! ```
//!
//! Nodes write to the inner file system, whose block device is a file in the outer one. A failure of the
//! outer file system looks to the inner one like a broken or overcommitted device.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use rustix::fs::{FallocateFlags, fallocate};

/// Large enough for the logs of a short run. The images are sparse.
const INNER_BYTES: u64 = 1 << 30;
const OUTER_BYTES: u64 = INNER_BYTES + (INNER_BYTES >> 2);

/// A disk failure mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFailure {
    /// The file system becomes read-only.
    ReadOnly,
    /// Writes succeed, but fsync fails with `EIO` and loses them.
    Broken,
    /// Like `Broken`, but with `ENOSPC` from the device, as on an overcommitted thin-provisioned volume.
    Overcommitted,
}

impl DiskFailure {
    /// All failure modes.
    pub const ALL: [Self; 3] = [Self::ReadOnly, Self::Broken, Self::Overcommitted];
}

/// The two nested file systems, which are unmounted on drop.
pub struct Disk {
    /// Must be dropped before `outer`.
    inner: Mount,
    outer: Mount,
}

impl Disk {
    /// Creates a disk under `dir`.
    pub fn new(dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir)?;
        let outer = Mount::new(&dir.join("outer.img"), OUTER_BYTES)?;
        let inner = Mount::new(&outer.dir.join("inner.img"), INNER_BYTES)?;
        Ok(Self { inner, outer })
    }

    /// Checks that such disks can be created on this machine, and reports a missing prerequisite otherwise.
    pub fn find() -> Result<()> {
        let dir = tempfile::tempdir()?;
        match Self::new(dir.path()) {
            Ok(_) => Ok(()),
            Err(error) => needs::missing(
                &format!("cannot create a loop device for disk failures ({error:#})"),
                "run as root on Linux, with loop devices and permission to mount (in a container: \
                 --privileged), and apt-get install e2fsprogs mount",
            ),
        }
    }

    /// Returns the mount point for the node's files.
    pub fn dir(&self) -> &Path {
        &self.inner.dir
    }

    /// Makes the disk fail from now on.
    pub fn fail(&self, failure: DiskFailure) -> Result<()> {
        match failure {
            DiskFailure::ReadOnly => self.inner.abort(),
            DiskFailure::Broken => self.outer.abort(),
            DiskFailure::Overcommitted => {
                let filler = File::create(self.outer.dir.join("rest"))?;
                let allocated = fallocate(&filler, FallocateFlags::empty(), 0, OUTER_BYTES);
                ensure!(
                    allocated == Err(rustix::io::Errno::NOSPC),
                    "filling the outer file system did not fail with ENOSPC: {allocated:?}"
                );
                Ok(())
            }
        }
    }
}

/// A mounted file system image.
struct Mount {
    dir: PathBuf,
}

impl Mount {
    fn new(image: &Path, bytes: u64) -> Result<Self> {
        Self::formatted_by(Command::new("mkfs.ext4").args(["-m", "0"]), image, bytes)
    }

    fn formatted_by(mkfs: &mut Command, image: &Path, bytes: u64) -> Result<Self> {
        File::create(image)?.set_len(bytes)?;
        run(mkfs.arg("-q").arg(image))?;
        let dir = image.with_extension("mounted");
        fs::create_dir_all(&dir)?;
        run(Command::new("mount").args(["-o", "loop"]).arg(image).arg(&dir))?;
        Ok(Self { dir })
    }

    /// Aborts the file system as after a fatal error, which makes it read-only.
    fn abort(&self) -> Result<()> {
        run(Command::new("mount").args(["-o", "remount,abort"]).arg(&self.dir))
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Unmount lazily: a process that still has a file open there exits soon.
        if let Err(error) = run(Command::new("umount").arg("--lazy").arg(&self.dir)) {
            eprintln!("cannot unmount {}: {error:#}", self.dir.display());
        }
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}", stderr.trim());
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use ::disk::{Disk, RealDisk};

    use super::{Command, File, INNER_BYTES, Mount, Result};

    #[test]
    #[ignore = "needs root, loop devices, e2fsprogs and xfsprogs"]
    fn a_growing_file_occupies_no_more_than_its_file_system_is_known_to_preallocate() -> Result<()> {
        for (mkfs, factor) in [("mkfs.ext4", 1), ("mkfs.xfs", 2)] {
            let dir = tempfile::tempdir()?;
            let mount =
                Mount::formatted_by(&mut Command::new(mkfs), &dir.path().join("disk.img"), INNER_BYTES)?;
            assert_eq!(RealDisk.preallocates_speculatively(&mount.dir), factor == 2, "{mkfs}");
            let (mut file, free) =
                (File::create(mount.dir.join("segment"))?, RealDisk.free_bytes(&mount.dir)?);
            for mebibytes in 1..=70 {
                file.write_all(&vec![1; 1 << 20])?;
                let used = free.saturating_sub(RealDisk.free_bytes(&mount.dir)?) >> 20;
                assert!(used <= factor * (mebibytes + 1), "{mkfs}: {mebibytes} MiB occupy {used}");
            }
        }
        Ok(())
    }
}
