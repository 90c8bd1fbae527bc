//! The objects that the store has of one partition.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use model::{ClusterId, Offset, TopicId, TopicPartition};
use net::Chunk;
use remote::names::{Generation, Name, SegmentId};
use remote::{Content, Manifest, Segment};
use store::Store;

/// A partition's folder in the store.
#[derive(Clone)]
pub struct Objects {
    pub(super) store: Arc<dyn Store>,
    pub(super) folder: String,
}

/// Where the store has all of a topic. Topics of one name follow one another, and clusters may share a store.
pub fn topic_folder(cluster: &ClusterId, topic: TopicId, name: &str) -> String {
    format!("{}/{name}-{topic}", as_folder(cluster.as_str()))
}

/// Any text as the name of one folder.
pub(super) fn as_folder(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || [b'-', b'_'].contains(&byte);
    text.bytes()
        .map(|byte| if plain(byte) { char::from(byte).into() } else { format!("%{byte:02X}") })
        .collect()
}

impl Objects {
    /// Those of `partition`.
    pub fn new(
        store: Arc<dyn Store>,
        cluster: &ClusterId,
        topic: TopicId,
        partition: &TopicPartition,
    ) -> Self {
        let topic = topic_folder(cluster, topic, partition.topic.as_str());
        Self { store, folder: format!("{topic}/{}", partition.partition) }
    }

    /// What there is. Other names than ours are left out.
    pub async fn list(&self) -> io::Result<Vec<Name>> {
        let names = self.store.list(&self.folder).await?;
        Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// Writes a manifest, or with none only that a leader begins.
    pub async fn put_manifest(&self, generation: Generation, manifest: Option<&Manifest>) -> io::Result<()> {
        let text = manifest.map_or_else(String::new, Manifest::encode);
        self.store.put(&self.path(&generation), vec![Chunk::Bytes(text.into())]).await
    }

    /// Reads one.
    pub async fn manifest(&self, generation: Generation) -> io::Result<Manifest> {
        let path = self.path(&generation);
        let bytes = self.store.read_all(&path).await?;
        Manifest::decode(&bytes).map_err(|error| damaged(&path, error))
    }

    /// The log's producers as they were at `end`, where a segment ends there; else nothing.
    pub async fn producers_at(&self, end: Offset) -> io::Result<Vec<u8>> {
        let manifests = self.list().await?.into_iter().filter_map(|name| match name {
            Name::Manifest(generation) => Some(generation).filter(|it| !it.is_beginning()),
            Name::Segment(_) => None,
        });
        let Some(newest) = manifests.max() else { return Ok(Vec::new()) };
        let manifest = self.manifest(newest).await?;
        match manifest.segments().iter().find(|segment| segment.end == end) {
            Some(segment) => Ok(self.content(segment).await?.producers),
            None => Ok(Vec::new()),
        }
    }

    /// Keeps records, and their index behind them.
    pub async fn put_segment(&self, id: SegmentId, records: Chunk, index: Vec<u8>) -> io::Result<()> {
        self.store.put(&self.path(&id), vec![records, Chunk::Bytes(index.into())]).await
    }

    /// The index of a segment.
    pub async fn content(&self, segment: &Segment) -> io::Result<Content> {
        let path = self.path(&segment.id);
        let begin = u64::from(segment.bytes);
        let index = self.store.read(&path, begin..begin + u64::from(segment.index_bytes)).await?;
        // A part of it may be another history's: the index is of the whole.
        Content::decode(&index, segment.bytes).map_err(|error| damaged(&path, error))
    }

    /// A chunk of a segment, which is as it was copied.
    pub async fn chunk(&self, segment: &Segment, content: &Content, index: usize) -> io::Result<Bytes> {
        let path = self.path(&segment.id);
        let chunk = self.store.read(&path, content.range(index)).await?;
        if content.is_whole(index, &chunk) {
            return Ok(chunk);
        }
        Err(damaged(&path, format!("chunk {index} is not what was copied")))
    }

    /// Removes one, which may be gone.
    pub async fn remove(&self, name: &Name) -> io::Result<()> {
        let path = match name {
            Name::Manifest(generation) => self.path(generation),
            Name::Segment(id) => self.path(id),
        };
        self.store.remove(&path).await
    }

    pub(super) fn path(&self, name: &impl ToString) -> String {
        format!("{}/{}", self.folder, name.to_string())
    }
}

fn damaged(path: &str, why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{path}: {}", why.to_string()))
}
