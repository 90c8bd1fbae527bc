//! DescribeDelegationToken: lists the tokens that a principal owns, renews or may describe. The response
//! includes the HMACs, so that an owner can recover a lost one.

use auth::delegation::{TokenSecret, allows_token_requests, is_owner_or_renewer};
use auth::{Operation, Principal, RequestContext, Resource};
use model::ErrorCode;
use record_schemas::metadata::DelegationTokenRecord;
use wire::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use wire::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, text};

use crate::context::NodeContext;

/// Lists the tokens of the requested owners, or of all owners.
pub fn handle(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let response = DescribeDelegationTokenResponse::default();
    if !allows_token_requests(&ctx.peer.principal) {
        return response.with_error_code(ErrorCode::DelegationTokenRequestNotAllowed.code());
    }
    let Some(secret) = &context.token_secret else {
        return response.with_error_code(ErrorCode::DelegationTokenAuthDisabled.code());
    };
    let owners = request.owners.as_ref().map(|owners| {
        let owner = |name: &str, kind: &str| Principal { kind: kind.to_owned(), ..Principal::user(name) };
        owners.iter().map(|it| owner(&it.principal_name, &it.principal_type)).collect::<Vec<_>>()
    });
    let is_selected = |token: &&DelegationTokenRecord| {
        let is_requested =
            owners.as_ref().is_none_or(|owners| owners.iter().any(|owner| is_owner_or_renewer(owner, token)));
        is_requested && may_describe(ctx, token)
    };
    let versioned = context.published.get();
    let tokens = versioned
        .image
        .delegation_tokens()
        .filter(is_selected)
        .map(|token| describe_token(token, secret, ctx.version));
    response.with_tokens(tokens.collect())
}

fn may_describe(ctx: &RequestContext, token: &DelegationTokenRecord) -> bool {
    is_owner_or_renewer(&ctx.peer.principal, token)
        || ctx.authorize_silently(Operation::Describe, Resource::delegation_token(&token.token_id))
        || ctx.authorize_silently(Operation::DescribeTokens, Resource::user(&token.owner))
}

fn describe_token(
    token: &DelegationTokenRecord,
    secret: &TokenSecret,
    version: i16,
) -> DescribedDelegationToken {
    // Records store principals as they were given. One without a type is a user.
    let principal = |name: &str| name.parse().unwrap_or_else(|_| Principal::user(name));
    let (owner, requester) = (principal(&token.owner), principal(&token.requester));
    let renewers = token.renewers.iter().map(|renewer| {
        let Principal { kind, name, .. } = principal(renewer);
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(text(&kind))
            .with_principal_name(text(&name))
    });
    // Earlier versions cannot encode the requester (KIP-373).
    let (requester_type, requester_name) =
        if version < 3 { ("", "") } else { (&*requester.kind, &*requester.name) };
    DescribedDelegationToken::default()
        .with_principal_type(text(&owner.kind))
        .with_principal_name(text(&owner.name))
        .with_token_requester_principal_type(text(requester_type))
        .with_token_requester_principal_name(text(requester_name))
        .with_issue_timestamp(token.issue_timestamp)
        .with_expiry_timestamp(token.expiration_timestamp)
        .with_max_timestamp(token.max_timestamp)
        .with_token_id(text(&token.token_id))
        .with_hmac(secret.password(&token.token_id).into())
        .with_renewers(renewers.collect())
}
