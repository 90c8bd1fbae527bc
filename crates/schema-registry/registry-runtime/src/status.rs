//! The registry's state, for the metrics and for `kastle doctor`.

use std::sync::PoisonError;

use metadata::{ConfigResource, ResourceKind};
use model::SCHEMAS_TOPIC;
use private_rpc::diagnosis::RegistryFacts;
use registry::RegistryErrorCode::NoLeader;

use crate::state::SchemaRegistry;
use crate::topic;

/// The most topics that the facts name.
const TOPICS_MAX: usize = 20;

/// The values of the registry's metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RegistryInspection {
    /// Whether `_schemas` exists or was deleted, but the broker has not loaded it or cannot read it.
    pub is_unavailable: bool,
    /// The versions in the image, including soft-deleted ones.
    pub versions: usize,
    /// The responses with the status 2xx, 4xx and 5xx.
    pub responses: [u64; 3],
    /// The batches that schema validation has rejected.
    pub invalid_batches: u64,
}

impl SchemaRegistry {
    /// Returns the values of the metrics.
    pub fn inspect(&self) -> RegistryInspection {
        RegistryInspection {
            is_unavailable: self.error().is_some(),
            versions: self.loaded().map_or(0, |it| it.image.version_count()),
            responses: self.responses.each_ref().map(|counter| counter.get()),
            invalid_batches: self.invalid_batches.get(),
        }
    }

    /// Returns the facts for `kastle doctor`. `is_visible` says whether the principal may describe a topic.
    pub async fn facts(&self, is_visible: impl Fn(&str) -> bool) -> RegistryFacts {
        let (versioned, config) = (self.options.published.get(), &self.options.config.schema_registry);
        let is_validated = |(resource, configs): &(&ConfigResource, &config::Overrides)| {
            resource.kind == ResourceKind::TOPIC
                && config::has_schema_validation(configs)
                && is_visible(&resource.name)
        };
        let mut facts = RegistryFacts {
            is_enabled: self.is_enabled(),
            settings: format!(
                "schema.registry.compatibility.level={} schema.registry.group.id={}",
                config.compatibility_level, config.group
            ),
            error: match self.error() {
                Some(error) => {
                    let message = format!("cannot read the schema registry's topic: {error}");
                    self.with_topic_advice(message).await
                }
                None => self.loss().await.map(|loss| format!("reports that {loss}")).unwrap_or_default(),
            },
            is_unprotected: topic::is_own(&versioned.image)
                && !topic::configs(&versioned.image).is_some_and(config::has_deletion_protection),
            ..RegistryFacts::default()
        };
        if !self.validates() {
            let topics = versioned.image.all_configs().filter(is_validated).take(TOPICS_MAX);
            facts.unvalidated_topics = topics.map(|(resource, _)| resource.name.clone()).collect();
        }
        if let Some(loaded) = self.loaded() {
            let count = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
            let importing = loaded.image.importing_contexts().next().map(|it| {
                format!("context '{it}' of the schema registry is in IMPORT mode; complete or abandon the import, as in docs/guides/schema-tools.md")
            });
            let (conflicts, skipped) = self.compute(move || loaded.image.problem_counts()).await;
            (facts.id_conflicts, facts.skipped_records) = (count(conflicts), count(skipped));
            let mut writable = Box::pin(self.check_writable()).await;
            if writable.is_ok() && topic::is_own(&versioned.image) {
                writable = topic::check_cleanup_policy(&versioned.image);
            }
            // An unavailable coordinator has its own report.
            let reason = writable.err().filter(|it| it.code != NoLeader).map(|it| it.message);
            facts.read_only_reason = reason.or(importing).unwrap_or_default();
        }
        facts
    }

    /// Describes the schemas that this broker has served, and that the log has lost.
    pub(crate) async fn loss(&self) -> Option<String> {
        let earlier = self.before_loss.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        let current = self.loaded()?;
        let lost = self.compute(move || current.image.count_lost_ids(&earlier.image)).await;
        (lost > 0).then(|| {
            format!("_schemas has lost acknowledged schemas ({lost}), whose records cannot be decoded")
        })
    }

    /// Returns the reason why this broker cannot follow a topic that it needs.
    fn error(&self) -> Option<String> {
        let versioned = self.options.published.get();
        let is_unused =
            versioned.image.topic(SCHEMAS_TOPIC).is_none() && topic::check_trash(&versioned.image).is_ok();
        self.follow_error().filter(|_| !is_unused)
    }
}
