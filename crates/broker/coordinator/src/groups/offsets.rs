//! The committed offsets of all groups in a shard, in one map ordered by group, topic and partition.

use std::cmp::Ordering;
use std::sync::{Arc, LazyLock};

use imbl::OrdMap;
use model::{LeaderEpoch, Timestamp, TopicId, is_planted};
use record_schemas::EncodeError;
use record_schemas::offsets::{OffsetCommitValue, offset_key_bytes};

/// The group, topic and partition of a committed offset.
#[derive(Clone, Debug, Eq)]
pub struct OffsetKey {
    /// The group ID.
    pub group: Arc<str>,
    /// The topic name.
    pub topic: Arc<str>,
    /// The partition index.
    pub partition: i32,
}

impl OffsetKey {
    /// Creates a key.
    pub fn new(group: &Arc<str>, topic: &str, partition: i32) -> Self {
        Self { group: group.clone(), topic: topic.into(), partition }
    }

    /// Serializes the record key.
    pub fn to_bytes(&self) -> Result<Vec<u8>, EncodeError> {
        offset_key_bytes(&self.group, &self.topic, self.partition)
    }
}

impl PartialEq for OffsetKey {
    fn eq(&self, other: &Self) -> bool {
        self.partition == other.partition && self.cmp(other).is_eq()
    }
}

impl Ord for OffsetKey {
    fn cmp(&self, other: &Self) -> Ordering {
        let topic = || compare_names(&self.topic, &other.topic);
        compare_names(&self.group, &other.group)
            .then_with(topic)
            .then_with(|| self.partition.cmp(&other.partition))
    }
}

impl PartialOrd for OffsetKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Compares two names. Most adjacent keys share the allocation, which skips the comparison.
fn compare_names(one: &Arc<str>, other: &Arc<str>) -> Ordering {
    if Arc::ptr_eq(one, other) { Ordering::Equal } else { one.cmp(other) }
}

/// Copies a commit's metadata string. Most are empty and share one allocation.
pub(crate) fn intern_metadata(text: &str) -> Arc<str> {
    static EMPTY: LazyLock<Arc<str>> = LazyLock::new(|| "".into());
    if text.is_empty() { EMPTY.clone() } else { text.into() }
}

/// A committed offset. The coordinator does not validate the client's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next offset to consume.
    pub offset: i64,
    /// The leader epoch of the last consumed record.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The client's metadata string.
    pub metadata: Arc<str>,
    /// The time of the commit.
    pub committed_at: Timestamp,
    /// The expiration time, if the client set a retention (OffsetCommit versions 2 to 4).
    pub expires_at: Option<Timestamp>,
    /// The topic ID, or zero if it is unknown.
    pub topic_id: TopicId,
}

impl CommittedOffset {
    /// Returns the record value.
    pub fn to_value(&self) -> OffsetCommitValue {
        OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch.map_or(-1, LeaderEpoch::get),
            metadata: self.metadata.to_string(),
            commit_timestamp: self.committed_at.get(),
            expire_timestamp: self.expires_at.map_or(-1, Timestamp::get),
            topic_id: self.topic_id,
        }
    }

    /// Whether the offset belongs to the topic with this ID. True if either ID is unknown.
    pub fn is_for(&self, topic: Option<TopicId>) -> bool {
        let is_known = !self.topic_id.is_zero() && !is_planted!(OffsetsOutliveTopics);
        !is_known || topic.is_none_or(|topic| topic == self.topic_id)
    }

    /// Whether a mirror has committed it. Only those offsets never expire.
    pub fn is_synced(&self) -> bool {
        self.expires_at == Some(Timestamp::new(i64::MAX))
    }

    /// Returns the record version to write. Only version 1 has an expiration time, only version 4 has a topic
    /// ID, and Kafka before 3.5 reads up to version 3.
    pub fn version(&self) -> i16 {
        match self.expires_at {
            Some(_) => 1,
            None if self.topic_id.is_zero() => 3,
            None => 4,
        }
    }

    /// Restores an offset from its record value.
    pub fn from_value(value: OffsetCommitValue) -> Self {
        let expires_at = (value.expire_timestamp >= 0).then(|| Timestamp::new(value.expire_timestamp));
        Self {
            offset: value.offset,
            leader_epoch: LeaderEpoch::from_wire(value.leader_epoch),
            metadata: intern_metadata(&value.metadata),
            committed_at: Timestamp::new(value.commit_timestamp),
            expires_at,
            topic_id: value.topic_id,
        }
    }
}

/// The number of adjacent partitions that share one map entry. Groups mostly consume whole topics, so this
/// takes a quarter of the memory and load time of one entry per offset.
const BUCKET_SIZE: i32 = 16;

/// The offsets of adjacent partitions, ordered by partition.
type Bucket = Vec<(i32, CommittedOffset)>;

