//! Live migration of a cluster in ZooKeeper mode.

mod finish;
mod format;
mod join;
mod machine;
mod status;
mod switch;
mod voters;

pub use finish::{finalize, leave, roll_back};
pub use format::{check_removed_dirs, format};
pub use join::{join, preflight};
pub use machine::image_before_switch;
pub use status::status;
pub use switch::switch;
pub use voters::voters;
