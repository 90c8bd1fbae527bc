//! Compares the storage of a spec with the storage that a cluster really has.
//!
//! A rule in the CRD sees only the previous spec, which may never have taken effect. It would forbid the correction of
//! a typo, so the operator makes these checks.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use crate::cluster::{KastleSpec, Pool, Storage};
use crate::{names, quantity};

/// Checks a change from the `previous` accepted spec. `claims` are those of the current nodes, and `may_upload` tells
/// whether the tiered location may be in use.
pub fn check_change(
    (previous, next): (&KastleSpec, &KastleSpec),
    claims: &[&PersistentVolumeClaim],
    may_upload: bool,
) -> Result<(), String> {
    for pool in &next.pools {
        previous.pool(&pool.name).map_or(Ok(()), |before| check_pool(&before.storage, pool, claims))?;
    }
    let location = |spec: &KastleSpec| {
        spec.tiered_storage.as_ref().map(|it| (it.location.clone(), it.claim_name.clone()))
    };
    let is_moved = location(previous).is_some() && location(previous) != location(next);
    if is_moved && may_upload && !previous.stopped && !next.stopped {
        return Err("spec.tieredStorage: the location of uploaded records can change only in a stopped cluster; undo the \
                    edit, or set stopped to true, and make sure that the new location has the objects before you start it"
            .to_owned());
    }
    Ok(())
}

/// Whether a claim has storage, or names the source from which it is being restored.
pub fn may_have_data(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.as_ref().is_some_and(|spec| {
        spec.volume_name.as_ref().is_some_and(|name| !name.is_empty())
            || spec.data_source.is_some()
            || spec.data_source_ref.is_some()
            || spec.selector.is_some()
    })
}

/// Whether a claim must request the size of `storage`. A volume that has reached that size stays as it is, but a
/// larger request that has not been met is lowered.
pub fn needs_resize(claim: &PersistentVolumeClaim, storage: &Storage) -> bool {
    let size = quantity::bytes(&storage.size);
    let has_size = may_have_data(claim) && reached(claim).and_then(quantity::bytes) >= size;
    size.is_some() && !has_size && requested(claim).and_then(quantity::bytes) != size
}

/// Whether `storage` names a class that the claim does not have, or no longer names the one that it was created with.
pub fn has_other_class(claim: &PersistentVolumeClaim, storage: &Storage) -> bool {
    let was_named =
        claim.metadata.annotations.iter().any(|it| it.contains_key(names::STORAGE_CLASS_ANNOTATION));
    storage.storage_class_name.as_ref().map_or(was_named, |name| Some(name) != class(claim))
}

fn check_pool(before: &Storage, pool: &Pool, claims: &[&PersistentVolumeClaim]) -> Result<(), String> {
    let (storage, field) = (&pool.storage, format!("spec.pools[{}].storage", pool.name));
    let mut bound = claims.iter().copied().filter(|claim| {
        let owner = claim.metadata.labels.as_ref().and_then(|labels| labels.get(names::POOL_LABEL));
        owner == Some(&pool.name) && may_have_data(claim)
    });
    let smallest = bound.clone().filter_map(reached).min_by_key(|size| quantity::bytes(size));
    let exceeds = |other: &Quantity| quantity::bytes(other) > quantity::bytes(&storage.size);
    if let Some(Quantity(size)) = smallest.filter(|size| exceeds(size) && exceeds(&before.size)) {
        return Err(format!(
            "{field}.size: volumes cannot shrink; set it to {size}, or add a pool with smaller volumes, and then remove \
             this one"
        ));
    }
    let wanted = storage.storage_class_name.as_ref();
    match bound.find(|claim| class(claim) != wanted).filter(|_| wanted != before.storage_class_name.as_ref())
    {
        Some(_) => Err(format!(
            "{field}.storageClassName: the class of existing volumes cannot be changed; restore it, or add a pool with \
             the new class, and then remove this one"
        )),
        None => Ok(()),
    }
}

/// Returns the size that was both requested and provided. A provisioner may round up.
fn reached(claim: &PersistentVolumeClaim) -> Option<&Quantity> {
    let capacity = claim.status.as_ref().and_then(|status| status.capacity.as_ref()?.get("storage"));
    requested(claim).into_iter().chain(capacity).min_by_key(|size| quantity::bytes(size))
}

fn requested(claim: &PersistentVolumeClaim) -> Option<&Quantity> {
    claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")
}

