//! Lists the trash entries in the remote storage: those of the partitions that this broker leads, and the segments of
//! deleted topics.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TrashCause};
use private_rpc::diagnosis::{OffsetGap, TrashEntry, TrashListing, TrashQuery};
use record_schemas::metadata::DeletedTopic;
use tiering::TrashNote;
use tokio::time::{Instant, sleep, timeout_at};

use crate::maintenance::remote::trash::TrashRules;
use crate::maintenance::remote::{is_tiering_leader, local, location};
use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::RemoteLogManager;
use crate::trash::SettingsHistory;
use crate::trash::reported::is_reported;

/// The time for which a listing waits for the remote storage.
const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The manifests of deleted topics that are read concurrently.
const READS_MAX: usize = 64;

/// Returns the selected entries of the partitions that this broker leads. New leaders first load their manifests.
pub async fn of_leaders(plane: &Arc<PlaneState>, query: &TrashQuery) -> TrashListing {
    let mut partitions = plane.partitions();
    partitions
        .retain(|it| query.selects_topic(it.name.topic.as_str(), it.key.0) && is_tiering_leader(&it.peek()));
    let Some(remote_logs) = plane.remote_logs.clone() else {
        // This broker's file lacks the remote storage.
        let unread_topics = partitions.iter().map(|it| it.name.topic.to_string()).collect();
        return TrashListing { unread_topics, ..TrashListing::default() };
    };
    let is_loading = |partition: &&Arc<Partition>| {
        let state = partition.peek();
        lacks_manifest(&state) && !state.remote.is_failing()
    };
    partitions.iter().filter(is_loading).for_each(|it| remote_logs.schedule(it.key));
    let deadline = Instant::now() + WAIT_MAX;
    while partitions.iter().any(|it| is_loading(&it)) && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    let entries = partitions.iter().flat_map(|partition| of_leader(plane, &remote_logs, partition, |_| true));
    let unread = partitions.iter().filter(|it| is_unread(&it.peek()));
    TrashListing {
        entries: entries.filter(|entry| query.selects(entry)).collect(),
        unread_topics: unread.map(|it| it.name.topic.to_string()).collect(),
        ..TrashListing::default()
    }
}

/// Whether a leader has yet to load a manifest that may have entries.
fn lacks_manifest(state: &PartitionState) -> bool {
    let is_unloaded = state.settings.topic.remote.is_enabled
        && state.loaded_manifest().is_none()
        && local::may_have_manifest(state);
    is_tiering_leader(state) && (is_unloaded || state.awaits_clearing())
}

/// Whether a listing has no manifest of a leader, not even an outdated one.
fn is_unread(state: &PartitionState) -> bool {
    let last = state.replica.leader_epoch().and_then(|epoch| state.remote.last_manifest(epoch));
    last.is_none() && lacks_manifest(state)
}

/// Returns the entries in the loaded manifests that `kastle doctor` reports. Diverged segments are a fault instead.
pub fn unrequested(plane: &PlaneState) -> Vec<TrashEntry> {
    let Some(remote_logs) = &plane.remote_logs else { return Vec::new() };
    let mut reported = Vec::new();
    for partition in plane.partitions() {
        let limits = partition.peek().settings.retention().unwrap_or_default();
        reported.extend(of_leader(plane, remote_logs, &partition, |note| {
            note.cause.advances_start()
                && is_reported(partition.name.topic.as_str(), note.cause, &note.detail, Some(limits))
        }));
    }
    reported
}

/// Lists an entry for each partition of the selected deleted tiered topics whose manifest can be read.
pub async fn of_deleted_topics(plane: &PlaneState, query: &TrashQuery) -> TrashListing {
    let metadata = plane.options.published.get();
    let is_selected = |it: &&DeletedTopic| {
        it.is_restorable() && it.is_tiered() && query.selects_topic(&it.name, it.topic_id)
    };
    let topics: Vec<_> = metadata.image.deleted_topics().filter(is_selected).collect();
    let mut entries = read_deleted_topics(plane, &topics).await;
    let mut counts = BTreeMap::new();
    for entry in &entries {
        *counts.entry(entry.topic_id).or_insert(0) += 1;
    }
    let unread = topics.iter().filter(|it| counts.get(&it.topic_id) != Some(&it.partitions.len()));
    entries.retain(|entry| query.selects(entry));
    TrashListing {
        entries,
        unread_topics: unread.map(|it| it.name.clone()).collect(),
        ..TrashListing::default()
    }
}

