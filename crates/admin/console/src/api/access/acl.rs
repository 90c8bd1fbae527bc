//! The JSON form of an ACL, and its conversion to and from the stored form.
//!
//! The texts are kept as they are stored. A host such as `0:0:0:0:0:0:0:1` can only be removed in that spelling.

use auth::acl::{Acl, Pattern, Permission};
use auth::{Operation, ResourceType};
use model::Uuid;
use record_schemas::metadata::AccessControlEntryRecord;
use serde::{Deserialize, Serialize};

use crate::error::{ApiError, ApiResult};

/// One ACL. No field has a default, so that it can never stand for several ACLs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AclBinding {
    pub(super) principal: String,
    pub(super) resource_type: String,
    pub(super) name: String,
    pub(super) pattern: String,
    pub(super) permission: String,
    pub(super) operation: String,
    pub(super) host: String,
}

impl AclBinding {
    /// Returns `None` for a record with a code that this release does not know.
    pub(super) fn from_record(record: &AccessControlEntryRecord) -> Option<Self> {
        let acl = Acl::from_record(record)?;
        Some(Self { principal: record.principal.clone(), host: record.host.clone(), ..Self::from_acl(&acl) })
    }

    pub(super) fn from_acl(acl: &Acl) -> Self {
        Self {
            principal: acl.principal.to_string(),
            resource_type: format!("{:?}", acl.kind),
            name: acl.name.clone(),
            pattern: format!("{:?}", acl.pattern),
            permission: format!("{:?}", acl.permission),
            operation: acl.operation.map_or_else(|| "All".to_owned(), |it| format!("{it:?}")),
            host: acl.host.to_string(),
        }
    }

    /// Rejects the values that are wildcards in a filter, such as `Any` and `Match`.
    pub(super) fn to_record(&self) -> ApiResult<AccessControlEntryRecord> {
        Ok(AccessControlEntryRecord {
            id: Uuid::ZERO,
            resource_type: parse_resource_type(&self.resource_type)? as i8,
            resource_name: self.name.clone(),
            pattern_type: parse_name("pattern", &self.pattern, &[Pattern::Literal, Pattern::Prefixed])? as i8,
            principal: client::acls::parse_principal(&self.principal).to_string(),
            host: self.host.clone(),
            operation: client::acls::parse_operation(&self.operation)?,
            permission_type: parse_name(
                "permission",
                &self.permission,
                &[Permission::Allow, Permission::Deny],
            )? as i8,
        })
    }
}

pub(super) fn parse_resource_type(text: &str) -> ApiResult<ResourceType> {
    let all: Vec<ResourceType> = (0..=i8::MAX).filter_map(ResourceType::from_code).collect();
    parse_name("resource_type", text, &all)
}

/// Rejects an operation that no request needs on this type of resource.
pub(super) fn check_applies(operation: Operation, kind: ResourceType) -> ApiResult<()> {
    // Delete on the cluster allows deleting any topic, although Kafka does not list it.
    if kind.operations().contains(&operation)
        || (operation, kind) == (Operation::Delete, ResourceType::Cluster)
    {
        return Ok(());
    }
    let valid = names(kind.operations());
    Err(ApiError::invalid(format!("{operation:?} does not apply to a {kind:?} resource; use one of {valid}")))
}

/// Parses the name of one of `values`, ignoring case, dashes and underscores.
fn parse_name<T: Copy + std::fmt::Debug>(field: &str, text: &str, values: &[T]) -> ApiResult<T> {
    let normalized = text.replace(['-', '_'], "");
    let found = values.iter().find(|value| format!("{value:?}").eq_ignore_ascii_case(&normalized));
    found
        .copied()
        .ok_or_else(|| ApiError::invalid(format!("invalid {field} {text}; use one of {}", names(values))))
}

fn names<T: std::fmt::Debug>(values: &[T]) -> String {
    values.iter().map(|value| format!("{value:?}")).collect::<Vec<_>>().join(", ")
}
