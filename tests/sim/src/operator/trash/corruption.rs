//! Damage in one replica's trash entry, as the only fault between a deletion and its restore.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use disk::{Disk, OpenMode};
use model::{NodeId, PartitionIndex, TrashCause};
use private_rpc::operations::{ListTrash, RestoreTopic};

use super::TrashCase;
use crate::cluster::SimCluster;
use crate::operator::{Operator, Step};

/// The fault in the entry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Damage {
    /// A bit of any segment flips before the restore.
    FlippedBit,
    /// The last segment loses its second half after its verification.
    ShortenedAfterPlan,
}

impl Operator<'_> {
    /// Deletes the topic, damages the copy of its first partition's preferred leader, and restores it.
    pub(super) async fn restore_with_damaged_copy(&mut self, case: &mut TrashCase, damage: Damage) -> Step {
        self.heal_until_healthy(case).await?;
        self.delete_case_topic(case).await?;
        self.pause(2_000, 3_000).await;
        let (name, mut late_fault) = (case.name.clone(), None);
        match (self.segments_in_trash(case).await, damage) {
            (Some((node, segments)), Damage::FlippedBit) => _ = self.flip_bit(node, segments),
            (Some((node, segments)), Damage::ShortenedAfterPlan) => {
                self.note(format!("shortens the entry of {name}-0 on node {node} once it is verified"));
                late_fault = Some(shorten_at_restore(self.cluster.clone(), &name, node, segments));
            }
            (None, _) => {}
        }
        let is_restored = |this: &Self| this.topic_id(&name).is_some();
        let restore = self.request_until(case, |query| RestoreTopic { query }, case.query(), is_restored);
        let inject = async {
            if let Some(fault) = late_fault {
                fault.await;
            }
            Ok(())
        };
        tokio::try_join!(inject, restore)?;
        self.pause(500, 1_000).await;
        self.await_healthy().await?;
        self.check_restored(case, &name).await
    }

    /// Returns `None` if the entry may be the only complete one.
    async fn segments_in_trash(&mut self, case: &TrashCase) -> Option<(NodeId, Vec<PathBuf>)> {
        let metadata = self.cluster.newest_metadata()?;
        let deleted = metadata.image.deleted_partition(case.id, PartitionIndex::new(0))?;
        let broker = *deleted.replicas.first().filter(|_| deleted.complete.len() > 1)?;
        let listing = self.request_trash(ListTrash { query: case.query() }).await?.ok()?;
        let mut logs = listing.entries.iter().filter(|it| it.cause == TrashCause::TopicDeleted.name());
        let dir = Path::new(&logs.find(|it| (it.broker_id, it.partition) == (broker, 0))?.path);
        let disk = self.cluster.machine(NodeId::new(broker)).disk.raw();
        let files = disk.list(dir).ok()?.into_iter().map(|it| dir.join(it.name));
        let segments = Vec::from_iter(files.filter(|it| it.extension().is_some_and(|it| it == "log")));
        Some((NodeId::new(broker), segments))
    }

    /// Returns `None` if the chosen segment is empty.
    fn flip_bit(&mut self, broker: NodeId, segments: Vec<PathBuf>) -> Option<()> {
        let disk = self.cluster.machine(broker).disk.raw();
        let segment = self.rng.choice(segments)?;
        let len = disk.file_len(&segment).ok().filter(|len| *len > 0)?;
        let position = self.rng.u64(..len);
        disk.flip(&segment, position, 0x40).ok()?;
        self.note(format!("flips a bit at position {position} of {} on node {broker}", segment.display()));
        Some(())
    }
}

/// Halves the last of `segments` as soon as `topic` exists again. Returns `None` if the broker has opened its copy first.
async fn shorten_at_restore(
    cluster: Rc<SimCluster>,
    topic: &str,
    node: NodeId,
    segments: Vec<PathBuf>,
) -> Option<()> {
    while cluster.newest_metadata()?.image.topic(topic).is_none() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let file = cluster.machine(node).disk.raw().open(segments.iter().max()?, OpenMode::WriteExisting).ok()?;
    file.truncate(file.len().ok()? / 2).and_then(|()| file.sync()).ok()
}
