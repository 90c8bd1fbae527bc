//! Clears the folders of deleted topics that can no longer be restored.
//!
//! Every broker clears the folder of each erased topic in the metadata, because any other may be down. A deletion that
//! bypassed the trash is known only to the brokers that had a replica.
//!
//! Invariant: a folder is never cleared while a topic in the metadata uses it, copies from it or can be restored with it.
//! Segments of another history were not part of the deleted log, so only a purge erases them. Only the manifest tells
//! them from the others. It is therefore deleted last, and all segments stay if it is missing or damaged.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use metadata::Image;
use model::{LeaderEpoch, PartitionIndex, TopicId};
use removal::{Proposal, decide};
use tiering::names::SegmentId;

use crate::maintenance::remote::copies::is_being_copied;
use crate::maintenance::remote::location::{self, LocationError};
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::{FolderDeletion, PartitionObjects, RemoteLogManager};

/// Interval of the checks for folders that are due.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time after which the folder of an erased topic is cleared again, because uploads may have been in flight.
const SECOND_PASS_DELAY: Duration = Duration::from_secs(60);
/// Segments that are deleted concurrently.
const DELETIONS_MAX: usize = 16;

/// Schedules the folder of a topic that the metadata does not list as deleted, if the operator has turned the trash off.
/// `partitions` are its replicas on this broker.
pub fn schedule(plane: &PlaneState, partitions: &[Arc<Partition>]) {
    let Some((remote_logs, first)) = plane.remote_logs.as_ref().zip(partitions.first()) else { return };
    let epochs =
        partitions.iter().filter_map(|it| Some((it.key.1, it.peek().replica.leader_epoch()?))).collect();
    // The folder is shared, so this broker's file alone must not turn the trash off for it.
    let has_trash = plane.options.published.get().image.trash_retention_ms(i64::MAX) > 0
        || !plane.trash.retention().is_zero();
    let state = first.peek();
    if state.uses_remote_storage() && has_trash {
        tracing::warn!(
            topic = %first.name.topic, folder = state.remote.folder(),
            "keeping the remote objects of a deleted topic, because its controller has no trash that expires them"
        );
    } else if state.uses_remote_storage() {
        // By then every leader has applied the deletion.
        let due = plane.options.clock.now().after(state.settings.topic.file_delete_delay);
        remote_logs.schedule_delete(
            due,
            FolderDeletion { folder: state.remote.folder().to_owned(), epochs, is_purged: true },
        );
    }
}

/// Runs until it is dropped. The metadata must have caught up.
pub async fn run(plane: &PlaneState, remote_logs: &RemoteLogManager) {
    let mut seen = BTreeSet::<(TopicId, bool)>::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let (metadata, now) = (plane.options.published.get(), plane.options.clock.now());
        seen.retain(|(id, _)| metadata.image.deleted_topic(*id).is_some());
        let erased =
            metadata.image.deleted_topics().filter(|it| it.is_erased() && !it.remote_folder.is_empty());
        for topic in erased {
            let is_purged = metadata.image.last_purge(&topic.name, topic.topic_id) >= Some(topic.time)
                || metadata.image.trash_retention_ms(i64::MAX) == 0;
            if seen.contains(&(topic.topic_id, true)) || !seen.insert((topic.topic_id, is_purged)) {
                continue;
            }
            let epochs: Vec<_> = (0..)
                .zip(&topic.partitions)
                .map(|(index, it)| (PartitionIndex::new(index), LeaderEpoch::new(it.leader_epoch)))
                .collect();
            for due in [now, now.after(SECOND_PASS_DELAY)] {
                remote_logs.schedule_delete(
                    due,
                    FolderDeletion { folder: topic.remote_folder.clone(), epochs: epochs.clone(), is_purged },
                );
            }
        }
        for deletion in remote_logs.take_due_deletes(now) {
            if is_being_copied(plane, remote_logs, &deletion.folder).await {
                remote_logs.schedule_delete(now.after(remote_logs.config.backoff_max), deletion);
            } else if let Err(error) = clear(plane, remote_logs, &deletion).await {
                plane.stalls.errors.add(1);
                tracing::warn!(folder = deletion.folder, %error, "cannot delete the remote objects of a deleted topic; will retry");
                remote_logs.schedule_delete(
                    plane.options.clock.now().after(remote_logs.config.backoff_max),
                    deletion,
                );
            }
        }
    }
}

