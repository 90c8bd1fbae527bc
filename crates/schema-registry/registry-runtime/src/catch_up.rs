//! Waits until this broker's image has every write that was acknowledged before the call.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::is_planted;
use private_rpc::operations::ConfirmRegistryEnd;
use registry::RegistryErrorCode::{Forwarding, NoLeader, Timeout};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::state::{Position, Replayed, Result, SchemaRegistry};
use crate::topic;

/// The delay before a request is repeated during a leader change.
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// The time after which the end is confirmed again, because the log may no longer lead to it.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(1);

impl SchemaRegistry {
    /// Returns a current image. Creates the topic if necessary.
    pub(crate) async fn catch_up(self: &Arc<Self>, deadline: Instant) -> Result<Arc<Replayed>> {
        self.follow();
        if let Some(replayed) = self.loaded().filter(|_| is_planted!(SchemaMissingUnchecked)) {
            return Ok(replayed);
        }
        let mut last_error = NoLeader.error("the leader of _schemas is unresponsive");
        let attempts = async {
            loop {
                match self.confirmed_end().await {
                    Ok(end) => {
                        let cause = self.follow_error().unwrap_or_else(|| "it is still loading".to_owned());
                        last_error =
                            Timeout.error(format_args!("this broker has not read all of _schemas: {cause}"));
                        if let Ok(replayed) = timeout(REPLAY_TIMEOUT, self.replayed_to(end)).await {
                            return Ok(replayed);
                        }
                    }
                    Err(error) if matches!(error.code, NoLeader | Forwarding) => {
                        last_error = NoLeader.error(error);
                        sleep(RETRY_BACKOFF).await;
                    }
                    Err(error) => return Err(error),
                }
            }
        };
        let result = timeout_at(deadline, Box::pin(attempts)).await;
        result.unwrap_or(Err(last_error))
    }

    /// Waits until the image has the records before `end`.
    pub(crate) async fn replayed_to(&self, end: Position) -> Arc<Replayed> {
        let mut updates = self.replayed.subscribe();
        let found = updates.wait_for(|it| it.as_ref().is_some_and(|it| it.position.covers(end))).await;
        found.ok().and_then(|it| it.clone()).expect("the registry owns the sender")
    }

    /// Concurrent callers share a request to the leader, but only one that started after their own call.
    async fn confirmed_end(&self) -> Result<Position> {
        let started_before = self.confirmations.load(Ordering::SeqCst);
        let mut last = self.confirmed.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(number, _)| *number > started_before) {
            return result.clone();
        }
        let number = self.confirmations.fetch_add(1, Ordering::SeqCst) + 1;
        let result = self.request_end().await;
        *last = Some((number, result.clone()));
        result
    }

    async fn request_end(&self) -> Result<Position> {
        Box::pin(self.ensure_topic()).await?;
        let leader = topic::leadership(&self.options.published.get().image)?;
        if leader.node == self.options.config.node_id {
            return Box::pin(self.confirm_end()).await;
        }
        let response = self
            .while_leading(leader, self.send((&self.connections.ends, leader.node), ConfirmRegistryEnd {}))
            .await?;
        Ok(Position::of(&response))
    }
}
