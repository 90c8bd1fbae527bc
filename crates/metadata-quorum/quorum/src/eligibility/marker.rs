//! Marker files that explain why a log is empty or incomplete. They are in the log's directory, so they are
//! lost along with it.

use std::io;
use std::path::Path;

use disk::{Disk, write_atomically};

/// A marker file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MetadataLogMarker {
    /// This voter started without its log and has not fully recovered it.
    CatchingUp,
    /// `storage format --new-cluster`: no voter of this cluster ever had a log.
    NewCluster,
    /// `migrate switch`: the log is this voter's own copy of Kafka's, and was not yet compared with the others.
    Switched,
    /// The files are damaged, and have not been set aside completely.
    Damaged,
    /// This controller has set its damaged log aside, and has not caught up.
    Repairing,
}

impl MetadataLogMarker {
    fn name(self) -> &'static str {
        match self {
            Self::CatchingUp => "catching-up",
            Self::NewCluster => "new-cluster",
            Self::Switched => "switched",
            Self::Damaged => "damaged",
            Self::Repairing => "repairing",
        }
    }

    /// Returns the file content, a note for operators.
    fn text(self) -> &'static str {
        match self {
            Self::CatchingUp => {
                "This voter lacks a part of its metadata log and does not vote until it has it.\n"
            }
            Self::NewCluster => "Formatted as a voter of a new cluster.\n",
            Self::Switched => "Switched from Kafka. The first election needs every voter.\n",
            Self::Damaged => "This metadata log is damaged.\n",
            Self::Repairing => "This metadata log was damaged, and is being replicated again.\n",
        }
    }

    /// Whether the marker exists in the log directory `dir`.
    pub(crate) fn is_set(self, disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
        disk.exists(&dir.join(self.name()))
    }

    /// Durably creates the marker.
    pub(crate) fn set(self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        if self.is_set(disk, dir)? {
            return Ok(());
        }
        write_atomically(disk, &dir.join(self.name()), self.text().as_bytes())
    }

    /// Durably removes the marker.
    pub(crate) fn clear(self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        if !self.is_set(disk, dir)? {
            return Ok(());
        }
        disk.remove_file(&dir.join(self.name()))?;
        disk.sync_dir(dir)
    }
}
