//! Syncs a mirror's topics, partitions, configs, ACLs and group offsets, on the broker that owns it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::offsets::{EARLIEST, LATEST};
use cluster_link::VersionedImage;
use metadata::Image;
use mirror::offsets::{GroupOffsets, OffsetSnapshot, Partition};
use mirror::topics::{TopicRelation, changed_configs, copied_partitions, of_mirror, relation};
use model::PartitionIndex;
use private_rpc::diagnosis::SourceTopic;
use private_rpc::operations::SyncMirror;
use record_schemas::metadata::MirrorState;
use tokio::time::{Instant, sleep};

use crate::context::{MirrorContext, MirrorDependencies, SyncStatus, lock};
use crate::local::Commit;
use crate::source::{Source, SourceMetadata, text};

/// The interval for topics, partitions and offsets.
const INTERVAL: Duration = Duration::from_secs(5);
/// The interval for configs, ACLs, and offsets that have not changed.
const FULL_INTERVAL: Duration = Duration::from_secs(30);
/// The age of a snapshot from which the partition that it waits for is reported.
const OFFSETS_WAIT_MS: i64 = 60_000;
/// The partitions and configs that one request to the controller may add, unless it has only one topic.
const RECORDS_MAX: usize = 4_000;
const NOTES_MAX: usize = 20;
/// The end of a note that each sync repeats while it holds.
const CONFLICT: &str = "is not copied, because another topic of that name exists here";

/// The state between two syncs. A promotion locks it too, so that no older offsets follow its own.
pub(crate) struct Syncer {
    pub(crate) context: Arc<MirrorContext>,
    source: Option<Source>,
    /// The oldest snapshot that is not applied. A newer one would keep a lagging mirror from ever reaching it.
    pending: Option<(OffsetSnapshot, Arc<VersionedImage>)>,
    committed: BTreeMap<String, GroupOffsets>,
    full_sync_at: Instant,
    /// The notes of the last full sync.
    full_notes: Vec<String>,
}

pub(crate) async fn run(context: Arc<MirrorContext>, syncer: Arc<tokio::sync::Mutex<Syncer>>) {
    loop {
        let is_owner = mirror::topics::owner(&context.node.published.get().image, &context.mirror.name)
            == Some(context.node.node);
        let (mut syncer, mut notes) = (syncer.lock().await, Vec::new());
        if is_owner {
            let error = syncer.sync(&mut notes).await.err().unwrap_or_default();
            notes.extend(syncer.full_notes.iter().cloned());
            notes.sort();
            notes.dedup();
            notes.truncate(NOTES_MAX);
            // The source of a mirror that is done may be gone.
            let is_needed = !context.mirror.is_closed;
            let mut status = lock(&context.sync_status);
            (status.error, status.notes) = (if is_needed { error } else { String::new() }, notes);
        } else {
            syncer.forget_offsets();
            *lock(&context.sync_status) = SyncStatus::default();
        }
        drop(syncer);
        sleep(INTERVAL).await;
    }
}

/// Sends topics to the controller, in requests that fit into a batch. Returns the reasons for those that it skipped.
pub(crate) async fn send_topics(
    node: &MirrorDependencies,
    mirror: &str,
    takes_over: bool,
    topics: Vec<SourceTopic>,
) -> Result<Vec<String>, String> {
    let (mut topics, mut notes) = (topics.into_iter().peekable(), Vec::new());
    while topics.peek().is_some() {
        let mut records = 0;
        let batch = Vec::from_iter(std::iter::from_fn(|| {
            topics.next_if(|it| {
                let is_first = records == 0;
                records += 2 + it.partitions.unsigned_abs() as usize + it.configs.len();
                is_first || records <= RECORDS_MAX
            })
        }));
        let change = SyncMirror { name: mirror.to_owned(), takes_over, topics: batch, acls: None };
        notes.extend(node.change(change).await.map_err(|(_, message)| message)?);
    }
    Ok(notes)
}

