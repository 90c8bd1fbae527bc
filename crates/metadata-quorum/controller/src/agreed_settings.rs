//! Maintains the agreed settings, and the values that recent changes have replaced.
//!
//! No handler does this itself. The runtime adds the records of [`follow_up`] to every decision, so they commit with the
//! registration, the fencing or the config change that causes them. A broker thus never sees its new registration with an
//! outdated agreement, or a stricter config without its predecessor.

mod choice;
mod expiry;
#[cfg(test)]
mod tests;

use std::time::Duration;

use config::{Layers, Overrides, retention_basis, uniform};
use metadata::{
    BrokerRegistration, ConfigResource, Image, MetadataDelta, ResourceKind, SettingsImage, Topic,
};
use model::{AgreedValues, TopicId};
use record_schemas::codec::STRING_BYTES_MAX;
use record_schemas::metadata::{EarlierSettings, MetadataRecord, Mirror, MirrorState, SettingValue};
use removal::PLAUSIBLE_RETENTION_MIN;
use wire::messages::BrokerHeartbeatRequest;

use crate::decision::Decision;
use crate::fence::registration_change;
use crate::view::ControllerView;

pub use expiry::expire;

/// Returns the records that complete a decision, whose `changes` lead from the image of `view` to `after`.
pub fn follow_up(view: &ControllerView<'_>, after: &Image, changes: &MetadataDelta) -> Vec<MetadataRecord> {
    let is_by_command = changes.configs.iter().any(|it| it.kind == ResourceKind::BROKER);
    let chosen = (is_by_command || !changes.brokers.is_empty()).then(|| choice::choose(after));
    let agreed = chosen.as_ref().unwrap_or(after.settings().agreed());
    // Without an agreement, only each broker knows the defaults that it applies.
    if agreed.is_empty() {
        return Vec::new();
    }
    let transition = Transition { view, after, agreed };
    let mut records: Vec<MetadataRecord> = Vec::new();
    if chosen.is_some() {
        records.extend(transition.earlier_defaults(!is_by_command));
        records.extend(transition.earlier_trash_retention(!is_by_command));
        // A broker that starts may have loaded the snapshot of an earlier release, which lacks the agreement.
        let epoch = |image: &Image, id| image.broker(id).map(|it| it.epoch);
        let has_registration = changes.brokers.iter().any(|id| epoch(after, *id) > epoch(view.image, *id));
        if has_registration || agreed != after.settings().agreed() {
            records.push(agreed.into());
        }
    }
    let configured = changes.configs.iter().filter(|it| it.kind == ResourceKind::TOPIC);
    records.extend(configured.filter_map(|it| transition.earlier_configs(after.topic(&it.name)?)));
    records
        .extend(changes.topics_created.keys().filter_map(|id| transition.inherited(after.topic_by_id(*id)?)));
    if changes.mirrors || !changes.configs.is_empty() {
        let copies = after.mirrors().topics().filter_map(|it| after.topic_by_id(it.topic_id));
        records.extend(copies.filter_map(|it| transition.earlier_mirroring(it)));
    }
    records
}

/// Evaluates the agreement when a controller becomes active. Its predecessor may have failed first, or be of an earlier release.
pub fn resume(view: &ControllerView<'_>) -> Decision<()> {
    let brokers = view.image.brokers().map(|it| it.id).collect();
    Decision::new(follow_up(view, view.image, &MetadataDelta { brokers, ..MetadataDelta::default() }), ())
}

/// Returns the known and valid ones of the settings that a broker reports.
pub(crate) fn accepted(reported: &Overrides) -> Vec<SettingValue> {
    let mut values = uniform::registered_values(reported);
    // A `super.users` that no metadata record can hold must not prevent the registration.
    values.retain(|key, value| reported.get(key) == Some(&*value) && value.len() <= STRING_BYTES_MAX);
    SettingValue::list(&values)
}

/// Adds the settings in a heartbeat to a registration that Kafka or an earlier release has stored without them.
pub(crate) fn complete_registration(
    broker: &BrokerRegistration,
    request: &BrokerHeartbeatRequest,
) -> Option<MetadataRecord> {
    if !broker.settings.is_empty() {
        return None;
    }
    let settings = accepted(&wire::broker_settings::of_heartbeat(request));
    (!settings.is_empty())
        .then(|| registration_change(broker.id, broker.epoch.get(), |record| record.settings = settings))
}

