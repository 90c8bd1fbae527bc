//! What partitions and the store have to do with each other (KIP-405), as far as requests see it.
//!
//! ```text
//!   reader --> State::read_committed --> Remote::read --> Cache --> queue -> upkeep::remote --> store
//!                                            ^                                    |
//!                                            +---- looks again when woken <-------+
//! ```
//!
//! Nobody who looks here waits. What is not in memory is wanted from then on, and whoever looked is woken once it
//! is there, as by any other progress of the partition. So a store that is slow keeps nobody from what is at hand.

mod cache;
mod counts;
mod folder;
mod objects;
mod search;
mod writes;

use std::collections::BTreeSet;
use std::io;
use std::os::fd::RawFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use config::RemoteConfig;
use log::FileSlice;
use log::disk::DiskFile;
use log::transactions::Aborted;
use model::{ClusterId, LeaderEpoch, Millis, Offset, PartitionIndex, TopicId, TopicPartition};
use records::batch::Batches;
use remote::Manifest;
use store::Store;
use tokio::sync::Notify;

use crate::replicas::remote::cache::Lookup;
pub use crate::replicas::remote::cache::{Cache, Download, Piece, Span};
pub use crate::replicas::remote::counts::{RemoteCounts, RemoteInspection, Standing};
pub use crate::replicas::remote::objects::{Objects, topic_folder};
pub use crate::replicas::remote::writes::{PendingManifest, Writes};

/// What names a partition on this node.
type Key = (TopicId, PartitionIndex);

/// What the partitions of a node with tiered storage share.
pub struct Remotes {
    /// Where older records are.
    pub store: Arc<dyn Store>,
    /// When partitions are looked after, and how.
    pub config: RemoteConfig,
    cluster: ClusterId,
    /// Records from the store that are in memory.
    pub cache: Cache,
    /// What was done since the start.
    pub counts: RemoteCounts,
    /// Folders of deleted topics, and when they are to be removed.
    doomed: Mutex<Vec<(Millis, String)>>,
    /// Partitions that are to be looked after now.
    poked: Mutex<BTreeSet<Key>>,
    /// Somebody was added to them.
    pub has_poked: Notify,
    /// `remote.log.manager.copier.thread.pool.size`.
    pub copiers: AtomicUsize,
    /// `remote.log.reader.threads`.
    pub readers: AtomicUsize,
    /// Held while this broker binds the cluster to its location.
    pub binding: tokio::sync::Mutex<()>,
}

/// A leader that has read what the store has of its partition, and writes there alone.
#[derive(Clone)]
pub struct Office {
    /// The epoch it leads in.
    pub epoch: LeaderEpoch,
    /// What it wrote last.
    pub manifest: Arc<Manifest>,
}

/// What one replica knows of the store.
pub struct Remote {
    key: Key,
    shared: Option<Arc<Remotes>>,
    office: Option<Office>,
    /// Writes whose outcome is unknown.
    pub writes: Writes,
    /// The local log start offset when this replica saw tiering being enabled.
    start_when_enabled: Offset,
    /// The last stable offset that has kept a segment from its upload, and since when.
    unstable: Option<(Offset, Millis)>,
    /// The topic was tiered before: what the store has of it is to go.
    is_switched_off: bool,
    /// In this epoch all of that went, and it is looked for latecomers then.
    cleared: Option<(LeaderEpoch, Option<Millis>)>,
    /// Nothing below that the store has is served: it was deleted, or the topic was not tiered for a while. The manifest
    /// need not say so yet.
    start: Offset,
    /// The store failed: until then readers are told so.
    fails_until: Option<Millis>,
}

/// What a reader of stored records gets.
pub enum Stored {
    /// Records, and what was aborted of them.
    Records(FileSlice, Vec<Aborted>),
    /// They come: look again when woken.
    Coming,
    /// The store has none from here on.
    Passed,
    /// They were deleted: the log begins here.
    Deleted(Offset),
    /// The store does not answer, or not with what was kept.
    Failed,
}

