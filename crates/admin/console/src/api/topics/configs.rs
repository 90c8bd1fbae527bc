//! Describes and changes the configs of a topic.
//!
//! Changes are incremental: a config that the request does not name keeps its value. A change that can delete
//! records is applied only if the request confirms it.

use std::collections::BTreeMap;

use auth::Operation;
use axum::Json;
use axum::extract::Query;
use axum::http::StatusCode;
use client::Destination;
use client::configs::{self, DescribeOptions, EntityType, TOPIC_SOURCE, can_delete_records, change};
use client::topics::PROTECTION_KEY;
use client::trash::{ConfigTarget, Removal, is_estimated};
use config::describe::ConfigEntry;
use config::{Kind, Layers, Overrides, Scope, Source, Valid};
use serde::{Deserialize, Serialize};
use wire::messages::describe_configs_response::DescribeConfigsResourceResult;

use crate::api::topics::errors::topic_error;
use crate::api::topics::metadata::{TopicQuery, check_id, find_topic};
use crate::api::topics::removal::RemovalEstimate;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::policy::Capability;

/// The new value of each key, or `None` to reset it.
type Edits = BTreeMap<String, Option<String>>;

#[derive(Serialize)]
pub(super) struct ConfigList {
    id: String,
    configs: Vec<Config>,
}

#[derive(Serialize)]
struct Config {
    name: String,
    value: Option<String>,
    /// The value after a reset.
    default_value: Option<String>,
    source: &'static str,
    is_sensitive: bool,
    documentation: String,
    choices: Vec<&'static str>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AlterRequest {
    id: Option<String>,
    #[serde(default)]
    set: BTreeMap<String, String>,
    #[serde(default)]
    reset: Vec<String>,
    #[serde(default)]
    validate_only: bool,
    #[serde(default)]
    confirm: bool,
}

#[derive(Serialize)]
pub(super) struct Altered {
    changes: Vec<Change>,
    /// Only for a validated change of the retention or the cleanup policy that has a warning.
    removal: Option<RemovalEstimate>,
}

/// The effective values around a change. They are `None` if they are unknown.
#[derive(Serialize)]
struct Change {
    name: String,
    before: Option<String>,
    after: Option<String>,
    /// The way in which the change can delete records.
    warning: Option<&'static str>,
}

pub(super) async fn list(caller: Caller, Query(query): Query<TopicQuery>) -> ApiResult<Json<ConfigList>> {
    caller.require(Capability::Details)?;
    let topic = find_topic(&caller, &query.name).await?;
    Ok(Json(ConfigList { id: topic.id_text(), configs: describe(&caller, &topic.name).await? }))
}

pub(super) async fn alter(
    caller: Caller,
    Query(TopicQuery { name }): Query<TopicQuery>,
    Json(request): Json<AlterRequest>,
) -> ApiResult<Json<Altered>> {
    let action = format!("change the configs of {name}");
    let topic = find_topic(&caller, &name).await?;
    check_id(&topic, &action, request.id.as_deref())?;
    let can_describe = topic.allows(Operation::DescribeConfigs);
    let current = if can_describe { describe(&caller, &name).await? } else { Vec::new() };
    let edits = edits(&request, &current, &action)?;
    let changes: Vec<Change> = edits.iter().map(|(key, value)| Change::new(key, value, &current)).collect();
    let unconfirmed = changes.iter().find_map(|it| it.warning).filter(|_| !request.confirm);
    let sent: Vec<_> = edits.iter().map(|(key, value)| change(key, value.as_deref())).collect();
    // An invalid or denied change is reported as such, rather than as unconfirmed.
    let validate_only = request.validate_only || unconfirmed.is_some();
    configs::alter(
        &mut caller.client(),
        Destination::Any,
        (EntityType::Topic, &name),
        &sent,
        validate_only,
        "alter",
    )
    .await
    .map_err(|error| topic_error(&caller, (&action, Operation::AlterConfigs), error))?;
    if request.validate_only {
        let mut removal = None;
        if changes.iter().any(|it| it.warning.is_some() && is_estimated(&it.name)) {
            let edits: Vec<_> = edits.into_iter().collect();
            let change = Removal::Configs(ConfigTarget::Topic(&name), &edits);
            removal = Some(RemovalEstimate::new(&caller, change).await);
        }
        return Ok(Json(Altered { changes, removal }));
    }
    if let Some(warning) = unconfirmed {
        let message = format!("cannot {action} without \"confirm\": true. {warning}");
        return Err(ApiError::new(StatusCode::CONFLICT, "CONFIRMATION_REQUIRED", message));
    }
    if can_describe {
        configs::await_topic_edits(&caller.client(), &name, &sent).await;
    }
    Ok(Json(Altered { changes, removal: None }))
}

