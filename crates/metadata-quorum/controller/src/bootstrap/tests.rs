//! Tests for the bootstrap records.

use metadata::Image;
use record_schemas::metadata::{FeatureLevelRecord, MetadataRecord};

use super::decide;
use crate::settings::ControllerSettings;
use crate::testing::{assert_lines, cluster};

fn describe(records: &[MetadataRecord]) -> String {
    let line = |record: &MetadataRecord| match record {
        MetadataRecord::FeatureLevel(level) => format!("{}={}", level.name, level.feature_level),
        MetadataRecord::Config(config) => format!("config {} {:?}", config.name, config.value),
        other => format!("{other:?}"),
    };
    records.iter().map(line).collect::<Vec<_>>().join("\n")
}

#[test]
fn default_feature_levels_match_kafkas_storage_tool() {
    let decision = decide(&Image::default(), &ControllerSettings::default(), &[]);
    assert_lines(
        &describe(&decision.records),
        r#"
        metadata.version=33
        eligible.leader.replicas.version=1
        group.version=1
        share.version=2
        streams.version=1
        transaction.version=2
        config min.insync.replicas Some("1")
        "#,
    );
}

#[test]
fn formatted_records_are_used_unchanged() {
    let level = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 25 };
    let decision = decide(&Image::default(), &ControllerSettings::default(), &[level.into()]);
    assert_lines(&describe(&decision.records), "metadata.version=25");
}

#[test]
fn static_min_isr_becomes_the_cluster_default() {
    let mut settings = ControllerSettings::default();
    settings.static_configs.insert("min.insync.replicas".to_owned(), "2".to_owned());
    let decision = decide(&Image::default(), &settings, &[]);
    assert!(describe(&decision.records).ends_with("config min.insync.replicas Some(\"2\")"));
}

#[test]
fn cluster_is_bootstrapped_only_once() {
    let bootstrapped = cluster("");
    assert!(decide(&bootstrapped.image, &bootstrapped.settings, &[]).records.is_empty());
}
