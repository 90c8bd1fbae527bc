//! What all commands share that move replicas: look at the cluster, plan, show the plan, carry it out.
//!
//! The plan is made by `balance` and is kept nowhere. A command that is broken off leaves the moves that it began to the
//! cluster, which ends them by itself; the same command again plans what is left.

mod carry_out;
pub mod cordon;
pub mod ongoing;
mod progress;
pub mod show;
pub mod survey;

use std::num::NonZeroUsize;

use balance::{Goal, Layout, PlanError, State};
use clap::Args;

use crate::client::{Cluster, Target, converse};
use crate::failure::{Failure, Outcome, note};

/// Partitions that a message names.
const NAMED_MAX: usize = 3;

/// How a plan is dealt with.
#[derive(Args)]
pub struct Options {
    /// Do it. Otherwise it is only shown.
    #[arg(long)]
    execute: bool,
    /// So many partitions are copied at the same time.
    #[arg(long, value_name = "PARTITIONS", default_value = "8")]
    at_once: NonZeroUsize,
    #[command(flatten)]
    target: Target,
}

/// Brings `goal` about, which is to do `deed`, or shows what that takes.
pub fn run(goal: &Goal, deed: &str, options: &Options) -> Outcome {
    converse(&options.target, async |mut cluster| {
        let layout = at_rest(&mut cluster, deed).await?;
        let moves = balance::plan(&layout, goal).map_err(|error| refusal(deed, &error))?;
        show::plan(&layout, &moves, options.target.json)?;
        if !options.execute {
            if !moves.is_empty() {
                note("nothing was changed; --execute does it");
            }
            return check_met(goal, deed, &layout.after(&moves));
        }
        if let Goal::Drained(nodes) = goal {
            for &node in nodes.iter().filter(|node| layout.brokers[node].state == State::Serves) {
                cordon::set(&mut cluster, node).await?;
            }
        }
        carry_out::all(&mut cluster, moves, options.at_once).await?;
        check_met(goal, deed, &survey::layout(&mut cluster).await?)
    })
}

/// A partition that moves shows its old replicas and its new ones: no plan can be made of that.
async fn at_rest(cluster: &mut Cluster, deed: &str) -> Outcome<Layout> {
    match ongoing::list(cluster).await?.first() {
        None => survey::layout(cluster).await,
        Some(first) => Err(Failure::refused(format!(
            "cannot {deed}: {} is being moved; wait until `kastle brokers moves` shows nothing, or add --cancel to that",
            first.partition
        ))),
    }
}

fn refusal(deed: &str, error: &PlanError) -> Failure {
    let advice = match error {
        PlanError::UnknownBroker(_) => "`kastle brokers list` shows what there is",
        PlanError::UnknownTopic(_) => "`kastle topics list` shows what there is",
        PlanError::Down(_) => "start it, or use `kastle brokers drain` if it is gone for good",
        PlanError::TooFewBrokers { .. } => {
            "start or uncordon more brokers, or give the topic fewer replicas with `kastle topics replicate`"
        }
        PlanError::NoRoom { .. } => "add disks or brokers, or shorten the retention of large topics",
    };
    Failure::refused(format!("cannot {deed}: {error}; {advice}"))
}

fn check_met(goal: &Goal, deed: &str, layout: &Layout) -> Outcome {
    let unmet = goal.unmet(layout);
    if unmet.is_empty() {
        return Ok(());
    }
    let named = crate::output::list(unmet.iter().take(NAMED_MAX));
    let more = if unmet.len() > NAMED_MAX {
        format!(" and {} more", unmet.len() - NAMED_MAX)
    } else {
        String::new()
    };
    let why = match unmet.iter().all(|name| layout.partitions[*name].leader.is_none()) {
        true => "cannot be copied without a leader; start a broker that has the records, or delete the topic",
        false => "changed meanwhile; run the command again",
    };
    Err(Failure::refused(format!("cannot {deed} in full: {named}{more} {why}")))
}
