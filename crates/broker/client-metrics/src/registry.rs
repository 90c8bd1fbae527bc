//! Tracks recently active client instances: their subscriptions and the times of their last requests.
//!
//! Validates GetTelemetrySubscriptions and PushTelemetry requests in Kafka's order and with its error codes.
//! An evicted client is simply registered again on its next request. The number of clients is therefore
//! bounded, and the one that would expire first is evicted to make space.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use auth::ConnectionInfo;
use config::ClientMetricsConfig;
use model::{ErrorCode, Millis, Uuid};
use records::codec::Codec;

use crate::client::TelemetryClient;
use crate::subscription::RequestedMetrics;

/// Maximum number of tracked clients, as in Kafka.
const CLIENTS_MAX: usize = 16_384;
/// A client expires after three push intervals without a request, but not sooner than this.
const EXPIRATION_MIN: Duration = Duration::from_mins(1);

/// The subscription of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSubscription {
    /// The subscription ID, which each push must include.
    pub id: i32,
    /// The metrics to push and the push interval.
    pub requested: Arc<RequestedMetrics>,
}

/// The fields of a PushTelemetry request, without the metrics.
#[derive(Clone, Copy, Debug)]
pub struct PushInfo {
    /// The subscription ID that the client uses.
    pub subscription_id: i32,
    /// Whether this is the client's final push.
    pub is_terminating: bool,
    /// The compression type ID.
    pub codec: i8,
    /// The compressed size of the metrics.
    pub bytes: usize,
}

/// The reason why a telemetry request is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TelemetryError {
    /// The client instance ID is zero or reserved.
    #[error("the client instance ID is missing")]
    MissingInstanceId,
    /// The client already sent a terminating push.
    #[error("the client already sent a terminating push")]
    AlreadyTerminating,
    /// The request arrived before the push interval elapsed.
    #[error("the request arrived before the push interval elapsed")]
    Throttled,
    /// The subscription ID is not the client's current one.
    #[error("the subscription ID does not match the client's current subscription")]
    UnknownSubscriptionId,
    /// The compression type is unknown.
    #[error("unsupported compression type")]
    UnknownCodec,
    /// The metrics are larger than `telemetry.max.bytes`.
    #[error("the metrics are larger than telemetry.max.bytes")]
    TooLarge,
}

impl TelemetryError {
    /// Returns the Kafka error code.
    pub const fn code(self) -> ErrorCode {
        match self {
            Self::MissingInstanceId | Self::AlreadyTerminating => ErrorCode::InvalidRequest,
            Self::Throttled => ErrorCode::ThrottlingQuotaExceeded,
            Self::UnknownSubscriptionId => ErrorCode::UnknownSubscriptionId,
            Self::UnknownCodec => ErrorCode::UnsupportedCompressionType,
            Self::TooLarge => ErrorCode::TelemetryTooLarge,
        }
    }
}

/// The client instances known to one broker.
pub struct ClientMetricsRegistry {
    bytes_max: usize,
    subscriptions: Vec<ClientMetricsConfig>,
    /// The distinct merged subscriptions. Thousands of clients typically share a few.
    requested: BTreeSet<Arc<RequestedMetrics>>,
    instances: BTreeMap<Uuid, ClientInstance>,
    /// The clients in `instances`, ordered by expiration time.
    by_expiration: BTreeSet<(Millis, Uuid)>,
}

struct ClientInstance {
    subscription: ClientSubscription,
    last_get_at: Option<Millis>,
    last_push_at: Option<Millis>,
    is_terminating: bool,
    /// Whether the last push failed with an error that requires a new GetTelemetrySubscriptions request.
    needs_refresh: bool,
    expires_at: Millis,
    connection: Weak<ConnectionInfo>,
}

