//! Finds the restored partitions that copy records from the folder of another topic.
//!
//! Invariant: those records are not erased until the copy is complete, or the restored topic is deleted.

use std::io;

use model::{Offset, PartitionIndex, Timestamp};
use tiering::Manifest;

use crate::partitions::plane::PlaneState;
use crate::partitions::remote::{PartitionObjects, RemoteLogManager};

/// The copy of one partition. The metadata still has it when it is complete.
pub struct RestoreCopy {
    /// The partition, in both topics.
    pub index: PartitionIndex,
    /// The offset after its last record.
    pub end: Offset,
    /// The time of the diverged entry that it reads, if any.
    pub diverged_at: Option<Timestamp>,
    target_folder: String,
}

impl RestoreCopy {
    /// Whether the manifest of the restored partition is readable, and has reached the end. Its leader reports errors.
    pub async fn is_complete(&self, remote_logs: &RemoteLogManager) -> bool {
        let target = remote_logs.objects(&self.target_folder, self.index);
        let copied = Box::pin(read_manifest(&target)).await;
        copied.is_ok_and(|it| it.end().unwrap_or(it.start()) >= self.end)
    }
}

/// Returns the copies from the folder `source`.
pub fn copies_from(plane: &PlaneState, source: &str) -> Vec<RestoreCopy> {
    let (metadata, mut copies) = (plane.options.published.get(), Vec::new());
    for topic in metadata.image.topics().filter(|it| it.origin.is_some()) {
        for (index, partition) in topic.partitions() {
            let Some(restore) = partition.restore().filter(|it| it.source_folder == source) else { continue };
            copies.push(RestoreCopy {
                index,
                end: Offset::new(restore.start_offset),
                diverged_at: (restore.diverged_at > 0).then(|| Timestamp::new(restore.diverged_at)),
                target_folder: topic.remote_folder(),
            });
        }
    }
    copies
}

/// Whether any copy from the folder `source` is incomplete.
pub async fn is_being_copied(plane: &PlaneState, remote_logs: &RemoteLogManager, source: &str) -> bool {
    for copy in copies_from(plane, source) {
        if !copy.is_complete(remote_logs).await {
            return true;
        }
    }
    false
}

/// Reads the newest manifest of another partition, with its trash entries.
pub async fn read_manifest(source: &PartitionObjects) -> io::Result<Manifest> {
    let listing = source.listing().await?;
    Ok(source.newest_manifest(&listing).await?.unwrap_or_default())
}
