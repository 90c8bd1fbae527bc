//! Heartbeats to one follower, which stay in flight after openraft has stopped waiting for them.
//!
//! openraft waits one heartbeat interval for a response. When the round trip is longer, each response arrives while it
//! waits for a later heartbeat, and is reported as the response to that one. The leader then keeps its leadership as long
//! as responses keep arriving.
//!
//! This makes openraft's lease last up to a round trip too long. Raft's safety does not depend on the lease, and
//! `Quorum::leads_for_certain`, which does, uses the true send times (`Peers::note_acknowledged`).

use std::collections::VecDeque;
use std::time::Duration;

use model::Mutant;
use openraft::errors::{RPCError, Unreachable};
use openraft::raft::{AppendEntriesResponse, StreamAppendResult};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::raft::runtime::spawn_local;
use crate::raft::types::{LogId, Types};

/// More than are sent before the first of them times out.
const IN_FLIGHT_MAX: usize = 32;

type Response = Result<AppendEntriesResponse<Types>, RPCError<Types>>;
type Outcome = Result<StreamAppendResult<Types>, RPCError<Types>>;

/// The heartbeats whose responses were not reported yet, the oldest first.
#[derive(Default)]
pub(super) struct Heartbeats(VecDeque<InFlight>);

struct InFlight {
    /// The entry that the follower is expected to have.
    previous: Option<LogId>,
    /// The response, and when it arrived.
    task: JoinHandle<(Response, Instant)>,
}

impl Heartbeats {
    /// Sends a heartbeat and returns its response or, if that takes most of `interval`, the newest earlier response.
    pub(super) async fn exchange(
        &mut self,
        previous: Option<LogId>,
        interval: Duration,
        request: impl Future<Output = Response> + 'static,
    ) -> Outcome {
        if self.0.len() == IN_FLIGHT_MAX {
            self.0.pop_front();
        }
        let task = spawn_local(async move { (request.await, Instant::now()) });
        self.0.push_back(InFlight { previous, task });
        if let Ok(outcome) = tokio::time::timeout(interval * 3 / 4, self.newest()).await {
            return outcome;
        }
        match self.late(previous, interval).await.filter(|_| !Mutant::LateHeartbeatDropped.is_planted()) {
            Some(result) => Ok(result),
            None => self.newest().await,
        }
    }

    /// Waits for the response to the newest heartbeat, which supersedes all others.
    async fn newest(&mut self) -> Outcome {
        let InFlight { previous, task } = self.0.back_mut().expect("one was just sent");
        let (previous, ended) = (*previous, task.await);
        self.0.clear();
        let (response, _) = ended.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))?;
        Ok(result_of(response?, previous))
    }

    /// Takes the responses to earlier heartbeats that have arrived. Returns the newest, unless it is stale: the leader may
    /// have sent nothing for a while.
    async fn late(
        &mut self,
        previous: Option<LogId>,
        interval: Duration,
    ) -> Option<StreamAppendResult<Types>> {
        let mut newest = None;
        while let Some(at) = self.0.iter().take(self.0.len() - 1).position(|sent| sent.task.is_finished()) {
            let sent = self.0.remove(at).expect("just found");
            if let Ok((Ok(response), arrived)) = sent.task.await
                && arrived.elapsed() <= interval * 2
            {
                // A success or a conflict at another entry says nothing about this one.
                newest = Some(result_of(response, previous.filter(|_| previous == sent.previous)));
            }
        }
        newest
    }
}

fn result_of(response: AppendEntriesResponse<Types>, previous: Option<LogId>) -> StreamAppendResult<Types> {
    match response {
        AppendEntriesResponse::Conflict if previous.is_none() => Ok(None),
        response => response.into_stream_result(previous, previous),
    }
}
