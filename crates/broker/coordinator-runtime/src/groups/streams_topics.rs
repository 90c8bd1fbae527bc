//! Validates the topics of a Streams topology, and creates missing internal topics.
//!
//! The group shard only reports which topics are missing. This module creates them as the principal of the
//! member that sent the heartbeat, with at most one request per topic in flight. A creation error is reported
//! to the members in the heartbeat status, and the topic is retried after a backoff.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use auth::{Operation, RequestContext, Resource};
use cluster_link::ControllerLink;
use locks::{Mutex, MutexGuard};
use model::{ErrorCode, TopicName, is_internal_topic};
use net::Faults;
use net::faults::caught;
use net::task::Tasks;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo};
use wire::messages::{
    ApiKey, CreateTopicsRequest, CreateTopicsResponse, ResponseKind, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, text,
};

/// The heartbeat status code for missing internal topics.
const MISSING_INTERNAL_TOPICS: i8 = 3;
/// A CreateTopics version with error messages. Clients never see it.
const CREATE_TOPICS_VERSION: i16 = 7;
/// The timeout of the CreateTopics request.
const CREATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The backoff before a failed creation is retried.
const RETRY_BACKOFF: Duration = Duration::from_secs(10);
/// Maximum number of creation errors listed in one response.
const ERRORS_LISTED_MAX: usize = 3;

/// Authorizes a heartbeat and validates the topic names of its topology. An error has a code and an optional
/// message.
pub fn authorize(
    ctx: &RequestContext,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), (ErrorCode, Option<String>)> {
    let without_message = |code| (code, None);
    ctx.check(Operation::Read, Resource::group(&request.group_id)).map_err(without_message)?;
    let subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let mut seen = BTreeSet::new();
    let names: Vec<&str> = subtopologies.flat_map(topic_names).filter(|name| seen.insert(*name)).collect();
    let invalid = |names: &[&str], prefix: &str, suffix: &str| {
        (ErrorCode::StreamsInvalidTopology, Some(format!("{prefix} {} {suffix}", names.join(","))))
    };
    let internal: Vec<&str> = names.iter().copied().filter(|name| is_internal_topic(name)).collect();
    if !internal.is_empty() {
        return Err(invalid(
            &internal,
            "Use of Kafka internal topics",
            "in a Kafka Streams topology is prohibited.",
        ));
    }
    let invalid_names: Vec<&str> =
        names.iter().copied().filter(|name| TopicName::new(name).is_err()).collect();
    if !invalid_names.is_empty() {
        return Err(invalid(&invalid_names, "Topic names", "are not valid topic names."));
    }
    let mut names = names.into_iter();
    names.try_for_each(|name| ctx.check(Operation::Describe, Resource::topic(name))).map_err(without_message)
}

fn topic_names(subtopology: &Subtopology) -> impl Iterator<Item = &str> {
    let named = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
    let internal = subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
    named.map(|name| name.as_str()).chain(internal.map(|info| info.name.as_str()))
}

/// Creates the internal topics of Streams applications.
pub struct StreamsTopicCreator {
    controllers: ControllerLink,
    /// The replication factor to request if the topology has none.
    default_factor: i16,
    creations: Arc<Mutex<Creations>>,
    tasks: Tasks,
    stop: CancellationToken,
}

#[derive(Default)]
struct Creations {
    in_flight: BTreeSet<String>,
    /// The end of the backoff and the error message, by topic.
    failed: BTreeMap<String, (Instant, String)>,
}

impl StreamsTopicCreator {
    /// Creates an idle instance that sends its requests to the active controller.
    pub fn new(controllers: ControllerLink, default_factor: i16, faults: Faults) -> Self {
        let (tasks, stop) = (Tasks::new(faults), CancellationToken::new());
        Self { controllers, default_factor, creations: Arc::default(), tasks, stop }
    }

