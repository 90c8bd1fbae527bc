//! Creates, lists, renews and expires delegation tokens (KIP-48). Times are in milliseconds.

use wire::messages::create_delegation_token_request::CreatableRenewers;
use wire::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use wire::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest, text,
};

use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Resource, Result};

const USER: &str = "User";

/// A token with its HMAC, which is its password and identifies it in requests.
pub type Token = DescribedDelegationToken;

/// Returns all tokens that the principal may describe.
pub async fn describe_all(cluster: &mut ClusterClient) -> Result<Vec<Token>> {
    let request = DescribeDelegationTokenRequest::default().with_owners(None);
    let response = cluster.call(Destination::Any, request).await?;
    Resource::Cluster.check("list the tokens", response.error_code, None).map(|()| response.tokens)
}

/// Creates a token. By default, the principal owns it, and it has the cluster's maximum lifetime.
pub async fn create(
    cluster: &mut ClusterClient,
    owner: Option<&str>,
    renewers: &[String],
    lifetime: Option<i64>,
) -> Result<Token> {
    let renewer = |name: &String| {
        CreatableRenewers::default().with_principal_type(text(USER)).with_principal_name(text(name))
    };
    let request = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(owner.map(|_| text(USER)))
        .with_owner_principal_name(owner.map(text))
        .with_renewers(renewers.iter().map(renewer).collect())
        .with_max_lifetime_ms(lifetime.unwrap_or(-1));
    let response = cluster.call(Destination::Any, request).await?;
    Resource::Cluster.check("create a token", response.error_code, None)?;
    let renewer = |name: &String| {
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(text(USER))
            .with_principal_name(text(name))
    };
    Ok(Token::default()
        .with_principal_name(response.principal_name)
        .with_expiry_timestamp(response.expiry_timestamp_ms)
        .with_max_timestamp(response.max_timestamp_ms)
        .with_token_id(response.token_id)
        .with_hmac(response.hmac)
        .with_renewers(renewers.iter().map(renewer).collect()))
}

/// Renews a token for `period` or the cluster's default, and returns its expiry time.
pub async fn renew(cluster: &mut ClusterClient, token: Token, period: Option<i64>) -> Result<i64> {
    let request = RenewDelegationTokenRequest::default()
        .with_hmac(token.hmac)
        .with_renew_period_ms(period.unwrap_or(-1));
    let response = cluster.call(Destination::Any, request).await?;
    Resource::Cluster
        .check("renew the token", response.error_code, None)
        .map(|()| response.expiry_timestamp_ms)
}

/// Expires a token after `period` or at once, and returns its expiry time.
pub async fn expire(cluster: &mut ClusterClient, token: Token, period: Option<i64>) -> Result<i64> {
    let request = ExpireDelegationTokenRequest::default()
        .with_hmac(token.hmac)
        .with_expiry_time_period_ms(period.unwrap_or(-1));
    let response = cluster.call(Destination::Any, request).await?;
    Resource::Cluster
        .check("expire the token", response.error_code, None)
        .map(|()| response.expiry_timestamp_ms)
}
