//! Decides which resource may manage a name in a cluster.
//!
//! The cluster's own namespace may use any name, and a tenant those with its prefixes. Of the resources that may use a
//! name, the current holder keeps it; otherwise the oldest gets it. A topic's holder that is being deleted yields to
//! the others, so that renaming a resource deletes no records.
//!
//! Invariant: at most one resource holds a name.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use super::{Entity, Problem};
use crate::cluster::Kastle;

/// The standing of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The value of `status.claim`. A holder that the cluster no longer allows keeps it until another resource takes
    /// the name, so that its deletion can still revoke a user.
    pub token: Option<String>,
    /// Whether the resource may manage the name.
    pub outcome: Result<(), Problem>,
}

/// The names that a namespace may use.
pub(crate) enum Scope {
    /// The cluster's own namespace.
    Unrestricted,
    /// A tenant's prefixes.
    Prefixes(Vec<String>),
}

/// Returns the standing of each of a cluster's topics, or of each of its users.
pub fn claims<E: Entity>(cluster: &Kastle, entities: &[&E]) -> Vec<Claim> {
    let tokens: Vec<String> = entities.iter().map(|entity| token(cluster, *entity)).collect();
    let allowed: Vec<_> = entities.iter().map(|entity| entity.check_name(cluster)).collect();
    let holds = |at: usize| entities[at].status().is_some_and(|it| it.claim.as_ref() == Some(&tokens[at]));
    let mut order: Vec<usize> = (0..entities.len()).filter(|&at| allowed[at].is_ok() || holds(at)).collect();
    order.sort_by_key(|&at| {
        let entity = entities[at];
        let created = entity.meta().creation_timestamp.as_ref().map(|time| time.0);
        let yields = E::HANDS_OVER && entity.meta().deletion_timestamp.is_some();
        (allowed[at].is_err(), yields, !holds(at), created, entity.own_namespace(), entity.own_name())
    });
    let mut holders = BTreeMap::new();
    for at in order {
        holders.entry(entities[at].kafka_name()).or_insert(at);
    }
    let claim = |(at, allowed): (usize, &Result<(), Problem>)| {
        let holder = holders.get(entities[at].kafka_name()).copied();
        let outcome = allowed.clone().and_then(|()| match holder {
            Some(holder) if holder != at => Err(conflict(entities[holder])),
            _ => Ok(()),
        });
        let token = (holder == Some(at)).then(|| tokens[at].clone());
        assert!(outcome.is_err() || token.is_some(), "a resource manages a name that it does not hold");
        Claim { token, outcome }
    };
    allowed.iter().enumerate().map(claim).collect()
}

impl Scope {
    /// Returns the names that `cluster` lets `namespace` use.
    pub(crate) fn of(cluster: &Kastle, namespace: &str) -> Result<Self, Problem> {
        if cluster.metadata.namespace.as_deref() == Some(namespace) {
            return Ok(Self::Unrestricted);
        }
        let tenants =
            cluster.spec.tenants.iter().filter(|it| it.namespace == namespace || it.namespace == "*");
        let prefixes = tenants.flat_map(|it| &it.prefixes).map(|it| it.replace("{namespace}", namespace));
        let prefixes: Vec<String> = prefixes.collect();
        if prefixes.is_empty() {
            let message = format!(
                "spec.clusterNamespace: the cluster does not accept resources from the namespace {namespace}; have it \
                 added to spec.tenants of the Kastle"
            );
            return Err(Problem::error("NotAllowed", message));
        }
        Ok(Self::Prefixes(prefixes))
    }

    /// Whether it belongs to a tenant.
    pub(crate) fn is_restricted(&self) -> bool {
        matches!(self, Self::Prefixes(_))
    }

    /// Checks the name in `field`.
    pub(crate) fn check(&self, field: &str, name: &str) -> Result<(), Problem> {
        match self {
            Self::Prefixes(prefixes) if !prefixes.iter().any(|prefix| name.starts_with(prefix)) => {
                let prefixes = prefixes.join(" or ");
                let message =
                    format!("{field}: this namespace may not use {name}; start the name with {prefixes}");
                Err(Problem::error("NotAllowed", message))
            }
            _ => Ok(()),
        }
    }
}