/// The metadata before and after a decision.
struct Transition<'a> {
    view: &'a ControllerView<'a>,
    after: &'a Image,
    /// The agreement after the decision, which `after` may not have yet.
    agreed: &'a AgreedValues,
}

impl Transition<'_> {
    /// Records the previous defaults of topics, if the new ones may delete more.
    fn earlier_defaults(&self, is_from_files: bool) -> Option<MetadataRecord> {
        if !choice::has_user_topics(self.after) {
            return None;
        }
        let (none, before, after) = (Overrides::new(), self.view.image.settings(), self.layers_after());
        let current = uniform::topic_values(&none, &after);
        let (mut laxest, mut previous_basis) = (current.clone(), Overrides::new());
        for layers in self.layers_before() {
            uniform::relax(&mut laxest, &uniform::topic_values(&none, &layers));
            previous_basis.extend(retention_basis::previous_defaults(&layers, &after));
        }
        // `resume` has recorded its change already.
        if (laxest == current && previous_basis.is_empty()) || before != self.after.settings() {
            return None;
        }
        let replaced = laxer_values(&laxest, &current);
        let changed = replaced.keys().chain(previous_basis.keys()).filter(|_| is_from_files);
        let uncovered = uniform::uncovered_defaults(changed, &after);
        let stored = before.earlier_values(SettingsImage::DEFAULTS).unwrap_or_default();
        uniform::relax(&mut laxest, &stored);
        let mut values = retention_basis::merge_defaults(stored, previous_basis);
        values.extend(laxer_values(&laxest, &current));
        values.extend(uncovered);
        // A command must not hide what the files have changed. Brokers see which keys have a dynamic config.
        let was_from_files = before.earlier(SettingsImage::DEFAULTS).is_some_and(|it| it.is_from_files);
        self.record(SettingsImage::DEFAULTS, &values, is_from_files || was_from_files)
    }

    /// Keeps the previous retention of the trash in effect for one more period, because the trash is the safeguard
    /// against the change that shortens it. A deliberate value ends that period.
    fn earlier_trash_retention(&self, is_from_files: bool) -> Option<MetadataRecord> {
        let (key, layers) = (model::TRASH_RETENTION_KEY, self.layers_after());
        self.view.image.settings().agreed().get(key)?;
        let (old, new) = (self.view.layers().number(key)?, layers.number(key)?);
        let earlier = self.after.settings().still_in_effect(key);
        let in_effect = earlier.unwrap_or(old);
        let empty = EarlierSettings { topic_id: SettingsImage::TRASH, ..EarlierSettings::default() };
        if new >= in_effect || self.sets_trash_retention(new) || !choice::has_user_topics(self.after) {
            return earlier.is_some().then(|| empty.into());
        }
        let values = vec![SettingValue { name: key.to_owned(), value: in_effect.to_string() }];
        (new < old).then(|| EarlierSettings { time: self.time(), is_from_files, values, ..empty }.into())
    }

    /// Whether this decision deliberately sets the retention of the trash to `new`: as a plausible cluster-wide default, or
    /// to zero in any dynamic config. A value that a removal uncovers does not count, because AlterConfigs removes every key that it omits.
    fn sets_trash_retention(&self, new: i64) -> bool {
        let (before, after) = (self.view.image, self.after);
        let has_value = |configs: &Overrides| {
            configs.get(model::TRASH_RETENTION_KEY).is_some_and(|it| it.trim().parse::<i64>() == Ok(new))
        };
        let sets = |resource: ConfigResource| {
            after.configs(&resource).is_some_and(has_value)
                && !before.configs(&resource).is_some_and(has_value)
        };
        if sets(ConfigResource::all_brokers()) {
            return new == 0 || Duration::from_millis(new.unsigned_abs()) >= PLAUSIBLE_RETENTION_MIN;
        }
        new == 0 && after.brokers().any(|broker| sets(ConfigResource::broker(broker.id)))
    }

    /// Records the previous values of an existing topic, if its new configs may delete more.
    fn earlier_configs(&self, topic: &Topic) -> Option<MetadataRecord> {
        let (before, none) = (self.view.image, Overrides::new());
        before.topic_by_id(topic.id)?;
        let resource = ConfigResource::topic(topic.name.as_str());
        let (old, new) =
            (before.configs(&resource).unwrap_or(&none), self.after.configs(&resource).unwrap_or(&none));
        let layers = self.layers_after();
        let current = uniform::topic_values(new, &layers);
        let lifted = retention_basis::lifted_limits(old, new, &layers);
        if lifted.is_empty() && current.keys().all(|key| old.get(key) == new.get(key)) {
            return None;
        }
        let mut earlier = self.routine_before(topic);
        earlier.extend(lifted);
        self.record(topic.id, &laxer_values(&earlier, &current), false)
    }

    /// Returns the values under which a removal from `topic` was routine before the decision.
    fn routine_before(&self, topic: &Topic) -> Overrides {
        let (before, none) = (self.view.image, Overrides::new());
        let overrides = before.configs(&ConfigResource::topic(topic.name.as_str())).unwrap_or(&none);
        let [defaults, own] =
            [SettingsImage::DEFAULTS, topic.id].map(|id| before.settings().earlier_values(id));
        uniform::routine_values(overrides, &self.view.layers(), defaults.as_ref(), own.as_ref())
    }

    /// Records that no retention applied to a mirror's copy, if its own retention starts. A promotion counts from
    /// its first step, so that followers learn of it before a leader deletes.
    fn earlier_mirroring(&self, topic: &Topic) -> Option<MetadataRecord> {
        let follows_source = |image: &Image| {
            let copy = image.mirrors().topic(topic.id).filter(|it| it.state() < MirrorState::Promoting);
            copy.and_then(|it| image.mirrors().get(&it.mirror)).is_some_and(|it| !it.has_own_retention())
                && !image.is_tiered(topic.name.as_str())
        };
        (follows_source(self.view.image) && !follows_source(self.after)).then(|| {
            let unlimited =
                [("retention.ms", "-1"), ("retention.bytes", "-1"), (Mirror::OWN_RETENTION, "false")];
            let mut values = self.routine_before(topic);
            values.extend(unlimited.map(|(name, value)| (name.to_owned(), value.to_owned())));
            EarlierSettings {
                topic_id: topic.id,
                time: self.time(),
                is_from_files: false,
                values: SettingValue::list(&values),
                end_epochs: Vec::new(),
            }
            .into()
        })
    }

    /// Gives a restored topic the earlier values of the deleted one.
    fn inherited(&self, topic: &Topic) -> Option<MetadataRecord> {
        let origin = topic.origin.as_ref().filter(|it| it.is_deleted_topic)?;
        let earlier = self.after.settings().earlier(origin.topic_id)?.clone();
        Some(EarlierSettings { topic_id: topic.id, time: self.time(), ..earlier }.into())
    }

    /// Returns a record with these earlier `values`, if there are any.
    fn record(&self, topic_id: TopicId, values: &Overrides, is_from_files: bool) -> Option<MetadataRecord> {
        let values = SettingValue::list(values);
        (!values.is_empty()).then(|| {
            EarlierSettings { topic_id, time: self.time(), is_from_files, values, end_epochs: Vec::new() }
                .into()
        })
    }

    /// Returns the layers that were in effect. Before the first agreement, each broker has applied its own.
    fn layers_before(&self) -> Vec<Layers<'_>> {
        let agreed = self.view.image.settings().agreed();
        if !agreed.is_empty() {
            return vec![choice::cluster_layers(self.view.image).with_agreed(agreed)];
        }
        let reporting = self.after.brokers().filter(|it| !it.settings.is_empty());
        reporting.map(|it| choice::own_layers(self.after, it)).collect()
    }

    fn layers_after(&self) -> Layers<'_> {
        choice::cluster_layers(self.after).with_agreed(self.agreed)
    }

    fn time(&self) -> i64 {
        self.view.wall_clock.get()
    }
}

/// Returns the `earlier` values that keep more than the `current` ones.
fn laxer_values(earlier: &Overrides, current: &Overrides) -> Overrides {
    let mut laxer = current.clone();
    uniform::relax(&mut laxer, earlier);
    laxer.retain(|key, value| current[key] != *value);
    laxer
}
