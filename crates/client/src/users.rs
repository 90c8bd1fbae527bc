//! Describes, sets and deletes the SCRAM credentials of users. A password is sent only salted.
//!
//! A user may appear only once in a request, so each mechanism needs its own.

use auth::sasl::{SALT_BYTES, Scram};
use model::ErrorCode;
use wire::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use wire::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use wire::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest, text};

use crate::batch::{Outcomes, batches};
use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Error, Resource, Result};
use crate::retry::PropagationWait;

/// A user with the mechanism and iteration count of each credential.
pub type User = DescribeUserScramCredentialsResult;

/// A salted password.
pub struct ScramCredential {
    pub user: String,
    pub scram: Scram,
    pub iterations: i32,
    pub salt: Vec<u8>,
    /// The result of [`Scram::salted_password`].
    pub salted_password: Vec<u8>,
}

impl ScramCredential {
    /// Hashes a password with a random salt, which takes milliseconds.
    pub fn new(user: &str, password: &str, scram: Scram, iterations: i32) -> Result<Self> {
        let mut salt = vec![0; SALT_BYTES];
        getrandom::fill(&mut salt).map_err(|error| {
            Error::Rejected(format!(
                "cannot generate a salt: {error}; the system's random source is unavailable"
            ))
        })?;
        let salted_password = scram.salted_password(password.as_bytes(), &salt, iterations);
        Ok(Self { user: user.to_owned(), scram, iterations, salt, salted_password })
    }
}

/// Returns all SCRAM users.
pub async fn describe_all(cluster: &mut ClusterClient) -> Result<Vec<User>> {
    let request = DescribeUserScramCredentialsRequest::default().with_users(None);
    let response = cluster.call(Destination::Any, request).await?;
    Resource::Cluster.check("list the users", response.error_code, response.error_message.as_deref())?;
    Ok(response.results)
}

/// Returns a user, unless it has no credentials.
pub async fn find(cluster: &mut ClusterClient, name: &str) -> Result<Option<User>> {
    Ok(describe_all(cluster).await?.into_iter().find(|user| user.user.as_str() == name))
}

/// Returns the name of a SCRAM mechanism.
pub fn mechanism(number: i8) -> String {
    Scram::from_code(number)
        .map_or_else(|| format!("mechanism {number}"), |scram| scram.mechanism().to_string())
}

/// Creates or replaces a user's credentials for these mechanisms, each with a random salt.
pub async fn set_password(
    cluster: &mut ClusterClient,
    name: &str,
    password: &str,
    scrams: &[Scram],
    iterations: i32,
) -> Result {
    for &scram in scrams {
        let credential = ScramCredential::new(name, password, scram, iterations)?;
        set_credentials(cluster, &[credential]).await?.single()?;
    }
    Ok(())
}

/// Sets credentials, at most one for each user.
pub async fn set_credentials(
    cluster: &mut ClusterClient,
    credentials: &[ScramCredential],
) -> Result<Outcomes<String>> {
    let upsertion = |it: &ScramCredential| {
        ScramCredentialUpsertion::default()
            .with_name(text(&it.user))
            .with_mechanism(it.scram.code())
            .with_iterations(it.iterations)
            .with_salt(it.salt.clone().into())
            .with_salted_password(it.salted_password.clone().into())
    };
    let mut outcomes = Vec::new();
    for batch in batches(credentials, |_| 1) {
        let request = AlterUserScramCredentialsRequest::default()
            .with_upsertions(batch.iter().map(upsertion).collect());
        outcomes.extend(alter(cluster, request, "set the password of").await?);
    }
    Ok(Outcomes(outcomes))
}

/// Deletes the credentials that these users have for the mechanisms, in the order of `scrams`.
pub async fn delete(cluster: &mut ClusterClient, users: &[User], scrams: &[Scram]) -> Result {
    for &scram in scrams {
        let has_mechanism =
            |user: &&User| user.credential_infos.iter().any(|it| it.mechanism == scram.code());
        let names: Vec<String> = users.iter().filter(has_mechanism).map(|it| it.user.to_string()).collect();
        delete_credentials(cluster, scram, &names).await?.all()?;
    }
    Ok(())
}

/// Deletes the users' credentials for `scram`. A user that has none fails with RESOURCE_NOT_FOUND.
pub async fn delete_credentials(
    cluster: &mut ClusterClient,
    scram: Scram,
    names: &[String],
) -> Result<Outcomes<String>> {
    let deletion =
        |name: &String| ScramCredentialDeletion::default().with_name(text(name)).with_mechanism(scram.code());
    let mut outcomes = Vec::new();
    for batch in batches(names, |_| 1) {
        let request =
            AlterUserScramCredentialsRequest::default().with_deletions(batch.iter().map(deletion).collect());
        outcomes.extend(alter(cluster, request, "delete").await?);
    }
    Ok(Outcomes(outcomes))
}

/// Waits until the node shows the user with this number of credentials. A timeout is not an error.
pub async fn await_visible(cluster: &mut ClusterClient, name: &str, count: usize) {
    let wait = PropagationWait::start();
    while let Ok(user) = find(cluster, name).await {
        if user.map_or(0, |user| user.credential_infos.len()) == count || !wait.next_poll().await {
            break;
        }
    }
}

async fn alter(
    cluster: &mut ClusterClient,
    request: AlterUserScramCredentialsRequest,
    action: &str,
) -> Result<Outcomes<String>> {
    let mut response = cluster.call(Destination::Any, request.clone()).await?;
    // Kafka's brokers in ZooKeeper mode do not forward this request.
    if response.results.iter().any(|result| result.error_code == ErrorCode::NotController.code()) {
        let controller = cluster.controller().await?;
        response = cluster.call(controller, request).await?;
    }
    let outcomes = response.results.iter().map(|it| {
        let name = it.user.to_string();
        (name.clone(), Resource::User(name).check(action, it.error_code, it.error_message.as_deref()))
    });
    Ok(Outcomes(outcomes.collect()))
}
