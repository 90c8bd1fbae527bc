//! Runs one shard on a partition that this broker leads: loading, requests, timers and unloading.
//!
//! ```text
//!   Loading --log replayed--> Open --leader epoch ends, or the node stops--> Closed
//!      |                       |                                               ^
//!      |                       +--panic--> Failed: a new runtime reloads       |
//!      +------------the log cannot be read, or the leader epoch ends-----------+
//! ```
//!
//! A request is one operation under the runtime's lock. Its records are appended immediately, as with
//! `acks=all`, and its response is sent when the high watermark passes them. Requests are queued, and the
//! thread that holds the lock runs them all. No request thread blocks on another, and a busy shard stays in
//! one CPU's cache. One background task per shard loads the log, runs timers, and sends responses when the
//! high watermark advances.
//!
//! The lock is never held across an await. The partition's lock is taken briefly while this lock is held,
//! never the other way around.

mod combining_lock;
mod load;
mod transactional;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use cluster_link::{PublishedMetadata, VersionedImage};
use config::OffsetsCodec;
use coordinator::{AppendFailure, Now, Record, RequestToken, ShardRequest};
use data_plane::{LeaderHandle, LeaderHandleError, Waiter};
use log::AppendError;
use model::{ErrorCode, LeaderEpoch, Millis, Offset, Timestamp, TopicId};
use net::faults::{Panic, catch};
use records::batch::{BatchBuilder, NewRecord};
use records::codec::Codec;
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;
use wire::messages::ResponseKind;

use crate::runtime::coordinator_shard::CoordinatorShard;
use combining_lock::CombiningLock;
pub use transactional::TxnContext;

/// The placeholder token of a call that has not been submitted yet.
pub const NO_TOKEN: RequestToken = RequestToken(0);
/// The backoff before the tombstones of a deleted topic are appended again.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Creates a shard.
pub type NewShard<H> = Box<dyn Fn(Offset, LeaderEpoch) -> H + Send + Sync>;
/// Starts a job. The shard may be unloaded before the job ends.
pub type RunJob<H> = Box<dyn Fn(Weak<ShardRuntime<H>>, <H as CoordinatorShard>::Job) + Send + Sync>;

/// The settings and callbacks that all shards of a coordinator share.
pub struct ShardContext<H: CoordinatorShard> {
    /// Creates an empty shard, given the partition's high watermark and leader epoch.
    pub new_shard: NewShard<H>,
    /// Runs a job in its own task and reports the result to the shard.
    pub run_job: RunJob<H>,
    /// The cluster metadata.
    pub published: PublishedMetadata,
    /// The compression codec for appended batches.
    pub codec: Codec,
    /// The number of bytes to read at a time while loading.
    pub load_bytes: usize,
}

/// Converts a configured codec to a batch codec.
pub fn codec(configured: OffsetsCodec) -> Codec {
    match configured {
        OffsetsCodec::None => Codec::None,
        OffsetsCodec::Gzip => Codec::Gzip,
        OffsetsCodec::Snappy => Codec::Snappy,
        OffsetsCodec::Lz4 => Codec::Lz4,
        OffsetsCodec::Zstd => Codec::Zstd,
    }
}

/// A shard and its partition.
pub struct ShardRuntime<H: CoordinatorShard> {
    weak_self: Weak<Self>,
    leader: LeaderHandle,
    context: Arc<ShardContext<H>>,
    ops: CombiningLock<RuntimeState<H>, QueuedRequest>,
    /// The token for the next request.
    next_token: AtomicU64,
    /// Wakes the background task when it has work earlier than planned.
    wakeup: Notify,
    /// Wakes the background task when the partition advances for a reason other than this shard's own append.
    progress: Arc<Waiter>,
}

/// A request in the queue.
struct QueuedRequest {
    call: Arc<ShardRequest>,
    txn: Option<TxnContext>,
    sender: oneshot::Sender<ShardResult>,
}

struct RuntimeState<H> {
    stage: ShardStage<H>,
    /// Deleted topics whose state must still be removed.
    deleted_topics: VecDeque<(TopicId, String)>,
    /// The earliest time to retry the tombstones of deleted topics. Without it, a failed disk would make
    /// every wakeup of the task fail and retry in a loop.
    retry_deletions_at: Millis,
}

