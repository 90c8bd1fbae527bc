//! Command failures with their exit status, and the functions through which all commands print.
//!
//! Names and error messages from a cluster are untrusted, so printing escapes control characters.

mod client_errors;

use std::fmt;
use std::io::Write;
use std::os::fd::AsFd;
use std::process::ExitCode;

use model::{escape_controls, escape_controls_in_lines};

use crate::log_output::LogOutput;
use crate::progress;

/// The kinds of failure, numbered as the exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The cluster or the operating system rejected the operation.
    Rejected = 1,
    /// The arguments or the configuration are invalid.
    Usage = 2,
    /// The cluster could not be reached.
    Unreachable = 3,
}

/// A command that failed.
#[derive(Debug)]
pub struct Failure {
    /// Determines the exit status.
    pub kind: FailureKind,
    /// The client's error, if it caused the failure.
    pub source: Option<client::Error>,
    message: String,
    /// Lines of advice after the message.
    hints: Vec<String>,
}

/// The result of a command.
pub type CommandResult<T = ()> = Result<T, Failure>;

impl Failure {
    /// The cluster or the operating system rejected the operation.
    pub fn rejected(message: impl Into<String>) -> Self {
        Self::new(FailureKind::Rejected, message.into())
    }

    /// The arguments or the configuration are invalid.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(FailureKind::Usage, message.into())
    }

    /// The cluster could not be reached.
    pub fn unreachable(message: impl Into<String>) -> Self {
        Self::new(FailureKind::Unreachable, message.into())
    }

    fn new(kind: FailureKind, message: String) -> Self {
        Self { kind, source: None, message, hints: Vec::new() }
    }

    /// Adds a line of advice.
    pub fn with_hint(mut self, line: &str) -> Self {
        self.hints.push(line.to_owned());
        self
    }

    /// Whether the cause is a TLS or SASL setting or a missing ACL, rather than an outage.
    pub fn is_security_related(&self) -> bool {
        self.source.as_ref().is_some_and(client::Error::is_security_related)
    }

    /// Escapes the line breaks of a message that may quote a server. Other control characters are always escaped.
    pub(crate) fn single_line(self) -> Self {
        Self { message: escape_controls(&self.message).into_owned(), ..self }
    }

    /// The exit status of the process.
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.kind as u8)
    }

    /// Writes the message to a node's log output, which never blocks, and returns the failure with an empty
    /// message.
    pub fn log_to(self, output: &LogOutput<impl AsFd>) -> Self {
        if let Some(text) = self.printable() {
            output.write_line(text.as_bytes());
        }
        Self::new(self.kind, String::new())
    }

    /// Prints the message on stderr.
    pub fn report(&self) -> ExitCode {
        if let Some(text) = self.printable() {
            let _ = std::io::stderr().write_all(text.as_bytes());
        }
        self.exit_code()
    }

    fn printable(&self) -> Option<String> {
        let text = self.to_string();
        (!text.is_empty()).then(|| format!("{}\n", escape_controls_in_lines(&text)))
    }
}

impl From<node_setup::Error> for Failure {
    fn from(error: node_setup::Error) -> Self {
        match error {
            node_setup::Error::Format(_) => Self::rejected(error.to_string()),
            _ => Self::usage(error.to_string()),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        self.hints.iter().try_for_each(|hint| write!(f, "\n{hint}"))
    }
}

/// Makes `failure` the result of a command that continues after failures, and prints the previous one.
pub fn record_failure(outcome: &mut CommandResult, failure: Failure) {
    if let Err(previous) = std::mem::replace(outcome, Err(failure)) {
        print_note(previous);
    }
}

/// Prints one line on stdout, with control characters and line breaks escaped.
pub fn print_line(text: impl fmt::Display) -> CommandResult {
    print_lines(&escape_controls(&text.to_string()))
}

/// Prints text of several lines on stdout. The caller escapes the line breaks of untrusted parts.
pub fn print_lines(text: &str) -> CommandResult {
    match progress::suspend(|| writeln!(std::io::stdout(), "{}", escape_controls_in_lines(text))) {
        // A closed pipe (`| head`) ends the command without a message.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Err(Failure::rejected("")),
        Err(error) => Err(Failure::rejected(format!("cannot write the output: {error}; is the disk full?"))),
        Ok(()) => Ok(()),
    }
}

/// Prints one line on stderr, escaped as by [`print_line`].
pub fn print_note(text: impl fmt::Display) {
    // A closed stderr cannot be reported anywhere.
    let text = text.to_string();
    let _ = progress::suspend(|| writeln!(std::io::stderr(), "{}", escape_controls(&text)));
}
