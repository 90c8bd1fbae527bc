//! Log directory management: identity (`meta.properties`), locking, shutdown markers, headroom, and the directories of logs.

pub mod clean_shutdown;
mod guard;
pub mod headroom;
pub mod identity;
pub mod log_dir;
pub mod probe;
mod running;

pub use guard::DirGuard;
pub use running::RunningMarker;

/// The file in the metadata log directory in which a node saves its time.
pub const CLOCK_FILE: &str = ".kastle_clock";
/// The file in which a broker saves the progress of its scrub.
pub const SCRUB_FILE: &str = ".kastle_scrub";
/// The files that mark a directory of a stopped and of a running broker.
pub const MARKER_FILES: [&str; 2] = [clean_shutdown::MARKER, running::MARKER];