/// Returns the partitions that are being copied from an existing one.
pub(crate) fn live_partitions(image: &Image, mirror: &str, metadata: &SourceMetadata) -> Vec<Partition> {
    let named = copied_partitions(image, mirror).filter_map(|(topic, index)| {
        let partition = (topic.name.to_string(), index.get());
        metadata.has(&partition, image.mirrors().topic(topic.id)?.source_topic_id).then_some(partition)
    });
    let mut partitions = Vec::from_iter(named);
    partitions.sort();
    partitions
}

impl Syncer {
    pub(crate) fn new(context: Arc<MirrorContext>) -> Self {
        Self {
            context,
            source: None,
            pending: None,
            committed: BTreeMap::new(),
            full_sync_at: Instant::now(),
            full_notes: Vec::new(),
        }
    }

    pub(crate) fn source(&mut self) -> Result<&mut Source, String> {
        let source =
            self.source.take().map_or_else(|| Source::open(&self.context.node, &self.context.mirror), Ok)?;
        Ok(self.source.insert(source))
    }

    pub(crate) fn forget_offsets(&mut self) {
        (self.pending, self.committed) = (None, BTreeMap::new());
    }

    async fn sync(&mut self, notes: &mut Vec<String>) -> Result<(), String> {
        let is_full = Instant::now() >= self.full_sync_at;
        if self.context.mirror.is_closed && !is_full {
            return Ok(());
        }
        let metadata = self.source()?.metadata(None, false).await?;
        let has_all_partitions = self.sync_topics(&metadata, is_full, notes).await?;
        if is_full {
            (self.full_sync_at, self.full_notes) = (Instant::now() + FULL_INTERVAL, notes.clone());
            self.full_notes.retain(|it| !it.ends_with(CONFLICT));
            self.committed.clear();
            let live = live_partitions(
                &self.context.node.published.get().image,
                &self.context.mirror.name,
                &metadata,
            );
            let outcomes = [
                self.sync_acls().await.map(|()| Vec::new()),
                self.grown_topics(&metadata).await,
                self.restored_partitions(live).await,
            ];
            self.full_notes
                .extend(outcomes.into_iter().flat_map(|it| it.unwrap_or_else(|error| vec![error])));
        }
        // Offsets must not get ahead of a partition that has only just been added.
        if has_all_partitions { self.sync_offsets(&metadata, notes).await } else { Ok(()) }
    }

    /// Adds topics and partitions, and with `reads_configs` updates the configs. Returns whether there was none to add.
    pub(crate) async fn sync_topics(
        &mut self,
        metadata: &SourceMetadata,
        reads_configs: bool,
        notes: &mut Vec<String>,
    ) -> Result<bool, String> {
        let context = self.context.clone();
        let versioned = context.node.published.get();
        let relation_of =
            |topic: &SourceTopic| relation(&versioned.image, &context.mirror, &context.options, topic);
        let is_behind = |topic: &SourceTopic| match relation_of(topic) {
            TopicRelation::Mirrored(local, mirrored) => {
                local.partition_count() < topic.partitions.unsigned_abs() as usize
                    || (mirrored.source_topic_id.is_zero() && !topic.topic_id.is_zero())
            }
            other => matches!(other, TopicRelation::New),
        };
        let mut topics = Vec::from_iter(metadata.source_topics());
        topics.retain(|topic| match relation_of(topic) {
            TopicRelation::Conflicting(_) => {
                notes.push(format!("topic '{}' {CONFLICT}", topic.name));
                false
            }
            other => is_behind(topic) || (reads_configs && matches!(other, TopicRelation::Mirrored(..))),
        });
        let config_notes = self.source()?.add_configs(&mut topics, metadata, &versioned.image).await?;
        notes.extend(config_notes.failures.into_iter().chain(config_notes.warnings));
        topics.retain(|topic| {
            is_behind(topic) || changed_configs(&versioned.image, &context.options, topic).next().is_some()
        });
        let has_additions = topics.iter().any(is_behind);
        if has_additions {
            // A denial may be older than its topic.
            notes.extend(self.sync_acls().await.err());
        }
        notes.extend(send_topics(&context.node, &context.mirror.name, false, topics).await?);
        // A topic that cannot be added must not stop the offsets for good.
        let mut published = context.node.published.clone();
        let added = published.wait_for(|it| it.image.partition_count() != versioned.image.partition_count());
        Ok(!has_additions || tokio::time::timeout(Duration::from_secs(1), added).await.is_err())
    }

