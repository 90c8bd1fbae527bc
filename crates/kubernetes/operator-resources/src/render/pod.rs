//! The pod of a node, which meets the `restricted` pod security standard.
//!
//! `server.properties` is an annotation of the pod, so a container that restarts never reads a configuration that was
//! written for other volumes or another image. Values that change without a restart come from the node's ConfigMap.

use k8s_openapi::api::core::v1::{
    Affinity, Capabilities, ConfigMapEnvSource, ConfigMapVolumeSource, Container, ContainerPort,
    DownwardAPIVolumeFile, DownwardAPIVolumeSource, EnvFromSource, EnvVar, EnvVarSource, ExecAction,
    HTTPGetAction, HostAlias, LocalObjectReference, ObjectFieldSelector, PersistentVolumeClaimVolumeSource,
    PodAffinityTerm, PodAntiAffinity, PodSecurityContext, PodSpec, PodTemplateSpec, Probe,
    ResourceRequirements, SeccompProfile, SecretEnvSource, SecretKeySelector, SecretVolumeSource,
    SecurityContext, TopologySpreadConstraint, Volume, VolumeMount, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::addresses::open_listeners;
use super::hash::{config_hash, restart_request};
use super::inputs::{Cluster, Node};
use super::meta::{cluster_selector, matching, node_metadata, selector_with};
use super::properties::{
    HOST_IP_VARIABLE, HTTP_PASSWORD_VARIABLE, REMOTE_DIR, admin_properties, node_properties, to_text,
    volume_dir,
};
use super::tls::TLS_DIR;
use crate::cluster::LogLevel;
use crate::names;

/// The variables in the node's ConfigMap that the format command uses.
pub(super) const CLUSTER_ID_VARIABLE: &str = "CLUSTER_ID";
pub(super) const FORMAT_VOTERS_VARIABLE: &str = "FORMAT_VOTERS";
pub(super) const FORMAT_OPTIONS_VARIABLE: &str = "FORMAT_OPTIONS";

const CONFIG_DIR: &str = "/etc/kastle";
const SERVER_FILE: &str = "server.properties";
const ADMIN_FILE: &str = "admin.properties";
/// The image's user and group.
const USER: i64 = 65532;
/// Time for a broker to move its leaderships and flush its logs.
const SHUTDOWN_SECONDS: i64 = 120;
/// Time for a node to recover its logs after a crash. A restart would only start the recovery again.
const STARTUP_SECONDS: i32 = 24 * 3600;
const PROBE_TIMEOUT_SECONDS: i32 = 10;

pub(super) fn template(cluster: &Cluster<'_>, node: &Node<'_>) -> PodTemplateSpec {
    let (spec, given) = (cluster.spec(), &node.pool.pod_template);
    let (volumes, mounts) = volumes(cluster, node).into_iter().unzip();
    let shared = shared_container(cluster, node, mounts);
    let pull_secrets = spec.image_pull_secrets.iter().map(|name| LocalObjectReference { name: name.clone() });
    let pod = PodSpec {
        init_containers: Some(vec![format_container(shared.clone())]),
        containers: vec![node_container(cluster, node, shared)],
        volumes: Some(volumes),
        // Some networks do not route a pod's connections to its own Service.
        host_aliases: Some(vec![HostAlias {
            ip: "127.0.0.1".to_owned(),
            hostnames: Some(vec![cluster.host(node.id)]),
        }]),
        // A Service named `kafka` would set variables that the node reads as config keys.
        enable_service_links: Some(false),
        automount_service_account_token: Some(false),
        termination_grace_period_seconds: Some(SHUTDOWN_SECONDS),
        security_context: Some(given.security_context.clone().unwrap_or_else(default_user)),
        affinity: Some(given.affinity.clone().unwrap_or_else(|| default_affinity(cluster))),
        topology_spread_constraints: given
            .topology_spread_constraints
            .clone()
            .or_else(|| default_spread(cluster, node)),
        node_selector: Some(given.node_selector.clone()).filter(|it| !it.is_empty()),
        tolerations: Some(given.tolerations.clone()).filter(|it| !it.is_empty()),
        image_pull_secrets: Some(pull_secrets.collect::<Vec<_>>()).filter(|it| !it.is_empty()),
        priority_class_name: given.priority_class_name.clone(),
        service_account_name: given.service_account_name.clone(),
        ..PodSpec::default()
    };
    PodTemplateSpec { metadata: Some(pod_metadata(cluster, node)), spec: Some(pod) }
}

fn pod_metadata(cluster: &Cluster<'_>, node: &Node<'_>) -> ObjectMeta {
    let given = &node.pool.pod_template;
    let mut labels = given.labels.clone();
    labels.extend(node_metadata(cluster.kastle, "", node.id, node.pool).labels.unwrap_or_default());
    let mut annotations = given.annotations.clone();
    annotations.extend([
        (names::CONFIG_HASH_ANNOTATION.to_owned(), config_hash(cluster, node)),
        (file_annotation(SERVER_FILE), to_text(&node_properties(cluster, node))),
        (file_annotation(ADMIN_FILE), to_text(&admin_properties())),
        ("kubectl.kubernetes.io/default-container".to_owned(), names::CONTAINER.to_owned()),
    ]);
    annotations.extend(restart_request(cluster).map(|it| (names::RESTART_ANNOTATION.to_owned(), it.clone())));
    ObjectMeta { labels: Some(labels), annotations: Some(annotations), ..ObjectMeta::default() }
}

fn file_annotation(file: &str) -> String {
    format!("kastle.io/{file}")
}

/// Returns the settings that both containers have.
fn shared_container(cluster: &Cluster<'_>, node: &Node<'_>, mounts: Vec<VolumeMount>) -> Container {
    let tiered = cluster.spec().tiered_storage.as_ref().filter(|_| node.pool.is_broker());
    let credentials = tiered.and_then(|it| it.credentials_secret.clone()).map(|name| EnvFromSource {
        secret_ref: Some(SecretEnvSource { name, optional: None }),
        ..EnvFromSource::default()
    });
    let own = ConfigMapEnvSource { name: names::node(cluster.name(), node.id), optional: None };
    let own = EnvFromSource { config_map_ref: Some(own), ..EnvFromSource::default() };
    Container {
        image: Some(cluster.image.to_owned()),
        // With a tag that moves, a pull at each start would upgrade nodes at random.
        image_pull_policy: Some("IfNotPresent".to_owned()),
        env: Some(variables(cluster, node)),
        env_from: Some(credentials.into_iter().chain([own]).collect()),
        volume_mounts: Some(mounts),
        resources: Some(node.pool.resources.clone().unwrap_or_else(default_resources)),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        security_context: Some(SecurityContext {
            allow_privilege_escalation: Some(false),
            capabilities: Some(Capabilities { add: None, drop: Some(vec!["ALL".to_owned()]) }),
            read_only_root_filesystem: Some(true),
            run_as_non_root: Some(true),
            seccomp_profile: Some(SeccompProfile {
                type_: "RuntimeDefault".to_owned(),
                localhost_profile: None,
            }),
            ..SecurityContext::default()
        }),
        ..Container::default()
    }
}

/// Formats empty volumes, and fails on a volume of another cluster or node.
fn format_container(shared: Container) -> Container {
    let args = vec![
        "storage".to_owned(),
        "format".to_owned(),
        format!("--config={CONFIG_DIR}/{SERVER_FILE}"),
        format!("--cluster-id=$({CLUSTER_ID_VARIABLE})"),
        format!("$({FORMAT_VOTERS_VARIABLE})"),
        format!("$({FORMAT_OPTIONS_VARIABLE})"),
    ];
    Container { name: "format".to_owned(), args: Some(args), ..shared }
}

fn node_container(cluster: &Cluster<'_>, node: &Node<'_>, shared: Container) -> Container {
    let port = |name: String, number: u16| ContainerPort {
        name: Some(name),
        container_port: number.into(),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    };
    let mut ports = vec![port("metrics".to_owned(), names::HTTP_PORT)];
    ports
        .extend(node.pool.is_controller().then(|| port("tcp-controller".to_owned(), names::CONTROLLER_PORT)));
    ports.extend(node.pool.is_broker().then(|| port("tcp-replication".to_owned(), names::REPLICATION_PORT)));
    ports.extend(
        open_listeners(cluster, node).iter().map(|(it, _)| port(format!("tcp-{}", it.name), it.port)),
    );
    ports.extend(cluster.spec().registry_of(node.pool).map(|it| port(it.port_name().to_owned(), it.port)));
    let timed = |period, failures| Probe {
        period_seconds: Some(period),
        failure_threshold: Some(failures),
        timeout_seconds: Some(PROBE_TIMEOUT_SECONDS),
        ..Probe::default()
    };
    let livez = HTTPGetAction {
        path: Some("/livez".to_owned()),
        port: IntOrString::Int(names::HTTP_PORT.into()),
        ..HTTPGetAction::default()
    };
    // `/readyz` may need a password, and fails on every replica of a single offline partition.
    let health = ExecAction { command: Some(["kastle", "container", "health"].map(str::to_owned).to_vec()) };
    Container {
        name: names::CONTAINER.to_owned(),
        args: Some(vec!["container".to_owned(), "start".to_owned()]),
        ports: Some(ports),
        startup_probe: Some(Probe { http_get: Some(livez.clone()), ..timed(1, STARTUP_SECONDS) }),
        liveness_probe: Some(Probe { http_get: Some(livez), ..timed(10, 6) }),
        readiness_probe: Some(Probe { exec: Some(health), ..timed(5, 3) }),
        ..shared
    }
}

fn variables(cluster: &Cluster<'_>, node: &Node<'_>) -> Vec<EnvVar> {
    let monitoring = &cluster.spec().monitoring;
    let text = |name: &str, value: &str| EnvVar {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        value_from: None,
    };
    let from = |name: &str, source| EnvVar { name: name.to_owned(), value: None, value_from: Some(source) };
    // A filter replaces the image's own, which keeps libraries quiet.
    let filter = match monitoring.log_level {
        LogLevel::Debug => Some("error,kastle=debug"),
        LogLevel::Info => None,
        LogLevel::Warn => Some("error,kastle=warn"),
        LogLevel::Error => Some("error"),
    };
    let host_ip =
        EnvVarSource { field_ref: Some(field("status.hostIP".to_owned())), ..EnvVarSource::default() };
    let mut variables = vec![text("KASTLE_LOG_FORMAT", "json"), from(HOST_IP_VARIABLE, host_ip)];
    variables.extend(filter.map(|filter| text("KASTLE_LOG", filter)));
    if monitoring.authentication {
        let name = names::monitoring_secret(cluster.name());
        let key = SecretKeySelector { name, key: "password".to_owned(), optional: None };
        variables.push(from(
            HTTP_PASSWORD_VARIABLE,
            EnvVarSource { secret_key_ref: Some(key), ..EnvVarSource::default() },
        ));
    }
    let given = &node.pool.pod_template.env;
    variables.retain(|variable| given.iter().all(|other| other.name != variable.name));
    variables.extend(given.iter().cloned());
    variables
}

/// Returns each volume with its mount. None is an `emptyDir`, which would make `kubectl drain` refuse to evict the pod.
fn volumes(cluster: &Cluster<'_>, node: &Node<'_>) -> Vec<(Volume, VolumeMount)> {
    let name = cluster.name();
    let file = |file: &str| DownwardAPIVolumeFile {
        path: file.to_owned(),
        field_ref: Some(field(format!("metadata.annotations['{}']", file_annotation(file)))),
        ..DownwardAPIVolumeFile::default()
    };
    let files = DownwardAPIVolumeSource {
        items: Some(vec![file(SERVER_FILE), file(ADMIN_FILE)]),
        default_mode: None,
    };
    let mut volumes = vec![
        mounted("config", CONFIG_DIR, Volume { downward_api: Some(files), ..Volume::default() }),
        mounted("tls", TLS_DIR, secret(names::tls_secret(name, node.id))),
        // The pod waits for this ConfigMap until its rack is known. The kubelet retries a mount sooner than a variable.
        mounted("node", "/etc/kastle-node", config_map(names::node(name, node.id))),
    ];
    for volume in 0..node.pool.storage.volumes {
        let source = claim(names::volume_claim(name, node.id, volume));
        volumes.push(mounted(&format!("data-{volume}"), &volume_dir(volume), source));
    }
    let remote = cluster.spec().tiered_storage.as_ref().and_then(|tiered| tiered.claim_name.clone());
    if let Some(remote) = remote.filter(|_| node.pool.is_broker()) {
        let (volume, mount) = mounted("remote", REMOTE_DIR, claim(remote));
        volumes.push((volume, VolumeMount { sub_path: Some(name.to_owned()), ..mount }));
    }
    for (number, mount) in node.pool.pod_template.mounts.iter().enumerate() {
        let source = mount.secret.clone().map(secret).or_else(|| mount.config_map.clone().map(config_map));
        volumes.extend(source.map(|source| mounted(&format!("mount-{number}"), &mount.path, source)));
    }
    volumes
}

fn mounted(name: &str, path: &str, source: Volume) -> (Volume, VolumeMount) {
    let mount = VolumeMount { name: name.to_owned(), mount_path: path.to_owned(), ..VolumeMount::default() };
    (Volume { name: name.to_owned(), ..source }, mount)
}

fn secret(name: String) -> Volume {
    let source = SecretVolumeSource { secret_name: Some(name), ..SecretVolumeSource::default() };
    Volume { secret: Some(source), ..Volume::default() }
}

fn config_map(name: String) -> Volume {
    let source = ConfigMapVolumeSource { name, ..ConfigMapVolumeSource::default() };
    Volume { config_map: Some(source), ..Volume::default() }
}

fn claim(claim_name: String) -> Volume {
    let source = PersistentVolumeClaimVolumeSource { claim_name, read_only: None };
    Volume { persistent_volume_claim: Some(source), ..Volume::default() }
}

fn field(field_path: String) -> ObjectFieldSelector {
    ObjectFieldSelector { field_path, api_version: Some("v1".to_owned()) }
}

fn default_user() -> PodSecurityContext {
    PodSecurityContext {
        run_as_user: Some(USER),
        run_as_group: Some(USER),
        fs_group: Some(USER),
        // Otherwise the kubelet changes the owner of every segment at each start.
        fs_group_change_policy: Some("OnRootMismatch".to_owned()),
        ..PodSecurityContext::default()
    }
}

fn default_resources() -> ResourceRequirements {
    let requests =
        [("cpu", "100m"), ("memory", "256Mi")].map(|(name, it)| (name.to_owned(), Quantity(it.to_owned())));
    ResourceRequirements { requests: Some(requests.into()), ..ResourceRequirements::default() }
}

/// Only a preference, so that a cluster also runs on a single Kubernetes node.
fn default_affinity(cluster: &Cluster<'_>) -> Affinity {
    let pod_affinity_term = PodAffinityTerm {
        label_selector: Some(matching(cluster_selector(cluster.kastle))),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    let preferred = vec![WeightedPodAffinityTerm { pod_affinity_term, weight: 100 }];
    let apart = PodAntiAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(preferred),
        ..PodAntiAffinity::default()
    };
    Affinity { pod_anti_affinity: Some(apart), ..Affinity::default() }
}

fn default_spread(cluster: &Cluster<'_>, node: &Node<'_>) -> Option<Vec<TopologySpreadConstraint>> {
    let rack = &cluster.spec().rack;
    let spread = TopologySpreadConstraint {
        label_selector: Some(matching(selector_with(cluster.kastle, names::POOL_LABEL, &node.pool.name))),
        max_skew: 1,
        topology_key: rack.topology_key.clone(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        ..TopologySpreadConstraint::default()
    };
    rack.enabled.then(|| vec![spread])
}
