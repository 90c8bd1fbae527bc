//! CreateAcls: writes one record for each ACL that does not exist yet.

use std::collections::BTreeSet;

use auth::acl::{Filter, InvalidCidr, Network, Pattern, Permission};
use auth::{Operation, Principal, Resource, ResourceType};
use model::{ErrorCode, Uuid};
use record_schemas::metadata::{AccessControlEntryRecord, MetadataVersion};
use wire::messages::create_acls_request::AclCreation;
use wire::messages::create_acls_response::AclCreationResult;
use wire::messages::{CreateAclsRequest, CreateAclsResponse};

use crate::decision::{ApiError, Decision};
use crate::rng::SplitMix64;
use crate::view::ControllerView;

/// The reason an ACL is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CreateAclError {
    /// The cluster resource has a name other than `kafka-cluster`.
    #[error("The only valid name for the CLUSTER resource is kafka-cluster")]
    ClusterName,
    /// The resource name is empty.
    #[error("Invalid empty resource name")]
    EmptyName,
    /// The resource type is unknown or a wildcard.
    #[error("Invalid resourceType {0}")]
    ResourceType(i8),
    /// The pattern type is neither literal nor prefixed.
    #[error("Invalid patternType {0}")]
    PatternType(i8),
    /// The operation is neither a specific one nor ALL.
    #[error("Invalid operation {0}")]
    Operation(i8),
    /// The permission type is neither allow nor deny.
    #[error("Invalid permissionType {0}")]
    PermissionType(i8),
    /// The principal is not of the form `type:name`.
    #[error(
        "Could not parse principal from `{0}` (no colon is present separating the principal type from the principal name)"
    )]
    Principal(String),
    /// The host is empty.
    #[error("Host pattern cannot be null or empty")]
    EmptyHost,
    /// The host is a CIDR range, which the metadata version does not support.
    #[error("CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.")]
    CidrUnsupported,
    /// The host is a malformed CIDR range.
    #[error("Invalid CIDR notation '{0}': {1}")]
    InvalidCidr(String, InvalidCidr),
}

impl CreateAclError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::CidrUnsupported => ErrorCode::UnsupportedVersion,
            _ => ErrorCode::InvalidRequest,
        }
    }
}

/// Creates the valid ACLs in the request.
pub fn decide(view: &ControllerView<'_>, request: &CreateAclsRequest) -> Decision<CreateAclsResponse> {
    let mut rng = SplitMix64::new(view.seed);
    let mut seen = BTreeSet::new();
    let (mut added, mut results) = (Vec::new(), Vec::new());
    for creation in &request.creations {
        let mut result = AclCreationResult::default();
        match validate(creation, view.image.metadata_version()) {
            Ok(record) => added.push(record),
            Err(error) => {
                let api_error = ApiError::new(error.code(), error);
                result = result
                    .with_error_code(api_error.code.code())
                    .with_error_message(api_error.error_message());
            }
        }
        results.push(result);
    }
    let mut records = Vec::new();
    for record in &added {
        if seen.insert(key(record)) && view.image.matching_acls(Filter::equal_to(record)).is_empty() {
            records.push(AccessControlEntryRecord { id: rng.next_id(), ..record.clone() }.into());
        }
    }
    Decision::new(records, CreateAclsResponse::default().with_results(results))
}

type AclKey<'a> = (i8, &'a str, i8, &'a str, &'a str, i8, i8);

/// Returns all fields except the id.
fn key(acl: &AccessControlEntryRecord) -> AclKey<'_> {
    let (resource, principal, host) = (&acl.resource_name, &acl.principal, &acl.host);
    (acl.resource_type, resource, acl.pattern_type, principal, host, acl.operation, acl.permission_type)
}

