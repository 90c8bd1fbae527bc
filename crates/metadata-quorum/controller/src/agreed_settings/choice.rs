//! Chooses the agreed value of each setting from the values that the brokers have registered.
//!
//! The first value is that of a majority, and otherwise the one that keeps the most. It is chosen again until a user topic
//! exists, and is tentative until a majority of at least two brokers has had it. A tentative value yields to a majority,
//! so the order in which brokers start or are upgraded does not decide.
//!
//! Invariant: after that, a value changes only to one that all live brokers and a majority of the registered ones have.

use std::collections::BTreeSet;

use config::Layers;
use config::uniform::{self, Setting};
use metadata::{BrokerRegistration, ConfigResource, Image};
use model::{AgreedValue, AgreedValues, SCHEMAS_TOPIC, is_internal_topic, is_planted};

/// The values of one setting on all registered brokers.
struct Votes(Vec<Vote>);

struct Vote {
    is_live: bool,
    /// `None` if the broker runs Kafka or an earlier release.
    value: Option<String>,
}

/// Returns the agreement that follows the one in `image`.
pub(super) fn choose(image: &Image) -> AgreedValues {
    // The keys of a later release stay.
    let mut agreed = image.settings().agreed().clone();
    let is_in_use = has_user_topics(image);
    for setting in uniform::agreed_settings() {
        let Some(chosen) = choose_value(image, setting, is_in_use) else { continue };
        agreed.insert(setting.key.to_owned(), chosen.clone());
        let in_effect = setting.value(&cluster_layers(image).with_agreed(&agreed));
        let majority_value =
            Votes::with_default(image, setting).kept_by_most(setting, &in_effect, chosen.is_tentative);
        agreed.insert(setting.key.to_owned(), AgreedValue { majority_value, ..chosen });
    }
    agreed
}

/// Whether the cluster or its trash has a topic that the brokers did not create for themselves.
pub(super) fn has_user_topics(image: &Image) -> bool {
    image.topics().any(|it| !is_internal_topic(it.name.as_str()) && it.name.as_str() != SCHEMAS_TOPIC)
        || image.deleted_topics().any(|it| it.is_restorable())
}

/// Returns the layers that have only the cluster-wide defaults.
pub(super) fn cluster_layers(image: &Image) -> Layers<'_> {
    Layers::new(None, image.configs(&ConfigResource::all_brokers()), Layers::defaults().file)
}

/// Returns the layers that a broker would apply without an agreement.
pub(super) fn own_layers<'a>(image: &'a Image, broker: &'a BrokerRegistration) -> Layers<'a> {
    let own = image.configs(&ConfigResource::broker(broker.id));
    Layers::new(own, image.configs(&ConfigResource::all_brokers()), &broker.settings)
}

/// Returns `None` until enough brokers have reported for a first value.
fn choose_value(image: &Image, setting: Setting, is_in_use: bool) -> Option<AgreedValue> {
    let (own, effective) = (Votes::without_default(image, setting), Votes::with_default(image, setting));
    let current = image.settings().agreed().get(setting.key);
    let is_first = (!is_in_use || current.is_none()) && own.are_representative();
    let (mut value, broker_override, was_tentative) = if is_first {
        (own.majority().cloned().or_else(|| own.laxest(setting))?, effective.majority(), true)
    } else {
        let current = current?;
        let next = match current.is_tentative {
            true => own.successor(setting, &current.value),
            false => own.unanimous().cloned(),
        };
        let value = next.unwrap_or_else(|| current.value.clone());
        (value, effective.unanimous().or(current.broker_override.as_ref()), current.is_tentative)
    };
    let is_tentative = was_tentative && !own.settle(&value);
    if is_planted!(LaxestSettingWins) {
        value = own.laxest(setting)?;
    }
    let defaults = cluster_layers(image);
    let overrides_default =
        |it: &&String| defaults.cluster.contains_key(setting.key) && **it != setting.value(&defaults);
    let broker_override = broker_override.filter(overrides_default).cloned();
    Some(AgreedValue { value, broker_override, majority_value: None, is_tentative })
}

