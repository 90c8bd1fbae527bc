//! Collects the evidence for [`checker::mirrors`] from the metadata and the logs of both clusters.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use checker::coverage::Event;
use checker::mirrors::LogContent;
use client::offsets::{NamedPartition, Offsets};
use model::{NodeId, Offset, ProducerEpoch, ProducerId, TopicId, TopicPartition};
use record_schemas::metadata::{MirrorState, MirroredPartition};
use records::batch::BatchHeader;
use server::{Node, PartitionInspection};
use tokio::time::Instant;

use super::{SETTLE_TIMEOUT, Sites, Step, eventually};
use crate::cluster::SimCluster;
use crate::workload::client::PartitionName;
use crate::workload::queue::TopicPlan;
use crate::workload::{group, recreated};

/// One partition of the standby.
pub(super) struct MirroredLog {
    pub(super) name: TopicPartition,
    pub(super) state: MirrorState,
    pub(super) stored: MirroredPartition,
    /// The ID that the source's topic has now.
    pub(super) source_id: Option<TopicId>,
    /// The ID of the topic that is copied.
    copied_id: TopicId,
    leader: Option<NodeId>,
    isr: Vec<NodeId>,
}

impl MirroredLog {
    pub(super) fn is_copying(&self) -> bool {
        self.state < MirrorState::Promoting
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.name.topic.as_str() == checker::keyed::TOPIC
    }

    pub(super) fn key(&self) -> PartitionName {
        (self.name.topic.to_string(), self.name.partition.get())
    }
}

impl Sites {
    /// Returns the mirrored partitions in the standby's newest metadata.
    pub(super) fn copies(&self) -> Vec<MirroredLog> {
        let (Some(local), source) = (self.local.newest_metadata(), self.source.newest_metadata()) else {
            return Vec::new();
        };
        let mut copies = Vec::new();
        for mirrored in local.image.mirrors().topics() {
            let topic = local.image.topic_by_id(mirrored.topic_id).expect("a mirrored topic exists");
            let source_id = source.as_ref().and_then(|it| Some(it.image.topic(topic.name.as_str())?.id));
            copies.extend(topic.partitions().map(|(partition, it)| MirroredLog {
                name: TopicPartition { topic: topic.name.clone(), partition },
                state: mirrored.state(),
                stored: local.image.mirrors().partition(topic.id, partition),
                source_id,
                copied_id: mirrored.source_topic_id,
                leader: it.leader,
                isr: it.isr.to_vec(),
            }));
        }
        copies
    }

    /// Checks that the source may really have lost the records of a failed partition.
    pub(super) fn check_failure(&self, copy: &MirroredLog) -> Step {
        match self.may_differ(copy) {
            true => Ok(()),
            false => Err(format!("{} has failed without a cause: {}", copy.name, copy.stored.failure)),
        }
    }

    /// Whether the source has a transaction that nothing will end, because its coordinator has lost it.
    pub(super) fn has_hanging_transaction(&self, copy: &MirroredLog) -> bool {
        self.may_differ(copy) && content(&self.source, &copy.name).is_ok_and(|it| it.has_open_transaction())
    }

    /// Checks that a partition has all of its source's records.
    pub(super) fn check_complete(&self, copy: &MirroredLog) -> Step {
        let (own, original) = (content(&self.local, &copy.name)?, content(&self.source, &copy.name)?);
        let checked = own.check_prefix(&original, own.end.max(original.end), copy.is_compacted());
        let has_same_id = copy.source_id == Some(copy.copied_id);
        let checked = checked.and_then(|_| {
            has_same_id.then_some(()).ok_or_else(|| "it is a copy of another topic".to_owned())
        });
        checked.map_err(|error| format!("{} is neither failed nor equal to its source: {error}", copy.name))
    }

    /// Checks that no synced offset is ahead of its copy, if the group's coordinator responds.
    pub(super) async fn check_offsets(&self) -> Step {
        let mut client = self.client(&self.local);
        let fetch = client::within(
            Duration::from_secs(1),
            client::groups::committed::fetch(&mut client, group::GROUP),
        );
        let offsets = Box::pin(fetch).await.unwrap_or_default();
        // The coordinator may not know of a truncation yet.
        for copy in self.copies().into_iter().filter(|it| it.stored.truncations.is_empty()) {
            let log = copy.leader.and_then(|it| replica(&self.local, it, &copy.name)?.1.log);
            if let Some((offset, log)) = offsets.get(&NamedPartition::from(&copy.name)).zip(log)
                && *offset > log.end.get()
            {
                return Err(format!("the group is at {offset} in {}, which ends at {}", copy.name, log.end));
            }
        }
        Ok(())
    }

    /// Checks that a promotion has left no record and no offset behind.
    pub(super) async fn check_nothing_lost(&self, planned: &[MirroredLog]) -> Step {
        let (theirs, ours) =
            (self.group_offsets(&self.source).await?, self.group_offsets(&self.local).await?);
        for copy in self.copies().into_iter().filter(|copy| planned.iter().any(|it| it.name == copy.name)) {
            let (end, partition) =
                (content(&self.source, &copy.name)?.end.get(), NamedPartition::from(&copy.name));
            let (expected, found) =
                (theirs.get(&partition).map(|it| end.min(*it)), ours.get(&partition).copied());
            if copy.stored.promoted_end != end || expected.is_some_and(|it| Some(it) != found) {
                let promoted_end = copy.stored.promoted_end;
                return Err(format!(
                    "{} was promoted at {promoted_end} with a group at {found:?}, not at {end} and {expected:?}",
                    copy.name
                ));
            }
        }
        Ok(())
    }

