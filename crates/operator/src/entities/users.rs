//! Applies the ACLs, quotas and credentials of a batch of users, and revokes deleted ones.
//!
//! The order keeps a user from ever having more permissions than before or after the change: Deny ACLs are added
//! before Allow ACLs, old Deny ACLs go last, and a credential is issued only after the ACLs are right. A password is
//! written to the Secret before it takes effect, so a crash cannot lose it.

use std::collections::{BTreeMap, BTreeSet};

use auth::quota::QuotaType;
use auth::sasl::{ITERATIONS_MIN, Scram};
use futures_util::FutureExt;
use operator_resources::entity::Entity;
use operator_resources::user::{AclBinding, Credential, DesiredUser, KastleUser, UserAuthentication};

use super::context::concurrently;
use super::item::Item;
use super::pass::{Reconciled, Target};
use super::secrets::{Issued, SecretWriter};
use crate::kafka::{Admin, KafkaError, ScramCredential};

const SCRAM: Scram = Scram::Sha512;
/// Other tools also set a password for this mechanism, which must not outlive the one that the operator replaces.
const OTHER_SCRAM: Scram = Scram::Sha256;
/// A cluster reveals only the iteration count of a password. An unusual count shows whether another tool has set it.
const ITERATIONS: i32 = ITERATIONS_MIN + 7;
const SALT_BYTES: usize = 24;

type Batch = [(Item<KastleUser>, DesiredUser)];

/// The users of a cluster, by name.
pub(super) struct ObservedUsers {
    acls: BTreeMap<String, BTreeSet<AclBinding>>,
    quotas: BTreeMap<String, BTreeMap<String, f64>>,
    iterations: BTreeMap<String, i32>,
    secrets: SecretWriter,
}

impl Reconciled for KastleUser {
    type Observed = ObservedUsers;

    async fn observe(target: &Target<'_>) -> Result<ObservedUsers, KafkaError> {
        Ok(ObservedUsers {
            acls: target.admin.acls().await?,
            quotas: target.admin.user_quotas().await?,
            iterations: target.admin.scram_users(SCRAM).await?,
            secrets: SecretWriter::new(target.cluster),
        })
    }

    async fn apply(
        target: &Target<'_>,
        observed: &mut ObservedUsers,
        batch: &mut Batch,
    ) -> Result<(), KafkaError> {
        for (item, _) in batch.iter_mut() {
            item.status.details.principal = Some(format!("User:{}", item.entity.kafka_name()));
        }
        let admin = &target.admin;
        create_acls(admin, observed, batch, true).await?;
        delete_acls(admin, observed, batch, false).await?;
        create_acls(admin, observed, batch, false).await?;
        delete_acls(admin, observed, batch, true).await?;
        set_quotas(admin, observed, batch).await?;
        delete_passwords(admin, observed, batch).await?;
        let issued = write_secrets(target, observed, batch).await;
        set_passwords(target, observed, batch, issued).await
    }

    async fn clean_up(
        target: &Target<'_>,
        observed: &ObservedUsers,
        batch: &mut [Item<Self>],
    ) -> Result<(), KafkaError> {
        // The requests do not depend on the observed ACLs and quotas, which may be stale.
        let names: Vec<String> = batch.iter().map(|item| item.entity.kafka_name().to_owned()).collect();
        let with_password = batch.iter().filter(|item| {
            item.entity.spec.authentication == UserAuthentication::Scram
                || observed.has_own_password(&item.entity)
        });
        let with_password: Vec<String> =
            with_password.map(|item| item.entity.kafka_name().to_owned()).collect();
        let keys = QuotaType::ALL.into_iter().filter(|kind| !kind.is_per_address());
        let removals: Vec<_> = keys.map(|kind| (kind.key().to_owned(), None)).collect();
        let quotas: Vec<_> = names.iter().map(|name| (name.clone(), removals.clone())).collect();
        let acls: Vec<_> = names.iter().map(|name| (name.clone(), None)).collect();
        target.admin.delete_scram_credentials(OTHER_SCRAM, &with_password).await?;
        let steps = [
            ("password", target.admin.delete_scram_credentials(SCRAM, &with_password).await?),
            ("ACLs", target.admin.delete_acls(&acls).await?),
            ("quotas", target.admin.alter_user_quotas(&quotas).await?),
        ];
        for (item, name) in batch.iter_mut().zip(&names) {
            for (part, outcomes) in &steps {
                item.record(outcomes.get(name), || format!("deleted the {part}"));
            }
        }
        Ok(())
    }
}

