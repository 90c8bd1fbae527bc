//! Translates pods, claims and StatefulSets into the node states of the plan.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ContainerStatus, PersistentVolumeClaim, Pod, PodCondition};
use model::NodeId;
use operator_plan::{NodeState, PodPhase, PodState, VolumeState, Workload};
use operator_resources::{KastleSpec, Storage, names, storage};

use super::inventory::{Inventory, node_of};
use crate::objects::{label, name_of};

/// The time after which the cluster has noticed any change of a node: twice `replica.lag.time.max.ms`.
pub(super) const SETTLE_SECONDS: i64 = 60;
/// The time that a kubelet gets to expand a mounted file system.
const ONLINE_EXPANSION_SECONDS: i64 = 300;
/// The time for which the status reports that a container ran out of memory.
const OUT_OF_MEMORY_SECONDS: i64 = 3600;
const OUT_OF_MEMORY: &str = "it ran out of memory (OOMKilled); raise the memory in the pool's resources";
/// The end of a container's last output that a status quotes.
const OUTPUT_CHARACTERS_MAX: usize = 400;

/// Returns the state of each pod. None is outdated yet.
pub(super) fn pod_states(pods: &BTreeMap<NodeId, Pod>, now: i64) -> BTreeMap<NodeId, PodState> {
    let state = |pod: &Pod| {
        let (phase, mut problem) = health(pod, now);
        if !matches!(phase, PodPhase::Ready | PodPhase::Terminating) && ran_out_of_memory(pod, now) {
            problem = format!("{}; {OUT_OF_MEMORY}", problem.trim_end());
        }
        let uid = pod.metadata.uid.clone().unwrap_or_default();
        PodState { name: name_of(&pod.metadata).to_owned(), uid, phase, is_outdated: false, problem }
    };
    pods.iter().map(|(&node, pod)| (node, state(pod))).collect()
}

/// Combines the pods with the other objects of their nodes.
pub(super) fn states(
    inventory: &Inventory,
    spec: &KastleSpec,
    pods: BTreeMap<NodeId, PodState>,
) -> BTreeMap<NodeId, NodeState> {
    let mut states: BTreeMap<NodeId, NodeState> = BTreeMap::new();
    for (node, pod) in pods {
        states.entry(node).or_default().pod = Some(pod);
    }
    for (&node, set) in &inventory.stateful_sets {
        states.entry(node).or_default().workload =
            if set.is_running { Workload::Running } else { Workload::Stopped };
    }
    for claim in &inventory.claims {
        let pool = label(&claim.metadata, names::POOL_LABEL).and_then(|name| spec.pool(name));
        if let Some((node, name, state)) = volume(claim, pool.map(|pool| &pool.storage)) {
            states.entry(node).or_default().volumes.insert(name, state);
        }
    }
    states
}

/// Returns the node, the name and the state of a volume, compared with the desired storage.
pub(super) fn volume(
    claim: &PersistentVolumeClaim,
    desired: Option<&Storage>,
) -> Option<(NodeId, String, VolumeState)> {
    let node = node_of(&claim.metadata)?;
    let index = name_of(&claim.metadata).rsplit_once('-')?.1.parse().ok()?;
    let cluster = label(&claim.metadata, names::CLUSTER_LABEL)?;
    // A clone of a claim has its labels.
    if name_of(&claim.metadata) != names::volume_claim(cluster, node, index) {
        return None;
    }
    let needs_resize = desired.is_some_and(|desired| storage::needs_resize(claim, desired));
    let has_other_class = desired.is_some_and(|desired| storage::has_other_class(claim, desired));
    let state = match (storage::may_have_data(claim), needs_resize) {
        _ if claim.metadata.deletion_timestamp.is_some() => VolumeState::Deleting,
        (true, true) => VolumeState::Undersized,
        (true, false) => VolumeState::Bound,
        (false, _) if needs_resize || has_other_class => VolumeState::PendingOutdated,
        (false, _) => VolumeState::Pending,
    };
    Some((node, volume_name(index), state))
}

pub(super) fn volume_name(index: u32) -> String {
    format!("data-{index}")
}

/// Returns the name of the claim for a node's volume.
pub(super) fn claim_name(cluster: &str, node: NodeId, volume: &str) -> String {
    format!("{}-{volume}", names::node(cluster, node))
}

/// Whether a volume can be expanded only while it is not mounted, so that its pod must restart.
pub(super) fn blocks_expansion(inventory: &Inventory, pod: &Pod, now: i64) -> bool {
    let created = pod.metadata.creation_timestamp.as_ref().map_or(now, |time| time.0.as_second());
    let claims = inventory.claims.iter().filter(|claim| node_of(&claim.metadata) == node_of(&pod.metadata));
    let conditions = claims.filter_map(|claim| claim.status.as_ref()?.conditions.as_ref()).flatten();
    let pending = conditions.filter(|it| it.type_ == "FileSystemResizePending" && it.status == "True");
    let mut times = pending.filter_map(|it| it.last_transition_time.as_ref()).map(|time| time.0.as_second());
    times.any(|since| created < since && now - since >= ONLINE_EXPANSION_SECONDS)
}

/// Returns the time at which a pod last gained or lost its readiness.
pub(super) fn readiness_changed(pod: &Pod) -> Option<i64> {
    Some(condition(pod, "Ready")?.last_transition_time.as_ref()?.0.as_second())
}

/// Describes a node that was recently killed for lack of memory. It may be ready again within seconds.
pub(super) fn memory_warning(pod: &Pod, now: i64) -> Option<String> {
    ran_out_of_memory(pod, now)
        .then(|| format!("the pod {} was restarted: {OUT_OF_MEMORY}", name_of(&pod.metadata)))
}

