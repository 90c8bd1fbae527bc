//! Finds the audited request that caused an event of the metadata log.
//!
//! The two logs share no id. A request is a candidate if it asked for exactly this change at about this time, and if
//! this is the first such change after the metadata offset that its broker had reached when it arrived.
//!
//! Invariant: an event gets a principal only if all its candidates have that principal, and one of them succeeded.

mod requests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use diagnosis::history::{Change, Event, ResourceKind};
use private_rpc::diagnosis::{AuditEntry, AuditQuery, TimeRange};

use super::audit::AuditedChange;

/// The longest time between a change and its audit line, which is written with the response.
pub(super) const RESPONSE_DELAY_MS: i64 = 30_000;
/// The tolerated difference between the clocks of a broker and the controller.
const CLOCK_SKEW_MS: i64 = 2_000;

/// Audited changes, with the events that they could have caused.
pub(super) struct Attribution {
    changes: BTreeMap<String, Vec<AuditedChange>>,
    /// The events that are easily confused with each other, in the order of the log.
    similar: BTreeMap<(ResourceKind, String), Vec<Arc<Event>>>,
    /// Whether the changes come from the audit logs of all brokers.
    is_complete: bool,
}

/// Returns the query for all candidates of `events`, unless no client can have caused them.
pub(super) fn query(events: &[&Event]) -> Option<AuditQuery> {
    let (mut operations, mut resources, mut times) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for event in events {
        if let Some(expected) = requests::expected(event) {
            operations.extend(expected.operations.iter().map(|it| (*it).to_owned()));
            // The audit log truncates longer names, so they never match.
            resources.extend(expected.resources.into_iter().filter(|it| it.len() <= 512));
            times.insert(event.time);
        }
    }
    let mut ranges: Vec<TimeRange> = Vec::new();
    for time in times {
        let (since, until) = (time - RESPONSE_DELAY_MS, time + RESPONSE_DELAY_MS);
        match ranges.last_mut().filter(|last| last.until >= since) {
            Some(last) => last.until = until,
            None => ranges.push(TimeRange { since, until }),
        }
    }
    (!resources.is_empty()).then(|| AuditQuery {
        ranges,
        operations: operations.into_iter().collect(),
        resources: resources.into_iter().collect(),
        limit: i32::MAX,
        ..AuditQuery::default()
    })
}

impl Attribution {
    pub(super) fn new(audited: Vec<AuditedChange>, events: &[Arc<Event>], is_complete: bool) -> Self {
        let mut found = Self { changes: BTreeMap::new(), similar: BTreeMap::new(), is_complete };
        let times = || audited.iter().map(|change| change.entry.time);
        if let (Some(first), Some(last)) = (times().min(), times().max()) {
            let range = first.saturating_sub(RESPONSE_DELAY_MS)..=last.saturating_add(RESPONSE_DELAY_MS);
            for event in events.iter().filter(|event| range.contains(&event.time)) {
                found.similar.entry(similarity(event)).or_default().push(event.clone());
            }
        }
        for change in audited {
            found.changes.entry(change.entry.resource.clone()).or_default().push(change);
        }
        found
    }

    /// Returns the request that caused `event`, if that is certain.
    pub(super) fn find(&self, event: &Event) -> Option<&AuditedChange> {
        let similar = self.similar.get(&similarity(event))?;
        let named =
            requests::expected(event)?.resources.into_iter().filter_map(|it| self.changes.get(&it)).flatten();
        let mut author: Option<&AuditedChange> = None;
        for change in named.filter(|change| may_have_caused(&change.entry, event)) {
            let entry = &change.entry;
            let mut effects = similar
                .iter()
                .filter(|other| subject(other) == subject(event) && may_have_caused(entry, other));
            let is_first = effects.next().is_some_and(|first| **first == *event);
            let has_offset = entry.first_offset >= 0;
            if has_offset && !is_first {
                continue;
            }
            // A broker with old metadata gives too low an offset. The true request of the first change then shows up
            // as a second candidate, but only if all audit logs were read.
            let is_certain = has_offset && self.is_complete || is_first && effects.next().is_none();
            if !is_certain || author.is_some_and(|other| other.entry.principal != entry.principal) {
                return None;
            }
            author = author.filter(|other| other.entry.is_done).or(Some(change));
        }
        author.filter(|change| change.entry.is_done)
    }
}

/// The audit log does not name tokens, so all of them are similar.
fn similarity(event: &Event) -> (ResourceKind, String) {
    let resource = &event.change.resource;
    (resource.kind, if resource.kind == ResourceKind::Token { String::new() } else { resource.name.clone() })
}

/// Returns the part of a resource that an event is about. One request can change several partitions or keys.
fn subject(event: &Event) -> (Option<i32>, Option<&str>) {
    let Change { resource, fields, .. } = &event.change;
    let has_keys = resource.is_config || matches!(resource.kind, ResourceKind::Quota | ResourceKind::User);
    (resource.partition, fields.first().filter(|_| has_keys).map(|field| &*field.name))
}

fn may_have_caused(entry: &AuditEntry, event: &Event) -> bool {
    // Other requests also succeed if they change nothing, and must not be taken for the cause of a later change.
    let always_changes = ["CreateTopics", "DeleteTopics", "CreatePartitions", "AlterUserScramCredentials"];
    let has_offset = entry.first_offset >= 0;
    let is_decisive = has_offset && always_changes.contains(&entry.operation.as_str());
    let earliest = if has_offset || !entry.is_done { -RESPONSE_DELAY_MS } else { -CLOCK_SKEW_MS };
    let latest = if is_decisive || !entry.is_done { RESPONSE_DELAY_MS } else { CLOCK_SKEW_MS };
    event.offset >= entry.first_offset
        && (earliest..=latest).contains(&event.time.saturating_sub(entry.time))
        && requests::asks_for(entry, event)
}
