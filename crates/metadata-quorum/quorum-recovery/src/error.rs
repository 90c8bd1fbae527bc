//! The reasons that a quorum cannot be recovered.

use std::io;
use std::path::PathBuf;

use log::dirs::identity::IdentityError;
use model::{ClusterId, NodeId};
use quorum::migration::QuorumMigrationError;

/// An error while reading the surviving nodes, or planning or installing the recovered metadata.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The affected path.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A metadata log cannot be read or replaced.
    #[error(transparent)]
    Log(#[from] QuorumMigrationError),
    /// The directories of a node do not belong together, or not to that node.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// No directory of a source has `meta.properties`.
    #[error("{0} has no formatted log directory; mount its disk, or omit it if the disk is lost")]
    Unformatted(String),
    /// An export file is damaged.
    #[error("{path} is not a complete export: {cause}; export the node again, and copy the whole file")]
    Export {
        /// The file.
        path: PathBuf,
        /// The cause.
        cause: String,
    },
    /// A source belongs to another cluster than the new voter.
    #[error(
        "{name} belongs to cluster {found}, but {first} belongs to cluster {expected}; omit the wrong one"
    )]
    OtherCluster {
        /// The source.
        name: String,
        /// Its cluster ID.
        found: ClusterId,
        /// The first source.
        first: String,
        /// The cluster ID of the first source.
        expected: ClusterId,
    },
    /// No source has metadata.
    #[error(
        "no source has a readable metadata log; add the brokers, which have copies of it, or a backup of a \
         metadata log directory. If there is none, see \"Recover without a metadata log\" in docs/operations/controllers.md"
    )]
    NoMetadata,
    /// The source that the operator chose has no metadata.
    #[error("{0} has no readable metadata log; choose another source with --log-from")]
    EmptyChoice(String),
    /// No copy has the committed records of all others.
    #[error(
        "the metadata logs have different histories, probably because a controller was formatted again or the quorum \
         was recovered twice: {0}. Choose the right one with --log-from"
    )]
    Conflict(String),
    /// The chosen log is invalid.
    #[error("the metadata log of {name} cannot be replayed: {cause}; choose another source with --log-from")]
    Replay {
        /// The source.
        name: String,
        /// The cause.
        cause: String,
    },
    /// Some brokers were neither compared nor declared lost.
    #[error(
        "the partition logs of these brokers were not compared: {ids}. They may have newer metadata and records. \
         Stop them and add them as sources (from other machines, with --export), or add `--lost {ids}` if their \
         disks are lost",
        ids = .0.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
    )]
    NotCompared(Vec<NodeId>),
    /// An offset or an epoch is too close to its limit.
    #[error("{0} is too high to continue after; omit the source that has it, which is probably damaged")]
    Overflow(String),
}

impl RecoveryError {
    pub(crate) fn io(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { path, source }
    }
}
