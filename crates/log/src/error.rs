//! Why a log cannot do what it was asked.

use std::io;
use std::path::{Path, PathBuf};

use model::{ErrorCode, Offset};

use crate::descriptors::is_exhausted;
use crate::disk::is_full;

/// Why a log cannot do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The disk said no.
    #[error("cannot {doing} {}: {source}", .path.display())]
    Io {
        /// What was tried.
        doing: &'static str,
        /// On which file or directory.
        path: PathBuf,
        /// What the disk said.
        source: io::Error,
    },
    /// An earlier write or sync failed.
    #[error("{} takes no more writes since a write or sync failed; restart the node when its disk is sound", .0.display())]
    Poisoned(PathBuf),
    /// A file is not what it should be.
    #[error("{}: {reason}; the file can be removed if another replica holds the partition", .path.display())]
    Damaged {
        /// Which.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// An offset the log does not have.
    #[error("offset {asked} is outside the log, which goes from {start} to {end}")]
    OutOfRange {
        /// What was asked for.
        asked: Offset,
        /// The first offset.
        start: Offset,
        /// The offset after the last.
        end: Offset,
    },
}

impl LogError {
    /// The code a client sees.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::Io { .. } | Self::Poisoned(_) | Self::Damaged { .. } => ErrorCode::KafkaStorageError,
        }
    }

    /// Whether the disk had no room.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }

    /// Whether no file descriptor was available, which says nothing about the disk.
    pub fn is_exhausted(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_exhausted(source))
    }

    pub(crate) fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { doing, path: path.to_owned(), source }
    }
}
