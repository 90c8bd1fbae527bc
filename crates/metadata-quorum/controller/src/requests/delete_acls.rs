//! DeleteAcls: deletes all ACLs that match the request's filters.

use std::collections::BTreeSet;

use auth::acl::Filter;
use model::ErrorCode;
use record_schemas::metadata::{AccessControlEntryRecord, RemoveAccessControlEntryRecord};
use wire::messages::delete_acls_request::DeleteAclsFilter;
use wire::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use wire::messages::{DeleteAclsRequest, DeleteAclsResponse, text};

use crate::decision::Decision;
use crate::view::ControllerView;

/// The maximum number of matches in one request. Each is a record in a single batch and an entry in the
/// response.
const MATCHES_MAX: usize = 100_000;

/// Deletes the matching ACLs. An ACL that matches two filters is reported for both.
pub fn decide(view: &ControllerView<'_>, request: &DeleteAclsRequest) -> Decision<DeleteAclsResponse> {
    let (mut deleted, mut matches) = (BTreeSet::new(), 0);
    let mut results = Vec::with_capacity(request.filters.len());
    for requested in &request.filters {
        let matched = view.image.matching_acls(filter(requested));
        matches += matched.len();
        if matches > MATCHES_MAX {
            return Decision::without_records(too_many_response(request));
        }
        deleted.extend(matched.iter().map(|acl| acl.id));
        let result = DeleteAclsFilterResult::default().with_error_message(None);
        results.push(result.with_matching_acls(matched.into_iter().map(matching_acl).collect()));
    }
    let response = DeleteAclsResponse::default().with_filter_results(results);
    let records = deleted.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into());
    Decision::new(records.collect(), response)
}

fn too_many_response(request: &DeleteAclsRequest) -> DeleteAclsResponse {
    let message = format!(
        "Cannot remove more than {MATCHES_MAX} ACLs in a single delete operation. Use narrower filters."
    );
    let result = DeleteAclsFilterResult::default()
        .with_error_code(ErrorCode::InvalidRequest.code())
        .with_error_message(Some(text(&message)));
    DeleteAclsResponse::default().with_filter_results(vec![result; request.filters.len()])
}

fn filter(requested: &DeleteAclsFilter) -> Filter<'_> {
    Filter {
        resource_type: requested.resource_type_filter,
        name: requested.resource_name_filter.as_deref(),
        pattern: requested.pattern_type_filter,
        principal: requested.principal_filter.as_deref(),
        host: requested.host_filter.as_deref(),
        operation: requested.operation,
        permission: requested.permission_type,
    }
}

fn matching_acl(acl: &AccessControlEntryRecord) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type)
        .with_resource_name(text(&acl.resource_name))
        .with_pattern_type(acl.pattern_type)
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type)
}