/// Converts a duration or size, such as `7d`, to the number that the brokers expect.
pub(super) fn without_units(key: &str, value: &str) -> ApiResult<String> {
    let converted = config::units::convert(key, value)
        .map_err(|cause| ApiError::invalid(format!("invalid value {value} for {key}: {cause}")))?;
    Ok(converted.map_or_else(|| value.trim().to_owned(), |(number, _)| number))
}

/// Returns the configs of a topic without overrides, on brokers that have these configs set.
pub(super) fn inherited(broker_configs: &Overrides) -> Vec<ConfigEntry> {
    config::describe::topic(&Overrides::new(), &Layers { file: broker_configs, ..Layers::defaults() })
}

/// Returns the values of a key that has only a few.
pub(super) fn choices(name: &str) -> Vec<&'static str> {
    match config::find(Scope::Topic, name).map(|key| (key.kind, &key.valid)) {
        _ if name == "cleanup.policy" => vec!["delete", "compact", "compact,delete"],
        Some((Kind::Bool, _)) => vec!["true", "false"],
        Some((Kind::String, Valid::OneOf(values))) => values.clone(),
        _ => Vec::new(),
    }
}

fn edits(request: &AlterRequest, current: &[Config], action: &str) -> ApiResult<Edits> {
    let invalid = |cause: String| Err(ApiError::invalid(format!("cannot {action}: {cause}")));
    let mut edits = Edits::new();
    for (key, value) in &request.set {
        edits.insert(key.clone(), Some(without_units(key, value)?));
    }
    for key in &request.reset {
        // Brokers accept the deletion of any key, without effect.
        if config::find(Scope::Topic, key).is_none() && current.iter().all(|it| it.name != *key) {
            return invalid(format!("there is no config {key}"));
        }
        if edits.insert(key.clone(), None).is_some() {
            return invalid(format!("{key} is changed twice"));
        }
    }
    if edits.is_empty() {
        invalid("no change is given; use \"set\" or \"reset\"".to_owned())
    } else {
        Ok(edits)
    }
}

impl Change {
    fn new(key: &str, value: &Option<String>, current: &[Config]) -> Self {
        let config = current.iter().find(|it| it.name == key);
        let before = config.and_then(|it| it.value.clone());
        let after = value.clone().or_else(|| config?.default_value.clone());
        Self {
            name: key.to_owned(),
            warning: warning(key, before.as_deref(), after.as_deref()),
            before,
            after,
        }
    }
}

fn warning(key: &str, before: Option<&str>, after: Option<&str>) -> Option<&'static str> {
    let adds = |policy: &str| {
        !before.is_some_and(|it| it.contains(policy)) && after.is_none_or(|it| it.contains(policy))
    };
    let number = |value: Option<&str>| value?.parse::<i64>().ok();
    let is_lower = number(after).unwrap_or(0) < number(before).unwrap_or(i64::MAX);
    match key {
        "cleanup.policy" if adds("compact") && adds("delete") => {
            Some("Compaction keeps only the latest record of each key, and retention deletes old records.")
        }
        "cleanup.policy" if adds("compact") => Some(
            "Compaction keeps only the latest record of each key, and removes records without a key. Producers \
             must then give every record a key.",
        ),
        "cleanup.policy" => adds("delete").then_some(
            "Retention will delete records beyond retention.ms or retention.bytes, even the latest of a key.",
        ),
        "delete.retention.ms" | "min.compaction.lag.ms" => is_lower.then_some(
            "If the topic is compacted, tombstones or older values are removed sooner than before.",
        ),
        _ if !can_delete_records(key, before, after) => None,
        "unclean.leader.election.enable" => {
            Some("An out-of-sync replica can become the leader, which loses acknowledged records.")
        }
        "remote.storage.enable" | "remote.log.delete.on.disable" => {
            Some("Disabling tiered storage deletes the topic's records in remote storage.")
        }
        _ => Some("Records beyond the new limit are deleted. Raising the limit again does not restore them."),
    }
}

