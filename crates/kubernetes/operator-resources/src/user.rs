//! The `KastleUser` resource, and the validation of its spec.
//!
//! The doc comments of fields are their descriptions in the CRD and in the field reference.

#![allow(clippy::duplicated_attributes, reason = "each printer column repeats `type_`")]

mod acl;
mod listener;
mod secret;

use std::collections::{BTreeMap, BTreeSet};

use auth::quota::QuotaType;
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::Kastle;
use crate::entity::{Entity, EntityStatus, Problem, Scope, immutable};
pub use acl::{AclBinding, AclOperation, AclRule, PatternType, Permission, ResourceType};
pub use listener::{ClientListener, client_listener};
pub use secret::{Credential, SECRET_LABEL, SecretContent, StoredSecret};

/// A new value of this annotation replaces the user's password or certificate.
pub const ROTATE_ANNOTATION: &str = "kastle.io/rotate";

/// The principal of clients that do not authenticate.
const ANONYMOUS: &str = "ANONYMOUS";

/// The desired state of a user. An existing user with this name is taken over: its password, ACLs and quotas are
/// replaced.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(group = "kastle.io", version = "v1alpha1", kind = "KastleUser", namespaced, shortname = "ku")]
#[kube(
    status = "UserStatus",
    category = "kastle-all",
    derive = "PartialEq",
    doc = "A user of a Kastle cluster."
)]
#[kube(printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"))]
#[kube(printcolumn(name = "Principal", type_ = "string", json_path = ".status.principal"))]
#[kube(printcolumn(name = "Authentication", type_ = "string", json_path = ".spec.authentication"))]
#[kube(printcolumn(name = "Secret", type_ = "string", json_path = ".status.secretName"))]
#[kube(printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[0].status"))]
#[kube(printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[0].reason"))]
#[kube(printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"))]
#[serde(rename_all = "camelCase")]
#[schemars(extend(
    "x-kubernetes-validations" = (["cluster", "clusterNamespace", "userName", "secretName"].map(immutable))
))]
pub struct KastleUserSpec {
    /// The name of the Kastle.
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster: String,
    /// The namespace of the Kastle, if it is another one. The Kastle's `spec.tenants` must allow this namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster_namespace: Option<String>,
    /// The user's name, if it differs from the resource's. The principal is `User:NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub user_name: Option<String>,
    /// The credential to issue: a password for SCRAM-SHA-512, or a certificate. `None` manages only the ACLs and
    /// quotas, for example of an OAuth principal.
    #[serde(default)]
    pub authentication: UserAuthentication,
    /// For `SCRAM`: an existing Secret in this namespace with the password, instead of a generated one. It must not be
    /// the Secret that the operator writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_secret: Option<PasswordSecret>,
    /// The listener whose address goes into the Secret. Without it, the operator chooses one with this
    /// authentication, and prefers an internal one with TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub listener: Option<String>,
    /// The Secret's name, if it differs from the resource's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub secret_name: Option<String>,
    /// The directory in which clients mount the Secret, for the paths in `librdkafka.properties`. Without it, the paths
    /// are relative to the client's working directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = "^/[-a-zA-Z0-9._/]*$"))]
    pub mount_path: Option<String>,
    /// All ACLs of the principal. Others are deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000))]
    pub acls: Vec<AclRule>,
    /// The user's quotas on each broker. Without one, the cluster's default applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quotas: Option<Quotas>,
}

/// The kind of a user's credential.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum UserAuthentication {
    #[default]
    #[serde(rename = "SCRAM")]
    Scram,
    #[serde(rename = "mTLS")]
    Mtls,
    None,
}

/// The source of a password.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PasswordSecret {
    /// The Secret's name.
    #[schemars(length(max = 253), regex(pattern = "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// The key with the password.
    #[serde(default = "password_key")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// The quotas of a user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Quotas {
    /// Bytes per second that the user may produce.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000_000_i64))]
    pub producer_byte_rate: Option<i64>,
    /// Bytes per second that the user may consume.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000_000_i64))]
    pub consumer_byte_rate: Option<i64>,
    /// The percentage of one thread's time that the user's requests may take.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0.001))]
    pub request_percentage: Option<f64>,
    /// Partitions per second that the user may create or delete.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0.001))]
    pub controller_mutation_rate: Option<f64>,
}