    pub(crate) async fn sync_acls(&mut self) -> Result<(), String> {
        let context = self.context.clone();
        if !context.options.syncs_acls || context.mirror.is_closed {
            return Ok(());
        }
        let failed = |cause: String| format!("ACLs are not synced: {cause}");
        let listed = client::acls::describe(&mut self.source()?.brokers.client, client::acls::ALL).await;
        let acls = mirror::acls::select(&context.options, listed.map_err(|error| failed(text(error)))?);
        let wanted = acls.iter().map(|it| mirror::acls::record(&context.mirror.name, it)).collect();
        if !mirror::acls::changes(&context.node.published.get().image, &context.mirror.name, wanted)
            .is_empty()
        {
            let change = SyncMirror {
                name: context.mirror.name.clone(),
                takes_over: false,
                topics: Vec::new(),
                acls: Some(acls),
            };
            context.node.change(change).await.map_err(|(_, message)| failed(message))?;
        }
        Ok(())
    }

    /// Names the promoted topics that have more records at the source, whose producers cannot be fenced from here.
    async fn grown_topics(&mut self, metadata: &SourceMetadata) -> Result<Vec<String>, String> {
        let (versioned, mut ends) = (self.context.node.published.get(), BTreeMap::new());
        for (topic, mirrored) in of_mirror(&versioned.image, &self.context.mirror.name)
            .filter(|(_, it)| it.state() == MirrorState::Promoted)
        {
            // A partition that was added after the promotion has none of the source's records.
            let indexes =
                metadata.topics.get(topic.name.as_str()).into_iter().flat_map(|it| it.leaders.keys());
            let all = indexes.map(|&index| {
                let stored = versioned.image.mirrors().partition(topic.id, PartitionIndex::new(index));
                ((topic.name.to_string(), index), stored.promoted_end.max(0))
            });
            ends.extend(all.filter(|(partition, _)| metadata.has(partition, mirrored.source_topic_id)));
        }
        let mut excess: BTreeMap<String, i64> = BTreeMap::new();
        for (partition, end) in self.source()?.offsets(ends.keys().cloned().collect(), LATEST).await? {
            *excess.entry(partition.0.clone()).or_default() += (end - ends[&partition]).max(0);
        }
        let grown = excess.into_iter().filter(|(_, offsets)| *offsets > 0);
        Ok(grown
            .map(|(topic, offsets)| {
                format!(
                    "the source of the promoted topic '{topic}' has {offsets} offsets that were not copied"
                )
            })
            .collect())
    }

    /// Names the partitions whose source has older records than the copy, which happens if it has restored them.
    pub(crate) async fn restored_partitions(
        &mut self,
        mut partitions: Vec<Partition>,
    ) -> Result<Vec<String>, String> {
        let (context, versioned) = (self.context.clone(), self.context.node.published.get());
        partitions.retain(|(topic, _)| context.shares_log_start(&versioned.image, topic));
        // In this order, a deletion between the two is no difference.
        let own = context.node.offsets(&versioned.image, &partitions, EARLIEST).await;
        let theirs = self.source()?.offsets(own.keys().cloned().collect(), EARLIEST).await?;
        let restored = own.iter().filter_map(|(partition @ (topic, index), start)| {
            let from = theirs.get(partition).filter(|it| *it < start)?;
            Some(format!(
                "{topic}-{index} lacks the offsets {from} to {}, which the source has; copy the topic again",
                start - 1
            ))
        });
        Ok(restored.collect())
    }

