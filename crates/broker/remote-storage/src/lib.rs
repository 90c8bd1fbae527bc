//! The interface between tiered topics and the remote storage, and its backends.
//!
//! Objects have path-like names and are written once, atomically. A completed write is visible to every node.
//! Every operation has a timeout. A write that timed out may still complete later, so callers never reuse a
//! name.

mod bucket;
mod directory;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use config_types::StoreLocation;
use disk::Disk;
use net::{Blocking, Chunk};

pub use bucket::{Bucket, MskTokens, OpenError};
pub use directory::Directory;

/// The largest object that [`RemoteStorage::read_all`] returns. A manifest of 100,000 segments has 8 MiB.
const SMALL_BYTES_MAX: usize = 64 << 20;

/// Opens the remote storage at `location`, without sending a request. A bucket reads its credentials from the
/// environment.
pub fn open(
    location: &StoreLocation,
    disk: Arc<dyn Disk>,
    blocking: Blocking,
) -> Result<Arc<dyn RemoteStorage>, OpenError> {
    Ok(match location {
        StoreLocation::Directory(root) => Arc::new(Directory::new(disk, blocking, root.clone())),
        StoreLocation::Bucket(config) => Arc::new(Bucket::open(config, &|name| std::env::var(name).ok())?),
    })
}

/// An object store that holds the segments and manifests of tiered topics.
#[async_trait]
pub trait RemoteStorage: Send + Sync + 'static {
    /// Uploads `content` under `name`, which must be new. On success the object is durable and its bytes were
    /// validated against a checksum. After a failure the object may exist.
    async fn put(&self, name: &str, content: Vec<Chunk>) -> io::Result<()>;
    /// Reads a range of an object. Fails if the object ends before the range does.
    async fn read(&self, name: &str, range: Range<u64>) -> io::Result<Bytes>;
    /// Reads an object that is known to be small.
    async fn read_all(&self, name: &str) -> io::Result<Bytes>;
    /// Lists the objects in a folder, sorted and relative to the folder. A missing folder is empty.
    async fn list(&self, folder: &str) -> io::Result<Vec<String>>;
    /// Deletes an object. A missing object is not an error.
    async fn remove(&self, name: &str) -> io::Result<()>;
    /// Deletes a folder recursively.
    async fn clear(&self, folder: &str) -> io::Result<()>;
    /// Waits briefly until canceled uploads are cleaned up. Called when the node stops.
    async fn close(&self) {}
}
