//! Passes Produce requests that arrived together to the data plane in one call, so that their batches share a
//! write.
//!
//! Only requests that are already buffered are taken: none waits for more to arrive. A transactional request is
//! handled alone, because it may have to wait for its coordinator.

use std::pin::pin;

use tokio::time::Instant;
use wire::api::ApiKey;
use wire::messages::RequestKind;
use wire::server::Body;

use super::{ClientConnection, CloseReason, DecodedRequest, run_first_stage};

/// The default `max.in.flight.requests.per.connection` of the Java producer.
const USUAL_MAX: usize = 5;

impl ClientConnection {
    /// Whether a request can be handled together with the next one.
    pub(super) fn starts_pipeline(&self, body: &Body) -> bool {
        can_share_a_write(body) && self.frames.peek().is_some_and(is_produce)
    }

    /// Runs the first stage of `first` and of the Produce requests behind it, all of which were read at `now`.
    pub(super) async fn handle_pipelined(
        &mut self,
        first: DecodedRequest,
        now: Instant,
    ) -> Result<(), CloseReason> {
        let Some(broker) = &self.shared.context.broker else {
            return self.handle_unthrottled(first.0, first.1, first.2).await;
        };
        let capacity = self.shared.limits.pipelined_max - self.pending.len();
        let (mut metas, mut requests) = (Vec::with_capacity(USUAL_MAX), Vec::with_capacity(USUAL_MAX));
        let mut next = Some(Ok(first));
        while let Some(Ok((meta, ctx, Body::Message(message)))) =
            next.take_if(|next| next.as_ref().is_ok_and(|(_, _, body)| can_share_a_write(body)))
            && let RequestKind::Produce(request) = *message
        {
            metas.push(meta);
            requests.push((ctx, request));
            let frame = self.frames.next_buffered_if(|frame| requests.len() < capacity && is_produce(frame));
            next = frame.map(|frame| self.decode(frame, now));
        }
        let results = {
            let handling = pin!(broker.data.handle_pipelined(requests));
            run_first_stage(handling, &mut self.outgoing, self.write.as_mut()).await?
        };
        for (meta, result) in metas.into_iter().zip(results) {
            self.enqueue(meta, result).await?;
        }
        match next.transpose()? {
            Some((meta, ctx, body)) => Box::pin(self.handle_unthrottled(meta, ctx, body)).await,
            None => Ok(()),
        }
    }
}

fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&(ApiKey::Produce as i16).to_be_bytes())
}

fn can_share_a_write(body: &Body) -> bool {
    let Body::Message(message) = body else { return false };
    matches!(&**message, RequestKind::Produce(request) if request.transactional_id.is_none())
}
