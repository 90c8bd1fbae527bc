//! The feature levels of a cluster and of a release, and their names.

use std::collections::BTreeMap;

use record_schemas::metadata::MetadataVersion;

use crate::failure::CommandResult;
use client::ClusterClient;
use node_setup::features::{KRAFT_VERSION, default_levels};

/// The first `metadata.version` whose release has dynamic quorums (KIP-853), 3.9-IV0.
const DYNAMIC_QUORUM_LEVEL: i16 = 21;

/// The features as one node reports them.
pub struct FeatureLevels {
    /// The lowest and highest level that the node supports.
    pub supported: BTreeMap<String, (i16, i16)>,
    finalized: BTreeMap<String, i16>,
    /// The metadata offset at which the node read the finalized levels.
    pub epoch: i64,
}

impl FeatureLevels {
    pub async fn fetch(cluster: &mut ClusterClient) -> CommandResult<Self> {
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

/// Returns the levels that Kafka's tools select for a release.
pub fn release_levels(release: MetadataVersion) -> BTreeMap<String, i16> {
    let kraft = i16::from(release.level() >= DYNAMIC_QUORUM_LEVEL);
    let own = [(MetadataVersion::FEATURE, release.level()), (KRAFT_VERSION, kraft)];
    default_levels(release).into_iter().chain(own).map(|(name, level)| (name.to_owned(), level)).collect()
}

/// Returns `4.4-IV2` for a level of `metadata.version`, and otherwise the number.
pub fn level_name(feature: &str, level: i16) -> String {
    match MetadataVersion::from_level(level).filter(|_| feature == MetadataVersion::FEATURE) {
        Some(version) => version.name().to_owned(),
        None => level.to_string(),
    }
}

pub fn parse_release(text: &str) -> Result<MetadataVersion, String> {
    MetadataVersion::from_name(text.trim()).ok_or_else(|| {
        let (oldest, latest) = (MetadataVersion::MINIMUM.name(), MetadataVersion::LATEST.name());
        format!("expected a Kafka release such as 4.4, or a metadata version from {oldest} to {latest}")
    })
}

/// Parses `FEATURE=LEVEL`. The level of `metadata.version` can also be a release.
pub fn parse_feature(text: &str) -> Result<(String, i16), String> {
    const EXPECTED: &str = "expected FEATURE=LEVEL, such as transaction.version=2";
    let (name, level) =
        text.split_once('=').map(|(name, level)| (name.trim(), level.trim())).ok_or(EXPECTED)?;
    match level.parse() {
        Ok(level @ 0..) => Ok((name.to_owned(), level)),
        _ if name == MetadataVersion::FEATURE => Ok((name.to_owned(), parse_release(level)?.level())),
        _ => Err(EXPECTED.to_owned()),
    }
}
