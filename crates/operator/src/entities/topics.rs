//! Creates, reconfigures, grows, re-replicates and deletes the topics of a batch.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use model::{ErrorCode, TopicId, TopicName};
use operator_resources::entity::{Entity, Problem};
use operator_resources::topic::{DesiredTopic, KastleTopic, TopicDetails, plan_replicas};
use reassignment::PartitionMove;

use super::item::{Item, kafka_problem};
use super::pass::{Reconciled, Target};
use crate::kafka::{Admin, KafkaError, NewTopic, Topic};

type Batch = [(Item<KastleTopic>, DesiredTopic)];
type Topics = BTreeMap<TopicName, Topic>;

impl Reconciled for KastleTopic {
    /// The reassignments in progress. They are read first: a move that ends meanwhile then delays a change by one pass.
    type Observed = Vec<PartitionMove>;

    async fn observe(target: &Target<'_>) -> Result<Vec<PartitionMove>, KafkaError> {
        target.admin.reassignments().await
    }

    async fn apply(
        target: &Target<'_>,
        ongoing: &mut Vec<PartitionMove>,
        batch: &mut Batch,
    ) -> Result<(), KafkaError> {
        let admin = &target.admin;
        let names: Vec<TopicName> = batch.iter().map(|(_, desired)| desired.name.clone()).collect();
        let topics = admin.topics_named(&names).await?;
        create(admin, &topics, batch).await?;
        configure(admin, &topics, batch).await?;
        grow(admin, &topics, batch).await?;
        replicate(admin, &topics, ongoing, batch).await
    }

