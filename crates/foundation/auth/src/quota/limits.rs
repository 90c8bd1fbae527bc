//! Resolves the quota of a client: the most specific one applies, in Kafka's order of precedence.
//!
//! ```text
//!   user + client id > user + default client > user > default user + client id
//!   > default user + default client > default user > client id > default client
//! ```
//!
//! Each quota type is resolved separately: a user's produce quota does not hide a fetch quota at a lower
//! level. A quota without a client id is shared by all clients of the user. A default quota applies to each
//! user or client id separately.

use std::collections::BTreeMap;

use core::net::IpAddr;

use crate::quota::QuotaType;
use crate::quota::usage::UsageKey;

const USER: &str = "user";
const CLIENT: &str = "client-id";
const ADDRESS: &str = "ip";

/// The quotas of one entity type: by name, and the default.
#[derive(Debug)]
struct EntityValues<T> {
    named: BTreeMap<String, T>,
    any: Option<T>,
}

impl<T> Default for EntityValues<T> {
    fn default() -> Self {
        Self { named: BTreeMap::new(), any: None }
    }
}

impl<T> EntityValues<T> {
    fn put(&mut self, name: Option<&str>, value: Option<T>) {
        match (name, value) {
            (None, value) => self.any = value,
            (Some(name), Some(value)) => drop(self.named.insert(name.to_owned(), value)),
            (Some(name), None) => drop(self.named.remove(name)),
        }
    }

    fn get(&self, name: Option<&str>) -> Option<&T> {
        match name {
            Some(name) => self.named.get(name),
            None => self.any.as_ref(),
        }
    }

    /// Returns the value for `name`, then the default.
    fn named_then_default(&self, name: &str) -> impl Iterator<Item = &T> {
        self.named.get(name).into_iter().chain(&self.any)
    }

    fn is_empty(&self) -> bool {
        self.named.is_empty() && self.any.is_none()
    }
}

/// The quotas of one user, or of the default user.
#[derive(Debug, Default)]
struct UserLimits {
    clients: EntityValues<f64>,
    all_clients: Option<f64>,
}

/// The quotas of one quota type.
#[derive(Debug, Default)]
struct TypeLimits {
    users: EntityValues<UserLimits>,
    clients: EntityValues<f64>,
}

/// All configured quotas.
#[derive(Debug, Default)]
pub(super) struct Limits {
    by_type: BTreeMap<QuotaType, TypeLimits>,
    addresses: BTreeMap<IpAddr, f64>,
    default_address: Option<f64>,
}

impl Limits {
    pub(super) fn is_empty(&self) -> bool {
        self.by_type.is_empty() && self.addresses.is_empty() && self.default_address.is_none()
    }

    pub(super) fn set<'a>(
        &mut self,
        entity: &BTreeMap<String, Option<String>>,
        values: impl Iterator<Item = (&'a str, f64)>,
    ) {
        let values = values.filter(|(_, value)| !value.is_nan());
        let values: BTreeMap<QuotaType, f64> =
            values.filter_map(|(key, value)| Some((QuotaType::from_key(key)?, value))).collect();
        if let Some(address) = entity.get(ADDRESS) {
            return self.set_address(address.as_deref(), values.get(&QuotaType::ConnectionCreation).copied());
        }
        let name = |kind: &str| entity.get(kind).map(Option::as_deref);
        for quota_type in QuotaType::ALL.into_iter().filter(|quota_type| !quota_type.is_per_address()) {
            let value = values.get(&quota_type).copied();
            let type_limits = self.by_type.entry(quota_type).or_default();
            type_limits.set(name(USER), name(CLIENT), value);
            if type_limits.users.is_empty() && type_limits.clients.is_empty() {
                self.by_type.remove(&quota_type);
            }
        }
    }

    fn set_address(&mut self, address: Option<&str>, value: Option<f64>) {
        let Some(address) = address else {
            self.default_address = value;
            return;
        };
        // Kafka also accepts host names. They are ignored here, because their addresses can change.
        let Ok(address) = address.parse::<IpAddr>() else { return };
        match value {
            Some(value) => self.addresses.insert(address.to_canonical(), value),
            None => self.addresses.remove(&address.to_canonical()),
        };
    }

    /// Returns a client's quota, and the key under which its usage is recorded.
    pub(super) fn for_client(
        &self,
        quota_type: QuotaType,
        user: &str,
        client: &str,
    ) -> Option<(f64, UsageKey)> {
        let type_limits = self.by_type.get(&quota_type)?;
        for user_limits in type_limits.users.named_then_default(user) {
            if let Some(limit) = user_limits.clients.named_then_default(client).next() {
                return Some((*limit, UsageKey::for_client(quota_type, Some(user), Some(client))));
            }
            if let Some(limit) = user_limits.all_clients {
                return Some((limit, UsageKey::for_client(quota_type, Some(user), None)));
            }
        }
        let limit = type_limits.clients.named_then_default(client).next()?;
        Some((*limit, UsageKey::for_client(quota_type, None, Some(client))))
    }

    pub(super) fn for_address(&self, address: IpAddr) -> Option<f64> {
        self.addresses.get(&address.to_canonical()).copied().or(self.default_address)
    }
}

impl TypeLimits {
    /// Sets the quota of a user, of a client id, or of their combination.
    fn set(&mut self, user: Option<Option<&str>>, client: Option<Option<&str>>, value: Option<f64>) {
        let Some(user) = user else {
            if let Some(client) = client {
                self.clients.put(client, value);
            }
            return;
        };
        if self.users.get(user).is_none() {
            if value.is_none() {
                return;
            }
            self.users.put(user, Some(UserLimits::default()));
        }
        let user_limits = match user {
            Some(user) => self.users.named.get_mut(user),
            None => self.users.any.as_mut(),
        };
        let user_limits = user_limits.expect("the user was inserted above");
        match client {
            Some(client) => user_limits.clients.put(client, value),
            None => user_limits.all_clients = value,
        }
        if user_limits.clients.is_empty() && user_limits.all_clients.is_none() {
            self.users.put(user, None);
        }
    }
}
