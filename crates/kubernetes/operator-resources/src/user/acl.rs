//! The ACL rules of a user, and their expansion into Kafka's ACLs.
//!
//! Invariant: each resource that a tenant's ACL matches starts with one of the tenant's prefixes, and is neither the
//! cluster nor an internal topic.

use std::collections::BTreeSet;

use auth::acl::{ANY, Host, Pattern};
use auth::{Operation, Resource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::entity::{Problem, Scope};

/// The prefix of the internal topics.
const INTERNAL: &str = "__";

/// Operations on one resource, or on all resources with a prefix.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.name) != (self.resourceType == 'Cluster')",
    "message": "name is required, except that the resourceType Cluster has none",
}]))]
pub struct AclRule {
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// The resource's name, or `*` for all. `Cluster` has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub name: Option<String>,
    /// `Prefixed` matches all resources that start with `name`.
    #[serde(default)]
    pub pattern_type: PatternType,
    /// The operations. A producer needs `Write` on its topic; a consumer needs `Read` on its topic and its group.
    #[schemars(length(min = 1, max = 16))]
    pub operations: Vec<AclOperation>,
    /// `Deny` overrides `Allow`.
    #[serde(default)]
    pub permission: Permission,
    /// The client's IP address, or a network such as `10.0.0.0/8`. Without it, the rule applies to all clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub host: Option<String>,
}

/// The kind of an ACL's resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ResourceType {
    Topic,
    Group,
    TransactionalId,
    Cluster,
}

/// The way in which an ACL's name matches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PatternType {
    #[default]
    Literal,
    Prefixed,
}

/// The effect of an ACL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Permission {
    #[default]
    Allow,
    Deny,
}

/// An operation of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AclOperation {
    All,
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    DescribeConfigs,
    AlterConfigs,
    ClusterAction,
    IdempotentWrite,
}

/// One ACL of a principal, with Kafka's codes, so that it can also hold an ACL that no rule can express.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclBinding {
    /// The resource type.
    pub resource_type: i8,
    /// The resource name.
    pub name: String,
    /// The pattern type.
    pub pattern_type: i8,
    /// The client hosts.
    pub host: String,
    /// The operation.
    pub operation: i8,
    /// The permission type.
    pub permission: i8,
}

impl AclBinding {
    /// Whether it denies its operation.
    pub fn is_deny(&self) -> bool {
        self.permission == auth::acl::Permission::Deny as i8
    }
}

/// Validates the rules, and returns one ACL for each of their operations.
pub(super) fn bindings(rules: &[AclRule], scope: &Scope) -> Result<BTreeSet<AclBinding>, Problem> {
    let mut bindings = BTreeSet::new();
    for (index, rule) in rules.iter().enumerate() {
        let field = format!("spec.acls[{index}]");
        rule.check_resource(&field, scope)?;
        let host = Host::parse(rule.host.as_deref().unwrap_or(ANY));
        if matches!(host, Host::Invalid(_)) {
            return Err(Problem::invalid(&format!("{field}.host"), "expected an IP address, a network or *"));
        }
        let kind = rule.resource_type.to_kafka();
        for operation in &rule.operations {
            if operation.to_kafka().is_some_and(|it| !kind.operations().contains(&it)) {
                let cause =
                    format!("{operation:?} does not apply to a {kind:?}; use All or {:?}", kind.operations());
                return Err(Problem::invalid(&format!("{field}.operations"), &cause));
            }
            let is_prefixed = rule.pattern_type == PatternType::Prefixed;
            let is_deny = rule.permission == Permission::Deny;
            bindings.insert(AclBinding {
                resource_type: kind as i8,
                name: rule.resource_name().to_owned(),
                pattern_type: if is_prefixed { Pattern::Prefixed } else { Pattern::Literal } as i8,
                host: rule.host.clone().unwrap_or_else(|| ANY.to_owned()),
                operation: operation.to_kafka().map_or(Operation::ALL, |it| it as i8),
                permission: if is_deny { auth::acl::Permission::Deny } else { auth::acl::Permission::Allow }
                    as i8,
            });
        }
    }
    Ok(bindings)
}

impl AclRule {
    fn resource_name(&self) -> &str {
        self.name.as_deref().unwrap_or(Resource::CLUSTER.name)
    }

