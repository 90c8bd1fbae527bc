//! Checks a source before a mirror is created or pointed at it, so that mistakes are errors of the command.

use client::offsets::{EARLIEST, LATEST};
use mirror::MirrorOptions;
use mirror::topics::{TopicRelation, relation};
use model::ErrorCode;
use private_rpc::diagnosis::{MirrorEntry, MirrorRequest, MirrorResponse, MirrorTopicSummary, SourceTopic};
use private_rpc::operations::{CommitMirrorChange, MirrorAction, Rejection};
use record_schemas::metadata::{Mirror, MirrorSetting};

use crate::context::MirrorDependencies;
use crate::promote::QUIET;
use crate::source::{Source, SourceMetadata, text};
use crate::syncer::send_topics;

/// The most topics that an error names.
const NAMED_MAX: usize = 5;

/// Creates a mirror with its topics. A repeated request completes an interrupted one.
pub(crate) async fn create(
    node: &MirrorDependencies,
    request: MirrorRequest,
) -> Result<MirrorResponse, Rejection> {
    let mirror = Mirror {
        name: request.name.clone(),
        source: settings(&request.source),
        options: settings(&request.options),
        ..Mirror::default()
    };
    mirror::validate_name(&mirror.name).map_err(invalid)?;
    let options = MirrorOptions::parse(&mirror.options).map_err(invalid)?;
    let (mut source, metadata) = connect(node, &mirror).await?;
    let mut topics = select(node, (&mirror, &options), &metadata, request.takes_over)?;
    if request.takes_over {
        check_promoted(node, &mut source, &topics).await?;
    }
    let local = node.published.get();
    let config_notes = source.add_configs(&mut topics, &metadata, &local.image).await.map_err(invalid)?;
    config_notes.failures.into_iter().next().map_or(Ok(()), |failure| Err(invalid(failure)))?;
    let mut response = MirrorResponse {
        notes: config_notes.warnings,
        topics: summaries(&mut source, &topics, &options).await.map_err(invalid)?,
        ..MirrorResponse::default()
    };
    if topics.is_empty() {
        response.notes.push("the source has no matching topic that its principal may describe".to_owned());
    }
    if options.syncs_acls {
        let acls =
            client::acls::describe(&mut source.brokers.client, client::acls::ALL).await.map_err(invalid)?;
        let (acls, versioned) = (mirror::acls::select(&options, acls), node.published.get());
        response.notes.extend(principals_without_credentials(node, &acls));
        let extra = mirror::acls::extra(&versioned.image, &mirror.name, &acls);
        response.notes.extend(extra.first().map(|it| {
            format!(
                "the mirror keeps {} ACLs that its source lacks, such as one for {} on '{}'; remove those that were revoked",
                extra.len(),
                it.principal,
                it.resource_name
            )
        }));
    }
    if request.takes_over {
        check_unused(node, &topics).await?;
    }
    let (is_dry_run, takes_over, name) = (request.is_dry_run, request.takes_over, request.name.clone());
    let source_cluster_id = metadata.cluster_id.clone();
    node.change(CommitMirrorChange { action: MirrorAction::Create, request, source_cluster_id }).await?;
    if !is_dry_run {
        response.blockers = send_topics(node, &name, takes_over, topics).await.map_err(|error| {
            (
                ErrorCode::RequestTimedOut,
                format!("The mirror exists, but may lack topics: {error} Repeat the command."),
            )
        })?;
    }
    Ok(response)
}

/// Fails unless new settings lead to the mirror's source.
pub(crate) async fn check_settings(
    node: &MirrorDependencies,
    mirror: &Mirror,
    source: &[MirrorEntry],
) -> Result<(), Rejection> {
    connect(node, &Mirror { source: settings(source), ..mirror.clone() }).await.map(drop)
}

/// Connects to each broker of the source, because it may advertise addresses that mean something else here.
async fn connect(node: &MirrorDependencies, mirror: &Mirror) -> Result<(Source, SourceMetadata), Rejection> {
    let failed = |cause: String| invalid(format_args!("broker {} cannot use the source: {cause}", node.node));
    let mut source = Source::open(node, mirror).map_err(failed)?;
    let metadata = source.metadata(None, true).await.map_err(failed)?;
    if metadata.cluster_id == node.cluster.as_str() {
        return Err(invalid("the source is this cluster, or has its cluster ID"));
    }
    for (id, address) in &metadata.brokers {
        let advertised = format!("its broker {id} advertises {}", client::format_address(address));
        let found = source
            .at(address)
            .metadata(Some(&[]), false)
            .await
            .map_err(|cause| failed(format!("{advertised}: {cause}")))?;
        if found.cluster_id != metadata.cluster_id {
            return Err(failed(format!("{advertised}, which leads to another cluster from here")));
        }
    }
    Ok((source, metadata))
}

/// Rejects topics that the source still copies from this cluster. Kafka has no mirrors, and a principal may not see them.
async fn check_promoted(
    node: &MirrorDependencies,
    source: &mut Source,
    topics: &[SourceTopic],
) -> Result<(), Rejection> {
    let mirrors = client::mirrors::describe(&mut source.brokers.client, "").await.unwrap_or_default();
    let own = mirrors.iter().filter(|it| it.source_cluster_id == node.cluster.as_str());
    let mut copied = own.flat_map(|it| mirror::status::topics_with(it, mirror::status::is_copying));
    copied.find(|name| topics.iter().any(|it| it.name == *name)).map_or(Ok(()), |name| {
        Err(invalid(format_args!(
            "the source's topic '{name}' is still a copy of this cluster's; leave it out with --topics"
        )))
    })
}

