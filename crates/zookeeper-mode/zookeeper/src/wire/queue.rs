//! The FIFO queue of a session's requests. ZooKeeper responds in the same order.
//!
//! After a lost connection, unanswered requests are resent first and in their original order, so a parent
//! znode is still created before its children. The window restarts at one request and doubles with each
//! response, which isolates a request that itself makes the server close the connection.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::error::Error;
use super::messages::{ZkRequest, ZkResponse};
use super::watches::{WatchRequest, Watches};
use crate::jute::invalid;

/// The number of lost connections after which a request fails. Only the oldest in-flight request is charged
/// for a loss.
const LOSSES_MAX: u32 = 5;
/// The size from which a request may exceed `jute.maxbuffer` (1 MiB by default), which makes servers close
/// the connection.
const LARGE_REQUEST_BYTES: usize = 1_000_000;

pub(super) struct PendingRequest {
    pub request: ZkRequest,
    /// Whether the request may be executed twice.
    pub is_retriable: bool,
    pub watch: Option<WatchRequest>,
    pub reply: oneshot::Sender<Result<Bytes, Error>>,
}

impl PendingRequest {
    /// Sends the result to the caller, which may have stopped waiting.
    pub fn complete(self, result: Result<Bytes, Error>) {
        let _ = self.reply.send(result);
    }
}

struct InFlightRequest {
    xid: i32,
    pending: PendingRequest,
    losses: u32,
}

pub(super) struct ZkRequestQueue {
    /// Requests in flight on the current connection.
    in_flight: VecDeque<InFlightRequest>,
    /// Requests to send, each with its count of lost connections.
    unsent: VecDeque<(PendingRequest, u32)>,
    next_xid: i32,
    /// The limit on in-flight requests.
    window: usize,
}

impl Default for ZkRequestQueue {
    fn default() -> Self {
        Self { in_flight: VecDeque::new(), unsent: VecDeque::new(), next_xid: 1, window: usize::MAX }
    }
}

impl ZkRequestQueue {
    pub fn push(&mut self, pending: PendingRequest) {
        self.unsent.push_back((pending, 0));
    }

    /// Whether a request is in flight.
    pub fn has_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Returns the next frame to send, if the window allows one.
    pub fn next_frame(&mut self) -> Option<Vec<u8>> {
        if self.in_flight.len() >= self.window {
            return None;
        }
        // Skip requests whose callers have stopped waiting.
        while self.unsent.front().is_some_and(|(pending, _)| pending.reply.is_closed()) {
            self.unsent.pop_front();
        }
        let (pending, losses) = self.unsent.pop_front()?;
        let xid = self.next_xid;
        self.next_xid = xid.checked_add(1).unwrap_or(1);
        let frame = pending.request.frame(xid);
        self.in_flight.push_back(InFlightRequest { xid, pending, losses });
        Some(frame)
    }

    /// Completes the oldest in-flight request. Fails if the response has another xid.
    pub fn on_response(&mut self, response: ZkResponse, watches: &mut Watches) -> io::Result<()> {
        match self.in_flight.front() {
            Some(sent) if sent.xid == response.xid => {}
            expected => {
                let expected = expected.map_or("none".to_owned(), |sent| sent.xid.to_string());
                return Err(invalid(format!(
                    "received a response with xid {}, expected {expected}",
                    response.xid
                )));
            }
        }
        self.window = self.window.saturating_mul(2);
        if let Some(mut sent) = self.in_flight.pop_front() {
            if let Some(watch) = sent.pending.watch.take() {
                watches.on_response(watch, response.error);
            }
            sent.pending.complete(response.result());
        }
        Ok(())
    }

    /// Fails the oldest in-flight request, to which a malformed response must belong.
    pub fn on_malformed_response(&mut self, reason: &str) {
        if let Some(sent) = self.in_flight.pop_front() {
            sent.pending.complete(Err(Error::MalformedResponse(reason.to_owned())));
        }
    }

    /// Requeues the retriable in-flight requests after a lost connection, and fails the others.
    pub fn on_connection_loss(&mut self, cause: &str) {
        self.window = 1;
        if let Some(first) = self.in_flight.front_mut() {
            first.losses += 1;
        }
        while let Some(InFlightRequest { pending, losses, .. }) = self.in_flight.pop_back() {
            if pending.is_retriable && losses < LOSSES_MAX {
                self.unsent.push_front((pending, losses));
                continue;
            }
            let length = pending.request.len();
            let advice = match length {
                LARGE_REQUEST_BYTES.. => {
                    format!(
                        "; the request has {length} bytes, which may exceed the server's `jute.maxbuffer`"
                    )
                }
                _ => String::new(),
            };
            pending.complete(Err(Error::ConnectionLoss(format!("{cause}{advice}"))));
        }
    }