fn ran_out_of_memory(pod: &Pod, now: i64) -> bool {
    let statuses = pod.status.iter().flat_map(|it| [&it.init_container_statuses, &it.container_statuses]);
    let states = statuses.flatten().flatten().flat_map(|it| [&it.state, &it.last_state]).flatten();
    let mut exits = states.filter_map(|state| state.terminated.as_ref());
    exits.any(|exit| {
        let is_recent =
            exit.finished_at.as_ref().is_none_or(|at| now - at.0.as_second() < OUT_OF_MEMORY_SECONDS);
        exit.reason.as_deref() == Some("OOMKilled") && is_recent
    })
}

fn health(pod: &Pod, now: i64) -> (PodPhase, String) {
    let host = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref());
    // The time of a deletion is the end of its grace period.
    if let Some(deadline) = &pod.metadata.deletion_timestamp {
        let problem = match host.filter(|_| now - deadline.0.as_second() >= SETTLE_SECONDS) {
            Some(host) => format!(
                "its deletion is overdue; if the Kubernetes node {host} is down and stays off, run `kubectl delete pod \
                 {} --force`",
                name_of(&pod.metadata)
            ),
            None => "it is stopping".to_owned(),
        };
        return (PodPhase::Terminating, problem);
    }
    let Some(host) = host else {
        let cause = condition(pod, "PodScheduled").and_then(|it| it.message.as_deref());
        return (PodPhase::Unscheduled, format!("it is not scheduled: {}", cause.unwrap_or("it is new")));
    };
    let status = pod.status.as_ref();
    let init = status.into_iter().flat_map(|status| status.init_container_statuses.iter().flatten());
    let mut own = status.into_iter().flat_map(|status| status.container_statuses.iter().flatten());
    let own = own.find(|container| container.name == names::CONTAINER);
    let Some(running) = own.and_then(|container| container.state.as_ref()?.running.as_ref()) else {
        // The kubelet describes an eviction, and a pod that it does not admit.
        let cause =
            status.and_then(|status| status.message.clone()).or_else(|| init.chain(own).find_map(obstacle));
        return (
            PodPhase::Down,
            cause.unwrap_or_else(|| "it is being created; if that lasts, see its events".to_owned()),
        );
    };
    if condition(pod, "Ready").is_some_and(|ready| ready.status == "True") {
        return (PodPhase::Ready, String::new());
    }
    let started = running.started_at.as_ref().map(|time| time.0.as_second());
    match started.max(readiness_changed(pod)) {
        Some(since) if now - since >= SETTLE_SECONDS => (
            PodPhase::Unready,
            format!("it fails its readiness probe; see its log, and check the Kubernetes node {host}"),
        ),
        _ => (PodPhase::Starting, "it is starting".to_owned()),
    }
}

/// Describes why a container does not run, unless that is normal for a new pod.
fn obstacle(container: &ContainerStatus) -> Option<String> {
    let state = container.state.as_ref().filter(|state| state.running.is_none())?;
    let last = || container.last_state.as_ref()?.terminated.as_ref();
    if let Some(exit) = state.terminated.as_ref().or_else(last) {
        let output = exit.message.as_deref().unwrap_or_default().trim().lines().last().unwrap_or_default();
        let output: String = output.chars().take(OUTPUT_CHARACTERS_MAX).collect();
        let (reason, output) = (exit.reason.as_deref().unwrap_or("Error"), model::escape_controls(&output));
        let name = &container.name;
        return (exit.exit_code != 0)
            .then(|| format!("{name} exited with status {} ({reason}) {output}", exit.exit_code));
    }
    let waiting = state.waiting.as_ref()?;
    let reason =
        waiting.reason.as_deref().filter(|it| !["PodInitializing", "ContainerCreating"].contains(it))?;
    Some(format!("{reason}: {}", waiting.message.as_deref().unwrap_or_default()))
}

fn condition<'a>(pod: &'a Pod, kind: &str) -> Option<&'a PodCondition> {
    pod.status.as_ref()?.conditions.as_ref()?.iter().find(|condition| condition.type_ == kind)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{NodeId, OUT_OF_MEMORY_SECONDS, Pod, memory_warning, pod_states};

    #[test]
    fn an_overdue_deletion_names_the_kubernetes_node() {
        let pod =
            json!({"metadata": {"deletionTimestamp": "1970-01-01T00:00:00Z"}, "spec": {"nodeName": "a"}});
        let pod: Pod = serde_json::from_value(pod).expect("a valid pod");
        assert_eq!(super::health(&pod, 10).1, "it is stopping");
        assert!(super::health(&pod, 100).1.contains("node a is down"));
    }

    #[test]
    fn a_lack_of_memory_is_reported_after_the_container_has_restarted() {
        let killed = json!({"reason": "OOMKilled", "exitCode": 137, "finishedAt": "1970-01-01T00:00:00Z"});
        let container =
            json!({"name": "kastle", "state": {"running": {}}, "lastState": {"terminated": killed}});
        let pod =
            json!({"metadata": {}, "spec": {"nodeName": "a"}, "status": {"containerStatuses": [container]}});
        let pod: Pod = serde_json::from_value(pod).expect("a valid pod");
        assert!(memory_warning(&pod, 10).is_some() && memory_warning(&pod, OUT_OF_MEMORY_SECONDS).is_none());
        let problem = &pod_states(&[(NodeId::new(0), pod)].into(), 10)[&NodeId::new(0)].problem;
        assert!(problem.starts_with("it is starting; it ran out of memory"), "{problem}");
    }
}
