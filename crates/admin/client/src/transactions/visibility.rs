//! Finds out whether ACLs may hide a transactional id, which makes its running transaction look like a hanging one.

use model::ErrorCode;
use wire::messages::{DescribeAclsRequest, DescribeTransactionsRequest, StrBytes, TransactionalId, text};

use crate::acls::ANY;
use crate::{ClusterClient, Destination};

/// The code of DescribeAcls for the resource type of transactional ids.
const TRANSACTIONAL_ID: i8 = 5;

/// Whether the principal is known to have Describe on every transactional id.
pub async fn may_describe_all_ids(cluster: &mut ClusterClient) -> bool {
    may_describe(cluster, vec![text("*")]).await && may_describe_ids_with_acls(cluster).await
}

/// Whether the principal may describe each name and prefix that has an ACL. Without an authorizer, nothing is hidden.
async fn may_describe_ids_with_acls(cluster: &mut ClusterClient) -> bool {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(TRANSACTIONAL_ID)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let Ok(response) = cluster.call(Destination::Any, request).await else {
        return false;
    };
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => {
            let names: Vec<StrBytes> = response.resources.into_iter().map(|it| it.resource_name).collect();
            names.is_empty() || may_describe(cluster, names).await
        }
        code => code == ErrorCode::SecurityDisabled,
    }
}

/// Whether the principal may describe these transactional ids. Any broker checks that before it looks for the coordinator.
async fn may_describe(cluster: &mut ClusterClient, ids: Vec<StrBytes>) -> bool {
    let ids = ids.into_iter().map(TransactionalId).collect();
    let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
    let denied = ErrorCode::TransactionalIdAuthorizationFailed.code();
    let response = cluster.call(Destination::Any, request).await;
    response.is_ok_and(|response| response.transaction_states.iter().all(|it| it.error_code != denied))
}
