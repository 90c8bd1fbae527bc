//! Finds out whether ACLs may hide a transactional id, which makes its running transaction look like a hanging one.

use std::collections::BTreeSet;

use auth::acl::Filter;
use model::ErrorCode;
use wire::messages::{DescribeTransactionsRequest, StrBytes, TransactionalId, text};

use crate::{ClusterClient, Destination, acls};

/// The code of DescribeAcls for the resource type of transactional ids.
const TRANSACTIONAL_ID: i8 = 5;

/// Whether the principal is known to have Describe on every transactional id.
pub async fn may_describe_all_ids(cluster: &mut ClusterClient) -> bool {
    may_describe(cluster, vec![text("*")]).await && may_describe_ids_with_acls(cluster).await
}

/// Whether the principal may describe each name and prefix that has an ACL. Without an authorizer, nothing is hidden.
async fn may_describe_ids_with_acls(cluster: &mut ClusterClient) -> bool {
    match acls::describe(cluster, Filter { resource_type: TRANSACTIONAL_ID, ..acls::ALL }).await {
        Ok(acls) => {
            let names: BTreeSet<StrBytes> = acls.iter().map(|it| text(&it.resource_name)).collect();
            names.is_empty() || may_describe(cluster, Vec::from_iter(names)).await
        }
        Err(error) => error.code() == Some(ErrorCode::SecurityDisabled),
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
