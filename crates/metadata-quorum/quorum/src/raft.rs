//! The openraft integration: type configuration, async runtime and settings.

pub(crate) mod config;
pub(crate) mod runtime;
pub(crate) mod types;
mod watch;
