//! Reports the state of a cluster in its status and in events.
//!
//! | Condition | True if |
//! |---|---|
//! | `Ready` | the cluster matches the spec, and all nodes and replicas are healthy |
//! | `Available` | the quorum has a leader and a broker responds |
//! | `Progressing` | the operator is changing the cluster, or waits to |
//! | `Warning` | a part of the spec has no effect or a node ran out of memory, but the cluster works |

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, MicroTime, ObjectMeta, Time};
use k8s_openapi::jiff::Timestamp;
use kube::core::DynamicObject;
use operator_plan::{Activity, MemberPhase, Observed, PodPhase, Reason};
use operator_resources::render::{self, RackState};
use operator_resources::{KastleStatus, NodeStatus, Rollout, names};
use record_schemas::metadata::MetadataVersion;
use serde_json::json;

use super::state::State;
use crate::error::Error;
use crate::objects::{EVENT, KASTLE, Objects, merge_patch, name_of, to_json};

pub(super) const READY: &str = "Ready";
pub(super) const PROGRESSING: &str = "Progressing";
pub(super) const WARNING: &str = "Warning";
const AVAILABLE: &str = "Available";
/// The API server's limit for the note of an event.
const NOTE_BYTES_MAX: usize = 1024;

/// The next status of a resource.
pub(super) struct Report {
    resource: ObjectMeta,
    previous: KastleStatus,
    next: KastleStatus,
}

impl Report {
    /// Starts from the current status, so that a failed reconciliation keeps the addresses.
    pub(super) fn new(resource: &DynamicObject) -> Self {
        let previous: KastleStatus =
            serde_json::from_value(resource.data["status"].clone()).unwrap_or_default();
        let next = KastleStatus { observed_generation: resource.metadata.generation, ..previous.clone() };
        Self { resource: resource.metadata.clone(), previous, next }
    }

    pub(super) fn set(&mut self, kind: &str, is_true: bool, reason: &str, message: &str) {
        let status = if is_true { "True" } else { "False" }.to_owned();
        let unchanged = self.previous.conditions.iter().find(|it| it.type_ == kind && it.status == status);
        let now = || Time(Timestamp::from_second(crate::now()).unwrap_or_default());
        let condition = Condition {
            last_transition_time: unchanged.map_or_else(now, |it| it.last_transition_time.clone()),
            observed_generation: self.resource.generation,
            type_: kind.to_owned(),
            status,
            reason: reason.to_owned(),
            message: message.to_owned(),
        };
        match self.next.conditions.iter_mut().find(|it| it.type_ == kind) {
            Some(existing) => *existing = condition,
            None => self.next.conditions.push(condition),
        }
        if kind == READY {
            self.next.phase = Some(reason.to_owned());
        }
    }