/// The lifecycle state of a shard.
enum ShardStage<H> {
    Loading,
    Open(Box<Open<H>>),
    /// A new runtime must load the shard: an operation panicked, or a log that did not load was repaired.
    Failed,
    Closed,
}

/// A loaded shard.
struct Open<H> {
    shard: H,
    waiting: BTreeMap<RequestToken, oneshot::Sender<ShardResult>>,
    /// The metadata that the shard has, once it is open.
    metadata: Option<Arc<VersionedImage>>,
    /// The time of the background task's next timer.
    wakes_at: Option<Millis>,
    sync_is_due: bool,
}

/// The next action of the background task.
enum TaskAction {
    Wait(Option<Millis>),
    Sync,
    End,
}

/// A response, or the error code for one. An unloaded shard sends neither and closes the channel.
pub type ShardResult = Result<ResponseKind, ErrorCode>;

impl<H: CoordinatorShard> ShardRuntime<H> {
    /// Creates a runtime in the loading state. [`ShardRuntime::run`] loads the shard.
    pub fn new(mut leader: LeaderHandle, context: Arc<ShardContext<H>>) -> Arc<Self> {
        let progress = leader.subscribe();
        let ops = CombiningLock::new(RuntimeState {
            stage: ShardStage::Loading,
            deleted_topics: VecDeque::new(),
            retry_deletions_at: Millis::default(),
        });
        Arc::new_cyclic(|weak_self| Self {
            weak_self: weak_self.clone(),
            leader,
            context,
            ops,
            next_token: AtomicU64::new(NO_TOKEN.0 + 1),
            wakeup: Notify::new(),
            progress,
        })
    }

    /// Returns the partition handle for this leader epoch.
    pub fn leader(&self) -> &LeaderHandle {
        &self.leader
    }

    /// Queues a request behind earlier ones. Also returns the call, which is needed to build an error
    /// response.
    pub fn submit(&self, call: ShardRequest) -> (Arc<ShardRequest>, oneshot::Receiver<ShardResult>) {
        self.submit_in_txn(call, None)
    }

    /// Like [`ShardRuntime::submit`], but appends the records as part of a producer's transaction.
    pub fn submit_in_txn(
        &self,
        mut call: ShardRequest,
        txn: Option<TxnContext>,
    ) -> (Arc<ShardRequest>, oneshot::Receiver<ShardResult>) {
        call.caller.token = RequestToken(self.next_token.fetch_add(1, Ordering::Relaxed));
        let call = Arc::new(call);
        let (sender, receiver) = oneshot::channel();
        self.ops.push(QueuedRequest { call: call.clone(), txn, sender });
        self.run_queued();
        (call, receiver)
    }

    /// Schedules the removal of a deleted topic's state.
    pub fn on_topic_deleted(&self, id: TopicId, name: &str) {
        self.with_state(|state| state.deleted_topics.push_back((id, name.to_owned())));
        self.wakeup.notify_one();
    }

    /// Makes the background task pass the current metadata to the shard.
    pub fn wake(&self) {
        self.wakeup.notify_one();
    }

    /// Delivers the result of a job to the shard and wakes the background task. Does nothing if the shard is
    /// unloaded.
    pub fn notify(&self, deliver_result: impl FnOnce(&mut H, Now)) {
        let now = self.now();
        self.with_state(|state| {
            let ShardStage::Open(open) = &mut state.stage else { return };
            match catch(|| deliver_result(&mut open.shard, now)) {
                Ok(()) => self.wakeup.notify_one(),
                Err(panic) => self.fail(state, NO_TOKEN, &panic),
            }
        });
    }

    /// Reads from the shard after passing it the current metadata. Returns `None` if it is not loaded.
    pub fn read_current<T>(&self, read: impl FnOnce(&H) -> Option<T>) -> Option<T> {
        let now = self.now();
        self.with_state(|state| {
            let ShardStage::Open(open) = &mut state.stage else { return None };
            if self.refresh_metadata(open, now) {
                self.wakeup.notify_one();
            }
            read(&open.shard)
        })
    }