impl ClientMetricsRegistry {
    /// Creates an empty registry that accepts pushes of up to `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            subscriptions: Vec::new(),
            requested: BTreeSet::new(),
            instances: BTreeMap::new(),
            by_expiration: BTreeSet::new(),
        }
    }

    /// Replaces the subscriptions. Every client may then request its new subscription immediately.
    pub fn set_subscriptions(&mut self, subscriptions: Vec<ClientMetricsConfig>) {
        self.subscriptions = subscriptions;
        self.requested.clear();
        self.instances.clear();
        self.by_expiration.clear();
    }

    /// Returns the number of tracked clients with an open connection.
    pub fn count(&self) -> usize {
        self.instances.values().filter(|instance| instance.connection.strong_count() > 0).count()
    }

    /// Handles GetTelemetrySubscriptions: returns the client's subscription.
    pub fn get_subscription(
        &mut self,
        now: Millis,
        client: &TelemetryClient<'_>,
    ) -> Result<ClientSubscription, TelemetryError> {
        let instance = self.touch(now, client);
        if is_due(
            now,
            instance.last_get_at.max(instance.last_push_at),
            instance.subscription.requested.interval,
        ) {
            instance.last_get_at = Some(now);
        } else if !instance.needs_refresh {
            return Err(TelemetryError::Throttled);
        }
        instance.needs_refresh = false;
        Ok(instance.subscription.clone())
    }

    /// Validates a PushTelemetry request and returns the codec of its metrics.
    pub fn validate_push(
        &mut self,
        now: Millis,
        client: &TelemetryClient<'_>,
        push: &PushInfo,
    ) -> Result<Codec, TelemetryError> {
        if client.instance_id.is_reserved() {
            return Err(TelemetryError::MissingInstanceId);
        }
        let bytes_max = self.bytes_max;
        let instance = self.touch(now, client);
        let result = instance.validate_push(now, push, bytes_max);
        instance.is_terminating = push.is_terminating;
        instance.needs_refresh =
            matches!(result, Err(TelemetryError::UnknownSubscriptionId | TelemetryError::UnknownCodec));
        result
    }

    /// Returns the client's state, creating it if necessary, and postpones its expiration.
    fn touch(&mut self, now: Millis, client: &TelemetryClient<'_>) -> &mut ClientInstance {
        while let Some((_, id)) =
            self.by_expiration.first().copied().filter(|(expires_at, _)| *expires_at <= now)
        {
            self.remove(id);
        }
        let existing =
            self.remove(client.instance_id).filter(|instance| instance.connection.strong_count() > 0);
        if let Some((_, id)) =
            self.by_expiration.first().copied().filter(|_| self.instances.len() >= CLIENTS_MAX)
        {
            self.remove(id);
        }
        let mut instance = existing.unwrap_or_else(|| ClientInstance::new(self.match_subscriptions(client)));
        instance.expires_at = now.after(EXPIRATION_MIN.max(instance.subscription.requested.interval * 3));
        instance.connection = Arc::downgrade(&client.ctx.peer.connection);
        self.by_expiration.insert((instance.expires_at, client.instance_id));
        assert!(self.instances.len() < CLIENTS_MAX, "the number of tracked clients exceeds the limit");
        self.instances.entry(client.instance_id).insert_entry(instance).into_mut()
    }

    fn remove(&mut self, id: Uuid) -> Option<ClientInstance> {
        let instance = self.instances.remove(&id)?;
        assert!(
            self.by_expiration.remove(&(instance.expires_at, id)),
            "a client is missing from the expiration index"
        );
        Some(instance)
    }

    fn match_subscriptions(&mut self, client: &TelemetryClient<'_>) -> ClientSubscription {
        let requested = Arc::new(RequestedMetrics::for_client(client, &self.subscriptions));
        let shared = self.requested.get(&requested).cloned();
        let requested = shared.unwrap_or_else(|| {
            self.requested.insert(requested.clone());
            requested
        });
        ClientSubscription { id: requested.subscription_id(client.instance_id), requested }
    }
}

impl ClientInstance {
    fn new(subscription: ClientSubscription) -> Self {
        Self {
            subscription,
            last_get_at: None,
            last_push_at: None,
            is_terminating: false,
            needs_refresh: false,
            expires_at: Millis::default(),
            connection: Weak::new(),
        }
    }

    fn validate_push(
        &mut self,
        now: Millis,
        push: &PushInfo,
        bytes_max: usize,
    ) -> Result<Codec, TelemetryError> {
        if self.is_terminating {
            return Err(TelemetryError::AlreadyTerminating);
        }
        // The first push after GetTelemetrySubscriptions may come at any time, because clients add jitter.
        if self.last_get_at > self.last_push_at
            || is_due(now, self.last_push_at, self.subscription.requested.interval)
        {
            self.last_push_at = Some(now);
        } else if !push.is_terminating {
            return Err(TelemetryError::Throttled);
        }
        if push.subscription_id != self.subscription.id {
            return Err(TelemetryError::UnknownSubscriptionId);
        }
        let codec = Codec::from_bits(push.codec.into()).ok_or(TelemetryError::UnknownCodec)?;
        if push.bytes > bytes_max { Err(TelemetryError::TooLarge) } else { Ok(codec) }
    }
}

fn is_due(now: Millis, last: Option<Millis>, interval: Duration) -> bool {
    last.is_none_or(|last| now.since(last) >= interval)
}

#[cfg(test)]
mod tests;
