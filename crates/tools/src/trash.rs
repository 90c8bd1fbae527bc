//! The requests of the trash, and estimates of what a change removes. The web console uses them too.

mod estimate;
mod requests;
mod survey;

pub use crate::trash::estimate::{ConfigTarget, Estimate, Removal, TrashRetention, estimate};
pub use crate::trash::requests::{TrashError, list, purge, restore_records, restore_topic};
