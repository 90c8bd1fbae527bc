//! Changes the settings that are stored in the cluster's metadata: dynamic configs and `metadata.version`.

use crate::inputs::Inputs;
use crate::membership::MemberPhase;
use crate::restart;
use crate::step::{Activity, Reason, Step};

/// Applies the dynamic configs of the spec, and deletes those that were removed from it.
pub(crate) fn dynamic_config(inputs: Inputs<'_>) -> Option<Activity> {
    let (desired, managed) = (&inputs.desired.dynamic_config, &inputs.membership.dynamic_keys);
    let actual = &inputs.cluster()?.dynamic_config;
    let mut membership = inputs.membership.clone();
    // A key is recorded before it is set, so that it is deleted even if the operator stops in between.
    if desired.keys().any(|key| !managed.contains(key)) {
        membership.dynamic_keys.extend(desired.keys().cloned());
        let message = "recording the keys of spec.config".to_owned();
        return Some(Activity::step(Reason::Reconfiguring, Step::Save(membership), message));
    }
    // A removed key is deleted even if it seems absent, because the view may be older than the key.
    let changed =
        managed.iter().filter(|key| desired.get(*key).is_none_or(|value| Some(value) != actual.get(*key)));
    let changes: Vec<_> = changed.map(|key| (key.clone(), desired.get(key).cloned())).collect();
    let keys: Vec<&str> = changes.iter().map(|(key, _)| key.as_str()).collect();
    let message = format!("changing {} without a restart", keys.join(", "));
    membership.dynamic_keys.retain(|key| desired.contains_key(key));
    (!changes.is_empty())
        .then(|| Activity::step(Reason::Reconfiguring, Step::SetConfig(changes, membership), message))
}

/// Raises `metadata.version` once every node is ready on the new image. The old image cannot run after that.
pub(crate) fn metadata_version(inputs: Inputs<'_>) -> Option<Activity> {
    let cluster = inputs.cluster()?;
    let supported = cluster.metadata_version_supported;
    let target = inputs.desired.metadata_version_max.map_or(supported, |max| max.min(supported));
    let is_settled =
        inputs.membership.current().all(|it| it.1.phase == MemberPhase::Active && inputs.is_ready(it.0));
    if target <= cluster.metadata_version || !is_settled || !restart::due(inputs).is_empty() {
        return None;
    }
    let message = format!("raising metadata.version from level {} to {target}", cluster.metadata_version);
    Some(Activity::step(Reason::UpgradingMetadata, Step::UpgradeMetadata(target), message))
}
