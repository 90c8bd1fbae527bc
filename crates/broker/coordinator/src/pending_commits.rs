//! Holds back responses until the records they depend on are committed.
//!
//! ```text
//!   push --> pending, in log order --pop_below(high watermark)--> the effect applies, responses are ready
//!                |
//!                +--expire(now), after the timeout--> responses become errors; the effect may still apply
//! ```
//!
//! Every shard has such a queue. The *effect* is the state change of an append, in a type that the shard
//! chooses.

use std::collections::VecDeque;
use std::time::Duration;

use model::{ErrorCode, Millis, Offset};
use wire::messages::ResponseKind;

use crate::call::ShardReply;

/// An append that is not committed yet.
#[derive(Debug)]
struct PendingAppend<T> {
    /// The offset of its last record.
    last: Offset,
    effect: T,
    replies: Vec<ShardReply>,
    /// The time at which the replies become errors.
    deadline: Millis,
}

/// Replaces a response with an error response of the same API.
pub type SetError = fn(&mut ResponseKind, ErrorCode);

/// The uncommitted appends of a shard, and the responses that wait for them.
#[derive(Debug)]
pub struct PendingCommits<T> {
    timeout: Duration,
    set_error: SetError,
    pending: VecDeque<PendingAppend<T>>,
    ready: Vec<ShardReply>,
}

impl<T> PendingCommits<T> {
    /// Creates an empty queue. After `timeout`, `set_error` turns waiting responses into errors.
    pub fn new(timeout: Duration, set_error: SetError) -> Self {
        Self { timeout, set_error, pending: VecDeque::new(), ready: Vec::new() }
    }

    /// Adds an append whose last record is at `last`.
    pub fn push(&mut self, now: Millis, last: Offset, effect: T, replies: Vec<ShardReply>) {
        let in_order = self.pending.back().is_none_or(|before| before.last < last);
        assert!(in_order, "appends are out of offset order");
        self.pending.push_back(PendingAppend { last, effect, replies, deadline: now.after(self.timeout) });
    }

    /// Merges an append into the newest pending one, whose effect it replaces.
    pub fn push_merged(&mut self, last: Offset, effect: T, replies: Vec<ShardReply>) {
        let newest = self.pending.back_mut().expect("an append is pending");
        assert!(newest.last < last, "appends are out of offset order");
        (newest.last, newest.effect) = (last, effect);
        newest.replies.extend(replies);
    }

    /// Returns the number of pending appends.
    pub fn len(&self) -> usize {
        self.pending.len()
    }

    /// Whether all appends are committed.
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Removes the oldest append if it is below `high_watermark`, releases its responses and returns its
    /// effect.
    pub fn pop_below(&mut self, high_watermark: Offset) -> Option<T> {
        let first = self.pending.pop_front_if(|first| first.last < high_watermark)?;
        self.ready.extend(first.replies);
        Some(first.effect)
    }

    /// Iterates over the effects of the pending appends.
    pub fn effects_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.pending.iter_mut().map(|entry| &mut entry.effect)
    }

    /// Releases a response immediately.
    pub fn reply_now(&mut self, reply: ShardReply) {
        self.ready.push(reply);
    }

    /// Releases responses once all appends so far are committed.
    pub fn reply_after_commit(&mut self, replies: Vec<ShardReply>) {
        match self.pending.back_mut() {
            Some(last) => last.replies.extend(replies),
            None => self.ready.extend(replies),
        }
    }

    /// Returns the time at which [`PendingCommits::expire`] must be called next.
    pub fn next_deadline(&self) -> Option<Millis> {
        self.pending.iter().find(|entry| !entry.replies.is_empty()).map(|entry| entry.deadline)
    }

    /// Fails the responses that timed out. Their records may still be committed.
    pub fn expire(&mut self, now: Millis) {
        for entry in self.pending.iter_mut().take_while(|entry| entry.deadline <= now) {
            let timed_out = entry.replies.drain(..);
            self.ready.extend(timed_out.map(to_error(self.set_error, ErrorCode::CoordinatorNotAvailable)));
        }
    }

    /// Takes the responses that are ready to send.
    pub fn take_replies(&mut self) -> Vec<ShardReply> {
        std::mem::take(&mut self.ready)
    }

    /// Returns the remaining responses after a loss of leadership. Those that wait for a commit become
    /// NOT_COORDINATOR.
    pub fn unload(self) -> Vec<ShardReply> {
        let pending = self.pending.into_iter().flat_map(|entry| entry.replies);
        let pending = pending.map(to_error(self.set_error, ErrorCode::NotCoordinator));
        self.ready.into_iter().chain(pending).collect()
    }
}