impl Remotes {
    /// Of a cluster whose records are in `store`.
    pub fn new(store: Arc<dyn Store>, cluster: ClusterId, config: RemoteConfig) -> Self {
        Self {
            store,
            cluster,
            cache: Cache::new(config.held_chunks_max as usize * remote::CHUNK_BYTES),
            config,
            counts: RemoteCounts::default(),
            doomed: Mutex::default(),
            poked: Mutex::default(),
            has_poked: Notify::new(),
            copiers: AtomicUsize::new(1),
            readers: AtomicUsize::new(1),
            binding: tokio::sync::Mutex::default(),
        }
    }

    /// What the store has of a partition.
    pub fn objects(&self, topic: TopicId, partition: &TopicPartition) -> Objects {
        Objects::new(self.store.clone(), &self.cluster, topic, partition)
    }

    /// The folder that holds all objects of this cluster.
    pub fn cluster_folder(&self) -> String {
        objects::as_folder(self.cluster.as_str())
    }

    /// The path of the location marker with `id`.
    pub fn marker(&self, id: &str) -> String {
        format!("{}/{}.location", self.cluster_folder(), objects::as_folder(id))
    }

    /// A topic was deleted: the store has nothing of it from `due` on, when nobody leads it any more.
    pub fn doom_topic(&self, topic: TopicId, name: &str, due: Millis) {
        self.doom(topic_folder(&self.cluster, topic, name), due);
    }

    /// The same for its folder.
    pub fn doom(&self, folder: String, due: Millis) {
        let mut doomed = self.doomed.lock().unwrap_or_else(PoisonError::into_inner);
        if !doomed.iter().any(|(_, known)| *known == folder) {
            doomed.push((due, folder));
        }
    }

    /// The folders whose time has come.
    pub fn take_doomed(&self, now: Millis) -> Vec<String> {
        let mut doomed = self.doomed.lock().unwrap_or_else(PoisonError::into_inner);
        doomed.extract_if(.., |(due, _)| *due <= now).map(|(_, folder)| folder).collect()
    }

    /// Has a partition looked after soon.
    pub fn poke(&self, key: Key) {
        if self.poked().insert(key) {
            self.has_poked.notify_one();
        }
    }

    /// The partitions that are to be looked after.
    pub fn take_poked(&self) -> BTreeSet<Key> {
        std::mem::take(&mut self.poked())
    }

    /// So many copies, and reads, at the same time.
    pub fn set_threads(&self, [copiers, readers]: [usize; 2]) {
        self.copiers.store(copiers.max(1), Ordering::Relaxed);
        self.readers.store(readers.max(1), Ordering::Relaxed);
    }

