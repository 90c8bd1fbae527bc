//! Chooses the listener through which a user connects.

use super::{KastleUserSpec, UserAuthentication};
use crate::cluster::{Authentication, Kastle};
use crate::entity::Problem;
use crate::names;

/// A listener, as a client sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientListener {
    /// The client's `bootstrap.servers`.
    pub bootstrap_servers: String,
    /// The client's `security.protocol`.
    pub protocol: &'static str,
    /// With TLS: the Secret in the cluster's namespace whose `ca.crt` clients trust. If it lacks that key, they trust
    /// the public CAs.
    pub ca_secret: Option<String>,
}

/// Returns the listener for a user that has a credential.
pub fn client_listener(cluster: &Kastle, user: &KastleUserSpec) -> Result<ClientListener, Problem> {
    let (wanted, label) = match user.authentication {
        UserAuthentication::Mtls => (Authentication::Mtls, "mTLS"),
        UserAuthentication::Scram | UserAuthentication::None => (Authentication::Scram, "SCRAM"),
    };
    let matching = cluster.spec.listeners.iter().filter(|it| it.authentication == wanted);
    let matching = matching.filter(|it| user.listener.as_ref().is_none_or(|name| *name == it.name));
    let Some(listener) = matching.min_by_key(|it| (it.is_external(), !it.tls)) else {
        let (field, named) = match &user.listener {
            Some(name) => ("spec.listener", format!(" {name}")),
            None => ("spec.authentication", String::new()),
        };
        let message = format!(
            "{field}: the cluster has no listener{named} with authentication: {label}; change the field, or add such \
             a listener to spec.listeners of the Kastle"
        );
        return Err(Problem::error("ListenerNotFound", message));
    };
    let status = cluster.status.iter().flat_map(|it| &it.listeners).find(|it| it.name == listener.name);
    let Some(bootstrap_servers) = status.and_then(|it| it.bootstrap_servers.clone()) else {
        let message = format!("the listener {} has no address yet; see the Kastle's status", listener.name);
        return Err(Problem::transient("ListenerPending", message));
    };
    let own_ca = || names::ca_secret(cluster.metadata.name.as_deref().unwrap_or_default());
    let ca_secret = listener.tls.then(|| listener.certificate_secret.clone().unwrap_or_else(own_ca));
    Ok(ClientListener { bootstrap_servers, protocol: listener.protocol(), ca_secret })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::client_listener;
    use crate::entity::testing::cluster;

    #[track_caller]
    fn check(mut spec: Value, expected: &str) {
        let mut cluster = cluster(json!({ "listeners": [
            { "name": "outside", "port": 9001, "type": "NodePort", "tls": true, "authentication": "SCRAM" },
            { "name": "clear", "port": 9002, "authentication": "SCRAM" },
            { "name": "secure", "port": 9003, "tls": true, "authentication": "SCRAM", "certificateSecret": "own" },
        ] }));
        let addresses = ["clear", "secure"].map(|name| json!({ "name": name, "bootstrapServers": name }));
        cluster.status = serde_json::from_value(json!({ "listeners": addresses })).expect("a valid status");
        spec["cluster"] = json!("main");
        let actual = match client_listener(&cluster, &serde_json::from_value(spec).expect("a valid spec")) {
            Ok(it) => format!("{} {} {:?}", it.bootstrap_servers, it.protocol, it.ca_secret),
            Err(problem) => problem.reason.to_owned(),
        };
        assert_eq!(actual, expected);
    }

    #[test]
    fn an_internal_listener_with_tls_is_preferred_unless_the_spec_names_another() {
        check(json!({}), "secure SASL_SSL Some(\"own\")");
        check(json!({ "listener": "clear" }), "clear SASL_PLAINTEXT None");
        check(json!({ "listener": "outside" }), "ListenerPending");
        check(json!({ "listener": "typo" }), "ListenerNotFound");
        check(json!({ "authentication": "mTLS" }), "ListenerNotFound");
    }
}
