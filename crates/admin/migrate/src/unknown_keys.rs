//! Classifies the keys that Kafka 4 does not define: those of Kafka 2.8 to 3.9, of their authorizer and ZooKeeper
//! client, and of plugins and other distributions.

use std::collections::BTreeSet;

use config::Scope;
use zookeeper::Severity::{self, Blocker, Warning};

use crate::node::KafkaNode;

/// The ZooKeeper in which `AclAuthorizer` stores its ACLs.
pub(crate) const ACL_ZOOKEEPER: &str = "authorizer.zookeeper.url";
pub(crate) const MOVE_ACLS: &str = "first add the same ACLs to the cluster's own ZooKeeper with `kafka-acls.sh \
     --authorizer-properties zookeeper.connect=...`, then remove the key with a rolling restart of Kafka";
const ACCEPT: &str =
    "if nothing depends on it, list the key in migration.accepted.configs in each node's file";

/// Keys with one of the [`RISKY_WORDS`] that Kastle applies or converts, or that no Kafka broker reads.
const HANDLED: [&str; 18] = [
    "allow.everyone.if.no.acl.found",
    "alter.config.policy.kraft.compatibility.enable",
    "delegation.token.master.key",
    "sasl.mechanism",
    "security.protocol",
    "super.users",
    "zookeeper.sasl.client",
    "zookeeper.sasl.clientconfig",
    "zookeeper.set.acl",
    "zookeeper.ssl.client.enable",
    "zookeeper.ssl.endpoint.identification.algorithm",
    "zookeeper.ssl.keystore.location",
    "zookeeper.ssl.keystore.password",
    "zookeeper.ssl.keystore.type",
    "zookeeper.ssl.protocol",
    "zookeeper.ssl.truststore.location",
    "zookeeper.ssl.truststore.password",
    "zookeeper.ssl.truststore.type",
];

/// The same for prefixes. The authorizer's other keys only configure its connection.
const HANDLED_PREFIXES: [&str; 4] =
    ["authorizer.zookeeper.", "config.providers.", "rlmm.config.", "rsm.config."];

/// Beginnings of the words in a key that suggest an effect on access or on stored records.
const RISKY_WORDS: &str = "access acl allow audit auth clean compact crypt delet deny durab encrypt fips flush \
     insync jaas jwt kerberos kms ldap oauth permission policy principal ranger rbac remote retention sasl secur ssl \
     storage super tier tls token unclean";

/// A severity, a description and a remedy.
pub(crate) type Effect = (Severity, &'static str, &'static str);

/// Returns the broker key that `name` is, with or without the prefix of a listener and a mechanism.
fn find_prefixed(name: &str) -> Option<&'static config::Key> {
    let suffixes = std::iter::successors(Some(name), |rest| Some(rest.split_once('.')?.1));
    let count = if name.starts_with("listener.name.") { usize::MAX } else { 1 };
    suffixes.take(count).find_map(|suffix| config::find(Scope::Broker, suffix))
}

/// Whether the value of a broker key may be a secret, as that of any plugin may be.
pub(crate) fn is_sensitive(name: &str) -> bool {
    let is_plain =
        HANDLED.contains(&name) || ["zookeeper.", "log.", "inter."].iter().any(|it| name.starts_with(it));
    find_prefixed(name)
        .map_or(!is_plain || name.contains("password") || name.ends_with(".key"), config::Key::is_sensitive)
}

/// Returns the effect of ignoring a key that may concern security or data.
pub(crate) fn effect(scope: Scope, name: &str, value: &str) -> Option<Effect> {
    let is_known = config::find(scope, name).is_some()
        || scope == Scope::Broker && find_prefixed(name).is_some()
        || HANDLED.contains(&name)
        || HANDLED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        // The reporter itself has a finding.
        || name.contains(".metrics.");
    let is_off = value.is_empty() || value.eq_ignore_ascii_case("false");
    let is_risky = |word: &str| RISKY_WORDS.split(' ').any(|risky| word.starts_with(risky));
    match name {
        _ if is_known || is_off && (name.starts_with("zookeeper.") || name.starts_with("confluent.")) => None,
        "zookeeper.ssl.crl.enable" | "zookeeper.ssl.ocsp.enable" => {
            Some((Blocker, "Kastle does not check whether ZooKeeper's certificate is revoked", ACCEPT))
        }
        "zookeeper.ssl.cipher.suites" | "zookeeper.ssl.enabled.protocols" => Some((
            Warning,
            "Kastle connects to ZooKeeper with TLS 1.2 or 1.3 and its default cipher suites",
            "",
        )),
        // A key without a dot may be a line of a secret.
        _ if name.contains('.') && name.to_lowercase().split(['.', '_', '-']).any(is_risky) => {
            Some((Blocker, "Kastle does not know this key, which may concern security or data", ACCEPT))
        }
        _ => None,
    }
}

/// Returns the effect of [`ACL_ZOOKEEPER`], unless it names the cluster's own ZooKeeper or nothing reads it.
pub(crate) fn foreign_acls(node: &KafkaNode) -> Option<Effect> {
    let parts = |key| {
        let connect = node.value(key)?;
        let (servers, chroot) = connect.split_once('/').unwrap_or((connect, ""));
        Some((servers.split(',').map(str::trim).collect::<BTreeSet<_>>(), chroot))
    };
    let (acls, own) = (parts(ACL_ZOOKEEPER)?, parts("zookeeper.connect")?);
    let is_used = node.is_zookeeper_mode() && node.value("authorizer.class.name").is_some();
    let description = "the ACLs are stored outside zookeeper.connect, so Kastle would start without them";
    (is_used && (acls.1 != own.1 || acls.0.is_disjoint(&own.0))).then_some((Blocker, description, MOVE_ACLS))
}
