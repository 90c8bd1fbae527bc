//! Reads the offsets of local partitions, and commits synced offsets at the local group coordinators.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use client::offsets::LATEST;
use coordinator::groups::cluster::MIRROR_MEMBER_ID;
use metadata::Image;
use mirror::offsets::{GroupOffsets, Offsets, Partition};
use model::{ErrorCode, NodeId, PartitionIndex};
use private_rpc::call::{Outgoing, decode_reply};
use private_rpc::diagnosis::MirrorPartitionStatus;
use private_rpc::operations::{OperationError, OperationResult, ReadMirrorProgress};
use wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::{
    AlterShareGroupOffsetsRequest, ApiRequest, BrokerId, GroupId, ListOffsetsRequest, OffsetCommitRequest,
    text, topic,
};

use crate::context::MirrorDependencies;

const LIST_OFFSETS_VERSION: i16 = 7;
/// The last version with a retention time.
const OFFSET_COMMIT_VERSION: i16 = 4;
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

/// The result of a commit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Commit {
    Done,
    /// The group has committed some of these offsets itself, or is a share group with members.
    InUse,
}

impl MirrorDependencies {
    /// Returns the first or the last stable offsets of those partitions whose leaders respond.
    pub(crate) async fn offsets(&self, image: &Image, partitions: &[Partition], timestamp: i64) -> Offsets {
        self.list_offsets(image, partitions, timestamp, READ_COMMITTED).await
    }

    /// Like [`Self::offsets`], for the high watermarks.
    pub(crate) async fn high_watermarks(&self, image: &Image, partitions: &[Partition]) -> Offsets {
        self.list_offsets(image, partitions, LATEST, READ_UNCOMMITTED).await
    }

    /// Fails unless the leader of each partition has recently found its log at the source. A leader of version 0.4
    /// reports that only to clients, so they check it too.
    pub(crate) async fn confirm_contact(&self, mirror: &str, partitions: &[Partition]) -> Result<(), String> {
        let (versioned, mut reports) = (self.published.get(), BTreeMap::new());
        for partition @ (name, index) in partitions {
            let unresponsive = || format!("{name}-{index} has no responsive local leader");
            let leader =
                versioned.image.topic(name).and_then(|it| it.partition(PartitionIndex::new(*index))?.leader);
            let leader = leader.ok_or_else(unresponsive)?;
            if let Entry::Vacant(entry) = reports.entry(leader) {
                entry.insert(self.progress(leader, mirror).await);
            }
            match &reports[&leader] {
                Ok(led) => {
                    led.get(partition).ok_or_else(unresponsive)?.contact_blocker().map_or(Ok(()), Err)?
                }
                Err(OperationError::Unsupported) => {}
                Err(error) => return Err(format!("{}: {error}", unresponsive())),
            }
        }
        Ok(())
    }

    async fn progress(
        &self,
        leader: NodeId,
        mirror: &str,
    ) -> OperationResult<BTreeMap<Partition, MirrorPartitionStatus>> {
        let Outgoing { version, message } = Outgoing::new(ReadMirrorProgress { name: mirror.to_owned() });
        let response = self.brokers.send(leader, version, message).await;
        let response = response.map_err(|cause| (ErrorCode::NetworkException, cause))?;
        let led = decode_reply::<ReadMirrorProgress>(&response).result?;
        Ok(led.into_iter().map(|it| ((it.topic.clone(), it.partition), it)).collect())
    }

    async fn list_offsets(
        &self,
        image: &Image,
        partitions: &[Partition],
        timestamp: i64,
        isolation: i8,
    ) -> Offsets {
        let mut leaders: BTreeMap<NodeId, BTreeMap<&str, Vec<_>>> = BTreeMap::new();
        for (name, index) in partitions {
            if let Some(leader) =
                image.topic(name).and_then(|it| it.partition(PartitionIndex::new(*index))?.leader)
            {
                let listed =
                    ListOffsetsPartition::default().with_partition_index(*index).with_timestamp(timestamp);
                leaders.entry(leader).or_default().entry(name).or_default().push(listed);
            }
        }
        let mut offsets = Offsets::new();
        for (leader, topics) in leaders {
            let topics = topics
                .into_iter()
                .map(|(name, all)| ListOffsetsTopic::default().with_name(topic(name)).with_partitions(all));
            let request =
                ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_isolation_level(isolation);
            let request = request.with_topics(topics.collect());
            for topic in
                self.call(leader, LIST_OFFSETS_VERSION, request).await.map(|it| it.topics).unwrap_or_default()
            {
                let valid = topic.partitions.iter().filter(|it| it.error_code == 0);
                offsets.extend(valid.map(|it| ((topic.name.to_string(), it.partition_index), it.offset)));
            }
        }
        offsets
    }

    /// Commits the offsets of a source's group. They have no leader epochs, because those differ between the clusters.
    pub(crate) async fn commit(&self, id: &str, group: &GroupOffsets) -> Result<Commit, String> {
        let coordinator =
            self.brokers.coordinator(id.to_owned()).await.ok_or("it has no local coordinator yet")?;
        let offsets = Vec::from_iter(&group.offsets);
        let topics = offsets
            .chunk_by(|((one, _), _), ((next, _), _)| one == next)
            .map(|all| (topic(&all[0].0.0), all.iter()));
        let codes: Vec<i16> = if group.is_share {
            let topics = topics.map(|(name, all)| {
                let all = all.map(|((_, index), (offset, _))| {
                    AlterShareGroupOffsetsRequestPartition::default()
                        .with_partition_index(*index)
                        .with_start_offset(*offset)
                });
                AlterShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(name)
                    .with_partitions(all.collect())
            });
            let request = AlterShareGroupOffsetsRequest::default()
                .with_group_id(GroupId(text(id)))
                .with_topics(topics.collect());
            let response = self.call(coordinator, 0, request).await?;
            response
                .responses
                .iter()
                .flat_map(|it| &it.partitions)
                .map(|it| it.error_code)
                .chain([response.error_code])
                .collect()
        } else {
            let topics = topics.map(|(name, all)| {
                let all = all.map(|((_, index), (offset, metadata))| {
                    let partition = OffsetCommitRequestPartition::default().with_partition_index(*index);
                    partition.with_committed_offset(*offset).with_committed_metadata(Some(text(metadata)))
                });
                OffsetCommitRequestTopic::default().with_name(name).with_partitions(all.collect())
            });
            let request = OffsetCommitRequest::default()
                .with_group_id(GroupId(text(id)))
                .with_member_id(text(MIRROR_MEMBER_ID))
                .with_retention_time_ms(i64::MAX)
                .with_topics(topics.collect());
            let response = self.call(coordinator, OFFSET_COMMIT_VERSION, request).await?;
            response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code).collect()
        };
        codes.into_iter().map(ErrorCode::from_code).try_fold(Commit::Done, |commit, code| match code {
            ErrorCode::None => Ok(commit),
            ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup => Ok(Commit::InUse),
            code => Err(format!("its local coordinator returns {}", code.name())),
        })
    }

    async fn call<R: ApiRequest>(
        &self,
        node: NodeId,
        version: i16,
        request: R,
    ) -> Result<R::Response, String> {
        R::response(self.brokers.send(node, version, request.into()).await?)
            .ok_or_else(|| "the response is of another API".to_owned())
    }
}