/// All committed offsets of a shard. Cloning is O(1).
#[derive(Clone, Debug, Default)]
pub struct CommittedOffsets {
    /// The buckets, keyed by the first partition of their range.
    map: OrdMap<OffsetKey, Arc<Bucket>>,
    /// The most recently written bucket, which supersedes its entry in the map. The next write usually goes
    /// to the same bucket and then needs no search.
    open: Option<(OffsetKey, Arc<Bucket>)>,
    count: usize,
}

impl PartialEq for CommittedOffsets {
    fn eq(&self, other: &Self) -> bool {
        self.count == other.count && self.iter().eq(other.iter())
    }
}

impl CommittedOffsets {
    /// Returns the committed offset of one partition.
    pub fn get(&self, key: &OffsetKey) -> Option<&CommittedOffset> {
        let (first, bucket) = self.map.get_key_value(&bucket_key(key.clone()))?;
        let bucket = self.current_bucket(first, bucket);
        let index = index_in_bucket(bucket, key.partition).ok()?;
        Some(&bucket[index].1)
    }

    /// Returns the number of offsets.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no offsets.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Iterates over all offsets in key order.
    pub fn iter(&self) -> impl Iterator<Item = (OffsetKey, &CommittedOffset)> {
        self.map.iter().flat_map(|entry| self.bucket_offsets(entry))
    }

    /// Iterates over a group's offsets, ordered by topic and partition.
    pub fn of_group<'a>(
        &'a self,
        group: &'a Arc<str>,
    ) -> impl Iterator<Item = (OffsetKey, &'a CommittedOffset)> {
        let first = OffsetKey { group: group.clone(), topic: "".into(), partition: i32::MIN };
        let buckets = self.map.range(first..).take_while(move |(key, _)| key.group == *group);
        buckets.flat_map(|entry| self.bucket_offsets(entry))
    }

    /// Iterates over the offsets of a topic in all groups.
    pub fn of_topic(&self, topic: &str) -> impl Iterator<Item = (OffsetKey, &CommittedOffset)> {
        let of_topic = self.map.iter().filter(move |(key, _)| key.topic.as_ref() == topic);
        of_topic.flat_map(|entry| self.bucket_offsets(entry))
    }

    /// Iterates over the distinct groups that have offsets.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<str>> {
        let mut last: Option<&Arc<str>> = None;
        self.map.keys().map(|key| &key.group).filter(move |group| {
            let is_new = last.is_none_or(|last| compare_names(last, group) != Ordering::Equal);
            last = Some(group);
            is_new
        })
    }

    /// Builds a key, reusing the names of the last written key where they are equal.
    pub(crate) fn key(&self, group: &str, topic: &str, partition: i32) -> OffsetKey {
        let (known_group, known_topic) = self.open.as_ref().map(|(key, _)| (&key.group, &key.topic)).unzip();
        let name = |existing: Option<&Arc<str>>, name: &str| {
            existing.filter(|existing| existing.as_ref() == name).cloned().unwrap_or_else(|| name.into())
        };
        OffsetKey { group: name(known_group, group), topic: name(known_topic, topic), partition }
    }

    /// Sets an offset, or deletes it for `None`.
    pub(crate) fn put(&mut self, key: OffsetKey, value: Option<CommittedOffset>) {
        match value {
            Some(value) => self.set(key, value),
            None => self.remove(key),
        }
    }

    fn set(&mut self, key: OffsetKey, value: CommittedOffset) {
        let partition = key.partition;
        let bucket = self.open(bucket_key(key));
        match index_in_bucket(bucket, partition) {
            Ok(index) => bucket[index].1 = value,
            Err(index) => {
                bucket.insert(index, (partition, value));
                self.count += 1;
            }
        }
    }

    fn remove(&mut self, key: OffsetKey) {
        if self.get(&key).is_none() {
            return;
        }
        let partition = key.partition;
        let first = bucket_key(key);
        let bucket = self.open(first.clone());
        bucket.retain(|(other, _)| *other != partition);
        if bucket.is_empty() {
            self.open = None;
            self.map.remove(&first);
        }
        self.count -= 1;
    }

    /// Makes a bucket the open one, after writing the previous one back to the map.
    fn open(&mut self, first: OffsetKey) -> &mut Bucket {
        if self.open.as_ref().is_none_or(|(key, _)| *key != first) {
            if let Some((key, bucket)) = self.open.take() {
                self.map.insert(key, bucket);
            }
            self.open = Some(match self.map.get(&first).cloned() {
                Some(existing) => (first, existing),
                None => self.new_bucket(first),
            });
        }
        let (_, bucket) = self.open.as_mut().expect("a bucket was opened above");
        Arc::make_mut(bucket)
    }

    /// Adds an empty bucket. It shares its names with the previous entry, because many offsets have few
    /// distinct names.
    fn new_bucket(&mut self, mut first: OffsetKey) -> (OffsetKey, Arc<Bucket>) {
        if let Some((previous, _)) =
            self.map.get_prev(&first).filter(|(previous, _)| previous.group == first.group)
        {
            first.group = previous.group.clone();
            if previous.topic == first.topic {
                first.topic = previous.topic.clone();
            }
        }
        self.map.insert(first.clone(), Arc::default());
        (first, Arc::default())
    }

    /// Returns the current content of a map entry, which may be the open bucket.
    fn current_bucket<'a>(&'a self, key: &OffsetKey, bucket: &'a Arc<Bucket>) -> &'a Bucket {
        let open = self.open.as_ref().filter(|(open, _)| open == key);
        open.map_or(bucket, |(_, newer)| newer)
    }

    fn bucket_offsets<'a>(
        &'a self,
        (key, bucket): (&'a OffsetKey, &'a Arc<Bucket>),
    ) -> impl Iterator<Item = (OffsetKey, &'a CommittedOffset)> {
        let named = |&partition: &i32| OffsetKey { partition, ..key.clone() };
        self.current_bucket(key, bucket)
            .iter()
            .map(move |(partition, committed)| (named(partition), committed))
    }
}

