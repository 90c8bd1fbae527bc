//! The facts about a node that Kafka's APIs do not report.

use std::sync::OnceLock;

use auth::{Operation, RequestContext, Resource};
use config::Layers;
use metadata::{ConfigResource, Endpoint, Image};
use model::NodeId;
use private_rpc::diagnosis::{
    AdvertisedEndpoint, ConsoleFacts, DamagedPartition, DegradedBroker, DirectorySpace, ListenerCertificate,
    NodeFacts, QuorumFacts, RestartCheck, SettingDifference,
};
use private_rpc::operations::{CheckRestart, DescribeNode, Done, Identify, OperationResult};

use super::{NodeCall, NodeHandler, mirrors, registry};
use crate::context::NodeContext;
use crate::restart_risk;

/// Parts of the startup warnings that point to a mistake. The others are about keys that a node may ignore.
const MISTAKES: [&str; 3] = [": unknown key", ": the quotes are part of the value", ": a placeholder in "];
/// Limits a warning, which quotes a key of any length.
const WARNING_CHARS_MAX: usize = 1_000;

static RELEASE: OnceLock<&'static str> = OnceLock::new();

/// Sets the release that the nodes of this process report. Only the binary knows its commit.
pub fn set_release(release: &'static str) {
    RELEASE.get_or_init(|| release);
}

/// Returns the release of this process.
pub fn release() -> &'static str {
    RELEASE.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}

impl NodeHandler for Identify {
    async fn handle(self, _: NodeCall) -> OperationResult<Done> {
        Ok(Done {})
    }
}

impl NodeHandler for DescribeNode {
    async fn handle(self, call: NodeCall) -> OperationResult<NodeFacts> {
        let registry = Box::pin(registry::facts(&call.context, &call.ctx)).await;
        let mirror_problems = mirrors::problems(&call.context, &call.ctx);
        call.blocking(|context, ctx| Ok(NodeFacts { registry, mirror_problems, ..collect(context, ctx) }))
            .await
    }
}

impl NodeHandler for CheckRestart {
    async fn handle(self, call: NodeCall) -> OperationResult<RestartCheck> {
        let is_visible = |name: &str| call.ctx.authorize_silently(Operation::Describe, Resource::topic(name));
        let risk = Box::pin(restart_risk::check(&call.context, is_visible)).await;
        Ok(RestartCheck { risk: risk.unwrap_or_default() })
    }
}

/// Collects the facts. Blocks on the file system.
fn collect(context: &NodeContext, ctx: &RequestContext) -> NodeFacts {
    let (versioned, config) = (context.published.get(), &context.config);
    let number = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    let listeners = context.diagnosis.listeners.get().map(|inspect| inspect()).unwrap_or_default();
    let certificates = listeners.certificate_expiries.into_iter().map(|(listener, seconds)| {
        ListenerCertificate { listener, expires_at: seconds.saturating_mul(1_000) }
    });
    let warnings = config.warnings.iter().filter(|it| MISTAKES.iter().any(|part| it.contains(part)));
    let location_warning = context.broker.as_ref().and_then(|broker| broker.data.location_warning());
    let warnings = warnings.chain(&location_warning);
    let is_hidden = |name: &str| !ctx.authorize_silently(Operation::Describe, Resource::topic(name));
    let hidden_topics = versioned.image.topics().filter(|topic| is_hidden(topic.name.as_str())).count();
    NodeFacts {
        release: release().to_owned(),
        open_files_max: number(disk::descriptors::soft_limit()),
        connections: number(listeners.connections),
        connections_max: number(disk::descriptors::connections_max()),
        directories: directories(context, &versioned.image),
        certificates: certificates.collect(),
        config_warnings: warnings.map(|it| it.chars().take(WARNING_CHARS_MAX).collect()).collect(),
        is_open_by_default: config.security.authorizer.as_ref().is_some_and(|it| it.is_open_by_default),
        hidden_topics: i32::try_from(hidden_topics).unwrap_or(i32::MAX),
        endpoints: endpoints(context, &versioned.image),
        records: Some(super::records::collect(context, &versioned.image)),
        degraded_brokers: degraded_brokers(context, &versioned.image),
        quorum: quorum(context),
        console: Some(ConsoleFacts {
            open_keys: context.diagnosis.open_console_keys.get().cloned().unwrap_or_default(),
            requires_authentication: config.requires_authentication(),
        }),
        registry: None,
        mirror_problems: Vec::new(),
        configured_keys: configured_keys(context, &versioned.image),
        differing_settings: differing_settings(context),
        controller_settings: controller_settings(context, &versioned.image),
        metadata_damage: context.controller.get().and_then(|it| it.quorum.damage()).into_iter().collect(),
        damaged_metadata_copies: damaged_metadata_copies(context),
        damaged_partitions: damaged_partitions(context, &versioned.image),
    }
}

