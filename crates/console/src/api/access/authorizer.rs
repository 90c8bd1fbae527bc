//! Reads the ACLs and the authorizer's settings, and evaluates them with the matcher that brokers use.

use auth::Principal;
use auth::acl::{Acl, AclDecision, Acls};
use client::ClusterClient;
use model::Uuid;
use private_rpc::diagnosis::{DiagnosisRequest, operation};
use record_schemas::metadata::AccessControlEntryRecord;
use tools::acls::{ANY, describe_acl_records};
use wire::messages::{DescribeAclsRequest, text};

use crate::error::{ApiError, ApiResult};

/// The settings of one node's authorizer.
#[derive(Default)]
pub(super) struct AuthorizerSettings {
    pub(super) super_users: Vec<Principal>,
    /// `allow.everyone.if.no.acl.found`.
    pub(super) is_open_by_default: bool,
}

impl AuthorizerSettings {
    /// Returns `None` if the caller may not read the settings, or if the node does not report them.
    pub(super) async fn read(mut client: ClusterClient) -> ApiResult<Option<Self>> {
        let reply = client.diagnose(&DiagnosisRequest::new(operation::AUTHORIZER)).await?;
        let Some(facts) = reply.response.and_then(|it| it.authorizer) else { return Ok(None) };
        let super_users = facts.super_users.iter().filter_map(|user| user.parse().ok()).collect();
        Ok(Some(Self { super_users, is_open_by_default: facts.is_open_by_default }))
    }

    pub(super) fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.iter().any(|user| principal.is_named(user))
    }
}

/// Whether a decision allows the operation to a principal that is not a super user.
pub(super) fn is_allowed(decision: AclDecision<'_>, is_open_by_default: bool) -> bool {
    match decision {
        AclDecision::Allowed(_) => true,
        AclDecision::NoAcl => is_open_by_default,
        AclDecision::Denied(_) | AclDecision::NotAllowed => false,
    }
}

/// Returns the request that matches every ACL.
pub(crate) fn all_acls() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

/// Returns all ACLs, or `None` if the cluster has no authorizer.
pub(super) async fn read_acls(mut client: ClusterClient) -> ApiResult<Option<Vec<AccessControlEntryRecord>>> {
    match describe_acl_records(&mut client, all_acls()).await.map_err(ApiError::from) {
        Err(error) if error.code == "SECURITY_DISABLED" => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Whether exactly this ACL exists.
pub(super) async fn exists(client: &mut ClusterClient, acl: &AccessControlEntryRecord) -> ApiResult<bool> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(acl.resource_type)
        .with_resource_name_filter(Some(text(&acl.resource_name)))
        .with_pattern_type_filter(acl.pattern_type)
        .with_principal_filter(Some(text(&acl.principal)))
        .with_host_filter(Some(text(&acl.host)))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    Ok(!describe_acl_records(client, request).await?.is_empty())
}

/// Indexes ACLs for evaluation.
pub(super) fn index<'a>(records: impl IntoIterator<Item = &'a AccessControlEntryRecord>) -> Acls {
    let mut acls = Acls::default();
    for (number, acl) in (2_u128..).zip(records.into_iter().filter_map(Acl::from_record)) {
        acls.insert(Uuid::from_u128(number), acl);
    }
    acls
}
