//! Estimates the records and bytes that a deletion or a config change removes, and whether the trash keeps them.
//!
//! An estimate never fails and takes a few seconds at most, so it cannot block the change. Records are counted as
//! offsets, which is an upper bound: transaction markers have offsets too, compaction leaves gaps, and retention removes
//! only whole segments. Bytes are those of one replica, and assume records of equal size.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::TopicPartition;
use net::{Clock, SystemClock};
use removal::is_purged_routinely;

use crate::cluster_client::ClusterClient;
use crate::configs::{Configs, value};
use crate::offsets::{EARLIEST, LATEST};
use crate::partitions::topics_of;
use crate::trash::requests::is_restore_deferred;
use crate::trash::survey::{ByPartition, Survey};

const BROKER_KEYS: [&str; 5] = [
    model::TRASH_RETENTION_KEY,
    "authorizer.class.name",
    "process.roles",
    "log.retention.minutes",
    "log.retention.hours",
];
const TOPIC_KEYS: [&str; 4] = ["retention.ms", "retention.bytes", "cleanup.policy", "remote.storage.enable"];
/// The source of a cluster-wide default in DescribeConfigs. Higher ones are config files and built-in defaults.
const CLUSTER_SOURCE: i8 = 3;

const NO_OFFSETS: &str = "Some partitions are not counted: their leader is unavailable, or access is denied.";
const NO_SIZES: &str = "The size is unknown: a leader is unavailable, or Describe on the cluster is denied.";
const NO_CONFIGS: &str = "Some topics are not counted: their configs cannot be described.";
const DESCRIBABLE: &str = "Only the topics that this principal may describe are counted.";
const COMPACTED: &str = "A compacted topic has fewer records than offsets.";
const COMPACTS: &str = "Compaction keeps the latest record of each key, so the exact number is unknown. \
                        The time in the trash counts from the removal of each record.";
const TIERED: &str = "The size excludes remote storage.";

/// A change that removes records.
#[derive(Clone, Copy, Debug)]
pub enum Removal<'a> {
    /// The deletion of topics.
    Topics(&'a [String]),
    /// The deletion of the records before each offset. -1 is the end of the partition.
    Records(&'a BTreeMap<TopicPartition, i64>),
    /// New values of configs, where `None` resets a key. Only retention and the cleanup policy are considered.
    Configs(ConfigTarget<'a>, &'a [(String, Option<String>)]),
}

/// The resource whose configs change.
#[derive(Clone, Copy, Debug)]
pub enum ConfigTarget<'a> {
    /// One topic.
    Topic(&'a str),
    /// One broker.
    Broker(i32),
    /// The defaults of all brokers.
    Cluster,
}

/// The records that a change removes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Estimate {
    /// An upper bound for the partitions that could be counted.
    pub records: u64,
    /// Whether all partitions could be counted.
    pub is_complete: bool,
    /// The approximate size of `records` on one replica, if it is known.
    pub bytes: Option<u64>,
    /// The limits that become stricter, such as `retention.ms=1000`. The removal of a config may uncover any default.
    pub limits: BTreeSet<String>,
    /// Sentences that say what is unknown or imprecise, and why.
    pub notes: BTreeSet<&'static str>,
    /// The time for which the trash keeps the records.
    pub trash: TrashRetention,
}

/// The time for which the trash keeps records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TrashRetention {
    /// The shortest time of all brokers.
    For(Duration),
    /// The trash is off, the cluster has none, or the deletion bypasses it.
    Never,
    /// The trash keeps the records, but can only copy them into a new topic in ZooKeeper mode or under this controller.
    Deferred,
    /// The brokers' configs cannot be described.
    #[default]
    Unknown,
}

/// The part of a topic's partitions that a change removes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Limits {
    /// The offset of each partition is given, or it is the end.
    is_by_offset: bool,
    age_ms: Option<i64>,
    bytes: Option<u64>,
    starts_compaction: bool,
}

