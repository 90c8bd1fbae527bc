//! Infers from a broker's logs which of Kastle's deletion rules Kafka applied too.
//!
//! A config in the metadata is the same for both. One from the file may have been overridden, so it needs a log that
//! Kafka evidently trimmed or compacted by it. A single log with overdue records outweighs all such logs.

use std::collections::BTreeSet;

use config::TopicConfig;
use log::deletion_hold::{DeletionKind, DeletionRule};
use model::Offset;

use super::segments::{LogFiles, SegmentSpan, total_bytes};

/// The cleaner must have reached records this close to the compaction lag. A log is compacted only after a roll.
const LAG_TOLERANCE_MS: u64 = 3_600_000;

/// A statement about Kafka's behavior.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Hypothesis<'a> {
    /// Its default limit was Kastle's.
    DefaultLimit(DeletionKind),
    /// Its default policy included `delete`, or else `compact`.
    DefaultPolicy { is_retention: bool },
    /// Its cleaner ran.
    Cleaner,
    /// It made such deletions in this topic.
    Topic(&'a str, DeletionKind),
}

/// The observations from all logs of one broker.
#[derive(Default)]
pub struct Evidence<'a> {
    supported: BTreeSet<Hypothesis<'a>>,
    refuted: BTreeSet<Hypothesis<'a>>,
}

impl<'a> Evidence<'a> {
    /// Compares a log with a rule. Returns the end of the records that had been due for `grace_ms` when Kafka stopped.
    pub fn observe(
        &mut self,
        topic: &'a str,
        log: &LogFiles<'_>,
        rule: &DeletionRule,
        config: &TopicConfig,
        grace_ms: i64,
    ) -> Option<Offset> {
        let (kind, is_retention) = (rule.kind, rule.kind.is_retention());
        let limit = (!rule.is_limit_dynamic).then_some(Hypothesis::DefaultLimit(kind));
        let policy = (!rule.is_policy_dynamic).then_some(Hypothesis::DefaultPolicy { is_retention });
        let cleaner = (!is_retention).then_some(Hypothesis::Cleaner);
        let ran = [Some(Hypothesis::Topic(topic, kind)), policy, cleaner].into_iter().flatten();
        let (mut segments, earlier_ms) = (log.segments(), log.ran_until_ms.saturating_sub(grace_ms));
        if kind != DeletionKind::Age {
            segments
                .truncate(segments.iter().take_while(|it| !log.is_modified_after(it, earlier_ms)).count());
        }
        if let Some(last) = log.due(segments, rule, config, earlier_ms).last() {
            self.refuted.extend(ran.chain(limit));
            return Some(last.end);
        }
        if policy.is_some() && !config.cleanup.compact && log.cleaned > Offset::ZERO {
            // Kafka compacted it, so its default policy was another one.
            self.refuted.extend(ran);
        } else if (if is_retention { log.start } else { log.cleaned }) > Offset::ZERO {
            // DeleteRecords also needs the policy `delete`.
            self.supported.extend(ran.chain(limit.filter(|_| is_at_limit(log, rule, config))));
        }
        None
    }

    /// Whether Kafka applied `rule` to `topic`, or would have applied it to any topic.
    pub fn confirms(&self, topic: Option<&'a str>, rule: &DeletionRule) -> bool {
        let is_true =
            |hypothesis| self.supported.contains(&hypothesis) && !self.refuted.contains(&hypothesis);
        let (own, is_retention) =
            (topic.map(|topic| Hypothesis::Topic(topic, rule.kind)), rule.kind.is_retention());
        own.is_none_or(|own| !self.refuted.contains(&own))
            && (rule.is_limit_dynamic || is_true(Hypothesis::DefaultLimit(rule.kind)))
            && (rule.is_policy_dynamic
                || own.is_some_and(is_true)
                || is_true(Hypothesis::DefaultPolicy { is_retention }))
            && (rule.kind != DeletionKind::Compaction || is_true(Hypothesis::Cleaner))
    }
}

/// Whether a log that has lost records looks as this rule, and no other cause, leaves it.
fn is_at_limit(log: &LogFiles<'_>, rule: &DeletionRule, config: &TopicConfig) -> bool {
    let segments = log.segments();
    let before = |age_ms: u64| log.ran_until_ms.saturating_sub_unsigned(age_ms);
    // Unlike DeleteRecords, retention removes whole segments.
    let first = segments.first().filter(|first| first.base == log.start);
    let is_full = config.retention_bytes.is_some_and(|limit| total_bytes(&segments) >= limit);
    let is_reached = match rule.kind {
        // The first record follows one that expired, so it is almost as old.
        DeletionKind::Age => {
            let oldest_ms = first.and_then(|first| log.first_timestamp_ms(first));
            !is_full && oldest_ms.is_some_and(|oldest_ms| oldest_ms <= before(rule.limit / 10 * 9))
        }
        DeletionKind::Size => first.is_some() && is_full,
        DeletionKind::Compaction => {
            let is_recent =
                |it: &SegmentSpan| log.has_newer(it, before(rule.limit.saturating_add(LAG_TOLERANCE_MS)));
            segments.iter().rfind(|it| it.end <= log.cleaned).is_some_and(is_recent)
        }
        // A removed tombstone leaves no trace.
        DeletionKind::Tombstones => false,
    };
    is_reached && log.due(segments, rule, config, log.ran_until_ms).is_empty()
}
