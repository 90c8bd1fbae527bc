//! Configuration errors. All problems are reported at once, each with advice.

use std::fmt;

use config_types::Entry;

use crate::redact;

/// One error in a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The key.
    pub key: String,
    /// `FILE:LINE`, or only the file if the key is missing.
    pub location: String,
    /// The value as it was written; `None` if the key is missing or the value is secret.
    pub value: Option<String>,
    /// The cause, with Kafka's message where Kafka has the same check.
    pub cause: String,
    /// The fix.
    pub advice: String,
}

impl Problem {
    /// Creates a problem with an entry. `cause` and `advice` must not contain a secret.
    pub(crate) fn at(entry: &Entry, cause: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            key: entry.key.clone(),
            location: entry.location.to_string(),
            value: redact::shown_value(entry),
            cause: cause.into(),
            advice: advice.into(),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.location, self.key)?;
        if let Some(found) = &self.value {
            write!(f, "={found}")?;
        }
        write!(f, ": {}; {}", self.cause.trim_end_matches('.'), self.advice)
    }
}

/// All problems of a configuration; never empty.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ConfigErrors(pub Vec<Problem>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, problem) in self.0.iter().enumerate() {
            if at > 0 {
                f.write_str("\n")?;
            }
            problem.fmt(f)?;
        }
        Ok(())
    }
}