/// The status of a user.
pub type UserStatus = EntityStatus<UserDetails>;

/// The observed state of a user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UserDetails {
    /// The principal in ACLs and logs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    /// The Secret with the credential and the client configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,
    /// An opaque value that identifies the credential in effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_version: Option<String>,
    /// The last value of the annotation `kastle.io/rotate` that has taken effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotation: Option<String>,
}

/// A validated spec.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DesiredUser {
    /// The ACLs.
    pub acls: BTreeSet<AclBinding>,
    /// The quotas, by Kafka's keys.
    pub quotas: BTreeMap<String, f64>,
}

impl KastleUser {
    /// Returns the name of its Secret.
    pub fn secret_name(&self) -> &str {
        self.spec.secret_name.as_deref().unwrap_or(self.own_name())
    }

    /// Returns the value of [`ROTATE_ANNOTATION`].
    pub fn rotation(&self) -> Option<&str> {
        self.metadata.annotations.as_ref()?.get(ROTATE_ANNOTATION).map(String::as_str)
    }

    fn name_field(&self) -> &'static str {
        if self.spec.user_name.is_some() { "spec.userName" } else { "metadata.name" }
    }
}

impl Entity for KastleUser {
    type Details = UserDetails;
    type Desired = DesiredUser;

    /// The other resource may be invalid, and would then leave the credential and the ACLs in effect.
    const HANDS_OVER: bool = false;

    fn cluster(&self) -> (&str, &str) {
        (self.spec.cluster_namespace.as_deref().unwrap_or(self.own_namespace()), &self.spec.cluster)
    }

    fn kafka_name(&self) -> &str {
        self.spec.user_name.as_deref().unwrap_or(self.own_name())
    }

    fn status(&self) -> Option<&UserStatus> {
        self.status.as_ref()
    }

    fn check_name(&self, cluster: &Kastle) -> Result<(), Problem> {
        let (name, field) = (self.kafka_name(), self.name_field());
        let scope = Scope::of(cluster, self.own_namespace())?;
        let super_users = &cluster.spec.authorization.super_users;
        let is_super_user = super_users.iter().any(|it| it.trim().strip_prefix("User:") == Some(name));
        // These two stand for many clients: the cluster's owner may give them ACLs, but no credential.
        let is_shared = name == ANONYMOUS || name == auth::acl::ANY;
        let has_credential = self.spec.authentication != UserAuthentication::None;
        if name == crate::names::INTERNAL_USER
            || (is_shared && has_credential)
            || ((is_shared || is_super_user) && scope.is_restricted())
        {
            let message = format!("{field}: {name} is reserved for the cluster; choose another name");
            return Err(Problem::error("NotAllowed", message));
        }
        scope.check(field, name)
    }

    fn desired(&self, cluster: &Kastle) -> Result<DesiredUser, Problem> {
        // Other characters are escaped in a certificate's subject, which could then map to another principal.
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "._@-".contains(it);
        if self.spec.authentication != UserAuthentication::None && !self.kafka_name().chars().all(is_plain) {
            return Err(Problem::invalid(
                self.name_field(),
                "use only ASCII letters, digits, '.', '_', '@' and '-'",
            ));
        }
        if let Some(source) = &self.spec.password_secret {
            if self.spec.authentication != UserAuthentication::Scram {
                return Err(Problem::invalid(
                    "spec.passwordSecret",
                    "it needs authentication: SCRAM; remove it",
                ));
            }
            if source.name == self.secret_name() {
                let cause =
                    "the operator writes the Secret with this name; store the password in another one";
                return Err(Problem::invalid("spec.passwordSecret.name", cause));
            }
        }
        let acls = acl::bindings(&self.spec.acls, &Scope::of(cluster, self.own_namespace())?)?;
        let quotas = self.spec.quotas.clone().unwrap_or_default();
        let quotas = [
            (QuotaType::Produce, quotas.producer_byte_rate.map(|rate| rate as f64)),
            (QuotaType::Fetch, quotas.consumer_byte_rate.map(|rate| rate as f64)),
            (QuotaType::Request, quotas.request_percentage),
            (QuotaType::ControllerMutation, quotas.controller_mutation_rate),
        ];
        let quotas = quotas.into_iter().filter_map(|(kind, value)| Some((kind.key().to_owned(), value?)));
        Ok(DesiredUser { acls, quotas: quotas.collect() })
    }

