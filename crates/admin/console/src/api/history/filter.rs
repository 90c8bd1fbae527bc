//! The parameters that select changes, for events of the metadata log and for audited changes alike.

use diagnosis::history::{Event, ResourceKind};
use private_rpc::diagnosis::{AuditQuery, TimeRange};
use serde::Deserialize;

use super::audit::AuditedChange;
use crate::error::{ApiError, ApiResult};

/// The `kind` that selects the configs of all resources.
const CONFIG: &str = "config";
/// The limit of one query on one broker.
const AUDITED_MAX: i32 = 2_000;
/// Above the length at which the audit log truncates texts.
const TEXT_BYTES_MAX: usize = 1_024;

#[derive(Deserialize)]
pub(super) struct HistoryFilter {
    kind: Option<String>,
    name: Option<String>,
    topic: Option<String>,
    group: Option<String>,
    /// In lower case after validation.
    #[serde(default)]
    search: String,
    since: Option<i64>,
    until: Option<i64>,
    #[serde(default)]
    pub(super) routine: bool,
}

impl HistoryFilter {
    pub(super) fn validate(mut self) -> ApiResult<Self> {
        let kinds: Vec<&str> = ResourceKind::ALL.iter().map(|(_, name)| *name).chain([CONFIG]).collect();
        if let Some(kind) = self.kind.as_deref().filter(|kind| !kinds.contains(kind)) {
            return Err(ApiError::invalid(format!("invalid kind {kind}; use one of {}", kinds.join(", "))));
        }
        if self.since.zip(self.until).is_some_and(|(since, until)| since > until) {
            return Err(ApiError::invalid("invalid time range: its start is after its end; swap them"));
        }
        if self.search.len().max(self.exact_name().len()) > TEXT_BYTES_MAX {
            return Err(ApiError::invalid(
                "invalid filter: a name or search text is longer than 1,024 bytes",
            ));
        }
        self.search = self.search.trim().to_lowercase();
        Ok(self)
    }

    pub(super) fn has_text(&self) -> bool {
        !self.search.is_empty()
    }

    pub(super) fn has_text_in(&self, text: &str) -> bool {
        text.to_lowercase().contains(&self.search)
    }

    pub(super) fn has_text_in_event(&self, Event { change, cause, .. }: &Event) -> bool {
        !self.has_text()
            || self.has_text_in(&format!("{} {}", change.resource, change.summary()))
            || cause.as_ref().is_some_and(|cause| self.has_text_in(&cause.text))
    }

    /// Applies all parameters except the text.
    pub(super) fn selects_event(&self, event: &Event) -> bool {
        let resource = &event.change.resource;
        let is_topic = matches!(resource.kind, ResourceKind::Topic | ResourceKind::Partition);
        self.since.is_none_or(|since| event.time >= since)
            && self.until.is_none_or(|until| event.time <= until)
            && self.selects(resource.kind.name(), resource.is_config, &resource.name)
            && self.topic.as_ref().is_none_or(|topic| is_topic && *topic == resource.name)
    }

    /// Applies the parameters that the broker applied only approximately, or not at all.
    pub(super) fn selects_audited(&self, change: &AuditedChange) -> bool {
        let (kind, name) = (change.kind(), change.resource().1);
        // An offset change belongs to its topic too: `offset of Partition:orders-0 to 5`.
        let names_topic = |topic: &str| {
            change.entry.detail.split(' ').any(|word| match word.split_once(':') {
                Some(("Partition", partition)) => {
                    partition.rsplit_once('-').is_some_and(|(name, _)| name == topic)
                }
                named => named == Some(("Topic", topic)),
            })
        };
        self.selects(kind, change.entry.operation.ends_with("AlterConfigs"), name)
            && self
                .topic
                .as_deref()
                .is_none_or(|it| kind == "topic" && it == name || kind == "group" && names_topic(it))
    }

    /// Returns a query for `operations` between two times, narrowed by the parameters.
    pub(super) fn audit_query(&self, operations: &[&str], since: i64, until: i64) -> AuditQuery {
        let (since, until) = (since.max(self.since.unwrap_or(0)), until.min(self.until.unwrap_or(i64::MAX)));
        AuditQuery {
            ranges: vec![TimeRange { since, until }],
            operations: operations.iter().map(|it| (*it).to_owned()).collect(),
            resources: Vec::new(),
            name: self.exact_name().to_owned(),
            text: self.search.clone(),
            limit: AUDITED_MAX,
        }
    }

    fn selects(&self, kind: &str, is_config: bool, name: &str) -> bool {
        self.kind.as_deref().is_none_or(|it| it == kind || it == CONFIG && is_config)
            && self.name.as_deref().is_none_or(|it| it == name)
            && self.group.as_deref().is_none_or(|it| kind == "group" && it == name)
    }

    fn exact_name(&self) -> &str {
        self.name.as_deref().or(self.group.as_deref()).or(self.topic.as_deref()).unwrap_or_default()
    }
}