async fn read_deleted_topics(plane: &PlaneState, topics: &[&DeletedTopic]) -> Vec<TrashEntry> {
    let mut reads = Vec::new();
    let Some(remote_logs) = &plane.remote_logs else { return Vec::new() };
    let deadline = Instant::now() + WAIT_MAX;
    for topic in topics {
        for (index, _) in (0..).zip(&topic.partitions) {
            reads.push(of_deleted_partition(plane, remote_logs, topic, PartitionIndex::new(index)));
        }
    }
    // A wrong location would show empty partitions.
    if reads.is_empty()
        || !matches!(timeout_at(deadline, location::verify(plane, remote_logs)).await, Ok(Ok(())))
    {
        return Vec::new();
    }
    let reads =
        stream::iter(reads).buffer_unordered(READS_MAX).take_until(tokio::time::sleep_until(deadline));
    let entries: Vec<_> = reads.collect().await;
    entries.into_iter().flatten().collect()
}

/// Returns the remote segments of the deleted topics that only `local` entries name, as after a deletion by a controller
/// without a trash. Returns `None` if the remote storage cannot be read.
pub async fn of_forgotten_topics(plane: &PlaneState, local: &[TrashEntry]) -> Option<Vec<TrashEntry>> {
    let Some(remote_logs) = &plane.remote_logs else { return Some(Vec::new()) };
    let forgotten = forgotten_partitions(&plane.options.published.get().image, local);
    if forgotten.is_empty() {
        return Some(Vec::new());
    }
    let mut reads = Vec::new();
    for (topic, index) in &forgotten {
        reads.push(of_deleted_partition(plane, remote_logs, topic, *index));
    }
    let deadline = Instant::now() + WAIT_MAX;
    timeout_at(deadline, location::verify(plane, remote_logs)).await.ok()?.ok()?;
    let entries =
        timeout_at(deadline, stream::iter(reads).buffered(READS_MAX).collect::<Vec<_>>()).await.ok()?;
    entries.into_iter().map(Result::ok).collect()
}

fn forgotten_partitions(
    image: &metadata::Image,
    local: &[TrashEntry],
) -> Vec<(DeletedTopic, PartitionIndex)> {
    let origins = image.topics().filter_map(|it| Some(&it.origin.as_ref()?.remote_folder));
    let used: Vec<&String> = origins.chain(image.deleted_topics().map(|it| &it.remote_folder)).collect();
    let mut forgotten = BTreeMap::new();
    for entry in local.iter().filter(|it| it.cause == TrashCause::TopicDeleted.name()) {
        let (topic_id, index) = (entry.topic_id, PartitionIndex::new(entry.partition));
        let remote_folder = format!("{}-{topic_id}", entry.topic);
        if image.deleted_topic(topic_id).is_none() && !used.contains(&&remote_folder) {
            let (name, time) = (entry.topic.clone(), entry.time);
            let topic = DeletedTopic { topic_id, name, time, remote_folder, ..DeletedTopic::default() };
            forgotten.insert((topic_id, index), (topic, index));
        }
    }
    forgotten.into_values().collect()
}