    fn check_resource(&self, field: &str, scope: &Scope) -> Result<(), Problem> {
        let (name, is_prefixed) = (self.resource_name(), self.pattern_type == PatternType::Prefixed);
        let name_field = format!("{field}.name");
        if self.resource_type == ResourceType::Topic && name.contains('*') && (name != ANY || is_prefixed) {
            return Err(Problem::invalid(
                &name_field,
                "* cannot be part of a name; remove it, and set patternType: Prefixed",
            ));
        }
        let is_internal =
            name == ANY || name.starts_with(INTERNAL) || (is_prefixed && INTERNAL.starts_with(name));
        let reserved = match self.resource_type {
            ResourceType::Cluster => Some("the cluster"),
            ResourceType::Topic if is_internal => Some("internal topics"),
            _ if name == ANY => Some("all names"),
            _ => None,
        };
        if let Some(reserved) = reserved.filter(|_| scope.is_restricted()) {
            let message =
                format!("{field}: only the cluster's namespace may have ACLs on {reserved}; remove the rule");
            return Err(Problem::error("NotAllowed", message));
        }
        scope.check(&name_field, name)
    }
}

impl ResourceType {
    fn to_kafka(self) -> auth::ResourceType {
        match self {
            Self::Topic => auth::ResourceType::Topic,
            Self::Group => auth::ResourceType::Group,
            Self::TransactionalId => auth::ResourceType::TransactionalId,
            Self::Cluster => auth::ResourceType::Cluster,
        }
    }
}

impl AclOperation {
    /// Returns `None` for `All`.
    fn to_kafka(self) -> Option<Operation> {
        Some(match self {
            Self::All => return None,
            Self::Read => Operation::Read,
            Self::Write => Operation::Write,
            Self::Create => Operation::Create,
            Self::Delete => Operation::Delete,
            Self::Alter => Operation::Alter,
            Self::Describe => Operation::Describe,
            Self::DescribeConfigs => Operation::DescribeConfigs,
            Self::AlterConfigs => Operation::AlterConfigs,
            Self::ClusterAction => Operation::ClusterAction,
            Self::IdempotentWrite => Operation::IdempotentWrite,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{AclRule, Scope, bindings};

    /// Takes a rule as `TYPE PATTERN NAME OPERATION,...`, with `-` for no name.
    #[track_caller]
    fn check(scope: &Scope, rule: &str, expected: &str) {
        let words: Vec<&str> = rule.split(' ').collect();
        let rule = json!({
            "resourceType": words[0], "patternType": words[1], "name": Some(words[2]).filter(|it| *it != "-"),
            "operations": words[3].split(',').collect::<Vec<_>>(), "host": words.get(4),
        });
        let rule: AclRule = serde_json::from_value(rule).expect("a valid rule");
        let actual = match bindings(&[rule], scope) {
            Ok(acls) => {
                let acls = acls.iter().map(|it| {
                    format!(
                        "{} {} {} {} {} {};",
                        it.resource_type, it.pattern_type, it.name, it.operation, it.permission, it.host
                    )
                });
                acls.collect()
            }
            Err(problem) => format!("{} {}", problem.reason, problem.message),
        };
        assert!(actual.starts_with(expected), "{actual}");
    }

    #[test]
    fn a_rule_becomes_one_acl_for_each_operation() {
        check(&Scope::Unrestricted, "Topic Prefixed a Write,Read,Read", "2 4 a 3 3 *;2 4 a 4 3 *;");
        check(&Scope::Unrestricted, "Cluster Literal - All 10.0.0.0/8", "4 3 kafka-cluster 2 3 10.0.0.0/8;");
        check(&Scope::Unrestricted, "Topic Literal * Read", "2 3 * 3 3 *;");
    }

    #[test]
    fn a_rule_that_could_match_nothing_is_invalid() {
        check(&Scope::Unrestricted, "Group Literal g Write", "InvalidSpec spec.acls[0].operations");
        check(&Scope::Unrestricted, "Topic Literal orders-* Read", "InvalidSpec spec.acls[0].name");
        check(&Scope::Unrestricted, "Topic Literal t Read app.example", "InvalidSpec spec.acls[0].host");
    }

    #[test]
    fn a_tenants_acls_stay_within_its_prefixes() {
        let scope = Scope::Prefixes(["shop.", "_", "kafka", "*"].map(str::to_owned).to_vec());
        check(&scope, "Topic Prefixed shop. All", "2 4 shop.");
        check(&scope, "Topic Literal _schemas Read", "2 3 _schemas");
        for rule in [
            "Topic Prefixed shop Read",
            "Topic Literal * Read",
            "Group Literal * Read",
            "TransactionalId Literal web.a Write",
            "Topic Prefixed _ Read",
            "Topic Literal __consumer_offsets Read",
            "Cluster Literal - Alter",
        ] {
            check(&scope, rule, "NotAllowed spec.acls[0]");
        }
    }
}
