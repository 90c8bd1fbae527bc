//! Creates, reconfigures, grows, re-replicates and deletes the topics of a batch.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use client::reassignments::{self, layout};
use client::topics::{self, NewPartitions, NewTopic, Topic};
use client::{ClusterClient, Result, configs};
use model::{ErrorCode, PartitionIndex, TopicId, TopicName};
use operator_resources::entity::{Entity, Problem};
use operator_resources::topic::{DesiredTopic, KastleTopic, TopicDetails, plan_replicas};
use reassignment::PartitionMove;
use wire::messages::from_wire_uuid;

use super::item::{Item, kafka_problem};
use super::pass::{Reconciled, Target};

type Batch = [(Item<KastleTopic>, DesiredTopic)];
type Topics = BTreeMap<String, Topic>;

impl Reconciled for KastleTopic {
    /// The reassignments in progress. They are read first: a move that ends meanwhile then delays a change by one pass.
    type Observed = Vec<PartitionMove>;

    async fn observe(target: &mut Target<'_>) -> Result<Vec<PartitionMove>> {
        reassignments::list(target.admin).await
    }

    async fn apply(target: &mut Target<'_>, ongoing: &mut Vec<PartitionMove>, batch: &mut Batch) -> Result {
        let admin = &mut *target.admin;
        let names: Vec<String> = batch.iter().map(|(_, desired)| desired.name.to_string()).collect();
        let topics = topics::describe(admin, Some(&names), false).await?.existing()?;
        create(admin, &topics, batch).await?;
        configure(admin, &topics, batch).await?;
        grow(admin, &topics, batch).await?;
        replicate(admin, &topics, ongoing, batch).await
    }

    async fn clean_up(target: &mut Target<'_>, _: &Vec<PartitionMove>, batch: &mut [Item<Self>]) -> Result {
        let id_of = |item: &Item<Self>| item.status.details.topic_id.as_ref()?.parse::<TopicId>().ok();
        // The ID must still have this resource's name, so that an edited status cannot delete another topic.
        let names: Vec<String> = batch.iter().filter_map(name_of).collect();
        let topics = topics::describe(target.admin, Some(&names), false).await?.existing()?;
        let own_id = |item: &Item<Self>| {
            Some(from_wire_uuid(topics.get(&name_of(item)?)?.id)).filter(|id| Some(*id) == id_of(item))
        };
        let ids: Vec<TopicId> = batch.iter().filter_map(own_id).collect();
        let outcomes = topics::delete_by_id(target.admin, &ids).await?.ignoring(ErrorCode::UnknownTopicId);
        for item in batch {
            let Some(id) = own_id(item) else { continue };
            let (name, outcome) = (item.entity.kafka_name().to_owned(), outcomes.get(&id));
            if outcome.is_some_and(|it| it.as_ref().is_err_and(topics::is_protected)) {
                item.fail(Problem::error("DeletionProtected", protection_message(&name)));
            }
            item.record(outcome, || {
                format!(
                    "deleted the topic; to undo that while it is in the trash, run `kastle topics restore {name} \
                     --topic-id {id}`, and then apply the resource again"
                )
            });
        }
        Ok(())
    }
}

/// The config of a deleted resource is no longer applied, so the spec cannot end the protection.
fn protection_message(name: &str) -> String {
    format!(
        "cannot delete the topic {name}: deletion.protection.enable is true; set spec.deletionPolicy to Retain to \
         remove only the resource. The deletion continues as soon as the topic's config is false"
    )
}

fn name_of(item: &Item<KastleTopic>) -> Option<String> {
    TopicName::new(item.entity.kafka_name()).ok().map(|name| name.to_string())
}

async fn create(admin: &mut ClusterClient, topics: &Topics, batch: &mut Batch) -> Result {
    let missing = batch
        .iter()
        .map(|(_, desired)| desired)
        .filter(|desired| !topics.contains_key(desired.name.as_str()));
    let missing = missing.map(|it| NewTopic {
        name: it.name.to_string(),
        partitions: it.partitions,
        replication_factor: it.replicas,
        assignment: Vec::new(),
        configs: it.config.clone().into_iter().collect(),
    });
    let missing: Vec<NewTopic> = missing.collect();
    let outcomes = BTreeMap::from_iter(topics::create(admin, &missing, false).await?);
    for (item, desired) in batch {
        let old_id = item.status.details.topic_id.clone();
        item.record(outcomes.get(desired.name.as_str()), || match old_id {
            Some(id) => format!(
                "created the topic again, because it was missing; `kastle trash list {}` shows whether the old \
                 topic, with the ID {id}, can be restored",
                desired.name
            ),
            None => "created the topic".to_owned(),
        });
        if let Some(Ok(created)) = outcomes.get(desired.name.as_str()) {
            item.status.details = TopicDetails {
                topic_name: Some(desired.name.to_string()),
                topic_id: Some(created.id.to_string()),
                partitions: Some(created.partitions),
                replicas: Some(created.replication_factor.into()),
                adopted_config: Vec::new(),
            };
        }
    }
    Ok(())
}

