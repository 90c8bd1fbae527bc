//! Replays the committed records of `_schemas` from its leader, and publishes the image.
//!
//! While the log is loaded again, the previous image stays published, so that known IDs keep resolving.

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use model::Offset;
use net::faults::caught;
use private_rpc::diagnosis::RegistryResponse;
use private_rpc::operations::ReadRegistryLog;
use records::batch::{Batches, DECOMPRESSED_BYTES_MAX};
use registry::Image;
use registry::RegistryErrorCode::Storage;
use tokio::time::{Instant, timeout};

use crate::leader::AT_END;
use crate::state::{Position, Replayed, Result, SchemaRegistry};
use crate::topic;

/// The first and the longest backoff after a failed read. A metadata change ends it.
const BACKOFFS: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(500)];
/// After this long without a read, the log is loaded again, because compaction may have removed tombstones.
const GAP_MAX: Duration = Duration::from_secs(60);

struct Follower {
    registry: Arc<SchemaRegistry>,
    replayed: Replayed,
    read_at: Instant,
}

impl SchemaRegistry {
    /// Starts to follow the topic, unless that has happened.
    pub(crate) fn follow(self: &Arc<Self>) {
        if !self.is_started.load(Ordering::Relaxed) && !self.is_started.swap(true, Ordering::Relaxed) {
            let replayed = Replayed::new(self.empty_image());
            let following = Follower { registry: self.clone(), replayed, read_at: Instant::now() }.run();
            self.tasks.spawn("the schema registry", self.stop.clone().run_until_cancelled_owned(following));
        }
    }
}

impl Follower {
    async fn run(mut self) {
        let (mut published, mut backoff) = (self.registry.options.published.clone(), BACKOFFS[0]);
        loop {
            // Any client may have written the topic, so its records must not stop the node.
            let step = caught(Box::pin(self.step())).await;
            let error = step.map_or_else(|panic| Some(panic.to_string()), |it| it.err().map(|it| it.message));
            if error.is_some() && error != self.registry.follow_error() {
                tracing::debug!(error, "the schema registry cannot read its topic");
            }
            self.registry.set_follow_error(error.clone());
            backoff = match error {
                None => BACKOFFS[0],
                Some(_) => match timeout(backoff, published.changed()).await {
                    Ok(None) => return,
                    // A new leader serves only once it has applied the change.
                    Ok(Some(())) => BACKOFFS[0],
                    Err(_) => (backoff * 2).min(BACKOFFS[1]),
                },
            };
        }
    }

    async fn step(&mut self) -> Result {
        let from = self.replayed.position;
        let response = self.read(from).await?;
        let has_gap = std::mem::replace(&mut self.read_at, Instant::now()).elapsed() > GAP_MAX;
        if response.has_diverged {
            if let Some(loaded) = self.registry.loaded() {
                self.registry
                    .before_loss
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .get_or_insert(loaded);
            }
            tracing::warn!(offset = %from.offset, "_schemas was replaced or has lost records; the schema registry loads it again");
        }
        if response.has_diverged || (has_gap && from != Position::default()) {
            self.replayed = Replayed::new(self.replayed.image.emptied());
            return Ok(());
        }
        let (position, is_at_end) = (Position::of(&response), response.status == AT_END);
        let RegistryResponse { body, start_offset, .. } = response;
        if !body.is_empty() {
            let image = self.registry.with_reserved_ids(&self.replayed.image);
            let replaying = self.registry.options.blocking.run(move || replay(image, &body, from.offset));
            self.replayed.image = replaying.await.map_err(|error| {
                Storage.error(format_args!("cannot read _schemas after offset {}: {error}", from.offset))
            })?;
        }
        (self.replayed.position, self.replayed.start_offset) = (position, start_offset);
        if is_at_end {
            self.registry.is_lagging.store(false, Ordering::Relaxed);
            let previous = self.registry.replayed.send_replace(Some(Arc::new(self.replayed.clone())));
            if previous.is_none() {
                let versions = self.replayed.image.version_count();
                tracing::info!(versions, offset = %position.offset, "the schema registry has loaded _schemas");
            }
        }
        Ok(())
    }

    async fn read(&self, from: Position) -> Result<RegistryResponse> {
        let registry = &self.registry;
        let leader = topic::leadership(&registry.options.published.get().image)?;
        if leader.node == registry.options.config.node_id {
            return registry.read_log(from).await;
        }
        let Position { topic: topic_id, offset, last_epoch } = from;
        let request = ReadRegistryLog { topic_id, offset: offset.get(), last_epoch };
        registry.while_leading(leader, registry.send((&registry.connections.log, leader.node), request)).await
    }
}

/// Applies the records from offset `from` on.
fn replay(
    mut image: Image,
    batches: &[u8],
    from: Offset,
) -> Result<Image, Box<dyn std::error::Error + Send + Sync>> {
    for batch in Batches::new(batches) {
        let batch = batch?;
        batch.check_crc()?;
        if batch.header.is_control() {
            continue;
        }
        for record in batch.records(DECOMPRESSED_BYTES_MAX)?.iter() {
            let record = record?;
            if record.offset >= from {
                image.replay(record.offset, record.timestamp, record.key, record.value);
            }
        }
    }
    Ok(image)
}
