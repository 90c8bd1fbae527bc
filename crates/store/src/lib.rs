//! The seam between tiered topics and wherever their older records are kept.
//!
//! Objects have names like paths, and are written once: whole or not at all. What one node has written, every
//! other one finds from then on. Nobody is waited for without end: whatever hangs fails after a while, and what it
//! does later is found by nobody who does not look for that name.

mod bucket;
mod directory;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
pub use bucket::{Bucket, OpenError};
use bytes::Bytes;
use config::StoreLocation;
pub use directory::Directory;
use log::Disk;
use net::{Blocking, Chunk};

/// The largest object that [`Store::read_all`] returns. A manifest of 100,000 segments has 8 MiB.
const SMALL_BYTES_MAX: usize = 64 << 20;

/// Opens the store at `location`, without sending a request. A bucket finds its credentials in the environment.
pub fn open(
    location: &StoreLocation,
    disk: Arc<dyn Disk>,
    blocking: Blocking,
) -> Result<Arc<dyn Store>, OpenError> {
    Ok(match location {
        StoreLocation::Directory(root) => Arc::new(Directory::new(disk, blocking, root.clone())),
        StoreLocation::Bucket(config) => Arc::new(Bucket::open(config, &|name| std::env::var(name).ok())?),
    })
}

/// A place for objects.
#[async_trait]
pub trait Store: Send + Sync + 'static {
    /// Keeps `content` under `name`, which was never used before. It is there for good when this succeeds, and
    /// may be there when it fails. Success means that the stored bytes were validated against a checksum.
    async fn put(&self, name: &str, content: Vec<Chunk>) -> io::Result<()>;
    /// Reads a part of an object; an error where it ends before that.
    async fn read(&self, name: &str, range: Range<u64>) -> io::Result<Bytes>;
    /// Reads an object that is known to be small.
    async fn read_all(&self, name: &str) -> io::Result<Bytes>;
    /// The names of the objects in a folder, without the folder's, sorted. There need not be such a folder.
    async fn list(&self, folder: &str) -> io::Result<Vec<String>>;
    /// Removes an object, which may be gone.
    async fn remove(&self, name: &str) -> io::Result<()>;
    /// Removes all that is in a folder and below it.
    async fn clear(&self, folder: &str) -> io::Result<()>;
    /// Waits briefly until canceled uploads are cleaned up. Called when the node stops.
    async fn close(&self) {}
}