/// Depends on both UIDs, so that a status that was copied, restored or made up holds no name.
fn token(cluster: &Kastle, entity: &impl Entity) -> String {
    let uids = [&cluster.metadata.uid, &entity.meta().uid].map(|uid| uid.as_deref().unwrap_or_default());
    model::hex(&Sha256::digest(uids.join("/"))[..8])
}

fn conflict<E: Entity>(holder: &E) -> Problem {
    let (kind, namespace, name) = (E::kind(&()), holder.own_namespace(), holder.own_name());
    let effect = if E::HANDS_OVER { "with its records" } else { "after the current credential is revoked" };
    let message = format!(
        "the {kind} {namespace}/{name} already manages {}; delete this resource, or delete that one to let this one \
         take over {effect}",
        holder.kafka_name()
    );
    Problem::error("NameConflict", message)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{claims, token};
    use crate::entity::EntityStatus;
    use crate::entity::testing::{cluster, resource};
    use crate::topic::KastleTopic;

    /// Takes topics as `NAMESPACE TOPIC`, oldest first. A trailing `held`, `deleted` or `forged` adds a claim to the status.
    #[track_caller]
    fn check(topics: &[&str], expected: &[&str]) {
        let cluster = cluster(json!({ "tenants": [
            { "namespace": "shop", "prefixes": ["shop-", "_"] },
            { "namespace": "*", "prefixes": ["{namespace}."] },
        ] }));
        let parse = |(at, line): (usize, &&str)| {
            let words: Vec<&str> = line.split(' ').collect();
            let spec = json!({ "cluster": "main", "topicName": words[1] });
            let mut topic: KastleTopic = resource(words[0], &format!("r{}", 9 - at), at, spec);
            let claim =
                words.get(2).map(|&it| if it == "forged" { "00".into() } else { token(&cluster, &topic) });
            topic.metadata.deletion_timestamp =
                topic.metadata.creation_timestamp.clone().filter(|_| line.ends_with("deleted"));
            topic.status = Some(EntityStatus { claim, ..EntityStatus::default() });
            topic
        };
        let topics: Vec<KastleTopic> = topics.iter().enumerate().map(parse).collect();
        let actual = claims(&cluster, &topics.iter().collect::<Vec<_>>()).into_iter().map(|claim| {
            let reason = claim.outcome.err().map_or("Ok", |problem| problem.reason);
            format!("{reason}{}", if claim.token.is_some() { " held" } else { "" })
        });
        assert_eq!(actual.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_tenant_may_use_only_its_prefixes() {
        check(&["kafka any", "shop shop-a", "shop shop.a", "web web.a"], &["Ok held"; 4]);
        check(&["shop web.a", "web shop-a", "web web", "web webs.a"], &["NotAllowed"; 4]);
    }

    #[test]
    fn no_resource_manages_an_internal_topic() {
        check(&["kafka __consumer_offsets", "kafka __cluster_metadata", "shop __future"], &["NotAllowed"; 3]);
        check(&["kafka __own", "shop _schemas"], &["Ok held"; 2]);
    }

    #[test]
    fn the_holder_keeps_a_name_and_otherwise_the_oldest_resource_gets_it() {
        check(&["shop shop-a", "kafka shop-a"], &["Ok held", "NameConflict"]);
        check(&["kafka shop-a", "shop shop-a held"], &["NameConflict", "Ok held"]);
        check(&["kafka shop-a", "shop shop-a forged"], &["Ok held", "NameConflict"]);
        check(&["web shop-a", "shop shop-a"], &["NotAllowed", "Ok held"]);
    }

    #[test]
    fn a_deleted_holder_cleans_up_only_a_topic_that_no_other_resource_may_use() {
        check(&["kafka a deleted", "kafka a"], &["NameConflict", "Ok held"]);
        check(&["kafka shop-a deleted", "shop shop-a"], &["NameConflict", "Ok held"]);
        check(&["kafka a deleted", "shop a", "kafka b"], &["Ok held", "NotAllowed", "Ok held"]);
    }

    #[test]
    fn a_former_tenant_holds_its_name_only_until_an_allowed_resource_claims_it() {
        check(&["web shop-a held"], &["NotAllowed held"]);
        check(&["web shop-a forged"], &["NotAllowed"]);
        check(&["web shop-a held", "shop shop-a"], &["NotAllowed", "Ok held"]);
    }
}
