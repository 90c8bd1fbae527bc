//! `kastle container`: runs a node that environment variables configure.

mod health;

use clap::Subcommand;
use node_setup::container;
use rustix::fs::Mode;
use tools::failure::CommandResult;

use crate::{run, start};

#[derive(Subcommand)]
pub enum Command {
    /// Format empty log directories and run the node.
    Start,
    /// Check that the node is serving; for container health checks.
    Health,
}

pub fn run(command: &Command) -> CommandResult {
    let (mut config, bootstrap) = container::load(matches!(command, Command::Start))?;
    match command {
        Command::Health => health::run(&config),
        Command::Start => {
            // A volume is often a directory on a shared host. The systemd unit has the same umask.
            let inherited = rustix::process::umask(Mode::RWXO);
            rustix::process::umask(inherited | Mode::RWXO);
            let warnings = container::prepare(&config, &bootstrap)?;
            config.warnings.extend(warnings);
            run::run(config, |node| in_log_format(start::ready_line(node)))
        }
    }
}

/// A container's log merges stdout and stderr, so with JSON logs a line on stdout must be JSON too.
fn in_log_format(line: String) -> String {
    match std::env::var("KASTLE_LOG_FORMAT").as_deref() {
        Ok("json") => serde_json::json!({"level": "INFO", "message": line}).to_string(),
        _ => line,
    }
}
