//! Reads the ACLs and the authorizer's settings at the same time.

use client::ClusterClient;
use client::acls::{self, AuthorizerSettings};
use model::ErrorCode;
use record_schemas::metadata::AccessControlEntryRecord;

use crate::error::ApiResult;

/// Returns all ACLs, or `None` if the cluster has no authorizer, and the settings if the node reports them.
pub(super) async fn read(
    mut for_acls: ClusterClient,
    mut for_settings: ClusterClient,
) -> (ApiResult<Option<Vec<AccessControlEntryRecord>>>, ApiResult<Option<AuthorizerSettings>>) {
    let acls = async move {
        match acls::describe(&mut for_acls, acls::ALL).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
            outcome => Ok(Some(outcome?)),
        }
    };
    tokio::join!(acls, async move { Ok(AuthorizerSettings::read(&mut for_settings).await?) })
}
