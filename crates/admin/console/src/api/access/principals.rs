//! Lists the principals that have credentials, ACLs or quotas, or are super users.
//!
//! Each source needs its own permission. A source that cannot be read gives a notice and null fields, not zeros.

use std::collections::BTreeMap;

use auth::Principal;
use axum::Json;
use axum::extract::Query;
use client::acls::parse_principal;
use client::quotas::USER;
use client::users;
use serde::{Deserialize, Serialize};

use super::authorizer;
use super::quotas::{self, Quota};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, Notice};
use crate::paging::{Page, PageQuery};
use crate::policy::Capability;

#[derive(Clone, Serialize)]
struct PrincipalRow {
    principal: String,
    mechanisms: Option<Vec<String>>,
    acl_count: Option<usize>,
    quota_count: Option<usize>,
    is_super_user: Option<bool>,
}

#[derive(Serialize)]
pub(super) struct PrincipalList {
    has_authorizer: Option<bool>,
    #[serde(flatten)]
    page: Page<PrincipalRow>,
    notices: Vec<Notice>,
}

#[derive(Deserialize)]
pub(super) struct DescribeQuery {
    name: String,
}

#[derive(Serialize)]
pub(super) struct PrincipalDetails {
    #[serde(flatten)]
    row: PrincipalRow,
    quotas: Option<Vec<Quota>>,
    notices: Vec<Notice>,
}

/// The principals of all sources that could be read.
struct Principals {
    rows: BTreeMap<String, PrincipalRow>,
    /// The row of a principal that no source names.
    empty: PrincipalRow,
    has_authorizer: Option<bool>,
    quotas: Option<Vec<Quota>>,
    notices: Vec<Notice>,
}

pub(super) async fn list(caller: Caller, Query(paging): Query<PageQuery>) -> ApiResult<Json<PrincipalList>> {
    let sort = paging.sort_key(&["principal", "acl_count", "quota_count"])?;
    let Principals { rows, has_authorizer, notices, .. } = Principals::read(&caller).await?;
    let mut rows: Vec<PrincipalRow> =
        rows.into_values().filter(|row| paging.matches(&row.principal)).collect();
    paging.sort_by(&mut rows, |one, other| match sort {
        "acl_count" => one.acl_count.cmp(&other.acl_count),
        "quota_count" => one.quota_count.cmp(&other.quota_count),
        _ => one.principal.cmp(&other.principal),
    });
    Ok(Json(PrincipalList { has_authorizer, page: paging.page(rows), notices }))
}

pub(super) async fn describe(
    caller: Caller,
    Query(query): Query<DescribeQuery>,
) -> ApiResult<Json<PrincipalDetails>> {
    let principal = parse_principal(&query.name);
    let mut all = Principals::read(&caller).await?;
    let row = all.row(principal.to_string()).clone();
    // The defaults for users apply where the user has no quota of its own.
    let applies = |quota: &Quota| {
        let is_selected = |user: &Option<String>| user.as_ref().is_none_or(|user| *user == principal.name);
        principal.kind == Principal::USER && quota.entity.get(USER).is_some_and(is_selected)
    };
    let quotas = all.quotas.map(|quotas| quotas.into_iter().filter(applies).collect());
    Ok(Json(PrincipalDetails { row, quotas, notices: all.notices }))
}

impl Principals {
    async fn read(caller: &Caller) -> ApiResult<Self> {
        caller.require(Capability::Details)?;
        let (mut for_users, mut for_quotas) = (caller.client(), caller.client());
        let (users, (acls, settings), quotas) = tokio::join!(
            users::describe_all(&mut for_users),
            authorizer::read(caller.client(), caller.client()),
            quotas::read(&mut for_quotas),
        );
        let users = users.map_err(ApiError::from);
        if acls.is_err() && quotas.is_err() && users.is_err() {
            return Err(users.expect_err("all sources failed"));
        }
        let mut notices = Vec::new();
        let users = users.map_err(|error| notices.push(error.into())).ok();
        let acls = acls.map_err(|error| notices.push(error.into())).ok();
        let quotas = quotas.map_err(|error| notices.push(error.into())).ok();
        let settings = settings.map_err(|error| notices.push(error.into())).ok().flatten();
        let empty = PrincipalRow {
            principal: String::new(),
            mechanisms: users.as_ref().map(|_| Vec::new()),
            acl_count: acls.as_ref().map(|_| 0),
            quota_count: quotas.as_ref().map(|_| 0),
            is_super_user: settings.as_ref().map(|_| false),
        };
        let has_authorizer = acls.as_ref().map(Option::is_some);
        let mut all = Self { rows: BTreeMap::new(), empty, has_authorizer, quotas: None, notices };
        for user in users.into_iter().flatten() {
            let mechanisms = user.credential_infos.iter().map(|it| users::mechanism(it.mechanism));
            all.row(Principal::user(&user.user).to_string()).mechanisms = Some(mechanisms.collect());
        }
        for acl in acls.into_iter().flatten().flatten() {
            *all.row(acl.principal).acl_count.get_or_insert(0) += 1;
        }
        for quota in quotas.iter().flatten() {
            if let Some(Some(user)) = quota.entity.get(USER) {
                *all.row(Principal::user(user).to_string()).quota_count.get_or_insert(0) +=
                    quota.limits.len();
            }
        }
        for user in settings.into_iter().flat_map(|it| it.super_users) {
            all.row(user.to_string()).is_super_user = Some(true);
        }
        Ok(Self { quotas, ..all })
    }

    fn row(&mut self, principal: String) -> &mut PrincipalRow {
        self.rows
            .entry(principal)
            .or_insert_with_key(|it| PrincipalRow { principal: it.clone(), ..self.empty.clone() })
    }
}