    /// A former tenant's user is also revoked.
    fn needs_cleanup(&self, _: bool) -> bool {
        true
    }
}

impl DesiredUser {
    /// Returns the quotas to set, and with `None` those to remove.
    pub fn quota_changes(&self, actual: &BTreeMap<String, f64>) -> Vec<(String, Option<f64>)> {
        let changed = self.quotas.iter().filter(|(key, value)| actual.get(*key) != Some(value));
        let removed = actual.keys().filter(|key| !self.quotas.contains_key(*key));
        changed
            .map(|(key, value)| (key.clone(), Some(*value)))
            .chain(removed.map(|key| (key.clone(), None)))
            .collect()
    }
}

fn password_key() -> String {
    "password".to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::KastleUser;
    use crate::entity::Entity;
    use crate::entity::testing::{cluster, resource};

    #[track_caller]
    fn check(namespace: &str, name: &str, authentication: &str, expected: &str) {
        let cluster = cluster(json!({
            "tenants": [{ "namespace": "shop", "prefixes": ["shop-", "s", "A", "*"] }],
            "authorization": { "superUsers": ["User:shop-admin"] },
        }));
        let spec = json!({ "cluster": "main", "userName": name, "authentication": authentication });
        let user: KastleUser = resource(namespace, "u", 0, spec);
        let outcome = user.check_name(&cluster).and_then(|()| user.desired(&cluster));
        assert_eq!(outcome.err().map_or("Ok", |problem| problem.reason), expected);
    }

    #[test]
    fn a_tenant_cannot_become_a_privileged_principal() {
        check("shop", "shop-app", "mTLS", "Ok");
        for name in ["shop-admin", "system:kastle", "ANONYMOUS", "*", "other"] {
            check("shop", name, "None", "NotAllowed");
        }
        check("shop", "shop-a,CN=admin", "mTLS", "InvalidSpec");
        check("web", "shop-app", "SCRAM", "NotAllowed");
    }

    #[test]
    fn the_clusters_namespace_manages_super_users_but_not_the_nodes_principal() {
        check("kafka", "shop-admin", "SCRAM", "Ok");
        check("kafka", "ANONYMOUS", "None", "Ok");
        check("kafka", "CN=a,O=b", "None", "Ok");
        check("kafka", "ANONYMOUS", "mTLS", "NotAllowed");
        check("kafka", "system:kastle", "None", "NotAllowed");
    }

    #[test]
    fn a_password_comes_from_another_secret_and_needs_scram() {
        let is_valid = |name: &str, authentication: &str| {
            let spec = json!({ "cluster": "main", "passwordSecret": { "name": name }, "authentication": authentication });
            resource::<KastleUser>("kafka", "u", 0, spec).desired(&cluster(json!({}))).is_ok()
        };
        assert!(is_valid("vault", "SCRAM") && !is_valid("u", "SCRAM") && !is_valid("vault", "mTLS"));
    }

    #[test]
    fn quotas_are_set_corrected_and_removed() {
        let quotas = json!({ "producerByteRate": 10, "consumerByteRate": 20 });
        let user: KastleUser = resource("kafka", "u", 0, json!({ "cluster": "main", "quotas": quotas }));
        let desired = user.desired(&cluster(json!({}))).expect("a valid spec");
        let actual = [("producer_byte_rate", 10.0), ("consumer_byte_rate", 5.0), ("request_percentage", 1.0)];
        let changes = desired.quota_changes(&actual.map(|(key, value)| (key.to_owned(), value)).into());
        assert_eq!(changes, [("consumer_byte_rate".into(), Some(20.0)), ("request_percentage".into(), None)]);
    }
}