fn class(claim: &PersistentVolumeClaim) -> Option<&String> {
    claim.spec.as_ref()?.storage_class_name.as_ref()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{KastleSpec, PersistentVolumeClaim, check_change, needs_resize};

    /// Takes `REQUEST/CAPACITY`, or only the request of an unbound claim.
    fn claim(sizes: &str) -> PersistentVolumeClaim {
        let (request, capacity) =
            sizes.split_once('/').map_or((sizes, None), |(one, other)| (one, Some(other)));
        let claim = json!({
            "metadata": {"labels": {"kastle.io/pool": "a"}},
            "spec": {
                "resources": {"requests": {"storage": request}},
                "storageClassName": "local",
                "volumeName": capacity.map(|_| "pv"),
            },
            "status": {"capacity": capacity.map(|size| json!({"storage": size}))},
        });
        serde_json::from_value(claim).expect("a valid claim")
    }

    fn spec(text: &str) -> KastleSpec {
        serde_saphyr::from_str(text).expect("the spec parses")
    }

    fn with_storage(storage: &str) -> KastleSpec {
        spec(&format!("pools: [{{name: a, storage: {{{storage}}}}}]"))
    }

    #[track_caller]
    fn check(before: &str, after: &str, claims: &[&str], expected: Option<&str>) {
        let claims: Vec<_> = claims.iter().copied().map(claim).collect();
        let error =
            check_change((&with_storage(before), &with_storage(after)), &Vec::from_iter(&claims), true).err();
        assert!(
            error.as_ref().zip(expected).map_or(error.as_deref() == expected, |(it, part)| it.contains(part)),
            "{error:?}"
        );
    }

    #[test]
    fn a_size_can_be_lowered_to_that_of_the_smallest_volume() {
        check("size: 100Ti", "size: 10Gi", &["10Gi/10Gi"], None);
        check("size: 100Ti", "size: 10Gi", &["100Ti/10Gi"], None);
        check("size: 100Ti", "size: 10Gi", &["100Ti/100Ti", "10Gi/11Gi"], None);
        check("size: 100Ti", "size: 1Gi", &["100Ti"], None);
        check("size: 10Gi", "size: 20Gi", &["50Gi/50Gi"], None);
        check("size: 100Ti", "size: 5Gi", &["10Gi/10Gi", "100Ti"], Some("set it to 10Gi"));
        check("size: 10Gi", "size: 10G", &["10Gi/10Gi"], Some("cannot shrink"));
    }

    #[test]
    fn a_class_can_be_corrected_until_a_volume_has_another_one() {
        check("storageClassName: typo", "storageClassName: fast", &["10Gi"], None);
        check("", "storageClassName: local", &["10Gi/10Gi"], None);
        check("", "storageClassName: fast", &["10Gi/10Gi", "10Gi"], Some("storageClassName"));
        check("storageClassName: local", "", &["10Gi/10Gi"], Some("storageClassName"));
    }

    #[test]
    fn a_request_is_changed_unless_the_volume_has_the_size() {
        let storage = &with_storage("size: 100Gi").pools[0].storage;
        for sizes in ["10Gi/10Gi", "100Ti/10Gi", "100Ti", "10Gi"] {
            assert!(needs_resize(&claim(sizes), storage), "{sizes}");
        }
        for sizes in ["100Gi/10Gi", "100Gi/100Gi", "1Ti/1Ti", "100Ti/100Gi", "102400Mi"] {
            assert!(!needs_resize(&claim(sizes), storage), "{sizes}");
        }
    }

    #[test]
    fn a_tiered_location_changes_only_while_it_is_unused_or_in_a_stopped_cluster() {
        let before = spec("tieredStorage: {location: 's3://a/b'}");
        let accepted =
            |after: &str| [false, true].map(|it| check_change((&before, &spec(after)), &[], it).is_ok());
        for after in ["{}", "tieredStorage: {location: 's3://a/c'}", "tieredStorage: {claimName: c}"] {
            assert_eq!(accepted(after), [true, false], "{after}");
        }
        for after in ["stopped: true", "tieredStorage: {location: 's3://a/b', credentialsSecret: s}"] {
            assert_eq!(accepted(after), [true; 2], "{after}");
        }
        let stopped = KastleSpec { stopped: true, ..before.clone() };
        assert_eq!(
            check_change((&stopped, &spec("tieredStorage: {location: 's3://a/c'}")), &[], true),
            Ok(())
        );
    }
}