    /// Loads the shard and runs it until the leader epoch ends or the node stops. After a panic, returns the
    /// runtime that replaces this one.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> Option<Arc<Self>> {
        let revision = self.leader.intact_revision();
        let loaded = tokio::select! {
            loaded = self.load() => loaded,
            () = stop.cancelled() => None,
        };
        let has_failed = loaded.is_none();
        self.open(loaded);
        if has_failed && stop.run_until_cancelled(self.leader.wait_for_repair(revision)).await == Some(true) {
            self.with_state(|state| state.stage = ShardStage::Failed);
        }
        loop {
            match self.with_state(|state| self.try_step(state)) {
                TaskAction::End => return self.close(),
                TaskAction::Sync => self.leader.sync().await,
                TaskAction::Wait(due) => {
                    let timer = async {
                        match due {
                            Some(due) => tokio::time::sleep(due.since(self.now().clock)).await,
                            None => std::future::pending().await,
                        }
                    };
                    tokio::select! {
                        () = self.progress.progress() => {}
                        // Yield, because a constant stream of requests could starve other tasks on this
                        // thread.
                        () = self.wakeup.notified() => tokio::task::yield_now().await,
                        () = timer => {}
                        () = stop.cancelled() => return self.close(),
                    }
                }
            }
        }
    }

    /// Runs `action` under the lock, and then the requests that were queued in the meantime.
    fn with_state<T>(&self, action: impl FnOnce(&mut RuntimeState<H>) -> T) -> T {
        let result = action(&mut self.ops.lock());
        self.run_queued();
        result
    }

    fn run_queued(&self) {
        loop {
            let mut is_open = false;
            let is_done = self.ops.drain(|state, queued| {
                let token = queued.call.caller.token;
                if let Err(panic) = catch(|| self.run_request(state, queued)) {
                    self.fail(state, token, &panic);
                }
                is_open = matches!(state.stage, ShardStage::Open(_));
            });
            if is_done {
                return;
            }
            if is_open {
                // The background task runs the remaining requests.
                return self.wakeup.notify_one();
            }
        }
    }

    /// Marks the shard as failed after a panic, so that it is reloaded.
    ///
    /// The panic stems from a client request and would recur on any other leader, so it must stop neither the
    /// current thread nor the node. The request with `token` fails with UNKNOWN_SERVER_ERROR. Other pending
    /// requests see their channel close, and their clients retry.
    fn fail(&self, state: &mut RuntimeState<H>, token: RequestToken, panic: &Panic) {
        let (partition, epoch) = (self.leader.name(), self.leader.epoch());
        tracing::error!(%partition, %epoch, %panic, "a coordinator shard panicked; reloading it from its log");
        if let ShardStage::Open(mut open) = std::mem::replace(&mut state.stage, ShardStage::Failed)
            && let Some(sender) = open.waiting.remove(&token)
        {
            send_error(sender, ErrorCode::UnknownServerError);
        }
        self.wakeup.notify_one();
    }

    /// Runs one request. If the shard is unloaded, the response channel is closed.
    fn run_request(&self, state: &mut RuntimeState<H>, QueuedRequest { call, txn, sender }: QueuedRequest) {
        let open = match &mut state.stage {
            ShardStage::Open(open) => open,
            ShardStage::Loading | ShardStage::Failed => {
                return send_error(sender, ErrorCode::CoordinatorLoadInProgress);
            }
            ShardStage::Closed => return,
        };
        let Some(extent) = self.leader.offsets() else {
            return self.wakeup.notify_one();
        };
        open.waiting.insert(call.caller.token, sender);
        let now = self.now();
        let has_trash_changed = self.refresh_metadata(open, now);
        open.shard.on_high_watermark(now, extent.high_watermark);
        if has_trash_changed || open.wakes_at.is_some_and(|due| due <= now.clock) {
            // The background task is late. Run the timers first, so that this request does not see expired
            // sessions, or miss restored offsets.
            self.on_timeout(open, now);
        }
        let Some(records) = open.shard.handle(now, &call) else {
            let sender = open.waiting.remove(&call.caller.token);
            return sender.into_iter().for_each(|sender| send_error(sender, ErrorCode::InvalidRequest));
        };
        // The shard reports a failed append in its response.
        self.append(open, now, &records, txn);
        self.deliver(open);
        let due = open.shard.next_deadline();
        if open.sync_is_due || due.is_some_and(|due| open.wakes_at.is_none_or(|wakes| due < wakes)) {
            self.wakeup.notify_one();
        }
    }

    fn now(&self) -> Now {
        let (clock, time) = self.leader.clocks();
        Now { clock, time: time.stamp, confirmed: time.confirmed }
    }

    fn open(&self, loaded: Option<H>) {
        let open = loaded.map(|shard| {
            Box::new(Open {
                shard,
                waiting: BTreeMap::new(),
                metadata: None,
                wakes_at: None,
                sync_is_due: false,
            })
        });
        self.with_state(|state| state.stage = open.map_or(ShardStage::Closed, ShardStage::Open));
    }

    fn try_step(&self, state: &mut RuntimeState<H>) -> TaskAction {
        catch(|| self.step(state)).unwrap_or_else(|panic| {
            self.fail(state, NO_TOKEN, &panic);
            TaskAction::End
        })
    }

    /// Runs all background work that is due.
    fn step(&self, state: &mut RuntimeState<H>) -> TaskAction {
        let RuntimeState { stage, deleted_topics, retry_deletions_at } = state;
        let ShardStage::Open(open) = stage else { return TaskAction::End };
        let Some(extent) = self.leader.offsets() else { return TaskAction::End };
        let now = self.now();
        self.refresh_metadata(open, now);
        open.shard.on_high_watermark(now, extent.high_watermark);
        self.on_timeout(open, now);
        if now.clock >= *retry_deletions_at && self.remove_deleted_topics(open, now, deleted_topics) {
            *retry_deletions_at = now.clock.after(RETRY_BACKOFF);
        }
        let retry = (!deleted_topics.is_empty()).then_some(*retry_deletions_at);
        self.deliver(open);
        if std::mem::take(&mut open.sync_is_due) {
            return TaskAction::Sync;
        }
        open.wakes_at = open.shard.next_deadline().into_iter().chain(retry).min();
        TaskAction::Wait(open.wakes_at)
    }

    /// Runs the shard's expired timers.
    fn on_timeout(&self, open: &mut Open<H>, mut now: Now) {
        let is_due = open.shard.next_deadline().is_some_and(|due| due <= now.clock);
        if is_due && !self.leader.has_current_settings() {
            // The cluster may have agreed on a longer retention, and expired state has no trash.
            now.confirmed = Timestamp::new(0);
        } else if is_due {
            now.confirmed = self.leader.expiry_time(open.shard.retention());
        }
        loop {
            let records = open.shard.tick(now);
            if records.is_empty() {
                return;
            }
            self.append(open, now, &records, None);
        }
    }

    /// Removes the state of deleted topics. Returns whether an append failed and must be retried.
    fn remove_deleted_topics(
        &self,
        open: &mut Open<H>,
        now: Now,
        deleted_topics: &mut VecDeque<(TopicId, String)>,
    ) -> bool {
        while let Some((id, name)) = deleted_topics.front() {
            let records = open.shard.on_topic_deleted(now, *id, name);
            if records.is_empty() {
                deleted_topics.pop_front();
            } else if !self.append(open, now, &records, None) {
                return true;
            }
        }
        false
    }

    /// Passes the metadata to the shard if it changed. Returns whether its deleted topics may have changed.
    fn refresh_metadata(&self, open: &mut Open<H>, now: Now) -> bool {
        let versioned = self.context.published.get();
        if open.metadata.as_ref().is_some_and(|old| old.end_offset == versioned.end_offset) {
            return false;
        }
        open.shard.on_metadata_update(&versioned);
        // Images share the entries that did not change.
        let new = versioned.image.deleted_topics().map(std::ptr::from_ref);
        let old = open.metadata.replace(versioned.clone());
        let has_changed = old.is_none_or(|old| {
            old.image.deleted_topics().map(std::ptr::from_ref).ne(new)
                || old.image.mirrors() != versioned.image.mirrors()
        });
        if has_changed {
            open.shard.on_trash_changed(now);
        }
        has_changed
    }

    /// Appends an operation's records and reports the result to the shard. Returns whether the append
    /// succeeded.
    fn append(&self, open: &mut Open<H>, now: Now, records: &[Record], txn: Option<TxnContext>) -> bool {
        if records.is_empty() {
            return true;
        }
        let batch = self.encode(now, records, txn);
        let verification = txn.map(|txn| txn.verification);
        let appended = batch.and_then(|batch| self.leader.append(batch, verification).map_err(failure));
        match appended {
            Ok(appended) => {
                open.shard.on_appended(appended.last);
                open.shard.on_high_watermark(now, appended.high_watermark);
                open.sync_is_due |= appended.sync_is_due;
                true
            }
            Err(failure) => {
                tracing::debug!(partition = %self.leader.name(), %failure, "cannot append coordinator records");
                open.shard.on_append_failed(failure);
                if failure == AppendFailure::NotLeader {
                    self.wakeup.notify_one();
                }
                false
            }
        }
    }

    /// Sends the shard's responses and starts its jobs.
    fn deliver(&self, open: &mut Open<H>) {
        for reply in open.shard.take_replies() {
            if let Some(sender) = open.waiting.remove(&reply.token) {
                // The client may have disconnected.
                let _ = sender.send(Ok(reply.response));
            }
        }
        for job in open.shard.take_jobs() {
            (self.context.run_job)(self.weak_self.clone(), job);
        }
    }

    fn encode(
        &self,
        now: Now,
        records: &[Record],
        txn: Option<TxnContext>,
    ) -> Result<Vec<u8>, AppendFailure> {
        let mut builder =
            BatchBuilder::new(Offset::ZERO, self.leader.epoch()).codec(self.context.codec, None);
        if let Some(txn) = txn {
            builder = builder.producer(txn.producer(), true);
        }
        for Record { key, value } in records {
            let timestamp = now.time;
            builder.push(&NewRecord { timestamp, key: Some(key), value: value.as_deref(), headers: &[] });
        }
        let mut batch = Vec::with_capacity(builder.size_bytes());
        builder.finish(&mut batch).map_err(|_| AppendFailure::Unserializable)?;
        Ok(batch)
    }

    /// Unloads the shard and fails its pending requests. After a panic, returns the runtime that replaces
    /// this one.
    fn close(&self) -> Option<Arc<Self>> {
        let (stage, deleted_topics) = self.with_state(|state| {
            (
                std::mem::replace(&mut state.stage, ShardStage::Closed),
                std::mem::take(&mut state.deleted_topics),
            )
        });
        if let ShardStage::Failed = stage {
            let next = Self::new(self.leader.clone(), self.context.clone());
            next.with_state(|state| state.deleted_topics = deleted_topics);
            return Some(next);
        }
        if let ShardStage::Open(open) = stage {
            let Open { shard, mut waiting, .. } = *open;
            for reply in shard.unload() {
                if let Some(sender) = waiting.remove(&reply.token) {
                    // The client may have disconnected.
                    let _ = sender.send(Ok(reply.response));
                }
            }
            tracing::info!(partition = %self.leader.name(), epoch = %self.leader.epoch(), "unloaded");
        }
        None
    }
}

fn send_error(sender: oneshot::Sender<ShardResult>, code: ErrorCode) {
    // The client may have disconnected.
    let _ = sender.send(Err(code));
}

/// Converts a partition error to the coordinator's append failure.
fn failure(error: LeaderHandleError) -> AppendFailure {
    match error {
        LeaderHandleError::NotLeader(_) => AppendFailure::NotLeader,
        LeaderHandleError::NotEnoughReplicas(_) => AppendFailure::Unavailable,
        LeaderHandleError::TooLarge { .. } => AppendFailure::TooLarge,
        LeaderHandleError::Log(error) if error.code() == ErrorCode::KafkaStorageError => {
            AppendFailure::NotLeader
        }
        LeaderHandleError::Log(AppendError::Producer(error)) => AppendFailure::Rejected(error.code()),
        LeaderHandleError::Log(_) => AppendFailure::Unserializable,
    }
}
