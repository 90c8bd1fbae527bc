//! Creates a topic, and reports the defaults that a new topic gets.

use std::collections::BTreeMap;

use auth::Operation;
use axum::Json;
use client::Destination;
use client::configs::{self, DescribeOptions, EntityType};
use client::topics::{self, NewTopic};
use config::{Overrides, Source};
use serde::{Deserialize, Serialize};
use wire::messages::to_wire_uuid;

use crate::api::topics::configs::{choices, inherited, without_units};
use crate::api::topics::errors::topic_error;
use crate::api::topics::metadata::reject_internal;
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
        configs.push((key.clone(), without_units(key, value)?));
    }
    let (partitions, replication_factor) = (request.partitions, request.replication_factor);
    let new =
        NewTopic { name: name.clone(), partitions, replication_factor, configs, assignment: Vec::new() };
    let created = topics::create(&mut caller.client(), &[new], false).await?.single();
    let id = created.map_err(|error| topic_error(&caller, (&action, Operation::Create), error))?.id;
    topics::await_metadata(&caller.client(), &name, &|it| {
        it.error_code == 0 && (id.is_zero() || it.topic_id == to_wire_uuid(id))
    })
    .await;
    Ok(Json(Created { name, id: id.to_string() }))
}

pub(super) async fn defaults(caller: Caller) -> ApiResult<Json<Defaults>> {
    caller.require(Capability::Details)?;
    let mut client = caller.client();
    let brokers = client.unfenced_brokers().await?;
    let broker = brokers.first().ok_or_else(|| ApiError::unavailable("no broker is available"))?;
    let (to, name) = (Destination::Node(broker.get()), broker.to_string());
    // The form works without the defaults, because the cluster applies them.
    let described =
        configs::describe(&mut client, to, (EntityType::Broker, &name), DescribeOptions::default())
            .await
            .unwrap_or_default();
    let number = |key: &str| configs::value(&described, key)?.parse().ok();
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
