//! Finds the groups whose committed offsets are beyond the end of a log, as after an unclean election.

use std::time::Duration;

use diagnosis::health::{CommitBeyondEnd, Observed};

use crate::doctor::visit;
use crate::failure::CommandResult;
use crate::groups::{description, lag, list};
use crate::legacy::within;
use client::ClusterClient;

/// Returns such offsets of the groups and topics that the user may describe.
pub(super) async fn commits_beyond_end(
    mut client: ClusterClient,
    timeout: Duration,
) -> Observed<Vec<CommitBeyondEnd>> {
    let found = within(timeout, find(&mut client)).await;
    found.map_err(|failure| format!("the committed offsets are unknown: {}", visit::cause(&failure)))
}

async fn find(client: &mut ClusterClient) -> CommandResult<Vec<CommitBeyondEnd>> {
    let groups = list::group_ids(client).await?;
    let described = description::find_all(client, &groups).await?;
    let report = lag::for_groups(client, &described.found).await?;
    let lags = report.groups.iter().flat_map(|(group, lags)| lags.iter().map(move |lag| (group, lag)));
    let beyond_end = lags.filter_map(|(group, lag)| {
        let (committed, end) =
            lag.committed.zip(lag.end).filter(|(committed, end)| (0..*committed).contains(end))?;
        let (topic, partition) = (lag.partition_id.topic.clone(), lag.partition_id.partition);
        Some(CommitBeyondEnd { group: group.clone(), topic, partition, committed, end })
    });
    Ok(beyond_end.collect())
}