pub(super) fn validate(
    creation: &AclCreation,
    level: MetadataVersion,
) -> Result<AccessControlEntryRecord, CreateAclError> {
    let kind = ResourceType::from_code(creation.resource_type);
    if kind == Some(ResourceType::Cluster) && creation.resource_name.as_str() != Resource::CLUSTER.name {
        return Err(CreateAclError::ClusterName);
    }
    if creation.resource_name.is_empty() {
        return Err(CreateAclError::EmptyName);
    }
    kind.ok_or(CreateAclError::ResourceType(creation.resource_type))?;
    if ![Pattern::Literal as i8, Pattern::Prefixed as i8].contains(&creation.resource_pattern_type) {
        return Err(CreateAclError::PatternType(creation.resource_pattern_type));
    }
    if creation.operation != Operation::ALL && Operation::from_code(creation.operation).is_none() {
        return Err(CreateAclError::Operation(creation.operation));
    }
    if ![Permission::Deny as i8, Permission::Allow as i8].contains(&creation.permission_type) {
        return Err(CreateAclError::PermissionType(creation.permission_type));
    }
    creation
        .principal
        .parse::<Principal>()
        .map_err(|_| CreateAclError::Principal(creation.principal.to_string()))?;
    if creation.host.is_empty() {
        return Err(CreateAclError::EmptyHost);
    }
    if creation.host.contains('/') {
        if !level.has_networks_in_acls() {
            return Err(CreateAclError::CidrUnsupported);
        }
        let invalid = |reason| CreateAclError::InvalidCidr(creation.host.to_string(), reason);
        creation.host.parse::<Network>().map_err(invalid)?;
    }
    Ok(AccessControlEntryRecord {
        id: Uuid::ZERO,
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.to_string(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.to_string(),
        host: creation.host.to_string(),
        operation: creation.operation,
        permission_type: creation.permission_type,
    })
}

#[cfg(test)]
mod tests {
    use super::{AclCreation, CreateAclsRequest, decide};
    use crate::requests::delete_acls;
    use crate::testing::cluster;
    use wire::messages::delete_acls_request::DeleteAclsFilter;
    use wire::messages::{DeleteAclsRequest, text};

    fn creation(change: impl FnOnce(AclCreation) -> AclCreation) -> AclCreation {
        change(
            AclCreation::default()
                .with_resource_type(2)
                .with_resource_name(text("t"))
                .with_resource_pattern_type(3)
                .with_principal(text("User:alice"))
                .with_host(text("*"))
                .with_operation(3)
                .with_permission_type(3),
        )
    }

    /// Matches Kafka 4.4.0, except for invalid enum values, on which Kafka fails.
    #[test]
    fn validation_matches_kafka() {
        let check_in = |spec: &str, change: fn(AclCreation) -> AclCreation, code: i16, message: &str| {
            let request = CreateAclsRequest::default().with_creations(vec![creation(change)]);
            let decision = decide(&cluster(spec).view(), &request);
            let result = &decision.response.results[0];
            let actual = result.error_message.as_deref().unwrap_or_default();
            assert_eq!((result.error_code, actual), (code, message));
            assert_eq!(decision.records.len(), usize::from(code == 0), "{message}");
        };
        let check = |change, code, message: &str| check_in("", change, code, message);
        check(|it| it, 0, "");
        check(|it| it.with_operation(13), 0, "");
        check(
            |it| it.with_resource_type(4),
            42,
            "The only valid name for the CLUSTER resource is kafka-cluster",
        );
        check(|it| it.with_resource_name(text("")), 42, "Invalid empty resource name");
        check(|it| it.with_host(text("")), 42, "Host pattern cannot be null or empty");
        let networks = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
        check_in("feature metadata.version=31", |it| it.with_host(text("10.0.0.0/8")), 35, networks);
        check(|it| it.with_host(text("10.0.0.0/8")), 0, "");
        let malformed = "Invalid CIDR notation '10.0.0.0/33': Value [33] not in range [0,32]";
        check(|it| it.with_host(text("10.0.0.0/33")), 42, malformed);
        let bad_principal = "Could not parse principal from `alice` (no colon is present separating the principal type from \
                      the principal name)";
        check(|it| it.with_principal(text("alice")), 42, bad_principal);
        check(|it| it.with_resource_type(1), 42, "Invalid resourceType 1");
        check(|it| it.with_resource_pattern_type(2), 42, "Invalid patternType 2");
        check(|it| it.with_operation(1), 42, "Invalid operation 1");
        check(|it| it.with_permission_type(1), 42, "Invalid permissionType 1");
    }

    #[test]
    fn duplicate_acls_are_stored_once_and_filters_delete_all_matches() {
        let mut cluster = cluster("");
        let two = vec![creation(|it| it), creation(|it| it), creation(|it| it.with_operation(4))];
        let request = CreateAclsRequest::default().with_creations(two);
        let first = decide(&cluster.view(), &request);
        assert_eq!((first.records.len(), first.response.results.len()), (2, 3));
        cluster.replay(&first.records);
        assert_eq!(decide(&cluster.view(), &request).records, []);
        let match_all = DeleteAclsFilter::default()
            .with_resource_type_filter(1)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(1)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(1)
            .with_permission_type(1);
        let filters = vec![match_all.clone().with_operation(4), match_all];
        let decision =
            delete_acls::decide(&cluster.view(), &DeleteAclsRequest::default().with_filters(filters));
        let actual = decision.response.filter_results.iter().map(|it| it.matching_acls.len());
        assert_eq!((actual.collect::<Vec<_>>(), decision.records.len()), (vec![1, 2], 2));
        cluster.replay(&decision.records);
        assert_eq!(cluster.image.acls().count(), 0);
    }
}