/// Estimates what `removal` removes. Call it before the change.
pub async fn estimate(cluster: &mut ClusterClient, removal: Removal<'_>) -> Estimate {
    let topics = match removal {
        Removal::Topics(names) => Some(names.to_vec()),
        Removal::Records(offsets) => Some(topics_of(offsets.keys())),
        Removal::Configs(ConfigTarget::Topic(name), _) => Some(vec![name.to_owned()]),
        Removal::Configs(..) => None,
    };
    let Some(mut survey) = Survey::start(cluster, topics.as_deref()).await else {
        return Estimate { notes: [NO_OFFSETS].into(), ..Estimate::default() };
    };
    let brokers = survey.broker_configs(&BROKER_KEYS).await;
    let mut estimate = Estimate {
        is_complete: true,
        bytes: Some(0),
        trash: trash_retention(cluster, &brokers).await,
        ..Estimate::default()
    };
    let mut broker = None;
    match removal {
        Removal::Records(offsets) => {
            survey.partitions.retain(|name, _| offsets.contains_key(name));
            if offsets.keys().any(|name| is_purged_routinely(name.topic.as_str())) {
                estimate.trash = TrashRetention::Never;
            }
        }
        Removal::Configs(ConfigTarget::Broker(id), _) => {
            survey.partitions.retain(|_, (_, replicas)| replicas.contains(&id));
            broker = Some(id);
        }
        _ => {}
    }
    let is_open =
        brokers.first().is_some_and(|it| value(it, "authorizer.class.name").is_none_or(str::is_empty));
    estimate.notes.extend((topics.is_none() && !is_open).then_some(DESCRIBABLE));
    if survey.has_hidden_topics {
        estimate.omit(NO_OFFSETS);
    }
    let configs = survey.topic_configs(broker, &TOPIC_KEYS).await;
    let affected = estimate.select(&survey, &configs, brokers.first(), removal);
    estimate.count(&mut survey, &affected, removal).await;
    estimate
}

/// Returns the time for which the cluster's trash keeps records.
pub async fn retention(cluster: &mut ClusterClient) -> TrashRetention {
    let Some(mut survey) = Survey::start(cluster, Some(&[])).await else { return TrashRetention::Unknown };
    trash_retention(cluster, &survey.broker_configs(&BROKER_KEYS).await).await
}

/// Whether [`Removal::Configs`] considers a key of a topic or a broker.
pub fn is_estimated(key: &str) -> bool {
    matches!(key.strip_prefix("log.").unwrap_or(key), "retention.ms" | "retention.bytes" | "cleanup.policy")
}

impl Estimate {
    /// Whether the change is known to remove nothing at present.
    pub fn is_nothing(&self) -> bool {
        self.is_complete && self.records == 0
    }