/// Returns the configs by name, with those that are set on the topic first.
async fn describe(caller: &Caller, name: &str) -> ApiResult<Vec<Config>> {
    let action = format!("describe the configs of {name}");
    let options = DescribeOptions { keys: &[], synonyms: true, documentation: true };
    let described =
        configs::describe(&mut caller.client(), Destination::Any, (EntityType::Topic, name), options)
            .await
            .map_err(|error| topic_error(caller, (&action, Operation::DescribeConfigs), error))?;
    // A synonym can have another unit than the config, as `log.retention.hours` does.
    let on_brokers = described.iter().filter_map(|config| {
        let first = config.synonyms.iter().find(|it| it.source != TOPIC_SOURCE)?;
        Some((first.name.to_string(), first.value.as_ref()?.to_string()))
    });
    let defaults = inherited(&on_brokers.collect());
    let mut configs: Vec<Config> = described.iter().map(|it| Config::new(it, &defaults)).collect();
    if configs.iter().all(|it| it.name != PROTECTION_KEY) {
        configs.push(Config::unprotected());
    }
    configs.sort_by_cached_key(|it| (it.source != "topic", it.name.clone()));
    Ok(configs)
}

impl Config {
    fn new(config: &DescribeConfigsResourceResult, defaults: &[ConfigEntry]) -> Self {
        let name = config.name.as_str();
        let sources = [
            (Source::DynamicTopic, "topic"),
            (Source::DynamicBroker, "broker"),
            (Source::DynamicDefaultBroker, "cluster"),
            (Source::StaticBroker, "broker_file"),
        ];
        let source = sources.iter().find(|(source, _)| *source as i8 == config.config_source);
        Self {
            name: name.to_owned(),
            value: config.value.as_deref().filter(|_| !config.is_sensitive).map(str::to_owned),
            default_value: match name {
                PROTECTION_KEY => Self::unprotected().value,
                _ => defaults.iter().find(|it| it.name == name).and_then(|it| it.value.clone()),
            },
            source: source.map_or("default", |(_, name)| name),
            is_sensitive: config.is_sensitive,
            documentation: config.documentation.as_deref().unwrap_or_default().to_owned(),
            choices: choices(name),
        }
    }

    fn unprotected() -> Self {
        Self {
            name: PROTECTION_KEY.to_owned(),
            value: Some("false".to_owned()),
            default_value: Some("false".to_owned()),
            source: "default",
            is_sensitive: false,
            documentation: "Reject the deletion of the topic.".to_owned(),
            choices: choices(PROTECTION_KEY),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::warning;

    #[test]
    fn only_changes_that_can_delete_records_have_a_warning() {
        let check = |key, before, after, expected| {
            assert_eq!(warning(key, before, after).is_some(), expected, "{key}: {before:?} to {after:?}");
        };
        check("retention.ms", Some("-1"), Some("5"), true);
        check("retention.ms", Some("5"), Some("-1"), false);
        check("retention.ms", None, Some("5"), true);
        check("retention.bytes", None, None, true);
        check("cleanup.policy", Some("compact"), Some("compact,delete"), true);
        check("cleanup.policy", Some("delete"), Some("compact"), true);
        check("cleanup.policy", Some("compact,delete"), Some("compact"), false);
        check("cleanup.policy", None, None, true);
        check("delete.retention.ms", Some("5"), Some("4"), true);
        check("delete.retention.ms", Some("5"), Some("5"), false);
        check("segment.ms", Some("5"), Some("4"), false);
    }
}
