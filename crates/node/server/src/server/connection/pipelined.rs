//! Passes Produce requests that arrived together to the data plane in one call, so that their batches share a
//! write.
//!
//! Only requests that are already buffered are taken: none waits for more to arrive. They must be of one client ID, and
//! within what its quotas still allow, so a client at its limit is throttled after each request.

use std::pin::pin;

use auth::quota::QuotaType;
use tokio::time::Instant;
use wire::api::ApiKey;
use wire::messages::{ProduceRequest, RequestKind};
use wire::server::Body;

use super::throttling::{QuotaUsage, timed};
use super::{ClientConnection, CloseReason, DecodedRequest, run_first_stage, stall};
use crate::quotas::ApplicableQuotas;

/// The default `max.in.flight.requests.per.connection` of the Java producer.
const USUAL_MAX: usize = 5;
/// The assumed cost of a request under a `request_percentage`: 1 ms, which is far more than most take.
const REQUEST_PERCENT_SECONDS: f64 = 0.1;

impl ClientConnection {
    /// Whether a request can be handled together with the next one.
    pub(super) fn starts_pipeline(&self, body: &Body) -> bool {
        matches!(body, Body::Message(message) if matches!(**message, RequestKind::Produce(_)))
            && self.shared.context.broker.is_some()
            && self.frames.peek().is_some_and(is_produce)
    }

    /// Runs the first stage of a request of `bytes` bytes and of the Produce requests behind it, all of which were read at
    /// `now`.
    pub(super) async fn handle_pipelined(
        &mut self,
        (meta, ctx, body): DecodedRequest,
        mut bytes: usize,
        applicable: ApplicableQuotas,
        now: Instant,
    ) -> Result<(), CloseReason> {
        let quotas = applicable.has_any.then_some(&self.shared.context.quotas);
        let status = quotas.and_then(|quotas| quotas.record(&ctx, QuotaType::Produce, 0.0));
        // The cast from a float saturates.
        let bytes_max = status.map_or(usize::MAX, |status| status.remaining as usize);
        let time = quotas.filter(|_| applicable.has_request_quota);
        let time = time.and_then(|quotas| quotas.record(&ctx, QuotaType::Request, 0.0));
        let affordable =
            time.map_or(usize::MAX, |status| (status.remaining / REQUEST_PERCENT_SECONDS) as usize);
        let capacity = affordable.min(self.shared.limits.pipelined_max - self.pending.len());
        let (mut metas, mut contexts) = (Vec::with_capacity(USUAL_MAX), Vec::with_capacity(USUAL_MAX));
        let mut requests = Vec::with_capacity(USUAL_MAX);
        let mut next = into_produce(body).map(|request| (meta, ctx, request));
        while let Some((meta, ctx, request)) = next.take() {
            metas.push(meta);
            contexts.push(ctx);
            requests.push(request);
            let fits = |frame: &[u8]| metas.len() < capacity && bytes + frame.len() <= bytes_max;
            let Some(frame) = self.frames.next_buffered_if(|frame| is_produce(frame) && fits(frame)) else {
                break;
            };
            // The first request passed the check for a stall, but that depends on `acks`.
            let decoded = self.decode(frame.clone(), now).ok().filter(|(_, ctx, body)| {
                ctx.client_id == contexts[0].client_id
                    && (stall::acks(body) == Some(requests[0].acks) || !self.must_wait_for_stall(body))
            });
            next = decoded.and_then(|(meta, ctx, body)| Some((meta, ctx, into_produce(body)?)));
            match next {
                Some(_) => bytes += frame.len(),
                None => self.deferred = Some(frame),
            }
        }
        let mut usage = QuotaUsage::new(applicable);
        if status.is_some() {
            usage.record_produced(&self.shared.context.quotas, &contexts[0], bytes);
        }
        let (mut requests, mut done) = (requests.into_iter(), 0);
        while done < metas.len() {
            let broker = self.shared.context.broker.as_ref().expect("only a broker starts a pipeline");
            let (results, busy) = {
                let handling = pin!(timed(broker.data.handle_pipelined(&contexts[done..], &mut requests)));
                run_first_stage(handling, &mut self.outgoing, self.write.as_mut()).await?
            };
            usage.busy = busy / results.len() as u32;
            for result in results {
                match applicable.has_any {
                    true => self.enqueue_with_quotas(metas[done], &contexts[done], usage, result).await?,
                    false => self.enqueue(metas[done], result).await?,
                }
                done += 1;
            }
        }
        Ok(())
    }
}

fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&(ApiKey::Produce as i16).to_be_bytes())
}

fn into_produce(body: Body) -> Option<ProduceRequest> {
    let Body::Message(message) = body else { return None };
    let RequestKind::Produce(request) = *message else { return None };
    Some(request)
}
