//! Reads and changes the finalized feature levels of a cluster (KIP-584, KIP-1022).

use std::collections::BTreeMap;

use record_schemas::metadata::MetadataVersion;
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::{UpdateFeaturesRequest, text};

use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Resource, Result};
use crate::retry::PropagationWait;

/// The direction of an update, numbered as in the request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum UpdateType {
    Upgrade = 1,
    SafeDowngrade = 2,
    /// May lose metadata.
    UnsafeDowngrade = 3,
}

/// The features as one node reports them.
pub struct FeatureLevels {
    /// The lowest and highest level that the node supports.
    pub supported: BTreeMap<String, (i16, i16)>,
    pub finalized: BTreeMap<String, i16>,
    /// The metadata offset at which the node read the finalized levels.
    pub epoch: i64,
}

impl FeatureLevels {
    pub async fn fetch(cluster: &mut ClusterClient) -> Result<Self> {
        let response = cluster.api_versions().await?;
        let supported = response.supported_features.iter();
        let finalized = response.finalized_features.iter();
        Ok(Self {
            supported: supported.map(|it| (it.name.to_string(), (it.min_version, it.max_version))).collect(),
            finalized: finalized.map(|it| (it.name.to_string(), it.max_version_level)).collect(),
            epoch: response.finalized_features_epoch,
        })
    }

    /// Returns the finalized level, which is 0 for a disabled feature.
    pub fn finalized(&self, name: &str) -> i16 {
        self.finalized.get(name).copied().unwrap_or(0)
    }

    /// Returns the name of the finalized `metadata.version`. A cluster on ZooKeeper has none.
    pub fn metadata_version(&self) -> Option<String> {
        self.finalized.get(MetadataVersion::FEATURE).map(|&level| level_name(MetadataVersion::FEATURE, level))
    }
}

/// Returns `4.4-IV2` for a level of `metadata.version`, and otherwise the number.
pub fn level_name(feature: &str, level: i16) -> String {
    match MetadataVersion::from_level(level).filter(|_| feature == MetadataVersion::FEATURE) {
        Some(version) => version.name().to_owned(),
        None => level.to_string(),
    }
}

/// Sets feature levels, or only validates them. The controller rejects a level that a registered node does not support.
pub async fn update(
    cluster: &mut ClusterClient,
    kind: UpdateType,
    levels: &[(&str, i16)],
    validate_only: bool,
) -> Result {
    let keys = levels.iter().map(|&(feature, level)| {
        FeatureUpdateKey::default()
            .with_feature(text(feature))
            .with_max_version_level(level)
            .with_upgrade_type(kind as i8)
    });
    let request = UpdateFeaturesRequest::default()
        .with_timeout_ms(cluster.operation_timeout_ms())
        .with_feature_updates(keys.collect())
        .with_validate_only(validate_only);
    let response = cluster.call(Destination::Any, request).await?;
    let action = if kind == UpdateType::Upgrade { "upgrade features" } else { "downgrade features" };
    Resource::Cluster.check(action, response.error_code, response.error_message.as_deref())?;
    response
        .results
        .iter()
        .try_for_each(|it| Resource::Cluster.check(action, it.error_code, it.error_message.as_deref()))
}

/// Waits briefly until the node shows the new levels. Returns a feature that it does not show: Kafka 3.9 accepts an
/// upgrade of `kraft.version`, and ignores it.
pub async fn await_finalized<'a>(cluster: &mut ClusterClient, levels: &[(&'a str, i16)]) -> Option<&'a str> {
    let propagation = PropagationWait::start();
    loop {
        let current = FeatureLevels::fetch(cluster).await.ok()?;
        let (feature, _) = levels.iter().find(|(feature, level)| current.finalized(feature) != *level)?;
        if !propagation.next_poll().await {
            return Some(feature);
        }
    }
}
