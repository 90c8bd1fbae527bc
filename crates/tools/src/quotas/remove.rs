//! `kastle quotas remove`.

use clap::Args;
use wire::messages::alter_client_quotas_request::OpData;
use wire::messages::text;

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
        let mut keys = super::list::quota_keys(&mut cluster, &entity).await?;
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
        let op = |key: &String| OpData::default().with_key(text(key)).with_remove(true);
        super::alter(
            &mut cluster,
            &entity,
            keys.iter().map(op).collect(),
            "remove the quotas",
            change.dry_run,
        )
        .await?;
        change.print_result(&format!("{} {}", change.verb("removed", "would remove"), keys.join(" ")), None)
    })
}
