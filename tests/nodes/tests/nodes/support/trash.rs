//! Lists the trash of a cluster.

use private_rpc::diagnosis::{TrashEntry, TrashQuery};
use private_rpc::operations::ListTrash;

use super::Client;

/// Returns the entries of all brokers.
pub async fn entries(client: &Client) -> Vec<TrashEntry> {
    client.invoke(ListTrash { query: TrashQuery::default() }).await.expect("a listing").entries
}

/// Returns the entries of all brokers, each as `BROKER CAUSE START..END`.
pub async fn describe(client: &Client) -> Vec<String> {
    let describe =
        |it: &TrashEntry| format!("{} {} {}..{}", it.broker_id, it.cause, it.start_offset, it.end_offset);
    entries(client).await.iter().map(describe).collect()
}
