//! Finds the groups whose committed offsets are beyond the end of a log, as after an unclean election.

use std::time::Duration;

use diagnosis::health::{CommitBeyondEnd, Observed};

use crate::client::{ClusterClient, within};
use crate::doctor::visit;
use crate::failure::CommandResult;
use crate::groups::selection::NamedPartition;
use crate::groups::{list, offsets};

/// Returns such offsets of the groups and topics that the user may describe.
pub(super) async fn commits_beyond_end(
    mut client: ClusterClient,
    timeout: Duration,
) -> Observed<Vec<CommitBeyondEnd>> {
    let found = within(timeout, find(&mut client)).await;
    found.map_err(|failure| format!("the committed offsets are unknown: {}", visit::cause(&failure)))
}

async fn find(client: &mut ClusterClient) -> CommandResult<Vec<CommitBeyondEnd>> {
    let (groups, mut commits) = (list::group_ids(client).await?, Vec::new());
    let mut add =
        |group: &str, partition: NamedPartition, offset| commits.push((group.to_owned(), partition, offset));
    offsets::for_each_committed(client, &groups, &mut add).await?;
    // The end offsets are read last, so that they are not older than the committed offsets.
    let partitions = commits.iter().map(|(_, partition, _)| partition.clone()).collect();
    let (ends, _) = offsets::list_available(client, partitions, offsets::LATEST, false).await?;
    let beyond_end = commits.into_iter().filter_map(|(group, partition, committed)| {
        let end = ends.get(&partition).copied().filter(|end| (0..committed).contains(end))?;
        Some(CommitBeyondEnd {
            group,
            topic: partition.topic,
            partition: partition.partition,
            committed,
            end,
        })
    });
    Ok(beyond_end.collect())
}
