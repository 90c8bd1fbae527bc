//! `kastle schemas delete SUBJECT`. A permanent delete includes the soft delete that the registry requires first.

use clap::Args;
use registry::{SchemaBody, SchemaId, Subject, Version};
use serde_json::json;

use super::versions;
use crate::change::{ChangeArguments, describe_names};
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure};
use crate::output::or_dash;
use crate::registry_client::{RegistryClient, parse_subject, parse_version, subject_path};

#[derive(Args)]
pub struct Arguments {
    /// Subject to delete.
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// Delete only this version: a number, or latest. With --permanent, latest may be a soft-deleted version.
    #[arg(long, value_parser = parse_version)]
    version: Option<String>,
    /// Remove the schemas, so that records with their IDs can no longer be decoded. This cannot be undone.
    #[arg(long, alias = "purge")]
    permanent: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(registry: RegistryClient, arguments: &Arguments) -> CommandResult {
    let Arguments { permanent, change, .. } = *arguments;
    let selected = select(&registry, arguments).await?;
    let subject = Subject::parse(&arguments.subject).to_string();
    // The registry would delete the target of an alias.
    let latest = format!("{}/versions/latest?deleted=true", subject_path(&arguments.subject));
    let target = or_dash(registry.get(&latest, "find the subject").await?.parse::<SchemaBody>()?.subject);
    if target != subject {
        return Err(Failure::rejected(format!(
            "cannot delete {subject}: it is an alias of {target}; name that subject to delete it"
        )));
    }
    let numbers = Vec::from_iter(selected.iter().filter_map(|it| it.version));
    let description = format!(
        "{} of {subject}",
        describe_names("version", &Vec::from_iter(numbers.iter().map(Version::to_string)))
    );
    let action = format!("delete {description}");
    require_unreferenced(&registry, (&arguments.subject, permanent), &selected, &action).await?;
    if permanent {
        let question = format!("Records with these schemas may become unreadable. Permanently {action}?");
        change.require_confirmation(&format!("permanently {action}"), &question)?;
    } else {
        change.confirm(&format!("Delete {description}?"))?;
    }
    let version = arguments.version.as_ref().map(|_| format!("/versions/{}", numbers[0])).unwrap_or_default();
    let path = format!("{}{version}", subject_path(&arguments.subject));
    if !change.dry_run && !selected.iter().all(versions::is_deleted) {
        registry.send("DELETE", &path, None, &action).await?.success()?;
    }
    if !change.dry_run && permanent {
        let action = format!("permanently delete the soft-deleted {description}");
        registry.send("DELETE", &format!("{path}?permanent=true"), None, action).await?.success()?;
    }
    let verb = match permanent {
        true => change.verb("permanently deleted", "would permanently delete"),
        false => change.verb("soft-deleted", "would soft-delete"),
    };
    let json = arguments
        .target
        .json
        .then(|| json!({"subject": subject, "versions": numbers, "permanent": permanent}));
    change.print_result(&format!("{verb} {description}"), json)
}

/// Returns the versions to delete, of which there is at least one.
async fn select(
    registry: &RegistryClient,
    Arguments { subject, version, permanent, .. }: &Arguments,
) -> CommandResult<Vec<SchemaBody>> {
    let is_latest = version.as_deref() == Some("latest");
    let mut numbers = versions::numbers(registry, subject, *permanent || !is_latest).await?;
    let last = numbers.last().copied();
    numbers.retain(|it| {
        version.as_ref().is_none_or(|version| it.to_string() == *version || is_latest && Some(*it) == last)
    });
    let mut selected = versions::read_all(registry, subject, &numbers).await?;
    selected.retain(|it| *permanent || !versions::is_deleted(it));
    let cause = match (numbers.is_empty(), selected.is_empty()) {
        (true, _) => format!("there is no such version; see `kastle schemas list {subject}`"),
        (_, true) => "it is already soft-deleted; add --permanent to remove it".to_owned(),
        _ => return Ok(selected),
    };
    let version = version.as_ref().map(|it| format!(" version {it}")).unwrap_or_default();
    Err(Failure::rejected(format!("cannot delete {subject}{version}: {cause}")))
}

/// Anticipates the registry's own check, so that a dry run fails too.
async fn require_unreferenced(
    registry: &RegistryClient,
    (subject, permanent): (&str, bool),
    selected: &[SchemaBody],
    action: &str,
) -> CommandResult {
    for version in selected {
        let target = format!(
            "{}/versions/{}/referencedby?deleted={permanent}",
            subject_path(subject),
            or_dash(version.version)
        );
        let referrers: Vec<SchemaId> = registry.get(&target, action).await?.parse()?;
        if let Some(id) = referrers.into_iter().find(|id| selected.iter().all(|it| it.id != Some(*id))) {
            // The ID is one of the referrer's context, which the response does not name.
            let lookup = match Subject::parse(subject).context {
                context if context.is_default() => format!("`kastle schemas show --id {id}`"),
                context => format!("`GET /contexts/{context}/schemas/ids/{id}/versions?deleted=true`"),
            };
            return Err(Failure::rejected(format!(
                "cannot {action}: the schema with ID {id} refers to it; see {lookup}, and delete that one first"
            )));
        }
    }
    Ok(())
}