    /// Returns the notes that qualify the amount. Few do if the change removes nothing.
    pub fn relevant_notes(&self) -> impl Iterator<Item = &'static str> {
        self.notes.iter().copied().filter(|note| !self.is_nothing() || *note == DESCRIBABLE)
    }

    fn omit(&mut self, note: &'static str) {
        self.is_complete = false;
        self.notes.insert(note);
    }

    /// Returns the partitions that `removal` affects, and notes what their configs make imprecise.
    fn select(
        &mut self,
        survey: &Survey,
        configs: &BTreeMap<String, Configs>,
        broker: Option<&Configs>,
        removal: Removal<'_>,
    ) -> ByPartition<Limits> {
        let mut affected = ByPartition::new();
        for name in survey.partitions.keys() {
            let configs = configs.get(name.topic.as_str());
            let limits = match removal {
                Removal::Configs(target, changes) => {
                    configs.and_then(|configs| new_limits(configs, broker, target, changes))
                }
                _ => Some(Limits { is_by_offset: true, ..Limits::default() }),
            };
            match limits {
                None => self.omit(NO_CONFIGS),
                Some(limits) if limits == Limits::default() => {}
                Some(limits) => {
                    let has =
                        |key, word| configs.and_then(|it| value(it, key)).is_some_and(|it| it.contains(word));
                    self.notes.extend(has("cleanup.policy", "compact").then_some(COMPACTED));
                    self.notes.extend(has("remote.storage.enable", "true").then_some(TIERED));
                    self.notes.extend(limits.starts_compaction.then_some(COMPACTS));
                    self.limits.extend(limits.age_ms.map(|it| format!("retention.ms={it}")));
                    self.limits.extend(limits.bytes.map(|it| format!("retention.bytes={it}")));
                    self.limits.extend(limits.starts_compaction.then(|| "compaction".to_owned()));
                    affected.insert(name.clone(), limits);
                }
            }
        }
        affected
    }

    async fn count(&mut self, survey: &mut Survey, affected: &ByPartition<Limits>, removal: Removal<'_>) {
        survey.partitions.retain(|name, _| affected.contains_key(name));
        let now = SystemClock::new().wall().get();
        let (starts, ends) =
            (survey.offsets(|_| Some(EARLIEST)).await, survey.offsets(|_| Some(LATEST)).await);
        let recent = survey.offsets(|name| Some((now - affected[name].age_ms?).max(0))).await;
        let sizes = survey.sizes().await;
        for (name, limits) in affected {
            let size = sizes.get(name).copied();
            let cut = match removal {
                Removal::Records(offsets) => offsets.get(name),
                _ if limits.is_by_offset || limits.starts_compaction => Some(&-1),
                _ if limits.age_ms.is_some() => recent.get(name),
                _ => starts.get(name),
            };
            let (Some(&start), Some(&end), Some(&cut)) = (starts.get(name), ends.get(name), cut) else {
                self.omit(NO_OFFSETS);
                continue;
            };
            let total = end.saturating_sub(start).max(0).unsigned_abs();
            let mut records =
                if cut < 0 { total } else { total.min((cut - start.max(0)).max(0).unsigned_abs()) };
            match (limits.bytes, size) {
                (Some(limit), Some(size)) => {
                    records = records.max(scale(total, size.saturating_sub(limit), size))
                }
                (Some(_), None) => self.omit(NO_SIZES),
                (None, _) => {}
            }
            self.records = self.records.saturating_add(records);
            if records > 0 {
                self.bytes =
                    self.bytes.zip(size).map(|(sum, size)| sum.saturating_add(scale(size, records, total)));
                self.notes.extend(size.is_none().then_some(NO_SIZES));
            }
        }
    }
}

impl TrashRetention {
    /// Returns the time in milliseconds, which is 0 without a trash, or `None` if it is unknown.
    pub fn millis(self) -> Option<u64> {
        match self {
            Self::For(time) => u64::try_from(time.as_millis()).ok(),
            Self::Never => Some(0),
            Self::Deferred | Self::Unknown => None,
        }
    }
}

async fn trash_retention(cluster: &mut ClusterClient, brokers: &[Configs]) -> TrashRetention {
    let configured = configured_retention(brokers);
    if configured != TrashRetention::Never && Box::pin(is_restore_deferred(cluster)).await {
        return TrashRetention::Deferred;
    }
    configured
}

fn configured_retention(brokers: &[Configs]) -> TrashRetention {
    let millis = |configs: &Configs| {
        value(configs, model::TRASH_RETENTION_KEY).and_then(|it| it.parse().ok()).unwrap_or(0)
    };
    let uses_zookeeper = |configs: &Configs| value(configs, "process.roles").is_none_or(str::is_empty);
    let configured =
        BTreeSet::from_iter(brokers.iter().filter_map(|it| value(it, model::TRASH_RETENTION_KEY)));
    match brokers.iter().map(millis).min() {
        // A broker describes its own value, which may not be the agreed one.
        _ if configured.len() > 1 => TrashRetention::Unknown,
        Some(0) => TrashRetention::Never,
        Some(millis) if !brokers.iter().any(uses_zookeeper) => {
            TrashRetention::For(Duration::from_millis(millis))
        }
        _ => TrashRetention::Unknown,
    }
}

