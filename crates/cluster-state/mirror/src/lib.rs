//! The rules of mirroring, which copies another cluster's topics with their offsets.
//!
//! The controller stores the definitions and states, and `mirror-runtime` does the copying. A partition's progress is its
//! own log end offset.
//!
//! Invariant: a mirrored log is a prefix of its source, apart from compaction and deleted offsets, or is reported as failed.

pub mod acls;
pub mod compare;
pub mod defaults;
pub mod iam;
pub mod offsets;
mod options;
pub mod problems;
mod source;
pub mod status;
pub mod topics;

pub use options::{MirrorOptions, OptionError, SYNCED_CONFIGS, option, validate_name};
pub use source::SourceSettings;
