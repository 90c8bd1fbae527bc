//! `kastle topics replicate NAME...`: more replicas of each partition, or fewer.

use std::num::NonZeroUsize;

use balance::Goal;
use clap::Args;
use model::TopicName;

use crate::failure::Outcome;
use crate::{output, reassign};

#[derive(Args)]
pub struct Arguments {
    /// The topics.
    #[arg(required = true, value_name = "NAME", value_parser = |name: &str| TopicName::new(name))]
    names: Vec<TopicName>,
    /// Replicas that each partition shall have.
    #[arg(long, short, value_name = "REPLICAS")]
    replication_factor: NonZeroUsize,
    #[command(flatten)]
    how: reassign::Options,
}

pub fn run(arguments: &Arguments) -> Outcome {
    let goal = Goal::Replicated(arguments.names.clone(), arguments.replication_factor);
    reassign::run(&goal, &format!("replicate {}", output::list(&arguments.names)), &arguments.how)
}
