//! Tiered storage decisions (KIP-405): the manifest of a partition, and what to upload, retain and delete.
//!
//! ```text
//!  manifest.start          manifest.end()
//!  |  remote segments      |
//!  +-----------+-----------+
//!                    +-----+--------------------+------+
//!                    | the leader's local log          |
//!                    +-----+--------------------+------+
//!                          ^ uploaded next
//! ```
//!
//! Only the leader writes, and every write has a unique name, so a delayed write is never mistaken for the
//! newest one ([`names`]). Consumers read only the segments in the newest manifest. A missing manifest or an
//! incomplete listing never justifies deleting or hiding records ([`LogStart`], [`Listing`]). Neither do equal
//! offsets and epochs, which a restored cluster reuses ([`first_difference`]).
//!
//! This crate does no IO: it takes the state of the local log and of the remote storage, and returns
//! decisions.

mod content;
mod copy;
mod gap;
mod listing;
mod manifest;
pub mod names;
mod plan;
mod rebuild;
mod salvage;
mod segment_index;
mod text;
mod trash;

pub use content::first_difference;
pub use copy::SegmentCopy;
pub use gap::{Gap, LogStart};
pub use listing::{BINDING_PREFIX, IncompleteListing, Listing, RECOVER, SENTINEL};
pub use manifest::{Manifest, RemoteEpochs, RemoteSegment, RemoteTrashEntry, Removal, TrashNote};
pub use plan::{InactiveSegment, LocalLog, RemoteRetention, UploadBacklog, UploadPolicy};
pub use rebuild::RecoveredSegment;
pub use segment_index::{CHUNK_BYTES, ChunkEntry, RemoteAbortedTxn, RemoteSegmentIndex, SegmentIndexError};
pub use text::ManifestError;
pub use trash::{RemoteRestore, TrashExpiry};
