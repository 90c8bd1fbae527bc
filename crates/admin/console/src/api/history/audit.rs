//! Searches the audit logs of all brokers, because each has only the requests that it received.

use std::collections::BTreeSet;
use std::time::Duration;

use client::history::search_audit_log;
use client::nodes::address_of;
use client::{ClusterClient, within};
use futures_util::future::join_all;
use private_rpc::diagnosis::{AuditEntry, AuditPage, AuditQuery};
use serde::Serialize;

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, Notice};

/// The wait for one search. A broker that exceeds it is left out of the rest of the request.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(2_500);

/// A change in one broker's audit log.
#[derive(Clone)]
pub(super) struct AuditedChange {
    pub(super) node_id: i32,
    pub(super) entry: AuditEntry,
}

/// The brokers whose audit logs were read, and the time that they reach back to.
#[derive(Default, Serialize)]
pub(super) struct AuditCoverage {
    read: Vec<i32>,
    disabled: Vec<i32>,
    unavailable: Vec<i32>,
    start_time: Option<i64>,
}

/// The state of one request's searches.
#[derive(Default)]
pub(super) struct AuditLogs {
    brokers: Vec<(i32, ClusterClient)>,
    coverage: AuditCoverage,
    problems: BTreeSet<String>,
    /// Whether the last search may have missed older changes.
    pub(super) has_reached_limit: bool,
}

impl AuditedChange {
    /// Returns the resource's type and name. A partition stands for its topic.
    pub(super) fn resource(&self) -> (&str, &str) {
        match self.entry.resource.split_once(':').unwrap_or_default() {
            ("Partition", name) => ("Topic", name.rsplit_once('-').map_or(name, |(topic, _)| topic)),
            resource => resource,
        }
    }

    /// Returns the resource type under the name that events of the metadata log have.
    pub(super) fn kind(&self) -> &'static str {
        match self.resource().0 {
            _ if self.entry.operation.ends_with("Acls") => "acl",
            "Topic" => "topic",
            "Group" => "group",
            "User" => "user",
            "Quota" => "quota",
            "Feature" => "feature",
            "DelegationToken" => "token",
            "ClientMetrics" => "client-metrics",
            "Controller" => "controller",
            "Cluster" => "partition",
            _ => "broker",
        }
    }
}

impl AuditLogs {
    pub(super) async fn open(caller: &Caller) -> ApiResult<Self> {
        let (mut client, mut logs) = (caller.client(), Self::default());
        for broker in client.registered_brokers().await? {
            match broker.is_fenced {
                true => logs.mark_unavailable(broker.broker_id.0, "it is down or fenced"),
                false => logs.brokers.push((broker.broker_id.0, client.for_node(address_of(&broker)))),
            }
        }
        Ok(logs)
    }

    /// Whether the last search covered every broker's audit log.
    pub(super) fn is_complete(&self) -> bool {
        self.problems.is_empty() && self.coverage.disabled.is_empty() && !self.has_reached_limit
    }

    pub(super) fn finish(mut self) -> (AuditCoverage, Vec<Notice>) {
        self.coverage.read = self.brokers.iter().map(|(id, _)| *id).collect();
        for ids in [&mut self.coverage.read, &mut self.coverage.disabled, &mut self.coverage.unavailable] {
            ids.sort_unstable();
        }
        let notices = self.problems.into_iter().map(|it| Notice::new("AUDIT_LOG_UNAVAILABLE", it));
        (self.coverage, notices.collect())
    }

    /// Returns the changes that the queries find on all brokers.
    pub(super) async fn search(&mut self, queries: &[AuditQuery]) -> Vec<AuditedChange> {
        let (mut brokers, mut found) = (std::mem::take(&mut self.brokers), Vec::new());
        let outcomes = join_all(brokers.iter_mut().map(|(_, client)| search_broker(client, queries))).await;
        self.has_reached_limit = false;
        for ((node_id, client), outcome) in brokers.into_iter().zip(outcomes) {
            match outcome {
                Err(error) => self.mark_unavailable(node_id, &error.message),
                Ok(pages) if pages.iter().any(|page| !page.is_enabled) => {
                    self.coverage.disabled.push(node_id)
                }
                Ok(pages) => {
                    self.brokers.push((node_id, client));
                    for page in pages {
                        self.note_extent(node_id, &page);
                        found.extend(page.entries.into_iter().map(|entry| AuditedChange { node_id, entry }));
                    }
                }
            }
        }
        found
    }

    fn note_extent(&mut self, node_id: i32, page: &AuditPage) {
        let known = |time: i64| Some(time).filter(|time| *time >= 0);
        self.coverage.start_time = self.coverage.start_time.into_iter().chain(known(page.start_time)).min();
        self.has_reached_limit |= page.stopped_at >= 0;
        self.problems.extend(
            page.problems.iter().map(|it| format!("The audit log of broker {node_id} is incomplete: {it}.")),
        );
    }

    fn mark_unavailable(&mut self, node_id: i32, cause: &str) {
        self.coverage.unavailable.push(node_id);
        self.problems.insert(format!(
            "The audit log of broker {node_id} is unavailable, so the changes that it received have no principal: {cause}."
        ));
    }
}

async fn search_broker(client: &mut ClusterClient, queries: &[AuditQuery]) -> ApiResult<Vec<AuditPage>> {
    let mut pages = Vec::new();
    for query in queries {
        let page = within(SEARCH_TIMEOUT, search_audit_log(client, query)).await?;
        pages.push(page.ok_or_else(|| ApiError::unavailable("it runs Kafka or an earlier release"))?);
    }
    Ok(pages)
}