/// Returns the limits of a topic that are stricter after `changes`, or `None` if a value is unknown.
fn new_limits(
    configs: &Configs,
    broker: Option<&Configs>,
    target: ConfigTarget<'_>,
    changes: &[(String, Option<String>)],
) -> Option<Limits> {
    // The sources are those of DescribeConfigs, where a lower one takes precedence.
    let (source, prefix) = match target {
        ConfigTarget::Topic(_) => (1, ""),
        ConfigTarget::Broker(_) => (2, "log."),
        ConfigTarget::Cluster => (CLUSTER_SOURCE, "log."),
    };
    let after = |key: &str| {
        let config = configs.iter().find(|it| it.name.as_str() == key)?;
        match changes.iter().find(|(name, _)| name.strip_prefix(prefix) == Some(key)) {
            Some((_, Some(new))) if config.config_source >= source => Some(new.trim().to_owned()),
            Some((_, None)) if config.config_source == source => {
                let mut defaults = config.synonyms.iter().filter(|it| it.source > source);
                match defaults.find(|it| it.name.ends_with(key)) {
                    Some(default) => default.value.as_deref().map(str::to_owned),
                    None => static_retention_ms(broker?)
                        .filter(|_| key == "retention.ms")
                        .map(|it| it.to_string()),
                }
            }
            _ => config.value.as_deref().map(str::to_owned),
        }
    };
    let (old_policy, new_policy) = (value(configs, "cleanup.policy")?, after("cleanup.policy")?);
    // A compacted log can exceed its size limit by the records that a compaction would remove.
    let ends_compaction = old_policy.contains("compact") && !new_policy.contains("compact");
    // A command that sets the value of the config files ends a wait after their change.
    let confirms = |key: &str| {
        let is_set =
            changes.iter().any(|(name, new)| name.strip_prefix(prefix) == Some(key) && new.is_some());
        let is_from_files =
            configs.iter().any(|it| it.name.as_str() == key && it.config_source > CLUSTER_SOURCE);
        is_set && is_from_files && after(key).as_deref() == value(configs, key)
    };
    // A negative limit is none.
    let stricter = |key: &str| {
        let (old, new) = (value(configs, key)?.parse::<i64>().ok()?, after(key)?.parse::<i64>().ok()?);
        let counts_more = key == "retention.bytes" && ends_compaction;
        let is_stricter = !old_policy.contains("delete") || counts_more || old < 0 || new < old;
        let applies = is_stricter || confirms(key) || confirms("cleanup.policy");
        Some((new_policy.contains("delete") && new >= 0 && applies).then_some(new))
    };
    Some(Limits {
        is_by_offset: false,
        age_ms: stricter("retention.ms")?,
        bytes: stricter("retention.bytes")?.map(i64::unsigned_abs),
        starts_compaction: new_policy.contains("compact") && !old_policy.contains("compact"),
    })
}

/// Returns the retention time of a broker without `log.retention.ms`.
fn static_retention_ms(broker: &Configs) -> Option<i64> {
    let millis = |key, unit: i64| Some(value(broker, key)?.parse::<i64>().ok()?.saturating_mul(unit));
    millis("log.retention.minutes", 60_000).or_else(|| millis("log.retention.hours", 3_600_000))
}

/// Returns the share `part / whole` of `amount`, rounded up.
fn scale(amount: u64, part: u64, whole: u64) -> u64 {
    u64::try_from((u128::from(amount) * u128::from(part)).div_ceil(whole.max(1).into())).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use wire::messages::describe_configs_response::DescribeConfigsResourceResult;

    use super::{ConfigTarget, new_limits};

    #[test]
    fn a_command_that_sets_the_value_of_the_files_counts_what_may_wait_for_them() {
        let cases = [
            (4, "retention.ms", "5000", Some(5_000)),
            (4, "cleanup.policy", "delete", Some(5_000)),
            (4, "retention.ms", "6000", None),
            (1, "retention.ms", "5000", None),
        ];
        for (source, key, new, expected) in cases {
            let current = [("cleanup.policy", "delete"), ("retention.ms", "5000"), ("retention.bytes", "-1")];
            let configs = current.map(|(name, value)| {
                let config = DescribeConfigsResourceResult::default().with_config_source(source);
                config.with_name(name.into()).with_value(Some(value.into()))
            });
            let changes = [(key.to_owned(), Some(new.to_owned()))];
            let limits = new_limits(&configs.to_vec(), None, ConfigTarget::Topic("t"), &changes);
            assert_eq!(limits.expect("all values are known").age_ms, expected, "{source} {key}={new}");
        }
    }
}
