//! Describes, creates, grows and deletes topics, and deletes their records.

mod create;
mod delete;
mod describe;
pub mod logs;
pub mod records;

pub use create::{CreatedTopic, NewPartitions, NewTopic, add_partitions, create};
pub use delete::{PROTECTION_KEY, delete, delete_by_id, is_protected, predict_deletion};
pub use describe::{Topic, await_metadata, describe, is_healthy, leader};
