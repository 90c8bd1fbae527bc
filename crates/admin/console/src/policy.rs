//! The capabilities of the console for one request, from the config keys and the exposure of the listener.
//!
//! Capabilities only restrict: the brokers still authorize every request by the user's ACLs.
//!
//! Invariant: without a key, an anonymous request on a listener beyond loopback gets only the kind of data that
//! `/metrics` has, and the monitoring password adds nothing to that. On loopback, a request through a proxy can look
//! local, so a node that relies on the default there warns.

/// A part of the console that a config key turns on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Capability {
    /// Data that the metrics do not have: configs, ACLs, users, quotas, group members, transactions, subjects,
    /// mirrors, the balancer, the trash, history and logs.
    Details,
    /// The keys, values and headers of records.
    Records,
    /// Any change to the cluster.
    Change,
}

impl Capability {
    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Details => "console.details.enable",
            Self::Records => "console.records.enable",
            Self::Change => "console.changes.enable",
        }
    }
}

/// The configured value of each capability's key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CapabilityKeys {
    pub(crate) details: Option<bool>,
    pub(crate) records: Option<bool>,
    pub(crate) changes: Option<bool>,
}

/// The inputs of the decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Policy {
    pub(crate) keys: CapabilityKeys,
    /// Whether users must log in with credentials of the cluster.
    pub(crate) requires_login: bool,
    /// Whether `http.listener.users` is set.
    pub(crate) has_monitoring_users: bool,
    /// Whether the listener is on loopback, and the request shows no sign of a proxy.
    pub(crate) is_local: bool,
}

impl Policy {
    pub(crate) fn allows(&self, capability: Capability) -> bool {
        let is_trusted = self.is_local && (self.requires_login || !self.has_monitoring_users);
        // The pages for records and changes need the details.
        let is_opened = self.keys.records == Some(true) || self.keys.changes == Some(true);
        let default = match capability {
            Capability::Details => is_trusted || self.requires_login || is_opened,
            Capability::Records | Capability::Change => is_trusted,
        };
        self.configured(capability).unwrap_or(default)
    }

    /// Explains why a capability is off and how to turn it on. Returns `None` if it is on.
    pub(crate) fn denial(&self, capability: Capability) -> Option<String> {
        if self.allows(capability) {
            return None;
        }
        let key = capability.key();
        let effect = match capability {
            Capability::Details => "this console shows only what the metrics show",
            Capability::Records => "this console hides record contents",
            Capability::Change => "this console is read-only",
        };
        let cause = match self.configured(capability) {
            Some(_) => &format!("{key} is false"),
            None if self.is_local => "the monitoring password is not a login of the cluster",
            None => "http.listener is not on loopback, or is behind a proxy",
        };
        let users =
            if self.requires_login { "" } else { "to allow it for everyone who can reach the console, " };
        Some(format!(
            "{effect}, because {cause}; {users}set {key}=true in the node's configuration and restart it"
        ))
    }

    /// Returns the unset keys whose default allows records or changes.
    pub(crate) fn open_keys(&self) -> Vec<String> {
        let capabilities = [Capability::Records, Capability::Change].into_iter();
        let open = capabilities.filter(|it| self.configured(*it).is_none() && self.allows(*it));
        open.map(|it| it.key().to_owned()).collect()
    }

    fn configured(&self, capability: Capability) -> Option<bool> {
        match capability {
            Capability::Details => self.keys.details,
            Capability::Records => self.keys.records,
            Capability::Change => self.keys.changes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Capability::{Change, Details, Records};
    use super::{CapabilityKeys, Policy};

    /// `situation` lists the conditions that hold, and the keys as `+name` or `-name`.
    fn check(situation: &str, expected: &str) {
        let has = |word: &str| situation.split(' ').any(|it| it == word);
        let key = |name: &str| {
            has(&format!("+{name}")).then_some(true).or(has(&format!("-{name}")).then_some(false))
        };
        let policy = Policy {
            keys: CapabilityKeys {
                details: key("details"),
                records: key("records"),
                changes: key("changes"),
            },
            requires_login: has("login"),
            has_monitoring_users: has("monitoring"),
            is_local: has("local"),
        };
        for (capability, name) in [(Details, "details"), (Records, "records"), (Change, "changes")] {
            assert_eq!(policy.allows(capability), expected.contains(name), "{name} with `{situation}`");
            let names_key = policy.denial(capability).is_some_and(|it| it.contains(capability.key()));
            assert_eq!(names_key, !expected.contains(name), "{name} with `{situation}`");
        }
    }

    #[test]
    fn without_keys_only_local_requests_get_records_and_changes() {
        check("local", "details records changes");
        check("local monitoring", "");
        check("local login", "details records changes");
        check("local login monitoring", "details records changes");
        check("", "");
        check("monitoring", "");
        check("login", "details");
        check("login monitoring", "details");
    }

    #[test]
    fn keys_override_the_defaults() {
        check("local -changes", "details records");
        check("local -records -changes", "details");
        check("local -details", "records changes");
        check("login -details", "");
        check("+details", "details");
        check("+records", "details records");
        check("monitoring +changes", "details changes");
        check("local monitoring +records -details", "records");
        check("login +records +changes", "details records changes");
    }
}
