//! Lists, restores and purges the trash of the whole cluster, on any broker.
//!
//! This broker authorizes the user. It then queries the other brokers and the controller as itself.

use std::sync::Arc;
use std::time::Duration;

use auth::{Operation, RequestContext, Resource};
use config::Layers;
use futures_util::future::join_all;
use metadata::Image;
use model::{ErrorCode, NodeId, TRASH_RETENTION_KEY, TopicName};
use private_rpc::diagnosis::{
    DiagnosisRequest, DiagnosisResponse, RestorableTopic, RestorePlan, TrashChange, TrashEntry, TrashListing,
    TrashQuery, operation,
};
use private_rpc::private_tags;
use quorum::migration::KASTLE_BROKER_FEATURE;
use tokio::time::{Instant, timeout};
use wire::messages::{DeleteTopicsRequest, DescribeClusterRequest, ResponseKind};

use super::Rejection;
use crate::audit::PendingChange;
use crate::context::{BrokerComponents, NodeContext};

/// The time for a broker's listing, which waits until the logs of a deleted topic are renamed.
const LIST_TIMEOUT: Duration = Duration::from_secs(20);
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(20);
const CONTROLLER_BACKOFF: Duration = Duration::from_millis(200);
/// The time for which this broker waits to learn of a deletion, or of its own change.
const METADATA_WAIT: Duration = Duration::from_secs(2);
/// The time for which a purge waits until the running brokers have erased their entries, and its poll interval.
const PURGE_WAIT: Duration = Duration::from_secs(10);
const PURGE_POLL: Duration = Duration::from_millis(200);
const DELETE_TOPICS_VERSION: i16 = 6;
const DESCRIBE_CLUSTER_VERSION: i16 = 0;

/// Handles one of the trash operations.
pub(super) async fn handle(
    context: &Arc<NodeContext>,
    ctx: &RequestContext,
    request: DiagnosisRequest,
    response: &mut DiagnosisResponse,
) -> Result<(), Rejection> {
    let not_broker =
        || (ErrorCode::UnsupportedVersion, "A controller has no trash. Connect to a broker.".to_owned());
    let (broker, query) =
        (context.broker.as_ref().ok_or_else(not_broker)?, request.trash.unwrap_or_default());
    let cluster = Cluster { context, broker };
    match request.operation {
        operation::LIST_LOCAL_TRASH => {
            super::require(ctx, Operation::ClusterAction)?;
            let entries =
                cluster.list_local(query).await.ok_or_else(|| (ErrorCode::RequestTimedOut, String::new()))?;
            response.trash = Some(TrashListing { entries, ..TrashListing::default() });
        }
        operation::LIST_TRASH => response.trash = Some(visible(ctx, cluster.list(&query).await)),
        operation::PURGE_TRASH => {
            let (resource, detail) = match &*query.topic {
                "" => ("Cluster:kafka-cluster".to_owned(), String::new()),
                name => (format!("Topic:{name}"), describe_id(&query)),
            };
            let audited = (!query.is_dry_run).then(|| {
                PendingChange::named(
                    (&context.audit, &context.published),
                    ctx,
                    "PurgeTrash",
                    resource,
                    detail,
                )
            });
            let purged = cluster.purge(ctx, query).await;
            audited.into_iter().for_each(|it| it.finish(purged.as_ref().err().map(|(code, _)| *code)));
            response.trash = Some(visible(ctx, purged?));
        }
        restore => {
            let planned = cluster.plan(ctx, restore == operation::RESTORE_TOPIC, &query).await;
            let detail = planned.as_ref().map(describe_plan).unwrap_or_default();
            let resource = format!("Topic:{}", query.topic);
            let audited = (!query.is_dry_run).then(|| {
                PendingChange::named(
                    (&context.audit, &context.published),
                    ctx,
                    "RestoreTrash",
                    resource,
                    detail,
                )
            });
            let restored = match planned {
                Ok(plan) if !query.is_dry_run => cluster
                    .change(TrashChange { restore: Some(plan.clone()), purge: None })
                    .await
                    .map(|()| plan),
                planned => planned,
            };
            audited.into_iter().for_each(|it| it.finish(restored.as_ref().err().map(|(code, _)| *code)));
            response.restore = Some(restored?);
        }
    }
    Ok(())
}

/// The cluster, as this broker reaches it.
struct Cluster<'a> {
    context: &'a Arc<NodeContext>,
    broker: &'a BrokerComponents,
}

