//! `kastle brokers`: what lies on which broker, and how that changes when brokers come and go.

mod drain;
mod list;
mod moves;
mod remove;
mod throttle;
mod uncordon;

use balance::Goal;
use clap::Subcommand;

use crate::failure::Outcome;
use crate::reassign;

#[derive(Subcommand)]
pub enum Command {
    /// Show each broker with its replicas, leaders and bytes.
    List(list::Arguments),
    /// Spread replicas and leaders evenly, over new brokers too.
    Balance(reassign::Options),
    /// Move all replicas off brokers that are to go, or are gone.
    Drain(drain::Arguments),
    /// Let a drained broker take replicas again.
    Uncordon(uncordon::Arguments),
    /// Forget a broker that is drained and stopped.
    Remove(remove::Arguments),
    /// Show the moves that are under way, or cancel them.
    Moves(moves::Arguments),
    /// Bound how fast each broker copies replicas that move to it.
    Throttle(throttle::Arguments),
}

pub fn run(command: Command) -> Outcome {
    match command {
        Command::List(arguments) => list::run(&arguments),
        Command::Balance(arguments) => reassign::run(&Goal::Even, "balance the brokers", &arguments),
        Command::Drain(arguments) => drain::run(&arguments),
        Command::Uncordon(arguments) => uncordon::run(&arguments),
        Command::Remove(arguments) => remove::run(&arguments),
        Command::Moves(arguments) => moves::run(&arguments),
        Command::Throttle(arguments) => throttle::run(&arguments),
    }
}
