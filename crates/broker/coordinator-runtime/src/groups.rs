//! The group coordinator of this broker: routes group requests to the shards and joins their responses.
//!
//! ```text
//!   request -> GroupCoordinator -> authorize, topics -> route -> ShardRuntime -> GroupShard
//!                                                                    |
//!                                                                    +-> partition log
//! ```
//!
//! Each group belongs to one partition of `__consumer_offsets`, whose leader is its coordinator. The
//! `coordinator` crate holds the group logic. This crate appends its records and holds back responses until
//! they are committed.

mod authorize;
mod end_offsets;
mod filter_unauthorized;
mod metadata;
mod restored_topics;
mod shard;
mod share_offsets;
mod share_state_ops;
mod share_topics;
mod streams_topics;
mod topics;
mod txn_offsets;

use std::sync::{Arc, PoisonError};

use auth::RequestContext;
use cluster_link::{BrokerConnections, ControllerLink, MetadataUpdate, PublishedMetadata};
use config::{GroupsConfig, NodeConfig};
use coordinator::Route;
use coordinator::groups::{GroupShard, route};
use data_plane::DataPlane;
use locks::Mutex;
use model::{ErrorCode, Uuid};
use net::{HandlerResult, Reply};
use wire::messages::{RequestKind, ResponseKind};

use crate::groups::end_offsets::EndOffsetClient;
use crate::groups::share_state_ops::ShareStateOps;
use crate::groups::streams_topics::StreamsTopicCreator;
use crate::internal_topics::InternalTopic;
use crate::runtime::responses::{self, PendingResponse, ResponseBuilder};
use crate::runtime::shard_runtime::{self, ShardContext};
use crate::runtime::shards::CoordinatorRuntime;
use crate::shares::admin::ShareStateAdmin;
pub use share_offsets::SharePosition;

/// Handles the group requests of one broker.
pub struct GroupCoordinator {
    runtime: CoordinatorRuntime<GroupShard>,
    published: PublishedMetadata,
    /// Tells whether the metadata is current.
    controllers: ControllerLink,
    /// The configured partition count, used until `__consumer_offsets` exists.
    partitions: i32,
    /// Generates member IDs.
    rng: Mutex<fastrand::Rng>,
    /// Runs the operations of share groups on the share coordinator.
    share_state_ops: Arc<ShareStateOps>,
    /// Looks up end offsets for the lag of share groups.
    end_offsets: Arc<EndOffsetClient>,
    /// Creates the missing internal topics of Streams applications.
    streams_topics: Arc<StreamsTopicCreator>,
}

/// Builds the error responses and joined responses of group requests.
const RESPONSES: ResponseBuilder =
    ResponseBuilder { error_response: coordinator::groups::error_response, join: coordinator::groups::join };

impl GroupCoordinator {
    /// Creates the coordinator. Shards are loaded as [`GroupCoordinator::apply`] reports leadership.
    pub fn new(
        data: Arc<DataPlane>,
        config: &NodeConfig,
        published: PublishedMetadata,
        peers: BrokerConnections,
        controllers: ControllerLink,
        seed: u64,
    ) -> Self {
        let GroupsConfig { topic, codec, .. } = &config.groups;
        let settings = shard::settings(&config.groups);
        let faults = data.faults().clone();
        let share_state_ops = Arc::new(ShareStateOps::new(faults.clone()));
        let job_runner = share_state_ops.clone();
        let gate = Arc::new(shard::MigrationGate(data.deletion_gate()));
        let context = ShardContext {
            new_shard: Box::new(move |high_watermark, _| {
                GroupShard::new(settings.clone(), high_watermark).with_expiration_gate(gate.clone())
            }),
            run_job: Box::new(move |shard, job| job_runner.run(shard, job)),
            published: published.clone(),
            codec: shard_runtime::codec(*codec),
            load_bytes: topic.load_buffer_bytes as usize,
        };
        let end_offsets =
            Arc::new(EndOffsetClient::new(config.node_id, data.clone(), published.clone(), peers));
        Self {
            runtime: CoordinatorRuntime::new(InternalTopic::Offsets, data, context),
            share_state_ops,
            end_offsets,
            streams_topics: Arc::new(StreamsTopicCreator::new(
                controllers.clone(),
                config.topics.auto_create_replication_factor,
                faults,
            )),
            controllers,
            published,
            partitions: topic.partitions,
            rng: Mutex::new(fastrand::Rng::with_seed(seed)),
        }
    }

    /// Sets the client for the share coordinator.
    pub fn set_share_state_client(&self, states: Arc<dyn ShareStateAdmin>) {
        self.share_state_ops.set_client(states);
    }

    /// Applies a metadata update: leader changes and deleted topics. Call it for each step in order, after
    /// the data plane has applied that step.
    pub fn apply(&self, step: &MetadataUpdate) {
        self.runtime.apply(step);
    }

    /// Unloads all shards. Pending requests fail with NOT_COORDINATOR.
    pub async fn stop(&self) {
        self.runtime.stop().await;
        self.share_state_ops.stop().await;
        self.streams_topics.stop().await;
    }

