//! One term of the active controller, from its election to the loss of its leadership.
//!
//! A response that needs no record is sent only if the leader has heard from a majority within the election
//! timeout. A partitioned controller still considers itself the leader, and could otherwise report that a
//! topic does not exist after another controller created it.

use std::collections::VecDeque;

use cluster_link::{NotController, QueuedControllerRequest};
use controller::balancer::BrokerPresence;
use controller::batches::{BatchSize, MetadataBatch};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use locks::watch;
use model::{LeaderEpoch, Offset};
use net::task::Tasks;
use quorum::{Quorum, QuorumStatus};
use tokio::sync::{mpsc, oneshot};
use wire::messages::{RequestKind, ResponseKind};

use crate::liveness::LivenessMonitor;
use crate::working::{ControllerEvent, WorkingImage};
use crate::{ControllerOptions, TICK};

/// The maximum number of batches in flight. More would only queue for the same disks.
const IN_FLIGHT_MAX: usize = 16;
/// The maximum number of requests whose records share a batch.
const REQUESTS_PER_BATCH_MAX: usize = 512;

type QueuedResponse = (oneshot::Sender<Result<ResponseKind, NotController>>, ResponseKind);

/// The result of an append, with the responses that wait for it.
struct CompletedAppend {
    responses: Vec<QueuedResponse>,
    outcome: AppendOutcome,
}

enum AppendOutcome {
    Committed,
    /// The responses needed no records.
    NoRecords,
    Failed(String),
}

pub(super) struct ControllerTerm {
    epoch: LeaderEpoch,
    quorum: Quorum,
    working: WorkingImage,
    in_flight: FuturesOrdered<BoxFuture<'static, CompletedAppend>>,
    /// The size of each entry of `in_flight`.
    in_flight_sizes: VecDeque<BatchSize>,
    /// No batch is appended while more is in flight: the timeout of an append includes its wait for earlier ones.
    window: BatchSize,
    /// Responses whose records are still queued, each with the offset after its last record.
    waiting: VecDeque<(Offset, QueuedResponse)>,
}

impl ControllerTerm {
    /// Builds the working image from the published metadata. Returns `None` if the node stops meanwhile.
    pub(super) async fn start(
        options: &ControllerOptions,
        &QuorumStatus { epoch, log_end, .. }: &QuorumStatus,
        seed: u64,
        tasks: Tasks,
        presence: BrokerPresence,
    ) -> Option<Self> {
        let mut published = options.published.clone();
        let ready_at = options.quorum.status().borrow().high_watermark;
        let versioned = published.wait_for(|versioned| versioned.end_offset >= ready_at).await?;
        Some(Self {
            epoch,
            quorum: options.quorum.clone(),
            working: WorkingImage::new(options, &versioned, seed, log_end, tasks, presence),
            in_flight: FuturesOrdered::new(),
            in_flight_sizes: VecDeque::new(),
            window: options.tuning.settings.batch_limit,
            waiting: VecDeque::new(),
        })
    }

