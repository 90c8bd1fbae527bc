//! Delivers the outstanding responses before a connection closes.
//!
//! A client that has closed its sending side, or has sent an invalid request, may still read. Its earlier requests
//! have taken effect, so it gets their responses.

use std::time::Duration;

use futures_util::StreamExt;
use net::FrameError;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;
use wire::api::ApiKey;

use super::{ClientConnection, CloseReason, flush};

/// The longest wait for a long-polling Fetch. It changes nothing, and its client has probably exited.
const FETCH_WAIT_MAX: Duration = Duration::from_secs(5);
/// The time that a client gets to read its last responses and close the connection.
const LINGER_MAX: Duration = Duration::from_secs(1);

impl ClientConnection {
    /// Sends the responses of all requests that have started, unless writing has failed.
    pub(super) async fn close(&mut self, reason: &CloseReason) {
        if matches!(reason, CloseReason::Io(_) | CloseReason::Encode(_)) {
            let _ = flush(&mut self.outgoing, self.write.as_mut()).await;
            return;
        }
        let is_fetch = self.last_api_key == ApiKey::Fetch as i16;
        let wait_max = if is_fetch { FETCH_WAIT_MAX } else { self.shared.limits.idle_max };
        if self.send_pending(wait_max).await.is_err() {
            let _ = flush(&mut self.outgoing, self.write.as_mut()).await;
        }
        // Closing a socket with unread bytes resets the connection, which discards the responses in transit.
        let has_unread = matches!(
            reason,
            CloseReason::InvalidRequest(_)
                | CloseReason::Rejected(_)
                | CloseReason::SessionExpired
                | CloseReason::Frame(FrameError::Length { .. })
        );
        // Other clients lose nothing by a reset, and must not delay a shutdown.
        let may_be_producing = self.has_produced
            && matches!(
                reason,
                CloseReason::Draining | CloseReason::LimitLowered | CloseReason::CredentialsChanged
            );
        if (has_unread || may_be_producing) && self.write.shutdown().await.is_ok() {
            let _ = timeout(LINGER_MAX, self.frames.discard_rest()).await;
        }
    }

    /// Sends the pending responses, until one takes longer than `wait_max`.
    async fn send_pending(&mut self, wait_max: Duration) -> Result<(), CloseReason> {
        loop {
            flush(&mut self.outgoing, self.write.as_mut()).await?;
            let Ok(Some((meta, reply))) = timeout(wait_max, self.pending.next()).await else { return Ok(()) };
            self.send_ready(meta, reply).await?;
        }
    }
}
