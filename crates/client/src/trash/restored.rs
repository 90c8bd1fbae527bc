//! Waits until the leaders return the records of a restore.

use std::collections::BTreeMap;
use std::time::Duration;

use private_rpc::diagnosis::{RestorePlan, RestoredPartition};
use tokio::time::Instant;

use crate::cluster_client::ClusterClient;
use crate::offsets::{EARLIEST, LATEST};
use crate::retry::RETRY_BACKOFF;
use crate::trash::survey::Survey;

/// The longest wait for the leaders to serve the records, which lets the next command of a script read them.
const SERVING_TIMEOUT: Duration = Duration::from_secs(15);

/// Waits until each available partition serves the restored offsets. Returns `false` after the timeout.
pub async fn await_serving(cluster: &mut ClusterClient, plan: &RestorePlan) -> bool {
    let deadline = Instant::now() + SERVING_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(mut survey) = Survey::start(cluster, Some(std::slice::from_ref(&plan.target))).await {
            let (starts, ends) =
                (survey.offsets(|_| Some(EARLIEST)).await, survey.offsets(|_| Some(LATEST)).await);
            let served = starts
                .iter()
                .filter_map(|(name, start)| Some((name.partition.get(), (*start, *ends.get(name)?))));
            let served: BTreeMap<_, _> = served.collect();
            let is_served = |it: &RestoredPartition| {
                let is_whole = |&(first, end): &(i64, i64)| {
                    end >= it.end_offset && (!plan.is_in_place || first <= restored_start(it))
                };
                !it.is_available || served.get(&it.partition).is_some_and(is_whole)
            };
            if plan.partitions.iter().all(is_served) {
                return true;
            }
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    false
}

/// Returns the first restored offset, which may be in remote storage.
pub fn restored_start(partition: &RestoredPartition) -> i64 {
    if partition.remote_start_offset >= 0 { partition.remote_start_offset } else { partition.start_offset }
}