impl ObservedUsers {
    fn has_own_password(&self, user: &KastleUser) -> bool {
        self.iterations.get(user.kafka_name()) == Some(&ITERATIONS)
    }
}

/// Creates the missing Deny ACLs, or the missing Allow ACLs. A user is skipped if an earlier step has failed.
async fn create_acls(
    admin: &Admin,
    observed: &ObservedUsers,
    batch: &mut Batch,
    is_deny: bool,
) -> Result<(), KafkaError> {
    let (mut acls, none) = (Vec::new(), BTreeSet::new());
    for (item, desired) in batch.iter().filter(|(item, _)| item.outcome.is_ok()) {
        let name = item.entity.kafka_name();
        let missing = desired.acls.difference(observed.acls.get(name).unwrap_or(&none));
        acls.extend(missing.filter(|acl| acl.is_deny() == is_deny).map(|acl| (name.to_owned(), acl.clone())));
    }
    let outcomes = admin.create_acls(&acls).await?;
    for (item, _) in batch {
        item.record(outcomes.get(item.entity.kafka_name()), || format!("added {} ACLs", permission(is_deny)));
    }
    Ok(())
}

/// Deletes the surplus Deny ACLs, or the surplus Allow ACLs.
async fn delete_acls(
    admin: &Admin,
    observed: &ObservedUsers,
    batch: &mut Batch,
    is_deny: bool,
) -> Result<(), KafkaError> {
    let mut acls = Vec::new();
    for (item, desired) in batch.iter().filter(|(item, _)| item.outcome.is_ok() || !is_deny) {
        let name = item.entity.kafka_name();
        let surplus = observed.acls.get(name).into_iter().flat_map(|actual| actual.difference(&desired.acls));
        acls.extend(
            surplus.filter(|acl| acl.is_deny() == is_deny).map(|acl| (name.to_owned(), Some(acl.clone()))),
        );
    }
    let outcomes = admin.delete_acls(&acls).await?;
    for (item, _) in batch {
        let change = || format!("deleted {} ACLs that are not in the spec", permission(is_deny));
        item.record(outcomes.get(item.entity.kafka_name()), change);
    }
    Ok(())
}

fn permission(is_deny: bool) -> &'static str {
    if is_deny { "Deny" } else { "Allow" }
}

async fn set_quotas(admin: &Admin, observed: &ObservedUsers, batch: &mut Batch) -> Result<(), KafkaError> {
    let (mut changes, none) = (Vec::new(), BTreeMap::new());
    for (item, desired) in batch.iter() {
        let name = item.entity.kafka_name();
        let own = desired.quota_changes(observed.quotas.get(name).unwrap_or(&none));
        if !own.is_empty() {
            changes.push((name.to_owned(), own));
        }
    }
    let outcomes = admin.alter_user_quotas(&changes).await?;
    for (item, _) in batch {
        item.record(outcomes.get(item.entity.kafka_name()), || "set the quotas".to_owned());
    }
    Ok(())
}