/// Adopts the existing topics, and corrects their configs.
async fn configure(admin: &mut ClusterClient, topics: &Topics, batch: &mut Batch) -> Result {
    let names: Vec<String> = topics.keys().cloned().collect();
    let described = configs::describe_topics(admin, &names, &[]).await?.existing()?;
    let mut changes = BTreeMap::new();
    for (item, desired) in batch.iter_mut() {
        let Some(topic) = topics.get(desired.name.as_str()) else { continue };
        let Some(actual) = described.get(desired.name.as_str()) else {
            item.fail(Problem::transient("Pending", "the topic was deleted a moment ago"));
            continue;
        };
        let details = &mut item.status.details;
        let own = actual.iter().filter(|it| it.config_source == configs::TOPIC_SOURCE);
        let overrides =
            own.map(|it| (it.name.to_string(), it.value.as_deref().unwrap_or("").to_owned())).collect();
        let plan = desired.plan_config(details, from_wire_uuid(topic.id), &overrides);
        if details.topic_id.replace(topic.id_text()) != details.topic_id {
            item.changes.push("adopted the existing topic".to_owned());
        }
        (details.topic_name, details.adopted_config) = (Some(desired.name.to_string()), plan.adopted);
        if !plan.changes.is_empty() {
            let edits = plan.changes.iter().map(|(key, value)| configs::change(key, value.as_deref()));
            changes.insert(desired.name.to_string(), edits.collect::<Vec<_>>());
        }
    }
    let outcomes =
        BTreeMap::from_iter(configs::alter_topics(admin, changes.clone(), "alter the configs of").await?);
    for (item, desired) in batch {
        let describe = || {
            let described = changes[desired.name.as_str()].iter().map(|edit| match edit.operation {
                configs::DELETE => format!("reset {}", edit.key),
                _ => format!("set {}={}", edit.key, edit.value),
            });
            described.collect::<Vec<_>>().join("; ")
        };
        if item.record(outcomes.get(desired.name.as_str()), describe) {
            item.status.details.adopted_config.retain(|key| !desired.config.contains_key(key));
        }
    }
    Ok(())
}

async fn grow(admin: &mut ClusterClient, topics: &Topics, batch: &mut Batch) -> Result {
    let mut counts = Vec::new();
    for (item, desired) in batch.iter_mut() {
        let Some(topic) = topics.get(desired.name.as_str()) else { continue };
        let actual = topic.partitions.len() as i32;
        item.status.details.partitions = Some(actual);
        match desired.partitions {
            Some(count) if count > actual => {
                counts.push(NewPartitions { topic: desired.name.to_string(), count, assignment: None })
            }
            Some(count) if count < actual => {
                let cause =
                    format!("the topic has {actual} partitions, and none can be removed; set it to {actual}");
                item.fail(Problem::invalid("spec.partitions", &cause));
            }
            _ => {}
        }
    }
    let outcomes = BTreeMap::from_iter(topics::add_partitions(admin, &counts, false).await?);
    for (item, desired) in batch {
        let outcome = outcomes.get(desired.name.as_str());
        let count = desired.partitions.unwrap_or_default();
        if let Some(Err(error)) = outcome.filter(|it| {
            it.as_ref().err().and_then(client::Error::code) == Some(ErrorCode::InvalidPartitions)
        }) {
            // The topic has already grown, and the broker's metadata lags.
            item.fail(Problem::transient("Pending", error.to_string()));
        } else if item.record(outcome, || format!("raised the number of partitions to {count}")) {
            item.status.details.partitions = Some(count);
        }
    }
    Ok(())
}

async fn replicate(
    admin: &mut ClusterClient,
    topics: &Topics,
    ongoing: &mut Vec<PartitionMove>,
    batch: &mut Batch,
) -> Result {
    let mut wanted = BTreeMap::new();
    let mut remaining = BTreeMap::new();
    let moving: BTreeMap<_, _> =
        ongoing.iter().map(|it| ((&it.partition.topic, it.partition.partition), it)).collect();
    for (item, desired) in batch.iter_mut() {
        let Some(topic) = topics.get(desired.name.as_str()) else { continue };
        // A moving partition lists its old and its new replicas. It has its old number until the move completes.
        let counts = topic.partitions.iter().map(|partition| {
            let (index, count) =
                (PartitionIndex::new(partition.partition_index), partition.replica_nodes.len());
            moving.get(&(&desired.name, index)).map_or((count, count), |it| (it.from.len(), it.to.len()))
        });
        item.status.details.replicas = counts.clone().map(|(now, _)| now as i32).min();
        let Some(factor) = desired.replicas.and_then(|it| NonZeroUsize::new(it as usize)) else { continue };
        let count = counts.filter(|&counts| counts != (factor.get(), factor.get())).count();
        if count > 0 {
            wanted.insert(desired.name.clone(), factor);
            remaining.insert(desired.name.clone(), count);
        }
    }
    if wanted.is_empty() {
        return Ok(());
    }
    let (layout, _) = layout::read_available(admin).await?;
    ongoing.extend(reassignments::list(admin).await?);
    ongoing.sort_by(|one, other| one.partition.cmp(&other.partition));
    ongoing.dedup_by(|one, other| one.partition == other.partition);
    let mut plan = plan_replicas(&layout, ongoing, &wanted);
    if let Err(error) = reassignments::start(admin, &plan.moves).await {
        plan.problems.extend(plan.moves.drain(..).map(|it| (it.partition.topic, kafka_problem(&error))));
    }
    for (item, desired) in batch {
        let Some(count) = remaining.get(&desired.name) else { continue };
        let factor = wanted[&desired.name];
        let started = plan.moves.iter().filter(|it| it.partition.topic == desired.name).count();
        if started > 0 {
            item.changes.push(format!("started to reassign {started} partitions to {factor} replicas"));
        }
        let message =
            format!("{count} partitions do not have {factor} replicas yet; see `kastle brokers moves`");
        item.fail(
            plan.problems
                .remove(&desired.name)
                .unwrap_or_else(|| Problem::in_progress("Replicating", message)),
        );
    }
    ongoing.extend(plan.moves);
    Ok(())
}
