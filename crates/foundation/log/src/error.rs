//! The error type for log operations.

use std::io;
use std::path::{Path, PathBuf};

use disk::descriptors::is_exhausted;
use disk::is_full;
use model::{ErrorCode, Offset};

/// The reason a log operation failed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// An I/O operation failed.
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        /// The operation, as a verb phrase.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// An earlier write or sync failed, so the log rejects writes.
    #[error("{} accepts no more writes after a failed write or fsync; repair the disk and restart the node", .0.display())]
    Poisoned(PathBuf),
    /// A file is corrupt.
    #[error("{}: {reason}; keep the file, and run `kastle doctor` for the repair", .path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// A description of the corruption.
        reason: String,
    },
    /// A read has reached known [damage](crate::integrity::Damage).
    #[error("{}: offsets {} to {} are damaged; run `kastle doctor` for the state of the repair", .path.display(), .offsets.start, .offsets.end.plus(-1))]
    Damaged {
        /// The segment file.
        path: PathBuf,
        /// The damaged range.
        offsets: std::ops::Range<Offset>,
    },
    /// An operation has reached a gap that no manifest explains, and other replicas have not decided yet.
    #[error("{}: the offsets before {end} are missing, and another replica may have them; start all replicas, or reassign the partition without those that cannot return", .path.display())]
    UnexplainedGap {
        /// The directory of the log.
        path: PathBuf,
        /// The offset after the gap.
        end: Offset,
    },
    /// A symbolic link does not lead to the log.
    #[error("{} is a symbolic link that does not lead to the log: {reason}; mount its disk or repair the link, and restart the node", .path.display())]
    BrokenLink {
        /// The link.
        path: PathBuf,
        /// The state of its target.
        reason: String,
    },
    /// The directory of a new log already has files.
    #[error("cannot create a log in {}: it is not empty; restart the node to load it, or move it away", .0.display())]
    Exists(PathBuf),
    /// The directory of a new log would be that of another log.
    #[error(
        "cannot create a log in {}: the file system ignores case, and {existing} exists; move the log directory \
         to a case-sensitive file system and restart the node, or use another name for the new topic",
        path.display()
    )]
    CaseCollision {
        /// The directory of the new log.
        path: PathBuf,
        /// The name of the other directory.
        existing: String,
    },
    /// The offset is outside the log.
    #[error(
        "offset {requested} is out of range: the log start offset is {start} and the log end offset is {end}"
    )]
    OutOfRange {
        /// The requested offset.
        requested: Offset,
        /// The log start offset.
        start: Offset,
        /// The log end offset.
        end: Offset,
    },
}

impl LogError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::Io { .. }
            | Self::Poisoned(_)
            | Self::Corrupt { .. }
            | Self::Damaged { .. }
            | Self::UnexplainedGap { .. }
            | Self::BrokenLink { .. }
            | Self::CaseCollision { .. }
            | Self::Exists(_) => ErrorCode::KafkaStorageError,
        }
    }

    /// Whether the disk is full.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }

    /// Whether the process ran out of file descriptors. The disk may be healthy.
    pub fn is_exhausted(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_exhausted(source))
    }

    /// Whether the operation lacked disk space or file descriptors.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Io { source, .. } if disk::is_temporary(source))
    }

    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, path: path.to_owned(), source }
    }
}
