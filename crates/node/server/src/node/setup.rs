//! Builds a node's listeners and component settings from its configuration.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::ListenerSpec;
use auth::delegation::TokenSecret;
use cluster_link::AdvertisedListener;
use config::{Listener, NodeConfig};
use controller::batches::BatchSize;
use controller::{ControllerSettings, DelegationSettings};
use model::{ClusterId, Uuid};
use net::Network;
use node_setup::resources::{self, ListenerResources};
use quorum::{Endpoint, MetadataRetention, QuorumTuning, Voter, Voters};
use wire::api::ListenerKind;

use crate::node::StartError;
use crate::server::{BoundListener, ListenerSecurity, SaslSettings, ServerLimits};

/// The minimum number of batches retained behind a snapshot, so that a briefly unavailable voter does not
/// need the snapshot.
const BATCHES_BEHIND_MIN: u64 = 20;

/// Returns the server's limits.
pub(super) fn limits(config: &NodeConfig) -> ServerLimits {
    let network = &config.network;
    ServerLimits {
        request_bytes_max: usize::try_from(network.request_bytes_max).unwrap_or(usize::MAX),
        // One year stands for "never", so that the idle timer always has a deadline.
        idle_max: network.idle_max.unwrap_or(Duration::from_secs(365 * 24 * 3600)),
        ..ServerLimits::default()
    }
}

/// Returns whether a listener is a controller or a broker listener.
pub(super) fn listener_kind(config: &NodeConfig, listener: &Listener) -> ListenerKind {
    match config.controller_listener_names.contains(&listener.name) {
        true => ListenerKind::Controller,
        false => ListenerKind::Broker,
    }
}

/// Binds every listener.
pub(super) async fn bind(
    config: &NodeConfig,
    network: &Arc<dyn Network>,
) -> Result<Vec<BoundListener>, StartError> {
    let mut bound = Vec::new();
    for listener in &config.listeners {
        bound.push(open(config, network, listener).await?);
    }
    Ok(bound)
}

/// Binds a listener.
pub(super) async fn open(
    config: &NodeConfig,
    network: &Arc<dyn Network>,
    listener: &Listener,
) -> Result<BoundListener, StartError> {
    let ListenerResources { tls, sasl, tokens, kerberos } =
        resources::open_listener(config, network, listener)?;
    let sasl = sasl.map(|sasl| Arc::new(SaslSettings::new(sasl)));
    let security = ListenerSecurity { tls: tls.map(Arc::new), sasl, tokens, kerberos };
    if let Some(tokens) = &security.tokens {
        tokens.first_fetch().await;
    }
    let (kind, address) = (listener_kind(config, listener), listener.address());
    let spec = ListenerSpec { name: listener.name.clone(), kind, address: address.clone() };
    match BoundListener::bind(network.as_ref(), spec, security).await {
        Ok(bound) => Ok(bound),
        Err(source) => Err(resources::bind_error(network.as_ref(), listener, address, source).await.into()),
    }
}

/// Returns the advertised endpoints, with port 0 replaced by the bound port.
pub(super) fn advertised(
    listeners: &[Listener],
    addresses: &[(String, SocketAddr)],
) -> Vec<AdvertisedListener> {
    let resolved = listeners.iter().map(|listener| {
        let bound = addresses.iter().find(|(name, _)| *name == listener.name);
        let bound_port = bound.map_or(listener.port, |(_, address)| address.port());
        AdvertisedListener {
            listener: listener.name.clone(),
            host: listener.host.clone(),
            port: if listener.port == 0 { bound_port } else { listener.port },
            security_protocol: listener.protocol as i16,
        }
    });
    resolved.collect()
}

/// Returns `controller.quorum.voters`, with their addresses on the controller listener.
pub(super) fn voters(config: &NodeConfig) -> Voters {
    let listener = controller_listener(config);
    let voter = |voter: &config::QuorumVoter| {
        let endpoint = Endpoint { listener: listener.clone(), host: voter.host.clone(), port: voter.port };
        (voter.id, Voter { directory: Uuid::ZERO, endpoints: vec![endpoint] })
    };
    Voters(config.quorum.voters.iter().map(voter).collect())
}

/// Returns the name of the listener used for connections to controllers.
pub(super) fn controller_listener(config: &NodeConfig) -> String {
    config.controller_listener_names.first().cloned().unwrap_or_default()
}

/// Returns the quorum's configured timeouts and sizes.
pub(super) fn quorum_tuning(config: &NodeConfig) -> QuorumTuning {
    // Retain a tenth of the bytes between snapshots behind each snapshot, assuming 1 KiB per batch.
    let default = QuorumTuning::default();
    let tenth = config.quorum.bytes_between_snapshots / (10 << 10);
    QuorumTuning {
        batches_behind_snapshot: tenth.clamp(BATCHES_BEHIND_MIN, default.batches_behind_snapshot),
        election_timeout: config.quorum.election_timeout,
        fetch_timeout: config.quorum.fetch_timeout,
        bytes_between_snapshots: config.quorum.bytes_between_snapshots,
        snapshot_interval: config.quorum.snapshot_interval_max,
        retention: MetadataRetention { bytes: config.quorum.retention_bytes, age: config.quorum.retention },
        retry_backoff: config.quorum.retry_backoff,
        fetch_bytes: config.quorum.fetch_bytes_max,
        fetch_snapshot_bytes: config.quorum.fetch_snapshot_bytes_max,
        segment_bytes: u64::from(config.quorum.segment_bytes),
        ..default
    }
}

/// Returns the supported level range of each feature.
pub(super) fn features() -> BTreeMap<String, (i16, i16)> {
    let supported = controller::settings::supported_features().into_iter();
    supported.map(|(name, levels)| (name, (levels.min, levels.max))).collect()
}

/// Returns the secret from which delegation token HMACs are derived, if tokens are enabled.
pub(super) fn token_secret(config: &NodeConfig) -> Option<TokenSecret> {
    config.security.delegation.as_ref().map(|tokens| TokenSecret::new(tokens.secret.reveal()))
}

/// Returns the settings that the controller's decisions read.
pub(super) fn settings(
    config: &NodeConfig,
    cluster: &ClusterId,
    secret: Option<TokenSecret>,
) -> ControllerSettings {
    let delegation = config.security.delegation.as_ref().zip(secret).map(|(tokens, secret)| {
        DelegationSettings { secret, lifetime_max: tokens.lifetime_max, renewal_max: tokens.renewal_max }
    });
    let configured = config.quorum.batch_bytes_max.and_then(|bytes| usize::try_from(bytes).ok());
    let bytes = configured.unwrap_or(usize::MAX).min(BatchSize::LIMIT.bytes);
    ControllerSettings {
        batch_limit: BatchSize { bytes, ..BatchSize::LIMIT },
        delegation,
        node: config.node_id,
        cluster_id: cluster.to_string(),
        session_timeout: config.session.heartbeat_timeout,
        num_partitions: i32::try_from(config.topics.partitions).unwrap_or(i32::MAX),
        default_replication_factor: i16::try_from(config.topics.replication_factor).unwrap_or(i16::MAX),
        may_delete_topics: config.topics.may_delete,
        static_configs: config.file.clone(),
        ..ControllerSettings::default()
    }
}

/// Generates a random id.
pub(super) fn generate_id(rng: &mut fastrand::Rng) -> Uuid {
    loop {
        if let Some(id) = Uuid::from_random(rng.u128(..).to_be_bytes()) {
            return id;
        }
    }
}
