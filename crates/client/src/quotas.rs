//! Describes and changes the quotas of users, client ids and IP addresses.

use std::collections::BTreeMap;

use wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::messages::describe_client_quotas_request::ComponentData;
use wire::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest, text};

use crate::batch::{Outcomes, batches};
use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Resource, Result};
use crate::retry::PropagationWait;

/// The entity type of users.
pub const USER: &str = "user";
/// The match types of a filter component: an exact name, or the default entity.
const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;

/// Names by entity type: `user`, `client-id` or `ip`. `None` is the default entity of its type.
pub type Entity = BTreeMap<String, Option<String>>;

/// The quotas of one entity.
#[derive(Clone, Debug, PartialEq)]
pub struct Quota {
    pub entity: Entity,
    /// The keys and values, in the broker's order.
    pub limits: Vec<(String, f64)>,
}

/// New quotas of one entity. Those that it does not name stay.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaChange {
    pub entity: Entity,
    /// `None` removes a quota.
    pub limits: Vec<(String, Option<f64>)>,
}

/// Returns the quotas of the entities with these parts, and unless `is_strict`, any further parts.
pub async fn describe(cluster: &mut ClusterClient, entity: &Entity, is_strict: bool) -> Result<Vec<Quota>> {
    let components = entity.iter().map(|(kind, name)| {
        let match_type = if name.is_some() { MATCH_EXACT } else { MATCH_DEFAULT };
        let component = ComponentData::default().with_entity_type(text(kind)).with_match_type(match_type);
        component.with_match(name.as_deref().map(text))
    });
    let request =
        DescribeClientQuotasRequest::default().with_components(components.collect()).with_strict(is_strict);
    let response = cluster.call(Destination::Any, request).await?;
    Resource::Cluster.check("list the quotas", response.error_code, response.error_message.as_deref())?;
    let quotas = response.entries.iter().flatten().map(|entry| Quota {
        entity: entry.entity.iter().map(|it| part(&it.entity_type, it.entity_name.as_deref())).collect(),
        limits: entry.values.iter().map(|it| (it.key.to_string(), it.value)).collect(),
    });
    Ok(quotas.collect())
}

/// Returns the quotas that are set on exactly this entity.
pub async fn limits(cluster: &mut ClusterClient, entity: &Entity) -> Result<Vec<(String, f64)>> {
    Ok(describe(cluster, entity, true).await?.into_iter().flat_map(|it| it.limits).collect())
}

/// Changes the quotas of entities. `action` completes "cannot ..." in errors.
pub async fn alter(
    cluster: &mut ClusterClient,
    changes: &[QuotaChange],
    validate_only: bool,
    action: &str,
) -> Result<Outcomes<Entity>> {
    let mut outcomes = Vec::new();
    for batch in batches(changes, |it| it.limits.len()) {
        let request = AlterClientQuotasRequest::default()
            .with_entries(batch.iter().map(entry).collect())
            .with_validate_only(validate_only);
        for result in cluster.call(Destination::Any, request).await?.entries {
            let entity =
                result.entity.iter().map(|it| part(&it.entity_type, it.entity_name.as_deref())).collect();
            outcomes.push((
                entity,
                Resource::Cluster.check(action, result.error_code, result.error_message.as_deref()),
            ));
        }
    }
    Ok(Outcomes(outcomes))
}

/// Returns all quotas of the entity once the node shows the change, or `None` if it does not in time.
pub async fn await_applied(
    cluster: &mut ClusterClient,
    change: &QuotaChange,
) -> Option<BTreeMap<String, f64>> {
    let wait = PropagationWait::start();
    loop {
        let current = BTreeMap::from_iter(limits(cluster, &change.entity).await.ok()?);
        if change.limits.iter().all(|(key, value)| current.get(key) == value.as_ref()) {
            return Some(current);
        }
        if !wait.next_poll().await {
            return None;
        }
    }
}

fn part(kind: &str, name: Option<&str>) -> (String, Option<String>) {
    (kind.to_owned(), name.map(str::to_owned))
}

fn entry(change: &QuotaChange) -> EntryData {
    let entity = change.entity.iter().map(|(kind, name)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_deref().map(text))
    });
    let ops = change.limits.iter().map(|(key, value)| {
        OpData::default().with_key(text(key)).with_value(value.unwrap_or(0.0)).with_remove(value.is_none())
    });
    EntryData::default().with_entity(entity.collect()).with_ops(ops.collect())
}
