//! A flipped bit in one replica's trash entry, as the only fault between a deletion and its restore.

use std::path::Path;

use disk::Disk;
use model::{NodeId, PartitionIndex, TrashCause};
use private_rpc::operations::{ListTrash, RestoreTopic};

use super::TrashCase;
use crate::operator::{Operator, Step};

impl Operator<'_> {
    /// Deletes the topic, corrupts the copy of its first partition's preferred leader, and restores it.
    pub(super) async fn restore_with_corrupt_copy(&mut self, case: &mut TrashCase) -> Step {
        self.heal_until_healthy(case).await?;
        self.delete_case_topic(case).await?;
        self.pause(2_000, 3_000).await;
        self.corrupt_entry(case).await;
        let name = case.name.clone();
        let is_restored = |this: &Self| this.topic_id(&name).is_some();
        self.request_until(case, |query| RestoreTopic { query }, case.query(), is_restored).await?;
        self.pause(500, 1_000).await;
        self.await_healthy().await?;
        self.check_restored(case, &name).await
    }

    /// Returns `None` if the entry has no records, or may be the only complete one.
    async fn corrupt_entry(&mut self, case: &TrashCase) -> Option<()> {
        let metadata = self.cluster.newest_metadata()?;
        let deleted = metadata.image.deleted_partition(case.id, PartitionIndex::new(0))?;
        let broker = *deleted.replicas.first().filter(|_| deleted.complete.len() > 1)?;
        let listing = self.request_trash(ListTrash { query: case.query() }).await?.ok()?;
        let mut logs = listing.entries.iter().filter(|it| it.cause == TrashCause::TopicDeleted.name());
        let dir = Path::new(&logs.find(|it| (it.broker_id, it.partition) == (broker, 0))?.path);
        let disk = self.cluster.machine(NodeId::new(broker)).disk.raw();
        let files = disk.list(dir).ok()?.into_iter().map(|it| dir.join(it.name));
        let segments = Vec::from_iter(files.filter(|it| it.extension().is_some_and(|it| it == "log")));
        let segment = self.rng.choice(segments)?;
        let len = disk.file_len(&segment).ok().filter(|len| *len > 0)?;
        let position = self.rng.u64(..len);
        disk.flip(&segment, position, 0x40).ok()?;
        self.note(format!("flips a bit at position {position} of {} on node {broker}", segment.display()));
        Some(())
    }
}
