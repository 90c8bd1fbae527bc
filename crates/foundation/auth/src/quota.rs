//! Client quotas: the limit that applies to a client, and its throttle time.
//!
//! Quotas are set for users, client ids and IP addresses (KIP-13, KIP-55, KIP-546, KIP-599, KIP-612), and
//! each broker enforces them independently. The server records a client's usage here and gets the time for
//! which to throttle it. This module never sleeps, and drops the state of a client that has been idle for a
//! window.

mod limits;
mod usage;

use std::collections::BTreeMap;
use std::time::Duration;

use core::net::IpAddr;
use model::Millis;

use crate::quota::limits::Limits;
pub use crate::quota::usage::Window;
use crate::quota::usage::{UsageKey, UsageTracker};

/// A quota type. Each has its own limits and is measured separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaType {
    /// Bytes of Produce requests per second.
    Produce,
    /// Bytes of Fetch responses per second.
    Fetch,
    /// Request handling time, in percent of one thread.
    Request,
    /// Partitions created and deleted per second.
    ControllerMutation,
    /// New connections per second.
    ConnectionCreation,
}

impl QuotaType {
    /// All quota types.
    pub const ALL: [Self; 5] =
        [Self::Produce, Self::Fetch, Self::Request, Self::ControllerMutation, Self::ConnectionCreation];

    /// Returns the config key that sets this quota.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::ControllerMutation => "controller_mutation_rate",
            Self::ConnectionCreation => "connection_creation_rate",
        }
    }

    /// Returns the quota type that a config key sets.
    pub fn from_key(key: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|quota_type| quota_type.key() == key)
    }

    /// Whether the quota applies to IP addresses rather than to users and client ids.
    pub const fn is_per_address(self) -> bool {
        matches!(self, Self::ConnectionCreation)
    }
}

/// The state of a client relative to its quota.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct QuotaStatus {
    /// The time for which the client must be throttled; zero within the quota.
    pub throttle_time: Duration,
    /// The amount that the client may still use at once.
    pub remaining: f64,
    /// The quota, per second.
    pub limit: f64,
}

/// All configured quotas, and the recent usage of the clients that have one.
#[derive(Debug, Default)]
pub struct Quotas {
    limits: Limits,
    accounts: UsageTracker,
}

impl Quotas {
    /// Creates an empty set of quotas whose rates are measured over `window`.
    pub fn new(window: Window) -> Self {
        Self { limits: Limits::default(), accounts: UsageTracker::new(window) }
    }

    /// Whether no quota is set.
    pub fn is_empty(&self) -> bool {
        self.limits.is_empty()
    }

    /// Replaces all quotas of an entity. As in the metadata, `entity` maps types (`user`, `client-id`, `ip`)
    /// to names, with `None` for the default entity. Quotas that are not in `values` are removed.
    pub fn set<'a>(
        &mut self,
        entity: &BTreeMap<String, Option<String>>,
        values: impl Iterator<Item = (&'a str, f64)>,
    ) {
        self.limits.set(entity, values);
    }

    /// Whether a client has a quota of this type.
    pub fn has_quota(&self, quota_type: QuotaType, user: &str, client: &str) -> bool {
        self.limits.for_client(quota_type, user, client).is_some()
    }

    /// Records a client's usage and returns its new state, or `None` if it has no quota.
    pub fn record(
        &mut self,
        now: Millis,
        quota_type: QuotaType,
        user: &str,
        client: &str,
        amount: f64,
    ) -> Option<QuotaStatus> {
        let (limit, account) = self.limits.for_client(quota_type, user, client)?;
        Some(self.accounts.record(now, account, limit, amount))
    }

    /// Records a connection on a listener that accepts `limit` per second, and returns the throttle time. The
    /// empty name stands for the broker-wide limit.
    pub fn record_listener_connection(&mut self, now: Millis, listener: &str, limit: f64) -> Duration {
        let account = UsageKey::for_client(QuotaType::ConnectionCreation, Some(listener), None);
        self.accounts.record(now, account, limit, 1.0).throttle_time
    }

    /// Records a connection from an address, and returns the throttle time. A throttled connection is not
    /// counted.
    pub fn record_address_connection(&mut self, now: Millis, address: IpAddr) -> Duration {
        let Some(limit) = self.limits.for_address(address) else { return Duration::ZERO };
        let account = UsageKey::for_address(address);
        let status = self.accounts.record(now, account.clone(), limit, 1.0);
        if !status.throttle_time.is_zero() {
            self.accounts.record(now, account, limit, -1.0);
        }
        status.throttle_time
    }
}

#[cfg(test)]
mod tests;
