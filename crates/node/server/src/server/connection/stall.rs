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
        let is_unreplicated = || matches!(body, Body::Message(it) if matches!(&**it, RequestKind::Produce(it) if it.acks != -1));
        (stall > context.config.session.heartbeat_timeout / 2
            || (stall > UNREPLICATED_STALL_MAX && is_unreplicated()))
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