/// Deletes the operator's passwords of users that no longer use SCRAM.
async fn delete_passwords(
    admin: &Admin,
    observed: &ObservedUsers,
    batch: &mut Batch,
) -> Result<(), KafkaError> {
    let users = batch.iter().map(|(item, _)| item.entity.as_ref());
    let users = users.filter(|user| {
        user.spec.authentication != UserAuthentication::Scram && observed.has_own_password(user)
    });
    let names: Vec<String> = users.map(|user| user.kafka_name().to_owned()).collect();
    let outcomes = admin.delete_scram_credentials(SCRAM, &names).await?;
    for (item, _) in batch {
        item.record(outcomes.get(item.entity.kafka_name()), || "deleted the password".to_owned());
    }
    Ok(())
}

/// Returns the credential of each user of the batch.
async fn write_secrets(
    target: &Target<'_>,
    observed: &ObservedUsers,
    batch: &mut Batch,
) -> Vec<Option<Issued>> {
    let mut calls = Vec::new();
    for (item, _) in batch {
        let write = async move {
            item.outcome.as_ref().ok()?;
            let written = observed.secrets.write(target.context, target.cluster, item).await;
            let issued = written.map_err(|problem| item.fail(problem)).ok()?;
            let details = &mut item.status.details;
            details.secret_name = issued.is_some().then(|| item.entity.secret_name().to_owned());
            details.secret_version = details.secret_version.take().filter(|_| issued.is_some());
            issued
        };
        calls.push(write.boxed());
    }
    concurrently(calls).await
}

/// Sets the passwords that may differ from the cluster's, and records the credentials that are in effect. Setting a
/// password closes the user's connections, even if it is the same.
async fn set_passwords(
    target: &Target<'_>,
    observed: &ObservedUsers,
    batch: &mut Batch,
    issued: Vec<Option<Issued>>,
) -> Result<(), KafkaError> {
    // A recreated cluster may have adopted volumes with an older password.
    let cluster = target.cluster.metadata.uid.as_deref().unwrap_or_default();
    let in_cluster =
        |version: &String| Some(format!("{version}-{}", &cluster[..cluster.floor_char_boundary(8)]));
    let mut passwords = Vec::new();
    for ((item, _), issued) in batch.iter().zip(&issued) {
        if let Some(issued @ Issued { credential: Credential::Password(password), .. }) = issued
            && (issued.versions.iter().all(|it| item.status.details.secret_version != in_cluster(it))
                || !observed.has_own_password(&item.entity))
        {
            passwords.push((item.entity.kafka_name().to_owned(), password.clone()));
        }
    }
    let mut credentials: Vec<ScramCredential> = Vec::new();
    if !passwords.is_empty() {
        // Each password takes milliseconds to hash.
        let hashing =
            tokio::task::spawn_blocking(|| passwords.into_iter().map(salted).collect::<Result<_, _>>());
        credentials = hashing.await.map_err(|error| KafkaError::Invalid(error.to_string()))??;
    }
    let names: Vec<String> = credentials.iter().map(|it| it.user.clone()).collect();
    target.admin.delete_scram_credentials(OTHER_SCRAM, &names).await?;
    let outcomes = target.admin.set_scram_credentials(&credentials).await?;
    for ((item, _), issued) in batch.iter_mut().zip(&issued) {
        item.record(outcomes.get(item.entity.kafka_name()), || "set the password".to_owned());
        if let Some(issued) = issued.as_ref().filter(|_| item.outcome.is_ok()) {
            item.status.details.secret_version = in_cluster(&issued.versions[0]);
            item.status.details.rotation = item.entity.rotation().map(str::to_owned);
        }
    }
    Ok(())
}

fn salted((user, password): (String, String)) -> Result<ScramCredential, KafkaError> {
    let mut salt = vec![0; SALT_BYTES];
    getrandom::fill(&mut salt)
        .map_err(|error| KafkaError::Invalid(format!("cannot generate a salt: {error}")))?;
    let salted_password = SCRAM.salted_password(password.as_bytes(), &salt, ITERATIONS);
    Ok(ScramCredential { user, scram: SCRAM, iterations: ITERATIONS, salt, salted_password })
}
