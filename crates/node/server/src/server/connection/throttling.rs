//! Handles the requests of clients that may have quotas.
//!
//! Produced bytes are counted when the request arrives, and fetched bytes when the response is ready. A
//! client over its quota gets the delay in `throttle_time_ms`, and its connection is muted for that long
//! (KIP-219). A throttled consumer gets an empty Fetch response, which keeps its fetch session valid.

use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use auth::RequestContext;
use auth::quota::QuotaType;
use net::{Chunk, HandlerResult, Reply};
use tokio::time::{Instant, Sleep};
use wire::messages::{Bytes, RequestKind, ResponseKind};
use wire::server::Body;

use super::{ClientConnection, CloseReason, DecodedRequest, ResponseMeta, run_first_stage};
use crate::context::NodeContext;
use crate::dispatch;
use crate::quotas::{ApplicableQuotas, ClientQuotas, is_inter_node_request};

/// The muting state of a connection.
#[derive(Default)]
pub(super) struct Mute {
    /// Whether a throttled response is pending or its delay is running.
    is_muted: bool,
    /// The delay, which starts when the response is sent.
    delay: Option<MuteDelay>,
}

/// A running throttle delay.
struct MuteDelay {
    end: Instant,
    /// Fires at the end of the delay, and periodically before it to check whether the quotas changed.
    timer: Pin<Box<Sleep>>,
    /// The version of the quotas that caused the delay.
    version: u64,
}

/// The interval at which a muted connection checks whether the quotas changed.
const QUOTA_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Mute {
    /// Whether the connection is muted.
    pub(super) fn is_muted(&self) -> bool {
        self.is_muted
    }

    /// Starts the delay when the throttled response is sent.
    pub(super) fn start_delay(&mut self, millis: u32, quotas: &ClientQuotas) {
        self.is_muted = true;
        let now = Instant::now();
        let end = now + Duration::from_millis(millis.into());
        if self.delay.as_ref().is_none_or(|delay| delay.end < end) {
            let timer = Box::pin(tokio::time::sleep_until(end.min(now + QUOTA_CHECK_INTERVAL)));
            self.delay = Some(MuteDelay { end, timer, version: quotas.version() });
        }
    }

    /// Waits until the delay has passed or the quotas have changed, and unmutes the connection.
    pub(super) async fn unmuted(&mut self, quotas: &ClientQuotas) {
        let Some(delay) = &mut self.delay else { return pending().await };
        loop {
            delay.timer.as_mut().await;
            let now = Instant::now();
            if now >= delay.end || delay.version != quotas.version() {
                break;
            }
            delay.timer.as_mut().reset(delay.end.min(now + QUOTA_CHECK_INTERVAL));
        }
        *self = Self::default();
    }
}

impl ClientConnection {
    /// Runs the first stage of a request, and charges it to the client's quotas.
    pub(super) async fn handle_with_quotas(
        &mut self,
        (meta, ctx, body): DecodedRequest,
        bytes: usize,
        applicable: ApplicableQuotas,
    ) -> Result<(), CloseReason> {
        let Body::Message(mut request) = body else { return self.handle_unthrottled(meta, ctx, body).await };
        if is_inter_node_request(&request) {
            return self.handle_unthrottled(meta, ctx, Body::Message(request)).await;
        }
        let quotas = &self.shared.context.quotas;
        let mut usage = QuotaUsage::new(applicable);
        match request.as_mut() {
            RequestKind::Produce(_) => usage.record_produced(quotas, &ctx, bytes),
            RequestKind::Fetch(fetch) => {
                usage.is_fetch = true;
                if let Some(status) = quotas.record(&ctx, QuotaType::Fetch, 0.0) {
                    usage.throttle = status.throttle_time;
                    fetch.max_bytes = fetch.max_bytes.min(quotas.fetch_bytes_max(&status));
                }
            }
            _ => {}
        }
        let (response, busy) = {
            let dispatching =
                dispatch_or_throttle(&self.shared.context, &ctx, meta.correlation_id, request, usage);
            run_first_stage(pin!(timed(dispatching)), &mut self.outgoing, self.write.as_mut()).await?
        };
        self.enqueue_with_quotas(meta, &ctx, QuotaUsage { busy, ..usage }, response).await
    }

    /// Sends a response after all earlier ones, with the throttle time that results from `usage`.
    pub(super) async fn enqueue_with_quotas(
        &mut self,
        mut meta: ResponseMeta,
        ctx: &RequestContext,
        mut usage: QuotaUsage,
        response: HandlerResult,
    ) -> Result<(), CloseReason> {
        self.mute.is_muted |= !usage.throttle.is_zero();
        match response {
            HandlerResult::Now(reply) => {
                let (meta, reply) = usage.finish(&self.shared.context.quotas, ctx, meta, reply);
                self.enqueue(meta, HandlerResult::Now(reply)).await
            }
            HandlerResult::Later(later) => {
                self.start_second_stage(&mut meta);
                let (quotas, ctx) = (self.shared.context.quotas.clone(), ctx.clone());
                self.pending.push_back(Box::pin(async move {
                    let (reply, busy) = timed(later).await;
                    usage.busy += busy;
                    usage.finish(&quotas, &ctx, meta, reply)
                }));
                Ok(())
            }
        }
    }
}

