//! Applies the ACLs, quotas and credentials of a batch of users, and revokes deleted ones.
//!
//! The order keeps a user from ever having more permissions than before or after the change: Deny ACLs are added
//! before Allow ACLs, old Deny ACLs go last, and a credential is issued only after the ACLs are right. A password is
//! written to the Secret before it takes effect, so a crash cannot lose it.

use std::collections::{BTreeMap, BTreeSet};

use auth::acl::Filter;
use auth::quota::QuotaType;
use auth::sasl::{ITERATIONS_MIN, Scram};
use client::quotas::{self, QuotaChange};
use client::users::{self, ScramCredential};
use client::{ClusterClient, Error, Outcomes, Result, acls};
use futures_util::FutureExt;
use model::{ErrorCode, Uuid};
use operator_resources::entity::Entity;
use operator_resources::user::{AclBinding, Credential, DesiredUser, KastleUser, UserAuthentication};
use record_schemas::metadata::AccessControlEntryRecord;

use super::context::concurrently;
use super::item::Item;
use super::pass::{Reconciled, Target};
use super::secrets::{Issued, SecretWriter};

const SCRAM: Scram = Scram::Sha512;
/// Other tools also set a password for this mechanism, which must not outlive the one that the operator replaces.
const OTHER_SCRAM: Scram = Scram::Sha256;
/// A cluster reveals only the iteration count of a password. An unusual count shows whether another tool has set it.
const ITERATIONS: i32 = ITERATIONS_MIN + 7;
const USER_PREFIX: &str = "User:";

type Batch = [(Item<KastleUser>, DesiredUser)];
/// The outcome of a change for each user.
type UserOutcomes = BTreeMap<String, Result>;

/// The users of a cluster, by name.
pub(super) struct ObservedUsers {
    acls: BTreeMap<String, BTreeSet<AclBinding>>,
    quotas: BTreeMap<String, BTreeMap<String, f64>>,
    iterations: BTreeMap<String, i32>,
    secrets: SecretWriter,
}

impl Reconciled for KastleUser {
    type Observed = ObservedUsers;

    async fn observe(target: &mut Target<'_>) -> Result<ObservedUsers> {
        let mut acls: BTreeMap<String, BTreeSet<AclBinding>> = BTreeMap::new();
        for acl in acls::describe(target.admin, acls::ALL).await? {
            let Some(user) = acl.principal.strip_prefix(USER_PREFIX) else { continue };
            acls.entry(user.to_owned()).or_default().insert(AclBinding {
                resource_type: acl.resource_type,
                name: acl.resource_name,
                pattern_type: acl.pattern_type,
                host: acl.host,
                operation: acl.operation,
                permission: acl.permission_type,
            });
        }
        let quotas = quotas::describe(target.admin, &quotas::Entity::new(), false).await?.into_iter();
        let quotas = quotas
            .filter_map(|it| Some((quota_user(&it.entity)?, it.limits.into_iter().collect())))
            .collect();
        let iterations = users::describe_all(target.admin).await?.into_iter().filter_map(|user| {
            let found = user.credential_infos.iter().find(|it| it.mechanism == SCRAM.code())?;
            Some((user.user.to_string(), found.iterations))
        });
        Ok(ObservedUsers {
            acls,
            quotas,
            iterations: iterations.collect(),
            secrets: SecretWriter::new(target.cluster),
        })
    }

    async fn apply(target: &mut Target<'_>, observed: &mut ObservedUsers, batch: &mut Batch) -> Result {
        for (item, _) in batch.iter_mut() {
            item.status.details.principal = Some(principal(item.entity.kafka_name()));
        }
        let admin = &mut *target.admin;
        create_acls(admin, observed, batch, true).await?;
        delete_acls(admin, observed, batch, false).await?;
        create_acls(admin, observed, batch, false).await?;
        delete_acls(admin, observed, batch, true).await?;
        set_quotas(admin, observed, batch).await?;
        delete_passwords(admin, observed, batch).await?;
        let issued = write_secrets(target, observed, batch).await;
        set_passwords(target, observed, batch, issued).await
    }

