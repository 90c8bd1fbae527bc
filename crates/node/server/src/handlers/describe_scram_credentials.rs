//! DescribeUserScramCredentials: lists SCRAM users with their mechanisms and iterations, but no secrets.

use std::collections::{BTreeMap, BTreeSet};

use auth::sasl::Scram;
use auth::{Operation, RequestContext, Resource};
use metadata::Image;
use model::ErrorCode;
use wire::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use wire::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, text};

use crate::context::NodeContext;

/// Describes the requested users, or all users.
pub fn handle(
    context: &NodeContext,
    ctx: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let response = DescribeUserScramCredentialsResponse::default();
    if let Err(code) = ctx.check(Operation::Describe, Resource::CLUSTER) {
        let empty = user_result("", Vec::new()).with_error_code(code.code());
        return response.with_error_code(code.code()).with_results(vec![empty]);
    }
    let versioned = context.published.get();
    let requested: Vec<String> =
        request.users.unwrap_or_default().iter().map(|user| user.name.to_string()).collect();
    let results = if requested.is_empty() {
        all_users(&versioned.image)
            .into_iter()
            .map(|(user, credentials)| user_result(&user, credentials))
            .collect()
    } else {
        describe_users(&versioned.image, &requested)
    };
    response.with_results(results)
}

fn all_users(image: &Image) -> BTreeMap<String, Vec<CredentialInfo>> {
    let mut by_name: BTreeMap<String, Vec<CredentialInfo>> = BTreeMap::new();
    for credential in image.scram_credentials() {
        by_name
            .entry(credential.name.clone())
            .or_default()
            .push(info(credential.mechanism, credential.iterations));
    }
    by_name
}

fn describe_users(image: &Image, requested: &[String]) -> Vec<DescribeUserScramCredentialsResult> {
    let (mut seen, mut duplicates) = (BTreeSet::new(), BTreeSet::new());
    for user in requested.iter().filter(|user| !seen.insert(user.as_str())) {
        duplicates.insert(user.as_str());
    }
    let reject = |user: &str, code: ErrorCode, reason: String| {
        user_result(user, Vec::new()).with_error_code(code.code()).with_error_message(Some(text(&reason)))
    };
    let describe = |user: &str| {
        if duplicates.contains(user) {
            let reason = format!(
                "Cannot describe SCRAM credentials for the same user twice in a single request: {user}"
            );
            return reject(user, ErrorCode::DuplicateResource, reason);
        }
        let credentials = Scram::ALL.into_iter().filter_map(|scram| image.scram(scram.code(), user));
        let credentials: Vec<_> =
            credentials.map(|credential| info(credential.mechanism, credential.iterations)).collect();
        if credentials.is_empty() {
            let reason = format!("Attempt to describe a user credential that does not exist: {user}");
            return reject(user, ErrorCode::ResourceNotFound, reason);
        }
        user_result(user, credentials)
    };
    seen.iter().map(|user| describe(user)).collect()
}

fn info(mechanism: i8, iterations: i32) -> CredentialInfo {
    CredentialInfo::default().with_mechanism(mechanism).with_iterations(iterations)
}

fn user_result(user: &str, credentials: Vec<CredentialInfo>) -> DescribeUserScramCredentialsResult {
    DescribeUserScramCredentialsResult::default().with_user(text(user)).with_credential_infos(credentials)
}
