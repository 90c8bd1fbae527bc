//! Parses the command line, and prints help and usage errors.
//!
//! Invariant: an error shows no stray value of a command that handles passwords. It may be one, or a piece of one.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Parser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use tools::failure::{Failure, print_note};

use crate::spellings;

/// The commands whose arguments may contain passwords.
const WITH_SECRETS: [&str; 6] = ["configs", "dev", "profile", "start", "storage", "users"];

/// Returns the parsed arguments, or prints help or an error and returns the exit status.
pub fn parse<T: Parser>(arguments: Vec<OsString>) -> Result<T, ExitCode> {
    // A valid command line is never rewritten, so that other spellings cannot change its meaning.
    let (error, arguments) = match T::try_parse_from(&arguments) {
        Ok(parsed) => return Ok(parsed),
        Err(error) if !error.use_stderr() => (error, arguments),
        Err(_) => {
            let rewritten = spellings::rewrite(&T::command(), &arguments);
            match T::try_parse_from(&rewritten) {
                Ok(parsed) => return Ok(parsed),
                Err(error) => (error, rewritten),
            }
        }
    };
    Err(print_usage(error, &arguments))
}

/// Help exits with 0, and a usage error of `storage` with 1, as in Kafka.
fn print_usage(mut error: clap::Error, arguments: &[OsString]) -> ExitCode {
    let has_secrets = arguments.iter().any(|it| WITH_SECRETS.iter().any(|name| it == name));
    let invalid = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    if has_secrets && !invalid.starts_with('-') && error.kind() == ErrorKind::UnknownArgument {
        error.insert(ContextKind::InvalidArg, ContextValue::String("[hidden]".to_owned()));
    }
    let _ = error.print();
    if !error.use_stderr() {
        return ExitCode::SUCCESS;
    }
    if invalid == "--zookeeper" {
        print_note("This command connects to brokers, not to ZooKeeper; use --bootstrap-server.");
    }
    match arguments.get(1).is_some_and(|command| command == "storage") {
        true => Failure::rejected("").exit_code(),
        false => Failure::usage("").exit_code(),
    }
}
