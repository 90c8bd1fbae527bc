//! Prepares a node's start: loads its configuration from a file or from a container's variables, and formats its log
//! directories.

pub mod config_file;
pub mod container;
mod error;
pub mod features;
pub mod format;

pub use error::{Error, Result};
