//! Applies writes to an ensemble, in order and unconditionally.

use futures_util::{StreamExt, stream};

use crate::client::{EnsembleError, acls, open};
use crate::options::ClientOptions;
use crate::restore::ZnodeWrite;
use crate::wire::{Error, ZkClient};

/// The limit on in-flight writes. ZooKeeper executes a session's requests in the order in which they were
/// sent.
const IN_FLIGHT_MAX: usize = 256;

/// Applies the writes. Each is idempotent, so all of them can be repeated after an error.
pub async fn write(
    connect: &str,
    options: &ClientOptions,
    writes: &[ZnodeWrite],
) -> Result<(), EnsembleError> {
    let client = open(connect, options).await?;
    let result = apply_all(&client, options, writes).await;
    client.close().await;
    result
}

async fn apply_all(
    client: &ZkClient,
    options: &ClientOptions,
    writes: &[ZnodeWrite],
) -> Result<(), EnsembleError> {
    let mut results = stream::iter(writes).map(|write| apply(client, options, write)).buffered(IN_FLIGHT_MAX);
    while let Some(result) = results.next().await {
        result?;
    }
    Ok(())
}

async fn apply(client: &ZkClient, options: &ClientOptions, write: &ZnodeWrite) -> Result<(), EnsembleError> {
    match write {
        ZnodeWrite::Put { path, data } => put(client, options, path, data).await,
        ZnodeWrite::Delete { path } => match client.delete(path).await {
            Ok(()) | Err(Error::NoNode) => Ok(()),
            Err(source) => Err(EnsembleError::for_path(path, source)),
        },
    }
}

async fn put(
    client: &ZkClient,
    options: &ClientOptions,
    path: &str,
    data: &[u8],
) -> Result<(), EnsembleError> {
    let result = match client.create(path, data, acls(options, path)).await {
        Err(Error::NodeExists) => client.set_data(path, data).await,
        created => created,
    };
    result.map_err(|source| EnsembleError::for_path(path, source))
}
