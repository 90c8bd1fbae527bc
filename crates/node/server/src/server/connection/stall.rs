//! Makes a broker unresponsive while it is stalled for long, usually by a disk that hangs.
//!
//! A blocked connection thread is replaced, so the broker would keep responding. But the tasks that apply metadata soon
//! wait for the same partition lock. The broker would then act as the leader long after the controller has replaced it,
//! and acknowledge records that are truncated later. And while it passes for healthy, the partitions on that disk get no
//! other leader.
//!
//! So requests wait once a stall has lasted for half of the session timeout, which is before the controller can fence the
//! broker for it. The only broker of a cluster continues, since no other could take over.
//!
//! Records that are acknowledged without replication wait much sooner. A follower fetches all its partitions in one request,
//! which is probably blocked too, so a failover would lose them.

use std::time::Duration;

use wire::api::ListenerKind;
use wire::messages::RequestKind;
use wire::server::Body;

use super::{ClientConnection, CloseReason, flush};

const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The stall after which Produce requests wait, unless they have `acks=all`.
const UNREPLICATED_STALL_MAX: Duration = Duration::from_millis(100);

impl ClientConnection {
    pub(super) fn must_wait_for_stall(&self, body: &Body) -> bool {
        let (context, stall) = (&self.shared.context, self.place.stall());
        is_too_long(stall, context.config.session.heartbeat_timeout, body)
            && self.shared.listener.kind == ListenerKind::Broker
            && context.published.get().image.brokers().nth(1).is_some()
    }

    pub(super) async fn wait_for_stall(&mut self, body: &Body) -> Result<(), CloseReason> {
        flush(&mut self.outgoing, self.write.as_mut()).await?;
        while self.must_wait_for_stall(body) {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }
}

/// Whether a stall has lasted too long to handle this request.
fn is_too_long(stall: Duration, session_timeout: Duration, body: &Body) -> bool {
    stall > session_timeout / 2 || stall > UNREPLICATED_STALL_MAX && acks(body).is_some_and(|it| it != -1)
}

/// Returns the `acks` of a Produce request.
pub(super) fn acks(body: &Body) -> Option<i16> {
    let Body::Message(message) = body else { return None };
    let RequestKind::Produce(request) = &**message else { return None };
    Some(request.acks)
}

#[cfg(test)]
mod tests {
    use wire::messages::{MetadataRequest, ProduceRequest};

    use super::*;

    #[test]
    fn unreplicated_writes_wait_sooner_than_other_requests() {
        let produce = |acks| RequestKind::from(ProduceRequest::default().with_acks(acks));
        for (request, limit_ms) in [
            (produce(0), 100),
            (produce(1), 100),
            (produce(-1), 3_000),
            (MetadataRequest::default().into(), 3_000),
        ] {
            let body = Body::Message(Box::new(request));
            let waits = |ms| is_too_long(Duration::from_millis(ms), Duration::from_secs(6), &body);
            assert_eq!([limit_ms, limit_ms + 1].map(waits), [false, true]);
        }
    }
}
