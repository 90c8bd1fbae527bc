//! Creates and deletes SCRAM users, and changes their passwords.
//!
//! A password arrives only in a request body, and leaves only salted. No type here can print it, and no error quotes it.

use auth::sasl::{ITERATIONS_MIN, Scram};
use axum::Json;
use axum::extract::Query;
use client::ClusterClient;
use client::users::{self, User, await_visible, find};
use model::Mechanism;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// Far above any real name or password.
const TEXT_BYTES_MAX: usize = 1_024;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PasswordRequest {
    name: String,
    /// Any JSON, because the parser's error for another type would quote the value.
    password: Value,
    /// Only for a new user. The default is both mechanisms.
    mechanism: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct DeleteQuery {
    name: String,
}

#[derive(Serialize)]
pub(super) struct UserResponse {
    name: String,
    mechanisms: Vec<String>,
}

pub(super) async fn create(
    caller: Caller,
    Json(request): Json<PasswordRequest>,
) -> ApiResult<Json<UserResponse>> {
    let (name, password) = (&request.name, request.validate()?);
    if name.starts_with("User:") || name.trim() != name || ["*", "ANONYMOUS"].contains(&name.as_str()) {
        return Err(ApiError::invalid(format!(
            "cannot create the user {name}: enter the name without the prefix User: and without surrounding spaces; \
             * and ANONYMOUS are reserved"
        )));
    }
    let scrams = match request.mechanism.as_deref() {
        None => Scram::ALL.to_vec(),
        Some(mechanism) => {
            vec![Mechanism::from_name(mechanism).and_then(Scram::from_mechanism).ok_or_else(|| {
                ApiError::invalid("cannot create the user: mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512")
            })?]
        }
    };
    let mut client = caller.change_client();
    if find(&mut client, name).await?.is_some() {
        let message =
            format!("cannot create the user {name}: it already exists; change its password instead");
        return Err(ApiError::conflict(message));
    }
    users::set_password(&mut client, name, password, &scrams, ITERATIONS_MIN).await?;
    await_visible(&mut client, name, scrams.len()).await;
    Ok(response(name, &scrams))
}

/// Replaces every credential that the user has, so that the old password stops working for all mechanisms.
pub(super) async fn change_password(
    caller: Caller,
    Json(request): Json<PasswordRequest>,
) -> ApiResult<Json<UserResponse>> {
    let (name, password) = (&request.name, request.validate()?);
    if request.mechanism.is_some() {
        return Err(ApiError::invalid(
            "cannot change the password: it changes for all mechanisms; remove mechanism",
        ));
    }
    let mut client = caller.change_client();
    let credentials = credentials(&caller, &require(&mut client, name).await?);
    for (scram, iterations) in credentials.clone() {
        users::set_password(&mut client, name, password, &[scram], iterations).await?;
    }
    Ok(response(name, &credentials.into_iter().map(|(scram, _)| scram).collect::<Vec<_>>()))
}

pub(super) async fn delete(
    caller: Caller,
    Query(query): Query<DeleteQuery>,
) -> ApiResult<Json<UserResponse>> {
    let mut client = caller.change_client();
    let user = require(&mut client, &query.name).await?;
    let scrams: Vec<Scram> = credentials(&caller, &user).into_iter().map(|(scram, _)| scram).collect();
    users::delete(&mut client, &[user], &scrams).await?;
    await_visible(&mut client, &query.name, 0).await;
    Ok(response(&query.name, &scrams))
}

impl PasswordRequest {
    /// Returns the password.
    fn validate(&self) -> ApiResult<&str> {
        let is_valid = |text: &&str| (1..=TEXT_BYTES_MAX).contains(&text.len());
        self.password.as_str().filter(is_valid).filter(|_| is_valid(&self.name.as_str())).ok_or_else(|| {
            ApiError::invalid(
                "cannot set the password: name and password must be strings of 1 to 1,024 bytes",
            )
        })
    }
}

async fn require(client: &mut ClusterClient, name: &str) -> ApiResult<User> {
    let user = find(client, name).await?;
    user.ok_or_else(|| {
        ApiError::not_found(format!("cannot find the user {name}: it has no SCRAM credentials"))
    })
}

/// Returns a user's mechanisms with their iteration counts. The caller's own mechanism is last, because each needs a
/// request, and changing that one ends the session of a user who changes itself.
fn credentials(caller: &Caller, user: &User) -> Vec<(Scram, i32)> {
    let known =
        user.credential_infos.iter().filter_map(|it| Some((Scram::from_code(it.mechanism)?, it.iterations)));
    let mut credentials: Vec<(Scram, i32)> = known.collect();
    credentials.sort_by_key(|(scram, _)| Some(scram.mechanism().name()) == caller.mechanism());
    credentials
}

fn response(name: &str, scrams: &[Scram]) -> Json<UserResponse> {
    let mechanisms = scrams.iter().map(|scram| scram.mechanism().name().to_owned()).collect();
    Json(UserResponse { name: name.to_owned(), mechanisms })
}
