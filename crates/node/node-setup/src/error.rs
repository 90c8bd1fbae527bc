//! The errors of loading a configuration and of formatting directories.

use config::Problem;

/// The result of a step.
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// The reason why a node cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file, a variable or an argument is unusable.
    #[error("{0}")]
    Invalid(String),
    /// Keys of the configuration are invalid.
    #[error("cannot {action}: the configuration has problems:{}", lines(problems))]
    Config {
        /// The operation that needs the configuration.
        action: String,
        /// One for each key.
        problems: Vec<Problem>,
    },
    /// The directories cannot be formatted. Nothing was changed.
    #[error("cannot format the directories: {0}")]
    Format(String),
}

fn lines(problems: &[Problem]) -> String {
    problems.iter().map(|problem| format!("\n  {problem}")).collect()
}
