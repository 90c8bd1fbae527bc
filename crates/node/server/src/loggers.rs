//! Broker loggers, whose levels clients can describe and alter (KIP-412).
//!
//! Like the `tracing` subscriber, loggers belong to the process rather than to a node. The code that installs
//! the subscriber also installs a [`Loggers`] implementation; without one, there are no loggers.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use metadata::ResourceKind;
use model::ErrorCode;

/// The config resource type `BROKER_LOGGER`.
pub const RESOURCE: ResourceKind = ResourceKind(8);

/// The valid levels, in Kafka's order.
pub const LEVELS: [&str; 6] = ["DEBUG", "ERROR", "FATAL", "INFO", "TRACE", "WARN"];

/// The name of the root logger.
pub const ROOT: &str = "root";

/// Access to the log levels of the process.
pub trait Loggers: Send + Sync {
    /// Returns every logger with its level, one of [`LEVELS`] or `OFF`.
    fn levels(&self) -> BTreeMap<String, &'static str>;

    /// Sets a logger's level, or restores its initial one if `level` is `None`.
    fn set(&self, logger: &str, level: Option<&str>);
}

static LOGGERS: OnceLock<Box<dyn Loggers>> = OnceLock::new();

/// Installs the process's loggers. Panics if called twice.
pub fn install(loggers: Box<dyn Loggers>) {
    assert!(LOGGERS.set(loggers).is_ok(), "the loggers are already installed");
}

/// Returns the process's loggers, if installed.
pub fn installed() -> Option<&'static dyn Loggers> {
    LOGGERS.get().map(Box::as_ref)
}

/// An invalid change of a logger's level. The messages are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoggerError {
    /// The logger does not exist.
    #[error("Logger {0} does not exist!")]
    Unknown(String),
    /// The level is invalid.
    #[error("Cannot set the log level of {logger} to {level} as it is not a supported log level. Valid log levels are {}", LEVELS.join(", "))]
    Level {
        /// The logger.
        logger: String,
        /// The requested level.
        level: String,
    },
    /// The root logger has no parent to inherit a level from.
    #[error("Removing the log level of the root logger is not allowed")]
    Root,
}

impl LoggerError {
    /// Returns the error code for the response.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown(_) | Self::Level { .. } => ErrorCode::InvalidConfig,
            Self::Root => ErrorCode::InvalidRequest,
        }
    }
}

/// Validates a change of one logger in `levels`. The level `None` removes its override.
pub fn validate(
    levels: &BTreeMap<String, &'static str>,
    logger: &str,
    level: Option<&str>,
) -> Result<(), LoggerError> {
    match level {
        _ if !levels.contains_key(logger) => Err(LoggerError::Unknown(logger.to_owned())),
        None if logger == ROOT => Err(LoggerError::Root),
        Some(level) if !LEVELS.contains(&level) => {
            Err(LoggerError::Level { logger: logger.to_owned(), level: level.to_owned() })
        }
        _ => Ok(()),
    }
}
