//! Reads all of a cluster's znodes from a running ensemble.
//!
//! Requests are pipelined: 100,000 partitions have 300,000 znodes, and one round trip for each would take
//! minutes. Only Kafka's znodes are read, because other applications may share the chroot.

use std::collections::VecDeque;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::client::{EnsembleError, open};
use crate::options::ClientOptions;
use crate::scope::{ChrootScope, PathOwner};
use crate::tree::{Znode, ZnodeTree};
use crate::wire::{Error, ZkClient};

/// The limit on in-flight requests. A server handles about 50,000 per second; more would only queue there and
/// take memory on both sides.
const IN_FLIGHT_MAX: usize = 512;

/// Reads every znode of the cluster at `HOST:PORT,HOST:PORT/CHROOT`.
pub async fn read_ensemble(connect: &str, options: &ClientOptions) -> Result<ZnodeTree, EnsembleError> {
    let client = open(connect, options).await?;
    let tree = read_all(&client).await;
    client.close().await;
    tree
}

impl ZkClient {
    /// Reads every znode of the cluster. The result is not atomic: znodes may change while they are read.
    pub async fn read_tree(&self) -> Result<ZnodeTree, EnsembleError> {
        read_all(self).await
    }
}

async fn read_all(client: &ZkClient) -> Result<ZnodeTree, EnsembleError> {
    let names = client.get_children("/").await.map_err(|source| EnsembleError::for_path("/", source))?;
    let mut tree = ZnodeTree::default();
    let mut pending = VecDeque::new();
    // The client's paths are already relative to the chroot.
    let scope = ChrootScope::new("/");
    for path in names.into_iter().map(|name| format!("/{name}")) {
        match scope.classify(&path) {
            PathOwner::Kafka(_) => pending.push_back(path),
            PathOwner::Foreign(_) => tree.insert(path, Znode::default()),
            PathOwner::Outside => {}
        }
    }
    let mut in_flight = FuturesUnordered::new();
    loop {
        while in_flight.len() < IN_FLIGHT_MAX
            && let Some(path) = pending.pop_front()
        {
            in_flight.push(read_znode(client, path));
        }
        let Some(read) = in_flight.next().await else { return Ok(tree) };
        if let Some((path, znode, children)) = read? {
            pending.extend(children.into_iter().map(|name| format!("{path}/{name}")));
            tree.insert(path, znode);
        }
    }
}

/// Reads a znode and the names of its children. Returns `None` if it was deleted after its parent was read.
async fn read_znode(
    client: &ZkClient,
    path: String,
) -> Result<Option<(String, Znode, Vec<String>)>, EnsembleError> {
    let (data, stat) = match client.get_data(&path).await {
        Ok(read) => read,
        Err(Error::NoNode) => return Ok(None),
        Err(source) => return Err(EnsembleError::for_path(&path, source)),
    };
    let children = match stat.num_children {
        0 => Vec::new(),
        _ => match client.get_children(&path).await {
            Ok(children) => children,
            Err(Error::NoNode) => return Ok(None),
            Err(source) => return Err(EnsembleError::for_path(&path, source)),
        },
    };
    let znode = Znode {
        data,
        version: stat.version,
        czxid: stat.czxid,
        mtime: stat.mtime,
        ephemeral_owner: stat.ephemeral_owner,
    };
    Ok(Some((path, znode, children)))
}
