//! Promotes topics if that loses nothing: the source is still, and its records, group offsets and ACLs are here.

use std::time::Duration;

use client::groups::description;
use client::offsets::{LATEST, NamedPartition, log_ends};
use mirror::offsets::{OffsetSnapshot, Offsets, Partition};
use mirror::topics::{TopicRelation, of_mirror, relation};
use private_rpc::diagnosis::{MirrorRequest, MirrorResponse};
use record_schemas::metadata::MirrorState;

use crate::source::{Source, SourceMetadata, text};
use crate::syncer::{Syncer, in_use_note, live_partitions};

/// The time for which the high watermarks must not change before a topic changes between writable and read-only.
pub(crate) const QUIET: Duration = Duration::from_secs(2);
const BLOCKERS_MAX: usize = 20;

/// Syncs the offsets and the ACLs for the last time, unless the response has blockers. The caller then changes the states.
pub(crate) async fn prepare(syncer: &mut Syncer, request: &MirrorRequest) -> MirrorResponse {
    let mut response = MirrorResponse::default();
    if let Err(error) = check(syncer, request, &mut response).await {
        response.blockers.push(format!("cannot read the source: {error}"));
    }
    response.blockers.truncate(BLOCKERS_MAX);
    response
}

async fn check(
    syncer: &mut Syncer,
    request: &MirrorRequest,
    response: &mut MirrorResponse,
) -> Result<(), String> {
    let context = syncer.context.clone();
    let is_pending = |it: &record_schemas::metadata::MirroredTopic| it.state() < MirrorState::Promoting;
    if context.mirror.is_closed
        && !context.node.published.get().image.mirrors().topics_of(&context.mirror.name).any(is_pending)
    {
        return Ok(());
    }
    let metadata = syncer.source()?.metadata(None, false).await?;
    if !request.is_dry_run && !syncer.sync_topics(&metadata, true, &mut response.notes).await? {
        response.blockers.push("the source has new topics or partitions".to_owned());
    }
    let (topics, partitions) = select(syncer, request, &metadata, &mut response.blockers);
    let (source, time) = (syncer.source()?, context.now());
    let before = source.offsets(partitions.clone(), LATEST).await?;
    let ids = Vec::from_iter(source.groups(&context.options).await?.into_keys());
    let consuming = description::consuming(&mut source.brokers.client, &ids, &topics).await.map_err(text)?;
    response
        .blockers
        .extend(consuming.iter().map(|id| format!("group '{id}' still has members at the source")));
    tokio::time::sleep(QUIET).await;
    let groups = source.groups(&context.options).await?;
    let ends = source.offsets(partitions.clone(), LATEST).await?;
    let stable = context.node.offsets(&context.node.published.get().image, &partitions, LATEST).await;
    response.blockers.extend(partitions.iter().filter_map(|it| blocker(it, [&before, &ends, &stable])));
    if response.blockers.is_empty() {
        match unreplicated(source, &ends).await {
            Ok(blockers) => response.blockers = blockers,
            // A hosted service need not support the request.
            Err(error) => response
                .notes
                .push(format!("the source may have records that it has not replicated: {error}")),
        }
    }
    // The leaders may have reported a loss meanwhile, and the source may have new topics.
    let metadata = source.metadata(None, false).await?;
    if response.blockers.is_empty()
        && select(syncer, request, &metadata, &mut response.blockers).1 != partitions
    {
        response.blockers.push("the mirror has changed during the check".to_owned());
    }
    response.blockers.extend(syncer.restored_partitions(partitions.clone()).await?);
    if response.blockers.is_empty() {
        response
            .blockers
            .extend(Box::pin(context.node.confirm_contact(&context.mirror.name, &partitions)).await.err());
    }
    let shared = groups
        .iter()
        .filter(|(_, it)| it.is_share && it.offsets.keys().any(|(topic, _)| topics.contains(topic)));
    response.notes.extend(shared.map(|(id, _)| {
        format!("the configs of share group '{id}', such as share.isolation.level, are not copied")
    }));
    if response.blockers.is_empty() && !request.is_dry_run {
        let groups = OffsetSnapshot::new(groups, ends, time).applicable(&stable).expect("no partition lags");
        let shares = Vec::from_iter(groups.iter().filter(|(_, it)| it.is_share).map(|(id, _)| id.clone()));
        syncer.forget_offsets();
        let commits = syncer.commit(groups, time).await;
        response.blockers = commits.failures;
        response.blockers.extend(syncer.sync_acls().await.err());
        for id in commits.in_use {
            match shares.contains(&id) {
                true => response
                    .blockers
                    .push(format!("share group '{id}' has members here, so its offsets cannot be synced")),
                false => response.notes.push(in_use_note(&id)),
            }
        }
    }
    Ok(())
}

