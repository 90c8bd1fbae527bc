//! Enforces client quotas on this broker (KIP-13, KIP-124, KIP-219).
//!
//! `auth::quota` holds the quotas and does the accounting; this module supplies it with metadata and the
//! time. A request of a client without a quota takes no lock. Requests between nodes are never throttled,
//! because a follower that fetches more slowly than clients produce would fall out of the ISR.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use auth::quota::{QuotaStatus, QuotaType, Quotas, Window};
use auth::{ListenerSpec, RequestContext};
use cluster_link::PublishedMetadata;
use config::NodeConfig;
use locks::{Mutex, MutexGuard};
use metadata::{Image, MetadataDelta};
use net::Clock;
use wire::api::ListenerKind;
use wire::messages::RequestKind;

/// The quotas of clients, and their recent usage.
pub struct ClientQuotas {
    /// Whether any quota is set.
    has_quotas: AtomicBool,
    /// Incremented whenever a quota changes.
    version: AtomicU64,
    quotas: Mutex<Quotas>,
    window: Window,
    clock: Arc<dyn Clock>,
    /// The dedicated inter-broker listener, if there is one.
    inter_broker_listener: Option<String>,
}

/// The quotas that a client has.
#[derive(Clone, Copy, Debug, Default)]
pub struct ApplicableQuotas {
    /// Whether it has a quota of any type.
    pub has_any: bool,
    /// Whether it has a `request_percentage`.
    pub has_request_quota: bool,
}

/// The last result of [`ClientQuotas::applicable`] for a connection.
#[derive(Default)]
pub struct QuotaLookup(Option<Box<CachedQuotas>>);

struct CachedQuotas {
    version: u64,
    user: String,
    client: String,
    found: ApplicableQuotas,
}

impl ClientQuotas {
    /// Creates the quota manager, which follows the quotas in the metadata.
    pub fn follow(config: &NodeConfig, published: &PublishedMetadata, clock: Arc<dyn Clock>) -> Arc<Self> {
        let (samples, size) = config.quotas.clients;
        let window = Window { samples, size };
        let quotas = Arc::new(Self {
            has_quotas: AtomicBool::new(false),
            version: AtomicU64::new(0),
            quotas: Mutex::new(Quotas::new(window)),
            window,
            clock,
            inter_broker_listener: config.dedicated_inter_broker_listener().map(str::to_owned),
        });
        let listener = quotas.clone();
        published.add_listener(Box::new(move |image, changes| listener.on_metadata_change(image, changes)));
        quotas
    }

