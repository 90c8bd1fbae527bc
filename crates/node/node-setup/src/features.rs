//! Selects the initial feature levels of a new cluster.
//!
//! `--release-version` sets `metadata.version`, which determines the defaults of the other features.
//! `--feature` overrides them. `kraft.version` is stored in a control record rather than a feature level
//! record.

use std::collections::BTreeMap;

use controller::settings::METADATA_VERSION_MIN;
use record_schemas::metadata::{FeatureLevelRecord, MetadataRecord, MetadataVersion};

/// The feature that distinguishes a dynamic quorum from a static one.
pub const KRAFT_VERSION: &str = "kraft.version";

/// A feature's default levels, each with the first `metadata.version` to which it applies.
type Defaults = &'static [(i16, i16)];

/// A feature, its highest level, and its defaults.
const FEATURES: [(&str, i16, Defaults); 5] = [
    ("eligible.leader.replicas.version", 1, &[(1, 26)]),
    ("group.version", 1, &[(1, 22)]),
    ("share.version", 2, &[(1, 28), (2, 31)]),
    ("streams.version", 1, &[(1, 29)]),
    ("transaction.version", 2, &[(2, 24)]),
];

/// The initial feature levels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialFeatures {
    /// `metadata.version`.
    pub metadata: MetadataVersion,
    /// `kraft.version`, if it was given.
    pub kraft: Option<i16>,
    others: BTreeMap<&'static str, i16>,
}

impl InitialFeatures {
    /// Resolves the levels from the arguments. An error holds the cause and advice.
    pub fn resolve(release: Option<&str>, features: &[String]) -> Result<Self, String> {
        let mut requested = BTreeMap::new();
        for text in features {
            let (name, level) = parse(text)?;
            if requested.insert(name, level).is_some() {
                return Err(format!("feature {name} is given twice; specify it once"));
            }
        }
        let metadata = match (release, requested.remove(MetadataVersion::FEATURE)) {
            (Some(_), Some(_)) => {
                return Err(
                    "--release-version and --feature metadata.version are both given; use --release-version \
                            alone to avoid ambiguity"
                        .to_owned(),
                );
            }
            (Some(release), None) => parse_release(release)?,
            (None, Some(level)) => check_level(level)?,
            (None, None) => MetadataVersion::LATEST,
        };
        if metadata.level() < METADATA_VERSION_MIN {
            let oldest = check_level(METADATA_VERSION_MIN)?.name();
            return Err(format!(
                "metadata.version {} is too old: Kastle requires {oldest} or later; choose a supported \
                 version, or omit the option",
                metadata.name()
            ));
        }
        let kraft = requested.remove(KRAFT_VERSION);
        let mut others = default_levels(metadata);
        for (name, level) in requested {
            let &(name, highest, ..) =
                FEATURES.iter().find(|(known, ..)| *known == name).ok_or_else(|| unsupported(name))?;
            if !(0..=highest).contains(&level) {
                return Err(format!("{name} has no level {level}; choose 0 to {highest}"));
            }
            others.insert(name, level);
        }
        Ok(Self { metadata, kraft, others })
    }

    /// Returns the name of the metadata version, such as `4.4-IV2`.
    pub fn release(&self) -> &'static str {
        self.metadata.name()
    }

    /// Returns the bootstrap records that the first active controller appends.
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let set = self.others.iter().filter(|(_, level)| **level > 0).map(|(name, level)| (*name, *level));
        let all = std::iter::once((MetadataVersion::FEATURE, self.metadata.level())).chain(set);
        let record = |(name, feature_level): (&str, i16)| {
            MetadataRecord::FeatureLevel(FeatureLevelRecord { name: name.to_owned(), feature_level })
        };
        all.map(record).collect()
    }
}

/// Returns the default level of each feature other than `metadata.version` and `kraft.version`.
pub fn default_levels(metadata: MetadataVersion) -> BTreeMap<&'static str, i16> {
    let default = |levels: Defaults| {
        let mut applicable = levels.iter().rev().filter(|(_, from)| metadata.level() >= *from);
        applicable.next().map_or(0, |(level, _)| *level)
    };
    FEATURES.iter().map(|&(name, _, levels)| (name, default(levels))).collect()
}

