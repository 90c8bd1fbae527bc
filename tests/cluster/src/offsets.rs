//! Commits the offsets of thousands of groups, for which a client per group would be too slow.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use model::ErrorCode;
use needs::wait::{Wait, eventually_async, unmet};
use net::{ConnectOptions, Connection, TcpNetwork};
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::{GroupId, OffsetCommitRequest, ResponseKind, text, topic};

use crate::cluster::Cluster;

const VERSION: i16 = 8;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Commits for each group the offsets of one topic's partitions, starting at partition 0. The cluster has one
/// broker, and its offsets topic exists.
pub fn commit_offsets(
    cluster: &Cluster,
    groups: impl Iterator<Item = (String, String, Vec<i64>)>,
) -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let port = cluster.brokers()[0].client_port;
        let connection =
            Connection::connect(&TcpNetwork, "127.0.0.1", port, &ConnectOptions::default()).await?;
        for (group, name, offsets) in groups {
            let partitions = (0..).zip(offsets).map(|(index, offset)| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(index)
                    .with_committed_offset(offset)
            });
            let offsets = OffsetCommitRequestTopic::default()
                .with_name(topic(&name))
                .with_partitions(partitions.collect());
            let request = OffsetCommitRequest::default()
                .with_group_id(GroupId(text(&group)))
                .with_topics(vec![offsets]);
            commit(&connection, request).await?;
        }
        Ok(())
    })
}

/// Retries while the coordinator is loading.
async fn commit(connection: &Connection, request: OffsetCommitRequest) -> Result<()> {
    eventually_async(Wait::from(TIMEOUT).every_ms(100).fail_fast(), async || {
        let response = connection.send(VERSION, request.clone(), TIMEOUT).await?;
        let ResponseKind::OffsetCommit(response) = response else { bail!("{response:?}") };
        let mut codes = response
            .topics
            .iter()
            .flat_map(|it| &it.partitions)
            .map(|it| ErrorCode::from_code(it.error_code));
        let Some(code) = codes.find(|code| code.is_error()) else { return Ok(()) };
        ensure!(code.is_retriable(), "cannot commit: {}", code.name());
        Err(unmet(format!("the commit succeeds, but it fails with {}", code.name())))
    })
    .await
}
