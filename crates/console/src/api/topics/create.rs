//! Creates a topic, and reports the defaults that a new topic gets.

use std::collections::BTreeMap;

use auth::Operation;
use axum::Json;
use client::Destination;
use config::{Overrides, Source};
use serde::{Deserialize, Serialize};
use tools::configs::BROKER;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::{CreateTopicsRequest, ResponseKind, from_wire_uuid, text, topic};

use crate::api::topics::configs::{choices, inherited, without_units};
use crate::api::topics::metadata::{await_metadata, reject_internal};
use crate::api::topics::requests::{CHANGE_TIMEOUT_MS, check, send_to_controller, unexpected};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::policy::Capability;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateRequest {
    name: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    #[serde(default)]
    configs: BTreeMap<String, String>,
}

#[derive(Serialize)]
pub(super) struct Created {
    name: String,
    id: String,
}

/// The values are `None` for a user who may not describe the brokers' configs.
#[derive(Serialize)]
pub(super) struct Defaults {
    brokers: usize,
    partitions: Option<i32>,
    replication_factor: Option<i32>,
    configs: Vec<DefaultConfig>,
}

#[derive(Serialize)]
struct DefaultConfig {
    name: String,
    value: Option<String>,
    documentation: &'static str,
    choices: Vec<&'static str>,
}

pub(super) async fn create(caller: Caller, Json(request): Json<CreateRequest>) -> ApiResult<Json<Created>> {
    let name = request.name;
    let action = format!("create the topic {name}");
    reject_internal(&action, &name)?;
    let mut configs = Vec::new();
    for (key, value) in &request.configs {
        let value = text(&without_units(key, value)?);
        configs.push(CreatableTopicConfig::default().with_name(text(key)).with_value(Some(value)));
    }
    let entry = CreatableTopic::default()
        .with_name(topic(&name))
        .with_num_partitions(request.partitions.unwrap_or(-1))
        .with_replication_factor(request.replication_factor.unwrap_or(-1))
        .with_configs(configs);
    let request = CreateTopicsRequest::default().with_topics(vec![entry]).with_timeout_ms(CHANGE_TIMEOUT_MS);
    let ResponseKind::CreateTopics(response) = send_to_controller(&caller, request.into()).await? else {
        return Err(unexpected());
    };
    let result = response.topics.first().ok_or_else(unexpected)?;
    check(&caller, (&action, Operation::Create), result.error_code, result.error_message.as_deref())?;
    let id = result.topic_id;
    await_metadata(&caller, &name, &|it| it.error_code == 0 && (id.is_nil() || it.topic_id == id)).await;
    Ok(Json(Created { name, id: from_wire_uuid(id).to_string() }))
}

pub(super) async fn defaults(caller: Caller) -> ApiResult<Json<Defaults>> {
    caller.require(Capability::Details)?;
    let mut client = caller.client();
    let brokers = client.unfenced_brokers().await?;
    let broker = brokers.first().ok_or_else(|| ApiError::unavailable("no broker is available"))?;
    let (to, name) = (Destination::Node(broker.get()), broker.to_string());
    // The form works without the defaults, because the cluster applies them.
    let described =
        tools::configs::describe(&mut client, to, (BROKER, &name), None).await.unwrap_or_default();
    let number =
        |key: &str| described.iter().find(|it| it.name.as_str() == key)?.value.as_deref()?.parse().ok();
    let set = described.iter().filter(|it| it.config_source != Source::Default as i8);
    let set: Overrides =
        set.filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string()))).collect();
    let configs = inherited(&set).into_iter().map(|entry| DefaultConfig {
        choices: choices(&entry.name),
        name: entry.name.into_owned(),
        value: entry.value.filter(|_| !described.is_empty()),
        documentation: entry.documentation,
    });
    Ok(Json(Defaults {
        brokers: brokers.len(),
        partitions: number("num.partitions"),
        replication_factor: number("default.replication.factor"),
        configs: configs.collect(),
    }))
}