impl Cluster<'_> {
    async fn plan(
        &self,
        ctx: &RequestContext,
        is_topic: bool,
        query: &TrashQuery,
    ) -> Result<RestorePlan, Rejection> {
        self.require_quorum()?;
        let invalid = |error| (ErrorCode::InvalidTopicException, format!("Topic name is invalid: {error}"));
        TopicName::new(&query.topic).map_err(invalid)?;
        require_on_topic(ctx, Operation::Read, &query.topic)?;
        if is_topic {
            let is_known = |image: &Image| restorable(image, query).next().is_some();
            _ = timeout(METADATA_WAIT, self.context.published.clone().wait_for(|it| is_known(&it.image)))
                .await;
        }
        let listing = self.list(&TrashQuery { topic: query.topic.clone(), ..TrashQuery::default() }).await;
        let (versioned, query) = (self.context.published.get(), query.clone());
        let plan = if is_topic { restore::plan_topic } else { restore::plan_records };
        let plan = self.context.blocking.run(move || plan(&versioned.image, &listing, &query)).await;
        let plan = plan.map_err(|error| (error.code(), error.to_string()))?;
        TopicName::new(&plan.target).map_err(invalid)?;
        if !ctx.authorize_create_topic(&plan.target) {
            return Err(denied(Operation::Create, &plan.target));
        }
        Ok(plan)
    }

    async fn purge(&self, ctx: &RequestContext, query: TrashQuery) -> Result<TrashListing, Rejection> {
        self.require_quorum()?;
        if query.topic.is_empty() {
            super::require(ctx, Operation::Delete)?;
        } else if !ctx.authorize_silently(Operation::Delete, Resource::CLUSTER) {
            require_on_topic(ctx, Operation::Delete, &query.topic)?;
        }
        let purge = TrashQuery { topic: query.topic, topic_id: query.topic_id, ..TrashQuery::default() };
        let mut listing = self.list(&purge).await;
        if query.is_dry_run {
            return Ok(listing);
        }
        self.change(TrashChange { restore: None, purge: Some(purge.clone()) }).await?;
        let (deadline, mut selected) =
            (Instant::now() + PURGE_WAIT, listing.entries.iter().map(|it| it.id.clone()).collect::<Vec<_>>());
        selected.sort_unstable();
        loop {
            let remaining = self
                .list(&purge)
                .await
                .entries
                .into_iter()
                .filter(|it| selected.binary_search(&it.id).is_ok());
            let late: Vec<i32> = remaining.map(|it| it.broker_id).collect();
            if late.is_empty() || Instant::now() >= deadline {
                listing.unreachable.extend(late);
                listing.unreachable.sort_unstable();
                listing.unreachable.dedup();
                return Ok(listing);
            }
            tokio::time::sleep(PURGE_POLL).await;
        }
    }

    /// Has the controller decide, and waits briefly until this broker has the result.
    async fn change(&self, change: TrashChange) -> Result<(), Rejection> {
        let request = DeleteTopicsRequest::default()
            .with_unknown_tagged_field(private_tags::TRASH_CHANGE, change.to_bytes().into());
        let (mut published, deadline) = (self.context.published.clone(), Instant::now() + CONTROLLER_TIMEOUT);
        let before = published.get();
        let result = loop {
            let response =
                self.context.controllers.request(DELETE_TOPICS_VERSION, request.clone(), deadline).await;
            let response =
                response.map_err(|error| (error.code(), format!("The outcome is unknown: {error}.")))?;
            let ResponseKind::DeleteTopics(mut response) = response else {
                unreachable!("a response has the API of its request")
            };
            if let Some(result) = response.responses.pop() {
                break result;
            }
            // A request without topics has no result that could carry NOT_CONTROLLER during a failover.
            if Instant::now() + CONTROLLER_TIMEOUT / 2 >= deadline {
                let message = "The controller rejected the request. It is not active, it runs an earlier release, or the change is too large.";
                return Err((ErrorCode::UnsupportedVersion, message.to_owned()));
            }
            tokio::time::sleep(CONTROLLER_BACKOFF).await;
        };
        if result.error_code != 0 {
            let message = result.error_message.as_deref().unwrap_or_default().to_string();
            return Err((ErrorCode::from_code(result.error_code), message));
        }
        _ = timeout(METADATA_WAIT, published.wait_for(|it| is_applied(&change, &before.image, &it.image)))
            .await;
        Ok(())
    }

    async fn list(&self, query: &TrashQuery) -> TrashListing {
        let versioned = self.context.published.get();
        let image = &versioned.image;
        let metadata_offset = if versioned.zookeeper.is_some() { 0 } else { versioned.end_offset.get() };
        let query = &TrashQuery { metadata_offset, ..query.clone() };
        let mut listing = TrashListing::default();
        let listings = join_all(image.brokers().map(|it| async move {
            let listed = match it.id == self.context.node {
                true => self.list_local(query.clone()).await.ok_or(ErrorCode::RequestTimedOut),
                false if it.features.get(KASTLE_BROKER_FEATURE).is_some_and(|range| range.max == 0) => {
                    Err(ErrorCode::UnsupportedVersion)
                }
                false if it.fenced => Err(ErrorCode::BrokerNotAvailable),
                false => self.list_remote(image, it.id, query).await,
            };
            (it.id.get(), listed)
        }));
        let (listings, remote) = tokio::join!(listings, self.broker.data.deleted_remote_entries(query));
        listing.entries = remote;
        for (node, listed) in listings {
            match listed {
                Ok(entries) => listing.entries.extend(entries),
                Err(ErrorCode::UnsupportedVersion) => listing.outdated.push(node),
                Err(_) => listing.unreachable.push(node),
            }
        }
        let retention =
            image.trash_retention_ms(Layers::defaults().number(TRASH_RETENTION_KEY).unwrap_or(i64::MAX));
        let is_selected = |it: &RestorableTopic| {
            query.since <= it.time
                && query.entry_id.is_empty()
                && ["", model::TrashCause::TopicDeleted.name()].contains(&&*query.cause)
        };
        let topics = restorable(image, query)
            .map(|it| RestorableTopic { expires_at: it.time.saturating_add(retention), ..it });
        listing.deleted_topics = topics.filter(is_selected).collect();
        listing
    }

    async fn list_local(&self, query: TrashQuery) -> Option<Vec<TrashEntry>> {
        timeout(LIST_TIMEOUT, self.broker.data.trash_entries(query)).await.ok()
    }

    async fn list_remote(
        &self,
        image: &Image,
        node: NodeId,
        query: &TrashQuery,
    ) -> Result<Vec<TrashEntry>, ErrorCode> {
        let field = DiagnosisRequest {
            trash: Some(query.clone()),
            ..DiagnosisRequest::new(operation::LIST_LOCAL_TRASH)
        };
        let request = DescribeClusterRequest::default()
            .with_unknown_tagged_field(private_tags::DIAGNOSIS, field.to_bytes().into());
        let sending = async {
            let connection = self.broker.query_connections.connection(image, node).await.ok()?;
            connection.send(DESCRIBE_CLUSTER_VERSION, request, LIST_TIMEOUT).await.ok()
        };
        let Ok(Some(ResponseKind::DescribeCluster(response))) = timeout(LIST_TIMEOUT, sending).await else {
            return Err(ErrorCode::NetworkException);
        };
        let field = response
            .unknown_tagged_fields
            .get(&private_tags::DIAGNOSIS)
            .ok_or(ErrorCode::UnsupportedVersion)?;
        let response = DiagnosisResponse::from_bytes(field).map_err(|_| ErrorCode::CorruptMessage)?;
        response.trash.map(|it| it.entries).ok_or(ErrorCode::from_code(response.error_code))
    }

    fn require_quorum(&self) -> Result<(), Rejection> {
        let message = "The cluster still runs on ZooKeeper. The trash keeps its records, and can be used after `kastle migrate switch`.";
        let is_ready = self.context.published.get().zookeeper.is_none();
        if is_ready { Ok(()) } else { Err((ErrorCode::UnsupportedVersion, message.to_owned())) }
    }
}

