//! What of a partition's log is in the remote store (KIP-405): the manifest, and what follows from it.
//!
//! ```text
//!  manifest.start          manifest.end()
//!  |  in the store         |
//!  +-----------+-----------+
//!                    +-----+--------------------+------+
//!                    | the leader's own log, its end still grows
//!                    +-----+--------------------+------+
//!                          ^ copied next
//! ```
//!
//! One leader writes at a time, and every write has a name of its own, so that what was given up and comes
//! late is never taken for the newest ([`names`]). Consumers read only what the newest manifest names.
//! A missing manifest or an incomplete listing never justifies deleting or hiding records ([`LogStart`], [`Listing`]).
//!
//! Fed with what a log and a store hold; answers with decisions. It touches neither.

mod content;
mod gap;
mod listing;
mod manifest;
pub mod names;
mod plan;
mod rebuild;
mod text;

pub use content::{Aborted, CHUNK_BYTES, Chunk, Content, ContentError};
pub use gap::{Gap, LogStart};
pub use listing::{IncompleteListing, Listing, RECOVER, SENTINEL};
pub use manifest::{Epochs, Manifest, Segment};
pub use plan::{Backlog, Closed, CopyRules, Keep, LocalLog};
pub use rebuild::Recovered;
pub use text::ManifestError;
