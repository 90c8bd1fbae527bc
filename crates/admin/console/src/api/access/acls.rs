//! Lists, adds and removes ACLs.

use auth::acl::{Acl, Filter, Host};
use axum::Json;
use axum::extract::Query;
use client::acls::{self, await_visible, parse_principal};
use record_schemas::metadata::AccessControlEntryRecord;
use serde::{Deserialize, Serialize};

use super::acl::{AclBinding, check_applies, parse_resource_type};
use super::authorizer;
use super::warnings::{self, AclChange};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, Notice};
use crate::paging::{Page, PageQuery};
use crate::policy::Capability;

/// Bounds the work for the warnings of one request.
const ADDED_MAX: usize = 1_000;
/// The longest string in Kafka's records.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

#[derive(Deserialize)]
pub(super) struct ListQuery {
    principal: Option<String>,
    resource_type: Option<String>,
}

#[derive(Serialize)]
pub(super) struct AclList {
    has_authorizer: bool,
    is_open_by_default: Option<bool>,
    #[serde(flatten)]
    page: Page<AclBinding>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AddRequest {
    acls: Vec<AclBinding>,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RemoveRequest {
    acl: AclBinding,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Serialize)]
pub(super) struct ChangeResponse {
    acls: Vec<AclBinding>,
    warnings: Vec<Notice>,
}

pub(super) async fn list(
    caller: Caller,
    Query(query): Query<ListQuery>,
    Query(paging): Query<PageQuery>,
) -> ApiResult<Json<AclList>> {
    caller.require(Capability::Details)?;
    let sort = paging.sort_key(&["principal", "name", "operation", "permission", "host"])?;
    let kind = query.resource_type.as_deref().map(parse_resource_type).transpose()?;
    let principal = query.principal.as_deref().map(parse_principal);
    let (records, settings) = authorizer::read(caller.client(), caller.client()).await;
    let records = records?;
    let is_selected = |record: &&AccessControlEntryRecord| {
        let written = || parse_principal(&record.principal);
        kind.is_none_or(|kind| kind as i8 == record.resource_type)
            && principal.as_ref().is_none_or(|it| it.is_named(&written()) || written().is_wildcard())
    };
    let mut rows: Vec<AclBinding> =
        records.iter().flatten().filter(is_selected).filter_map(AclBinding::from_record).collect();
    rows.retain(|it| {
        [&it.principal, &it.name, &it.resource_type, &it.operation, &it.permission, &it.host]
            .iter()
            .any(|text| paging.matches(text))
    });
    paging.sort_by(&mut rows, |one, other| {
        let by_column = match sort {
            "name" => (&one.resource_type, &one.name).cmp(&(&other.resource_type, &other.name)),
            "operation" => one.operation.cmp(&other.operation),
            "permission" => one.permission.cmp(&other.permission),
            "host" => one.host.cmp(&other.host),
            _ => std::cmp::Ordering::Equal,
        };
        by_column.then_with(|| one.cmp(other))
    });
    Ok(Json(AclList {
        has_authorizer: records.is_some(),
        is_open_by_default: settings.ok().flatten().map(|it| it.is_open_by_default),
        page: paging.page(rows),
    }))
}

pub(super) async fn add(caller: Caller, Json(request): Json<AddRequest>) -> ApiResult<Json<ChangeResponse>> {
    if !(1..=ADDED_MAX).contains(&request.acls.len()) {
        return Err(ApiError::invalid(format!(
            "cannot add the ACLs: acls must have 1 to {ADDED_MAX} entries"
        )));
    }
    let records = request.acls.iter().map(validate).collect::<ApiResult<Vec<_>>>()?;
    let warnings = find_warnings(&caller, AclChange { added: &records, removed: None }).await?;
    if !request.dry_run {
        let mut client = caller.change_client();
        let results = acls::create(&mut client, &records).await?;
        let added = results.0.iter().filter(|(_, result)| result.is_ok()).count();
        let action =
            if added == 0 { "add the ACLs".to_owned() } else { format!("add all ACLs ({added} were added)") };
        results.all().map_err(|error| error.with_action(&action))?;
        for record in &records {
            if !await_visible(&mut client, record, true).await {
                break;
            }
        }
    }
    Ok(Json(ChangeResponse { acls: records.iter().filter_map(AclBinding::from_record).collect(), warnings }))
}

pub(super) async fn remove(
    caller: Caller,
    Json(request): Json<RemoveRequest>,
) -> ApiResult<Json<ChangeResponse>> {
    let record = request.acl.to_record()?;
    let warnings = find_warnings(&caller, AclChange { added: &[], removed: Some(&record) }).await?;
    let mut client = caller.change_client();
    let existed = if request.dry_run {
        acls::exists(&mut client, &record).await?
    } else {
        let removed = acls::delete(&mut client, &[Filter::equal_to(&record)]).await?.single();
        let removed = removed.map_err(|error| error.with_action("remove the ACL"))?;
        await_visible(&mut client, &record, false).await;
        removed > 0
    };
    if !existed {
        return Err(ApiError::not_found("cannot remove the ACL: it does not exist; reload the list"));
    }
    Ok(Json(ChangeResponse { acls: AclBinding::from_record(&record).into_iter().collect(), warnings }))
}

/// Rejects an ACL that Kafka would store although it could never match a request.
fn validate(binding: &AclBinding) -> ApiResult<AccessControlEntryRecord> {
    let invalid = |cause: &str| Err(ApiError::invalid(format!("cannot add the ACL: {cause}")));
    let record = binding.to_record()?;
    let Some(acl) = Acl::from_record(&record) else { return invalid("a field has an unknown value") };
    if acl.principal.name.is_empty() || acl.principal.kind.is_empty() {
        return invalid("the principal is empty; enter one such as User:alice, or * for all users");
    }
    if acl.name.is_empty() {
        return invalid("the resource name is empty; enter a name, or * for all resources");
    }
    if [&record.principal, &record.resource_name].iter().any(|text| text.len() > TEXT_BYTES_MAX) {
        return invalid("the principal or the resource name is longer than 32,767 bytes");
    }
    if matches!(acl.host, Host::Invalid(_)) {
        return invalid(
            "the host is not an IP address, a network such as 10.0.0.0/8, or *; host names never match",
        );
    }
    acl.operation.map(|operation| check_applies(operation, acl.kind)).transpose()?;
    Ok(record)
}

async fn find_warnings(caller: &Caller, change: AclChange<'_>) -> ApiResult<Vec<Notice>> {
    let (existing, settings) = authorizer::read(caller.change_client(), caller.change_client()).await;
    let existing = match existing {
        // The change itself is sent, so that the broker denies and audits it.
        Err(error) if error.is_denied() => return Ok(vec![error.into()]),
        existing => existing?,
    };
    let existing = existing.ok_or_else(|| {
        let cause = "the cluster has no authorizer";
        ApiError::kafka("change the ACLs", model::ErrorCode::SecurityDisabled, Some(cause))
    })?;
    let principal = parse_principal(caller.principal());
    Ok(warnings::find(&existing, &change, settings?.as_ref(), &principal, caller.address()))
}
