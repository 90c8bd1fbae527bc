//! Warns if the retention of a topic is likely to remove the records that a restore returns, or if compaction may have
//! removed their tombstones.
//!
//! Entries lack the timestamps of their records, so this relies on the time and the cause of the removal.

use std::time::Duration;

use config::{Layers, Overrides, TopicConfig};
use metadata::{ConfigResource, Image};
use model::TrashCause;
use private_rpc::diagnosis::{RestorePlan, TrashEntry};

use crate::context::NodeContext;

const REVIVED_KEYS: &str = "The topic is compacted. If the tombstone of a restored record's key has expired in the meantime, that key has its old value again.";

/// Returns the warnings for `plan`. `entries` are those that the request selects.
pub(super) fn warnings(context: &NodeContext, plan: &RestorePlan, entries: &[TrashEntry]) -> Vec<String> {
    let versioned = context.published.get();
    let image: &Image = &versioned.image;
    let Some(configs) = overrides(image, plan) else { return Vec::new() };
    let layers = Layers::new(None, image.configs(&ConfigResource::all_brokers()), &context.config.file);
    let topic = TopicConfig::resolve(&configs, &layers.with_agreed(image.settings().agreed()));
    let now = context.clock.agreed().presumed.get();
    let is_restored = |entry: &&TrashEntry| {
        entry.topic_id == plan.topic_id
            && plan.is_deleted_topic == (entry.cause == TrashCause::TopicDeleted.name())
    };
    let age =
        topic.retention.filter(|age| entries.iter().filter(is_restored).any(|it| may_exceed(it, *age, now)));
    // A deleted topic returns with the size that it had.
    let bytes = topic.retention_bytes.filter(|_| plan.is_in_place);
    let limits = [
        age.map(|it| format!("retention.ms={}", it.as_millis())),
        bytes.map(|it| format!("retention.bytes={it}")),
    ];
    let limits = Vec::from_iter(limits.into_iter().flatten()).join(" or ");
    let expiry = (topic.cleanup.delete && !limits.is_empty()).then(|| {
        format!(
            "Restored records that exceed {limits} return to the trash at the next retention check. To keep them, raise \
             the retention, and then run `kastle trash restore {}`.",
            plan.target
        )
    });
    let revival = (plan.is_in_place && topic.cleanup.compact).then(|| REVIVED_KEYS.to_owned());
    expiry.into_iter().chain(revival).collect()
}

/// Returns the configs of the target, unless it is a new topic with unlimited retention.
fn overrides(image: &Image, plan: &RestorePlan) -> Option<Overrides> {
    if plan.is_in_place {
        return Some(
            image.configs(&ConfigResource::topic(plan.target.as_str())).cloned().unwrap_or_default(),
        );
    }
    let deleted = image.deleted_topic(plan.topic_id).filter(|_| plan.is_deleted_topic)?;
    Some(deleted.configs.iter().map(|it| (it.name.clone(), it.value.clone())).collect())
}

/// Whether the entry is older than `age`, or retention has removed its records before.
fn may_exceed(entry: &TrashEntry, age: Duration, now: i64) -> bool {
    let is_retention = |cause: TrashCause| {
        cause.is_recurring() || matches!(cause, TrashCause::RetentionChanged | TrashCause::NodeConfigChanged)
    };
    TrashCause::from_name(&entry.cause).is_some_and(is_retention)
        || u128::try_from(now.saturating_sub(entry.time)).is_ok_and(|it| it > age.as_millis())
}