    /// Fails all requests, because the session has ended or no server is reachable.
    pub fn fail_all(&mut self, error: &Error) {
        let sent = self.in_flight.drain(..).map(|sent| sent.pending);
        for pending in sent.chain(self.unsent.drain(..).map(|(pending, _)| pending)) {
            pending.complete(Err(error.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::sync::oneshot::{self, Receiver};

    use super::{Error, LOSSES_MAX, PendingRequest, ZkRequest, ZkRequestQueue};
    use crate::wire::messages::ZkResponse;

    type Reply = Receiver<Result<Bytes, Error>>;

    fn enqueue(queue: &mut ZkRequestQueue, path: &str, is_retriable: bool) -> Reply {
        let (reply, receiver) = oneshot::channel();
        queue.push(PendingRequest {
            request: ZkRequest::get_data(path, false),
            is_retriable,
            watch: None,
            reply,
        });
        receiver
    }

    /// Drains the sendable frames, and returns the xid and path of each.
    fn frames(queue: &mut ZkRequestQueue) -> Vec<(u8, char)> {
        let describe = |frame: Vec<u8>| (frame[7], char::from(frame[frame.len() - 2]));
        std::iter::from_fn(|| queue.next_frame()).map(describe).collect()
    }

    fn respond(queue: &mut ZkRequestQueue, xid: i32) -> std::io::Result<()> {
        queue.on_response(
            ZkResponse { xid, zxid: 1, error: 0, body: Bytes::new() },
            &mut super::Watches::default(),
        )
    }

    #[test]
    fn lost_requests_are_resent_in_order_with_a_growing_window() {
        let mut queue = ZkRequestQueue::default();
        let mut replies: Vec<Reply> =
            ["a", "b", "c", "d", "e"].map(|path| enqueue(&mut queue, path, true)).into();
        assert_eq!(frames(&mut queue), [(1, 'a'), (2, 'b'), (3, 'c'), (4, 'd'), (5, 'e')]);
        respond(&mut queue, 1).expect("due");
        queue.on_connection_loss("gone");
        replies.push(enqueue(&mut queue, "f", true));
        assert_eq!(frames(&mut queue), [(6, 'b')]);
        respond(&mut queue, 6).expect("due");
        assert_eq!(frames(&mut queue), [(7, 'c'), (8, 'd')]);
        respond(&mut queue, 7).expect("due");
        assert_eq!(frames(&mut queue), [(9, 'e'), (10, 'f')]);
        for xid in [8, 9, 10] {
            respond(&mut queue, xid).expect("due");
        }
        assert!(!queue.has_in_flight());
        assert!(replies.iter_mut().all(|reply| reply.try_recv().is_ok_and(|result| result.is_ok())));
    }

    #[test]
    fn a_request_that_breaks_every_connection_fails_and_the_next_one_proceeds() {
        let mut queue = ZkRequestQueue::default();
        let (mut bad, mut good) = (enqueue(&mut queue, "a", true), enqueue(&mut queue, "b", true));
        for _ in 0..LOSSES_MAX {
            assert_eq!(frames(&mut queue)[0].1, 'a');
            queue.on_connection_loss("gone");
        }
        assert!(matches!(bad.try_recv(), Ok(Err(Error::ConnectionLoss(_)))));
        assert_eq!(frames(&mut queue).len(), 1);
        assert!(good.try_recv().is_err(), "the request is still pending");
    }

    #[test]
    fn a_non_retriable_request_is_not_resent() {
        let mut queue = ZkRequestQueue::default();
        let mut sent = enqueue(&mut queue, "a", false);
        frames(&mut queue);
        let mut unsent = enqueue(&mut queue, "b", false);
        queue.on_connection_loss("gone");
        assert_eq!(sent.try_recv(), Ok(Err(Error::ConnectionLoss("gone".to_owned()))));
        assert_eq!(frames(&mut queue), [(2, 'b')]);
        assert!(unsent.try_recv().is_err(), "the request is still pending");
    }

    #[test]
    fn out_of_order_responses_are_rejected() {
        let mut queue = ZkRequestQueue::default();
        assert!(respond(&mut queue, 1).is_err());
        let _replies = [enqueue(&mut queue, "a", true), enqueue(&mut queue, "b", true)];
        frames(&mut queue);
        assert!(respond(&mut queue, 2).is_err());
        assert!(respond(&mut queue, 1).is_ok());
    }
}
