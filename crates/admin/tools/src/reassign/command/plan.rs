//! `kastle reassign plan`: prints or saves a plan in the format of Kafka's tool.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use client::reassignments::{self, layout};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_note};
use crate::reassign::command::placement::PlacementArguments;
use crate::reassign::command::targets;
use crate::reassign::print;

#[derive(Args)]
#[command(group = ArgGroup::new("placement").required(true))]
pub struct Arguments {
    #[command(flatten)]
    placement: PlacementArguments,
    /// Write the plan to this file, for `execute --plan`.
    #[arg(long, short = 'o', alias = "output", value_name = "FILE")]
    save: Option<PathBuf>,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    arguments.placement.check()?;
    run_with_client(&arguments.target, async |mut cluster| {
        let ongoing = reassignments::list(&mut cluster).await?;
        let layout = layout::read(&mut cluster).await?;
        let moves = targets::moves(&arguments.placement.targets(&layout, &ongoing)?, &layout, &ongoing)?;
        if let Some(path) = &arguments.save {
            std::fs::write(path, print::plan_file(&moves)).map_err(|error| {
                Failure::rejected(format!(
                    "cannot save the plan to {}: {error}; check the path",
                    path.display()
                ))
            })?;
        }
        print::by_partition(&moves, arguments.target.json)?;
        if let Some(path) = &arguments.save {
            print_note(format_args!(
                "saved the plan; run it with `kastle reassign execute --plan {}`",
                path.display()
            ));
        }
        Ok(())
    })
}
