//! Prepares a node's start: loads its configuration from a file or from a container's variables, formats its log
//! directories, and opens its key stores.

pub mod config_file;
pub mod container;
mod error;
pub mod features;
pub mod format;
pub mod resources;

pub use error::{Error, Result};