/// Lists all of them, because the operator's restarts depend on each. The size of a heartbeat limits their number.
fn damaged_partitions(context: &NodeContext, image: &Image) -> Vec<DamagedPartition> {
    if !context.broker.as_ref().is_some_and(|it| it.data.controller_stores_damage()) {
        return Vec::new();
    }
    let all = image.damaged_partitions().filter_map(|(topic, index)| {
        Some(DamagedPartition {
            topic: image.topic_by_id(topic)?.name.to_string(),
            partition: index.get(),
            brokers: image.partition(topic, index)?.damaged_replicas().iter().map(|id| id.get()).collect(),
        })
    });
    all.collect()
}

fn damaged_metadata_copies(context: &NodeContext) -> Vec<String> {
    // The listing may hang too.
    if context.metadata_disk_hang().is_some()
        || context.broker.as_ref().is_some_and(|it| it.data.has_hung_dir())
    {
        return Vec::new();
    }
    let copies = quorum::damaged_copies(context.diagnosis.disk.as_ref(), &context.config.metadata_log_dir);
    copies.unwrap_or_default().iter().map(|path| path.display().to_string()).collect()
}

fn differing_settings(context: &NodeContext) -> Vec<SettingDifference> {
    let all = context.broker.iter().flat_map(|broker| broker.data.differing_settings());
    all.map(|it| SettingDifference { key: it.key.to_owned(), own: it.own, agreed: it.agreed }).collect()
}

/// Reports the values that `doctor` compares, because it cannot send DescribeConfigs to a dedicated controller.
fn controller_settings(context: &NodeContext, image: &Image) -> Vec<String> {
    let layers = Layers::new(None, image.configs(&ConfigResource::all_brokers()), &context.config.file);
    let settings = config::uniform::settings().filter(|it| it.roles().is_controller());
    settings.map(|it| format!("{}={}", it.key, it.value(&layers))).collect()
}

fn configured_keys(context: &NodeContext, image: &Image) -> Vec<String> {
    let resources = [ConfigResource::broker(context.node), ConfigResource::all_brokers()];
    let dynamic: Vec<_> = resources.iter().filter_map(|resource| image.configs(resource)).collect();
    context.config.configured_keys(&dynamic).into_iter().map(str::to_owned).collect()
}

/// Lists this broker or controller by its own state, and the other brokers by the metadata.
fn degraded_brokers(context: &NodeContext, image: &Image) -> Vec<DegradedBroker> {
    let own = context.broker.as_ref().and_then(|broker| broker.data.degraded_reason());
    let own = context.metadata_disk_hang().or(own);
    let others = image.brokers().filter(|it| it.id != context.node && it.is_degraded());
    let all =
        others.map(|it| (it.id, it.degraded_reason.clone())).chain(own.map(|reason| (context.node, reason)));
    all.map(|(id, reason)| DegradedBroker { broker_id: id.get(), reason }).collect()
}

fn quorum(context: &NodeContext) -> Option<QuorumFacts> {
    let status = context.metadata.get()?.borrow().clone();
    Some(QuorumFacts {
        leader_id: status.leader.map_or(-1, NodeId::get),
        metadata_end: status.high_watermark.get(),
        is_static: !status.has_dynamic_voters,
    })
}

/// Lists the addresses of all registered nodes.
pub(super) fn endpoints(context: &NodeContext, image: &Image) -> Vec<AdvertisedEndpoint> {
    let config = &context.config;
    let describe = |node: NodeId, endpoint: &Endpoint, is_controller: bool| AdvertisedEndpoint {
        node_id: node.get(),
        listener: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
        is_controller,
        is_internal: match is_controller {
            true => config.controller_listener_names.first() == Some(&endpoint.name),
            false => config.inter_broker_listener == endpoint.name,
        },
    };
    let mut all = Vec::new();
    for broker in image.brokers() {
        all.extend(broker.listeners.iter().map(|endpoint| describe(broker.id, endpoint, false)));
    }
    for controller in image.controllers() {
        all.extend(controller.listeners.iter().map(|endpoint| describe(controller.id, endpoint, true)));
    }
    all
}

fn directories(context: &NodeContext, image: &Image) -> Vec<DirectorySpace> {
    // The measurement may hang too.
    if context.metadata_disk_hang().is_some() {
        return Vec::new();
    }
    let (config, disk) = (&context.config, &context.diagnosis.disk);
    let (own, shared) = (ConfigResource::broker(context.node), ConfigResource::all_brokers());
    let layers = Layers::new(image.configs(&own), image.configs(&shared), &config.file);
    let reserve = layers.number("log.dir.reserve.bytes").unwrap_or(-1);
    let size =
        |bytes: std::io::Result<u64>| bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
    let describe = |dir: std::path::PathBuf| {
        let total_bytes = size(disk.total_bytes(&dir));
        let has_partitions = context.broker.is_some() && config.log_dirs.contains(&dir);
        DirectorySpace {
            path: dir.to_string_lossy().into_owned(),
            total_bytes,
            free_bytes: size(disk.free_bytes(&dir)),
            reserve_bytes: if has_partitions { data_plane::reserve_bytes(reserve, total_bytes) } else { 0 },
        }
    };
    config.all_dirs().into_iter().map(describe).collect()
}
