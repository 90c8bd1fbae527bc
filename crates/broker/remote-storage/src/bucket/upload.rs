//! Uploads one object: in a single request, or as a multipart upload with parallel parts.
//!
//! Invariants: all uploads of a bucket together buffer at most [`MEMORY_BYTES_MAX`] of file content, and a multipart
//! upload that fails or is canceled is aborted.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use net::{Blocking, Chunk};
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{MultipartId, PutOptions, PutPayload};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::bucket::client::ObjectClient;
use crate::bucket::failure::io_error;

/// Lets two uploads run at full parallelism; more of them share it.
pub const MEMORY_BYTES_MAX: usize = 2 * PARALLEL_PARTS_MAX * PART_BYTES;
/// Up to this size, the two extra round trips of a multipart upload gain little.
pub const SINGLE_BYTES_MAX: usize = 4 * PART_BYTES;
/// Above the 5 MiB minimum of S3 and GCS. The largest segment needs 512 of the 10,000 parts that they allow.
pub const PART_BYTES: usize = 8 << 20;
/// One connection to S3 carries 50 to 100 MB/s.
pub const PARALLEL_PARTS_MAX: usize = 8;
/// The transport sees the progress of a request in pieces of this size.
const PIECE_BYTES: usize = 256 << 10;

/// An object to upload.
#[derive(Clone)]
pub struct Upload {
    pub client: Arc<dyn ObjectClient>,
    pub path: Path,
    pub content: Arc<[Chunk]>,
    /// One permit for each byte that may be buffered.
    pub memory: Arc<Semaphore>,
}

impl Upload {
    pub async fn run(self, canceled: CancellationToken) -> io::Result<()> {
        let interrupted = || Err(io::ErrorKind::Interrupted.into());
        let len = self.content.iter().map(Chunk::len).sum();
        if len <= SINGLE_BYTES_MAX {
            return canceled.run_until_cancelled(self.put_whole(len)).await.unwrap_or_else(interrupted);
        }
        let id = self.client.create_multipart(&self.path).await.map_err(io_error)?;
        let mut parts = JoinSet::new();
        let result = canceled.run_until_cancelled(self.put_parts(&id, len, &mut parts)).await;
        let result = result.unwrap_or_else(interrupted);
        if result.is_err() {
            // A part that is still in flight could be stored after the abort.
            parts.shutdown().await;
            if let Err(error) = self.client.abort_multipart(&self.path, &id).await.map_err(io_error) {
                tracing::warn!(
                    object = %self.path, %error,
                    "cannot abort a multipart upload; its parts remain until a lifecycle rule removes them"
                );
            }
        }
        result
    }

    async fn put_whole(&self, len: usize) -> io::Result<()> {
        let (payload, _memory) = self.load(0..len).await?;
        self.client.put_opts(&self.path, payload, PutOptions::default()).await.map(drop).map_err(io_error)
    }

    async fn put_parts(
        &self,
        id: &MultipartId,
        len: usize,
        running: &mut JoinSet<io::Result<(usize, PartId)>>,
    ) -> io::Result<()> {
        let mut waiting = (0..len).step_by(PART_BYTES).map(|at| at..len.min(at + PART_BYTES)).enumerate();
        let mut uploaded = Vec::new();
        loop {
            for (index, range) in waiting.by_ref().take(PARALLEL_PARTS_MAX - running.len()) {
                running.spawn(self.clone().put_part(id.clone(), index, range));
            }
            let Some(joined) = running.join_next().await else { break };
            uploaded.push(joined.map_err(io::Error::other)??);
        }
        assert_eq!(uploaded.len(), len.div_ceil(PART_BYTES), "a part was not uploaded");
        uploaded.sort_by_key(|(index, _)| *index);
        let parts = uploaded.into_iter().map(|(_, part)| part).collect();
        self.client.complete_multipart(&self.path, id, parts).await.map(drop).map_err(io_error)
    }

    async fn put_part(
        self,
        id: MultipartId,
        index: usize,
        range: Range<usize>,
    ) -> io::Result<(usize, PartId)> {
        let (payload, _memory) = self.load(range).await?;
        Ok((index, self.client.put_part(&self.path, &id, index, payload).await.map_err(io_error)?))
    }

    /// Reads a range of the content, once there is memory for it.
    async fn load(&self, range: Range<usize>) -> io::Result<(PutPayload, Option<OwnedSemaphorePermit>)> {
        let content = self.content.clone();
        // A manifest is in memory already, and must not wait behind segments.
        if content.iter().all(|chunk| matches!(chunk, Chunk::Bytes(_))) {
            return Ok((read(&content, range)?, None));
        }
        let bytes = u32::try_from(range.len()).expect("a request is at most SINGLE_BYTES_MAX");
        let memory =
            self.memory.clone().acquire_many_owned(bytes).await.expect("the semaphore is never closed");
        Blocking::Background.run(move || Ok((read(&content, range)?, Some(memory)))).await
    }
}

/// Reads a range of the concatenation of `chunks`.
fn read(chunks: &[Chunk], range: Range<usize>) -> io::Result<PutPayload> {
    let (mut pieces, mut start) = (Vec::new(), 0);
    for chunk in chunks {
        let within = |at: usize| at.saturating_sub(start).min(chunk.len());
        let part = within(range.start)..within(range.end);
        start += chunk.len();
        match chunk {
            _ if part.is_empty() => {}
            Chunk::Bytes(bytes) => pieces.push(bytes.slice(part)),
            Chunk::File { file, offset, .. } => {
                let mut piece = vec![0; part.len()];
                let read = file.read_at(&mut piece, offset + part.start as u64);
                // The kind is dropped: it would be mistaken for the store's.
                match read
                    .map_err(|error| io::Error::other(format!("cannot read the local file: {error}")))?
                {
                    len if len == piece.len() => pieces.push(Bytes::from(piece)),
                    _ => return Err(io::Error::other("the local file is shorter than expected")),
                }
            }
        }
    }
    let split = pieces.iter().flat_map(|whole| whole.chunks(PIECE_BYTES).map(|piece| whole.slice_ref(piece)));
    Ok(split.collect())
}
