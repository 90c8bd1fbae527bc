//! Results of the checks that run before a cluster is migrated.

use std::fmt;

/// The number of names listed in a finding; the rest are only counted.
const NAMES_MAX: usize = 5;

/// The effect of a finding on the migration. The `Display` strings appear in `--json` output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The cluster cannot be migrated until this is fixed.
    Blocker,
    /// The cluster can be migrated, but something will differ afterwards.
    Warning,
    /// No action is needed.
    Info,
}

/// One problem or notable fact about a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    /// The affected resource, such as `topic orders` or `user alice`.
    pub subject: String,
    /// A description of the problem or fact.
    pub description: String,
    /// The recommended action; empty if none is needed.
    pub remedy: String,
}

impl Finding {
    /// Creates a finding that blocks the migration.
    pub fn blocker(
        subject: impl Into<String>,
        description: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            severity: Severity::Blocker,
            subject: subject.into(),
            description: description.into(),
            remedy: remedy.into(),
        }
    }

    /// Creates a warning.
    pub fn warning(
        subject: impl Into<String>,
        description: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self { severity: Severity::Warning, ..Self::blocker(subject, description, remedy) }
    }

    /// Creates an informational finding.
    pub fn info(subject: impl Into<String>, description: impl Into<String>) -> Self {
        Self { severity: Severity::Info, ..Self::blocker(subject, description, "") }
    }
}

/// Lists the first few names and counts the rest.
pub fn summarize(names: &[String]) -> String {
    let first = names.iter().take(NAMES_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Blocker => "error",
            Self::Warning => "warning",
            Self::Info => "info",
        })
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.subject, self.description)?;
        if self.remedy.is_empty() { Ok(()) } else { write!(f, "; {}", self.remedy) }
    }
}
