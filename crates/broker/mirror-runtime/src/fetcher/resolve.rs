//! Handles the partitions whose logs do not simply continue at the source. The controller learns of a loss before the log shows it.

use std::collections::BTreeMap;
use std::ops::Range;

use client::Destination;
use client::offsets::{EARLIEST, LATEST, NamedPartition};
use mirror::compare::DivergenceSearch;
use model::{ErrorCode, Offset};
use private_rpc::diagnosis::report_kind;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{BrokerId, ListOffsetsRequest, topic};

use super::apply::Outcome;
use super::partition::CopiedPartition;
use crate::context::MirrorContext;
use crate::reads::{compare_once, read_one};
use crate::source::{Route, Source, text};

/// The size of a probe on each side. Several batches leave evidence even after compaction.
const PROBE_BYTES: usize = 64 << 10;

type Unresolved = (CopiedPartition, Route, Outcome);

pub(super) async fn resolve(
    context: &MirrorContext,
    source: &mut Source,
    partitions: &mut [Unresolved],
) -> Result<(), String> {
    let starts = start_offsets(context, source, partitions).await?;
    let (mut reports, mut skips) = (Vec::new(), Vec::new());
    for (index, (partition, route, outcome)) in partitions.iter_mut().enumerate() {
        let (Some(offsets), Some(start)) =
            (partition.handle.offsets_with_remote(), starts.get(&partition.name()))
        else {
            partition.fail(context, "the log start offset is unknown, here or at the source");
            continue;
        };
        if let Outcome::LacksLastRecord = outcome {
            let data = read_one(source, (&partition.handle, route), offsets.end, 1).await?;
            if data.is_none_or(|it| it.error_code != ErrorCode::OffsetOutOfRange.code()) {
                partition.fail(context, "the source's high watermark is below the local log end offset");
                continue;
            }
            *outcome = Outcome::OutOfRange;
        }
        match (&*outcome, Offset::new(*start)) {
            (Outcome::Empty, start) => skips.push((index, start)),
            (Outcome::Compacted(missed), _) => {
                reports.push(partition.report(report_kind::MISSED, missed.clone()))
            }
            (Outcome::OutOfRange, start) if start >= offsets.end && start > partition.fetch_offset => {
                // A new copy starts wherever the source does.
                let has_missed = start > offsets.end && offsets.end > Offset::ZERO;
                reports.extend(has_missed.then(|| partition.report(report_kind::MISSED, offsets.end..start)));
                skips.push((index, start));
            }
            // A broker of the source that is about to be deposed, or that has old metadata, can cause these briefly.
            (Outcome::OutOfRange | Outcome::Recreated, _) if !partition.is_persistently_suspect() => {
                partition.fail(context, "the source's log does not continue this one");
            }
            (Outcome::Recreated, _) => {
                reports.push(partition.report(report_kind::RECREATED, Offset::ZERO..offsets.end));
                partition.fail(context, "");
            }
            (_, start) => {
                match find_divergence(source, partition, route, start.max(offsets.start)..offsets.end).await {
                    Ok(from) => {
                        reports.push(partition.report(report_kind::DIVERGED, from..offsets.end));
                        partition.fail(context, "");
                    }
                    Err(error) => partition.fail(context, &error),
                }
            }
        }
    }
    context.report(&reports).await?;
    skips.into_iter().for_each(|(index, start)| partitions[index].0.continue_at(start));
    for (partition, ..) in partitions.iter_mut().filter(|it| matches!(it.2, Outcome::Compacted(_))) {
        partition.complete_at = context.now();
    }
    Ok(())
}

/// Returns the first offset that must be replaced, or the end if there is none. `offsets` are those that both may have.
async fn find_divergence(
    source: &mut Source,
    partition: &CopiedPartition,
    route: &Route,
    offsets: Range<Offset>,
) -> Result<Offset, String> {
    let (end, mut search) = (offsets.end, DivergenceSearch::new(offsets));
    while let Some(probe) = search.probe() {
        search.observe(&compare_once(source, (&partition.handle, route), probe, PROBE_BYTES).await?);
    }
    if search.result() < end { partition.handle.safe_truncation(search.result()).await } else { Ok(end) }
}

/// Returns the first offsets that can be copied. For an empty log, that depends on the mirror's start time.
async fn start_offsets(
    context: &MirrorContext,
    source: &mut Source,
    partitions: &[Unresolved],
) -> Result<BTreeMap<NamedPartition, i64>, String> {
    let (empty, others): (Vec<_>, Vec<_>) = partitions.iter().partition(|it| matches!(it.2, Outcome::Empty));
    let mut starts = list(source, &others, EARLIEST).await?;
    if let Some(time) = context.options.from_timestamp {
        // In this order, a record that arrives between the two requests is copied.
        let ends = list(source, &empty, LATEST).await?;
        for (partition, found) in list(source, &empty, time).await? {
            let start = if found < 0 { ends.get(&partition).copied() } else { Some(found) };
            starts.extend(start.map(|it| (partition, it)));
        }
    }
    starts.retain(|_, start| *start >= 0);
    Ok(starts)
}

/// Sends ListOffsets, and leaves out the partitions with an error.
async fn list(
    source: &mut Source,
    partitions: &[&Unresolved],
    timestamp: i64,
) -> Result<BTreeMap<NamedPartition, i64>, String> {
    let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (partition, route, _) in partitions {
        let listed =
            ListOffsetsPartition::default().with_partition_index(partition.key.1).with_timestamp(timestamp);
        topics
            .entry(partition.name().topic)
            .or_default()
            .push(listed.with_current_leader_epoch(route.leader_epoch));
    }
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    let topics = topics
        .into_iter()
        .map(|(name, all)| ListOffsetsTopic::default().with_name(topic(&name)).with_partitions(all));
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics.collect());
    let response = source.brokers.client.call(Destination::Any, request).await.map_err(text)?;
    let listed = response.topics.iter().flat_map(|topic| {
        let valid = topic.partitions.iter().filter(|it| it.error_code == 0);
        valid.map(|it| (NamedPartition::new(topic.name.as_str(), it.partition_index), it.offset))
    });
    Ok(listed.collect())
}