    async fn clean_up(
        target: &Target<'_>,
        _: &Vec<PartitionMove>,
        batch: &mut [Item<Self>],
    ) -> Result<(), KafkaError> {
        let id_of = |item: &Item<Self>| item.status.details.topic_id.as_ref()?.parse::<TopicId>().ok();
        // The ID must still have this resource's name, so that an edited status cannot delete another topic.
        let names: Vec<TopicName> = batch.iter().filter_map(name_of).collect();
        let topics = target.admin.topics_named(&names).await?;
        let own_id =
            |item: &Item<Self>| Some(topics.get(&name_of(item)?)?.id).filter(|id| Some(*id) == id_of(item));
        let ids: Vec<TopicId> = batch.iter().filter_map(own_id).collect();
        let outcomes = target.admin.delete_topics(&ids).await?;
        for item in batch {
            let Some(id) = own_id(item) else { continue };
            let (name, outcome) = (item.entity.kafka_name().to_owned(), outcomes.get(&id));
            if outcome.and_then(|it| it.as_ref().err()?.code()) == Some(ErrorCode::PolicyViolation) {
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

fn name_of(item: &Item<KastleTopic>) -> Option<TopicName> {
    TopicName::new(item.entity.kafka_name()).ok()
}

async fn create(admin: &Admin, topics: &Topics, batch: &mut Batch) -> Result<(), KafkaError> {
    let missing =
        batch.iter().map(|(_, desired)| desired).filter(|desired| !topics.contains_key(&desired.name));
    let missing = missing.map(|it| NewTopic {
        name: it.name.clone(),
        partitions: it.partitions,
        replicas: it.replicas,
        configs: it.config.clone(),
    });
    let missing: Vec<NewTopic> = missing.collect();
    let outcomes = admin.create_topics(&missing).await?;
    for (item, desired) in batch {
        let old_id = item.status.details.topic_id.clone();
        item.record(outcomes.get(&desired.name), || match old_id {
            Some(id) => format!(
                "created the topic again, because it was missing; `kastle trash list {}` shows whether the old \
                 topic, with the ID {id}, can be restored",
                desired.name
            ),
            None => "created the topic".to_owned(),
        });
        if let Some(Ok(created)) = outcomes.get(&desired.name) {
            item.status.details = TopicDetails {
                topic_name: Some(desired.name.to_string()),
                topic_id: Some(created.id.to_string()),
                partitions: Some(created.partitions),
                replicas: Some(created.replicas.into()),
                adopted_config: Vec::new(),
            };
        }
    }
    Ok(())
}

/// Adopts the existing topics, and corrects their configs.
async fn configure(admin: &Admin, topics: &Topics, batch: &mut Batch) -> Result<(), KafkaError> {
    let configs = admin.topic_configs(&topics.keys().cloned().collect::<Vec<_>>()).await?;
    let mut changes = Vec::new();
    for (item, desired) in batch.iter_mut() {
        let Some(topic) = topics.get(&desired.name) else { continue };
        let Some(actual) = configs.get(&desired.name) else {
            item.fail(Problem::transient("Pending", "the topic was deleted a moment ago"));
            continue;
        };
        let details = &mut item.status.details;
        let plan = desired.plan_config(details, topic.id, &actual.overrides);
        if details.topic_id.replace(topic.id.to_string()) != details.topic_id {
            item.changes.push("adopted the existing topic".to_owned());
        }
        (details.topic_name, details.adopted_config) = (Some(desired.name.to_string()), plan.adopted);
        if !plan.changes.is_empty() {
            changes.push((desired.name.clone(), plan.changes));
        }
    }
    let outcomes = admin.alter_topic_configs(&changes).await?;
    let changes: BTreeMap<_, _> = changes.into_iter().collect();
    for (item, desired) in batch {
        let describe = || {
            let described = changes[&desired.name].iter().map(|(key, value)| match value {
                Some(value) => format!("set {key}={value}"),
                None => format!("reset {key}"),
            });
            described.collect::<Vec<_>>().join("; ")
        };
        if item.record(outcomes.get(&desired.name), describe) {
            item.status.details.adopted_config.retain(|key| !desired.config.contains_key(key));
        }
    }
    Ok(())
}

async fn grow(admin: &Admin, topics: &Topics, batch: &mut Batch) -> Result<(), KafkaError> {
    let mut counts = Vec::new();
    for (item, desired) in batch.iter_mut() {
        let Some(topic) = topics.get(&desired.name) else { continue };
        let actual = topic.partitions.len() as i32;
        item.status.details.partitions = Some(actual);
        match desired.partitions {
            Some(count) if count > actual => counts.push((desired.name.clone(), count)),
            Some(count) if count < actual => {
                let cause =
                    format!("the topic has {actual} partitions, and none can be removed; set it to {actual}");
                item.fail(Problem::invalid("spec.partitions", &cause));
            }
            _ => {}
        }
    }
    let outcomes = admin.create_partitions(&counts).await?;
    for (item, desired) in batch {
        let outcome = outcomes.get(&desired.name);
        let count = desired.partitions.unwrap_or_default();
        if let Some(Err(error)) = outcome
            .filter(|it| it.as_ref().err().and_then(KafkaError::code) == Some(ErrorCode::InvalidPartitions))
        {
            // The topic has already grown, and the broker's metadata lags.
            item.fail(Problem::transient("Pending", error.to_string()));
        } else if item.record(outcome, || format!("raised the number of partitions to {count}")) {
            item.status.details.partitions = Some(count);
        }
    }
    Ok(())
}

async fn replicate(
    admin: &Admin,
    topics: &Topics,
    ongoing: &mut Vec<PartitionMove>,
    batch: &mut Batch,
) -> Result<(), KafkaError> {
    let mut wanted = BTreeMap::new();
    let mut remaining = BTreeMap::new();
    let moving: BTreeMap<_, _> =
        ongoing.iter().map(|it| ((&it.partition.topic, it.partition.partition), it)).collect();
    for (item, desired) in batch.iter_mut() {
        let Some(topic) = topics.get(&desired.name) else { continue };
        // A moving partition lists its old and its new replicas. It has its old number until the move completes.
        let counts = topic.partitions.iter().map(|(index, partition)| {
            let count = partition.replicas.len();
            moving.get(&(&desired.name, *index)).map_or((count, count), |it| (it.from.len(), it.to.len()))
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
    let layout = admin.layout().await?;
    ongoing.extend(admin.reassignments().await?);
    ongoing.sort_by(|one, other| one.partition.cmp(&other.partition));
    ongoing.dedup_by(|one, other| one.partition == other.partition);
    let mut plan = plan_replicas(&layout, ongoing, &wanted);
    if !plan.moves.is_empty()
        && let Err(error) = admin.change_replication_factor(&plan.moves).await
    {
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