    fn poked(&self) -> MutexGuard<'_, BTreeSet<Key>> {
        self.poked.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Remote {
    /// Of a replica on a node that may have no tiered storage.
    pub fn new(key: Key, shared: Option<Arc<Remotes>>) -> Self {
        Self {
            key,
            shared,
            office: None,
            writes: Writes::default(),
            start_when_enabled: Offset::ZERO,
            unstable: None,
            is_switched_off: false,
            cleared: None,
            start: Offset::ZERO,
            fails_until: None,
        }
    }

    /// What the leader of `epoch` knows of the store, once it does.
    pub fn office(&self, epoch: LeaderEpoch) -> Option<&Office> {
        self.office.as_ref().filter(|office| office.epoch == epoch)
    }

    /// The store is as this leader last wrote.
    pub fn take(&mut self, office: Office) {
        self.start = self.start.max(office.manifest.start());
        self.fails_until = None;
        self.office = Some(office);
    }

    /// Records the local log start offset at the moment when tiering is enabled.
    pub fn note_enabled(&mut self, start: Offset) {
        self.start_when_enabled = start;
    }

    /// The local log start offset when this replica saw tiering being enabled; 0 if it did not since its start.
    pub fn start_when_enabled(&self) -> Offset {
        self.start_when_enabled
    }

    /// Records the last stable offset that keeps a due segment from its upload, and returns for how long it has.
    pub fn note_unstable(&mut self, stable: Option<Offset>, now: Millis) -> Duration {
        let known = self.unstable.filter(|(offset, _)| Some(*offset) == stable);
        self.unstable = known.or(stable.map(|offset| (offset, now)));
        known.map_or(Duration::ZERO, |(_, since)| now.since(since))
    }

    /// The topic is tiered from now on, or not any more. Without, its log begins where it does on the disks, and it never
    /// goes back from there: `start` is that, or less where it is not known.
    pub fn switch(&mut self, is_tiered: bool, start: Offset) {
        (self.office, self.cleared, self.is_switched_off) = (None, None, !is_tiered);
        self.writes.abandon();
        self.start = self.start.max(start);
        self.poke();
    }

    /// Whether the topic was tiered before.
    pub fn is_switched_off(&self) -> bool {
        self.is_switched_off
    }

    /// What the store had went, in `epoch`. At `again` it is looked once more, for what was under way.
    pub fn clear(&mut self, epoch: LeaderEpoch, again: Option<Millis>) {
        self.cleared = Some((epoch, again));
    }

    /// Whether the leader of `epoch` saw all of it go.
    pub fn is_cleared(&self, epoch: LeaderEpoch) -> bool {
        self.cleared.is_some_and(|(cleared, _)| cleared == epoch)
    }

    /// When the leader of `epoch` looks for what is to go, if it does; and whether that is the first time.
    pub fn clears_at(&self, epoch: LeaderEpoch) -> Option<(Millis, bool)> {
        match self.cleared {
            Some((cleared, again)) if cleared == epoch => again.map(|at| (at, false)),
            _ => Some((Millis::default(), true)),
        }
    }

    /// Where the log begins whose local part begins at `local`.
    pub fn first_offset(&self, office: &Office, local: Offset) -> Offset {
        office.manifest.first_offset(local).max(self.start).min(local)
    }

    /// Nothing below `start` is served from now on; the store hears of it soon.
    pub fn begin_at(&mut self, start: Offset) {
        self.start = self.start.max(start);
        self.poke();
    }

    /// Where the log shall begin.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Has the partition looked after soon.
    pub fn poke(&self) {
        if let Some(shared) = &self.shared {
            shared.poke(self.key);
        }
    }

    /// The store failed; readers are told until then, and may find it well again afterwards.
    pub fn fail_until(&mut self, until: Millis) {
        self.fails_until = Some(until);
    }

    /// Looks for the records from `offset` on: up to `bytes_max`, with `at_least_one` batch.
    pub fn read(
        &self,
        now: Millis,
        epoch: LeaderEpoch,
        offset: Offset,
        (bytes_max, at_least_one): (usize, bool),
    ) -> Stored {
        let Some(shared) = &self.shared else { return Stored::Failed };
        if offset < self.start {
            return Stored::Deleted(self.start);
        }
        let Some(office) = self.office(epoch) else {
            if self.fails_until.is_some_and(|until| now < until) {
                return Stored::Failed;
            }
            self.poke();
            return Stored::Coming;
        };
        let manifest = &office.manifest;
        let start = manifest.segments().first().map_or(self.start, |first| self.start.max(first.base()));
        if offset < start {
            return Stored::Deleted(start);
        }
        let segments = manifest.segments_from(offset);
        let Some(segment) = segments.first() else { return Stored::Passed };
        if bytes_max == 0 && !at_least_one {
            return Stored::Coming;
        }
        let offset = offset.max(segment.base());
        // Its last records may be missing: then the next segment goes on.
        match shared.cache.look(now, self.key, segments, offset) {
            Lookup::Here { chunk, content } => {
                let Some(records) = cut(&chunk, (offset, segment.end), (bytes_max, at_least_one)) else {
                    // Less than one batch is wanted.
                    return Stored::Coming;
                };
                let upto = records.upto;
                let aborted = content.aborted.iter().filter(|it| it.first < upto && it.last >= offset);
                let told = |it: &remote::Aborted| Aborted {
                    producer: it.producer,
                    first: it.first,
                    last: it.last,
                    stable: it.first,
                };
                Stored::Records(records, aborted.map(told).collect())
            }
            Lookup::Passed => self.read(now, epoch, segment.end, (bytes_max, at_least_one)),
            Lookup::Coming => Stored::Coming,
            Lookup::Failed => Stored::Failed,
        }
    }
}

/// The batches of a chunk from the one that holds `range.0` on, which end at `range.1` or before.
fn cut(
    chunk: &Bytes,
    range: (Offset, Offset),
    (bytes_max, at_least_one): (usize, bool),
) -> Option<FileSlice> {
    let (mut from, mut end, mut upto) = (None, 0, range.0);
    for batch in Batches::new(chunk) {
        // It is as it was copied, so it holds whole batches.
        let Ok(batch) = batch else { break };
        let (next, begin) = (end + batch.bytes().len(), *from.get_or_insert(end));
        if batch.header.next_offset() <= range.0 {
            (from, end) = (None, next);
            continue;
        }
        let is_first = begin == end;
        let fits = next - begin <= bytes_max || (is_first && at_least_one);
        if !fits || batch.header.next_offset() > range.1 {
            break;
        }
        (end, upto) = (next, batch.header.next_offset());
    }
    let from = from.filter(|&from| from < end)?;
    let file = Arc::new(InMemory(chunk.clone()));
    Some(FileSlice { file, position: from as u64, len: end - from, goes_on: true, upto })
}

/// A chunk in memory, for who sends parts of files.
struct InMemory(Bytes);

impl DiskFile for InMemory {
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let from = usize::try_from(at).unwrap_or(usize::MAX).min(self.0.len());
        let len = buffer.len().min(self.0.len() - from);
        buffer[..len].copy_from_slice(&self.0[from..from + len]);
        Ok(len)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn truncate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{LeaderEpoch, Offset};
    use records::batch::{BatchBuilder, NewRecord};

