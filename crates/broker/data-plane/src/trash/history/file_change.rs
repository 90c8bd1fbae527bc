//! Remembers the retention of a topic before the config files made it stricter or ended the topic's compaction.
//!
//! The metadata cannot tell whether a topic was compacted or is newer than the change, and has no record of a change without
//! agreed settings.

use std::time::Duration;

use log::RetentionLimits;
use log::deletion_hold::DeletionKind;
use model::{AgreedTime, Timestamp, TopicId};

use super::{AGE, LAG, Rules, SIZE};
use crate::settings::TopicSettings;

const INFIX: &str = " files ";

/// A recent change of the config files that no command has confirmed, as it affects one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileChange {
    /// The retention without it.
    pub limits: RetentionLimits,
    /// Whether it has ended the compaction of the topic.
    pub has_ended_compaction: bool,
}

/// The rules of a topic before the changes of the files that this broker has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RulesBeforeFiles {
    rules: Rules,
    /// The cluster's time after the last change, once it is known. Unlike the broker's uptime, a restart does not reset it.
    since: Option<Timestamp>,
}

impl FileChange {
    /// Returns the change that the metadata and this broker's `own` observation show together.
    pub(super) fn of(settings: &TopicSettings, own: Option<&RulesBeforeFiles>) -> Option<Self> {
        let current = Rules::of(settings);
        let own = own.map_or(current, |it| it.unconfirmed(settings));
        let recorded = settings.before_files.as_ref().map_or(current, |it| Rules(it.deletion_limits()));
        let limits = current.laxest(own).laxest(recorded).retention();
        let has_ended_compaction = own.has_lost_compaction(settings);
        (limits != current.retention()).then_some(Self { limits, has_ended_compaction })
    }
}

impl Rules {
    /// Whether the config files may have made one of these rules stricter, rather than a command while the broker was down.
    pub(super) fn is_tightened_by_files(self, settings: &TopicSettings) -> bool {
        let (current, is_policy_from_files) = (Self::of(settings), !settings.is_policy_dynamic());
        let laxest = self.laxest(current);
        let mut stricter = (0..self.0.len()).filter(|&index| laxest.0[index] != current.0[index]);
        stricter.any(|index| {
            let kind = DeletionKind::ALL[index];
            let is_limit_from_files = !settings.is_limit_dynamic(kind);
            match self.0[index] {
                None if !kind.is_retention() || self.has_lost_compaction(settings) => is_policy_from_files,
                None if self.only_compacts() => is_policy_from_files || is_limit_from_files,
                _ => is_limit_from_files,
            }
        })
    }

    fn has_lost_compaction(self, settings: &TopicSettings) -> bool {
        self.0[LAG].is_some() && !settings.topic.cleanup.compact
    }

    /// Whether the policy may be `compact` alone, so that a limit of the topic has no effect.
    fn only_compacts(self) -> bool {
        self.0[LAG].is_some() && self.retention() == RetentionLimits::default()
    }

    /// Whether these retention limits keep all that the `other` ones do.
    fn keeps_as_much(self, other: Self) -> bool {
        self.laxest(other).retention() == self.retention()
    }
}

impl RulesBeforeFiles {
    /// Whether the files may have replaced the `previous` rules, and the metadata does not show all of that.
    pub fn is_needed(previous: Rules, settings: &TopicSettings, is_startup: bool) -> bool {
        if Rules::of(settings).keeps_as_much(previous) {
            return false;
        }
        match &settings.before_files {
            Some(recorded) => {
                previous.has_lost_compaction(settings)
                    && Rules(recorded.deletion_limits()).keeps_as_much(previous)
            }
            None => is_startup && settings.earlier.is_none(),
        }
    }

    /// Notes a change from `rules`, in addition to an `earlier` one.
    pub fn new(rules: Rules, earlier: Option<&Self>) -> Self {
        Self { rules: earlier.map_or(rules, |it| it.merged(rules)), since: None }
    }

    /// Returns the laxest retention of both, with compaction if either has it.
    fn merged(&self, other: Rules) -> Rules {
        let mut rules = self.rules.laxest(other);
        rules.0[LAG] = self.rules.0[LAG].or(other.0[LAG]);
        rules
    }

    /// Returns the earlier rules, except for those that a dynamic config has replaced.
    fn unconfirmed(&self, settings: &TopicSettings) -> Rules {
        let (mut rules, current) = (self.rules, Rules::of(settings));
        if rules.has_lost_compaction(settings) {
            return if settings.is_policy_dynamic() { current } else { rules };
        }
        if rules.only_compacts() && !settings.is_policy_dynamic() {
            return rules;
        }
        for (index, kind) in [(AGE, DeletionKind::Age), (SIZE, DeletionKind::Size)] {
            if settings.is_limit_dynamic(kind) {
                rules.0[index] = current.0[index];
            }
        }
        rules
    }

    /// Starts the period of the change if it is new. Returns whether it was.
    pub fn stamp(&mut self, time: AgreedTime) -> bool {
        let is_new = self.since.is_none() && time.is_known();
        if is_new {
            self.since = Some(time.stamp);
        }
        is_new
    }

    /// Whether the change is younger than `window`.
    pub fn is_recent(&self, window: Duration, time: AgreedTime) -> bool {
        let age = self.since.and_then(|since| u64::try_from(time.confirmed.get() - since.get()).ok());
        age.is_none_or(|age| Duration::from_millis(age) < window)
    }

    pub fn encode(&self, topic: TopicId) -> String {
        let since = self.since.map_or_else(|| "-".to_owned(), |it| it.get().to_string());
        format!("{topic}{INFIX}{} {since}\n", self.rules.encode())
    }

    pub fn decode(line: &str) -> Option<(TopicId, Self)> {
        let (id, text) = line.split_once(INFIX)?;
        let (rules, since) = text.split_once(' ')?;
        let since = since.parse().ok().filter(|it| *it > 0).map(Timestamp::new);
        Some((id.parse().ok()?, Self { rules: Rules::decode(rules)?, since }))
    }

    /// Combines the copies of two log directories.
    pub fn with_copy(self, other: &Self) -> Self {
        let since = self.since.zip(other.since).map(|(one, two)| one.max(two));
        Self { rules: self.merged(other.rules), since }
    }
}
