//! `kastle quotas remove`.

use clap::Args;
use client::quotas::{self, QuotaChange};

use super::EntityArguments;
use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_note};

#[derive(Args)]
pub struct Arguments {
    /// Quota keys to remove. Defaults to all quotas of the entity.
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    #[command(flatten)]
    entity: EntityArguments,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let entity = arguments.entity.required("remove the quotas")?;
    run_with_client(&arguments.target, async |mut cluster| {
        let limits = quotas::limits(&mut cluster, &entity).await?;
        let mut keys: Vec<String> = limits.into_iter().map(|(key, _)| key).collect();
        if !arguments.keys.is_empty() {
            keys.retain(|key| arguments.keys.contains(key));
        }
        if keys.is_empty() {
            let message = "cannot remove the quotas: no matching quota is set; see `kastle quotas list`";
            return Err(Failure::rejected(message));
        }
        for key in arguments.keys.iter().filter(|key| !keys.contains(key)) {
            print_note(format_args!("the quota {key} is not set"));
        }
        let change = arguments.change;
        change.confirm(&format!("Remove the quotas {}?", keys.join(", ")))?;
        let removal = QuotaChange { entity, limits: keys.iter().map(|key| (key.clone(), None)).collect() };
        quotas::alter(&mut cluster, &[removal], change.dry_run, "remove the quotas").await?.single()?;
        change.print_result(&format!("{} {}", change.verb("removed", "would remove"), keys.join(" ")), None)
    })
}
