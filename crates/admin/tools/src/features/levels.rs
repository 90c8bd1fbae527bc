//! The feature levels of a release, and the parsers of levels in arguments.

use std::collections::BTreeMap;

use node_setup::features::{KRAFT_VERSION, default_levels};
use record_schemas::metadata::MetadataVersion;

/// The first `metadata.version` whose release has dynamic quorums (KIP-853), 3.9-IV0.
const DYNAMIC_QUORUM_LEVEL: i16 = 21;

/// Returns the levels that Kafka's tools select for a release.
pub fn release_levels(release: MetadataVersion) -> BTreeMap<String, i16> {
    let kraft = i16::from(release.level() >= DYNAMIC_QUORUM_LEVEL);
    let own = [(MetadataVersion::FEATURE, release.level()), (KRAFT_VERSION, kraft)];
    default_levels(release).into_iter().chain(own).map(|(name, level)| (name.to_owned(), level)).collect()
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