    /// Cancels the creations in flight and waits for their tasks.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.join_all().await;
    }

    /// Starts creating the missing topics of a heartbeat response, and adds any errors to its status.
    pub fn create_missing(&self, ctx: &RequestContext, response: &mut StreamsGroupHeartbeatResponse) {
        let missing = std::mem::take(&mut response.missing_internal_topics);
        if missing.is_empty() {
            return;
        }
        let detail = match unauthorized(ctx, &missing) {
            names if !names.is_empty() => format!("; Unauthorized to CREATE on topics {}.", names.join(", ")),
            _ => self.create(ctx, missing),
        };
        let mut statuses = response.status.iter_mut().flatten();
        if let Some(status) = statuses.find(|status| status.status_code == MISSING_INTERNAL_TOPICS) {
            status.status_detail = text(&format!("{}{detail}", status.status_detail.as_str()));
        }
    }

    /// Starts creating the topics that are neither in flight nor backing off. Returns the text of recent
    /// errors.
    fn create(&self, ctx: &RequestContext, missing: Vec<TopicInfo>) -> String {
        let now = Instant::now();
        let mut creations = lock(&self.creations);
        creations.failed.retain(|_, (until, _)| *until > now);
        let names = missing.iter().map(|info| info.name.as_str());
        let failed: Vec<String> = names
            .filter_map(|name| creations.failed.get(name).map(|(_, reason)| format!("{name} ({reason})")))
            .collect();
        let mut to_create = missing;
        to_create.retain(|info| {
            let name = info.name.as_str();
            !creations.failed.contains_key(name) && creations.in_flight.insert(name.to_owned())
        });
        drop(creations);
        if !to_create.is_empty() {
            self.spawn_creation(ctx, &to_create);
        }
        match failed.len() {
            0 => String::new(),
            count if count > ERRORS_LISTED_MAX => {
                let listed = failed[..ERRORS_LISTED_MAX].join(", ");
                format!("; Creation failed: {listed} and {} more.", count - ERRORS_LISTED_MAX)
            }
            _ => format!("; Creation failed: {}.", failed.join(", ")),
        }
    }

    fn spawn_creation(&self, ctx: &RequestContext, topics: &[TopicInfo]) {
        let request = CreateTopicsRequest::default()
            .with_topics(topics.iter().map(|info| creatable(info, self.default_factor)).collect())
            .with_timeout_ms(i32::try_from(CREATION_TIMEOUT.as_millis()).unwrap_or(i32::MAX));
        let names: Vec<String> = topics.iter().map(|info| info.name.to_string()).collect();
        let api_key = ApiKey::CreateTopics as i16;
        let ctx = RequestContext { api_key, version: CREATE_TOPICS_VERSION, ..ctx.clone() };
        let (controllers, creations) = (self.controllers.clone(), self.creations.clone());
        let stop = self.stop.clone();
        self.tasks.spawn("Streams internal topic creation", async move {
            let forwarded = controllers.forward(&ctx, request.into(), Instant::now() + CREATION_TIMEOUT);
            let created = tokio::select! {
                // The request contains client input, so a panic must not stop the node.
                created = caught(forwarded) => created,
                () = stop.cancelled() => return,
            };
            let failed = match created {
                Ok(Ok(ResponseKind::CreateTopics(response))) => failures(&response),
                Ok(Ok(_)) => Vec::new(),
                Ok(Err(error)) => all_failed(&names, &error),
                Err(panic) => all_failed(&names, &panic),
            };
            let until = Instant::now() + RETRY_BACKOFF;
            let mut creations = lock(&creations);
            names.iter().for_each(|name| _ = creations.in_flight.remove(name));
            for (name, reason) in failed {
                tracing::warn!(topic = %name, %reason, "cannot create an internal topic of a Streams application");
                creations.failed.insert(name, (until, reason));
            }
        });
    }
}

fn all_failed(names: &[String], reason: &dyn Display) -> Vec<(String, String)> {
    names.iter().map(|name| (name.clone(), reason.to_string())).collect()
}

fn lock(creations: &Mutex<Creations>) -> MutexGuard<'_, Creations> {
    creations.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the topics that the principal may not create.
fn unauthorized<'a>(ctx: &RequestContext, missing: &'a [TopicInfo]) -> Vec<&'a str> {
    missing.iter().map(|info| info.name.as_str()).filter(|name| !ctx.authorize_create_topic(name)).collect()
}

fn creatable(info: &TopicInfo, default_factor: i16) -> CreatableTopic {
    let is_unset = matches!(info.replication_factor, -1 | 0);
    let configs = info.topic_configs.iter().map(|it| {
        CreatableTopicConfig::default().with_name(it.key.clone()).with_value(Some(it.value.clone()))
    });
    CreatableTopic::default()
        .with_name(info.name.clone())
        .with_num_partitions(info.partitions)
        .with_replication_factor(if is_unset { default_factor } else { info.replication_factor })
        .with_configs(configs.collect())
}

/// Returns the topics that failed, with their error messages. TOPIC_ALREADY_EXISTS is not a failure, because
/// another member's heartbeat may have created the topic.
fn failures(response: &CreateTopicsResponse) -> Vec<(String, String)> {
    let failed = response.topics.iter().filter_map(|topic| {
        let code = ErrorCode::from_code(topic.error_code);
        let reason = topic.error_message.as_ref().map_or_else(|| code.to_string(), ToString::to_string);
        let is_failure = code.is_error() && code != ErrorCode::TopicAlreadyExists;
        is_failure.then(|| (topic.name.to_string(), reason))
    });
    failed.collect()
}