/// Rejects topics that local producers still use. Once they are read-only, the marker of a commit would not be written.
async fn check_unused(node: &MirrorDependencies, topics: &[SourceTopic]) -> Result<(), Rejection> {
    let image = &node.published.get().image;
    let writable = topics
        .iter()
        .filter_map(|it| image.topic(&it.name))
        .filter(|it| image.mirrors().read_only(it.id).is_none());
    let partitions = Vec::from_iter(
        writable.flat_map(|it| it.partitions().map(|(index, _)| (it.name.to_string(), index.get()))),
    );
    let before = node.offsets(image, &partitions, LATEST).await;
    tokio::time::sleep(QUIET).await;
    let ends = node.high_watermarks(image, &partitions).await;
    partitions.iter().try_for_each(|partition @ (topic, index)| match before.get(partition).zip(ends.get(partition)) {
        Some((stable, end)) if stable == end => Ok(()),
        Some(_) => Err(invalid(format_args!(
            "{topic}-{index} still gets records in this cluster, or has an open transaction; check that this is the cluster to \
             make read-only, stop its producers, and wait for their transactions to end"
        ))),
        None => Err(invalid(format_args!("{topic}-{index} has no responsive leader here; run `kastle doctor`"))),
    })
}

fn select(
    node: &MirrorDependencies,
    (mirror, options): (&Mirror, &MirrorOptions),
    metadata: &SourceMetadata,
    takes_over: bool,
) -> Result<Vec<SourceTopic>, Rejection> {
    let (versioned, mut conflicts, mut unreadable) = (node.published.get(), Vec::new(), Vec::new());
    let mut topics = Vec::from_iter(metadata.source_topics());
    topics.retain(|topic| {
        match relation(&versioned.image, mirror, options, topic) {
            TopicRelation::Ignored | TopicRelation::Recreated => return false,
            TopicRelation::Conflicting(_) if !takes_over => conflicts.push(topic.name.clone()),
            _ => {}
        }
        unreadable.extend(metadata.topics[&topic.name].is_unreadable.then(|| topic.name.clone()));
        true
    });
    let causes = [
        (conflicts, "these topics already exist here", "leave them out with --exclude-topics"),
        (
            unreadable,
            "the source's principal lacks Read on these topics",
            "add that ACL, or leave them out with --exclude-topics",
        ),
    ];
    match causes.into_iter().find(|(names, ..)| !names.is_empty()) {
        None => Ok(topics),
        Some((names, cause, advice)) => {
            let more = if names.len() > NAMED_MAX { ", ..." } else { "" };
            Err(invalid(format_args!(
                "{cause}: {}{more}; {advice}",
                names[..names.len().min(NAMED_MAX)].join(", ")
            )))
        }
    }
}

async fn summaries(
    source: &mut Source,
    topics: &[SourceTopic],
    options: &MirrorOptions,
) -> Result<Vec<MirrorTopicSummary>, String> {
    let indexes = |it: &SourceTopic| Vec::from_iter((0..it.partitions).map(|index| (it.name.clone(), index)));
    let partitions = Vec::from_iter(topics.iter().flat_map(indexes));
    let mut starts = source.offsets(partitions.clone(), EARLIEST).await?;
    if let Some(time) = options.from_timestamp {
        let is_compaction = |it: &MirrorEntry| it.name == "cleanup.policy" && it.value.contains("compact");
        let shortened = topics.iter().filter(|it| !it.configs.iter().any(is_compaction));
        starts.extend(source.offsets(shortened.flat_map(indexes).collect(), time).await?);
        starts.retain(|_, start| *start >= 0);
    }
    let ends = source.offsets(partitions, LATEST).await?;
    let summary = |topic: &SourceTopic| {
        let all = (topic.name.clone(), 0)..=(topic.name.clone(), i32::MAX);
        let offsets =
            ends.range(all).map(|(partition, end)| end - starts.get(partition).unwrap_or(end)).sum();
        MirrorTopicSummary { name: topic.name.clone(), partitions: topic.partitions, offsets }
    };
    Ok(topics.iter().map(summary).collect())
}

/// Passwords cannot be read through the protocol, so the operator must create those users.
fn principals_without_credentials(
    node: &MirrorDependencies,
    acls: &[private_rpc::diagnosis::SourceAcl],
) -> Option<String> {
    let versioned = node.published.get();
    let mut users = std::collections::BTreeSet::from_iter(
        acls.iter().filter_map(|it| it.principal.strip_prefix("User:")),
    );
    users.remove("*");
    versioned.image.scram_credentials().for_each(|it| _ = users.remove(it.name.as_str()));
    (!users.is_empty()).then(|| {
        format!(
            "these users have ACLs at the source, and no SCRAM credentials here: {}",
            Vec::from_iter(users).join(", ")
        )
    })
}

fn settings(entries: &[MirrorEntry]) -> Vec<MirrorSetting> {
    entries.iter().map(|it| MirrorSetting { name: it.name.clone(), value: it.value.clone() }).collect()
}

fn invalid(error: impl ToString) -> Rejection {
    (ErrorCode::InvalidRequest, text(error))
}