/// Names the partitions with records above the source's high watermark, which producers with `acks=1` count as written.
async fn unreplicated(source: &mut Source, high_watermarks: &Offsets) -> Result<Vec<String>, String> {
    let partitions =
        high_watermarks.keys().map(|(topic, index)| NamedPartition::new(topic, *index)).collect();
    let ends = log_ends(&mut source.brokers.client, partitions).await.map_err(text)?;
    let blockers = ends.into_iter().filter_map(|(NamedPartition { topic, partition }, end)| {
        let excess = end - high_watermarks.get(&(topic.clone(), partition)).filter(|it| **it < end)?;
        Some(format!(
            "{topic}-{partition} has {excess} offsets that the source has not replicated; check its ISR"
        ))
    });
    Ok(blockers.collect())
}

/// Returns the topics to promote, and those of their partitions that are being copied. The others are blockers.
fn select(
    syncer: &Syncer,
    request: &MirrorRequest,
    metadata: &SourceMetadata,
    blockers: &mut Vec<String>,
) -> (Vec<String>, Vec<Partition>) {
    let (versioned, mirror) = (syncer.context.node.published.get(), &syncer.context.mirror.name);
    let (live, mut topics, mut partitions) =
        (live_partitions(&versioned.image, mirror, metadata), Vec::new(), Vec::new());
    for (topic, mirrored) in
        of_mirror(&versioned.image, mirror).filter(|(_, it)| it.state() < MirrorState::Promoting)
    {
        let name = topic.name.to_string();
        if !request.topics.is_empty() && !request.topics.contains(&name) {
            continue;
        }
        let all = Vec::from_iter(topic.partitions().map(|(index, _)| (name.clone(), index.get())));
        let has_missed = |(index, _)| versioned.image.mirrors().partition(topic.id, index).missed_offsets > 0;
        let cause = match metadata.topics.get(&name) {
            _ if mirrored.state() == MirrorState::Paused => Some("is paused"),
            None => Some("is missing at the source, so only a failover can make it writable"),
            Some(source) if source.leaders.len() > all.len() => Some("has more partitions at the source"),
            Some(_) if all.iter().any(|it| live.binary_search(it).is_err()) => {
                Some("has a partition that has failed or is not compared yet")
            }
            Some(_) if topic.partitions().any(has_missed) => {
                Some("has missed offsets; see `kastle mirrors describe`")
            }
            Some(_) => None,
        };
        match cause {
            Some(cause) => blockers.push(format!("topic '{name}' {cause}")),
            None => partitions.extend(all),
        }
        topics.push(name);
    }
    // The mirror adds no topics afterwards.
    for source in metadata.source_topics().filter(|_| request.topics.is_empty()) {
        let found = relation(&versioned.image, &syncer.context.mirror, &syncer.context.options, &source);
        if matches!(found, TopicRelation::New | TopicRelation::Conflicting(_)) {
            blockers.push(format!(
                "topic '{}' has no copy; see the mirror's warnings, or add it to --exclude-topics",
                source.name
            ));
        }
    }
    (topics, partitions)
}

/// Takes the source's high watermarks before and after the wait, and the local last stable offsets.
fn blocker(partition: &Partition, offsets: [&Offsets; 3]) -> Option<String> {
    let cause = match offsets.map(|it| it.get(partition)) {
        [before, end, _] if before != end || end.is_none() => "still gets records at the source".to_owned(),
        [_, _, None] => "has no responsive local leader".to_owned(),
        [_, Some(end), Some(stable)] if stable < end => {
            format!("has {} offsets that are not copied, or are in an open transaction", end - stable)
        }
        [_, end, stable] if stable != end => "has records that the source lacks".to_owned(),
        _ => return None,
    };
    Some(format!("{}-{} {cause}", partition.0, partition.1))
}