    use super::cut;

    /// Batches of two records each, 75 bytes long, from offset 10 on.
    fn chunk() -> Bytes {
        let mut chunk = Vec::new();
        for base in [10, 12, 14] {
            let mut builder = BatchBuilder::new(Offset::new(base), LeaderEpoch::new(0));
            (0..2).for_each(|_| builder.push(&NewRecord::default()));
            builder.finish(&mut chunk).expect("no codec");
        }
        assert_eq!(chunk.len(), 225);
        chunk.into()
    }

    fn check(range: (i64, i64), most: (usize, bool), expected: Option<(u64, usize, i64)>) {
        let range = (Offset::new(range.0), Offset::new(range.1));
        let found = cut(&chunk(), range, most).map(|slice| (slice.position, slice.len, slice.upto.get()));
        assert_eq!(found, expected, "{range:?} {most:?}");
    }

    #[test]
    fn a_reader_gets_whole_batches_from_the_one_that_holds_its_offset() {
        check((10, 16), (1_000, false), Some((0, 225, 16)));
        check((13, 16), (1_000, false), Some((75, 150, 16)));
        check((13, 16), (149, false), Some((75, 75, 14)));
        check((13, 16), (74, false), None);
        check((13, 16), (74, true), Some((75, 75, 14)));
        check((16, 20), (1_000, true), None);
    }

    #[test]
    fn what_another_history_had_behind_is_left_out() {
        check((10, 14), (1_000, true), Some((0, 150, 14)));
        check((14, 14), (1_000, true), None);
    }
}
