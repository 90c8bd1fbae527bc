//! Describes, creates and deletes ACLs, and evaluates them with the matcher that brokers use.
//!
//! An ACL is a metadata record with a zero id. It has its texts as they are stored, which a deletion must repeat.

use auth::acl::{Acl, AclDecision, Acls, Filter};
use auth::{Operation, Principal};
use model::Uuid;
use private_rpc::operations::DescribeAuthorizer;
use record_schemas::metadata::AccessControlEntryRecord;
use wire::messages::create_acls_request::AclCreation;
use wire::messages::delete_acls_request::DeleteAclsFilter;
use wire::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, text};

use crate::batch::{Outcomes, batches};
use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Error, Resource, Result};
use crate::retry::PropagationWait;

/// The filter code that matches any value.
pub const ANY: i8 = 1;
/// The pattern type that selects all ACLs that apply to a name.
pub const MATCH: i8 = 2;
/// The filter that matches every ACL.
pub const ALL: Filter<'static> = Filter {
    resource_type: ANY,
    name: None,
    pattern: ANY,
    principal: None,
    host: None,
    operation: ANY,
    permission: ANY,
};

/// Returns the matching ACLs. The error code is SECURITY_DISABLED if the cluster has no authorizer.
pub async fn describe(
    cluster: &mut ClusterClient,
    filter: Filter<'_>,
) -> Result<Vec<AccessControlEntryRecord>> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(filter.resource_type)
        .with_resource_name_filter(filter.name.map(text))
        .with_pattern_type_filter(filter.pattern)
        .with_principal_filter(filter.principal.map(text))
        .with_host_filter(filter.host.map(text))
        .with_operation(filter.operation)
        .with_permission_type(filter.permission);
    let response = cluster.call(Destination::Any, request).await?;
    Resource::Cluster.check("list the ACLs", response.error_code, response.error_message.as_deref())?;
    let mut acls = Vec::new();
    for resource in &response.resources {
        acls.extend(resource.acls.iter().map(|acl| AccessControlEntryRecord {
            id: Uuid::ZERO,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.to_string(),
            pattern_type: resource.pattern_type,
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        }));
    }
    Ok(acls)
}

/// Whether exactly this ACL exists.
pub async fn exists(cluster: &mut ClusterClient, acl: &AccessControlEntryRecord) -> Result<bool> {
    Ok(!describe(cluster, Filter::equal_to(acl)).await?.is_empty())
}

/// Creates ACLs. Each result has the ACL's principal.
pub async fn create(
    cluster: &mut ClusterClient,
    acls: &[AccessControlEntryRecord],
) -> Result<Outcomes<String>> {
    let mut outcomes = Vec::new();
    for batch in batches(acls, |_| 1) {
        let request = CreateAclsRequest::default().with_creations(batch.iter().map(creation).collect());
        let results = cluster.call(Destination::Any, request).await?.results;
        for (acl, it) in batch.iter().zip(results) {
            let checked = Resource::Cluster.check("add the ACL", it.error_code, it.error_message.as_deref());
            outcomes.push((acl.principal.clone(), checked));
        }
    }
    Ok(Outcomes(outcomes))
}

/// Deletes the matching ACLs. Each result has the filter's principal, or an empty one, and the number of matches.
pub async fn delete(cluster: &mut ClusterClient, filters: &[Filter<'_>]) -> Result<Outcomes<String, usize>> {
    let mut outcomes = Vec::new();
    for batch in batches(filters, |_| 1) {
        let request = DeleteAclsRequest::default().with_filters(batch.iter().map(deletion).collect());
        let results = cluster.call(Destination::Any, request).await?.filter_results;
        for (filter, it) in batch.iter().zip(results) {
            let checked =
                Resource::Cluster.check("remove the ACLs", it.error_code, it.error_message.as_deref());
            outcomes.push((
                filter.principal.unwrap_or_default().to_owned(),
                checked.map(|()| it.matching_acls.len()),
            ));
        }
    }
    Ok(Outcomes(outcomes))
}

/// Waits until the ACL's presence is as expected, and returns whether it is. The change may deny the caller this read.
pub async fn await_visible(
    cluster: &mut ClusterClient,
    acl: &AccessControlEntryRecord,
    should_exist: bool,
) -> bool {
    let wait = PropagationWait::start();
    while let Ok(exists) = exists(cluster, acl).await {
        if exists == should_exist || !wait.next_poll().await {
            return exists == should_exist;
        }
    }
    false
}

/// Parses a principal. A bare name such as `alice` means `User:alice`.
pub fn parse_principal(text: &str) -> Principal {
    text.parse().unwrap_or_else(|_| Principal::user(text))
}

/// Parses an operation name or `all` into its protocol code, ignoring case, dashes and underscores.
pub fn parse_operation(text: &str) -> Result<i8> {
    let normalized = text.trim().replace(['-', '_'], "");
    let operations = || (0..=i8::MAX).filter_map(Operation::from_code);
    if normalized.eq_ignore_ascii_case("all") {
        return Ok(Operation::ALL);
    }
    let found = operations().find(|it| format!("{it:?}").eq_ignore_ascii_case(&normalized));
    found.map(|it| it as i8).ok_or_else(|| {
        let names: Vec<String> = operations().map(|it| format!("{it:?}")).collect();
        let names = names.join(", ");
        Error::Invalid(format!("unknown operation {text}; use All or one of {names}"))
    })
}

/// The settings of one node's authorizer.
#[derive(Default)]
pub struct AuthorizerSettings {
    pub super_users: Vec<Principal>,
    /// `allow.everyone.if.no.acl.found`.
    pub is_open_by_default: bool,
}

impl AuthorizerSettings {
    /// Returns `None` if the caller may not read the settings, or if the node does not report them.
    pub async fn read(cluster: &mut ClusterClient) -> Result<Option<Self>> {
        let Ok(facts) = cluster.invoke(DescribeAuthorizer {}).await?.result else { return Ok(None) };
        let super_users = facts.super_users.iter().filter_map(|user| user.parse().ok()).collect();
        Ok(Some(Self { super_users, is_open_by_default: facts.is_open_by_default }))
    }

    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.iter().any(|user| principal.is_named(user))
    }
}

/// Whether a decision allows the operation to a principal that is not a super user.
pub fn is_allowed(decision: AclDecision<'_>, is_open_by_default: bool) -> bool {
    match decision {
        AclDecision::Allowed(_) => true,
        AclDecision::NoAcl => is_open_by_default,
        AclDecision::Denied(_) | AclDecision::NotAllowed => false,
    }
}

/// Indexes ACLs for evaluation.
pub fn index<'a>(records: impl IntoIterator<Item = &'a AccessControlEntryRecord>) -> Acls {
    let mut acls = Acls::default();
    for (number, acl) in (2_u128..).zip(records.into_iter().filter_map(Acl::from_record)) {
        acls.insert(Uuid::from_u128(number), acl);
    }
    acls
}

fn creation(acl: &AccessControlEntryRecord) -> AclCreation {
    AclCreation::default()
        .with_resource_type(acl.resource_type)
        .with_resource_name(text(&acl.resource_name))
        .with_resource_pattern_type(acl.pattern_type)
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type)
}

fn deletion(filter: &Filter<'_>) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(filter.resource_type)
        .with_resource_name_filter(filter.name.map(text))
        .with_pattern_type_filter(filter.pattern)
        .with_principal_filter(filter.principal.map(text))
        .with_host_filter(filter.host.map(text))
        .with_operation(filter.operation)
        .with_permission_type(filter.permission)
}