impl Votes {
    /// Takes each broker's dynamic config, or else its file.
    fn without_default(image: &Image, setting: Setting) -> Self {
        Self::collect(image, setting, |own| setting.value(&Layers::new(Some(own.broker), None, own.file)))
    }

    /// Takes each broker's dynamic config, or else the cluster-wide default, or else its file.
    fn with_default(image: &Image, setting: Setting) -> Self {
        Self::collect(image, setting, |own| setting.value(own))
    }

    fn collect(image: &Image, setting: Setting, value: impl Fn(&Layers<'_>) -> String) -> Self {
        let votes = image.brokers().map(|broker| Vote {
            is_live: !broker.fenced,
            value: broker.settings.contains_key(setting.key).then(|| value(&own_layers(image, broker))),
        });
        Self(votes.collect())
    }

    /// Whether all live brokers, and a majority of the registered ones, have reported.
    fn are_representative(&self) -> bool {
        self.live().all(|vote| vote.value.is_some()) && is_majority(self.0.iter(), |_| true)
    }

    /// Returns the value of a majority of the registered brokers.
    fn majority(&self) -> Option<&String> {
        self.distinct().into_iter().find(|value| is_majority(self.0.iter(), |it| it == value.as_str()))
    }

    /// Returns the majority's value if all live brokers have it.
    fn unanimous(&self) -> Option<&String> {
        self.majority().filter(|value| self.live().all(|vote| vote.value.as_ref() == Some(*value)))
    }

    /// Whether a majority of at least two brokers has `value`.
    fn settle(&self, value: &str) -> bool {
        self.0.len() > 1 && is_majority(self.0.iter(), |it| it == value)
    }

    /// Returns the value that replaces a tentative one. A default that may keep less does not outvote any broker, because
    /// the files of the nodes that join an established single node may simply lack the key.
    fn successor(&self, setting: Setting, tentative: &str) -> Option<String> {
        let majority = self.majority().filter(|_| self.are_representative())?;
        let is_default = *majority == setting.value(&Layers::defaults());
        if is_default && setting.is_compression() && self.distinct().iter().any(|it| *it == tentative) {
            return None;
        }
        let keeps_less = setting.laxest(majority, tentative) != *majority;
        if is_default && keeps_less { self.laxest(setting) } else { Some(majority.clone()) }
    }

    fn laxest(&self, setting: Setting) -> Option<String> {
        self.distinct().into_iter().cloned().reduce(|one, other| setting.laxest(&one, &other))
    }

    /// Returns the value that keeps what most brokers would keep, unless `in_effect` does. Most of the live ones are
    /// enough: the first broker to start after all files were changed is still outvoted by old registrations.
    /// One broker is enough while the agreed value `is_tentative`, or no broker is live yet.
    fn kept_by_most(&self, setting: Setting, in_effect: &str, is_tentative: bool) -> Option<String> {
        let is_undecided = is_tentative || self.live().next().is_none();
        let mut kept = in_effect.to_owned();
        for value in self.distinct() {
            let keeps_as_much = |own: &str| setting.laxest(own, value) == own;
            if is_undecided
                || is_majority(self.0.iter(), keeps_as_much)
                || is_majority(self.live(), keeps_as_much)
            {
                kept = setting.laxest(&kept, value);
            }
        }
        (kept != in_effect).then_some(kept)
    }

    fn distinct(&self) -> BTreeSet<&String> {
        self.0.iter().filter_map(|vote| vote.value.as_ref()).collect()
    }

    fn live(&self) -> impl Iterator<Item = &Vote> + Clone {
        self.0.iter().filter(|vote| vote.is_live)
    }
}

/// Whether more than half of `votes` have a value that `matches`.
fn is_majority<'a>(votes: impl Iterator<Item = &'a Vote> + Clone, matches: impl Fn(&str) -> bool) -> bool {
    let matching = votes.clone().filter(|vote| vote.value.as_deref().is_some_and(&matches));
    2 * matching.count() > votes.count()
}
