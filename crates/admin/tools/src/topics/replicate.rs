//! `kastle topics replicate NAME...`: changes the replication factor through reassignments.

use std::num::NonZeroUsize;

use clap::Args;
use model::TopicName;
use reassignment::ReassignmentGoal;

use crate::failure::CommandResult;
use crate::{output, reassign};

#[derive(Args)]
pub struct Arguments {
    /// Topics to change.
    #[arg(required = true, value_name = "NAME", value_parser = |name: &str| TopicName::new(name))]
    names: Vec<TopicName>,
    /// New replication factor.
    #[arg(long, short, value_name = "REPLICAS")]
    replication_factor: NonZeroUsize,
    #[command(flatten)]
    options: reassign::ReassignOptions,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let goal = ReassignmentGoal::SetReplicationFactor(arguments.names.clone(), arguments.replication_factor);
    reassign::run(
        &goal,
        &format!("change the replication factor of {}", output::list(&arguments.names)),
        &arguments.options,
    )
}
