//! `kastle cluster`: a cluster as a whole.

mod check;
mod problems;
mod tiering;

use clap::Subcommand;

use crate::failure::Outcome;

#[derive(Subcommand)]
pub enum Command {
    /// Ask every node how it is, and say what is wrong.
    Check(check::Arguments),
}

pub fn run(command: Command) -> Outcome {
    match command {
        Command::Check(arguments) => check::run(&arguments),
    }
}
