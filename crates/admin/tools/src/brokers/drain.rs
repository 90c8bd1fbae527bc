//! `kastle brokers drain NODE...`: cordons brokers and reassigns all their replicas to other brokers.

use clap::Args;
use model::NodeId;
use reassignment::ReassignmentGoal;

use crate::failure::CommandResult;
use crate::{output, reassign};

#[derive(Args)]
pub struct Arguments {
    /// Node ids of the brokers. Drain all of them in one command, so that no replica moves twice.
    #[arg(required = true, value_name = "NODE", value_delimiter = ',')]
    nodes: Vec<i32>,
    #[command(flatten)]
    options: reassign::ReassignOptions,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let goal = ReassignmentGoal::Drain(arguments.nodes.iter().copied().map(NodeId::new).collect());
    reassign::run(&goal, &format!("drain broker {}", output::list(&arguments.nodes)), &arguments.options)
}
