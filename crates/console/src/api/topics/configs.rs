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
use config::describe::ConfigEntry;
use config::{Kind, Layers, Overrides, Scope, Source, Valid};
use serde::{Deserialize, Serialize};
use tools::configs::{TOPIC, TOPIC_SOURCE, can_delete_records, change};
use tools::trash::{ConfigTarget, Removal};
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use wire::messages::incremental_alter_configs_request::AlterConfigsResource;
use wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, ResponseKind, text};

use crate::api::topics::metadata::{Topic, TopicQuery};
use crate::api::topics::removal::RemovalEstimate;
use crate::api::topics::requests::{await_applied, check, unexpected};
use crate::api::topics::summary::PROTECTION_KEY;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::policy::Capability;

/// The keys whose effect on the records can be estimated.
const ESTIMATED_KEYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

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
    /// Only for a validated change of [`ESTIMATED_KEYS`] that has a warning.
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
    let topic = Topic::find(&caller, &query.name).await?;
    Ok(Json(ConfigList { id: topic.id_text(), configs: describe(&caller, &topic.name).await? }))
}

pub(super) async fn alter(
    caller: Caller,
    Query(TopicQuery { name }): Query<TopicQuery>,
    Json(request): Json<AlterRequest>,
) -> ApiResult<Json<Altered>> {
    let action = format!("change the configs of {name}");
    let topic = Topic::find(&caller, &name).await?;
    topic.check_id(&action, request.id.as_deref())?;
    let can_describe = topic.allows(Operation::DescribeConfigs);
    let current = if can_describe { describe(&caller, &name).await? } else { Vec::new() };
    let edits = edits(&request, &current, &action)?;
    let changes: Vec<Change> = edits.iter().map(|(key, value)| Change::new(key, value, &current)).collect();
    let unconfirmed = changes.iter().find_map(|it| it.warning).filter(|_| !request.confirm);
    // An invalid or denied change is reported as such, rather than as unconfirmed.
    send(&caller, &name, &edits, request.validate_only || unconfirmed.is_some(), &action).await?;
    if request.validate_only {
        let mut removal = None;
        if changes.iter().any(|it| it.warning.is_some() && ESTIMATED_KEYS.contains(&it.name.as_str())) {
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
        await_applied(&caller, describe_request(&name).into(), &|response| shows(response, &edits)).await;
    }
    Ok(Json(Altered { changes, removal: None }))
}

/// Converts a duration or size, such as `7d`, to the number that the brokers expect.
pub(super) fn without_units(key: &str, value: &str) -> ApiResult<String> {
    let converted = tools::units::convert(key, value)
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

async fn send(
    caller: &Caller,
    name: &str,
    edits: &Edits,
    validate_only: bool,
    action: &str,
) -> ApiResult<()> {
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(name))
        .with_configs(edits.iter().map(|(key, value)| change(key, value.as_deref())).collect());
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(validate_only);
    let ResponseKind::IncrementalAlterConfigs(response) =
        caller.client().send(Destination::Any, request).await?
    else {
        return Err(unexpected());
    };
    let result = response.responses.first().ok_or_else(unexpected)?;
    check(caller, (action, Operation::AlterConfigs), result.error_code, result.error_message.as_deref())
}

/// Whether a broker's response shows the edits. A config's first synonym has its text as it was set.
fn shows(response: &ResponseKind, edits: &Edits) -> bool {
    let ResponseKind::DescribeConfigs(response) = response else { return true };
    response.results.iter().flat_map(|result| &result.configs).all(|config| {
        let own = config.synonyms.iter().find(|it| it.source == TOPIC_SOURCE);
        match edits.get(config.name.as_str()) {
            None => true,
            Some(None) => own.is_none(),
            Some(value) => own.is_some_and(|own| own.value.as_deref() == value.as_deref()),
        }
    })
}

fn describe_request(name: &str) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true)
        .with_include_documentation(true)
}

/// Returns the configs by name, with those that are set on the topic first.
async fn describe(caller: &Caller, name: &str) -> ApiResult<Vec<Config>> {
    let response = caller.client().send(Destination::Any, describe_request(name)).await?;
    let ResponseKind::DescribeConfigs(response) = response else { return Err(unexpected()) };
    let result = response.results.first().ok_or_else(unexpected)?;
    let action = format!("describe the configs of {name}");
    check(caller, (&action, Operation::DescribeConfigs), result.error_code, result.error_message.as_deref())?;
    // A synonym can have another unit than the config, as `log.retention.hours` does.
    let on_brokers = result.configs.iter().filter_map(|config| {
        let first = config.synonyms.iter().find(|it| it.source != TOPIC_SOURCE)?;
        Some((first.name.to_string(), first.value.as_ref()?.to_string()))
    });
    let defaults = inherited(&on_brokers.collect());
    let mut configs: Vec<Config> = result.configs.iter().map(|it| Config::new(it, &defaults)).collect();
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
