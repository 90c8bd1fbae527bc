//! Buffers the metrics that clients push (KIP-714) until the exporter sends them to a collector.
//!
//! The `client-metrics` crate decides what each client pushes; this module supplies it with metadata and the
//! time. Each push is decompressed within `telemetry.max.bytes`, and the buffer holds at most 16 MiB. A
//! client never waits for the collector: a push that does not fit is dropped and counted.

use std::collections::VecDeque;
use std::sync::{Arc, PoisonError};

use auth::RequestContext;
use bytes::Bytes;
use client_metrics::{ClientMetricsRegistry, ClientSubscription, PushInfo, TelemetryClient, TelemetryError};
use cluster_link::PublishedMetadata;
use config::{ClientAttribute, ClientMetricsConfig, NodeConfig};
use locks::{Mutex, MutexGuard};
use metadata::{Image, MetadataDelta, ResourceKind};
use metrics::Counter;
use model::{ErrorCode, Uuid};
use net::Clock;

/// The size limit of the buffer. A single larger push is accepted if the buffer is empty.
const BUFFER_BYTES_MAX: usize = 16 << 20;

/// The metrics of one push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushedMetrics {
    /// The labels that identify the client, as defined by KIP-714.
    pub labels: Vec<(&'static str, String)>,
    /// OpenTelemetry `MetricsData`, as encoded by the client.
    pub encoded: Vec<u8>,
}

/// Statistics of client metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientMetricsStats {
    /// The number of recently active clients.
    pub clients: usize,
    /// The number of pushes dropped because the buffer was full.
    pub dropped: u64,
}

/// Tracks the clients that push metrics to this node, and buffers their pushes.
pub struct ClientMetricsManager {
    /// Whether an exporter is configured.
    is_enabled: bool,
    bytes_max: usize,
    clock: Arc<dyn Clock>,
    clients: Mutex<ClientMetricsRegistry>,
    rng: Mutex<fastrand::Rng>,
    buffer: Mutex<PushBuffer>,
    dropped: Counter,
}

#[derive(Default)]
struct PushBuffer {
    pushes: VecDeque<PushedMetrics>,
    bytes: usize,
}

impl ClientMetricsManager {
    /// Creates the manager, which follows the subscriptions in the metadata.
    pub fn follow(
        config: &NodeConfig,
        published: &PublishedMetadata,
        clock: Arc<dyn Clock>,
        seed: u64,
    ) -> Arc<Self> {
        let bytes_max = config.network.client_metrics_bytes_max as usize;
        let manager = Arc::new(Self {
            is_enabled: config.telemetry.is_some(),
            bytes_max,
            clock,
            clients: Mutex::new(ClientMetricsRegistry::new(bytes_max)),
            rng: Mutex::new(fastrand::Rng::with_seed(seed)),
            buffer: Mutex::default(),
            dropped: Counter::default(),
        });
        let listener = manager.clone();
        published.add_listener(Box::new(move |image, changes| listener.on_metadata_change(image, changes)));
        manager
    }

    fn on_metadata_change(&self, image: &Image, changes: &MetadataDelta) {
        if changes.configs.iter().any(|resource| resource.kind == ResourceKind::CLIENT_METRICS) {
            lock(&self.clients).set_subscriptions(subscriptions(image));
        }
    }

    /// Whether the telemetry APIs are advertised to clients.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns the size limit of a push, both compressed and uncompressed.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Returns a client's instance id and subscription. A client without an id gets a new one.
    pub fn subscription(
        &self,
        ctx: &RequestContext,
        instance: Uuid,
    ) -> Result<(Uuid, ClientSubscription), TelemetryError> {
        let instance = if instance.is_zero() { self.generate_id() } else { instance };
        let assignment = lock(&self.clients)
            .get_subscription(self.clock.now(), &TelemetryClient { instance_id: instance, ctx })?;
        Ok((instance, assignment))
    }

    fn generate_id(&self) -> Uuid {
        let mut rng = lock(&self.rng);
        let mut ids = std::iter::repeat_with(|| Uuid::from_random(rng.u128(..).to_be_bytes()));
        ids.find_map(|id| id).expect("the iterator is infinite")
    }

    /// Validates and buffers a push.
    pub fn push(
        &self,
        ctx: &RequestContext,
        instance: Uuid,
        push: &PushInfo,
        metrics: &Bytes,
    ) -> Result<(), ErrorCode> {
        let client = TelemetryClient { instance_id: instance, ctx };
        let codec = lock(&self.clients)
            .validate_push(self.clock.now(), &client, push)
            .map_err(TelemetryError::code)?;
        if metrics.is_empty() || !self.is_enabled {
            return Ok(());
        }
        let decompressed = records::codec::decompress(codec, metrics, self.bytes_max);
        // Kafka returns this code for any decompression failure.
        let encoded = decompressed.map_err(|_| ErrorCode::InvalidRecord)?;
        self.enqueue(PushedMetrics { labels: labels(&client), encoded });
        Ok(())
    }

    fn enqueue(&self, metrics: PushedMetrics) {
        let (mut buffer, bytes) = (lock(&self.buffer), size(&metrics));
        if buffer.bytes > 0 && buffer.bytes + bytes > BUFFER_BYTES_MAX {
            self.dropped.add(1);
            return;
        }
        buffer.bytes += bytes;
        buffer.pushes.push_back(metrics);
    }

    /// Removes the oldest buffered push.
    pub fn pop(&self) -> Option<PushedMetrics> {
        let mut buffer = lock(&self.buffer);
        let metrics = buffer.pushes.pop_front()?;
        buffer.bytes -= size(&metrics);
        Some(metrics)
    }

    /// Returns the statistics since the node started.
    pub fn inspect(&self) -> ClientMetricsStats {
        ClientMetricsStats { clients: lock(&self.clients).count(), dropped: self.dropped.get() }
    }
}

/// Returns the subscriptions in the metadata. An invalid one, accepted by an older version, is skipped.
fn subscriptions(image: &Image) -> Vec<ClientMetricsConfig> {
    let all = image.all_configs().filter(|(resource, _)| resource.kind == ResourceKind::CLIENT_METRICS);
    let parsed = all.filter_map(|(resource, configs)| {
        let parsed = ClientMetricsConfig::read(configs);
        if let Err(invalid) = &parsed {
            let name = &resource.name;
            tracing::warn!(
                "ignoring the client metrics subscription {name}: invalid value '{invalid}'; set it again"
            );
        }
        parsed.ok()
    });
    parsed.collect()
}

fn labels(client: &TelemetryClient<'_>) -> Vec<(&'static str, String)> {
    let attributes = ClientAttribute::ALL
        .into_iter()
        .filter_map(|attribute| Some((attribute.name(), client.attribute(attribute)?)));
    attributes.chain([("principal", client.ctx.peer.principal.to_string())]).collect()
}

/// Estimates the memory that a push occupies.
fn size(metrics: &PushedMetrics) -> usize {
    let labels = metrics.labels.iter().map(|(_, value)| size_of::<(&str, String)>() + value.len());
    size_of::<PushedMetrics>() + metrics.encoded.len() + labels.sum::<usize>()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