    /// Checks that each replica that can become the leader of a promoted partition has its producer reset.
    pub(super) fn check_replicated(&self) -> Step {
        for copy in self.copies().into_iter().filter(|it| it.stored.promoted_end > 0) {
            let serving = copy.isr.iter().filter(|it| self.local.machine(**it).is_serving());
            let mut logs = serving.filter_map(|it| replica(&self.local, *it, &copy.name)?.1.log);
            if logs.any(|it| it.end.get() <= copy.stored.promoted_end) {
                return Err(format!(
                    "{} is promoted, but a replica in its ISR lacks the producer reset",
                    copy.name
                ));
            }
        }
        Ok(())
    }

    pub(super) fn ends_in_reset(&self, copy: &MirroredLog) -> bool {
        let last_batch =
            copy.leader.and_then(|it| replica(&self.local, it, &copy.name)).and_then(|(node, replica)| {
                let end = replica.log?.end;
                BatchHeader::parse(&node.read_log(replica.key, end.plus(-1), end, 1).ok()?).ok()
            });
        last_batch.is_some_and(|it| it.is_producer_reset())
    }

    /// Checks the records, the transactions, the producers and the group offsets of the promoted partitions.
    pub(super) async fn check_promoted(&self) -> Step {
        self.await_healthy().await?;
        let offsets = self.group_offsets(&self.local).await?;
        for copy in self.copies() {
            let checked =
                self.check_partition(&copy, offsets.get(&NamedPartition::from(&copy.name)).copied()).await;
            checked.map_err(|error| {
                format!("{}, promoted at {}: {error}", copy.name, copy.stored.promoted_end)
            })?;
        }
        Ok(())
    }

    async fn check_partition(&self, copy: &MirroredLog, group_offset: Option<i64>) -> Step {
        let end = Offset::new(copy.stored.promoted_end);
        let read_log = async || {
            content(&self.local, &copy.name)
                .and_then(|it| if it.end >= end { Ok(it) } else { Err("it is shorter".to_owned()) })
        };
        let own = eventually(read_log).await?;
        if !copy.stored.failure.is_empty() {
            self.check_failure(copy)?;
        } else if !self.may_differ(copy) {
            let equal = own.check_prefix(&content(&self.source, &copy.name)?, end, copy.is_compacted())?;
            self.coverage.borrow_mut().count_many(Event::RecordMirrored, equal);
        }
        if let Some(offset) = group_offset.filter(|it| *it > end.get()) {
            return Err(format!("the group skips records, because it is at {offset}"));
        }
        self.coverage.borrow_mut().count_many(Event::OffsetMirrored, group_offset.is_some().into());
        self.coverage.borrow_mut().count_many(Event::PromotionAborted, own.aborted_by_promotion(end));
        let mut application =
            self.workload.restored_application(copy.name.topic.as_str(), &TopicPlan::standard());
        let (read, is_stable) =
            application.read(&copy.key(), own.start..end, Instant::now() + SETTLE_TIMEOUT).await;
        if !is_stable {
            return Err("a transaction of the source stays open".to_owned());
        }
        if !copy.is_compacted() {
            own.check_isolation(end, &BTreeSet::from_iter(read.into_iter().map(|(offset, _)| offset)))?;
        }
        let Some(batch) = own.last_idempotent.filter(|it| it.base_offset < end && !copy.is_compacted())
        else {
            return Ok(());
        };
        let (id, epoch) = (ProducerId::new(batch.producer_id), ProducerEpoch::new(batch.producer_epoch));
        match application.write_as(&copy.key(), id, epoch).await {
            Some(offset) if offset > end => Ok(()),
            other => Err(format!("a new producer with the mirrored ID {id} got the offset {other:?}")),
        }
    }

    /// Whether the source has another topic of this name or none, or may have lost records.
    fn may_differ(&self, copy: &MirroredLog) -> bool {
        copy.source_id != Some(copy.copied_id)
            || copy.name.topic.as_str() == recreated::TOPIC
            || self.source_monitor.borrow().may_have_lost(&copy.name)
    }

    async fn group_offsets(&self, cluster: &SimCluster) -> Step<Offsets> {
        let fetch = async || {
            client::groups::committed::fetch(&mut self.client(cluster), group::GROUP)
                .await
                .map_err(|error| error.to_string())
        };
        Box::pin(eventually(fetch)).await
    }
}

fn replica(
    cluster: &SimCluster,
    id: NodeId,
    name: &TopicPartition,
) -> Option<(Rc<Node>, PartitionInspection)> {
    let node = cluster.machine(id).node()?;
    let replica = node.inspect().partitions.into_iter().find(|it| it.name == *name)?;
    Some((node, replica))
}

/// Reads the committed part of a leader's log.
fn content(cluster: &SimCluster, name: &TopicPartition) -> Step<LogContent> {
    let read = || {
        let leader =
            cluster.newest_metadata()?.image.topic(name.topic.as_str())?.partition(name.partition)?.leader?;
        let (node, replica) = replica(cluster, leader, name)?;
        let (start, end, mut bytes) = (replica.log?.start, replica.high_watermark, Vec::new());
        let mut next = start;
        while next < end {
            let read = node.read_log(replica.key, next, end, 1 << 20).ok()?;
            next = records::batch::Batches::new(&read)
                .flatten()
                .last()
                .map_or(end, |it| it.header.next_offset());
            bytes.extend(read);
        }
        Some(LogContent::new(start, end, &bytes))
    };
    read().ok_or_else(|| format!("{name} has no readable leader"))
}