/// Whether the topic may have been restored in metadata that this broker lacks, as on an older volume or after a snapshot
/// by an earlier release. The leader of a restored partition announces its epoch even if it has nothing to upload.
async fn may_have_later_leader(
    remote_logs: &RemoteLogManager,
    deletion: &FolderDeletion,
) -> io::Result<bool> {
    for &(index, epoch) in &deletion.epochs {
        let listing = remote_logs.objects(&deletion.folder, index).complete_listing().await?;
        if listing.last_write().is_some_and(|last| last.epoch > epoch)
            || listing.segments().iter().any(|id| id.epoch > epoch)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the segments that may belong to another history, and the others.
async fn split_segments(objects: &PartitionObjects) -> io::Result<(BTreeSet<SegmentId>, Vec<SegmentId>)> {
    let listing = objects.complete_listing().await?;
    let diverged = match objects.newest_manifest(&listing).await {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData) => None,
        read => read?.map(|manifest| manifest.other_histories()),
    };
    let Some(diverged) = diverged else {
        // Another broker may have cleared the folder since the first listing.
        return Ok((objects.complete_listing().await?.segments().clone(), Vec::new()));
    };
    let kept: BTreeSet<SegmentId> = diverged.iter().map(|it| it.id).collect();
    let expired = listing.segments().difference(&kept).copied().collect();
    Ok((kept, expired))
}

async fn clear(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
    deletion: &FolderDeletion,
) -> Result<(), LocationError> {
    let folder = &deletion.folder;
    let folders: Vec<_> =
        deletion.epochs.iter().map(|(index, _)| remote_logs.objects(folder, *index)).collect();
    // In a wrong location the deletion would succeed, and never be retried in the right one.
    location::require_for_deletion(plane, remote_logs, &folders).await?;
    if may_have_later_leader(remote_logs, deletion).await? {
        tracing::warn!(
            folder,
            "not deleting the remote objects of a deleted topic: a later leader may have written there"
        );
        return Ok(());
    }
    let (mut kept_count, mut expired) = (0, Vec::new());
    if !deletion.is_purged {
        for objects in folders {
            let (kept, others) = split_segments(&objects).await?;
            kept_count += kept.len();
            expired.push((objects, others));
        }
    }
    if !plane.wait_for_metadata(None).await {
        return Ok(());
    }
    let is_referenced = is_in_use(&plane.options.published.get().image, folder);
    let proposal = Proposal::RemoteObjects { is_referenced };
    let Some(permit) = decide(proposal, &plane.evidence(None)).permit() else { return Ok(()) };
    for (objects, segments) in expired {
        for batch in segments.chunks(DELETIONS_MAX) {
            let removals: Vec<_> = batch.iter().map(|id| objects.remove_segment(*id, permit)).collect();
            try_join_all(removals).await?;
        }
    }
    if kept_count == 0 {
        remote_logs.clear_folder(folder, permit).await?;
    } else {
        tracing::warn!(
            folder,
            segments = kept_count,
            "keeping remote segments of a deleted topic, because they are diverged or their manifest cannot be read"
        );
    }
    Ok(())
}

fn is_in_use(image: &Image, folder: &str) -> bool {
    let mut candidates =
        image.topics().filter(|it| it.origin.is_some() || folder.starts_with(it.name.as_str()));
    image.deleted_topics().any(|topic| topic.is_restorable() && topic.remote_folder == folder)
        || candidates.any(|topic| topic.remote_folder() == folder)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use record_schemas::metadata::{ConfigRecord, RemoveTopicRecord};

    use crate::tests::{Harness, TOPIC, disk, partition, run, topic};

    const TIERED: &str = "remote.log.storage.system.enable=true\nremote.log.storage.location=/store\n";
    const OFF: &str = "log.trash.retention.ms=0\n";
    const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);

    #[test]
    fn a_deletion_by_a_controller_without_a_trash_keeps_the_folder_unless_the_trash_is_off() {
        for (trash, is_agreed, deletions) in [("", false, 0), (OFF, false, 0), (OFF, true, 1)] {
            run(async {
                let mut harness = Harness::open_configured(&disk(), &format!("{TIERED}{trash}")).await;
                if is_agreed {
                    let value = model::AgreedValue { value: "0".to_owned(), ..model::AgreedValue::default() };
                    let off = model::AgreedValues::from([(model::TRASH_RETENTION_KEY.to_owned(), value)]);
                    harness.apply_records(vec![(&off).into()]).await;
                }
                let (resource_name, name) = ("t".to_owned(), model::TIERED_KEY.to_owned());
                let tiered =
                    ConfigRecord { resource_type: 2, resource_name, name, value: Some("true".to_owned()) };
                harness
                    .apply_records(vec![topic(TOPIC, "t"), tiered.into(), partition(TOPIC, 0, &[1], 1)])
                    .await;
                harness
                    .apply_records(vec![RemoveTopicRecord { topic_id: TOPIC, deletion: None }.into()])
                    .await;
                let plane = &harness.data.plane;
                let remote_logs = plane.remote_logs.as_ref().expect("tiered storage is enabled");
                assert_eq!(
                    remote_logs.take_due_deletes(plane.options.clock.now().after(YEAR)).len(),
                    deletions
                );
            });
        }
    }
}
