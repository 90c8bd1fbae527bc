//! `kastle brokers drain NODE...`: brokers give all their replicas to others, and take no new ones.

use balance::Goal;
use clap::Args;
use model::NodeId;

use crate::failure::Outcome;
use crate::{output, reassign};

#[derive(Args)]
pub struct Arguments {
    /// The brokers' node ids. Name all that are to go at once, or replicas move twice.
    #[arg(required = true, value_name = "NODE", value_delimiter = ',')]
    nodes: Vec<i32>,
    #[command(flatten)]
    how: reassign::Options,
}

pub fn run(arguments: &Arguments) -> Outcome {
    let goal = Goal::Drained(arguments.nodes.iter().copied().map(NodeId::new).collect());
    reassign::run(&goal, &format!("drain broker {}", output::list(&arguments.nodes)), &arguments.how)
}
