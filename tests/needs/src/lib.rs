//! Test prerequisites: external programs, Kafka's jars, free ports, and waiting for a condition.
//!
//! A test that needs more than Rust and a C compiler is marked `#[ignore = "needs ..."]` and runs with
//! `--include-ignored`. If a prerequisite is missing then, the test fails with the command that installs it.

pub mod binary;
pub mod classes;
pub mod jars;
pub mod mutation;
pub mod ports;
pub mod wait;

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, bail};

/// Returns an error that describes a missing prerequisite and how to install it.
pub fn missing<T>(problem: &str, install: &str) -> Result<T> {
    bail!("{problem}; to get it: {install}")
}

/// Whether `program` exits successfully with these arguments.
pub fn runs(program: &Path, arguments: &[&str]) -> bool {
    let status = Command::new(program).args(arguments).stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}

/// Requires that `program` exits successfully with these arguments. The error includes `install`.
pub fn program(program: &Path, arguments: &[&str], install: &str) -> Result<()> {
    match runs(program, arguments) {
        true => Ok(()),
        false => missing(&format!("`{} {}` failed", program.display(), arguments.join(" ")), install),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_missing_program_is_an_error_with_its_install_command() {
        let error = super::program("/nonexistent/tool".as_ref(), &["-V"], "apt-get install tool");
        let error = error.expect_err("the program does not exist").to_string();
        assert_eq!(error, "`/nonexistent/tool -V` failed; to get it: apt-get install tool");
    }
}
