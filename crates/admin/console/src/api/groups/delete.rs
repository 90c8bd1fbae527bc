//! Deletes a group that has no members, with its committed offsets.

use axum::Json;
use axum::extract::Query;
use client::groups;
use model::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// The group to delete, and the deleted group.
#[derive(Deserialize, Serialize)]
pub(super) struct Deletion {
    id: String,
}

pub(super) async fn delete(caller: Caller, Query(deletion): Query<Deletion>) -> ApiResult<Json<Deletion>> {
    let code = groups::delete::delete(&mut caller.client(), &deletion.id).await?;
    let cause = match code {
        ErrorCode::None => return Ok(Json(deletion)),
        ErrorCode::NonEmptyGroup => Some("it has members; stop its consumers first"),
        ErrorCode::GroupIdNotFound => Some("it does not exist"),
        _ => None,
    };
    Err(ApiError::kafka(&format!("delete the group {}", deletion.id), code, cause))
}
