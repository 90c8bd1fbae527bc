//! Serves the log of `_schemas` and its confirmed end, on the partition's leader.

use std::time::Duration;

use data_plane::{LeaderHandle, LogOffsets};
use futures_util::future::try_join_all;
use model::{LeaderEpoch, NodeId, Offset, PartitionIndex, SCHEMAS_TOPIC, TopicId, is_planted};
use private_rpc::diagnosis::RegistryResponse;
use private_rpc::operations::{ReadRegistryEpoch, RegistryEpoch};
use records::batch::Batches;
use registry::RegistryErrorCode::{NoLeader, Storage};
use tokio::time::{Instant, timeout, timeout_at};

use crate::state::{Position, Result, SchemaRegistry};
use crate::topic;

/// The status of a read that ends at the high watermark.
pub(crate) const AT_END: i16 = 200;
/// The time for which a read waits for records.
const READ_WAIT: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 4 << 20;
/// The limit for one confirmation. The next one uses the ISR of that time.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);

/// This broker's leadership of `_schemas`, in one leader epoch.
pub(crate) struct LocalLeader {
    pub(crate) topic: TopicId,
    pub(crate) handle: LeaderHandle,
}

impl LocalLeader {
    pub(crate) fn offsets(&self) -> Result<LogOffsets> {
        self.handle.offsets().ok_or_else(|| NoLeader.error("the leader of _schemas has changed"))
    }

    pub(crate) fn position(&self, offset: Offset) -> Position {
        let last_epoch = self.handle.epoch_before(offset).map_or(-1, LeaderEpoch::get);
        Position { topic: self.topic, offset, last_epoch }
    }

    /// Waits until the high watermark has reached `end`.
    pub(crate) async fn committed(&self, end: Offset) -> Result<LogOffsets> {
        let waiter = self.handle.clone().subscribe();
        loop {
            let offsets = self.offsets()?;
            if offsets.high_watermark >= end {
                return Ok(offsets);
            }
            waiter.progress().await;
        }
    }
}

impl SchemaRegistry {
    pub(crate) fn local_leader(&self) -> Result<LocalLeader> {
        let topic = topic::leadership(&self.options.published.get().image)?.topic;
        let handle = self.options.data.leaders(topic).pop();
        let node = self.options.config.node_id;
        let handle = handle
            .ok_or_else(|| NoLeader.error(format_args!("broker {node} is not the leader of _schemas")))?;
        Ok(LocalLeader { topic, handle })
    }

    /// Returns the committed batches after `from`, and the position after them.
    pub(crate) async fn read_log(&self, from: Position) -> Result<RegistryResponse> {
        let leader = self.local_leader()?;
        let offsets = leader.offsets()?;
        let is_start = from == Position::default();
        if !is_start && (from.offset > offsets.end || leader.position(from.offset) != from) {
            return Ok(RegistryResponse { has_diverged: true, ..RegistryResponse::default() });
        }
        if !is_start && let Ok(committed) = timeout(READ_WAIT, leader.committed(from.offset.next())).await {
            committed?;
        }
        let LogOffsets { start, high_watermark, .. } = leader.offsets()?;
        let (mut next, mut body) = (from.offset.max(start), Vec::new());
        if next < high_watermark {
            let failed =
                |error: &dyn std::fmt::Display| Storage.error(format_args!("cannot read _schemas: {error}"));
            body = leader
                .handle
                .read(next, READ_BYTES)
                .await
                .map_err(|error| failed(&error))?
                .unwrap_or_default();
            let mut length = 0;
            for batch in Batches::new(&body) {
                let header = batch.map_err(|error| failed(&error))?.header;
                if header.next_offset() > high_watermark {
                    break;
                }
                (next, length) = (header.next_offset(), length + header.size_bytes);
            }
            body.truncate(length);
            if body.is_empty() {
                // Compaction has removed the remaining records.
                next = high_watermark;
            }
        }
        let position = leader.position(next);
        // The position is that of this log only if the broker still leads.
        leader.offsets()?;
        let status = if next >= high_watermark { AT_END } else { 0 };
        Ok(RegistryResponse { status, body, start_offset: start.get(), ..position.to_response() })
    }

    /// Returns a position after all writes that any leader acknowledged before the call.
    ///
    /// A deposed leader may not know of its successor. That successor comes from the ISR, so it is enough that no
    /// member knows a newer epoch. Unlike an appended marker, this also works on a full disk.
    pub(crate) async fn confirm_end(&self) -> Result<Position> {
        let leader = self.local_leader()?;
        let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
        let (epoch_start, successors) = leader.handle.epoch_start_and_successors();
        // Until then, the high watermark may be below that of the previous leader.
        let committed = timeout_at(deadline, leader.committed(epoch_start)).await;
        let committed =
            committed.map_err(|_| NoLeader.error("the ISR of _schemas is too small, or lags"))??;
        let position = leader.position(committed.high_watermark);
        let confirmations = successors.into_iter().filter(|_| !is_planted!(RegistryLeaderUnconfirmed));
        try_join_all(confirmations.map(|node| self.confirm_with(&leader, node, deadline))).await?;
        leader.offsets().map(|_| position)
    }

    async fn confirm_with(&self, leader: &LocalLeader, node: NodeId, deadline: Instant) -> Result {
        let known =
            timeout_at(deadline, self.send((&self.connections.queries, node), ReadRegistryEpoch {})).await;
        let known = known.map_err(|_| NoLeader.error(format_args!("broker {node} is unresponsive")))??;
        match known.topic_id == leader.topic && known.leader_epoch <= leader.handle.epoch().get() {
            true => Ok(()),
            false => {
                Err(NoLeader.error(format_args!("broker {node} does not confirm the leader of _schemas")))
            }
        }
    }

    /// Returns the ID and the leader epoch of the topic in this broker's metadata.
    pub fn known_epoch(&self) -> RegistryEpoch {
        let versioned = self.options.published.get();
        let topic = versioned.image.topic(SCHEMAS_TOPIC);
        let known =
            topic.and_then(|it| Some((it.id, it.partition(PartitionIndex::new(0))?.leader_epoch.get())));
        let (topic_id, leader_epoch) = known.unwrap_or_default();
        RegistryEpoch { topic_id, leader_epoch }
    }
}