    /// Handles requests until leadership is lost. The outcome of uncommitted requests is then unknown to
    /// their senders. Returns the brokers' presence, which outlasts the term.
    pub(super) async fn run(
        mut self,
        requests: &mut mpsc::Receiver<QueuedControllerRequest>,
        status: &mut watch::Receiver<QuorumStatus>,
        liveness: &mut LivenessMonitor,
    ) -> BrokerPresence {
        liveness.on_activation();
        self.working.note_voters(&self.quorum);
        self.working.begin();
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            self.append_queued();
            if let Some(brokers) = self.working.probe_targets() {
                liveness.set_targets(brokers);
            }
            if self.in_flight.is_empty() {
                // Voter changes occupy offsets in the log too.
                self.working.note_log_end(status.borrow().log_end);
            }
            let has_capacity = self.in_flight.len() < IN_FLIGHT_MAX && self.working.batches.is_empty();
            tokio::select! {
                biased;
                changed = status.changed() => {
                    let failed = changed.is_err() || {
                        let current = status.borrow();
                        current.epoch != self.epoch || !current.is_leader_ready
                    };
                    if failed {
                        break;
                    }
                }
                Some(completed) = self.in_flight.next() => {
                    if !self.complete(completed) {
                        break;
                    }
                }
                () = liveness.changed() => {
                    for failed in liveness.failed_brokers() {
                        self.working.handle_event(ControllerEvent::BrokerFailed(failed));
                    }
                }
                () = self.working.recovery.ready(), if has_capacity => {
                    for queued in self.working.run_unclean_elections() {
                        self.decide(queued);
                    }
                }
                Some(first) = requests.recv(), if has_capacity => self.decide_requests(first, requests, liveness),
                _ = ticks.tick(), if has_capacity => {
                    self.working.note_voters(&self.quorum);
                    self.working.handle_event(ControllerEvent::Tick);
                }
                () = self.working.rounds.ready(&self.working.balancer), if has_capacity => {
                    for queued in self.working.run_balancer_round() {
                        self.decide(queued);
                    }
                }
            }
        }
        self.working.presence
    }

    /// Decides the queued requests, up to one batch.
    fn decide_requests(
        &mut self,
        first: QueuedControllerRequest,
        requests: &mut mpsc::Receiver<QueuedControllerRequest>,
        liveness: &mut LivenessMonitor,
    ) {
        let mut next = Some(first);
        while let Some(queued) = next {
            let queued = self.working.recovery.defer(queued);
            if let Some(queued) = queued.and_then(|it| self.working.rounds.defer(it, &self.working.balancer))
            {
                let request = self.decide(queued);
                if let Some(broker) = self.working.contacting_broker(&request) {
                    liveness.contacted(broker);
                }
            }
            let is_full =
                self.waiting.len() >= REQUESTS_PER_BATCH_MAX || self.working.batches.has_full_batch();
            next = if is_full { None } else { requests.try_recv().ok() };
        }
    }

    /// Decides a request, and queues its response behind its records. Returns the request.
    fn decide(&mut self, queued: QueuedControllerRequest) -> RequestKind {
        let response = self.working.decide(&queued.ctx, &queued.request);
        self.waiting.push_back((self.working.next_offset(), (queued.responder, response)));
        queued.request
    }

    /// Appends the queued batches that the window allows. Responses without records wait too: they may depend on
    /// batches that are not committed yet.
    fn append_queued(&mut self) {
        while BatchSize::total(self.in_flight_sizes.iter().copied()).is_within(self.window)
            && let Some(batch) = self.working.batches.pop()
        {
            self.append(batch);
        }
        if self.working.batches.is_empty() && !self.waiting.is_empty() {
            let responses = self.take_responses(self.working.next_offset());
            self.in_flight_sizes.push_back(BatchSize::default());
            self.in_flight.push_back(Box::pin(std::future::ready(CompletedAppend {
                responses,
                outcome: AppendOutcome::NoRecords,
            })));
        }
    }

    /// Removes the responses that depend only on records below `end`.
    fn take_responses(&mut self, end: Offset) -> Vec<QueuedResponse> {
        let count = self.waiting.partition_point(|(needed, _)| *needed <= end);
        self.waiting.drain(..count).map(|(_, response)| response).collect()
    }

    fn append(&mut self, batch: MetadataBatch) {
        let responses = self.take_responses(batch.end());
        let (quorum, epoch) = (self.quorum.clone(), self.epoch);
        // The base offset makes the append conditional: the batch depends on earlier ones, so it must fail if
        // one of them does. Broker epochs are offsets too, so they must be exact.
        let MetadataBatch { base_offset, records, size } = batch;
        self.in_flight_sizes.push_back(size);
        self.in_flight.push_back(Box::pin(async move {
            let outcome = match quorum.append(epoch, Some(base_offset), records).await {
                Ok(_) => AppendOutcome::Committed,
                Err(error) => AppendOutcome::Failed(error.to_string()),
            };
            CompletedAppend { responses, outcome }
        }));
    }

    /// Sends the responses of a completed append. Returns `false` if the working image is no longer valid.
    fn complete(&mut self, completed: CompletedAppend) -> bool {
        self.in_flight_sizes.pop_front();
        let is_certain = match &completed.outcome {
            AppendOutcome::Committed => true,
            // Another controller may have taken over and changed the state.
            AppendOutcome::NoRecords => self.quorum.has_leader_lease(),
            AppendOutcome::Failed(error) => {
                tracing::warn!(epoch = %self.epoch, error, "controller: a batch was not committed");
                false
            }
        };
        for (sender, response) in completed.responses {
            // The requester may have gone away.
            let _ = sender.send(if is_certain { Ok(response) } else { Err(NotController) });
        }
        !matches!(completed.outcome, AppendOutcome::Failed(_))
    }
}
