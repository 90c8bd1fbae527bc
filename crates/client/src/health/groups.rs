//! Finds the groups whose committed offsets are beyond the end of a log, as after an unclean election.

use std::time::Duration;

use diagnosis::health::{CommitBeyondEnd, Observed};

use super::visit::within;
use crate::cluster_client::ClusterClient;
use crate::error::Result;
use crate::fan_out::FanOut;
use crate::groups::description;
use crate::groups::observe::{self, Group};

/// Returns such offsets of the groups and topics that the user may describe.
pub(super) async fn commits_beyond_end(
    client: ClusterClient,
    timeout: Duration,
) -> Observed<Vec<CommitBeyondEnd>> {
    let found = within(timeout, find(FanOut::sequential(client))).await;
    found.map_err(|error| format!("the committed offsets are unknown: {error}"))
}

async fn find(mut brokers: FanOut) -> Result<Vec<CommitBeyondEnd>> {
    let ids: Vec<String> = observe::listing(&mut brokers).await?.into_keys().collect();
    let described = description::find_all(&mut brokers.client, &ids).await?;
    let mut groups: Vec<Group> = described.found.into_values().map(Group::from).collect();
    observe::measure(&mut brokers, &mut Vec::from_iter(&mut groups)).await;
    if let Some(outage) = brokers.errors.into_iter().find(|error| error.is_unreachable()) {
        return Err(outage);
    }
    let lags = groups.iter().flat_map(|group| group.partitions.values().map(move |lag| (&group.id, lag)));
    let beyond_end = lags.filter_map(|(group, lag)| {
        let (committed, end) =
            lag.committed.zip(lag.end).filter(|(committed, end)| (0..*committed).contains(end))?;
        let (topic, partition) = (lag.id.topic.clone(), lag.id.partition);
        Some(CommitBeyondEnd { group: group.clone(), topic, partition, committed, end })
    });
    Ok(beyond_end.collect())
}
