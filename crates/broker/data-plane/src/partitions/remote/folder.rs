//! Requests that concern a partition's folder as a whole: its listing, and the inspection of unnamed segments.

use std::io;

use model::{LeaderEpoch, Offset};
use records::batch::Batches;
use tiering::names::{ManifestGeneration, SegmentId};
use tiering::{
    BINDING_PREFIX, Listing, Manifest, RECOVER, RecoveredSegment, RemoteEpochs, RemoteSegment,
    RemoteSegmentIndex, SENTINEL,
};

use crate::partitions::remote::PartitionObjects;

/// Sizes of the tail in which a segment's index is searched. The index grows with the number of producers.
const TAIL_BYTES: [u64; 3] = [64 << 10, 4 << 20, 128 << 20];

impl PartitionObjects {
    /// The folder's path in the remote storage.
    pub fn folder(&self) -> &str {
        &self.folder
    }

    /// Lists the folder. The result may be incomplete.
    pub async fn listing(&self) -> io::Result<Listing> {
        Ok(Listing::parse(&self.store.list(&self.folder).await?))
    }

    /// Lists the folder, and fails if the listing omits the sentinel. An unused or partly cleared folder has none.
    pub async fn complete_listing(&self) -> io::Result<Listing> {
        let listing = self.listing().await?;
        if let Err(incomplete) = listing.check(None)
            && self.has_sentinel().await?
        {
            return Err(io::Error::other(incomplete));
        }
        Ok(listing)
    }

    /// Reads the newest manifest in `listing`, with its trash entries.
    pub async fn newest_manifest(&self, listing: &Listing) -> io::Result<Option<Manifest>> {
        let Some(newest) = listing.newest() else { return Ok(None) };
        let mut manifest = self.manifest(newest).await?;
        self.attach_trash(&mut manifest, newest, listing).await?;
        Ok(Some(manifest))
    }

    /// Writes the object that ends every complete listing.
    pub async fn put_sentinel(&self) -> io::Result<()> {
        self.store.put(&self.path(&SENTINEL), vec![net::Chunk::Bytes(bytes::Bytes::new())]).await
    }

    /// Binds the folder to the cluster with the location `id`.
    pub async fn put_binding(&self, id: &str) -> io::Result<()> {
        self.store.put(&self.binding_path(id), vec![net::Chunk::Bytes(bytes::Bytes::new())]).await
    }

    /// Undoes [`Self::put_binding`].
    pub async fn remove_binding(&self, id: &str) -> io::Result<()> {
        self.store.remove(&self.binding_path(id)).await
    }

    /// The path of the object that binds the folder to the cluster with the location `id`.
    pub fn binding_path(&self, id: &str) -> String {
        self.path(&format!("{BINDING_PREFIX}{id}"))
    }

    /// Whether the sentinel exists, without relying on a listing.
    pub async fn has_sentinel(&self) -> io::Result<bool> {
        self.exists(&self.path(&SENTINEL)).await
    }

    /// Whether a manifest exists, without relying on a listing.
    pub async fn has_manifest(&self, generation: ManifestGeneration) -> io::Result<bool> {
        self.exists(&self.path(&generation)).await
    }

    /// Deletes the operator's request for a recovery.
    pub async fn remove_recovery_request(&self) -> io::Result<()> {
        self.store.remove(&self.path(&RECOVER)).await
    }

    /// Derives a segment's manifest entry from its object.
    pub async fn inspect(&self, id: SegmentId) -> io::Result<RecoveredSegment> {
        let path = self.path(&id);
        let size = self.size(&path).await;
        let mut found = None;
        for tail_bytes in TAIL_BYTES {
            let tail = self.store.read(&path, size.saturating_sub(tail_bytes)..size.max(1)).await?;
            found = RemoteSegmentIndex::find(&tail, size);
            if found.is_some() || size <= tail_bytes {
                break;
            }
        }
        let corrupt = || io::Error::new(io::ErrorKind::InvalidData, format!("{path} has no valid index"));
        let content = found.filter(|content| content.end() > id.base).ok_or_else(corrupt)?;
        self.check_name(id, &content.encode())?;
        let segment = RemoteSegment {
            id,
            end: content.end(),
            bytes: content.bytes(),
            index_bytes: u32::try_from(size - u64::from(content.bytes())).map_err(|_| corrupt())?,
            max_timestamp: content
                .chunks()
                .iter()
                .map(|chunk| chunk.max_timestamp)
                .max()
                .ok_or_else(corrupt)?,
        };
        let last = content.chunks().len() - 1;
        let mut epochs = self.epochs(&path, &content, [0, last]).await?;
        if epochs.starts().len() > 1 && last > 1 {
            epochs = self.epochs(&path, &content, 0..=last).await?;
        }
        Ok(RecoveredSegment { segment, epochs })
    }

    /// The leader epochs of the batches in `chunks`.
    async fn epochs(
        &self,
        path: &str,
        content: &RemoteSegmentIndex,
        chunks: impl IntoIterator<Item = usize>,
    ) -> io::Result<RemoteEpochs> {
        let mut starts: Vec<(LeaderEpoch, Offset)> = Vec::new();
        for index in chunks {
            let chunk = self.store.read(path, content.range(index)).await?;
            if !content.is_intact(index, &chunk) {
                let corrupt = format!("{path}: chunk {index} does not match its checksum");
                return Err(io::Error::new(io::ErrorKind::InvalidData, corrupt));
            }
            let headers =
                Batches::new(&chunk).flatten().map(|batch| batch.header).filter(|header| !header.is_legacy());
            starts.extend(headers.map(|header| (header.leader_epoch, header.base_offset)));
            starts.dedup_by_key(|(epoch, _)| *epoch);
        }
        Ok(RemoteEpochs::new(starts))
    }

    /// Finds an object's size by bisection, since a store only rejects reads beyond the end. A read that fails for
    /// another reason gives too small a size, at which no index ends.
    async fn size(&self, path: &str) -> u64 {
        let (mut at_least, mut below) = (0, 1 << 32);
        while below - at_least > 1 {
            let middle = at_least + (below - at_least) / 2;
            match self.store.read(path, middle - 1..middle).await {
                Ok(_) => at_least = middle,
                Err(_) => below = middle,
            }
        }
        at_least
    }

    async fn exists(&self, path: &str) -> io::Result<bool> {
        match self.store.read_all(path).await {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}