fn to_error(set_error: SetError, code: ErrorCode) -> impl Fn(ShardReply) -> ShardReply {
    move |mut reply| {
        set_error(&mut reply.response, code);
        reply
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{ErrorCode, Millis, Offset};
    use wire::messages::{HeartbeatResponse, ResponseKind};

    use super::PendingCommits;
    use crate::call::{RequestToken, ShardReply};

    fn reply(token: u64) -> ShardReply {
        ShardReply { token: RequestToken(token), response: HeartbeatResponse::default().into() }
    }

    fn set_error(response: &mut ResponseKind, code: ErrorCode) {
        *response = HeartbeatResponse::default().with_error_code(code.code()).into();
    }

    /// Returns the token and error code of each reply.
    fn codes(replies: Vec<ShardReply>) -> Vec<(u64, ErrorCode)> {
        let code = |reply: &ShardReply| match &reply.response {
            ResponseKind::Heartbeat(response) => ErrorCode::from_code(response.error_code),
            other => panic!("{other:?}"),
        };
        replies.iter().map(|reply| (reply.token.0, code(reply))).collect()
    }

    fn three_appends() -> PendingCommits<&'static str> {
        let mut commits = PendingCommits::new(Duration::from_millis(100), set_error);
        for (at, effect) in [(1, "a"), (2, "b"), (3, "c")] {
            let last = Offset::new(at * 10);
            commits.push(Millis::new(at as u64), last, effect, vec![reply(at as u64)]);
        }
        commits
    }

    #[test]
    fn response_is_released_when_its_records_are_committed() {
        let mut commits = three_appends();
        assert_eq!(commits.pop_below(Offset::new(10)), None);
        assert_eq!(commits.pop_below(Offset::new(21)), Some("a"));
        assert_eq!(commits.pop_below(Offset::new(21)), Some("b"));
        assert_eq!(commits.pop_below(Offset::new(21)), None);
        commits.reply_after_commit(vec![reply(9)]);
        assert_eq!(codes(commits.take_replies()), [(1, ErrorCode::None), (2, ErrorCode::None)]);
        assert_eq!(commits.pop_below(Offset::new(31)), Some("c"));
        assert_eq!(codes(commits.take_replies()), [(3, ErrorCode::None), (9, ErrorCode::None)]);
    }

    #[test]
    fn timed_out_response_fails_but_effect_still_applies() {
        let mut commits = three_appends();
        assert_eq!(commits.next_deadline(), Some(Millis::new(101)));
        commits.expire(Millis::new(102));
        let timed_out = ErrorCode::CoordinatorNotAvailable;
        assert_eq!(codes(commits.take_replies()), [(1, timed_out), (2, timed_out)]);
        assert_eq!(commits.next_deadline(), Some(Millis::new(103)));
        assert_eq!(commits.pop_below(Offset::new(11)), Some("a"));
        assert!(commits.take_replies().is_empty());
    }

    #[test]
    fn unloading_fails_uncommitted_responses() {
        let mut commits = three_appends();
        assert_eq!(commits.pop_below(Offset::new(11)), Some("a"));
        let not_coordinator = ErrorCode::NotCoordinator;
        assert_eq!(
            codes(commits.unload()),
            [(1, ErrorCode::None), (2, not_coordinator), (3, not_coordinator)]
        );
    }
}
