//! Background tasks: periodic log maintenance, compaction, tiering, and the handling of full or failed disks.

pub mod cleaner;
pub mod dir_reports;
pub mod disk_space;
mod expiry_hold;
pub mod failed_dirs;
pub mod peer_compression;
pub mod periodic;
pub mod remote;
mod retention_schedule;
mod retention_wait;
pub mod trash;