    /// Handles a group request. It is queued at its shards before this returns, which preserves the order of
    /// a connection's requests, unless it is an OffsetFetch that needs newer metadata.
    pub fn handle(self: &Arc<Self>, ctx: &RequestContext, request: RequestKind) -> HandlerResult {
        match restored_topics::may_name_restored_topic(&self.published, &request) {
            true => self.handle_after_catching_up(ctx, request),
            false => self.handle_now(ctx, request),
        }
    }

    fn handle_now(&self, ctx: &RequestContext, request: RequestKind) -> HandlerResult {
        let (request, denied) = authorize::authorize(ctx, request);
        let Some(request) = request else {
            return HandlerResult::message(denied.expect("a fully denied request has a response"));
        };
        let all_offsets_groups = filter_unauthorized::all_offsets_groups(&request);
        let versioned = self.published.get();
        let (request, finish) = topics::resolve(&versioned, ctx, request);
        let Some(request) = request else { return HandlerResult::message(finish.into_response()) };
        let partitions = InternalTopic::Offsets.partitions(&versioned.image).unwrap_or(self.partitions);
        let route = route(&request, partitions).expect("only group requests are dispatched here");
        if matches!(request, RequestKind::TxnOffsetCommit(_)) {
            let Route::One(partition) = route else { unreachable!("TxnOffsetCommit names one group") };
            return self.handle_txn_offset_commit(ctx, &versioned, partition, request, finish);
        }
        let needs_share_offsets = matches!(request, RequestKind::DescribeShareGroupOffsets(_));
        let mut pending = self.submit_routed(route, ctx, request);
        pending.extend(denied.map(PendingResponse::Ready));
        let (ctx, streams_topics) = (ctx.clone(), self.streams_topics.clone());
        let finish = move |response| {
            let mut response = finish.apply(response, &ctx);
            if let ResponseKind::StreamsGroupHeartbeat(response) = &mut response {
                streams_topics.create_missing(&ctx, response);
            }
            filter_unauthorized::filter_response(&ctx, &all_offsets_groups, &mut response);
            response
        };
        if !needs_share_offsets {
            return RESPONSES.gather(pending, finish);
        }
        let (share_state_ops, end_offsets) = (self.share_state_ops.clone(), self.end_offsets.clone());
        HandlerResult::Later(Box::pin(async move {
            let response = match finish(RESPONSES.join_all(pending).await) {
                ResponseKind::DescribeShareGroupOffsets(response) => {
                    share_offsets::add_offsets_and_lag(&share_state_ops, &end_offsets, response).await.into()
                }
                response => response,
            };
            Reply::message(response)
        }))
    }

    /// Submits a request to its shards and waits for the joined response.
    async fn submit_and_wait(&self, ctx: &RequestContext, request: RequestKind) -> ResponseKind {
        let partitions =
            InternalTopic::Offsets.partitions(&self.published.get().image).unwrap_or(self.partitions);
        let route = route(&request, partitions).expect("the request is a group request");
        RESPONSES.join_all(self.submit_routed(route, ctx, request)).await
    }

    fn submit_routed(
        &self,
        route: Route,
        ctx: &RequestContext,
        request: RequestKind,
    ) -> Vec<PendingResponse> {
        match route {
            Route::One(partition) => vec![self.submit(ctx, partition, request)],
            Route::All => self.submit_to_all(ctx, request),
            Route::Parts(parts) if parts.is_empty() => {
                vec![PendingResponse::Ready(error_response(&request, ctx.version, ErrorCode::None))]
            }
            Route::Parts(parts) => {
                parts.into_iter().map(|(partition, part)| self.submit(ctx, partition, part)).collect()
            }
        }
    }

    fn submit(&self, ctx: &RequestContext, partition: i32, request: RequestKind) -> PendingResponse {
        match self.runtime.shard(partition) {
            Some(shard) => {
                PendingResponse::one(shard.submit(responses::call(ctx, self.random_id(), request)))
            }
            None => PendingResponse::Ready(error_response(&request, ctx.version, ErrorCode::NotCoordinator)),
        }
    }

    /// Submits a request to every shard on this broker.
    fn submit_to_all(&self, ctx: &RequestContext, request: RequestKind) -> Vec<PendingResponse> {
        let empty = PendingResponse::Ready(error_response(&request, ctx.version, ErrorCode::None));
        let shards = self.runtime.shards();
        let pending = shards.iter().map(|shard| {
            PendingResponse::one_of_all(shard.submit(responses::call(ctx, self.random_id(), request.clone())))
        });
        std::iter::once(empty).chain(pending).collect()
    }

    fn random_id(&self) -> Uuid {
        let mut rng = self.rng.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            if let Some(id) = Uuid::from_random(rng.u128(..).to_be_bytes()) {
                return id;
            }
        }
    }
}

fn error_response(request: &RequestKind, version: i16, code: ErrorCode) -> ResponseKind {
    RESPONSES.reject(request, version, code)
}