    async fn clean_up(target: &mut Target<'_>, observed: &ObservedUsers, batch: &mut [Item<Self>]) -> Result {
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
        let quotas: Vec<_> = names.iter().map(|name| quota_change(name, removals.clone())).collect();
        let principals: Vec<_> = names.iter().map(|name| principal(name)).collect();
        let filters: Vec<_> =
            principals.iter().map(|it| Filter { principal: Some(it), ..acls::ALL }).collect();
        delete_credentials(target.admin, OTHER_SCRAM, &with_password).await?;
        let steps = [
            ("password", delete_credentials(target.admin, SCRAM, &with_password).await?),
            ("ACLs", by_user(acls::delete(target.admin, &filters).await?)),
            ("quotas", alter_quotas(target.admin, &quotas).await?),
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
    admin: &mut ClusterClient,
    observed: &ObservedUsers,
    batch: &mut Batch,
    is_deny: bool,
) -> Result {
    let (mut acls, none) = (Vec::new(), BTreeSet::new());
    for (item, desired) in batch.iter().filter(|(item, _)| item.outcome.is_ok()) {
        let name = item.entity.kafka_name();
        let missing = desired.acls.difference(observed.acls.get(name).unwrap_or(&none));
        acls.extend(missing.filter(|acl| acl.is_deny() == is_deny).map(|acl| acl_record(name, acl)));
    }
    let outcomes = by_user(acls::create(admin, &acls).await?);
    for (item, _) in batch {
        item.record(outcomes.get(item.entity.kafka_name()), || format!("added {} ACLs", permission(is_deny)));
    }
    Ok(())
}

/// Deletes the surplus Deny ACLs, or the surplus Allow ACLs.
async fn delete_acls(
    admin: &mut ClusterClient,
    observed: &ObservedUsers,
    batch: &mut Batch,
    is_deny: bool,
) -> Result {
    let mut acls = Vec::new();
    for (item, desired) in batch.iter().filter(|(item, _)| item.outcome.is_ok() || !is_deny) {
        let name = item.entity.kafka_name();
        let surplus = observed.acls.get(name).into_iter().flat_map(|actual| actual.difference(&desired.acls));
        acls.extend(surplus.filter(|acl| acl.is_deny() == is_deny).map(|acl| acl_record(name, acl)));
    }
    let filters: Vec<_> = acls.iter().map(Filter::equal_to).collect();
    let outcomes = by_user(acls::delete(admin, &filters).await?);
    for (item, _) in batch {
        let change = || format!("deleted {} ACLs that are not in the spec", permission(is_deny));
        item.record(outcomes.get(item.entity.kafka_name()), change);
    }
    Ok(())
}

fn principal(user: &str) -> String {
    format!("{USER_PREFIX}{user}")
}

fn acl_record(user: &str, acl: &AclBinding) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id: Uuid::ZERO,
        resource_type: acl.resource_type,
        resource_name: acl.name.clone(),
        pattern_type: acl.pattern_type,
        principal: principal(user),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission,
    }
}

/// Reduces the outcomes of ACLs to the first error of each user.
fn by_user<T>(outcomes: Outcomes<String, T>) -> UserOutcomes {
    let mut users = UserOutcomes::new();
    for (principal, outcome) in outcomes {
        let Some(user) = principal.strip_prefix(USER_PREFIX) else { continue };
        let first = users.entry(user.to_owned()).or_insert(Ok(()));
        if first.is_ok() {
            *first = outcome.map(drop);
        }
    }
    users
}

fn permission(is_deny: bool) -> &'static str {
    if is_deny { "Deny" } else { "Allow" }
}

async fn set_quotas(admin: &mut ClusterClient, observed: &ObservedUsers, batch: &mut Batch) -> Result {
    let (mut changes, none) = (Vec::new(), BTreeMap::new());
    for (item, desired) in batch.iter() {
        let name = item.entity.kafka_name();
        let own = desired.quota_changes(observed.quotas.get(name).unwrap_or(&none));
        if !own.is_empty() {
            changes.push(quota_change(name, own));
        }
    }
    let outcomes = alter_quotas(admin, &changes).await?;
    for (item, _) in batch {
        item.record(outcomes.get(item.entity.kafka_name()), || "set the quotas".to_owned());
    }
    Ok(())
}

