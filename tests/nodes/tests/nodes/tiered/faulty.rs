//! A cluster whose remote storage fails on demand, and helpers to inspect it.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use disk::{Disk, write_atomically};
use net::{Blocking, Chunk};
use remote_storage::{Directory, RemoteStorage};
use wire::messages::{DescribeLogDirsRequest, ResponseKind, WireUuid};
use wire::upload_stalls;

use super::{TIERED, remote_paths};
use crate::support::mounted::MOUNT;
use crate::support::records::{create_on, leader, wait_for_isr};
use crate::support::{Client, Cluster};

/// Long enough for several retries at the longest backoff.
pub const RETRIES: Duration = Duration::from_secs(100);

#[derive(Clone, Copy, Debug, Default)]
pub enum Fault {
    #[default]
    None,
    /// Listings contain only the names that this filter accepts.
    Lists(fn(&str) -> bool),
    /// Writes of names with this suffix succeed, and return an error.
    WritesFail(&'static str),
    /// Writes of names with this suffix return success, and are dropped.
    WritesVanish(&'static str),
    /// Reads of the start of an object return zeros.
    ReadsZeros,
    /// Reads of the start of an object take 5 s.
    ReadsSlowly,
    /// The deletion of a folder fails after it has removed the manifests of partition 0.
    ClearsPartly,
    /// No request returns.
    Hangs,
    /// Requests for objects and listings reach the copy in `/store/new`.
    Swapped,
}

pub struct FaultyStore {
    inner: Directory,
    fault: Mutex<Fault>,
    /// The reads of the start of an object.
    pub downloads: AtomicUsize,
}

impl FaultyStore {
    pub fn new(cluster: &Cluster) -> Self {
        let inner = Directory::new(Arc::new(cluster.shared.clone()), Blocking::Inline, PathBuf::from(MOUNT));
        Self { inner, fault: Mutex::default(), downloads: AtomicUsize::new(0) }
    }

    async fn resolve(&self, name: &str) -> String {
        if matches!(self.fault().await, Fault::Swapped) { format!("new/{name}") } else { name.to_owned() }
    }

    pub fn set(&self, fault: Fault) {
        *self.fault.lock().expect("not poisoned") = fault;
    }

    async fn fault(&self) -> Fault {
        loop {
            let fault = *self.fault.lock().expect("not poisoned");
            if !matches!(fault, Fault::Hangs) {
                return fault;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}

#[async_trait]
impl RemoteStorage for FaultyStore {
    async fn put(&self, name: &str, content: Vec<Chunk>) -> io::Result<()> {
        match self.fault().await {
            Fault::WritesVanish(suffix) if name.ends_with(suffix) => Ok(()),
            Fault::WritesFail(suffix) if name.ends_with(suffix) => {
                self.inner.put(name, content).await.and(Err(io::Error::other("the response was lost")))
            }
            _ => self.inner.put(&self.resolve(name).await, content).await,
        }
    }

    async fn read(&self, name: &str, range: Range<u64>) -> io::Result<Bytes> {
        if range.start == 0 {
            self.downloads.fetch_add(1, Ordering::Relaxed);
            match self.fault().await {
                Fault::ReadsZeros => return Ok(vec![0; range.end as usize].into()),
                Fault::ReadsSlowly => tokio::time::sleep(Duration::from_secs(5)).await,
                _ => {}
            }
        }
        self.inner.read(&self.resolve(name).await, range).await
    }

    async fn read_all(&self, name: &str) -> io::Result<Bytes> {
        self.inner.read_all(&self.resolve(name).await).await
    }

    async fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let fault = self.fault().await;
        let mut names = self.inner.list(&self.resolve(folder).await).await?;
        if let Fault::Lists(accepts) = fault {
            names.retain(|name| accepts(name));
        }
        Ok(names)
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(&self.resolve(name).await).await
    }

    async fn clear(&self, folder: &str) -> io::Result<()> {
        if !matches!(self.fault().await, Fault::ClearsPartly) {
            return self.inner.clear(folder).await;
        }
        for name in self.inner.list(&format!("{folder}/0")).await? {
            if name.contains(".manifest") {
                self.inner.remove(&format!("{folder}/0/{name}")).await?;
            }
        }
        Err(io::Error::other("the deletion was interrupted"))
    }
}

/// Starts three nodes, of which 2 and 3 use the returned store and have the topic `t`. Also returns a client of node 1.
pub async fn start(configs: &[(&str, &str)]) -> (Cluster, Arc<FaultyStore>, Client, WireUuid) {
    let mut cluster = Cluster::start_configured(1, 3, TIERED).await;
    let store = Arc::new(FaultyStore::new(&cluster));
    cluster.store = Some(store.clone());
    for node in [2, 3] {
        cluster.restart(node).await;
    }
    let client = cluster.client(1).await;
    create_on(&client, "t", &[2, 3], configs).await;
    wait_for_isr(&client, "t", "2 [2, 3]").await;
    let (_, id) = leader(&client, "t").await;
    (cluster, store, client, id)
}

/// Kills node 2, and returns a client of node 3 once it leads.
pub async fn fail_over(cluster: &mut Cluster, client: &Client) -> Client {
    cluster.kill(2);
    wait_for_isr(client, "t", "3 [3]").await;
    cluster.client(3).await
}

/// Returns the upload stalls that a broker reports to `kastle cluster check`.
pub async fn stalls(client: &Client) -> String {
    let request = upload_stalls::request(DescribeLogDirsRequest::default().with_topics(Some(Vec::new())));
    let ResponseKind::DescribeLogDirs(response) = client.send(4, request).await else {
        panic!("unexpected response type")
    };
    upload_stalls::of(&response).join("\n")
}

/// Checks that `node` reports one stalled partition for `reason`, in the response and in the metrics.
pub async fn check_stalled(cluster: &Cluster, node: i32, reason: &str) {
    let metrics = || cluster.node(node).log_work().remote.expect("tiered storage is enabled");
    tokio::time::sleep(Duration::from_secs(10)).await;
    let before = metrics().failures;
    tokio::time::sleep(Duration::from_secs(31)).await;
    let reported = stalls(&cluster.client(node).await).await;
    assert!(reported.contains("uploads of t-0 are stalled") && reported.contains(reason), "{reported}");
    assert!(metrics().stalled == 1 && metrics().failures > before, "{:?}", metrics());
}

/// The paths in the remote storage that end with `suffix`.
pub fn objects(cluster: &Cluster, suffix: &str) -> Vec<PathBuf> {
    remote_paths(cluster).into_iter().filter(|path| path.ends_with(suffix)).map(PathBuf::from).collect()
}

pub fn remove_all(cluster: &Cluster, suffix: &str) {
    objects(cluster, suffix)
        .iter()
        .for_each(|path| cluster.shared.remove_file(path).expect("the path exists"));
}

/// Creates an empty object in the partition's folder.
pub fn touch(cluster: &Cluster, name: &str) -> PathBuf {
    let path = objects(cluster, "/end-of-listing")[0].with_file_name(name);
    write_atomically(&cluster.shared, Path::new(&path), b"").expect("writable");
    path
}