fn check_level(level: i16) -> Result<MetadataVersion, String> {
    MetadataVersion::from_level(level).ok_or_else(|| {
        let (low, high) = (METADATA_VERSION_MIN, MetadataVersion::LATEST.level());
        format!("metadata.version has no level {level}; choose {low} to {high}")
    })
}

fn parse_release(release: &str) -> Result<MetadataVersion, String> {
    MetadataVersion::from_name(release).ok_or_else(|| {
        let supported = MetadataVersion::all().filter(|known| known.level() >= METADATA_VERSION_MIN);
        let known: Vec<&str> = supported.map(MetadataVersion::name).collect();
        format!("Unknown metadata.version '{release}'. Supported metadata.version are: {}", known.join(", "))
    })
}

fn parse(text: &str) -> Result<(&str, i16), String> {
    let parsed =
        text.split_once('=').and_then(|(name, level)| Some((name.trim(), level.trim().parse().ok()?)));
    parsed.ok_or_else(|| format!("--feature {text} is not FEATURE=LEVEL, such as transaction.version=2"))
}

fn unsupported(name: &str) -> String {
    let names: Vec<&str> = FEATURES.iter().map(|(name, ..)| *name).collect();
    format!("Unsupported feature: {name}. Supported features are: {}, {KRAFT_VERSION}", names.join(", "))
}

#[cfg(test)]
mod tests {
    use record_schemas::metadata::MetadataRecord;

    use super::InitialFeatures;

    /// Checks the levels or the error that the arguments produce.
    fn check(release: Option<&str>, features: &[&str], outcome: &str) {
        let features: Vec<String> = features.iter().map(ToString::to_string).collect();
        let text = InitialFeatures::resolve(release, &features).map_or_else(
            |error| error,
            |levels| {
                let shown = levels.to_records().into_iter().map(|record| match record {
                    MetadataRecord::FeatureLevel(feature) => {
                        format!("{}={}", feature.name, feature.feature_level)
                    }
                    other => panic!("not a feature level record: {other:?}"),
                });
                format!("{}: {}", levels.release(), shown.collect::<Vec<_>>().join(" "))
            },
        );
        assert!(text.starts_with(outcome), "{text}");
    }

    #[test]
    fn defaults_match_kafka() {
        check(
            None,
            &[],
            "4.4-IV2: metadata.version=33 eligible.leader.replicas.version=1 group.version=1 share.version=2 \
             streams.version=1 transaction.version=2",
        );
        check(
            Some("4.3"),
            &[],
            "4.3-IV0: metadata.version=30 eligible.leader.replicas.version=1 group.version=1 share.version=1 \
             streams.version=1 transaction.version=2",
        );
        check(Some("4.0"), &[], "4.0-IV3: metadata.version=25 group.version=1 transaction.version=2");
        check(
            None,
            &["metadata.version=25"],
            "4.0-IV3: metadata.version=25 group.version=1 transaction.version=2",
        );
        check(Some("3.9.1"), &[], "3.9-IV0: metadata.version=21");
        check(Some("4.0"), &["group.version=0"], "4.0-IV3: metadata.version=25 transaction.version=2");
    }

    #[test]
    fn unsupported_levels_are_rejected() {
        check(
            Some("9.9"),
            &[],
            "Unknown metadata.version '9.9'. Supported metadata.version are: 3.9-IV0, 4.0-IV0",
        );
        let too_old = "metadata.version 3.8-IV0 is too old: Kastle requires 3.9-IV0 or later";
        check(Some("3.8"), &[], too_old);
        check(None, &["metadata.version=20"], too_old);
        check(Some("4"), &[], "Unknown metadata.version '4'");
        check(
            None,
            &["foo.version=1"],
            "Unsupported feature: foo.version. Supported features are: eligible.",
        );
        check(None, &["transaction.version=9"], "transaction.version has no level 9; choose 0 to 2");
        check(None, &["metadata.version=34"], "metadata.version has no level 34; choose 21 to 33");
        check(None, &["group"], "--feature group is not FEATURE=LEVEL");
        check(
            Some("4.0"),
            &["metadata.version=25"],
            "--release-version and --feature metadata.version are both",
        );
        check(None, &["group.version=1", "group.version=0"], "feature group.version is given twice");
    }
}
