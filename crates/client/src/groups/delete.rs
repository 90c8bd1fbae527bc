//! Deletes groups that have no members, with their offsets.

use model::ErrorCode;
use wire::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId, text};

use crate::coordinator::Coordinator;
use crate::groups::description;
use crate::{ClusterClient, Error, Result};

/// Deletes a group, and returns the error code of its coordinator.
pub async fn delete(cluster: &mut ClusterClient, group: &str) -> Result<ErrorCode> {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(group))]);
    let code = |response: &DeleteGroupsResponse| response.results.first().map_or(0, |it| it.error_code);
    let (_, response) = Coordinator::Group.send(cluster, group, "delete", request, code).await?;
    let result = response.results.first().ok_or_else(Error::unexpected_response)?;
    Ok(ErrorCode::from_code(result.error_code))
}

/// Returns the result that [`delete`] would have.
pub async fn predict(cluster: &mut ClusterClient, group: &str) -> Result<ErrorCode> {
    Ok(match description::find(cluster, group).await? {
        None => ErrorCode::GroupIdNotFound,
        Some(group) if group.is_inactive() => ErrorCode::None,
        Some(_) => ErrorCode::NonEmptyGroup,
    })
}