fn restorable<'a>(image: &'a Image, query: &'a TrashQuery) -> impl Iterator<Item = RestorableTopic> + 'a {
    let selected =
        image.deleted_topics().filter(|it| it.is_restorable() && query.selects_topic(&it.name, it.topic_id));
    selected.map(|it| RestorableTopic {
        topic: it.name.clone(),
        topic_id: it.topic_id,
        partitions: i32::try_from(it.partitions.len()).unwrap_or(i32::MAX),
        time: it.time,
        expires_at: -1,
        principal: it.principal.clone(),
        is_tiered: it.is_tiered(),
    })
}

/// Whether `image` has the result of `change`, which `before` lacks.
fn is_applied(change: &TrashChange, before: &Image, image: &Image) -> bool {
    let Some(plan) = &change.restore else {
        return image.purges().next_back() != before.purges().next_back();
    };
    let restore = |image: &'_ Image| {
        let index = model::PartitionIndex::new(plan.partitions.first()?.partition);
        Some(image.topic(&plan.target)?.partition(index)?.restore().cloned())
    };
    restore(image) != restore(before)
}

/// Hides the topics that the principal may not describe.
fn visible(ctx: &RequestContext, mut listing: TrashListing) -> TrashListing {
    let is_visible = |name: &str| ctx.authorize_silently(Operation::Describe, Resource::topic(name));
    listing.entries.retain(|it| is_visible(&it.topic));
    listing.deleted_topics.retain(|it| is_visible(&it.topic));
    listing
}

fn require_on_topic(ctx: &RequestContext, operation: Operation, topic: &str) -> Result<(), Rejection> {
    if ctx.authorize(operation, Resource::topic(topic)) { Ok(()) } else { Err(denied(operation, topic)) }
}

fn denied(operation: Operation, topic: &str) -> Rejection {
    (ErrorCode::TopicAuthorizationFailed, format!("This needs {operation:?} on topic '{topic}'."))
}

fn describe_id(query: &TrashQuery) -> String {
    if query.topic_id.is_zero() { String::new() } else { format!("topic-id={}", query.topic_id) }
}

fn describe_plan(plan: &RestorePlan) -> String {
    let target = if plan.is_in_place { "in place".to_owned() } else { format!("as {}", plan.target) };
    format!("topic-id={} partitions={} {target}", plan.topic_id, plan.partitions.len())
}
