//! Applies the writes of a [`RestorePlan`](crate::RestorePlan) to an ensemble, in order.
//!
//! Each write checks `/controller_epoch`, which a newly elected controller raises. So a rollback that was paused while
//! another one completed cannot overwrite what Kafka has written since.

use futures_util::{StreamExt, stream};

use crate::client::{EnsembleError, open};
use crate::fence::{EPOCH, FenceError};
use crate::options::ClientOptions;
use crate::restore::ZnodeWrite;
use crate::tree::ZnodeTree;
use crate::wire::{CreateMode, Error, MultiError, ZkClient, ZkOp};

/// The limit on in-flight writes. ZooKeeper executes a session's requests in the order in which they were
/// sent.
const IN_FLIGHT_MAX: usize = 256;

/// Applies the writes that were planned for `tree`. After an error, read the tree and plan again.
pub async fn write_back(
    connect: &str,
    options: &ClientOptions,
    tree: &ZnodeTree,
    writes: &[ZnodeWrite],
) -> Result<(), FenceError> {
    let client = open(connect, options).await?;
    let result = apply_all(&client, tree, writes).await;
    client.close().await;
    result
}

async fn apply_all(client: &ZkClient, tree: &ZnodeTree, writes: &[ZnodeWrite]) -> Result<(), FenceError> {
    let epoch_version = tree.get(EPOCH).ok_or(FenceError::Epoch)?.version;
    let applied = stream::iter(writes).map(|write| apply(client, tree, epoch_version, write));
    let mut results = applied.buffered(IN_FLIGHT_MAX);
    while let Some(result) = results.next().await {
        result?;
    }
    Ok(())
}

async fn apply(
    client: &ZkClient,
    tree: &ZnodeTree,
    epoch_version: i32,
    write: &ZnodeWrite,
) -> Result<(), FenceError> {
    let run = async |operation: ZkOp| {
        client.multi(&[ZkOp::Check { path: EPOCH.to_owned(), version: epoch_version }, operation]).await
    };
    let (path, result) = match write {
        ZnodeWrite::Delete { path } => match run(ZkOp::Delete { path: path.clone(), version: None }).await {
            Err(MultiError { index: Some(1), error: Error::NoNode }) => return Ok(()),
            result => (path, result),
        },
        ZnodeWrite::Put { path, data } => {
            let set = || ZkOp::SetData { path: path.clone(), data: data.clone(), version: None };
            let create =
                || ZkOp::Create { path: path.clone(), data: data.clone(), mode: CreateMode::Persistent };
            match run(if tree.get(path).is_some() { set() } else { create() }).await {
                // Another machine is writing the same metadata.
                Err(MultiError { error: Error::NodeExists, .. }) => (path, run(set()).await),
                result => (path, result),
            }
        }
    };
    match result {
        Ok(_) => Ok(()),
        Err(MultiError { index: Some(0), .. }) => Err(FenceError::ConcurrentChange),
        Err(failure) => Err(EnsembleError::for_path(path, failure.error).into()),
    }
}