fn of_leader(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
    partition: &Partition,
    is_selected: impl Fn(&TrashNote) -> bool,
) -> Vec<TrashEntry> {
    let state = partition.peek();
    let loaded = state.replica.leader_epoch().and_then(|epoch| state.remote.last_manifest(epoch));
    let Some(manifest) = loaded.map(|it| &it.manifest).filter(|it| !it.trash().is_empty()) else {
        return Vec::new();
    };
    let expiry = TrashRules::of(plane, partition, &state).expiry;
    let objects = remote_logs.objects(state.remote.folder(), partition.key.1);
    let (mut entries, mut next, mut has_gap) = (Vec::new(), manifest.start(), false);
    // Readers skip a hole only between two segments.
    let mut is_joined = !manifest.segments().is_empty();
    let (mut can_return, mut earlier_gaps) = (true, manifest.trash_gaps());
    for (index, entry) in manifest.trash().iter().enumerate().rev() {
        let (offsets, note) = (manifest.stored_offsets(index), &entry.note);
        if offsets.is_empty() || expiry.is_purged(note) {
            continue;
        }
        let mut gaps = Vec::new();
        if !entry.is_diverged() {
            gaps = earlier_gaps.split_off(earlier_gaps.partition_point(|it| it.start < offsets.start));
            has_gap |= offsets.end < next;
            can_return &= is_joined || !has_gap;
            (next, is_joined) = (offsets.start, true);
        }
        if !is_selected(note) {
            continue;
        }
        // Segments that expired by a wrong clock can return under the same limits.
        let is_retained = note.cause == TrashCause::Expired
            && expiry.topic.is_some_and(|topic| {
                topic.bytes.is_none() && entry.segments.iter().any(|it| topic.retains(it, expiry.now))
            });
        let last = manifest.segment_to_copy(offsets.end.plus(-1), entry.is_diverged().then_some(note.time));
        // Diverged segments have no epochs, but none of their records is later than their upload.
        let epoch = entry.epochs.epoch_at(offsets.end.plus(-1)).or(last.map(|it| it.id.epoch));
        // The stored cause keeps a leader of release 0.4 from returning unlisted segments to the log.
        let cause = if note.is_unlisted() { TrashCause::Obsolete } else { note.cause };
        entries.push(TrashEntry {
            segment_end_offset: last.map_or(offsets.end, |it| it.end).get(),
            id: format!("remote-{}-{}-{:x}", partition.key.1, entry.offsets.start, note.time.get()),
            broker_id: plane.options.node.get(),
            topic: partition.name.topic.to_string(),
            topic_id: partition.key.0,
            partition: partition.key.1.get(),
            start_offset: offsets.start.get(),
            end_offset: offsets.end.get(),
            leader_epoch: epoch.map_or(-1, LeaderEpoch::get),
            bytes: entry.segments.iter().map(|it| i64::from(it.bytes)).sum(),
            time: note.time.get(),
            expires_at: expiry.expires_at(entry).map_or(-1, Timestamp::get),
            cause: cause.to_string(),
            detail: note.detail.to_string(),
            principal: note.principal.clone(),
            path: objects.folder().to_owned(),
            is_contiguous: can_return && !entry.is_diverged() && state.settings.topic.remote.is_enabled,
            is_remote: true,
            is_expiry_on_arrival: note.detail.is_expiry_on_arrival(note.cause),
            is_cause_active: !is_retained && SettingsHistory::is_in_effect(&note.detail, &state.settings),
            has_gap,
            gaps: gaps.iter().map(|it| OffsetGap { start: it.start.get(), end: it.end.get() }).collect(),
            ..TrashEntry::default()
        });
    }
    entries
}

async fn of_deleted_partition(
    plane: &PlaneState,
    remote_logs: &RemoteLogManager,
    topic: &DeletedTopic,
    index: PartitionIndex,
) -> io::Result<TrashEntry> {
    let objects = remote_logs.objects(&topic.remote_folder, index);
    let listing = objects.listing().await?;
    let manifest = match listing.newest() {
        Some(newest) => match objects.manifest(newest).await {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            read => Some(read?),
        },
        None => None,
    };
    let has_gap = listing.lacks_objects(manifest.as_ref());
    let manifest = manifest.unwrap_or_default();
    let end = manifest.end().unwrap_or(manifest.start());
    let retention = i64::try_from(plane.trash.retention().as_millis()).unwrap_or(i64::MAX);
    Ok(TrashEntry {
        id: format!("remote-{index}-{}", topic.topic_id),
        broker_id: plane.options.node.get(),
        topic: topic.name.clone(),
        topic_id: topic.topic_id,
        partition: index.get(),
        start_offset: manifest.first_offset(end).get(),
        end_offset: end.get(),
        segment_end_offset: end.get(),
        leader_epoch: manifest
            .epochs()
            .epoch_at(Offset::new((end.get() - 1).max(0)))
            .map_or(-1, LeaderEpoch::get),
        bytes: i64::try_from(manifest.bytes()).unwrap_or(i64::MAX),
        time: topic.time,
        expires_at: topic.time.saturating_add(retention),
        cause: TrashCause::TopicDeleted.to_string(),
        principal: topic.principal.clone(),
        path: objects.folder().to_owned(),
        is_remote: true,
        has_gap,
        ..TrashEntry::default()
    })
}