/// Returns the key of the bucket that holds a partition's offset.
fn bucket_key(key: OffsetKey) -> OffsetKey {
    OffsetKey { partition: key.partition - key.partition.rem_euclid(BUCKET_SIZE), ..key }
}

/// Returns the index of a partition in its bucket, or where to insert it.
fn index_in_bucket(bucket: &Bucket, partition: i32) -> Result<usize, usize> {
    // Loading mostly inserts in ascending order.
    match bucket.last() {
        Some((last, _)) if *last < partition => Err(bucket.len()),
        _ => bucket.binary_search_by_key(&partition, |(partition, _)| *partition),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the offsets that remain after a sequence of commits (`g/t/3`) and deletions (`-g/t/3`).
    fn check(script: &str, expected: &str) {
        let mut offsets = CommittedOffsets::default();
        for (index, word) in (0..).zip(script.split_whitespace()) {
            let (name, is_commit) = word.strip_prefix('-').map_or((word, true), |name| (name, false));
            let parts: Vec<&str> = name.split('/').collect();
            let key = offsets.key(parts[0], parts[1], parts[2].parse().expect("a partition"));
            let committed = CommittedOffset {
                offset: index,
                leader_epoch: None,
                metadata: intern_metadata(""),
                committed_at: Timestamp::new(0),
                expires_at: None,
                topic_id: TopicId::default(),
            };
            offsets.put(key.clone(), is_commit.then_some(committed));
            assert_eq!(offsets.get(&key).map(|it| it.offset), is_commit.then_some(index), "{word}");
        }
        let format_offset = |(key, it): (OffsetKey, &CommittedOffset)| {
            format!("{}/{}/{}={}", key.group, key.topic, key.partition, it.offset)
        };
        let all: Vec<String> = offsets.iter().map(format_offset).collect();
        assert_eq!(all.join(" "), expected);
        assert_eq!((offsets.len(), offsets.is_empty()), (all.len(), all.is_empty()), "{script}");
        assert!(
            offsets.map.iter().all(|entry| offsets.bucket_offsets(entry).next().is_some()),
            "the map has an empty bucket"
        );
        let by_group: usize = offsets.groups().map(|group| offsets.of_group(group).count()).sum();
        assert_eq!(by_group, all.len(), "{script}");
        let of_topic = offsets.of_topic("t").count();
        assert_eq!(of_topic, all.iter().filter(|line| line.contains("/t/")).count(), "{script}");
    }

    #[test]
    fn offsets_are_ordered_by_group_topic_and_partition() {
        check(
            "g/t/3 g/t/1 g/s/40 f/t/17 g/t/16 g/t/15",
            "f/t/17=3 g/s/40=2 g/t/1=1 g/t/3=0 g/t/15=5 g/t/16=4",
        );
    }

    #[test]
    fn last_commit_of_a_partition_wins() {
        check("g/t/3 g/t/4 g/t/3", "g/t/3=2 g/t/4=1");
    }

    #[test]
    fn deletion_keeps_the_rest_of_the_bucket() {
        check("g/t/3 g/t/4 -g/t/3 -g/t/9 -g/s/3", "g/t/4=1");
        check("g/t/3 -g/t/3", "");
        check("g/t/3 -g/t/3 g/t/3", "g/t/3=2");
        check("g/t/3 g/t/40 -g/t/3 -g/t/40", "");
        check("g/t/3 g/t/40 g/t/4 -g/t/3 -g/t/41", "g/t/4=2 g/t/40=1");
    }

    /// The partition index comes from the client and may have any value.
    #[test]
    fn extreme_partition_indexes_are_stored() {
        check(
            "g/t/-1 g/t/2147483647 g/t/-2147483648 g/t/0",
            "g/t/-2147483648=2 g/t/-1=0 g/t/0=3 g/t/2147483647=1",
        );
    }
}