fn quota_change(user: &str, limits: Vec<(String, Option<f64>)>) -> QuotaChange {
    QuotaChange { entity: [(quotas::USER.to_owned(), Some(user.to_owned()))].into(), limits }
}

/// Returns the user that `entity` consists of. The default user and a user's client IDs are not the operator's.
fn quota_user(entity: &quotas::Entity) -> Option<String> {
    entity.get(quotas::USER).filter(|_| entity.len() == 1)?.clone()
}

async fn alter_quotas(admin: &mut ClusterClient, changes: &[QuotaChange]) -> Result<UserOutcomes> {
    let outcomes = quotas::alter(admin, changes, false, "set the quotas").await?.into_iter();
    Ok(outcomes.filter_map(|(entity, outcome)| Some((quota_user(&entity)?, outcome))).collect())
}

/// Succeeds for a user that has no such credential.
async fn delete_credentials(
    admin: &mut ClusterClient,
    scram: Scram,
    names: &[String],
) -> Result<UserOutcomes> {
    Ok(users::delete_credentials(admin, scram, names).await?.ignoring(ErrorCode::ResourceNotFound))
}

/// Deletes the operator's passwords of users that no longer use SCRAM.
async fn delete_passwords(admin: &mut ClusterClient, observed: &ObservedUsers, batch: &mut Batch) -> Result {
    let users = batch.iter().map(|(item, _)| item.entity.as_ref());
    let users = users.filter(|user| {
        user.spec.authentication != UserAuthentication::Scram && observed.has_own_password(user)
    });
    let names: Vec<String> = users.map(|user| user.kafka_name().to_owned()).collect();
    let outcomes = delete_credentials(admin, SCRAM, &names).await?;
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
    target: &mut Target<'_>,
    observed: &ObservedUsers,
    batch: &mut Batch,
    issued: Vec<Option<Issued>>,
) -> Result {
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
        let salted =
            |(user, password): (String, String)| ScramCredential::new(&user, &password, SCRAM, ITERATIONS);
        let hashing =
            tokio::task::spawn_blocking(move || passwords.into_iter().map(salted).collect::<Result<_>>());
        credentials = hashing.await.map_err(|error| Error::Rejected(error.to_string()))??;
    }
    let names: Vec<String> = credentials.iter().map(|it| it.user.clone()).collect();
    delete_credentials(target.admin, OTHER_SCRAM, &names).await?;
    let outcomes = BTreeMap::from_iter(users::set_credentials(target.admin, &credentials).await?);
    for ((item, _), issued) in batch.iter_mut().zip(&issued) {
        item.record(outcomes.get(item.entity.kafka_name()), || "set the password".to_owned());
        if let Some(issued) = issued.as_ref().filter(|_| item.outcome.is_ok()) {
            item.status.details.secret_version = in_cluster(&issued.versions[0]);
            item.status.details.rotation = item.entity.rotation().map(str::to_owned);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use client::{Error, Outcomes};

    use super::{by_user, quota_user};

    #[test]
    fn a_later_success_does_not_hide_the_rejected_acl_of_a_user() {
        let error = Err(Error::unexpected_response());
        let outcomes =
            [("User:a", Ok(())), ("User:a", error.clone()), ("User:b", Ok(())), ("User:a", Ok(()))];
        let users = by_user(Outcomes(outcomes.map(|(name, outcome)| (name.to_owned(), outcome)).into()));
        assert_eq!(Vec::from_iter(users), [("a".to_owned(), error), ("b".to_owned(), Ok(()))]);
    }

    #[test]
    fn only_the_quota_of_a_named_user_alone_belongs_to_that_user() {
        let user = |parts: &[(&str, Option<&str>)]| {
            quota_user(
                &parts.iter().map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned))).collect(),
            )
        };
        assert_eq!(user(&[("user", Some("a"))]).as_deref(), Some("a"));
        assert_eq!(user(&[("user", None)]), None);
        assert_eq!(user(&[("client-id", Some("a"))]), None);
        assert_eq!(user(&[("user", Some("a")), ("client-id", None)]), None);
    }
}