    /// Describes the nodes, their addresses and the cluster's availability.
    pub(super) fn describe(
        &mut self,
        state: &State,
        (cluster, nodes): (&render::Cluster<'_>, &[render::Node<'_>]),
        observed: &Observed,
    ) {
        let metadata = observed.cluster.as_ref().ok();
        let describe = |node: &render::Node<'_>| {
            let pod = observed.nodes.get(&node.id).and_then(|state| state.pod.as_ref());
            let was_voter = || self.previous.nodes.iter().any(|it| it.id == node.id.get() && it.voter);
            NodeStatus {
                id: node.id.get(),
                pool: node.pool.name.clone(),
                roles: node.pool.roles.clone(),
                ready: pod.is_some_and(|pod| pod.phase == PodPhase::Ready),
                up_to_date: pod.is_none_or(|pod| !pod.is_outdated),
                voter: metadata.map_or_else(was_voter, |it| it.quorum.voters.contains_key(&node.id)),
                rack: if let RackState::Known(rack) = &node.rack { rack.clone() } else { None },
            }
        };
        let described: Vec<NodeStatus> = nodes.iter().map(describe).collect();
        self.next.ready_nodes =
            Some(format!("{}/{}", described.iter().filter(|it| it.ready).count(), nodes.len()));
        self.next.nodes = described;
        self.next.cluster_id = Some(state.cluster_id.clone());
        self.next.image = Some(cluster.image.to_owned());
        self.next.listeners = render::listener_status(cluster, nodes);
        self.next.schema_registry_url = render::registry_url(cluster);
        if let Some(level) = metadata.map(|it| it.metadata_version) {
            let name = MetadataVersion::from_level(level).map(|version| version.name().to_owned());
            self.next.metadata_version = Some(name.unwrap_or_else(|| format!("level {level}")));
        }
        match &observed.cluster {
            Ok(it) => self.set(
                AVAILABLE,
                true,
                AVAILABLE,
                &format!("node {} is the active controller", it.quorum.leader),
            ),
            Err(cause) => self.set(AVAILABLE, false, "Unavailable", cause),
        }
    }

    /// Describes the plan's activity, or else the readiness of the listeners.
    pub(super) fn progress(&mut self, state: &State, activity: Option<&Activity>) {
        self.next.rollout = None;
        let Some(activity) = activity else {
            self.set(PROGRESSING, false, "Reconciled", "the cluster matches the spec");
            let brokers = state.membership.current().filter(|(_, member)| member.roles.is_broker()).count();
            let waiting = self
                .next
                .listeners
                .iter()
                .find(|it| it.bootstrap_servers.is_none() || it.brokers.len() < brokers);
            let waiting = waiting.map(|listener| format!("spec.listeners[{}]", listener.name));
            let has_registry = state.accepted.as_ref().is_some_and(|it| it.spec.schema_registry.is_some());
            let lacks_url = has_registry && self.next.schema_registry_url.is_none();
            return match waiting.or_else(|| lacks_url.then(|| "spec.schemaRegistry".to_owned())) {
                Some(field) => {
                    let message = format!(
                        "{field}: not all of its Services have an address yet; see their events, and check that the \
                         Kubernetes cluster supports their type"
                    );
                    self.set(READY, false, "WaitingForAddresses", &message);
                }
                None => self.set(READY, true, READY, "all nodes are ready and in sync"),
            };
        };
        // A change is in progress until the nodes that it has started are healthy.
        let change =
            self.previous.conditions.iter().find(|it| it.type_ == PROGRESSING && it.status == "True");
        let change = change.filter(|_| activity.reason == Reason::Degraded).map(|it| it.reason.clone());
        let is_idle = [Reason::Stopped, Reason::Degraded, Reason::VolumesLost, Reason::ScaleDownRefused];
        let is_progressing = change.is_some() || !is_idle.contains(&activity.reason);
        let reason = change.unwrap_or_else(|| format!("{:?}", activity.reason));
        self.set(READY, false, &reason, &activity.message);
        self.set(PROGRESSING, is_progressing, &reason, &activity.message);
        let is_leaving = |id: i32| {
            state.membership.current().any(|it| it.0.get() == id && it.1.phase != MemberPhase::Active)
        };
        let remaining = self.next.nodes.iter().filter(|node| !node.up_to_date || is_leaving(node.id)).count();
        self.next.rollout = is_progressing.then(|| Rollout {
            next_node: activity.node.map(|node| node.get()),
            remaining: remaining as i32,
            blocked_by: activity.step.is_none().then(|| activity.message.clone()),
        });
    }

    /// Writes the status if it has changed, and returns whether it has.
    pub(super) async fn publish(&mut self, objects: &Objects) -> Result<bool, Error> {
        if self.next == self.previous {
            return Ok(false);
        }
        let status = merge_patch(&to_json(&self.previous), to_json(&self.next));
        let patch = json!({"metadata": {"uid": self.resource.uid}, "status": status});
        objects.merge_status(KASTLE, name_of(&self.resource), patch).await?;
        let previous = std::mem::replace(&mut self.previous, self.next.clone());
        for condition in &self.next.conditions {
            let old = previous.conditions.iter().find(|old| old.type_ == condition.type_);
            let problems =
                ["InvalidSpec", "ChangeRefused", "ScaleDownRefused", "VolumesLost", "ReconcileFailed"];
            let is_warning = match condition.type_.as_str() {
                READY => problems.contains(&condition.reason.as_str()),
                WARNING if condition.status == "True" => true,
                _ => continue,
            };
            let is_news = is_warning || [READY, "Stopped"].contains(&condition.reason.as_str());
            if is_news && old.is_none_or(|old| old.message != condition.message) {
                event(objects, &self.resource, is_warning, &condition.reason, &condition.message).await;
            }
        }
        Ok(true)
    }
}

/// Logs a message, and adds it to the resource's events.
pub(super) async fn event(
    objects: &Objects,
    resource: &ObjectMeta,
    is_warning: bool,
    reason: &str,
    message: &str,
) {
    if is_warning {
        tracing::warn!(reason, "{message}");
    } else {
        tracing::info!(reason, "{message}");
    }
    let (name, now, kind) = (name_of(resource), Timestamp::now(), KASTLE.resource());
    let event =
        DynamicObject::new(&format!("{name}.{:x}", now.as_nanosecond()), &EVENT.resource()).data(json!({
            "type": if is_warning { "Warning" } else { "Normal" },
            "reason": reason,
            "action": "Reconcile",
            "note": &message[..message.floor_char_boundary(NOTE_BYTES_MAX)],
            "eventTime": MicroTime(now),
            "reportingController": "kastle.io/operator",
            "reportingInstance": names::MANAGER,
            "regarding": {
                "apiVersion": kind.api_version, "kind": kind.kind, "name": name,
                "namespace": resource.namespace, "uid": resource.uid,
            },
        }));
    if let Err(error) = objects.store(EVENT, &event).await {
        tracing::warn!("{error}");
    }
}
