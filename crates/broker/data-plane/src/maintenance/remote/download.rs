//! Runs the downloads that the cache of remote records has queued, `remote.log.reader.threads` at a time.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;

use crate::partitions::plane::PlaneState;
use crate::partitions::remote::{CachedPiece, Download, DownloadSpan, PartitionObjects, RemoteLogManager};

/// Runs until it is dropped.
pub async fn run(plane: Arc<PlaneState>, remote_logs: Arc<RemoteLogManager>) {
    let (clock, quota) = (&plane.options.clock, &plane.throttles.remote_reads);
    let mut running: FuturesUnordered<BoxFuture<'static, ()>> = FuturesUnordered::new();
    loop {
        let mut throttled_until = quota.throttled_until(clock.now());
        while throttled_until.is_none()
            && running.len() < remote_logs.readers.load(Ordering::Relaxed)
            && let Some(next) = remote_logs.cache.next_download()
        {
            // Charged up front, or all parallel downloads would pass the quota at once.
            quota.record(clock.now(), next.bytes());
            throttled_until = quota.throttled_until(clock.now());
            running.push(Box::pin(download(plane.clone(), remote_logs.clone(), next)));
        }
        let unthrottled = async {
            match throttled_until {
                Some(until) => tokio::time::sleep(until.since(clock.now())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            Some(()) = running.next() => {}
            () = remote_logs.cache.has_downloads.notified() => {}
            () = unthrottled => {}
        }
    }
}

async fn download(plane: Arc<PlaneState>, remote_logs: Arc<RemoteLogManager>, download: Download) {
    let Some(partition) = plane.partition(download.key) else {
        // The partition has left this broker.
        return remote_logs.cache.complete(plane.options.clock.now(), &download, Vec::new());
    };
    let objects = partition.remote_objects(&remote_logs);
    let results = fetch(&objects, &download).await.unwrap_or_else(|error| vec![Err(error)]);
    if let Some(error) = results.iter().find_map(|result| result.as_ref().err()) {
        tracing::warn!(partition = %partition.name, %error, "cannot read records from the remote storage");
        remote_logs.metrics.download_failures.add(1);
    } else {
        remote_logs.metrics.downloads.add(1);
        remote_logs.metrics.downloaded_bytes.add(download.bytes() as u64);
    }
    partition.peek().faults.record_download(&download, &results);
    let pieces = results.into_iter().map(Result::ok).collect();
    remote_logs.cache.complete(plane.options.clock.now(), &download, pieces);
    partition.waiters.wake();
}

async fn fetch(objects: &PartitionObjects, download: &Download) -> io::Result<Vec<io::Result<CachedPiece>>> {
    Ok(match &download.span {
        DownloadSpan::Index => {
            vec![Ok(CachedPiece::Index(Arc::new(objects.segment_index(&download.segment).await?)))]
        }
        DownloadSpan::Chunks(content, indexes) => {
            let chunks = objects.chunks(&download.segment, content, indexes.clone()).await?;
            chunks.into_iter().map(|chunk| chunk.map(CachedPiece::Chunk)).collect()
        }
    })
}