    async fn sync_offsets(
        &mut self,
        metadata: &SourceMetadata,
        notes: &mut Vec<String>,
    ) -> Result<(), String> {
        let context = self.context.clone();
        let partitions = live_partitions(&context.node.published.get().image, &context.mirror.name, metadata);
        let other_notes = notes.len();
        // A snapshot that has waited is followed by a new one, which may apply at once.
        for _ in 0..=usize::from(self.pending.is_some()) {
            let (mut snapshot, before) = match self.pending.take() {
                Some(pending) => pending,
                None if partitions.is_empty() => return Ok(()),
                None => {
                    let before = context.node.published.get();
                    let (time, groups) = (context.now(), self.source()?.groups(&context.options).await?);
                    let copied =
                        context.node.high_watermarks(&context.node.published.get().image, &partitions).await;
                    let mut ends = self.source()?.offsets(partitions.clone(), LATEST).await?;
                    // A source that has lost records reuses their offsets, before the leader here reports that.
                    ends.retain(|partition, end| copied.get(partition) <= Some(&*end));
                    (OffsetSnapshot::new(groups, ends, time), before)
                }
            };
            let versioned = context.node.published.get();
            let live = live_partitions(&versioned.image, &context.mirror.name, metadata);
            let is_unchanged = |(name, _): &Partition| {
                let sync_start = |image: &Image| {
                    let id = image.topic(name)?.id;
                    Some((id, image.mirrors().topic(id)?.syncs_offsets_from))
                };
                sync_start(&before.image) == sync_start(&versioned.image)
            };
            // After a truncation, the snapshot may have offsets of records that are gone.
            let live = Vec::from_iter(live.into_iter().filter(is_unchanged));
            snapshot.retain(|it| live.binary_search(it).is_ok());
            match snapshot.applicable(&context.node.offsets(&versioned.image, &live, LATEST).await) {
                Ok(groups) => {
                    let Commits { in_use, failures } = self.commit(groups, snapshot.time).await;
                    // This result replaces that of the older snapshot.
                    notes.truncate(other_notes);
                    notes.extend(in_use.iter().map(|id| in_use_note(id)).chain(failures));
                }
                Err((topic, index)) => {
                    let has_waited = context.now() - snapshot.time > OFFSETS_WAIT_MS;
                    notes.extend(has_waited.then(|| {
                        format!(
                            "group offsets wait for {topic}-{index}, which lags or has an open transaction"
                        )
                    }));
                    self.pending = Some((snapshot, before));
                    break;
                }
            }
        }
        Ok(())
    }

    /// Commits the offsets that have changed, which the source had at `time`.
    pub(crate) async fn commit(&mut self, groups: BTreeMap<String, GroupOffsets>, time: i64) -> Commits {
        let (mut commits, mut committed) = (Commits::default(), BTreeMap::new());
        for (id, group) in groups {
            let is_unchanged = self.committed.get(&id) == Some(&group);
            match if is_unchanged { Ok(Commit::Done) } else { self.context.node.commit(&id, &group).await } {
                Ok(Commit::Done) => _ = committed.insert(id, group),
                Ok(Commit::InUse) => commits.in_use.push(id),
                Err(error) => commits.failures.push(format!("group '{id}' is not synced: {error}")),
            }
        }
        self.committed = committed;
        let mut status = lock(&self.context.sync_status);
        status.groups = self.committed.len();
        if commits.failures.is_empty() {
            status.offsets_time = Some(time);
        }
        commits
    }
}

pub(crate) fn in_use_note(group: &str) -> String {
    format!("group '{group}' is in use here, and keeps its own offsets")
}

/// The groups whose offsets were not committed.
#[derive(Default)]
pub(crate) struct Commits {
    /// The groups that have moved here already.
    pub(crate) in_use: Vec<String>,
    /// The reasons for the others.
    pub(crate) failures: Vec<String>,
}