/// Dispatches a request. A throttled Fetch gets an empty response.
async fn dispatch_or_throttle(
    context: &Arc<NodeContext>,
    ctx: &RequestContext,
    id: i32,
    request: Box<RequestKind>,
    usage: QuotaUsage,
) -> HandlerResult {
    match *request {
        RequestKind::Fetch(fetch) if !usage.throttle.is_zero() => {
            dispatch::throttled_fetch(context, ctx, fetch).await
        }
        _ => dispatch::dispatch(context, ctx.clone(), id, Body::Message(request)).await,
    }
}

/// The quota usage of one request.
#[derive(Clone, Copy)]
pub(super) struct QuotaUsage {
    /// The throttle time that was known when the request arrived.
    throttle: Duration,
    is_fetch: bool,
    /// The thread time spent on the request.
    pub(super) busy: Duration,
    has_request_quota: bool,
}

impl QuotaUsage {
    pub(super) fn new(ApplicableQuotas { has_request_quota, .. }: ApplicableQuotas) -> Self {
        Self { throttle: Duration::ZERO, is_fetch: false, busy: Duration::ZERO, has_request_quota }
    }

    /// Charges the bytes of Produce requests to the client's quota.
    pub(super) fn record_produced(&mut self, quotas: &ClientQuotas, ctx: &RequestContext, bytes: usize) {
        let status = quotas.record(ctx, QuotaType::Produce, bytes as f64);
        self.throttle = status.map_or(Duration::ZERO, |status| status.throttle_time);
    }

    /// Records the usage of the response, and writes the throttle time into it.
    fn finish(
        self,
        quotas: &ClientQuotas,
        ctx: &RequestContext,
        meta: ResponseMeta,
        mut reply: Reply,
    ) -> (ResponseMeta, Reply) {
        if let Reply::Body(chunks) = &reply
            && self.is_fetch
            && self.throttle.is_zero()
        {
            let bytes: usize = chunks.iter().map(Chunk::len).sum();
            quotas.record(ctx, QuotaType::Fetch, bytes as f64);
        }
        // A share consumer has already acquired its records, so it is throttled afterward.
        let share_fetched = Some(share_fetch_bytes(&reply)).filter(|bytes| *bytes > 0);
        let share_fetched =
            share_fetched.and_then(|bytes| quotas.record(ctx, QuotaType::Fetch, bytes as f64));
        let share_fetched = share_fetched.map_or(Duration::ZERO, |status| status.throttle_time);
        let busy = self.has_request_quota.then_some(self.busy.as_secs_f64() * 100.0);
        let busy = busy.and_then(|percent| quotas.record(ctx, QuotaType::Request, percent));
        let busy =
            busy.map_or(Duration::ZERO, |status| status.throttle_time.min(quotas.request_throttle_max()));
        let throttle = self.throttle.max(share_fetched).max(busy).as_micros().div_ceil(1000);
        let throttle_ms =
            set_throttle_time(&mut reply, self.is_fetch, i32::try_from(throttle).unwrap_or(i32::MAX));
        (ResponseMeta { throttle_ms, ..meta }, reply)
    }
}

/// Returns the record bytes of a ShareFetch response.
fn share_fetch_bytes(reply: &Reply) -> usize {
    let Reply::Message(message) = reply else { return 0 };
    let ResponseKind::ShareFetch(response) = &**message else { return 0 };
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.records.as_ref().map_or(0, Bytes::len)).sum()
}

/// Writes the throttle time into a response that has the field, and returns it. A longer one from the
/// controller is kept.
fn set_throttle_time(reply: &mut Reply, is_fetch: bool, millis: i32) -> u32 {
    let mut throttle_ms = millis;
    match reply {
        Reply::Message(message) => {
            if let Some(field) = wire::throttle::field(message) {
                throttle_ms = millis.max(*field);
                *field = throttle_ms;
            }
        }
        // `throttle_time_ms` is the first field of a Fetch response.
        Reply::Body(chunks) if is_fetch && millis > 0 => {
            if let Some(Chunk::Bytes(head)) = chunks.first_mut() {
                let rest = head.split_off(size_of::<i32>());
                *head = millis.to_be_bytes().to_vec().into();
                chunks.insert(1, Chunk::Bytes(rest));
            }
        }
        _ => {}
    }
    u32::try_from(throttle_ms).unwrap_or(0)
}

/// Returns a future's output and the time spent polling it.
pub(super) async fn timed<F: Future>(future: F) -> (F::Output, Duration) {
    let mut future = pin!(future);
    let mut busy = Duration::ZERO;
    let output = poll_fn(|cx| {
        let start = Instant::now();
        let polled = future.as_mut().poll(cx);
        busy += start.elapsed();
        polled
    });
    let output = output.await;
    (output, busy)
}
