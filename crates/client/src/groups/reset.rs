//! Resets the offsets of a group without members: reads the offsets that a strategy refers to, and stores the new ones.
//!
//! Invariant: a lookup covers every selected partition, or fails.

mod plan;

use std::collections::{BTreeMap, BTreeSet};

pub use self::plan::{PartitionOffsets, PlannedOffset, ResetStrategy};
use crate::groups::{committed, share_offsets};
use crate::offsets::{self, EARLIEST, LATEST, NamedPartition, Offsets, Topics};
use crate::{ClusterClient, Error, FanOut, Result};

/// Returns the offsets from which a group would resume.
pub async fn current_offsets(cluster: &mut ClusterClient, group: &str, is_share: bool) -> Result<Offsets> {
    match is_share {
        true => share_offsets::fetch(cluster, group).await,
        false => committed::fetch(cluster, group).await,
    }
}

/// Sets the offsets from which a group resumes. Creates the group if it does not exist.
pub async fn apply(cluster: &mut ClusterClient, group: &str, is_share: bool, offsets: &Offsets) -> Result {
    match is_share {
        true => share_offsets::alter(cluster, group, offsets).await,
        false => committed::commit(cluster, group, offsets).await,
    }
}

/// Returns the range of each partition's log, with its offset in `committed` and its offset for `time`.
pub async fn look_up(
    brokers: &mut FanOut,
    topics: &Topics,
    ids: &BTreeSet<NamedPartition>,
    committed: &Offsets,
    time: Option<i64>,
) -> Result<BTreeMap<NamedPartition, PartitionOffsets>> {
    if let Some(id) = ids.iter().find(|id| !topics.routes.contains_key(id)) {
        return Err(id.error("find the partition", topics.error_code(&id.topic), None));
    }
    let starts = resolve(brokers, topics, ids, EARLIEST).await?;
    let ends = resolve(brokers, topics, ids, LATEST).await?;
    let times = match time {
        Some(time) => resolve(brokers, topics, ids, time).await?,
        None => Offsets::new(),
    };
    let one = |id: &NamedPartition| {
        let (committed, at_time) = (committed.get(id).copied(), times.get(id).copied().filter(|it| *it >= 0));
        (id.clone(), PartitionOffsets { start: starts[id], end: ends[id], committed, at_time })
    };
    Ok(ids.iter().map(one).collect())
}

/// Returns every partition's offset for a ListOffsets timestamp, or fails.
async fn resolve(
    brokers: &mut FanOut,
    topics: &Topics,
    ids: &BTreeSet<NamedPartition>,
    timestamp: i64,
) -> Result<Offsets> {
    let found = match brokers.is_interactive {
        true => brokers.offsets(topics, ids, timestamp, false).await,
        false => offsets::list(&mut brokers.client, ids.clone(), timestamp, false).await?,
    };
    // Only a search by time may find no offset.
    let is_resolved =
        |id: &NamedPartition| found.get(id).is_some_and(|offset| *offset >= 0 || timestamp >= 0);
    let Some(id) = ids.iter().find(|id| !is_resolved(id)) else { return Ok(found) };
    let cause = match (topics.routes[id].leader, brokers.errors.first()) {
        // A sequential lookup omits only the partitions that were deleted in the meantime.
        _ if !brokers.is_interactive => {
            return Err(id.error("find the partition", topics.error_code(&id.topic), None));
        }
        (..0, _) => "it has no leader".to_owned(),
        (_, Some(error)) => error.to_string(),
        (_, None) => "its leader returned no offset".to_owned(),
    };
    Err(Error::Unavailable(format!(
        "cannot reset {id}: {cause}; retry when it is available, or select the other partitions"
    )))
}
