//! Resolves regular expression subscriptions on the coordinator (KIP-848).
//!
//! A pattern must match the whole topic name. An invalid pattern is reported to the client.
//!
//! Kafka resolves patterns in the background and returns the result with a later heartbeat. Here it is part
//! of the heartbeat's operation, which is safe because matching takes linear time and patterns have a bounded
//! size. A new member therefore gets its topics immediately, and each record directly precedes the epoch bump
//! that it causes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use regex::Regex;

use crate::groups::cluster::ClusterView;
use crate::groups::consumer::{LiveConsumerGroup, ResolvedRegex};
use crate::groups::error::GroupError;
use crate::groups::handlers::consumer::leave;
use crate::groups::operation::Operation;
use crate::groups::record::{ConsumerGroupRecord, GroupRecord};
use crate::pattern;

/// The minimum interval between refreshes caused by metadata changes, as in Kafka.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// Checks that a pattern compiles.
pub(crate) fn validate(pattern: &str) -> Result<(), GroupError> {
    let shown = || pattern.chars().take(200).collect();
    pattern::compile(pattern).map(drop).map_err(|cause| GroupError::InvalidRegex { pattern: shown(), cause })
}

/// Returns the topics that match `regex`.
fn matching_topics(cluster: &dyn ClusterView, regex: &Regex) -> BTreeSet<String> {
    cluster.topic_names().filter(|name| regex.is_match(name)).map(str::to_owned).collect()
}

/// Resolves new patterns, and all patterns if their results are stale. Returns whether any result changed.
pub(crate) fn refresh(op: &mut Operation<'_>, id: &Arc<str>, live: &mut LiveConsumerGroup) -> bool {
    leave::delete_unused_regexes(op, id);
    let group = op.consumer_group(id);
    if group.patterns().len() == 0 {
        return false;
    }
    let refresh_all = is_stale(op, live);
    let (version, now) = (op.cluster.version(), op.now);
    let mut resolved: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for pattern in group.patterns().filter(|pattern| refresh_all || group.resolved_regex(pattern).is_none()) {
        // A pattern that only RE2/J accepts, in a group migrated from Kafka, matches nothing.
        let topics = pattern::compile(pattern)
            .map_or_else(|_| BTreeSet::new(), |regex| matching_topics(op.cluster, &regex));
        resolved.insert(pattern.clone(), topics);
    }
    if refresh_all || live.regexes_resolved.is_none() {
        live.regexes_resolved = Some((version, now.clock));
    }
    let mut changed = false;
    for (pattern, topics) in resolved {
        let previous = group.resolved_regex(&pattern);
        if previous.is_some_and(|previous| previous.topics == topics) {
            continue;
        }
        changed |= previous.map_or(!topics.is_empty(), |_| true);
        let version = i64::try_from(version).unwrap_or(i64::MAX);
        let value = ResolvedRegex { topics, version, at: now.time }.to_value();
        op.write(GroupRecord::Consumer(id.clone(), ConsumerGroupRecord::Regex(pattern, Some(value))));
    }
    changed
}

fn is_stale(op: &Operation<'_>, live: &LiveConsumerGroup) -> bool {
    let Some((version, at)) = live.regexes_resolved else { return true };
    let has_elapsed = |interval: Duration| op.now.clock > at.after(interval);
    let interval = op.settings.consumer.regex_refresh_interval;
    (version != op.cluster.version() && has_elapsed(REFRESH_INTERVAL_MIN)) || has_elapsed(interval)
}
