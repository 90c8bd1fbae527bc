//! A request on its way to shards, perhaps in parts, and the answers joined again.
//!
//! What was asked has had its turn when this is made, or stands in the queue for it. What waits
//! is mostly the commit of what was appended, so joining is an answer's second stage, or none
//! where all is there.

use std::sync::Arc;

use auth::RequestContext;
use coordinator::{Call, Caller, Client};
use futures_util::FutureExt;
use model::{ErrorCode, Uuid};
use net::{Answer, Reply};
use tokio::sync::oneshot;
use wire::messages::{RequestKind, ResponseKind, text};

use crate::runtime::shell::{self, Answered};

/// A part of a request that was asked, or was refused.
#[allow(clippy::large_enum_variant, reason = "most requests have one part, whose answer is there at once")]
pub enum Asked {
    /// It was asked.
    Waiting {
        /// What a refusal is made of.
        call: Arc<Call>,
        /// Where the answer comes.
        answer: oneshot::Receiver<Answered>,
        /// What it is told when the shard is no more.
        gone: ErrorCode,
    },
    /// It is answered.
    Done(ResponseKind),
}

impl Asked {
    /// The shard was asked that the request belongs to.
    pub fn one((call, answer): (Arc<Call>, oneshot::Receiver<Answered>)) -> Self {
        Self::Waiting { call, answer, gone: ErrorCode::NotCoordinator }
    }

    /// One of all shards was asked; if it just went elsewhere, what it has is told there.
    pub fn one_of_all((call, answer): (Arc<Call>, oneshot::Receiver<Answered>)) -> Self {
        Self::Waiting { call, answer, gone: ErrorCode::None }
    }
}

/// What a coordinator makes of answers.
#[derive(Clone, Copy)]
pub struct Answers {
    /// Refuses a request of its own.
    pub refuse: fn(&RequestKind, i16, ErrorCode) -> Option<ResponseKind>,
    /// Adds the answer to one part to that of another.
    pub join: fn(&mut ResponseKind, ResponseKind),
}

impl Answers {
    /// A whole request refused.
    pub fn refused(&self, request: &RequestKind, version: i16, code: ErrorCode) -> ResponseKind {
        (self.refuse)(request, version, code).expect("only what is the coordinator's is asked")
    }

    /// Joins the answers to the parts of a request, now if they are there.
    pub fn gather(
        self,
        mut asked: Vec<Asked>,
        finish: impl FnOnce(ResponseKind) -> ResponseKind + Send + 'static,
    ) -> Answer {
        let mut all_there = true;
        for part in &mut asked {
            let Asked::Waiting { call, answer, gone } = part else { continue };
            let answered = match answer.try_recv() {
                Ok(answered) => answered,
                Err(oneshot::error::TryRecvError::Closed) => Err(*gone),
                Err(oneshot::error::TryRecvError::Empty) => {
                    all_there = false;
                    continue;
                }
            };
            *part = Asked::Done(self.response(call, answered));
        }
        let joining = async move { Reply::message(finish(self.join_all(asked).await)) };
        if all_there {
            return Answer::Now(joining.now_or_never().expect("nothing of it waits"));
        }
        Answer::Later(Box::pin(joining))
    }

    /// Waits for the answers to the parts of a request, of which there is one at least, and joins them.
    pub async fn join_all(self, asked: Vec<Asked>) -> ResponseKind {
        let mut joined: Option<ResponseKind> = None;
        for part in asked {
            let response = match part {
                Asked::Done(response) => response,
                Asked::Waiting { call, answer, gone } => {
                    self.response(&call, answer.await.unwrap_or(Err(gone)))
                }
            };
            match &mut joined {
                None => joined = Some(response),
                Some(joined) => (self.join)(joined, response),
            }
        }
        joined.expect("a request has one part at least")
    }

    fn response(&self, call: &Call, answered: Answered) -> ResponseKind {
        answered.unwrap_or_else(|code| self.refused(&call.request, call.caller.version, code))
    }
}

/// A request as a shard is asked. Its shell draws the token.
pub fn call(asker: &RequestContext, chance: Uuid, request: RequestKind) -> Call {
    let client = Client {
        id: text(asker.client_id.as_deref().unwrap_or_default()),
        // Java's words for an address without a name.
        host: text(&format!("/{}", asker.peer.host())),
    };
    let caller = Caller { token: shell::NO_TOKEN, version: asker.version };
    Call { caller, client, round_trip: asker.peer.line.round_trip(), chance, request }
}