    fn on_metadata_change(&self, image: &Image, changes: &MetadataDelta) {
        if changes.quotas.is_empty() {
            return;
        }
        let mut quotas = self.lock();
        for entity in &changes.quotas {
            quotas.set(&entity.0, image.quotas_of(entity));
        }
        self.has_quotas.store(!quotas.is_empty(), Ordering::Relaxed);
        self.version.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns a number that changes whenever a quota does.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Relaxed)
    }

    /// Returns the quotas of the client that sent a request. A user of the web console is a client on any listener.
    pub fn applicable(&self, ctx: &RequestContext, last: &mut QuotaLookup) -> ApplicableQuotas {
        let peer = &ctx.peer;
        if !self.has_quotas.load(Ordering::Relaxed)
            || (self.is_internal(&peer.listener) && peer.connection.impersonator().is_none())
        {
            return ApplicableQuotas::default();
        }
        let (user, client) = (peer.principal.name.as_str(), ctx.client_id.as_deref().unwrap_or_default());
        let version = self.version();
        if let Some(last) = &last.0
            && (last.version, &*last.user, &*last.client) == (version, user, client)
        {
            return last.found;
        }
        let quotas = self.lock();
        let has = |quota_type| quotas.has_quota(quota_type, user, client);
        // The controller enforces the mutation quota, but this broker mutes the connection.
        let found = ApplicableQuotas {
            has_any: QuotaType::ALL.into_iter().any(has),
            has_request_quota: has(QuotaType::Request),
        };
        last.0 = Some(Box::new(CachedQuotas { version, user: user.into(), client: client.into(), found }));
        found
    }

    /// Whether quotas may apply to connections on `listener`.
    fn applies_to(&self, listener: &ListenerSpec) -> bool {
        self.has_quotas.load(Ordering::Relaxed) && !self.is_internal(listener)
    }

    fn is_internal(&self, listener: &ListenerSpec) -> bool {
        listener.kind == ListenerKind::Controller
            || self.inter_broker_listener.as_ref() == Some(&listener.name)
    }

    /// Records a client's usage. Returns its status, or `None` if it has no such quota.
    pub fn record(&self, ctx: &RequestContext, measure: QuotaType, amount: f64) -> Option<QuotaStatus> {
        let client = ctx.client_id.as_deref().unwrap_or_default();
        let now = self.clock.now();
        self.lock().record(now, measure, &ctx.peer.principal.name, client, amount)
    }

    /// Returns the maximum size of a consumer's next Fetch response.
    pub fn fetch_bytes_max(&self, status: &QuotaStatus) -> i32 {
        // Allow at least a quarter of a sample's quota, so that a client at its limit does not fetch one
        // batch at a time.
        let minimum = status.limit * self.window.size.as_secs_f64() / 4.0;
        // The cast from a float saturates.
        status.remaining.max(minimum) as i32
    }

    /// Returns the longest throttle for the request quota: one sample, as in Kafka.
    pub fn request_throttle_max(&self) -> Duration {
        self.window.size
    }

    /// Records a connection from `address`. Returns its throttle time, which is zero if it is within the
    /// quota.
    pub fn record_ip_connection(&self, listener: &ListenerSpec, address: IpAddr) -> Duration {
        if !self.applies_to(listener) {
            return Duration::ZERO;
        }
        let now = self.clock.now();
        self.lock().record_address_connection(now, address).min(self.window.size * self.window.samples)
    }

    /// Records a connection, and returns its delay under the broker-wide and the listener's connection
    /// creation rate.
    pub fn record_connection(
        &self,
        listener: &ListenerSpec,
        [broker_rate, listener_rate]: [Option<usize>; 2],
    ) -> Duration {
        let rates = [("", broker_rate), (&listener.name, listener_rate)];
        let delays = rates.into_iter().filter_map(|(name, rate)| {
            let rate = rate? as f64;
            let now = self.clock.now();
            Some(self.lock().record_listener_connection(now, name, rate))
        });
        delays.max().unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, Quotas> {
        self.quotas.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a request is one that only other nodes send to a broker.
pub fn is_inter_node_request(request: &RequestKind) -> bool {
    match request {
        RequestKind::Fetch(request) => request.replica_id.0 >= 0 || request.replica_state.replica_id.0 >= 0,
        RequestKind::ListOffsets(request) => request.replica_id.0 >= 0,
        RequestKind::OffsetForLeaderEpoch(request) => request.replica_id.0 >= 0,
        RequestKind::AddPartitionsToTxn(request) => !request.transactions.is_empty(),
        // Controllers use ApiVersions as a liveness probe.
        RequestKind::WriteTxnMarkers(_) | RequestKind::ApiVersions(_) => true,
        RequestKind::LeaderAndIsr(_) | RequestKind::UpdateMetadata(_) | RequestKind::StopReplica(_) => true,
        RequestKind::ControlledShutdown(_)
        | RequestKind::AlterPartition(_)
        | RequestKind::BrokerRegistration(_) => true,
        RequestKind::InitializeShareGroupState(_)
        | RequestKind::ReadShareGroupState(_)
        | RequestKind::WriteShareGroupState(_)
        | RequestKind::DeleteShareGroupState(_)
        | RequestKind::ReadShareGroupStateSummary(_) => true,
        _ => false,
    }
}
